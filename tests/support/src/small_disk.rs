//! A small file system for tests that fill a disk.

use std::fs::File;
use std::io::{ErrorKind, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::process::{Command, Stdio};

use rustix::fs::{FallocateFlags, fallocate, statvfs};
use tempfile::TempDir;

/// A file system in memory, mounted until this is dropped.
pub struct SmallDisk {
    dir: TempDir,
    /// The name of the file that is written to fill the disk.
    ballast: String,
}

impl SmallDisk {
    /// Mounts a file system of `mib` mebibytes. Returns `None`, with a message, if this process may
    /// not mount one.
    ///
    /// # Panics
    /// If mounting fails and `STATOR_TEST_MUST_MOUNT` is set, because nobody would notice that the
    /// test was skipped.
    pub fn mount(mib: u64) -> Option<Self> {
        let dir = tempfile::Builder::new().prefix("stator-disk-").tempdir().expect("a directory");
        let mounted = Command::new("mount")
            .args(["-t", "tmpfs", "-o", &format!("size={mib}m,mode=755"), "stator-test"])
            .arg(dir.path())
            .stdin(Stdio::null())
            .output();
        let why = match mounted {
            Ok(output) if output.status.success() => {
                return Some(Self { dir, ballast: "ballast".to_owned() });
            }
            Ok(output) => String::from_utf8_lossy(&output.stderr).trim().to_owned(),
            Err(error) => error.to_string(),
        };
        let must = std::env::var_os("STATOR_TEST_MUST_MOUNT").is_some();
        assert!(!must, "a file system in memory cannot be mounted here: {why}");
        // The test runner would hide the output of `eprintln!`, because the test passes.
        let test = std::thread::current().name().unwrap_or_default().to_owned();
        let _ = writeln!(std::io::stderr(), "SKIPPED {test}: cannot mount a file system: {why}");
        None
    }

    /// The mount point of the file system.
    pub fn path(&self) -> &Path {
        self.dir.path()
    }

    /// How many bytes are free.
    pub fn free(&self) -> u64 {
        let found = statvfs(self.path()).expect("it should exist");
        found.f_bavail * found.f_frsize
    }

    /// Describes the free space and the size of each file, for the message of a failed test.
    pub fn describe(&self) -> String {
        let listed = Command::new("du").args(["-ak", "--"]).arg(self.path()).output();
        let listed = listed.map(|it| String::from_utf8_lossy(&it.stdout).into_owned());
        format!("{} bytes are free; KiB by file:\n{}", self.free(), listed.unwrap_or_default())
    }

    /// Fills the disk until this many bytes are free.
    pub fn fill_to(&self, free: u64) {
        let more = self.free().saturating_sub(free);
        let ballast = self.open_ballast();
        let len = ballast.metadata().expect("a file").len();
        if more > 0 {
            // Ignore a failure: another writer may have taken the space since it was measured.
            let _ = fallocate(&ballast, FallocateFlags::empty(), len, more);
        }
    }

    /// Fills the disk completely, even while other processes write. It does not keep the disk full
    /// if they free space afterwards.
    pub fn fill(&self) {
        let ballast = self.open_ballast();
        let mut at = ballast.metadata().expect("a file").len();
        let (mut piece, mut is_full) = (vec![1; 1 << 20], false);
        while piece.len() >= 4096 {
            match ballast.write_at(&piece, at) {
                Ok(written) => at += written as u64,
                Err(error) if error.kind() == ErrorKind::StorageFull => is_full = true,
                Err(error) => panic!("{error}"),
            }
            if is_full {
                piece.truncate(piece.len() / 2);
            }
        }
    }

    /// Fills the disk to 8 MiB above `mark`, the free space at which a node stops writing, and then
    /// quickly fills the rest. So the disk is full before the node's next check.
    pub fn fill_at_once(&self, mark: u64) {
        self.fill_to(mark + (8 << 20));
        self.fill();
    }

    /// Deletes the file that fills the disk.
    pub fn free_space(&self) {
        std::fs::remove_file(self.path().join(&self.ballast)).expect("it was filled");
    }

    fn open_ballast(&self) -> File {
        let path = self.path().join(&self.ballast);
        File::options()
            .create(true)
            .append(false)
            .truncate(false)
            .write(true)
            .open(path)
            .expect("a file")
    }

    /// Mounts the disk read-only or writable.
    pub fn set_read_only(&self, read_only: bool) {
        let mode = if read_only { "remount,ro" } else { "remount,rw" };
        let status = Command::new("mount").args(["-o", mode]).arg(self.path()).status();
        assert!(status.expect("mount runs").success());
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // Unmount lazily, because a killed process may still use it for a moment.
        let status = Command::new("umount").arg("-l").arg(self.path()).status();
        if !status.is_ok_and(|status| status.success()) && !std::thread::panicking() {
            panic!("{} stays mounted", self.path().display());
        }
    }
}
