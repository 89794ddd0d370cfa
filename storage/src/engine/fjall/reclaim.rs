//! Frees the disk space of deleted data.
//!
//! fjall frees the space of a deleted key when compaction moves its tombstone to the last level,
//! and it compacts only after flushes have created enough new files. Without further writes, a
//! deleted table would keep its space. So:
//!
//! - [`OpenDatabase::discard`] removes the files that are completely within a discarded range. This
//!   needs no free disk space. The journal does not record it: after a crash, fjall may replay keys
//!   that were in those files, but no others. It also replays the caller's later deletes.
//! - [`Reclaim::step`] frees the space of these files, one by one. It also merges the tombstones
//!   down, in small steps, once enough bytes are dead.
//! - [`OpenDatabase::unblock`] makes further merges possible. fjall merges a file into the next
//!   level only if the keys there reach as far as those of the file. Until then, it merges nothing
//!   above it, either.
//! - [`OpenDatabase::release`] drops versions of the tree that nobody reads. Each of them keeps the
//!   files that compaction has replaced.
//! - [`OpenDatabase::remove_orphans`] removes the output of failed flushes and compactions, which
//!   mostly fail on a full disk. fjall does that only when it is opened, and a failed engine is
//!   reopened only when there is space.
//!
//! A snapshot that is read for a long time keeps its files until it is dropped.

use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::{fs, io};

use bytes::Bytes;
use fjall::AbstractTree;
use fjall::compaction::Leveled;
use stator_model::sync::Mutex;

use super::compaction_space::{FILE_BYTES, free_bytes};
use super::hidden::oldest_snapshot;
use super::levels::{Level, levels};
use super::{OpenDatabase, fault, read_fault};
use crate::engine::open::remove;
use crate::engine::{Batch, Change, KeyRange, bounds};
use crate::error::{Error, Result};
use crate::key::ENGINE_TAG;

/// The minimum bytes of deleted data that start a run of compactions. They must also be at least
/// `1 / DEAD_PART` of the size of the engine's files.
const DEAD_BYTES_MIN: u64 = 16 << 20;
const DEAD_PART: u64 = 4;
/// The minimum bytes of deleted data that start a run of compactions if the disk is short of space.
const DEAD_BYTES_MIN_SHORT: u64 = 1 << 20;
/// On a nearly full disk, merged files shrink down to this size.
const MERGED_FILE_BYTES_MIN: u64 = 4 << 20;
/// The first level is split into at least this many files, so that each overlaps with little of the
/// last level.
const PARTS_MIN: u64 = 16;
const PART_BYTES_MIN: u64 = 16 << 10;
/// A run of compactions ends after this many steps in a row that merge nothing.
const IDLE_STEPS_MAX: u32 = 20;
/// A run of compactions is allowed at least this many steps, however small the tree is.
const STEPS_MIN: usize = 64;

/// Counts dead bytes, and runs the compactions that free them.
#[derive(Default)]
pub(super) struct Reclaim {
    /// Estimated bytes of values deleted since the last run started. Each counts with the average
    /// size in its file.
    dead_bytes: AtomicU64,
    /// Whether `dead_bytes` includes the deletes from before the engine was opened.
    has_counted_earlier: AtomicBool,
    run: Mutex<Option<Run>>,
}

/// A series of compactions. Its number of steps is limited, so that it ends even if deletes keep
/// arriving.
struct Run {
    /// The estimated bytes of deleted data when the run started.
    dead_bytes: u64,
    steps_left: usize,
    idle_steps: u32,
}

impl Reclaim {
    /// Counts the tombstones that an earlier process left in files or in the journal.
    fn count_earlier(&self, open: &OpenDatabase) {
        let tree = &open.keyspace.tree;
        let version = tree.current_version();
        let bytes: u64 = version.iter_tables().map(|table| table.metadata.file_size).sum();
        let items: u64 = version.iter_tables().map(|table| table.metadata.item_count).sum();
        let replayed = tree.active_memtable().iter().filter(|item| item.is_tombstone()).count();
        let tombstones = open.pending_tombstones() + replayed as u64;
        let dead_bytes = tombstones.saturating_mul(bytes / items.max(1)).min(bytes);
        self.dead_bytes.fetch_add(dead_bytes, Ordering::Relaxed);
        self.has_counted_earlier.store(true, Ordering::Relaxed);
    }

    /// Adds the estimated size of the values that a batch deletes to `dead_bytes`.
    pub(super) fn count_deletes(&self, open: &OpenDatabase, batch: &Batch) {
        let mut version = None;
        let mut dead_bytes = 0;
        for change in &batch.changes {
            let Change::Delete(key) = change else { continue };
            let version = version.get_or_insert_with(|| open.keyspace.tree.current_version());
            let runs = version.iter_levels().flat_map(|level| level.iter());
            // Uses the deepest file whose range contains the key, because most of the data is
            // there.
            if let Some(table) = runs.filter_map(|run| run.get_for_key(key)).last() {
                dead_bytes += table.metadata.file_size / table.metadata.item_count.max(1);
            }
        }
        self.dead_bytes.fetch_add(dead_bytes, Ordering::Relaxed);
    }

    fn should_compact(&self, open: &OpenDatabase, is_disk_short: bool) -> bool {
        let dead_bytes = self.dead_bytes.load(Ordering::Relaxed);
        let exceeds_threshold = dead_bytes >= DEAD_BYTES_MIN
            && dead_bytes >= open.keyspace.tree.disk_space() / DEAD_PART;
        exceeds_threshold || (is_disk_short && dead_bytes >= DEAD_BYTES_MIN_SHORT)
    }

    /// Removes one discarded file, or runs at most one compaction.
    pub(super) fn step(&self, open: &OpenDatabase, is_disk_short: bool) -> Result<bool> {
        let mut run = self.run.lock();
        let is_alive = open.check_threads("reclaiming");
        let stepped = is_alive.and_then(|()| self.advance(&mut run, open, is_disk_short));
        if let Err(error) = &stepped {
            // After a full disk, the run is repeated later. After any other failure, the next run
            // starts only when more is deleted.
            if let Some(run) = run.take()
                && matches!(error, Error::Full(_))
            {
                self.dead_bytes.fetch_add(run.dead_bytes, Ordering::Relaxed);
            }
            open.remove_orphans()?;
        }
        stepped
    }

    fn advance(
        &self,
        current: &mut Option<Run>,
        open: &OpenDatabase,
        is_disk_short: bool,
    ) -> Result<bool> {
        let tree = &open.keyspace.tree;
        // Delete the files that the last merge has replaced, because the next merge may need their
        // space.
        if tree.version_free_list_len() > 0 || open.views.is_outdated(&open.keyspace) {
            open.release()?;
        }
        open.views.free_unused();
        if open.remove_discarded() {
            return Ok(true);
        }
        let Some(run) = current else {
            if !self.has_counted_earlier.load(Ordering::Relaxed) {
                // Wait for running flushes, because `count_earlier` does not see the tombstones in
                // sealed memtables.
                if tree.sealed_memtable_count() > 0 {
                    return Ok(true);
                }
                self.count_earlier(open);
            }
            if !self.should_compact(open, is_disk_short) {
                return Ok(false);
            }
            // A rotation during a flush would stall the writes.
            if tree.sealed_memtable_count() > 0 {
                return Ok(true);
            }
            open.rotate(&open.commits.lock())?;
            let dead_bytes = self.dead_bytes.swap(0, Ordering::Relaxed);
            // Limit the steps by the number of files, including the small ones that merges may
            // create. A merge attempt counts as a step even if it changes no file.
            let files = 2 * tree.table_count() as u64 + tree.disk_space() / MERGED_FILE_BYTES_MIN;
            let steps_left = usize::try_from(files).unwrap_or(usize::MAX).max(STEPS_MIN);
            *current = Some(Run { dead_bytes, steps_left, idle_steps: 0 });
            return Ok(true);
        };
        // Skip this step while other threads flush or compact.
        if tree.sealed_memtable_count() > 0 || open.merger.is_merging() {
            return Ok(true);
        }
        if run.steps_left == 0 || run.idle_steps == IDLE_STEPS_MAX || open.pending_tombstones() == 0
        {
            *current = None;
            open.release()?;
            return Ok(false);
        }
        run.steps_left -= 1;
        open.merger.sync_new_files();
        let before = tree.current_version().id();
        open.merge_down()?;
        if tree.current_version().id() != before {
            run.idle_steps = 0;
            return Ok(true);
        }
        run.idle_steps += 1;
        open.unblock()?;
        Ok(true)
    }
}

impl OpenDatabase {
    /// Takes the files that are completely within these ranges out of the tree.
    pub(super) fn discard(&self, ranges: &[KeyRange]) -> Result<()> {
        let tree = &self.keyspace.tree;
        let mut discarded = Vec::new();
        for range in join_ranges(ranges) {
            let Some(bounds) = bounds(&range) else { continue };
            let version = tree.current_version();
            let is_within = |key: &[u8]| range.contains(key);
            // Call `drop_range` only if a file lies within the range, because each call creates a
            // new version of the tree.
            let within = version.iter_tables().filter(|table| {
                let keys = &table.metadata.key_range;
                is_within(keys.min()) && is_within(keys.max())
            });
            let within: Vec<_> = within.cloned().collect();
            if !within.is_empty() {
                // This waits for all merges.
                let dropped = self.merger.pace().hurry(|| tree.drop_range::<&[u8], _>(bounds));
                dropped.map_err(|e| fault("dropping files", e.into()))?;
                discarded.extend(within);
            }
        }
        if discarded.is_empty() {
            return Ok(());
        }
        // A file's last owner removes it. That must not be a version: writes wait while
        // one is dropped, and a file system can take a second to free a gigabyte.
        self.release()?;
        // On a full disk, the caller's deletes need the space at once.
        if free_bytes(&self.tables_dir()) >= 4 * FILE_BYTES {
            self.discarded.lock().append(&mut discarded);
        }
        Ok(())
    }

    /// Removes one discarded file. Returns whether there was one.
    fn remove_discarded(&self) -> bool {
        let file = self.discarded.lock().pop();
        file.is_some()
    }

    /// The number of tombstones in files above the last level, where they still hide deleted data.
    fn pending_tombstones(&self) -> u64 {
        let version = self.keyspace.tree.current_version();
        let levels = version.iter_levels().take(version.level_count() - 1);
        let tables = levels.flat_map(|level| level.iter()).flat_map(|run| run.iter());
        tables.map(|table| table.metadata.tombstone_count).sum()
    }

    /// Merges a small piece of an upper level into the one below it.
    fn merge_down(&self) -> Result<()> {
        self.release()?;
        self.close_snapshots();
        let file_bytes = merged_file_bytes(&levels(&self.keyspace), free_bytes(&self.tables_dir()));
        // With a threshold of zero, every level but the last counts as too large, so fjall merges
        // the deepest of them that has files.
        self.compact(Leveled::default().with_l0_threshold(0).with_table_target_size(file_bytes))
    }

    fn compact(&self, strategy: Leveled) -> Result<()> {
        let oldest = oldest_snapshot(&self.db);
        let _merging = self.merger.pause();
        let merged = self.merger.pace().merge(Arc::new(strategy), oldest);
        // Use `read_fault`, so that a damaged input file is reported as corruption.
        merged.map_err(|e| read_fault("reclaiming", e.into()))
    }

    /// Runs one step to extend the key range of the last level, because fjall merges a file down
    /// only if the level below covers its keys. The steps write a sentinel key above all others to
    /// a file of its own, and move that file to the last level. No low sentinel is needed, because
    /// a node never rewrites its first keys.
    fn unblock(&self) -> Result<()> {
        let tree = &self.keyspace.tree;
        let version = tree.current_version();
        if version.l0().table_count() > 0 {
            return self.compact(Leveled::default().with_l0_threshold(1));
        }
        let highest: Vec<_> =
            version.iter_tables().map(|table| table.metadata.key_range.max()).collect();
        // Files are listed by level. If the last one has the highest key, the last level covers all
        // keys and needs no sentinel.
        let (Some(last), Some(all)) = (highest.last(), highest.iter().max()) else { return Ok(()) };
        if last == all {
            return Ok(());
        }
        let key = if all.first() == Some(&ENGINE_TAG) {
            [&all[..], &[0]].concat()
        } else {
            vec![ENGINE_TAG]
        };
        let commits = self.commits.lock();
        // Write the sentinel key only into an empty memtable, so that it gets a file of its own.
        if tree.active_memtable().is_empty() {
            self.write(vec![Change::Put(key.into(), Bytes::new())], &commits)?;
            self.journal_files.open_new()?;
            self.renew_view(&commits);
        }
        self.rotate(&commits)
    }

    /// Removes the files that are neither in the tree nor in a view, unless files are being written.
    fn remove_orphans(&self) -> Result<()> {
        let tree = &self.keyspace.tree;
        let dir = self.tables_dir();
        let failed = |e: &io::Error| Error::io(format!("cleaning {}", dir.display()), e);
        // List the files before checking for running flushes and compactions, so that a file
        // created later is not mistaken for an orphan.
        let listed = fs::read_dir(&dir).and_then(Iterator::collect::<io::Result<Vec<_>>>);
        let listed = listed.map_err(|e| failed(&e))?;
        self.release()?;
        while self.remove_discarded() {}
        let _no_new_files =
            self.merger.pace().hurry(|| (self.merger.pause(), tree.get_flush_lock()));
        // A check for damage may still read a file that is removed here, so it must not shrink.
        let mut removal = self.removal();
        removal.finish();
        if self.db.active_compactions() > 0 {
            return Ok(());
        }
        let mut present = self.views.file_ids();
        present.extend(tree.current_version().iter_tables().map(|table| table.id()));
        for entry in listed {
            let id = entry.file_name().to_str().and_then(|name| name.parse().ok());
            if id.is_some_and(|id| !present.contains(&id)) {
                remove(&entry.path())?;
            }
        }
        Ok(())
    }

    /// Drops old versions of the tree, and the files that only they contain.
    pub(super) fn release(&self) -> Result<()> {
        self.renew_view(&self.commits.lock());
        self.drop_versions()?;
        // Syncing closes the journals that fjall has deleted, which frees their disk space. If it
        // fails, the next write or flush reports the error.
        let _ = self.sync_journals();
        Ok(())
    }
}

/// The size of the files that the next merge should create.
fn merged_file_bytes(levels: &[Level], free_bytes: u64) -> u64 {
    let [first, between @ .., last] = levels else { return FILE_BYTES };
    let has_between = between.iter().any(|level| level.bytes > 0);
    // fjall prefers the deepest level that has files right below it.
    let pair = levels[1..].windows(2).rfind(|pair| pair.iter().all(|level| level.bytes > 0));
    let target = if has_between { pair.map(|pair| &pair[1]) } else { Some(last) };
    let file_bytes_max = target.map_or(FILE_BYTES, Level::file_bytes);
    // fjall merges up to 50 files of this size, and both copies must fit on the disk.
    let file_bytes = (free_bytes / 100).clamp(MERGED_FILE_BYTES_MIN, file_bytes_max);
    if has_between {
        return file_bytes;
    }
    // Split the first level into small files. A file that overlaps more of the last level than one
    // merge reads could never be merged down.
    let parts = PARTS_MIN.max(last.bytes / (10 * file_bytes));
    (first.bytes / parts).clamp(PART_BYTES_MIN, MERGED_FILE_BYTES_MIN)
}

/// The disk space that a directory's files take.
pub(super) fn bytes_on_disk(dir: &Path) -> io::Result<u64> {
    let mut bytes = 0;
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        bytes += match entry.metadata() {
            Ok(found) if found.is_dir() => bytes_on_disk(&entry.path())?,
            Ok(found) => found.blocks() * 512,
            // The file was removed after the directory was listed.
            Err(error) if error.kind() == io::ErrorKind::NotFound => 0,
            Err(error) => return Err(error),
        };
    }
    Ok(bytes)
}

/// Sorts the ranges, and joins those that adjoin or overlap, because a file may extend over
/// several.
fn join_ranges(ranges: &[KeyRange]) -> Vec<KeyRange> {
    let ordered: BTreeSet<(&Bytes, Option<&Bytes>)> =
        ranges.iter().map(|range| (&range.start, range.end.as_ref())).collect();
    let mut joined: Vec<KeyRange> = Vec::new();
    for (start, end) in ordered {
        match joined.last_mut() {
            Some(last) if last.end.as_ref().is_none_or(|reached| reached >= start) => {
                if last.end.is_some() && end.is_none_or(|end| Some(end) > last.end.as_ref()) {
                    last.end = end.cloned();
                }
            }
            _ => joined.push(KeyRange { start: start.clone(), end: end.cloned() }),
        }
    }
    joined
}

#[cfg(test)]
mod tests;
