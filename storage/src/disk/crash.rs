//! A disk in memory for tests and the simulator, which knows what was synced. It is deterministic:
//! the same calls and seeds give the same bytes.
//!
//! Reads see every write at once, as through a page cache. [`CrashDisk::crash`] returns the disk as
//! a power cut would leave it:
//!
//! - A file keeps its synced data. [`Crash`] decides what survives of later writes: nothing,
//!   everything, the first writes, or any 4 KiB pages of them. The last write may be cut at a
//!   512-byte sector, which a disk writes completely or not at all.
//! - The directory keeps the names as of the last [`Disk::sync_dir`], and perhaps the first few
//!   changes after it. Names change in the order of the calls, as in a journaling file system.
//!
//! The length of a file counts as written data: a file that was created and never synced may be
//! empty.
//!
//! [`CrashDisk::fail`] plans faults: the n-th operation of a kind returns an error and has no
//! effect. If a sync fails, its data never becomes durable, although reads still see it and the
//! next sync succeeds, as on Linux.

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::sync::{Arc, MutexGuard};

use stator_model::sync::Mutex;

use crate::disk::{Disk, DiskFile};

mod image;
#[cfg(test)]
mod tests;

use self::image::{Content, Rng};

/// Which unsynced data survives a power cut.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Crash {
    /// No unsynced data survives.
    LoseAll,
    /// All unsynced data survives, as if only the process had been killed.
    KeepAll,
    /// The first writes of each file, chosen by a seed. The last of them may be torn.
    Prefix(u64),
    /// Any pages of any writes, chosen by a seed.
    Pages(u64),
}

/// An operation that can be made to fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FaultOp {
    /// [`Disk::create`].
    Create,
    /// [`DiskFile::read_at`].
    Read,
    /// [`DiskFile::write_at`].
    Write,
    /// [`DiskFile::sync_data`].
    Sync,
    /// [`Disk::sync_dir`].
    SyncDir,
}

/// A planned fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fault {
    /// The operation that fails.
    pub op: FaultOp,
    /// The number of operations of this kind that succeed before the first one fails.
    pub after: u64,
    /// How many operations fail; `u64::MAX` for all from then on.
    pub times: u64,
    /// The kind of error that the failing operations return.
    pub kind: io::ErrorKind,
}

/// The disk. Clones share its state.
#[derive(Clone, Default)]
pub struct CrashDisk(Arc<Mutex<State>>);

#[derive(Clone, Default)]
struct State {
    files: BTreeMap<u64, Content>,
    next_file: u64,
    names: BTreeMap<String, u64>,
    durable_names: BTreeMap<String, u64>,
    /// Creates, renames and removals since the last directory sync. Each lists the affected names
    /// with their new file id, or `None` for a removed name.
    changes: Vec<Vec<(String, Option<u64>)>>,
    faults: Vec<Fault>,
    syncs: u64,
    dir_syncs: u64,
}

impl CrashDisk {
    /// An empty disk.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns a copy of the disk as a power cut would leave it. The original does not change, so a
    /// test can try several power cuts.
    #[must_use]
    pub fn crash(&self, crash: Crash) -> Self {
        let state = self.state();
        let mut rng = Rng::new(match crash {
            Crash::LoseAll | Crash::KeepAll => 0,
            Crash::Prefix(seed) | Crash::Pages(seed) => seed,
        });
        let mut after = State { next_file: state.next_file, ..State::default() };
        let keep = match crash {
            Crash::LoseAll => 0,
            Crash::KeepAll => state.changes.len(),
            Crash::Prefix(_) | Crash::Pages(_) => {
                rng.below(state.changes.len() as u64 + 1) as usize
            }
        };
        after.names = state.durable_names.clone();
        for change in state.changes.iter().take(keep) {
            apply(&mut after.names, change);
        }
        after.durable_names = after.names.clone();
        for id in after.names.values() {
            if let Some(content) = state.files.get(id) {
                after.files.insert(*id, content.crash(crash, &mut rng));
            }
        }
        Self(Arc::new(Mutex::new(after)))
    }

    /// Plans a fault. Each fault counts operations on its own.
    pub fn fail(&self, fault: Fault) {
        self.state().faults.push(fault);
    }

    /// Cancels all planned faults.
    pub fn heal(&self) {
        self.state().faults.clear();
    }

    /// The number of successful file syncs.
    #[must_use]
    pub fn syncs(&self) -> u64 {
        self.state().syncs
    }

    /// The number of successful directory syncs.
    #[must_use]
    pub fn dir_syncs(&self) -> u64 {
        self.state().dir_syncs
    }

    /// How many writes are not synced.
    #[must_use]
    pub fn unsynced_writes(&self) -> usize {
        self.state().files.values().map(Content::unsynced).sum()
    }

    /// Damages a byte of a file, durably. Returns false if there is no such byte.
    #[must_use]
    pub fn damage(&self, name: &str, offset: u64, change: impl FnOnce(u8) -> u8) -> bool {
        let mut state = self.state();
        let id = state.names.get(name).copied();
        id.and_then(|id| state.files.get_mut(&id)).is_some_and(|file| file.damage(offset, change))
    }

    /// The content of a file as reads see it.
    #[must_use]
    pub fn bytes(&self, name: &str) -> Option<Vec<u8>> {
        let state = self.state();
        state.files.get(state.names.get(name)?).map(|content| content.visible().to_vec())
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }

    fn handle(&self, id: u64) -> Arc<dyn DiskFile> {
        Arc::new(CrashFile { disk: self.clone(), id })
    }
}

impl State {
    fn check_fault(&mut self, op: FaultOp) -> io::Result<()> {
        let mut failed = None;
        for fault in self.faults.iter_mut().filter(|fault| fault.op == op) {
            if fault.after > 0 {
                fault.after -= 1;
            } else if fault.times > 0 {
                fault.times = if fault.times == u64::MAX { u64::MAX } else { fault.times - 1 };
                failed = Some(fault.kind);
            }
        }
        failed.map_or(Ok(()), |kind| Err(io::Error::new(kind, "planned fault")))
    }

    fn rename(&mut self, change: Vec<(String, Option<u64>)>) {
        apply(&mut self.names, &change);
        self.changes.push(change);
    }

    fn file(&mut self, id: u64) -> io::Result<&mut Content> {
        self.files.get_mut(&id).ok_or_else(missing)
    }
}

fn apply(names: &mut BTreeMap<String, u64>, change: &[(String, Option<u64>)]) {
    for (name, file) in change {
        match file {
            Some(id) => names.insert(name.clone(), *id),
            None => names.remove(name),
        };
    }
}

fn missing() -> io::Error {
    io::Error::new(io::ErrorKind::NotFound, "no such file")
}

impl Disk for CrashDisk {
    fn create(&self, name: &str, len: u64) -> io::Result<Arc<dyn DiskFile>> {
        let mut state = self.state();
        state.check_fault(FaultOp::Create)?;
        let id = if let Some(id) = state.names.get(name).copied() {
            id
        } else {
            let id = state.next_file;
            state.next_file += 1;
            state.rename(vec![(name.to_owned(), Some(id))]);
            id
        };
        state.files.entry(id).or_default().resize(len);
        drop(state);
        Ok(self.handle(id))
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        let id = self.state().names.get(name).copied().ok_or_else(missing)?;
        Ok(self.handle(id))
    }

    fn list(&self) -> io::Result<Vec<String>> {
        Ok(self.state().names.keys().cloned().collect())
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let mut state = self.state();
        let id = state.names.get(from).copied().ok_or_else(missing)?;
        state.rename(vec![(from.to_owned(), None), (to.to_owned(), Some(id))]);
        Ok(())
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        let mut state = self.state();
        if !state.names.contains_key(name) {
            return Err(missing());
        }
        state.rename(vec![(name.to_owned(), None)]);
        Ok(())
    }

    fn sync_dir(&self) -> io::Result<()> {
        let mut state = self.state();
        state.check_fault(FaultOp::SyncDir)?;
        state.dir_syncs += 1;
        state.changes.clear();
        state.durable_names = state.names.clone();
        let State { files, durable_names, .. } = &mut *state;
        // Free the content of removed files, now that their removal is durable.
        files.retain(|id, _| durable_names.values().any(|named| named == id));
        Ok(())
    }
}

struct CrashFile {
    disk: CrashDisk,
    id: u64,
}

impl DiskFile for CrashFile {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        let mut state = self.disk.state();
        state.check_fault(FaultOp::Read)?;
        let bytes = state.file(self.id)?.visible();
        let from = bytes.len().min(usize::try_from(offset).unwrap_or(usize::MAX));
        let len = buf.len().min(bytes.len() - from);
        buf[..len].copy_from_slice(&bytes[from..from + len]);
        Ok(len)
    }

    fn write_at(&self, data: &[u8], offset: u64) -> io::Result<()> {
        let mut state = self.disk.state();
        state.check_fault(FaultOp::Write)?;
        state.file(self.id)?.write(data, offset);
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        let mut state = self.disk.state();
        if let Err(error) = state.check_fault(FaultOp::Sync) {
            state.file(self.id)?.drop_unsynced();
            return Err(error);
        }
        state.syncs += 1;
        state.file(self.id)?.sync();
        Ok(())
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.disk.state().file(self.id)?.visible().len() as u64)
    }
}

impl fmt::Debug for CrashDisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CrashDisk").field("names", &self.state().names).finish_non_exhaustive()
    }
}
