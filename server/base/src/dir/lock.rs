//! The lock that keeps two nodes out of one data directory.

use std::fs::{File, OpenOptions};
use std::io::{Read as _, Seek as _, Write as _};
use std::path::Path;

use rustix::fs::{FlockOperation, flock};

use super::{DirError, LOCK};

/// Locks a directory until it is dropped.
pub(super) struct DirLock(File);

impl DirLock {
    /// Locks the directory, or reports the process that has locked it.
    pub(super) fn take(dir: &Path) -> Result<Self, DirError> {
        let path = dir.join(LOCK);
        // Do not truncate the file, because it contains the id of the process that holds the lock.
        let file =
            OpenOptions::new().read(true).write(true).create(true).truncate(false).open(&path);
        let mut file = file.map_err(DirError::io("open", &path))?;
        match flock(&file, FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => Ok(Self(file)),
            Err(rustix::io::Errno::WOULDBLOCK) => {
                Err(DirError::InUse { dir: dir.to_owned(), process: holder(&mut file) })
            }
            Err(error) => Err(DirError::io("lock", &path)(error.into())),
        }
    }

    /// Writes the id of this process into the file. Only error messages use it, so it is not synced
    /// and may fail on a full disk. It always has the same length, so the file needs no truncation.
    pub(super) fn write_pid(&mut self) {
        let _ = self.0.rewind().and_then(|()| writeln!(self.0, "{:<10}", std::process::id()));
    }
}

impl Drop for DirLock {
    fn drop(&mut self) {
        // Closing the file is not enough: a child process that is being started shares it.
        let _ = flock(&self.0, FlockOperation::Unlock);
    }
}

/// Reads the process id in a lock file, if there is one.
fn holder(file: &mut File) -> Option<u32> {
    let mut text = String::new();
    file.take(16).read_to_string(&mut text).ok()?;
    text.trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_child_process_does_not_keep_the_lock() {
        let dir = tempfile::tempdir().expect("a directory");
        let lock = DirLock::take(dir.path()).expect("free");
        let _as_in_a_child = lock.0.try_clone().expect("a copy");
        drop(lock);
        DirLock::take(dir.path()).expect("free again");
    }
}
