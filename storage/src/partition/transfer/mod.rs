//! The transfer of a whole partition to another replica.

pub mod install;
pub mod snapshot;
