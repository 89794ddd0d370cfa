//! The file through which a test injects faults into nodes. `server/base/src/faults` lists them.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// A file of faults, which running nodes poll.
#[derive(Debug)]
pub struct FaultFile(PathBuf);

impl FaultFile {
    /// Writes `faults.toml` in a directory.
    #[must_use]
    pub fn in_dir(dir: &Path, faults: &str) -> Self {
        Self::write(dir.join("faults.toml"), faults)
    }

    /// Creates or replaces the file.
    pub fn write(path: PathBuf, faults: &str) -> Self {
        let file = Self(path);
        file.set(faults);
        file
    }

    /// The value for `NodeConfig::faults`.
    #[must_use]
    pub fn path(&self) -> PathBuf {
        self.0.clone()
    }

    /// Makes the nodes of a command read this file.
    pub fn add_to(&self, command: &mut Command) {
        command.env("STATOR_FAULTS", &self.0);
    }

    /// Replaces all faults atomically, because a node may read the file at any time.
    pub fn set(&self, faults: &str) {
        let new = self.0.with_extension("new");
        fs::write(&new, faults).and_then(|()| fs::rename(new, &self.0)).expect("written");
    }
}
