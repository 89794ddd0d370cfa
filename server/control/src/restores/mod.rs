//! Creates tables from backups and from points in time. The leaders of the new partitions load the
//! items (`stator_replicas::archive`).
//!
//! `operations` starts a restore from this cluster, and `stored` from another one. `last_settings`
//! replaces the settings of the backup by newer ones. The record is
//! [`crate::jobs::records::restore`].

mod last_settings;
mod operations;
mod plan;
mod run;
mod stored;

pub use self::run::RestoreJob;
