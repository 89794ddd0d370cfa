//! Writes a full memtable to its sorted file slowly, while moderate writes arrive.
//!
//! fjall would write it within a tenth of a second, and the log's syncs would wait for the disk
//! meanwhile. Its flush cannot pause. So a thread takes fjall's flush lock, and does the same work
//! with pauses. fjall's own thread then finds nothing to flush, and only removes old journals. If it
//! gets the lock first, it flushes as usual.
//!
//! If this flush fails, the engine fails, but fjall's thread still tries again. After an error at the
//! very end, that rewrites a manifest which the disk may already name. A crash in the middle of it
//! would leave an engine that needs a rebuild. fjall's merges have the same weakness.
//!
//! # Invariants
//! - Memtables reach their files in order (R15): the thread flushes only the one sealed memtable.

use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread::{self, JoinHandle};

use fjall::{AbstractTree, Database, Keyspace};
use lsm_tree::{InternalValue, Memtable, MemtableId, SeqNo};

use super::faults::fault;
use super::merge_pace::{MergePace, Piece};
use crate::engine::first_failure::FirstFailure;
use crate::error::{Error, Result};

/// A smaller memtable does not delay the log for long.
const BYTES_MIN: u64 = 4 << 20;
/// The bytes per second. This is more than twice the highest rate of moderate writes.
const RATE: u64 = 16 << 20;

/// The thread. Dropping this waits for its flush.
pub(super) struct SlowFlush {
    pace: Arc<MergePace>,
    running: Option<(SyncSender<Request>, JoinHandle<()>)>,
}

/// A memtable that is about to be sealed.
struct Request {
    memtable: Arc<Memtable>,
    /// Gets the id of the memtable that has replaced it.
    successor: Receiver<MemtableId>,
}

impl SlowFlush {
    /// Starts the thread. A flush that fails is recorded in `failed`.
    pub(super) fn start(
        (db, keyspace): (&Database, &Keyspace),
        pace: &Arc<MergePace>,
        failed: &Arc<FirstFailure>,
    ) -> Result<Self> {
        let (sender, requests) = sync_channel(0);
        let (db, keyspace, failed) = (db.clone(), keyspace.clone(), failed.clone());
        let own_pace = pace.clone();
        let serve = move || {
            for request in requests {
                let oldest = || db.supervisor.snapshot_tracker.get_seqno_safe_to_gc();
                let flushed = flush(&keyspace, &request, oldest, &own_pace);
                drop(failed.record(flushed.map_err(|e| fault("flushing", e.into()))));
            }
        };
        let thread = thread::Builder::new().name("stator-memtable".to_owned()).spawn(serve);
        let thread = thread.map_err(|e| Error::io("starting a thread", &e))?;
        Ok(Self { pace: pace.clone(), running: Some((sender, thread)) })
    }

    /// Takes over the flush of the active memtable, if that helps the writes. Call this just before
    /// the rotation, so that the thread gets the lock first. Then send the id of the new memtable.
    pub(super) fn offer(&self, memtable: Arc<Memtable>) -> Option<SyncSender<MemtableId>> {
        let (requests, _) = self.running.as_ref().filter(|_| memtable.size() >= BYTES_MIN)?;
        self.pace.rate()?;
        let (sender, successor) = sync_channel(1);
        requests.try_send(Request { memtable, successor }).ok().map(|()| sender)
    }
}

impl Drop for SlowFlush {
    fn drop(&mut self) {
        let Some((sender, thread)) = self.running.take() else { return };
        drop(sender);
        drop(self.pace.hurry(|| thread.join()));
    }
}

fn flush(
    keyspace: &Keyspace,
    Request { memtable, successor }: &Request,
    oldest_snapshot: impl FnOnce() -> SeqNo,
    pace: &MergePace,
) -> lsm_tree::Result<()> {
    let tree = &keyspace.tree;
    let _flushing = tree.get_flush_lock();
    let Ok(successor) = successor.recv() else { return Ok(()) };
    // In this order, the checks prove that the one sealed memtable is this one.
    if tree.sealed_memtable_count() != 1 || tree.active_memtable().id() != successor {
        return Ok(());
    }
    let (mut piece, oldest_snapshot) = (Piece::new(), oldest_snapshot());
    let items = needed(memtable.iter(), oldest_snapshot).inspect(|item| {
        piece.add(item.key.user_key.len() + item.value.len(), || pace.rate().map(|_| RATE));
    });
    let Some((files, _)) = tree.flush_to_tables(items.map(Ok))? else { return Ok(()) };
    tree.register_tables(&files, None, None, &[memtable.id()], oldest_snapshot)
}

/// Skips the same old versions as fjall's flush. The newest version of a key comes first.
fn needed(
    versions: impl Iterator<Item = InternalValue>,
    oldest_snapshot: SeqNo,
) -> impl Iterator<Item = InternalValue> {
    let mut previous = None;
    versions.filter(move |InternalValue { key, .. }| {
        let is_replaced =
            previous.replace(key.user_key.clone()).is_some_and(|it| it == key.user_key);
        !is_replaced || key.seqno >= oldest_snapshot
    })
}

#[cfg(test)]
mod tests;
