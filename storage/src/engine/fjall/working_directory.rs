//! Lets fjall open a database in a process whose working directory is deleted.
//!
//! fjall's default options resolve a relative path, which it never uses, and panic if that fails.
//! Such a process could not reopen its engine after a full disk. So it borrows the engine's
//! directory meanwhile. A deletion in the middle of an opening still makes fjall panic.

use std::env::{current_dir, set_current_dir};
use std::fs::File;
use std::io;
use std::path::Path;

use stator_model::sync::RwLock;

use crate::error::{Error, Result};

/// Locked for writing while a directory is borrowed, so that no other engine relies on it.
static BORROWED: RwLock<()> = RwLock::new(());

/// Runs `open` with a working directory that exists: the usual one, or else `dir`. Calls must not
/// be nested.
pub(super) fn with_working_directory<T>(dir: &Path, open: impl FnOnce() -> Result<T>) -> Result<T> {
    let unchanged = BORROWED.read();
    if current_dir().is_ok() {
        return open();
    }
    drop(unchanged);
    let _borrowed = BORROWED.write();
    let failure = |error: io::Error| {
        Error::io(format!("opening {} from a deleted working directory", dir.display()), &error)
    };
    // This refuses a relative path, which would change its meaning.
    let dir = std::path::absolute(dir).map_err(failure)?;
    let deleted = File::open(".").map_err(failure)?;
    set_current_dir(dir).map_err(failure)?;
    let opened = open();
    rustix::process::fchdir(deleted).map_err(|error| failure(error.into()))?;
    opened
}
