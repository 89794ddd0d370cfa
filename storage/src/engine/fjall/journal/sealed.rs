//! Finds damage in sealed (full) journals, and removes everything from the damage on. Keeps the
//! original files.
//!
//! fjall reads a journal up to the first entry that it cannot decode, ignores the rest of that
//! journal, and continues with the next one. So batches in the middle would be missing, although
//! the applied marks in later batches say that they are there. Therefore, this code reads each
//! sealed journal before fjall opens it. A damaged one is cut after its last complete batch and
//! becomes the newest, and the later journals are set aside. What is left is a prefix of the
//! batches (R15). The node's log or other nodes have the rest.
//!
//! ```text
//! journal = batch* · zeros          batch = start · (item | clear)* · end          integers are little endian
//! start   = 1 · entries 4 · sequence number 8
//! item    = 2 · kind 1 · compression 1 · keyspace 8 · length of the key 2 · of the value 4 · of the stored value 4 · key · value
//! end     = 3 · xxh3 of all items and clears 8 · "FJL" 3
//! clear   = 4 · keyspace 8
//! ```

use std::fs::{self, File, TryLockError};
use std::io::{self, BufRead, BufReader, ErrorKind, Read};
use std::path::Path;

use xxhash_rust::xxh3::Xxh3;

use super::super::faults::in_use;
use super::{context, journals, written};
use crate::engine::open::sync_dir;
use crate::error::{Error, Result};

const START: u8 = 1;
const ITEM: u8 = 2;
const END: u8 = 3;
const CLEAR: u8 = 4;
const TRAILER: [u8; 4] = *b"FJL\x03";
/// The length of an item's fields after its tag.
const ITEM_FIELDS: usize = 20;

/// The directory that keeps the original journals from the latest cut.
const ASIDE: &str = "refused";
const NEW: &str = "cut.jnl";

/// Cuts the journals at the first damage in a sealed one. Returns how many bytes are lost.
///
/// # Errors
/// An error of the operating system; `ResourceBusy` if another process has opened the database.
pub(in super::super) fn cut_at_damage(dir: &Path, data: &Path) -> Result<u64> {
    if !data.exists() {
        return Ok(0);
    }
    let mut sealed = journals(data)?;
    sealed.pop_last();
    for (number, path) in sealed {
        let mut batches = Batches::open(&path)?;
        if let Err(damage) = batches.read_all(&path) {
            let Error::Corruption { .. } = damage else { return Err(damage) };
            let lost_bytes = cut(dir, data, number, batches.complete_bytes)?;
            let aside = dir.join(ASIDE);
            tracing::error!(
                %damage, lost_bytes, aside = %aside.display(),
                "an older journal of the engine is damaged: cutting it there, and setting the journals after it aside"
            );
            return Ok(lost_bytes);
        }
    }
    Ok(0)
}

/// Removes everything after the first `kept` bytes of a journal, and all later journals.
fn cut(dir: &Path, data: &Path, damaged: u64, kept: u64) -> Result<u64> {
    // The same lock as fjall's: nobody else may have the journals open.
    let lock_path = data.join("lock");
    let lock = File::options().read(true).write(true).open(&lock_path);
    let lock = lock.map_err(|e| context("opening", &lock_path, &e))?;
    lock.try_lock().map_err(|e| match e {
        TryLockError::WouldBlock => in_use("fjall: opening"),
        TryLockError::Error(e) => context("locking", &lock_path, &e),
    })?;

    let mut later = journals(data)?.split_off(&damaged);
    let Some(journal) = later.remove(&damaged) else { return Ok(0) };
    let new = dir.join(NEW);
    let copy = || {
        let mut to = File::create(&new)?;
        io::copy(&mut File::open(&journal)?.take(kept), &mut to)?;
        to.sync_all()
    };
    copy().map_err(|e| context("copying", &journal, &e))?;

    let aside = dir.join(ASIDE);
    match fs::remove_dir_all(&aside) {
        Err(e) if e.kind() != ErrorKind::NotFound => return Err(context("clearing", &aside, &e)),
        _ => fs::create_dir(&aside).map_err(|e| context("making", &aside, &e))?,
    }
    // Measures a journal without its trailing zeros. Falls back to the file length if the journal
    // cannot be read.
    let bytes = |path: &Path| {
        written(path)
            .or_else(|_| Ok(path.metadata()?.len()))
            .map_err(|e| context("reading", path, &e))
    };
    let mut lost_bytes = bytes(&journal)?.saturating_sub(kept);
    let to = |path: &Path| aside.join(path.file_name().unwrap_or_default());
    // Moves the newest journal first, and the damaged one last. If a crash interrupts this, the
    // next start finds the damage again.
    for path in later.into_values().rev() {
        lost_bytes += bytes(&path)?;
        fs::rename(&path, to(&path)).map_err(|e| context("setting aside", &path, &e))?;
    }
    sync_dir(data)?;
    fs::hard_link(&journal, to(&journal)).map_err(|e| context("linking", &journal, &e))?;
    sync_dir(&aside)?;
    fs::rename(&new, &journal).map_err(|e| context("replacing", &journal, &e))?;
    sync_dir(dir)?;
    sync_dir(data)?;
    Ok(lost_bytes)
}

/// Reads the batches of a journal one after another.
struct Batches {
    reader: BufReader<File>,
    /// The number of bytes read.
    position: u64,
    /// The end of the last complete batch.
    complete_bytes: u64,
}

impl Batches {
    fn open(path: &Path) -> Result<Self> {
        let file = File::open(path).map_err(|e| context("opening", path, &e))?;
        Ok(Self {
            reader: BufReader::with_capacity(256 << 10, file),
            position: 0,
            complete_bytes: 0,
        })
    }

    /// Reads and checks all batches, up to the zero padding at the end of the journal.
    ///
    /// # Errors
    /// `Error::Corruption` if a batch is invalid or the journal is empty; another error if the file
    /// is temporarily unreadable.
    fn read_all(&mut self, path: &Path) -> Result<()> {
        let mut read = || {
            while self.read_batch()? {
                self.complete_bytes = self.position;
            }
            // An empty sealed journal is damaged, because fjall seals a journal only when it is
            // full.
            if self.complete_bytes == 0 { Err(damage("it is empty")) } else { Ok(()) }
        };
        let read = read();
        read.map_err(|e| match Error::unreadable(path.display().to_string(), "reading", &e) {
            Error::Corruption { place, message, .. } => {
                Error::Corruption { place, offset: self.complete_bytes, message }
            }
            other => other,
        })
    }

    /// Reads a batch. Returns false if there are only zeros left, or nothing.
    fn read_batch(&mut self) -> io::Result<bool> {
        match self.reader.fill_buf()?.first() {
            None => return Ok(false),
            Some(0) => return self.read_zeros().map(|()| false),
            Some(_) => {}
        }
        let [START, entries @ .., _, _, _, _, _, _, _, _] = self.read::<13>()? else {
            return Err(damage("a batch has an invalid start"));
        };
        let mut sum = Xxh3::new();
        for _ in 0..u32::from_le_bytes(entries) {
            let tag = self.read::<1>()?;
            sum.update(&tag);
            match tag {
                [ITEM] => {
                    let fields = self.read::<ITEM_FIELDS>()?;
                    sum.update(&fields);
                    let [_, 0, _, _, _, _, _, _, _, _, k0, k1, v0, v1, v2, v3, stored @ ..] =
                        fields
                    else {
                        return Err(damage("an item is compressed"));
                    };
                    let value = [v0, v1, v2, v3];
                    if value != stored {
                        return Err(damage("an item has two different lengths"));
                    }
                    let key_bytes = u64::from(u16::from_le_bytes([k0, k1]));
                    self.read_into(&mut sum, key_bytes + u64::from(u32::from_le_bytes(value)))?;
                }
                [CLEAR] => sum.update(&self.read::<8>()?),
                _ => return Err(damage("an entry has an unknown tag")),
            }
        }
        let [END] = self.read::<1>()? else { return Err(damage("a batch has no end")) };
        let expected = u64::from_le_bytes(self.read()?);
        if self.read()? != TRAILER || sum.digest() != expected {
            return Err(damage("the checksum of a batch does not match"));
        }
        Ok(true)
    }

    fn read<const N: usize>(&mut self) -> io::Result<[u8; N]> {
        let mut bytes = [0; N];
        self.reader.read_exact(&mut bytes)?;
        self.position += N as u64;
        Ok(bytes)
    }

    fn read_into(&mut self, sum: &mut Xxh3, mut bytes: u64) -> io::Result<()> {
        while bytes > 0 {
            let buffer = self.reader.fill_buf()?;
            let piece = buffer.len().min(usize::try_from(bytes).unwrap_or(usize::MAX));
            if piece == 0 {
                return Err(ErrorKind::UnexpectedEof.into());
            }
            sum.update(&buffer[..piece]);
            self.reader.consume(piece);
            self.position += piece as u64;
            bytes -= piece as u64;
        }
        Ok(())
    }

    fn read_zeros(&mut self) -> io::Result<()> {
        loop {
            let buffer = self.reader.fill_buf()?;
            let read = buffer.len();
            if read == 0 {
                return Ok(());
            }
            if buffer.iter().any(|&byte| byte != 0) {
                return Err(damage("there are zeros between batches"));
            }
            self.reader.consume(read);
        }
    }
}

fn damage(what: &str) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, what)
}
