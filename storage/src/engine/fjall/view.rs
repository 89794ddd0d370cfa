//! The state of the tree that readers share (R88).
//!
//! fjall syncs five times under the lock of its tree when it installs a flush or a merge. So a
//! [`View`] holds the memtables and files themselves, and its readers take no lock of the tree. They
//! need no snapshot of fjall either: later merges do not change the files that they hold.
//!
//! # Invariants
//! - A view is opened only between two commits, so it has each batch completely or not at all.
//! - A view has each sealed memtable, until it has the file of that memtable.
//! - A view opens its new files, so that a dump can read them after their directory was deleted.
//! - Readers never drop the last reference to a memtable or a file, because freeing these is slow.
//! - No file is held after the database is closed. Its last owner deletes it by its name, which a
//!   reopened database may use again.

use std::collections::BTreeSet;
use std::ops::Bound::Included;
use std::sync::{Arc, MutexGuard};

use bytes::Bytes;
use fjall::{AbstractTree, Database, Keyspace, SeqNo};
use lsm_tree::table::filter::standard_bloom::Builder as Bloom;
use lsm_tree::{AnyTree, BoxedIterator, InternalValue, Memtable, Table, Tree};
use stator_model::sync::{Mutex, RwLock};

use super::faults::read_fault;
use super::filters;
use super::hidden::{keep_open, visible_seqno};
use super::levels::{Level, levels};
use crate::engine::Bounds;
use crate::error::Result;

/// The data as of one commit.
#[derive(Clone)]
pub(super) struct View {
    pub(super) sources: Arc<Sources>,
    /// Later commits add to the active memtable, with this sequence number or a higher one.
    pub(super) seqno: SeqNo,
}

type RangeReader = Box<dyn Fn(Bounds<'_>, SeqNo) -> BoxedIterator<'static> + Send + Sync>;

/// The memtables and files of one version of the tree.
pub(super) struct Sources {
    version: u64,
    /// The active memtable and the sealed ones, newest first.
    pub(super) memtables: Vec<Arc<Memtable>>,
    /// The runs, newest first. The files of a run are sorted, and do not overlap.
    pub(super) runs: Vec<Vec<Table>>,
    pub(super) levels: Vec<Level>,
    /// The number of runs in the first level.
    pub(super) first_runs: usize,
    /// Reads all sources if `memtables` is incomplete. fjall hides sealed memtables, so only those
    /// are known that an earlier view had. A recovery seals others.
    pub(super) fallback: Option<RangeReader>,
}

impl Sources {
    fn of(keyspace: &Keyspace, known: &[Arc<Memtable>]) -> Self {
        let tree = &keyspace.tree;
        loop {
            let (active, version) = (tree.active_memtable(), tree.current_version());
            let sealed_count = tree.sealed_memtable_count();
            let ids = active.id.saturating_sub(sealed_count as u64)..active.id;
            let sealed = known.iter().filter(|it| ids.contains(&it.id)).cloned();
            let memtables = Vec::from_iter(std::iter::once(active).chain(sealed));
            let fallback = (memtables.len() <= sealed_count).then(|| range_reader(tree));
            let runs = version.iter_levels().flat_map(|level| level.iter());
            let sources = Self {
                version: version.id(),
                memtables,
                runs: runs.map(|run| run.to_vec()).collect(),
                levels: levels(keyspace),
                first_runs: version.l0().run_count(),
                fallback,
            };
            // Otherwise, a flush has ended between two of the calls above.
            if sources.is_current(tree) {
                return sources;
            }
        }
    }

    fn is_current(&self, tree: &AnyTree) -> bool {
        Arc::ptr_eq(self.active(), &tree.active_memtable())
            && self.version == tree.current_version().id()
    }

    pub(super) fn active(&self) -> &Arc<Memtable> {
        &self.memtables[0]
    }

    /// Whether a sealed memtable waits for its flush.
    pub(super) fn is_flushing(&self) -> bool {
        self.memtables.len() > 1 || self.fallback.is_some()
    }

    pub(super) fn files(&self) -> impl Iterator<Item = &Table> {
        self.runs.iter().flatten()
    }
}

fn range_reader(tree: &AnyTree) -> RangeReader {
    let all = tree.get_version_history_lock().latest_version();
    Box::new(move |(start, end), seqno| {
        let bounds = (start.map(<[u8]>::to_vec), end.map(<[u8]>::to_vec));
        Box::new(Tree::create_internal_range::<Vec<u8>, _>(all.clone(), &bounds, seqno, None))
    })
}

impl View {
    pub(super) fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        let newest = self.newest(key).map_err(|e| read_fault("reading", e.into()))?;
        Ok(newest.filter(|it| !it.is_tombstone()).map(|it| it.value.into()))
    }

    fn newest(&self, key: &[u8]) -> lsm_tree::Result<Option<InternalValue>> {
        let Sources { memtables, runs, fallback, .. } = &*self.sources;
        if let Some(read) = fallback {
            return read((Included(key), Included(key)), self.seqno).next().transpose();
        }
        if let Some(found) = memtables.iter().find_map(|it| it.get(key, self.seqno)) {
            return Ok(Some(found));
        }
        let hash = Bloom::get_hash(key);
        for run in runs {
            let at = run.partition_point(|file| **file.metadata.key_range.max() < *key);
            if let Some(file) = run.get(at).filter(|file| **file.metadata.key_range.min() <= *key)
                && let Some(found) = filters::get(file, key, self.seqno, hash)?
            {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }
}

/// The current view, and the sources of earlier ones.
pub(super) struct Views {
    current: RwLock<View>,
    earlier: Mutex<Vec<Arc<Sources>>>,
    /// A merge of fjall may hold a flushed memtable, and would free it under the lock of the tree.
    pub(super) sealed: Mutex<Vec<Arc<Memtable>>>,
}

impl Views {
    pub(super) fn new(db: &Database, keyspace: &Keyspace) -> Self {
        let sources = Arc::new(Sources::of(keyspace, &[]));
        sources.files().for_each(|file| keep_open(keyspace, file));
        let current = RwLock::new(View { sources, seqno: visible_seqno(db) });
        Self { current, earlier: Mutex::default(), sealed: Mutex::default() }
    }

    pub(super) fn current(&self) -> View {
        self.current.read().clone()
    }

    /// Whether the tree has other memtables or files than the current view.
    pub(super) fn is_outdated(&self, keyspace: &Keyspace) -> bool {
        !self.current().sources.is_current(&keyspace.tree)
    }

    /// Opens the next view. The guard proves that no commit is in progress.
    pub(super) fn renew(
        &self,
        db: &Database,
        keyspace: &Keyspace,
        _: &MutexGuard<'_, ()>,
    ) -> Arc<Sources> {
        let mut sources = self.current().sources;
        if !sources.is_current(&keyspace.tree) {
            let new = Arc::new(Sources::of(keyspace, &sources.memtables));
            let old: BTreeSet<u64> = sources.files().map(Table::id).collect();
            new.files().filter(|it| !old.contains(&it.id())).for_each(|it| keep_open(keyspace, it));
            if !Arc::ptr_eq(new.active(), sources.active()) {
                self.sealed.lock().push(sources.active().clone());
            }
            self.earlier.lock().push(std::mem::replace(&mut sources, new));
        }
        *self.current.write() = View { sources: sources.clone(), seqno: visible_seqno(db) };
        sources
    }

    /// The ids of the files that a reader may still open.
    pub(super) fn file_ids(&self) -> BTreeSet<u64> {
        // In this order, a concurrent renewal hides no sources.
        let (current, earlier) = (self.current().sources, self.earlier.lock());
        earlier.iter().chain([&current]).flat_map(|it| it.files()).map(Table::id).collect()
    }

    /// Frees the memtables and deletes the files that neither a reader nor fjall holds.
    pub(super) fn free_unused(&self) {
        drop(take_unused(&self.earlier));
        drop(take_unused(&self.sealed));
    }
}

/// Takes the values without another reference, even a weak one.
fn take_unused<T>(list: &Mutex<Vec<Arc<T>>>) -> Vec<Arc<T>> {
    list.lock().extract_if(.., |it| Arc::get_mut(it).is_some()).collect()
}

#[cfg(test)]
mod tests;
