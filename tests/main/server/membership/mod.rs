//! Creating, joining and stopping nodes, and how they identify each other.

mod accepted_loss;
mod backup_formats;
mod founding;
pub(crate) mod healing;
mod item_sizes;
pub(crate) mod joining;
mod lost_disks;
pub(crate) mod peers;
pub(crate) mod restored;
mod reused_address;
mod shutdown;
pub(crate) mod stale;
