//! Deletes expired items of the partitions that this node leads.
//!
//! Each partition has a queue of its items by the time at which they expire, see [`expiry`]. The leader regularly deletes items
//! whose time has passed. If expiry is enabled for a partition that already has items, the leader reads all of them once and adds them to the queue.
//!
//! Each partition gets a limited number of steps before the next one. After each step the node rests for as long as the step took, so that clients have at least half
//! of the partition's capacity.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use stator_consensus::GroupId;
use stator_storage::Result;
use stator_storage::engine::{Direction, Engine};
use stator_storage::partition::{Expiry, PartitionRequest, PartitionSpec, Settings, expiry};

use crate::Replica;
use crate::upkeep::Upkeep;

/// How often to check for expired items, if none are left.
const INTERVAL: Duration = Duration::from_secs(1);
/// How many entries a partition gets before the next one.
const STEPS_PER_TURN: u32 = 16;
/// By how many seconds the next check overlaps the last one, because items may be added to the queue late.
const OVERLAP: u64 = 60;
/// After how many seconds the whole queue is checked, in case an item was added even later.
const FULL_CHECK_EVERY: u64 = 600;

/// The progress of the leader in one partition.
#[derive(Clone, Debug, Default)]
struct Progress {
    /// The time up to which the queue was checked, and when the whole queue was last checked, in seconds.
    checked: u64,
    fully_checked: u64,
    /// The version of the settings for which existing items are being queued, and the last queued item.
    queueing: Option<(u64, Bytes)>,
}

/// Runs until it is cancelled.
pub(crate) async fn run(upkeep: Arc<Upkeep>) {
    let node = &upkeep.node;
    let mut partitions: BTreeMap<GroupId, Progress> = BTreeMap::new();
    // Read the clocks of the other nodes first.
    node.runtime.sleep(INTERVAL).await;
    loop {
        let mut is_done = true;
        let mut led = BTreeMap::new();
        for replica in node.leaders() {
            // A new leader starts from the beginning.
            let mut progress = partitions.remove(&replica.spec.group).unwrap_or_default();
            is_done &= expire_partition(&upkeep, &replica, &mut progress).await;
            led.insert(replica.spec.group, progress);
        }
        partitions = led;
        if is_done {
            node.runtime.sleep(INTERVAL).await;
        }
    }
}

/// Does some steps for a partition. Returns whether nothing is left to do.
async fn expire_partition(
    upkeep: &Upkeep,
    replica: &Arc<Replica>,
    progress: &mut Progress,
) -> bool {
    let node = &upkeep.node;
    let settings = match Settings::read(node.engine.as_ref(), replica.spec.group) {
        Ok(settings) => settings,
        Err(error) => {
            tracing::warn!(group = replica.spec.group.0, %error, "cannot read the expiry settings of a partition: \
                                                                  items there may not expire");
            return true;
        }
    };
    if settings.version == 0 {
        return true;
    }
    let all_queued = match settings.expiry {
        Some(Expiry { is_queued: false, .. }) => {
            queue_items(upkeep, replica, settings.version, progress).await
        }
        // If expiry is disabled, the queue still has to be emptied.
        _ => true,
    };
    all_queued & delete_expired(upkeep, replica, progress).await
}

/// Deletes some expired items. Returns whether none are left, or none can be deleted now.
async fn delete_expired(upkeep: &Upkeep, replica: &Arc<Replica>, progress: &mut Progress) -> bool {
    let node = &upkeep.node;
    // The clock of a single node is not enough to delete items.
    let Some(now) = upkeep.service.agreed_ms().map(|now_ms| now_ms / 1000) else { return true };
    let is_whole = now.abs_diff(progress.fully_checked) >= FULL_CHECK_EVERY;
    let mut from = if is_whole { 0 } else { progress.checked.saturating_sub(OVERLAP) };
    let batch = node.batches.expired_items;
    for _ in 0..STEPS_PER_TURN {
        let (engine, group) = (node.engine.clone(), replica.spec.group);
        let due = node
            .runtime
            .run_blocking(move || expiry::due(engine.as_ref(), group, from, now + 1, batch));
        let due = match due.await {
            Ok(Ok(due)) => due,
            Ok(Err(error)) => {
                tracing::warn!(group = group.0, %error, "cannot read the expiry queue of a partition: items there may not expire");
                return true;
            }
            Err(_) => return true,
        };
        let Some(first) = due.first() else {
            progress.checked = now;
            progress.fully_checked = if is_whole { now } else { progress.fully_checked };
            return true;
        };
        // Skip the deleted entries of the queue in the next step.
        from = from.max(first.at.saturating_sub(OVERLAP));
        progress.checked = first.at;
        progress.fully_checked = if is_whole { now } else { progress.fully_checked };
        let (items, late) = (due.len(), Duration::from_secs(now.saturating_sub(first.at)));
        if !write_and_rest(upkeep, replica, PartitionRequest::Expire(due)).await {
            return true;
        }
        node.recorder.expired(items, late);
    }
    false
}

/// Adds some existing items to the queue. Returns whether all are in it, or none can be added now.
async fn queue_items(
    upkeep: &Upkeep,
    replica: &Arc<Replica>,
    version: u64,
    progress: &mut Progress,
) -> bool {
    let node = &upkeep.node;
    let known = progress.queueing.take().filter(|(of, _)| *of == version);
    let mut after = known.map(|(_, after)| after);
    let batch = node.batches.expired_items;
    for _ in 0..STEPS_PER_TURN {
        let (engine, spec, from) = (node.engine.clone(), replica.spec.clone(), after.clone());
        let found = node
            .runtime
            .run_blocking(move || next_items(engine.as_ref(), &spec, from, batch))
            .await;
        let items = match found {
            Ok(Ok(items)) => items,
            Ok(Err(error)) => {
                tracing::warn!(group = replica.spec.group.0, %error, "cannot read the items of a partition: items there may not expire");
                progress.queueing = after.map(|after| (version, after));
                return true;
            }
            Err(_) => return true,
        };
        let are_last = items.len() < batch;
        let last = items.last().cloned();
        if !write_and_rest(upkeep, replica, PartitionRequest::Queue { version, items, are_last })
            .await
        {
            break;
        }
        if are_last {
            return true;
        }
        after = last;
    }
    progress.queueing = after.map(|after| (version, after));
    false
}

/// Writes to a partition, and then rests for as long as the write took.
async fn write_and_rest(upkeep: &Upkeep, replica: &Replica, request: PartitionRequest) -> bool {
    let node = &upkeep.node;
    let begun = node.runtime.now();
    let is_done = upkeep.service.write(replica, request).await;
    // Refusals are immediate, so wait longer after them.
    let least = if is_done { Duration::ZERO } else { INTERVAL };
    node.runtime.sleep(node.runtime.since(begun).max(least)).await;
    is_done
}

/// Reads the engine keys of a partition's next items.
fn next_items(
    engine: &dyn Engine,
    spec: &PartitionSpec,
    after: Option<Bytes>,
    batch: usize,
) -> Result<Vec<Bytes>> {
    let mut range = spec.items();
    if let Some(after) = after {
        range.start = [&after[..], &[0]].concat().into();
    }
    let mut found = Vec::new();
    engine.scan(&range, Direction::Forward, &mut |key, _| {
        found.push(key);
        let is_enough = found.len() >= batch;
        Ok(if is_enough { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
    })?;
    Ok(found)
}
