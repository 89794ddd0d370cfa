//! Deletes the replicas of an old copy whose groups have left this node and returned with a later
//! replica (R30).
//!
//! The later replica has voted and acknowledged entries, so it must start from a repaired log and
//! not from an empty one (R8). The log can hold its records only after the earlier replica is
//! removed, and the engine must have lost that replica's data by then.

use std::collections::BTreeMap;

use stator_consensus::{GroupId, ReplicaId};
use stator_replicas::Resources;
use stator_replicas::inventory::Inventory;
use stator_server_control::membership::{JOIN_AGAIN, Membership};
use stator_storage::log::{GroupRecovery, Record, Recovery};
use stator_storage::partition::discard;

use super::{LogsByGroup, RECORDS_AT_ONCE, append, newest_log, on_storage};

/// Removes the replaced replicas from the log, from `recovery` and from the engine.
pub(super) async fn delete(
    node: &Membership,
    recovery: &mut Recovery,
    inventory: &Inventory,
    logs: &LogsByGroup,
) -> Result<(), String> {
    let added_at =
        |logs| newest_log(logs).map_or(0, |it| ReplicaId(it.caller_replica_id).added_at());
    let mut returned: BTreeMap<GroupId, u64> =
        logs.iter().map(|(group, logs)| (*group, added_at(logs))).collect();
    returned.retain(|group, new| inventory.added_at.get(group).is_some_and(|old| old < new));
    if returned.is_empty() {
        return Ok(());
    }
    // With a damaged record, the inventory may not delete the replica, and the old data would meet
    // the new replica's log.
    if let Some(damage) = inventory.failed.values().next() {
        return Err(format!("cannot accept the loss of data: {damage}; {JOIN_AGAIN}"));
    }
    let mut tombstones = Vec::new();
    for (&group, new) in &returned {
        let added_at = new - 1;
        tombstones.push(Record::Tombstone { group, added_at });
        let removed = GroupRecovery { added_at, tombstone: true, ..Default::default() };
        recovery.groups.insert(group, removed);
    }
    for batch in tombstones.chunks(RECORDS_AT_ONCE) {
        append(&node.resources.log, batch).await?;
    }
    let recovery = recovery.clone();
    on_storage(node, move |Resources { engine, batches, .. }| {
        let mut deletions = Inventory::take(engine.as_ref(), &recovery)?.delete;
        deletions.retain(|deletion| returned.contains_key(&deletion.group()));
        discard(engine.as_ref(), &mut deletions)?;
        for mut deletion in deletions {
            while !deletion.step(engine.as_ref(), batches.deleted_keys)? {}
        }
        engine.flush()
    })
    .await
}
