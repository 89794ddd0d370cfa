//! The errors that all layers of a node can return.

use std::fmt;

use stator_model::{Error, ErrorKind};

/// Why a node cannot start, in one line for an operator.
#[derive(Debug)]
pub struct StartError {
    why: String,
    was_removed: bool,
}

impl StartError {
    #[doc(hidden)]
    pub const fn new(why: String, was_removed: bool) -> Self {
        Self { why, was_removed }
    }

    /// Whether the node's cluster has removed it, so that no later start can succeed.
    #[must_use]
    pub const fn was_removed(&self) -> bool {
        self.was_removed
    }
}

impl fmt::Display for StartError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.why)
    }
}

impl std::error::Error for StartError {}

pub fn refused(why: impl fmt::Display) -> StartError {
    StartError::new(why.to_string(), false)
}

/// The error for a request that no node can serve now.
pub fn unavailable(why: &str) -> Error {
    Error::new(ErrorKind::Unavailable, why)
}
