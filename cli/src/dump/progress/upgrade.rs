//! Version 0.1.0 kept the progress of a dump and of its loads in one file, `FILE.progress`.
//!
//! `server/control/src/upgrade` lists all parts of an upgrade, and says where a new one belongs.

use std::fs;
use std::path::Path;

use serde::de::DeserializeOwned;

/// Reads that `shared` file. If `is_own` accepts its contents, renames it to `own` and returns them.
pub(super) fn take_shared<T: DeserializeOwned>(
    shared: &Path,
    own: &Path,
    is_own: impl Fn(&T) -> bool,
) -> Option<T> {
    let progress = serde_json::from_slice(&fs::read(shared).ok()?).ok()?;
    if !is_own(&progress) {
        return None;
    }
    // Ignore a failed rename: the next save creates the progress file anyway.
    let _ = fs::rename(shared, own);
    Some(progress)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_command_that_wrote_the_shared_file_takes_it() {
        let dir = tempfile::tempdir().expect("a directory");
        let [shared, own] = ["shared", "own"].map(|name| dir.path().join(name));
        fs::write(&shared, "7").expect("written");
        assert_eq!(take_shared(&shared, &own, |items: &u64| *items == 8), None);
        assert!(shared.exists());
        assert_eq!(take_shared(&shared, &own, |items: &u64| *items == 7), Some(7));
        assert!(own.exists() && !shared.exists());
    }
}
