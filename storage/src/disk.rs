//! The file operations that the log and the snapshot files need.
//!
//! A [`Disk`] is one flat directory. [`RealDisk`] is a real one, [`SparseDisk`] a real one that
//! reserves no space, and [`MemoryDisk`] one in memory. [`CrashDisk`] is for tests and the
//! simulator, and loses data that was not synced. An operation is durable only after the sync that
//! its documentation names.

use std::io;
use std::sync::Arc;

mod crash;
pub(crate) mod directories;
mod memory;
mod real;
mod sparse;

pub use self::crash::{Crash, CrashDisk, Fault, FaultOp};
#[doc(hidden)]
pub use self::directories::create_directories;
pub use self::memory::MemoryDisk;
pub use self::real::RealDisk;
#[cfg(feature = "engine-fjall")]
pub(crate) use self::real::drop_page_cache;
#[cfg(all(test, feature = "engine-fjall"))]
pub(crate) use self::real::tests::read_from_disk;
pub use self::sparse::SparseDisk;

/// One flat directory of files.
pub trait Disk: Send + Sync + 'static {
    /// Creates a file of `len` bytes and reserves its space. An existing file of this name is
    /// emptied and reused. The name is durable after [`Disk::sync_dir`].
    ///
    /// # Errors
    /// `StorageFull` if there is no space, or another error of the operating system.
    fn create(&self, name: &str, len: u64) -> io::Result<Arc<dyn DiskFile>>;
    /// Opens an existing file.
    ///
    /// # Errors
    /// `NotFound`, or another error of the operating system.
    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>>;
    /// The names of all files, sorted.
    ///
    /// # Errors
    /// An error of the operating system.
    fn list(&self) -> io::Result<Vec<String>>;
    /// Renames a file, replacing one of the new name. Durable after [`Disk::sync_dir`].
    ///
    /// # Errors
    /// An error of the operating system.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;
    /// Removes a file. Durable after [`Disk::sync_dir`].
    ///
    /// # Errors
    /// An error of the operating system.
    fn remove(&self, name: &str) -> io::Result<()>;
    /// Makes the directory's entries durable.
    ///
    /// # Errors
    /// An error of the operating system.
    fn sync_dir(&self) -> io::Result<()>;
}

/// An open file.
#[expect(clippy::len_without_is_empty, reason = "no caller needs `is_empty`")]
pub trait DiskFile: Send + Sync {
    /// Reads up to `buf.len()` bytes at an offset; fewer only at the end of the file.
    ///
    /// # Errors
    /// An error of the operating system.
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize>;
    /// Writes all of `data` at an offset. Durable after [`DiskFile::sync_data`].
    ///
    /// # Errors
    /// An error of the operating system.
    fn write_at(&self, data: &[u8], offset: u64) -> io::Result<()>;
    /// Makes everything written to the file durable (`fdatasync`).
    ///
    /// # Errors
    /// An error of the operating system. After that, the file's content is unknown.
    fn sync_data(&self) -> io::Result<()>;
    /// The file's length in bytes.
    ///
    /// # Errors
    /// An error of the operating system.
    fn len(&self) -> io::Result<u64>;
}
