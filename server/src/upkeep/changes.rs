//! Maintains the change logs of the partitions that this node leads: applies the settings of tables, and deletes changes that no reader needs any more.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use stator_consensus::GroupId;
use stator_storage::partition::{
    ChangeLog, ItemChange, PartitionOutcome, PartitionRequest, Settings, TableSettings, Trim,
    change_log,
};

use stator_replicas::Replica;
use tokio::time::Instant;

use crate::blocking::run_blocking;
use crate::node::Inner;
use crate::routing::Attempt;

/// How often to delete old changes, and how often at least during the time for which they are kept.
const INTERVAL: Duration = Duration::from_secs(10);
const CHECKS_PER_RETENTION: u32 = 10;
/// The same while writes are refused because an index lags.
const PAUSED_INTERVAL: Duration = Duration::from_millis(200);
/// While the disk fills, a large change log is reduced by this fraction at a time.
const SHRINK_DIVISOR: u64 = 16;
/// All change logs together always keep at least this size.
const BYTES_MIN: u64 = 64 << 20;
/// About how many changes one entry deletes.
const CHANGES_PER_ENTRY: usize = 1000;
/// A partition refuses writes while its change log is larger than this multiple of its budget because an index lags.
const PAUSE_AT_BUDGETS: u64 = 2;
/// The timeout for such an entry.
const TRIM_TIMEOUT: Duration = Duration::from_secs(5);
/// How many partitions apply settings at the same time.
const PARTITIONS_AT_ONCE: usize = 32;

/// Runs until it is cancelled.
pub(crate) async fn run(node: Arc<Inner>) {
    let often = node.config.stream_retention / CHECKS_PER_RETENTION;
    let pause = INTERVAL.min(often).max(Duration::from_millis(50));
    let mut shrunk = Instant::now();
    loop {
        // Writes that wait for an index can continue soon after it has caught up.
        let paused = if node.feeds.has_paused_writes() { PAUSED_INTERVAL } else { pause };
        tokio::time::sleep(pause.min(paused)).await;
        node.feeds.retain_paused_writes(|group| {
            node.replicas.get(group).is_some_and(|replica| {
                let log = ChangeLog::read(node.engine.as_ref(), group).unwrap_or_default();
                log.changes > 0 && node.service.leads(&replica)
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
        node.metrics.change_logs(kept);
        let budget = node.config.change_log_budget.bytes();
        // If the change logs use more of the disk than is free beside its reserve, the larger ones shrink, so that writes can continue. The space
        // becomes free later, so they shrink slowly.
        let is_crowded =
            node.disk_space.beside_reserve().is_some_and(|free| kept > free.max(BYTES_MIN));
        let shrinks = is_crowded && shrunk.elapsed() >= INTERVAL;
        if shrinks {
            shrunk = Instant::now();
        }
        let small = kept / (2 * logs.len().max(1) as u64);
        for (replica, bytes) in logs {
            let most = if shrinks && bytes > small {
                budget.min(bytes - bytes / SHRINK_DIVISOR)
            } else {
                budget
            };
            while node.service.leads(&replica) && trim_changes(&node, &replica, most).await {}
        }
    }
}

/// Applies the settings of a table to those of its partitions that this node leads. Returns the groups that have applied them.
pub(crate) async fn apply_settings(
    node: &Inner,
    groups: &[u64],
    settings: &TableSettings,
    timeout: Duration,
) -> Vec<u64> {
    let cx = node.background_context(timeout);
    let configured = groups.iter().copied().map(|group| {
        let (cx, request) = (&cx, PartitionRequest::Configure(settings.clone()));
        async move {
            let replica = node.replicas.get(GroupId(group))?;
            let done = node.service.write_here(&replica, request, cx).await;
            matches!(done, Attempt::Done(Ok(PartitionOutcome::Done))).then_some(group)
        }
    });
    let configured = futures::stream::iter(configured).buffer_unordered(PARTITIONS_AT_ONCE);
    configured.filter_map(std::future::ready).collect().await
}

/// Deletes the oldest changes of a partition if they are too old, or while the log is larger than `most` bytes. Returns whether there may be many more.
async fn trim_changes(node: &Inner, replica: &Arc<Replica>, most: u64) -> bool {
    let (engine, group, through) =
        (node.engine.clone(), replica.spec.group, replica.view.applied());
    // While the nodes' clocks do not agree, changes are deleted only if the log is too large.
    let oldest_ms = node.time.older_than(node.service.stream_retention_ms()).unwrap_or(0);
    let (regions, budget) = (node.feeds.clone(), node.config.change_log_budget.bytes());
    let found = run_blocking(move || {
        let log = ChangeLog::read(engine.as_ref(), group)?;
        if log.changes == 0 {
            return Ok(Trim::default());
        }
        let settings = Settings::read(engine.as_ref(), group)?;
        // Streams need changes for a time, and other regions until they have received them.
        let is_small = log.size_bytes <= most;
        let oldest_ms = if settings.streams.is_empty() && is_small { u64::MAX } else { oldest_ms };
        let others = settings.regions.iter().flat_map(|regions| &regions.others);
        let told = others
            .map(|other| regions.region_progress(group, other).next_entry.saturating_sub(1))
            .min();
        let told = told.unwrap_or(u64::MAX).min(through);
        // If the log is too large, changes are deleted anyway, and the region gets a new initial sync.
        let through = if is_small { told } else { through };
        // An index cannot do without them, because only the log contains the old keys of items. So if it lags too far behind, writes are refused.
        let told = settings.indexes.iter().map(|index| regions.index_progress(group, index));
        let told: Vec<_> = told.collect();
        let known = told.iter().map(|told| told.next_entry.saturating_sub(1)).min();
        let through = through.min(known.unwrap_or(u64::MAX));
        let is_behind = told.iter().any(|told| !told.is_all);
        regions.set_write_paused(
            group,
            is_behind && log.size_bytes > PAUSE_AT_BUDGETS.saturating_mul(budget),
        );
        let may_go = |last: &ItemChange, left: u64| last.wall_ms < oldest_ms || left > most;
        change_log::oldest(engine.as_ref(), group, &log, through, CHANGES_PER_ENTRY, may_go)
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
    let is_much = trim.entries.iter().map(|(_, changes)| *changes as usize).sum::<usize>();
    let is_much = is_much >= CHANGES_PER_ENTRY;
    let cx = node.background_context(TRIM_TIMEOUT);
    let trimmed = node.service.write_here(replica, PartitionRequest::Trim(trim), &cx).await;
    is_much && matches!(trimmed, Attempt::Done(Ok(_)))
}
