//! A directory of the operating system.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustix::fs::{FallocateFlags, fallocate};
use rustix::io::Errno;

use crate::disk::directories::{create_directories, sync_name};
use crate::disk::{Disk, DiskFile};

/// Larger writes are split. Linux caches a write in one folio of its size, and each later sync of a
/// page visits the whole folio.
const WRITE_BYTES_MAX: usize = 64 << 10;

/// The errors of a file system that cannot reserve blocks. The first two differ on macOS.
const CANNOT_RESERVE: [Errno; 3] = [Errno::OPNOTSUPP, Errno::NOTSUP, Errno::NOSYS];

/// A real directory.
///
/// [`Disk::create`] reserves the file's blocks, so writing to it never fails because the disk is
/// full. On Linux, reads after [`Disk::open`] return the data on the disk and not the page cache.
#[derive(Debug)]
pub struct RealDisk {
    path: PathBuf,
    directory: File,
}

impl RealDisk {
    /// Opens a directory. Creates it and its parents if necessary.
    ///
    /// # Errors
    /// An error of the operating system.
    pub fn open(path: impl AsRef<Path>) -> io::Result<Self> {
        let path = path.as_ref().to_owned();
        create_directories(&path, 0o777)?;
        let directory = File::open(&path)?;
        // The process that has created the directory may have died before its sync.
        sync_name(&path)?;
        Ok(Self { path, directory })
    }

    fn path(&self, name: &str) -> io::Result<PathBuf> {
        if name.is_empty() || name.starts_with('.') || name.contains('/') {
            return Err(io::Error::new(io::ErrorKind::InvalidInput, "not a plain file name"));
        }
        Ok(self.path.join(name))
    }
}

impl Disk for RealDisk {
    fn create(&self, name: &str, len: u64) -> io::Result<Arc<dyn DiskFile>> {
        let path = self.path(name)?;
        let file = File::options().read(true).write(true).create(true).truncate(true).open(path)?;
        reserve(&file, len)?;
        Ok(Arc::new(RealFile(file)))
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        let file = File::options().read(true).write(true).open(self.path(name)?)?;
        drop_page_cache(&file)?;
        Ok(Arc::new(RealFile(file)))
    }

    fn list(&self) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in std::fs::read_dir(&self.path)? {
            let entry = entry?;
            if entry.file_type()?.is_file()
                && let Ok(name) = entry.file_name().into_string()
            {
                names.push(name);
            }
        }
        names.sort_unstable();
        Ok(names)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        std::fs::rename(self.path(from)?, self.path(to)?)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        std::fs::remove_file(self.path(name)?)
    }

    fn sync_dir(&self) -> io::Result<()> {
        self.directory.sync_all()
    }
}

/// Writes the cached pages of a file back and drops them, so that later reads return what is on the
/// disk. Pages whose write-back has failed look clean in the cache, although they are not on the
/// disk.
///
/// Only Linux drops the pages. On other systems, a node that restarts after a failed write-back,
/// without a reboot, may read data that is not durable.
///
/// # Errors
/// An error of the operating system.
pub(crate) fn drop_page_cache(file: &File) -> io::Result<()> {
    file.sync_data()?;
    // Ignore errors, because some file systems do not support `fadvise`.
    #[cfg(target_os = "linux")]
    let _ = rustix::fs::fadvise(file, 0, None, rustix::fs::Advice::DontNeed);
    Ok(())
}

/// Reserves blocks, or writes zeros if the file system cannot reserve them.
fn reserve(file: &File, len: u64) -> io::Result<()> {
    if len == 0 {
        return Ok(());
    }
    match fallocate(file, FallocateFlags::empty(), 0, len) {
        Ok(()) => Ok(()),
        Err(error) if CANNOT_RESERVE.contains(&error) => {
            let zeros = vec![0; 1 << 20];
            let mut at = 0;
            while at < len {
                let piece = zeros.len().min((len - at) as usize);
                file.write_all_at(&zeros[..piece], at)?;
                at += piece as u64;
            }
            Ok(())
        }
        Err(error) => Err(error.into()),
    }
}

#[derive(Debug)]
struct RealFile(File);

impl DiskFile for RealFile {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        let mut done = 0;
        while done < buf.len() {
            match self.0.read_at(&mut buf[done..], offset + done as u64) {
                Ok(0) => break,
                Ok(read) => done += read,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(done)
    }

    fn write_at(&self, data: &[u8], offset: u64) -> io::Result<()> {
        let mut pieces = (offset..).step_by(WRITE_BYTES_MAX).zip(data.chunks(WRITE_BYTES_MAX));
        pieces.try_for_each(|(offset, piece)| self.0.write_all_at(piece, offset))
    }

    fn sync_data(&self) -> io::Result<()> {
        self.0.sync_data()
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }
}

#[cfg(test)]
pub(crate) mod tests;
