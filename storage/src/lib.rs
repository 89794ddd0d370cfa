//! The storage of a node: the shared [`log`], the [`engine`] under the state machines, the
//! [`key`]space, and the [`partition`] state machine, which evaluates, applies and reads.
//!
//! The log makes writes durable: an entry is acknowledged once a quorum has synced it. The engine
//! follows without syncing. After a crash, the log is replayed from the applied index that the
//! engine contains. Data and applied index are written in one atomic batch, so the engine always
//! contains a prefix of the entries.
//!
//! All IO uses two traits, [`disk::Disk`] and [`engine::Engine`]. The crate starts no threads
//! except for the two of the log and those of an engine, and reads a clock only to pace them.
//!
//! # Vocabulary
//! The leader of a partition evaluates a *request* to a *write set* of absolute puts and deletes.
//! The write sets of one turn form an *entry*, which Raft replicates. Every replica applies the
//! entry without evaluating it again. The client gets the *outcome*.

mod clock;
#[doc(hidden)]
pub mod compression;
pub mod configuration;
pub mod disk;
pub mod engine;
pub mod error;
pub mod item;
pub mod key;
pub mod log;
pub mod machine;
#[doc(hidden)]
pub mod mutation;
#[doc(hidden)]
pub mod pacer;
pub mod partition;

pub use error::{Error, Result};
