//! Frees flushed memtables outside of fjall's locks.
//!
//! Freeing a memtable takes tens of milliseconds. fjall would do it during a commit, and under a
//! lock that all reads need. So this list keeps the last reference to each sealed memtable, and the
//! thread that flushes the engine drops it.

use std::sync::Arc;

use stator_model::sync::Mutex;

/// The memtables that were sealed and are not freed yet.
#[derive(Default)]
pub(super) struct SealedMemtables(Mutex<Vec<Arc<dyn Send + Sync>>>);

impl SealedMemtables {
    pub(super) fn add(&self, memtable: Arc<dyn Send + Sync>) {
        self.0.lock().push(memtable);
    }

    pub(super) fn count(&self) -> usize {
        self.0.lock().len()
    }

    /// Frees the memtables that fjall has dropped.
    pub(super) fn free_unused(&self) {
        let mut sealed = self.0.lock();
        let unused: Vec<_> = sealed.extract_if(.., |it| Arc::strong_count(it) == 1).collect();
        drop(sealed);
        drop(unused);
    }
}
