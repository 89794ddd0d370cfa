//! Brings the data of older versions to the oldest format with which a node runs, the *floor*.
//!
//! No other module asks about a format below the floor. Old items, records and backups are not
//! rewritten. A field that an old record lacks has a default in its decoder. A form that needs a
//! conversion has a module `upgrade` in the lowest crate that reads it.
//!
//! 1. At its start, a node raises its [`directory`]. In a cluster, it first waits until all members
//!    have this program, because an older one could misread what this one writes (R91).
//! 2. The leader of the catalog raises the cluster's record ([`cluster`]). No node serves before that.
//!
//! `membership::format` takes the cluster from the floor to the newest format.
//!
//! | other module | its part |
//! |---|---|
//! | `proto/src/policy/upgrade.rs` | converts the policies of keys |
//! | `storage/src/engine/fjall/upgrade.rs` | converts the engine's options |
//! | `cli/src/dump/progress/upgrade.rs` | converts the progress of dumps |
//! | `server/base/src/dir/upgrade.rs` | records how far a directory has been raised |
//! | `server/src/node/upgrade.rs` | runs step 1 while a node starts |
//! | `server/problems/src/finders/upgrade.rs` | explains in the status why the format is not the newest |

pub mod cluster;
pub mod directory;
pub(crate) mod job_lines;
