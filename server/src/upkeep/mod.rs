//! Background work of a node for its disk and its leaders. [`stator_replicas::upkeep`] deletes
//! expired items and old changes.
//!
//! ```text
//! balance     moves leaders to where they belong       reclaim     frees the disk space of deleted data
//! disk_pace   detects a slow disk                      catch_up    finds out whether the node has caught up
//! compression makes the engine compress its files
//! ```
//! Each file has a task that holds its own dependencies and runs until the node stops.

pub(crate) mod balance;
pub(crate) mod catch_up;
pub(crate) mod compression;
pub(crate) mod disk_pace;
pub(crate) mod events;
pub(crate) mod reclaim;
