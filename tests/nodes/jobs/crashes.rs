//! Crashes a node at a seeded moment of a stage: mostly the catalog's leader, which runs the jobs.

use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{Either, join, select};
use stator_sim::rng::Rng;
use tokio::time::sleep;

use super::stages::{Stage, User};
use crate::cluster::NODES;
use crate::scenario::{Step, Steps};

pub(super) struct Crashes {
    rng: Rng,
    steps: Steps,
    /// Whether a node may crash before a new backup has its record. Few seeds allow that, because
    /// its table then keeps the archive for two minutes.
    may_abandon_backup: bool,
    pub(super) count: usize,
}

impl Crashes {
    pub(super) fn new(seed: u64, steps: Steps) -> Self {
        Self { rng: Rng::new(seed), steps, may_abandon_backup: seed % 8 == 7, count: 0 }
    }

    /// Runs a stage. A node crashes and restarts, unless the stage ends before that moment.
    pub(super) async fn during(&mut self, user: &User, stage: Stage) -> Result<(), String> {
        let leader = user.catalog_leader().await?;
        let node = if self.rng.chance(750) { leader } else { leader % NODES + 1 };
        let running = match select(user.run(stage), self.await_moment(user, stage).boxed()).await {
            Either::Left((result, _)) => return result,
            Either::Right(((), running)) => running,
        };
        let down = Duration::from_millis(self.rng.between(100, 1_500));
        user.api.journal.note(&format!("NODE {node} CRASHES for {down:?} (leader: {leader})"));
        self.count += 1;
        self.steps.lock().push_back(Step::Crash(node));
        let restart = async {
            sleep(down).await;
            self.steps.lock().push_back(Step::Restart(node));
        };
        join(running, restart).await.0
    }

    /// Most of a stage's time is waiting, so the moment follows a random one of its store calls.
    async fn await_moment(&mut self, user: &User, stage: Stage) {
        let (calls, most_ms) = match stage {
            Stage::Index | Stage::Share => (0, 200),
            Stage::EnablePitr => (1, 10),
            Stage::BackUp | Stage::Export => (self.rng.index(24) + 1, 10),
            Stage::ExportParquet => (self.rng.index(20) + 16, 10),
            _ => (self.rng.index(6) + 1, 10),
        };
        let due = user.store.call_count() + calls;
        while user.store.call_count() < due {
            sleep(Duration::from_millis(2)).await;
        }
        if stage == Stage::BackUp && !self.may_abandon_backup {
            while user.backups().await.is_ok_and(|arns| arns.is_empty()) {
                sleep(Duration::from_millis(10)).await;
            }
        }
        sleep(Duration::from_millis(self.rng.below(most_ms))).await;
    }
}
