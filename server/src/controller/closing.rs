//! Closes the partitions of a table before its replicas are removed. A home that vanished with
//! unfinished transactions would leave half of them in other tables (R54).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures::StreamExt as _;
use stator_catalog::records::TableRecord;
use stator_consensus::GroupId;
use tokio::time::Instant;

use crate::catalog::table::Table;
use crate::serve::Service;

/// How long a partition may take to answer.
const CALL_TIMEOUT: Duration = Duration::from_secs(1);

/// If no open partition has answered for so long, the table is deleted without closing them.
/// Otherwise a table whose data is lost could never be deleted.
const GIVE_UP_AFTER: Duration = Duration::from_secs(10);

/// A table that no pass has asked about for so long is forgotten.
const FORGET_AFTER: Duration = Duration::from_secs(30);

const PARTITIONS_AT_ONCE: usize = 64;

/// The progress of one table.
struct Progress {
    closed: BTreeSet<GroupId>,
    /// When a partition that was still open last answered.
    answered: Instant,
    asked: Instant,
}

/// The tables that are being closed, by id.
#[derive(Default)]
pub(crate) struct Closing(Mutex<BTreeMap<u32, Progress>>);

impl Closing {
    /// Asks the open partitions to close. Returns whether the replicas may be removed.
    pub(super) async fn close(&self, service: &Service, table: &TableRecord) -> bool {
        let tables = || self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let now = Instant::now();
        tables().retain(|_, progress| now - progress.asked < FORGET_AFTER);
        let new = || Progress { closed: BTreeSet::new(), answered: now, asked: now };
        let mut progress = tables().remove(&table.id).unwrap_or_else(new);

        let routes = &Arc::new(Table { record: table.clone() });
        let cx = &service.background_context(CALL_TIMEOUT);
        let mut open: Vec<usize> = (0..table.partitions.len()).collect();
        open.retain(|at| !progress.closed.contains(&table.partitions[*at].group));
        let mut answers = futures::stream::iter(open)
            .map(|at| async move { (at, service.close_partition(routes, at, cx).await) })
            .buffer_unordered(PARTITIONS_AT_ONCE);
        while let Some((at, answer)) = answers.next().await {
            let Some(is_closed) = answer else { continue };
            progress.answered = Instant::now();
            progress.closed.extend(is_closed.then_some(table.partitions[at].group));
        }

        let left = table.partitions.len().saturating_sub(progress.closed.len());
        let gives_up = left > 0 && progress.answered.elapsed() >= GIVE_UP_AFTER;
        if gives_up {
            tracing::warn!(
                table = table.name,
                partitions = left,
                "deleting partitions that do not answer: transactions that they coordinate may stay incomplete"
            );
            progress.closed.extend(table.partitions.iter().map(|partition| partition.group));
        }
        tables().insert(table.id, Progress { asked: Instant::now(), ..progress });
        left == 0 || gives_up
    }
}
