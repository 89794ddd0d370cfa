//! Every expiring item is in the expiry queue, no later than its expiry time. An item that had already expired may be queued at the time of
//! its write.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use bytes::Bytes;
use stator_storage::Result;
use stator_storage::engine::{Direction, Engine};
use stator_storage::item::{StoredItem, WALL_SHIFT};
use stator_storage::partition::{AppliedRecord, Expiry, PartitionSpec, Settings, expiry};

use super::CheckResult;

pub(crate) fn check_queued(engine: &dyn Engine, spec: &PartitionSpec, node: usize) -> CheckResult {
    let missing = missing(engine, spec).map_err(|error| error.to_string())?;
    missing.map_or(Ok(()), |key| {
        Err(format!(
            "node {node} has {key:x} in group {}, which expires and is not queued",
            spec.group.0
        ))
    })
}

/// An item that expires and is not queued.
fn missing(engine: &dyn Engine, spec: &PartitionSpec) -> Result<Option<Bytes>> {
    let settings = Settings::read(engine, spec.group)?;
    let Some(Expiry { attribute, is_queued: true }) = settings.expiry else { return Ok(None) };
    let mut first: BTreeMap<Bytes, u64> = BTreeMap::new();
    for due in expiry::due(engine, spec.group, 0, u64::MAX, usize::MAX)? {
        // The queue is sorted by time, so this keeps the earliest.
        first.entry(due.item_key(spec.table_id)).or_insert(due.at);
    }
    // The highest stamp is an upper bound for the leaders' clocks at all writes.
    let stamp = AppliedRecord::read(engine, spec.group)?.map_or(0, |record| record.highest_stamp);
    let latest = (stamp >> WALL_SHIFT) / 1000;
    let mut missing = None;
    engine.scan(&spec.items(), Direction::Forward, &mut |key, value| {
        let at = expiry::expires_at(&StoredItem::open(&value, &key)?.item, &attribute)?;
        let is_queued = |at: u64| first.get(&key).is_some_and(|first| *first <= at.max(latest));
        if at.is_none_or(is_queued) {
            return Ok(ControlFlow::Continue(()));
        }
        missing = Some(key);
        Ok(ControlFlow::Break(()))
    })?;
    Ok(missing)
}
