//! Detects whether the machine died while a sled engine was open (R16).
//!
//! While an engine is open, a file next to the data contains the boot id of the machine. If the
//! next start finds the id of another boot, the machine died in between, and sled may have lost
//! flushed data. The file then records this, until the directory is created again or an operator
//! trusts it.

use std::fs;
use std::io;
use std::path::Path;

use crate::engine::open::{BOOT, remove, sync_dir, write_file};
use crate::error::{Error, Result};

/// The content of the boot file, instead of a boot id, once the engine may have lost data.
const NOT_TRUSTED: &str = "not trusted";

/// Manages the boot file, which holds the machine's boot id while the engine is open.
#[derive(Clone, Copy, Debug)]
pub(super) struct Boot {
    trusted: bool,
}

impl Boot {
    /// Reads the boot file to decide whether the engine is trusted, and rewrites it for this start.
    pub(super) fn begin(dir: &Path) -> Result<Self> {
        Self::begin_at(dir, current())
    }

    /// Like `begin`, with the boot id `current`. If the system provides no id (`None`), every
    /// unclean shutdown counts as a machine crash.
    pub(super) fn begin_at(dir: &Path, current: Option<String>) -> Result<Self> {
        let path = dir.join(BOOT);
        let trusted = match fs::read_to_string(&path) {
            Ok(recorded) => current.as_deref() == Some(recorded.trim()),
            Err(e) if e.kind() == io::ErrorKind::NotFound => true,
            Err(e) => return Err(Error::io(format!("reading {}", path.display()), &e)),
        };
        let note = match current {
            _ if !trusted => NOT_TRUSTED.to_owned(),
            Some(id) => id,
            None => "unknown".to_owned(),
        };
        write_file(dir, BOOT, &format!("{note}\n"))?;
        Ok(Self { trusted })
    }

    /// Whether the engine can be trusted.
    pub(super) const fn trusted(self) -> bool {
        self.trusted
    }

    /// Records that the engine was closed, with everything on the disk.
    pub(super) fn end(self, dir: &Path) -> Result<()> {
        if !self.trusted {
            return Ok(());
        }
        remove(&dir.join(BOOT))?;
        sync_dir(dir)
    }
}

/// Records for the next start that the open engine has lost data.
pub(super) fn distrust(dir: &Path) -> Result<()> {
    write_file(dir, BOOT, &format!("{NOT_TRUSTED}\n"))
}

/// The id of the machine's current boot.
fn current() -> Option<String> {
    let id = fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
    let id = id.trim();
    (!id.is_empty()).then(|| id.to_owned())
}

/// Makes everything written to the directory's file system durable, and reports failed writes.
#[cfg(target_os = "linux")]
pub(super) fn sync_file_system(dir: &Path) -> Result<()> {
    let sync = || Ok(rustix::fs::syncfs(fs::File::open(dir)?)?);
    sync().map_err(|e: io::Error| Error::io(format!("syncing {}", dir.display()), &e))
}

/// For systems that cannot sync a whole file system: syncs the files that sled writes.
#[cfg(not(target_os = "linux"))]
pub(super) fn sync_file_system(dir: &Path) -> Result<()> {
    let data = dir.join("data");
    let sync = || {
        for entry in fs::read_dir(&data)? {
            let entry = entry?;
            if entry.file_type()?.is_file() {
                fs::File::open(entry.path())?.sync_all()?;
            }
        }
        fs::File::open(&data)?.sync_all()
    };
    sync().map_err(|e: io::Error| Error::io(format!("syncing {}", data.display()), &e))
}
