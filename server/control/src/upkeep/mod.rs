//! Background work of a node for its disk and its leaders. [`stator_replicas::upkeep`] deletes
//! expired items and old changes.
//!
//! ```text
//! balance     moves leaders to where they belong       reclaim     frees the disk space of deleted data
//! disk_pace   detects a slow disk                      catch_up    finds out whether the node has caught up
//! compression makes the engine compress its files
//! ```
//! Each file has a task that holds its own dependencies and runs until the node stops.

pub mod balance;
pub mod catch_up;
pub mod compression;
pub mod disk_pace;
pub mod events;
pub mod reclaim;
