//! Remembers a failed sync or merge, which stops the writes of an open database.
//!
//! The operating system reports a failed page write only once, and then treats the page as clean.
//! The next sync succeeds, although the page is not on the disk. So after a failed sync, the
//! database refuses writes until it is reopened and read from the disk.

use std::sync::OnceLock;

use crate::error::{Error, Result};

/// The first failed sync or merge of an open database.
#[derive(Debug, Default)]
pub(super) struct FirstFailure(OnceLock<Error>);

impl FirstFailure {
    /// Returns the failure, if there was one.
    pub(super) fn check(&self) -> Result<()> {
        self.0.get().map_or(Ok(()), |error| Err(error.clone()))
    }

    /// Records a result. Returns the first failure, if there was one.
    pub(super) fn record(&self, synced: Result<()>) -> Result<()> {
        if let Err(error) = synced {
            self.0.get_or_init(|| error);
        }
        self.check()
    }
}
