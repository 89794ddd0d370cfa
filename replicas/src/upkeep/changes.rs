//! Deletes the changes that no stream, region or index needs any more, in the partitions that this node leads.

use std::sync::Arc;
use std::time::Duration;

use stator_storage::partition::{
    ChangeLog, ItemChange, PartitionRequest, Settings, Trim, change_log,
};

use crate::Replica;
use crate::upkeep::Upkeep;

/// The longest pause between two passes that delete old changes.
const INTERVAL: Duration = Duration::from_secs(10);
/// The pause is shortened to fit this many passes into a retention period, but not below 50 ms.
const CHECKS_PER_RETENTION: u32 = 10;
/// The longest pause while writes are refused because an index lags.
const PAUSED_INTERVAL: Duration = Duration::from_millis(200);
/// While the disk fills, a large change log is reduced by this fraction at a time.
const SHRINK_DIVISOR: u64 = 16;
/// All change logs together always keep at least this size.
const BYTES_MIN: u64 = 64 << 20;
/// A partition refuses writes while its change log is larger than this multiple of its budget because an index lags.
const PAUSE_AT_BUDGETS: u64 = 2;

/// The limits of a partition's change log.
#[derive(Clone, Copy, Debug)]
pub struct ChangeRetention {
    /// How long streams keep a change.
    pub age: Duration,
    /// Above this size, younger changes are deleted too.
    pub budget_bytes: u64,
}

/// Runs until it is cancelled.
pub(crate) async fn run(upkeep: Arc<Upkeep>) {
    let node = &upkeep.node;
    let often = upkeep.retention.age / CHECKS_PER_RETENTION;
    let pause = INTERVAL.min(often).max(Duration::from_millis(50));
    let mut shrunk = node.runtime.now();
    loop {
        // Writes that wait for an index can continue soon after it has caught up.
        let paused = if upkeep.feeds.has_paused_writes() { PAUSED_INTERVAL } else { pause };
        node.runtime.sleep(pause.min(paused)).await;
        upkeep.feeds.retain_paused_writes(|group| {
            node.replicas.get(group).is_some_and(|replica| {
                let log = ChangeLog::read(node.engine.as_ref(), group).unwrap_or_default();
                log.changes > 0 && node.leads(&replica)
            })
        });
        let (mut logs, mut kept) = (Vec::new(), 0);
        for replica in node.replicas.all() {
            match ChangeLog::read(node.engine.as_ref(), replica.spec.group) {
                Ok(log) if log.changes > 0 => {
                    kept += log.size_bytes;
                    logs.push((replica, log.size_bytes));
                }
                Ok(_) => {}
                Err(error) => {
                    let group = replica.spec.group.0;
                    tracing::warn!(group, %error, "cannot trim recorded changes");
                }
            }
        }
        node.recorder.change_logs(kept);
        let budget = upkeep.retention.budget_bytes;
        // If the change logs use more of the disk than is free beside its reserve, the larger ones shrink, so that writes can continue. The space
        // becomes free later, so they shrink slowly.
        let is_crowded =
            node.disk_space.beside_reserve().is_some_and(|free| kept > free.max(BYTES_MIN));
        let shrinks = is_crowded && node.runtime.since(shrunk) >= INTERVAL;
        if shrinks {
            shrunk = node.runtime.now();
        }
        let small = kept / (2 * logs.len().max(1) as u64);
        for (replica, bytes) in logs {
            let most = if shrinks && bytes > small {
                budget.min(bytes - bytes / SHRINK_DIVISOR)
            } else {
                budget
            };
            while node.leads(&replica) && trim_changes(&upkeep, &replica, most).await {}
        }
    }
}

/// Deletes the oldest changes of a partition if they are too old, or while the log is larger than `most` bytes. Returns whether there may be many more.
async fn trim_changes(upkeep: &Upkeep, replica: &Arc<Replica>, most: u64) -> bool {
    let node = &upkeep.node;
    let (engine, group, through) =
        (node.engine.clone(), replica.spec.group, replica.view.applied());
    // While the nodes' clocks do not agree, changes are deleted only if the log is too large.
    let oldest_ms = upkeep.service.older_than(upkeep.retention.age).unwrap_or(0);
    let (feeds, budget) = (upkeep.feeds.clone(), upkeep.retention.budget_bytes);
    let batch = node.batches.trimmed_changes;
    let found = node.runtime.run_blocking(move || {
        let log = ChangeLog::read(engine.as_ref(), group)?;
        if log.changes == 0 {
            return Ok(Trim::default());
        }
        let settings = Settings::read(engine.as_ref(), group)?;
        // Streams need changes for a time, and other regions until they have received them.
        let is_small = log.size_bytes <= most;
        let oldest_ms = if settings.streams.is_empty() && is_small { u64::MAX } else { oldest_ms };
        let others = settings.regions.iter().flat_map(|regions| &regions.others);
        let received = others
            .map(|other| feeds.region_progress(group, other).next_entry.saturating_sub(1))
            .min();
        let received = received.unwrap_or(u64::MAX).min(through);
        // If the log is too large, changes are deleted anyway, and the region gets a new initial sync.
        let through = if is_small { received } else { through };
        // An index cannot do without them, because only the log contains the old keys of items. So if it lags too far behind, writes are refused.
        let received = settings.indexes.iter().map(|index| feeds.index_progress(group, index));
        let received: Vec<_> = received.collect();
        let known = received.iter().map(|received| received.next_entry.saturating_sub(1)).min();
        let through = through.min(known.unwrap_or(u64::MAX));
        let is_behind = received.iter().any(|received| !received.is_all);
        feeds.set_write_paused(
            group,
            is_behind && log.size_bytes > PAUSE_AT_BUDGETS.saturating_mul(budget),
        );
        let may_delete = |last: &ItemChange, left: u64| last.wall_ms < oldest_ms || left > most;
        change_log::oldest(engine.as_ref(), group, &log, through, batch, may_delete)
    });
    let trim = match found.await {
        Ok(Ok(trim)) if !trim.entries.is_empty() => trim,
        Ok(Err(error)) => {
            tracing::warn!(group = group.0, %error, "cannot read recorded changes");
            return false;
        }
        _ => return false,
    };
    // If there are few, continue with other partitions first.
    let changes: usize = trim.entries.iter().map(|(_, changes)| *changes as usize).sum();
    upkeep.service.write(replica, PartitionRequest::Trim(trim)).await && changes >= batch
}
