//! The pages of the console. `problems`, `hot_keys` and `partitions` are parts of several.

pub(super) mod backups;
pub(super) mod changes;
pub(super) mod cluster;
mod hot_keys;
pub(super) mod item;
pub(super) mod items;
mod partitions;
mod problems;
pub(super) mod sql;
pub(super) mod table;
pub(super) mod tables;
