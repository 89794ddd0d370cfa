//! Faults that a node is made to suffer, to see that it stands them: a slow disk, a full one, a wall clock that is wrong.
//!
//! Only builds with the feature `faults` have this, and only tests are built with it; every other build refuses the variable that it
//! takes. `STATOR_FAULTS` names a file, which is read ten times a second, so that faults come and go while the node runs:
//!
//! ```toml
//! sync_delay_ms = 80                # each sync of the log takes so much longer
//! disk_full = true                  # there is no room, neither for the log's next file nor by the disk's own word
//! wall_clock_offset_ms = -7200000   # the wall clock is two hours behind
//! ```
//!
//! What it does not name is as it should be. A file that is gone, or that says anything else, ends the node: a test must not take a
//! fault for stood that never was. It is to be replaced whole, for it may be read at any moment.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use serde::Deserialize;

use crate::clock::{Clock, RealClock, of_machine};
use crate::config::NodeConfig;
use stator_replicas::Fatal;

/// How often the file is read.
const READ_EVERY: Duration = Duration::from_millis(100);

/// What a node is made to suffer; by default nothing, and then all of this passes everything on.
#[derive(Clone, Debug, Default)]
pub(crate) struct Faults(Option<Arc<Suffered>>);

#[derive(Debug)]
struct Suffered {
    file: PathBuf,
    now: RwLock<Told>,
}

/// What the file says.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Told {
    sync_delay_ms: u64,
    disk_full: bool,
    wall_clock_offset_ms: i64,
}

impl Faults {
    /// What a configuration asks for.
    ///
    /// # Errors
    /// What is wrong with its file.
    pub(crate) fn of(config: &NodeConfig) -> Result<Self, String> {
        let Some(file) = config.faults.clone() else { return Ok(Self::default()) };
        let now = read(&file)?;
        tracing::warn!(file = %file.display(), ?now, "fault injection is on");
        Ok(Self(Some(Arc::new(Suffered { file, now: RwLock::new(now) }))))
    }

    /// Reads the file again and again, for as long as anybody suffers what it says.
    ///
    /// # Errors
    /// There is no thread for it.
    pub(crate) fn follow(&self, fatal: &Fatal) -> io::Result<()> {
        let Some(suffered) = &self.0 else { return Ok(()) };
        let (suffered, fatal) = (Arc::downgrade(suffered), fatal.clone());
        let follow = move || {
            while let Some(suffered) = suffered.upgrade() {
                match read(&suffered.file) {
                    Ok(told) => suffered.change(told),
                    Err(why) => return fatal(why),
                }
                drop(suffered);
                std::thread::sleep(READ_EVERY);
            }
        };
        std::thread::Builder::new().name("stator-faults".to_owned()).spawn(follow).map(drop)
    }

    pub(crate) fn clock(&self) -> Arc<dyn Clock> {
        match &self.0 {
            Some(suffered) => Arc::new(WrongClock(suffered.clone())),
            None => of_machine(),
        }
    }

    /// The log's disk is to make a file.
    ///
    /// # Errors
    /// That there is no room for it.
    pub(crate) fn before_create(&self) -> io::Result<()> {
        if self.now().disk_full { Err(io::ErrorKind::StorageFull.into()) } else { Ok(()) }
    }

    /// It is to sync one.
    pub(crate) fn before_sync(&self) {
        let delay_ms = self.now().sync_delay_ms;
        if delay_ms > 0 {
            std::thread::sleep(Duration::from_millis(delay_ms));
        }
    }

    pub(crate) fn free_bytes(&self, dir: &Path) -> io::Result<u64> {
        if self.now().disk_full { Ok(0) } else { crate::dir::free_bytes(dir) }
    }

    fn now(&self) -> Told {
        self.0.as_ref().map(|suffered| suffered.now()).unwrap_or_default()
    }
}

impl Suffered {
    fn now(&self) -> Told {
        *self.now.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn change(&self, told: Told) {
        if self.now() != told {
            tracing::warn!(?told, "changed the injected faults");
            *self.now.write().unwrap_or_else(PoisonError::into_inner) = told;
        }
    }
}

fn read(file: &Path) -> Result<Told, String> {
    let text = std::fs::read_to_string(file).map_err(|error| error.to_string());
    let told = text
        .and_then(|text| toml::from_str(&text).map_err(|error| error.message().replace('\n', " ")));
    told.map_err(|why| format!("invalid file of faults {}: {why}", file.display()))
}

struct WrongClock(Arc<Suffered>);

impl Clock for WrongClock {
    fn monotonic_ns(&self) -> u64 {
        RealClock.monotonic_ns()
    }

    fn wall_ms(&self) -> u64 {
        RealClock.wall_ms().saturating_add_signed(self.0.now().wall_clock_offset_ms)
    }
}

#[cfg(test)]
mod tests;
