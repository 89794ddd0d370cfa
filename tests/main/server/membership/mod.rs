//! Creating, joining and stopping nodes, and how they identify each other.

mod accepted_loss;
mod backup_formats;
mod founding;
mod healing;
pub(crate) mod joining;
mod lost_disks;
pub(crate) mod peers;
mod restored;
mod reused_address;
mod shutdown;
mod stale;
