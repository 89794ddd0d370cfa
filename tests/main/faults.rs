//! External faults of a node: full disks, and damaged or foreign data.

mod boots;
mod directory;
pub(crate) mod full_disk;
mod full_nodes;
mod late_writes;
mod paused;
mod refusals;
mod unread_log;
