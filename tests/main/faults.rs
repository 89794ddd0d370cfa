//! External faults of a node: full disks, and damaged or foreign data.

pub(crate) mod full_disk;
mod full_nodes;
mod paused;
mod refusals;
