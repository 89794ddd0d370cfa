//! The partition: a contiguous range of a table's key hashes, as a replicated state machine.
//!
//! A [`PartitionSpec`] describes a partition. Each node stores one for every replica that it has. The leader's
//! [`PartitionEvaluator`] turns requests into an [`entry`] of absolute puts and deletes. For this, it reads the engine,
//! and the [`overlay`] with the images in flight. On every replica, the [`PartitionApplier`] writes committed entries
//! to the engine, together with an [`AppliedRecord`] of how far it has come. [`read`] uses the engine only.
//!
//! ```text
//!   request ──▶ evaluator ──▶ entry ──▶ (Raft) ──▶ applier ──▶ engine: items + changes + applied record
//!                  ▲  └─ overlay ◀── applied / refused           │    └──▶ read, checksum, snapshot
//!                  └──────────── old image ──────────────────────┘                    │
//!                                        another replica's applier ◀── install ◀──────┘
//! ```
//!
//! The modules, in the order in which to read them:
//! - [`spec`] and [`record`]: what is stored besides the items.
//! - [`entry`], [`overlay`], [`known`], [`evaluator`] and [`applier`]: the path of a write.
//! - [`settings`], [`change`], [`change_log`] and [`stream`]: changes for those who follow them.
//! - [`expiry`]: items that are deleted at a certain time.
//! - [`regions`], [`feed`], [`source`] and [`tombstone`]: the same table in several clusters.
//! - [`read`] serves reads.
//! - [`snapshot`] and [`install`]: the transfer of a whole partition.
//! - [`lifecycle`]: the start and the deletion of a replica.
//! - [`mod@checksum`]: the comparison of replicas.
//!
//! # Invariants
//! - Replicas that have applied the same entries contain the same bytes, including the applied record, because the
//!   result depends on the entries alone.
//! - The applied record is in the same batch as the data that it describes, and outside every range of items.
//! - No replica writes outside its own range, whatever an entry or a snapshot says (R19).
//! - Nothing here reads a clock, uses random numbers or starts a thread. Only the engine can block.

pub mod applier;
pub mod change;
pub mod change_log;
pub mod checksum;
pub mod collection;
mod cursor;
pub mod entry;
pub mod evaluator;
pub mod expiry;
pub mod feed;
pub mod generation;
pub mod install;
mod kept;
pub mod known;
pub mod lifecycle;
pub mod overlay;
pub mod read;
pub mod record;
pub mod regions;
pub mod settings;
pub mod snapshot;
pub mod source;
pub mod spec;
pub mod stream;
pub mod tombstone;

pub use applier::{PartitionApplier, Staged, write_entries};
pub use change::{ChangePosition, ItemChange};
pub use change_log::{ChangeLog, Changes, Trim};
pub use checksum::{PartitionChecksum, PartitionView, Summing, checksum};
pub use evaluator::{
    Merge, Merged, PartitionEvaluator, PartitionOutcome, PartitionRequest, Version, WriteAnswer,
    WriteError, WriteOutcome,
};
pub use expiry::Due;
pub use feed::{Delivery, Feed, FeedPlace, Follower};
pub use generation::DataGeneration;
pub use known::KnownItems;
pub use lifecycle::{Deletion, discard, initialise, initialise_all};
pub use read::{ReadError, Stop, fill_query, get, query, scan};
pub use record::{AppliedRecord, Counters, ReplicaState};
pub use regions::{OtherRegion, Regions};
pub use settings::{Expiry, Settings, Stream, TableIndex, TableSettings, TableStream};
pub use snapshot::{SnapshotHeader, SnapshotPosition, SnapshotReader, SnapshotWriter};
pub use source::{Heard, Source, SourceName, Sources};
pub use spec::{Member, PartitionSpec};
pub use stream::StreamShard;

#[cfg(test)]
mod golden;
#[cfg(test)]
mod testing;
