//! Runs the exports, imports and bulk puts, a few at a time, and forgets the old ones.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use stator_model::Result;
use stator_replicas::upkeep::UpkeepService as _;
use tokio::task::{AbortHandle, JoinSet};

use super::ReconcileTask;
use crate::backups::Backups;
use crate::config::NodeConfig;
use crate::transfers::{self, TRANSFERS_MAX, Transfer};

const CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// How many jobs run at the same time. Each needs up to 50 MiB, besides the runs that it merges.
const AT_ONCE: usize = 2;
/// How long a job is listed, as in DynamoDB.
const LIFE: Duration = Duration::from_secs(90 * 24 * 60 * 60);

pub(crate) struct TransferTask {
    backups: Arc<Backups>,
    config: Arc<NodeConfig>,
    tasks: JoinSet<()>,
    running: BTreeMap<String, AbortHandle>,
}

impl TransferTask {
    pub(crate) fn new(backups: Arc<Backups>, config: Arc<NodeConfig>) -> Self {
        Self { backups, config, tasks: JoinSet::new(), running: BTreeMap::new() }
    }
}

impl ReconcileTask for TransferTask {
    const NAME: &'static str = "exports and imports";
    const INTERVAL: Duration = Duration::from_millis(200);
    const RECHECK_INTERVAL: Duration = Duration::from_secs(3600);

    async fn step(&mut self) -> Result<bool> {
        let (backups, cx) = (&self.backups, self.backups.service.background_context(CALL_TIMEOUT));
        let imports: Vec<_> = backups
            .service
            .read_tables(&cx, |tables| tables.all().filter_map(|it| Transfer::of(it)).collect())
            .await?;
        let all = backups.all::<Transfer>(&cx).await?;
        for import in imports.into_iter().filter(|import| all.iter().all(|it| it.0.id != import.id))
        {
            backups.store_transfer(import, &cx).await?;
        }
        let (ended, unfinished): (Vec<_>, Vec<_>) =
            all.iter().partition(|it| it.0.ended_ms.is_some());
        let (excess, old_ms) =
            (all.len().saturating_sub(TRANSFERS_MAX), backups.service.older_than(LIFE));
        for (at, stored) in ended.into_iter().enumerate() {
            if at < excess || Some(stored.0.started_ms) < old_ms {
                backups.remove(stored, &cx).await?;
            }
        }
        while self.tasks.try_join_next().is_some() {}
        self.running.retain(|_, task| !task.is_finished());
        for Transfer { id, state, .. } in unfinished.iter().map(|stored| &stored.0) {
            // A cancelled job need not wait for its turn.
            let has_turn = self.running.len() < AT_ONCE || *state == transfers::State::Cancelling;
            if has_turn && !self.running.contains_key(id) {
                let task = self.tasks.spawn(transfers::run(
                    backups.clone(),
                    self.config.clone(),
                    id.clone(),
                ));
                self.running.insert(id.clone(), task);
            }
        }
        Ok(unfinished.is_empty())
    }

    fn reset(&mut self) {
        self.tasks = JoinSet::new();
        self.running.clear();
    }
}
