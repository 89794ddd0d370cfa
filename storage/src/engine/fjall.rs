//! The engine on `fjall` 3: a log-structured merge tree with a journal.
//!
//! One keyspace contains all keys of a node: only then does a crash leave a prefix of the batches
//! (R15). The disk has a batch after [`Engine::flush`] (R16). The operating system has it when
//! [`Engine::write`] returns. `hidden.rs` lists what this engine needs beyond fjall's documentation.
//!
//! # Caveats of fjall, and what this engine does about them
//! - *A lost page of the journal.* If a machine dies and loses a page in the middle of the
//!   journal's unsynced end, fjall refuses to open. The journal is then cut (R17). After a failed
//!   sync, fjall would read the lost data from the page cache and trust it, so the cache is dropped
//!   before opening. See `journal.rs`.
//! - *Poisoning.* After a failed write, flush or compaction, fjall accepts no writes until it is
//!   opened again, even if the disk has space again (R11). [`Engine::reopen`] does that in place:
//!   it waits for running scans, and older snapshots are refused afterwards. If a damaged file
//!   makes compaction fail, this does not help, and [`Engine::find_damage`] finds the file.
//! - *Errors reported once.* A thread of fjall may get the error of a failed write before a flush
//!   does. See `journal_files.rs`.
//! - *Endless waits.* A commit of fjall sleeps until its threads have flushed and compacted enough,
//!   even if these threads have died of an error. So this engine waits first, before fjall's own
//!   limits are reached. It checks for poisoning, and gives up after a while. Writers avoid that
//!   wait if they keep to [`Engine::write_limit`]: see `write_limit.rs`.
//! - *Early merges.* fjall rewrites a whole level for every four memtables. So threads of this
//!   engine decide when they are merged, and how fast: see `compaction_threads.rs` and
//!   `compaction_pace.rs`.
//! - *Many files.* The time in which a merge blocks writes grows faster than the number
//!   of files. So large levels have large files: see `levels.rs`.
//! - *Half a batch in a snapshot.* When a flush or compaction ends, it makes all sequence numbers
//!   up to its own visible, also those of a batch that is still being written to the memtable. A
//!   snapshot opened at that moment shows half of the batch. So all reads use a view that was opened
//!   between two commits: see `view.rs`.
//! - *Memtables.* fjall stores their size when the keyspace is created, and ignores later settings.
//!   So this engine rotates them. Each has a quarter of the configured buffer size, and up to four
//!   exist while flushes and merges run.
//! - *Bursts.* fjall syncs a new file at its end, all at once, and the log has to wait. So files
//!   are also synced while they grow: see `early_sync.rs`. For the journal, [`Engine::flush_ahead`]
//!   does the same. Removed files are freed in pieces: see `slow_removal.rs`.
//! - *Locks.* fjall blocks commits while it syncs the journal, so this engine's own syncs use other
//!   descriptors. It also locks the tree while it syncs a list of files, so reads use `view.rs`.
//! - *Merges.* The index of a new file refers to the last key of each block, and that key keeps its
//!   whole block in memory until the index is written. With an index in one part, this is all data
//!   of the file, before compression. So merged files have partitioned indexes.
//! - *Large filters.* The cache never keeps a block that exceeds one of its shards. So merged files
//!   have partitioned filters, too: see `filters.rs`.
//! - *Compression.* By default, fjall compresses deep levels and large values in the journal. This
//!   engine never compresses the journal, and compresses all sorted files: see
//!   `stored_options.rs`. `upgrade.rs` switches an older engine.
//! - *Versions of items.* A scan visits every version of an item that is still in a memtable, so a
//!   hundred items that are written all the time would take milliseconds. After a flush, only one
//!   version of each is left. So slow scans cause a rotation of the memtable now and then: see
//!   `slow_scans.rs`.
//! - *Versions of the tree.* fjall keeps old ones until the next rotation, with their memtables and
//!   files. Views do not need them, so this engine drops them earlier.
//! - *Versions on disk.* A flush drops old versions only up to the oldest open snapshot. fjall
//!   recomputes which snapshot is the oldest only after it has started the flush, or when 10,000
//!   snapshots were closed. So this engine opens and closes 10,000 snapshots before it rotates a
//!   memtable.

mod check;
mod compaction_pace;
mod compaction_plan;
mod compaction_space;
mod compaction_threads;
mod database;
mod early_sync;
mod faults;
mod filters;
mod hidden;
mod journal;
mod journal_files;
mod levels;
mod reclaim;
mod scan;
mod slow_removal;
mod slow_scans;
mod stored_options;
mod upgrade;
mod view;
mod working_directory;
mod write_limit;
mod write_rate;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use fjall::SeqNo;
use stator_model::sync::Mutex;

use self::database::OpenDatabase;
use self::faults::{fault, read_fault};
use self::reclaim::Reclaim;
use self::view::{Sources, View};
use self::working_directory::with_working_directory;
use super::open::{DAMAGED, remove, write_file};
use super::slot::Slot;
use super::{
    Batch, Bounds, Change, Damage, Direction, Engine, EngineOptions, EngineSize, Isolation,
    KeyRange, Opened, Reader, Visitor, bounds, check, is_key, last_changes,
};
use crate::error::{Error, Result};

/// `flush_ahead` syncs the journal only if it has at least this many unsynced bytes.
const AHEAD_BYTES: u64 = 256 << 10;
/// The engine on fjall.
pub struct FjallEngine {
    slot: Slot<OpenDatabase>,
    dir: PathBuf,
    options: EngineOptions,
    journal_written_bytes: AtomicU64,
    /// The value of `journal_written_bytes` when the journal was last synced.
    journal_synced_bytes: AtomicU64,
    tables: Mutex<FileCounter>,
    reclaim: Reclaim,
    /// How long merges had paused when the database was last closed.
    earlier_pauses: Mutex<Duration>,
}

/// Sums the sizes of the sorted files (SSTables) that fjall writes. `present` has the ids of the
/// files already counted.
#[derive(Default)]
struct FileCounter {
    present: BTreeSet<u64>,
    written_bytes: u64,
}

impl FileCounter {
    /// Counts the files that are new since the last call.
    fn count_new(&mut self, open: &OpenDatabase) {
        let sources = open.view().sources;
        let new = sources.files().filter(|table| !self.present.contains(&table.id()));
        self.written_bytes += new.map(|table| table.metadata.file_size).sum::<u64>();
        self.present = sources.files().map(|table| table.id()).collect();
    }
}

impl FjallEngine {
    /// Opens the engine of a directory whose marker names fjall.
    pub(super) fn open(dir: &Path, options: &EngineOptions) -> Result<Opened> {
        let (engine, cut_bytes) = Self::new(dir, options)?;
        Ok(Opened { engine: Arc::new(engine), trusted: true, cut_bytes })
    }

    fn new(dir: &Path, options: &EngineOptions) -> Result<(Self, u64)> {
        let (open, cut_bytes) =
            with_working_directory(dir, || upgrade::open_and_switch(dir, options))?;
        Ok((Self::with_database(open, dir, options), cut_bytes))
    }

    fn with_database(open: OpenDatabase, dir: &Path, options: &EngineOptions) -> Self {
        let mut tables = FileCounter::default();
        tables.count_new(&open);
        // Files from before the engine was opened do not count as written.
        tables.written_bytes = 0;
        Self {
            slot: Slot::new(open),
            dir: dir.to_owned(),
            options: options.clone(),
            journal_written_bytes: AtomicU64::new(0),
            journal_synced_bytes: AtomicU64::new(0),
            tables: Mutex::new(tables),
            reclaim: Reclaim::default(),
            earlier_pauses: Mutex::default(),
        }
    }

    /// Returns how many bytes of sorted files were written so far.
    fn count_tables(&self, open: &OpenDatabase) -> u64 {
        let mut tables = self.tables.lock();
        tables.count_new(open);
        tables.written_bytes
    }
}

impl Reader for FjallEngine {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        if !is_key(key) {
            return Ok(None);
        }
        let open = self.slot.get()?;
        open.view().get(key)
    }

    fn scan(&self, range: &KeyRange, direction: Direction, visit: &mut Visitor<'_>) -> Result<()> {
        let Some(bounds) = bounds(range) else { return Ok(()) };
        let open = self.slot.get()?;
        walk(&open, &open.view(), bounds, direction, visit)
    }
}

impl Engine for FjallEngine {
    fn name(&self) -> &'static str {
        "fjall"
    }

    fn write(&self, batch: &Batch) -> Result<()> {
        check(batch)?;
        let open = self.slot.get()?;
        open.failed.check()?;
        open.wait_for_room()?;
        self.reclaim.count_deletes(&open, batch);
        let last = last_changes(batch);
        // Copies the keys, because they are compared often: in one buffer they lie close together
        // in the processor's caches, while the originals are spread over the entries of the log.
        let mut bytes = last.iter().map(|change| change.key().len()).sum();
        let mut keys = Vec::with_capacity(bytes);
        last.iter().for_each(|change| keys.extend_from_slice(change.key()));
        let mut keys = Bytes::from(keys);
        let changes = last.into_iter().map(|change| {
            let key = keys.split_to(change.key().len());
            let Change::Put(_, value) = change else { return Change::Delete(key) };
            bytes += value.len();
            Change::Put(key, value.clone())
        });
        if open.commit(changes.collect())? {
            // Count new files at each memtable rotation. Most files outlive several rotations, so
            // few are missed.
            self.tables.lock().count_new(&open);
        }
        open.merger.record_write(bytes as u64);
        self.journal_written_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
        Ok(())
    }

    fn has_room(&self) -> bool {
        self.slot.try_get().is_some_and(|open| open.has_room())
    }

    fn flush_ahead(&self) {
        let Ok(open) = self.slot.get() else { return };
        open.free_unused();
        let written = self.journal_written_bytes.load(Ordering::Relaxed);
        let synced = self.journal_synced_bytes.load(Ordering::Relaxed);
        if written >= synced + AHEAD_BYTES {
            self.journal_synced_bytes.store(written, Ordering::Relaxed);
            // The next write or flush reports a failure.
            let _ = open.sync();
        }
    }

    fn flush(&self) -> Result<()> {
        let written = self.journal_written_bytes.load(Ordering::Relaxed);
        self.journal_synced_bytes.store(written, Ordering::Relaxed);
        self.slot.get()?.sync()
    }

    fn discard(&self, ranges: &[KeyRange]) -> Result<()> {
        self.slot.get()?.discard(ranges)
    }

    fn reclaim(&self, is_disk_short: bool) -> Result<bool> {
        let open = self.slot.get()?;
        open.merger.pace().set_disk_short(is_disk_short);
        if is_disk_short {
            open.removal().finish();
        }
        self.reclaim.step(&open, is_disk_short)
    }

    fn write_rate(&self) -> u64 {
        self.slot.try_get().map_or(0, |open| open.merger.pace().writes().rate(crate::clock::now()))
    }

    fn write_limit(&self) -> Option<u64> {
        self.slot.try_get()?.write_limit.get()
    }

    fn merge_pauses(&self) -> Duration {
        let current = self.slot.get().map(|open| open.merger.pace().paused());
        *self.earlier_pauses.lock() + current.unwrap_or_default()
    }

    fn compresses(&self) -> bool {
        self.slot.get().is_ok_and(|open| open.is_compressed)
    }

    fn bytes_to_merge(&self) -> u64 {
        self.slot.get().map_or(0, |open| open.bytes_to_merge())
    }

    fn snapshot(&self) -> Option<Box<dyn Reader>> {
        let open = self.slot.get().ok()?;
        let View { sources, seqno } = open.view();
        let (open, sources) = (Arc::downgrade(&open), Arc::downgrade(&sources));
        Some(Box::new(Snapshot { open, sources, seqno }))
    }

    fn isolation(&self) -> Isolation {
        Isolation::Snapshots
    }

    fn size(&self) -> EngineSize {
        let Ok(open) = self.slot.get() else { return EngineSize::default() };
        let tables_written_bytes = self.count_tables(&open);
        EngineSize {
            disk_bytes: reclaim::bytes_on_disk(&self.dir).unwrap_or_default(),
            buffer_bytes: open.db.write_buffer_size(),
            journal_written_bytes: self.journal_written_bytes.load(Ordering::Relaxed),
            tables_written_bytes,
        }
    }

    fn find_damage(&self) -> Result<Option<Damage>> {
        let found = check::find_damage(&*self.slot.get()?)?;
        match &found {
            Some(Damage { file, message, .. }) => {
                write_file(&self.dir, DAMAGED, &format!("{}: {message}\n", file.display()))?;
            }
            None => remove(&self.dir.join(DAMAGED))?,
        }
        Ok(found)
    }

    fn reopen(&self) -> Result<()> {
        let paused = self.merge_pauses();
        with_working_directory(&self.dir, || {
            self.slot.reopen(|| {
                *self.earlier_pauses.lock() = paused;
                Ok(OpenDatabase::new(&self.dir, &self.options)?.0)
            })
        })
    }
}

/// A view that does not keep the database open, because a reopening must not wait for a slow
/// receiver. The open database keeps its sources.
struct Snapshot {
    open: Weak<OpenDatabase>,
    sources: Weak<Sources>,
    seqno: SeqNo,
}

impl Snapshot {
    fn read<T>(&self, read: impl FnOnce(&OpenDatabase, &View) -> Result<T>) -> Result<T> {
        let reopened_error = || Error::Engine("the engine was reopened after this snapshot".into());
        let open = self.open.upgrade().ok_or_else(reopened_error)?;
        let sources = self.sources.upgrade().ok_or_else(reopened_error)?;
        read(&open, &View { sources, seqno: self.seqno })
    }
}

impl Reader for Snapshot {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        if !is_key(key) {
            return Ok(None);
        }
        self.read(|_, view| view.get(key))
    }

    fn scan(&self, range: &KeyRange, direction: Direction, visit: &mut Visitor<'_>) -> Result<()> {
        let Some(bounds) = bounds(range) else { return Ok(()) };
        self.read(|open, view| walk(open, view, bounds, direction, visit))
    }
}

/// Scans a view, and reports the scan to those who decide on flushes and merges.
fn walk(
    open: &OpenDatabase,
    view: &View,
    bounds: Bounds<'_>,
    direction: Direction,
    visit: &mut Visitor<'_>,
) -> Result<()> {
    open.merger.record_scan();
    open.slow_scans.record(view.scan(bounds, direction, visit)?);
    Ok(())
}

#[cfg(test)]
mod tests;
