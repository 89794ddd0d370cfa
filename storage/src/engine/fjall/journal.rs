//! Makes fjall read its journals from the disk, and cuts the newest journal if its unsynced end has
//! lost a page (R17).
//!
//! After a failed sync of a journal, some pages in the cache look as if they were written, but are
//! not. If fjall read them when it is opened again, its next flush would succeed and the log would
//! be truncated, although the data is not on the disk. So the cached pages are dropped first.
//!
//! fjall reads its newest journal up to the first incomplete batch. If the file ends there, it
//! ignores that batch. If there is more data and the batch's checksum does not match, it refuses to
//! open (with debug assertions, it panics). This is what a machine leaves when it dies: some of the
//! unsynced pages are written and some are not, so there are whole pages of zeros between others.
//! Nothing in this part was reported as durable, and the node's log has all of it.
//!
//! fjall itself finds out how much of the journal is valid, so this code does not depend on the
//! journal's format. It opens prefixes of the journal as the journal of an empty scratch database.
//! fjall then checks every batch, before it finds that it does not know their keyspace. If a prefix
//! opens, every shorter one does, too. So a binary search finds the longest one, in about twenty
//! steps. Opening it also removes the incomplete batch at its end.
//!
//! The sealed journals were synced: see `sealed.rs` for damage there. Damage in the synced part of
//! the newest journal looks like a lost end here. It is noticed later, because the applied mark is
//! then before the start of the node's log. The original of the last journal that was cut is kept
//! next to the data.

mod sealed;

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

pub(super) use self::sealed::cut_at_damage;
use super::database::open_database;
use crate::disk;
use crate::engine::EngineOptions;
use crate::engine::open::{remove, sync_dir};
use crate::error::{Error, Result};

/// Bytes of trailing zeros to include when a journal is tested. If an item is incomplete, fjall
/// reads these zeros as its remaining fields and its key (at most 64 KiB), and only then detects
/// the damage.
const ZEROS_READ: u64 = 128 << 10;

/// Makes sure that the journals are read from the disk and not from the page cache.
pub(super) fn drop_page_cache(data: &Path) -> Result<()> {
    if !data.exists() {
        return Ok(());
    }
    for journal in journals(data)?.into_values() {
        let drop_pages = || disk::drop_page_cache(&File::options().write(true).open(&journal)?);
        drop_pages().map_err(|e| context("syncing", &journal, &e))?;
    }
    Ok(())
}

/// A prepared replacement of a damaged journal by its valid prefix.
pub(super) struct JournalCut {
    journal: PathBuf,
    /// The path at which the damaged original is kept, in the engine's directory.
    refused: PathBuf,
    /// The scratch database, whose journal is the valid part.
    scratch: Scratch,
    before: u64,
    after: u64,
}

impl JournalCut {
    /// Finds the complete batches of the newest journal. `None` if the whole journal is valid, or
    /// no journal exists.
    pub(super) fn prepare(dir: &Path, data: &Path) -> Result<Option<Self>> {
        let Some(journal) = newest(data)? else { return Ok(None) };
        let before = written(&journal).map_err(|e| context("reading", &journal, &e))?;
        let scratch = Scratch::new(dir)?;
        let complete = before + ZEROS_READ;
        if scratch.opens(&journal, complete)? {
            return Ok(None);
        }
        // Binary search for the longest prefix that opens. The empty prefix opens, and the complete
        // journal does not.
        let (mut opens, mut refused) = (0, complete);
        while refused - opens > 1 {
            let middle = opens + (refused - opens) / 2;
            if scratch.opens(&journal, middle)? {
                opens = middle;
            } else {
                refused = middle;
            }
        }
        if !scratch.opens(&journal, opens)? {
            return Ok(None);
        }
        let after = fs::metadata(&scratch.journal)
            .map_err(|e| context("reading", &scratch.journal, &e))?
            .len();
        Ok(Some(Self { journal, refused: dir.join("refused.jnl"), scratch, before, after }))
    }

    /// Replaces the journal by its valid part, and keeps the original.
    pub(super) fn install(&self) -> Result<()> {
        let sync = || File::open(&self.scratch.journal)?.sync_all();
        sync().map_err(|e| context("syncing", &self.scratch.journal, &e))?;
        remove(&self.refused)?;
        fs::hard_link(&self.journal, &self.refused)
            .map_err(|e| context("linking", &self.refused, &e))?;
        self.parent_of(&self.refused)?;
        fs::rename(&self.scratch.journal, &self.journal)
            .map_err(|e| context("replacing", &self.journal, &e))?;
        self.parent_of(&self.journal)
    }

    /// Restores the original journal.
    pub(super) fn undo(&self) -> Result<()> {
        fs::rename(&self.refused, &self.journal)
            .map_err(|e| context("putting back", &self.journal, &e))?;
        self.parent_of(&self.journal)
    }

    pub(super) fn path(&self) -> &Path {
        &self.journal
    }

    /// How many bytes are cut.
    pub(super) fn bytes(&self) -> u64 {
        self.before.saturating_sub(self.after)
    }

    fn parent_of(&self, path: &Path) -> Result<()> {
        path.parent().map_or(Ok(()), sync_dir)
    }
}

/// An empty database next to the data, on the same file system. Removed when dropped.
struct Scratch {
    dir: PathBuf,
    journal: PathBuf,
    options: EngineOptions,
}

impl Scratch {
    fn new(dir: &Path) -> Result<Self> {
        let dir = dir.join("scratch");
        if dir.exists() {
            fs::remove_dir_all(&dir).map_err(|e| context("clearing", &dir, &e))?;
        }
        let options =
            EngineOptions { threads: 1, ..EngineOptions::within(EngineOptions::MIN_BUDGET_BYTES) };
        drop(open_database(&dir, &options)?);
        let Some(journal) = newest(&dir)? else {
            return Err(Error::Engine("fjall: an empty database has no journal".into()));
        };
        Ok(Self { dir, journal, options })
    }

    /// Whether the first `len` bytes of a journal open in the scratch database. If so, its journal
    /// then contains their complete batches.
    fn opens(&self, journal: &Path, len: u64) -> Result<bool> {
        let copy = || {
            let mut to = File::create(&self.journal)?;
            io::copy(&mut File::open(journal)?.take(len), &mut to)
        };
        copy().map_err(|e| context("copying", journal, &e))?;
        match open_database(&self.dir, &self.options) {
            Ok(_) => Ok(true),
            Err(error @ (Error::Io { .. } | Error::Full(_))) => Err(error),
            Err(_) => Ok(false),
        }
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        // Ignore errors: the next `Scratch::new` removes a leftover directory.
        let _ = fs::remove_dir_all(&self.dir);
    }
}

/// The journals, by number.
pub(super) fn journals(data: &Path) -> Result<BTreeMap<u64, PathBuf>> {
    let list = || {
        let mut journals = BTreeMap::new();
        for entry in fs::read_dir(data)? {
            let path = entry?.path();
            let name = path.file_name().and_then(|name| name.to_str());
            if let Some(number) = name.and_then(|name| name.strip_suffix(".jnl")?.parse().ok()) {
                journals.insert(number, path);
            }
        }
        Ok(journals)
    };
    list().map_err(|e| context("listing", data, &e))
}

fn newest(data: &Path) -> Result<Option<PathBuf>> {
    Ok(journals(data)?.pop_last().map(|(_, path)| path))
}

/// The length of a file without the zeros at its end, which fjall allocates in advance.
pub(super) fn written(path: &Path) -> io::Result<u64> {
    let mut file = File::open(path)?;
    let zeros = vec![0; 64 << 10];
    let mut buffer = zeros.clone();
    let (mut position, mut end) = (0u64, 0u64);
    loop {
        let read = file.read(&mut buffer)?;
        if read == 0 {
            return Ok(end);
        }
        // Compares the whole buffer first, because most of the file is zeros.
        if buffer[..read] != zeros[..read]
            && let Some(last) = buffer[..read].iter().rposition(|&byte| byte != 0)
        {
            end = position + last as u64 + 1;
        }
        position += read as u64;
    }
}

pub(super) fn context(what: &str, path: &Path, error: &io::Error) -> Error {
    Error::io(format!("{what} {}", path.display()), error)
}
