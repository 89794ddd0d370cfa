//! Drops versions of the tree that nobody reads.
//!
//! A version is a list of memtables and files. Each flush and compaction creates a new one, and
//! fjall keeps all versions since the oldest open snapshot. So flushed memtables stay in memory,
//! and merged files stay on the disk. But a reader only needs the last version before its snapshot.
//! So this file records which snapshots are being read, and drops the versions in between.

use std::sync::{Arc, MutexGuard, Weak};

use fjall::{AbstractTree, SeqNo};
use stator_model::sync::Mutex;

use super::{OpenDatabase, fault};
use crate::error::Result;

/// Snapshots that are still being read, although newer ones exist.
#[derive(Default)]
pub(super) struct ReadSnapshots(Mutex<Vec<Weak<fjall::Snapshot>>>);

impl ReadSnapshots {
    /// Adds a snapshot, and removes those that nobody reads any more.
    pub(super) fn add(&self, snapshot: &Arc<fjall::Snapshot>) {
        let mut in_use_snapshots = self.0.lock();
        // Remove closed snapshots before the vector has to grow. Most are open for only
        // microseconds.
        if in_use_snapshots.len() == in_use_snapshots.capacity() {
            in_use_snapshots.retain(|old| old.strong_count() > 0);
        }
        in_use_snapshots.push(Arc::downgrade(snapshot));
    }

    /// The sequence numbers of the snapshots that are being read, in order.
    fn seqnos(&self) -> Vec<SeqNo> {
        let mut in_use_snapshots = self.0.lock();
        in_use_snapshots.retain(|old| old.strong_count() > 0);
        let mut seqnos: Vec<_> =
            in_use_snapshots.iter().filter_map(|old| Some(old.upgrade()?.seqno())).collect();
        seqnos.sort_unstable();
        seqnos.dedup();
        seqnos
    }
}

impl OpenDatabase {
    /// Drops the versions of the tree that no reader needs. The guard proves that no new snapshot
    /// is being opened.
    pub(in crate::engine::fjall) fn drop_versions(&self, _: &MutexGuard<'_, ()>) -> Result<()> {
        let path = self.keyspace.path();
        let current = self.view().seqno();
        let in_use_snapshots = self.in_use_snapshots.seqnos();
        let mut versions = self.keyspace.tree.get_version_history_lock();
        let (mut read, mut dropped) = (Vec::new(), Ok(()));
        for seqno in in_use_snapshots.into_iter().chain([current]) {
            // Drop the tree versions that are older than the one that this snapshot reads.
            dropped = versions.maintenance(path, seqno);
            // Never add the latest version to `read`. It would be listed twice, and dropping the
            // duplicate would delete the engine's manifest.
            if dropped.is_err() || versions.len() == 1 {
                break;
            }
            read.push(versions.get_version_for_snapshot(seqno));
        }
        let dropped = dropped.and_then(|()| versions.maintenance(path, SeqNo::MAX));
        // fjall can only drop the oldest versions. So the versions that are being read are dropped,
        // too, and put back before the latest one.
        let latest = versions.latest_version();
        let mut read = read.into_iter();
        if let Some(first) = read.next() {
            versions.replace_latest_version(first);
            read.chain([latest]).for_each(|version| versions.append_version(version));
        }
        dropped.map_err(|e| fault("dropping versions", e.into()))
    }
}

#[cfg(test)]
mod tests;
