//! Replication of a partition's items to other regions and to global indexes.

pub mod feed;
pub mod regions;
pub mod source;
pub mod tombstone;
