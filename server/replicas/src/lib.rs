//! Runs the replicas of a node: drives their Raft groups, applies committed entries, moves
//! snapshots, and does the background work of leaders. It reaches the network and the async runtime
//! only through traits.
//!
//! Each loop is a [`Component`]. Its step function receives events and the current time, does the
//! work that is due, and returns the time of its next run. A node gives each loop a thread, and
//! lets other threads run its small steps. The simulator runs the steps of all nodes on one thread,
//! in virtual time, and interleaves them with crashes and faults. Work that mostly waits is an
//! async task, which gets its timers and threads from an [`Executor`](runtime::Executor).
//!
//! ```text
//!  requests, messages ─▶ HostLoop ─▶ entries, snapshots ─▶ ApplyLoop ─▶ engine ─▶ FlushLoop ─▶ the hosts truncate their logs
//!                          │  ▲                               │
//!                          ▼  │ synced                        └─ received snapshots: snapshots::files
//!                          log
//! ```
//!
//! - [`host`]: runs the Raft groups. It never waits for the log, the engine or a peer.
//! - [`applier`]: applies committed entries and installs snapshots (R11). It also recovers a failed
//!   engine.
//! - [`flusher`]: flushes the engine, and reports to the hosts which log entries they can truncate.
//! - [`inventory`]: finds the replicas when a node starts. [`lifecycle`]: creates, starts and
//!   removes them.
//! - [`registry`]: where requests and tasks find replicas. [`comparison`], [`views`]: the
//!   comparison of replicas between nodes.
//! - [`catalog_changes`]: the records of the catalog that were written last.
//! - [`disk_space`]: refuses writes before the disk is full. [`damage`]: decides what a node does
//!   with a damaged engine file.
//! - [`reads`]: checks leases around a read.
//! - [`transactions`]: coordinates transactions, and makes requests wait for locks.
//! - [`calls`]: recognizes the retries of writes.
//! - [`snapshots`]: sends, receives and installs snapshots. [`bulk`]: gives such work a low
//!   priority.
//! - [`feeds`]: fills global indexes and other regions. [`upkeep`]: deletes expired items, old
//!   changes and tombstones.
//! - [`archive`]: uploads partitions to the backup store, and restores them.
//! - `triggers`: delivers changes to functions and other receivers, each as a `stream_record`.
//! - `splits`: splits the partitions that this node leads. `load`: measures their use.
//! - `vectors`: searches the replicas of vector indexes, and builds their graphs.
//! - `supervisor`: starts and stops the background work of leaders. `work`: the facts that all
//!   background work reports.
//! - [`wiring`]: connects the loops. [`runtime`]: runs the tasks.
//! - [`mailbox`], [`clock`], [`component`], [`between_writes`]: drive the loops. [`recorder`]:
//!   reports what the loops do, for metrics and tests.
//!
//! # Why the loops cannot deadlock
//! Whatever can fill up is emptied by a loop that does not depend on the loops waiting for it:
//!
//! | what can be full | emptied by | which needs |
//! |---|---|---|
//! | a host's mailbox | the host | nothing: it never waits. Requests are refused while the mailbox is full |
//! | the host's queue for the log | the log's writer | free segments |
//! | the log | the host, by truncations, resets and tombstones, which are written before queued entries | engine flushes, or a snapshot |
//! | the applier's mailbox (the hosts limit its bytes) | the applier | the engine |
//! | the engine's buffers | the engine's threads, and the flusher | free disk space |
//! | a failed engine | the applier; the flusher wakes it if there are no entries to apply | free disk space, and a readable log |
//! | snapshot files | the flusher, after the engine has flushed their data, or after a timeout | the engine, or time |
//! | the disk | compactions, and reopening the engine: the reserve and the spare file keep space for them. Otherwise, the operator | none of the above |

#![allow(missing_docs, reason = "most of its names say it all")]

pub mod applier;
pub mod archive;
pub mod between_writes;
pub mod bulk;
pub mod calls;
pub mod catalog_changes;
pub mod clock;
pub mod comparison;
pub mod component;
pub mod damage;
mod deferred;
pub mod disk_space;
pub mod feeds;
pub mod flusher;
pub mod host;
pub mod inventory;
pub mod lifecycle;
#[doc(hidden)]
pub mod load;
pub mod mailbox;
pub mod reads;
pub mod recorder;
pub mod registry;
pub mod runtime;
#[cfg(test)]
mod scripted_engine;
pub mod snapshots;
#[doc(hidden)]
pub mod splits;
#[doc(hidden)]
pub mod stream_record;
#[doc(hidden)]
pub mod supervisor;
pub mod transactions;
#[doc(hidden)]
pub mod triggers;
pub mod upkeep;
#[doc(hidden)]
pub mod vectors;
pub mod views;
pub mod wiring;
#[doc(hidden)]
pub mod work;
mod write_times;

pub use applier::{ApplyEvent, ApplyLoop, ApplyMailbox};
pub use clock::{Clock, Now};
pub use component::{Component, Fatal, FatalOnPanic};
pub use flusher::{EngineLosses, FlushLoop};
pub use host::{Claim, HostEvent, HostLoop, HostMailbox, Token};
pub use recorder::{Recorder, SnapshotStep};
pub use registry::{Replica, Replicas};
pub use wiring::Resources;
pub use write_times::WriteTimes;
