//! The engine on `sled` 0.34: a B-tree on a log.
//!
//! One tree contains all keys of a node: only then does a crash leave a prefix of the batches
//! (R15).
//!
//! # Caveats of sled, and what this engine does about them
//! - *No snapshots.* A scan, or two gets, may see half of a batch: [`Isolation::Gets`].
//!   [`Engine::hold_writes`] prevents this for one page.
//! - *Durability.* sled's flush starts to write, but does not wait for the disk. So
//!   [`Engine::flush`] syncs the file system of the directory after it. Also, sled never syncs its
//!   files for values that are larger than a quarter of a segment. So segments have 16 MiB, and
//!   values are stored in pieces of at most 200 KB: a leaf contains at most sixteen of them before
//!   it splits, which is less than a quarter of a segment (R16).
//! - *The last batch.* If nothing follows the last batch in sled's log, recovery treats it as torn,
//!   even if it was flushed. So a flush first writes a mark after it.
//! - *Power loss.* Even so, sled does not order its writes. If the *machine* dies while an engine
//!   is open, the engine is reported as not trusted, see [`Opened::trusted`]. If only the process
//!   is killed, the page cache survives, and no harm is done. An engine whose file could not be
//!   synced is not trusted, either: the node stops, and starts again with an engine that is not
//!   trusted.
//! - *Errors.* sled repeats an error until it is opened again, which [`Engine::reopen`] does in
//!   place (R11). If a write needs a damaged page, this does not help, and [`Engine::find_damage`]
//!   finds the page.
//!
//! # Format
//! A key's value begins with a byte. After `00`, the value itself follows. After `01`, the value is
//! stored in pieces elsewhere, and their id and their number follow, in eight and four bytes. The
//! key of a piece is [`ENGINE_TAG`] · id · number of the piece. These keys are after all keys of a
//! node, so scans end before them. The tag alone is the key of the mark that flushes write; its
//! value has no meaning. An id is used once: a reader that finds all pieces of an id has a complete
//! value, and a reader that misses one reads the key again.

mod boot;
mod faults;

use std::fs::File;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, RwLockReadGuard};
use std::thread::sleep;
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use sled::{Db, IVec};
use stator_model::sync::{Mutex, RwLock};

use self::boot::Boot;
use self::faults::{corruption, fault, read_fault};
use super::first_failure::FirstFailure;
use super::open::{DAMAGED, noted_damage, remove, write_file};
use super::slot::Slot;
use super::{
    Batch, Change, Damage, Direction, Engine, EngineOptions, EngineSize, Isolation, KeyRange,
    Opened, Reader, Visitor, bounds, check, is_key, last_changes,
};
use crate::error::{Error, Result};
use crate::key::{ENGINE_TAG, hex};

/// The largest piece of a value, in bytes.
const PIECE_BYTES: usize = 200_000;
/// sled's largest segment.
const SEGMENT_BYTES: usize = 16 << 20;

const INLINE: u8 = 0;
const PIECES: u8 = 1;

/// The key of the mark that a flush writes after the last batch. It is before all pieces.
const MARK: [u8; 1] = [ENGINE_TAG];
/// The smallest key of a piece.
const FIRST_PIECE: [u8; 2] = [ENGINE_TAG, 0];

/// Maximum attempts of a get. It is retried if a write replaces the value's pieces during the read.
const GET_RETRIES: u32 = 1_000;

/// Maximum retries to open sled (two seconds in total). sled holds its file lock for a moment after
/// a database is closed.
const OPEN_RETRIES: u32 = 200;
const OPEN_RETRY_PAUSE: Duration = Duration::from_millis(10);

/// The engine on sled.
pub struct SledEngine {
    slot: Slot<OpenDatabase>,
    dir: PathBuf,
    options: EngineOptions,
    /// The last id that was used for pieces. Locked while a batch is written.
    last_id: Mutex<u64>,
    /// Whether any stored value may be split into pieces. If false, writes skip the search for old
    /// pieces.
    pieces: AtomicBool,
    /// Whether a batch was written since a flush last wrote the `MARK` key.
    unmarked: Mutex<bool>,
    /// Locked for reading by scans that must not see half of a batch, and for writing while a batch
    /// becomes visible.
    batches: RwLock<()>,
    boot: Boot,
}

struct OpenDatabase {
    db: Db,
    /// A separate descriptor of sled's data file. The operating system reports a failed write once
    /// per descriptor, so sled's own syncs cannot hide the error from this one.
    file: File,
    failed: FirstFailure,
}

/// Identifies the pieces into which a large value is split.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Pieces {
    id: u64,
    count: u32,
}

impl SledEngine {
    /// Opens the engine of a directory whose marker names sled.
    pub(super) fn open(dir: &Path, options: &EngineOptions) -> Result<Opened> {
        let engine = Self::new(dir, options)?;
        let trusted = engine.boot.trusted();
        Ok(Opened { engine: Arc::new(engine), trusted, cut_bytes: 0 })
    }

    fn new(dir: &Path, options: &EngineOptions) -> Result<Self> {
        let (open, last_id) = open_or_record_damage(dir, options)?;
        // Write the boot file only now that sled's lock keeps other processes out of the directory.
        let boot = Boot::begin(dir)?;
        Ok(Self {
            slot: Slot::new(open),
            dir: dir.to_owned(),
            options: options.clone(),
            last_id: Mutex::new(last_id),
            pieces: AtomicBool::new(last_id > 0),
            unmarked: Mutex::new(true),
            batches: RwLock::default(),
            boot,
        })
    }
}

impl Drop for SledEngine {
    fn drop(&mut self) {
        if self.flush().is_ok()
            && let Err(error) = self.boot.end(&self.dir)
        {
            tracing::warn!(%error, "cannot record that the engine was closed cleanly");
        }
    }
}

/// The file that holds sled's data.
fn file_of(dir: &Path) -> PathBuf {
    dir.join("data").join("db")
}

/// Opens sled's files, and finds the highest id of a piece. If the files are damaged, records this
/// in the directory, see [`noted_damage`].
fn open_or_record_damage(dir: &Path, options: &EngineOptions) -> Result<(OpenDatabase, u64)> {
    let opened = OpenDatabase::new(dir, options).and_then(|open| {
        let last_id = open.last_id()?;
        Ok((open, last_id))
    });
    if let Err(Error::Corruption { message, .. }) = &opened {
        write_file(dir, DAMAGED, message)?;
    }
    opened
}

impl OpenDatabase {
    fn new(dir: &Path, options: &EngineOptions) -> Result<Self> {
        let config = || {
            sled::Config::new()
                .path(dir.join("data"))
                .cache_capacity(options.cache_bytes)
                .segment_size(SEGMENT_BYTES)
                // Disable sled's periodic flush, because the node calls `Engine::flush`.
                .flush_every_ms(None)
        };
        for tried in 0.. {
            // sled has assertions about what it reads, which may panic.
            let opened = catch_unwind(AssertUnwindSafe(|| config().open()));
            let path = file_of(dir);
            let damaged =
                || Error::corruption(path.display().to_string(), 0, "sled cannot read it");
            match opened.map_err(|_| damaged())? {
                Ok(db) => {
                    let file = File::open(&path)
                        .map_err(|e| Error::io(format!("opening {}", path.display()), &e))?;
                    return Ok(Self { db, file, failed: FirstFailure::default() });
                }
                Err(e)
                    if tried < OPEN_RETRIES && e.to_string().contains("could not acquire lock") => {
                }
                Err(e) => return Err(read_fault("opening", e)),
            }
            sleep(OPEN_RETRY_PAUSE);
        }
        Err(Error::Engine("sled: opening: unreachable".into()))
    }

    /// The highest id of any piece; zero if there is none.
    fn last_id(&self) -> Result<u64> {
        match self.db.range(FIRST_PIECE..).next_back() {
            None => Ok(0),
            Some(Err(e)) => Err(read_fault("reading", e)),
            Some(Ok((key, _))) => match key.get(1..9).and_then(|id| id.try_into().ok()) {
                Some(id) => Ok(u64::from_be_bytes(id)),
                None => Err(corruption(&key, "not the key of a piece")),
            },
        }
    }

    fn raw(&self, key: &[u8]) -> Result<Option<IVec>> {
        self.db.get(key).map_err(|e| read_fault("reading", e))
    }

    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        let mut missed = None;
        for _ in 0..GET_RETRIES {
            let Some(stored) = self.raw(key)? else { return Ok(None) };
            let pieces = match parse(key, &stored)? {
                StoredValue::Inline(value) => return Ok(Some(value)),
                StoredValue::Pieces(pieces) => pieces,
            };
            if let Some(value) = self.join(pieces)? {
                return Ok(Some(value));
            }
            // Missing the same pieces twice means corruption: a concurrent write would have changed
            // the key's value in the batch that removed the pieces.
            if missed == Some(pieces) {
                return Err(corruption(key, "pieces of the value are missing"));
            }
            missed = Some(pieces);
        }
        Err(Error::Engine(format!("sled: key {} changes faster than it is read", hex(key))))
    }

    fn join(&self, pieces: Pieces) -> Result<Option<Bytes>> {
        let mut value = BytesMut::new();
        for number in 0..pieces.count {
            let Some(piece) = self.raw(&piece_key(pieces.id, number))? else { return Ok(None) };
            value.extend_from_slice(&piece);
        }
        Ok(Some(value.freeze()))
    }

    /// Removes the pieces of a key's current value.
    fn remove_pieces(&self, key: &[u8], changes: &mut sled::Batch) -> Result<()> {
        let Some(stored) = self.raw(key)? else { return Ok(()) };
        if let StoredValue::Pieces(pieces) = parse(key, &stored)? {
            for number in 0..pieces.count {
                changes.remove(&piece_key(pieces.id, number));
            }
        }
        Ok(())
    }
}

enum StoredValue {
    Inline(Bytes),
    Pieces(Pieces),
}

fn parse(key: &[u8], stored: &[u8]) -> Result<StoredValue> {
    match stored.split_first() {
        Some((&INLINE, value)) => Ok(StoredValue::Inline(Bytes::copy_from_slice(value))),
        Some((&PIECES, mut rest)) if rest.len() == 12 => {
            Ok(StoredValue::Pieces(Pieces { id: rest.get_u64(), count: rest.get_u32() }))
        }
        _ => Err(corruption(key, "not a value of this format")),
    }
}

fn piece_key(id: u64, number: u32) -> [u8; 13] {
    let mut key = [ENGINE_TAG; 13];
    key[1..9].copy_from_slice(&id.to_be_bytes());
    key[9..].copy_from_slice(&number.to_be_bytes());
    key
}

fn encode_inline(value: &[u8]) -> Vec<u8> {
    let mut stored = Vec::with_capacity(1 + value.len());
    stored.put_u8(INLINE);
    stored.put_slice(value);
    stored
}

/// Adds a value's pieces to a batch. Returns what to store under its key.
fn split(value: &[u8], id: u64, changes: &mut sled::Batch) -> Vec<u8> {
    let mut count = 0;
    for piece in value.chunks(PIECE_BYTES) {
        changes.insert(&piece_key(id, count), piece);
        count += 1;
    }
    let mut stored = Vec::with_capacity(13);
    stored.put_u8(PIECES);
    stored.put_u64(id);
    stored.put_u32(count);
    stored
}

impl Reader for SledEngine {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        if !is_key(key) {
            return Ok(None);
        }
        self.slot.get()?.get(key)
    }

    fn scan(&self, range: &KeyRange, direction: Direction, visit: &mut Visitor<'_>) -> Result<()> {
        // The bounds exclude the pieces of values.
        let Some(bounds) = bounds(range) else { return Ok(()) };
        let open = self.slot.get()?;
        let mut found = open.db.range::<&[u8], _>(bounds);
        loop {
            let next = match direction {
                Direction::Forward => found.next(),
                Direction::Backward => found.next_back(),
            };
            let Some(next) = next else { return Ok(()) };
            let (key, stored) = next.map_err(|e| read_fault("scanning", e))?;
            let value = match parse(&key, &stored)? {
                StoredValue::Inline(value) => value,
                StoredValue::Pieces(_) => match open.get(&key)? {
                    Some(value) => value,
                    // The key was deleted after the scan found it.
                    None => continue,
                },
            };
            if visit(Bytes::copy_from_slice(&key), value)?.is_break() {
                return Ok(());
            }
        }
    }
}

impl Engine for SledEngine {
    fn name(&self) -> &'static str {
        "sled"
    }

    fn write(&self, batch: &Batch) -> Result<()> {
        check(batch)?;
        let open = self.slot.get()?;
        open.failed.check()?;
        // Held to the end: a key's pieces must not change between the search for them and their
        // removal.
        let mut last_id = self.last_id.lock();
        let mut changes = sled::Batch::default();
        let has_pieces = self.pieces.load(Ordering::Relaxed);
        for change in last_changes(batch) {
            if has_pieces {
                open.remove_pieces(change.key(), &mut changes)?;
            }
            let key = change.key().as_ref();
            match change {
                Change::Delete(_) => changes.remove(key),
                Change::Put(_, value) if value.len() < PIECE_BYTES => {
                    changes.insert(key, encode_inline(value));
                }
                Change::Put(_, value) => {
                    *last_id += 1;
                    let stored = split(value, *last_id, &mut changes);
                    changes.insert(key, stored);
                    self.pieces.store(true, Ordering::Relaxed);
                }
            }
        }
        let batches = self.batches.write();
        open.db.apply_batch(changes).map_err(|e| fault("writing", e))?;
        drop(batches);
        *self.unmarked.lock() = true;
        Ok(())
    }

    fn flush(&self) -> Result<()> {
        let open = self.slot.get()?;
        open.failed.check()?;
        {
            let mut unmarked = self.unmarked.lock();
            if *unmarked {
                open.db.insert(MARK, &[]).map_err(|e| fault("marking a flush", e))?;
                *unmarked = false;
            }
        }
        open.db.flush().map_err(|e| fault("flushing", e))?;
        if let Err(error) = open.file.sync_all() {
            // Mark the engine as untrusted: after a failed sync, any page may be lost, as after a
            // power cut.
            boot::distrust(&self.dir)?;
            return open.failed.record(Err(Error::io("sled: syncing", &error)));
        }
        boot::sync_file_system(&self.dir)
    }

    fn snapshot(&self) -> Option<Box<dyn Reader>> {
        None
    }

    fn hold_writes(&self) -> Option<RwLockReadGuard<'_, ()>> {
        Some(self.batches.read())
    }

    fn isolation(&self) -> Isolation {
        Isolation::Gets
    }

    fn size(&self) -> EngineSize {
        let open = self.slot.get().ok();
        let disk_bytes = open.and_then(|open| open.db.size_on_disk().ok()).unwrap_or_default();
        EngineSize { disk_bytes, ..EngineSize::default() }
    }

    fn find_damage(&self) -> Result<Option<Damage>> {
        let file = file_of(&self.dir);
        let Ok(open) = self.slot.get() else {
            // The engine is closed because reopening failed. Return the damage that the attempt
            // recorded.
            let recorded = noted_damage(&self.dir);
            return Ok(recorded.map(|message| Damage { file, near: Bytes::new(), message }));
        };
        let mut near = Bytes::new();
        for found in open.db.iter() {
            match found.map_err(|e| read_fault("checking", e)) {
                Ok((key, _)) => near = Bytes::copy_from_slice(&key),
                Err(Error::Corruption { message, .. }) => {
                    write_file(&self.dir, DAMAGED, &message)?;
                    return Ok(Some(Damage { file, near, message }));
                }
                Err(other) => return Err(other),
            }
        }
        remove(&self.dir.join(DAMAGED))?;
        Ok(None)
    }

    fn reopen(&self) -> Result<()> {
        if let Ok(open) = self.slot.get() {
            // Refuse to reopen after a failed sync, because sled may have lost any page.
            open.failed.check()?;
        }
        self.slot.reopen(|| {
            let (open, highest) = open_or_record_damage(&self.dir, &self.options)?;
            // Never decrease the piece id, because a reader may still hold an id from before the
            // reopening. Lock it only here, because running writes need it to finish.
            let mut last_id = self.last_id.lock();
            *last_id = highest.max(*last_id);
            *self.unmarked.lock() = true;
            Ok(open)
        })
    }
}

#[cfg(test)]
mod tests;
