//! Copies a whole partition to another replica.

pub mod install;
pub mod snapshot;
