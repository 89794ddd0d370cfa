//! Creates tables from backups and from points in time. The leaders of the new partitions load the
//! items (`stator_replicas::archive`).
//!
//! `operations` starts a restore from this cluster, and `stored` from another one. The record is
//! [`crate::jobs::records::restore`].

mod operations;
mod plan;
mod run;
mod stored;

pub use self::run::RestoreJob;
