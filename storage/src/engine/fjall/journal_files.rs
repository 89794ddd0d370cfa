//! File descriptors of the journals that are reliably notified of failed writes.
//!
//! fjall's threads sync the journals, too. The operating system reports a failed write once to each
//! descriptor that was open at the time. If one of these threads gets the report, the next sync
//! through fjall's own descriptor succeeds, and the thread poisons the database only later, after
//! it has written a log line. A descriptor that nobody else syncs gets a report of its own.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::{Arc, MutexGuard};

use stator_model::sync::Mutex;

use super::journal::{context, journals};
use crate::error::Result;

/// One descriptor for each journal.
#[derive(Debug)]
pub(super) struct JournalFiles {
    data: PathBuf,
    files: Mutex<BTreeMap<u64, Arc<File>>>,
}

impl JournalFiles {
    /// Opens the journals of a database that was just opened.
    pub(super) fn new(data: &Path) -> Result<Self> {
        let open = |(number, path): (u64, PathBuf)| match File::open(&path) {
            Ok(file) => Ok((number, Arc::new(file))),
            Err(e) => Err(context("opening", &path, &e)),
        };
        let files = journals(data)?.into_iter().map(open).collect::<Result<_>>()?;
        Ok(Self { data: data.to_owned(), files: Mutex::new(files) })
    }

    pub(super) fn files(&self) -> MutexGuard<'_, BTreeMap<u64, Arc<File>>> {
        self.files.lock()
    }

    fn path(&self, number: u64) -> PathBuf {
        self.data.join(format!("{number}.jnl"))
    }

    /// Opens the journal that fjall has started, if there is a new one. Call this after a write,
    /// before much of the new journal is synced.
    pub(super) fn open_new(&self) -> Result<()> {
        let mut files = self.files();
        loop {
            // fjall numbers its journals consecutively.
            let next = files.last_key_value().map_or(0, |(last, _)| last + 1);
            let path = self.path(next);
            match File::open(&path) {
                Ok(file) => drop(files.insert(next, Arc::new(file))),
                Err(e) if e.kind() == ErrorKind::NotFound => return Ok(()),
                Err(e) => return Err(context("opening", &path, &e)),
            }
        }
    }

    /// Syncs every journal that may have been written to since the last call.
    ///
    /// # Errors
    /// A journal write has failed since the last call, even if fjall has already received that
    /// error.
    pub(super) fn sync(&self) -> Result<()> {
        self.open_new()?;
        // Commits need the lock, so do not hold it while the disk works.
        let files = self.files().clone();
        for (number, file) in &files {
            file.sync_all().map_err(|e| context("syncing", &self.path(*number), &e))?;
        }
        // Close all journals but the newest, because fjall writes only to the newest.
        if let Some((newest, _)) = files.last_key_value() {
            self.files().retain(|number, _| number >= newest);
        }
        Ok(())
    }
}
