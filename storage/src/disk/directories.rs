//! Creates and syncs directories. POSIX keeps a new name only after a sync of the directory that
//! contains it, although ext4 is more generous.

use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::Path;

/// Creates a directory and its missing parents with this `mode`, and makes their names durable.
///
/// # Errors
/// An error of the operating system.
pub fn create_directories(path: &Path, mode: u32) -> io::Result<()> {
    let is_missing = |it: &&Path| !it.as_os_str().is_empty() && !it.exists();
    let missing: Vec<_> = path.ancestors().take_while(is_missing).collect();
    DirBuilder::new().recursive(true).mode(mode).create(path)?;
    missing.into_iter().try_for_each(sync_name)
}

/// Makes the name of a file or directory durable.
pub(crate) fn sync_name(path: &Path) -> io::Result<()> {
    let Some(parent) = path.parent() else { return Ok(()) };
    match sync_directory(if parent.as_os_str().is_empty() { Path::new(".") } else { parent }) {
        // A user may be allowed to write to a directory, but not to open it.
        Err(error) if error.kind() == ErrorKind::PermissionDenied => Ok(()),
        synced => synced,
    }
}

/// Syncs a directory and all below it, the deepest first. Does not follow links below it.
pub(crate) fn sync_tree(dir: &Path) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        // A merge may delete a file meanwhile.
        if entry.file_type().is_ok_and(|it| it.is_dir()) && entry.file_name() != "lost+found" {
            sync_tree(&entry.path())?;
        }
    }
    sync_directory(dir)
}

/// Makes the entries of a directory durable.
pub(crate) fn sync_directory(dir: &Path) -> io::Result<()> {
    File::open(dir)?.sync_all()?;
    #[cfg(test)]
    tests::record_names(dir);
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;
    use std::collections::BTreeSet;
    use std::path::PathBuf;

    use super::*;
    use crate::disk::RealDisk;
    use crate::engine::{self, EngineKind, EngineOptions};

    thread_local! {
        /// The names that a power cut would leave.
        static DURABLE: RefCell<BTreeSet<PathBuf>> = const { RefCell::new(BTreeSet::new()) };
    }

    fn names_in(dir: &Path) -> impl Iterator<Item = PathBuf> {
        fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path())
    }

    pub(super) fn record_names(dir: &Path) {
        DURABLE.with_borrow_mut(|durable| durable.extend(names_in(dir)));
    }

    /// Checks all directories below `dir`, and returns their number.
    fn count_durable(dir: &Path) -> usize {
        let count = |below: PathBuf| {
            assert!(DURABLE.with_borrow(|it| it.contains(&below)), "{}", below.display());
            1 + count_durable(&below)
        };
        names_in(dir).filter(|it| it.is_dir()).map(count).sum()
    }

    #[test]
    fn a_power_cut_loses_no_directory_of_an_open_engine() {
        for kind in EngineKind::BUILT.iter().filter(|it| **it != EngineKind::Memory) {
            let root = tempfile::tempdir().unwrap();
            // The second start repairs a directory whose names an older version has not synced.
            for first in [root.path().to_owned(), root.path().join("node")] {
                DURABLE.take();
                let dir = root.path().join("node/engine");
                let _opened = engine::open(&dir, *kind, &EngineOptions::default()).unwrap();
                assert!(count_durable(&first) >= 2, "{kind}");
            }
        }
    }

    #[test]
    fn a_power_cut_loses_no_parent_of_a_disk() {
        let root = tempfile::tempdir().unwrap();
        RealDisk::open(root.path().join("a/b/log")).unwrap();
        assert_eq!(count_durable(root.path()), 3);
    }
}
