//! Remembers a failed sync, because the next sync cannot repair it.
//!
//! The operating system reports a failed page write only once, and then treats the page as clean.
//! The next sync succeeds, although the page is not on the disk. So after a failed sync, the
//! database refuses writes until it is reopened and read from the disk.

use std::sync::OnceLock;

use crate::error::{Error, Result};

/// The first failed sync of an open database, or its first failed merge.
#[derive(Debug, Default)]
pub(super) struct FailedSync(OnceLock<Error>);

impl FailedSync {
    /// Returns the failure, if there was one.
    pub(super) fn check(&self) -> Result<()> {
        self.0.get().map_or(Ok(()), |error| Err(error.clone()))
    }

    /// Records the result of a sync. Returns the first failure, if there was one.
    pub(super) fn record(&self, synced: Result<()>) -> Result<()> {
        if let Err(error) = synced {
            self.0.get_or_init(|| error);
        }
        self.check()
    }
}
