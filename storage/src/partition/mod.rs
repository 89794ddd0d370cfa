//! The partition: a contiguous range of a table's key hashes, as a replicated state machine.
//!
//! A [`PartitionSpec`] describes a partition. Each node stores one for every replica that it has.
//! The leader's [`PartitionEvaluator`] turns requests into an [`entry`] of absolute puts and
//! deletes. For this, it reads the engine, and the [`overlay`] with the images in flight. On every
//! replica, the [`PartitionApplier`] writes committed entries to the engine, together with an
//! [`AppliedRecord`] of how far it has come. [`read`] uses the engine only.
//!
//! ```text
//!   request ──▶ evaluator ──▶ entry ──▶ (Raft) ──▶ applier ──▶ engine: items + changes + applied record
//!                  ▲  └─ overlay ◀── applied / refused           │    └──▶ read, checksum, snapshot
//!                  └──────────── old image ──────────────────────┘                    │
//!                                        another replica's applier ◀── install ◀──────┘
//! ```
//!
//! # Map
//! The folders are private, and their modules are re-exported here. In the order in which to read
//! them:
//! - `replica/`: [`spec`], [`record`], [`settings`] and the state of the [`archive`] are stored
//!   besides the items. [`generation`] lets readers detect replaced data. [`lifecycle`] starts and
//!   deletes a replica. The `lineage` lists each `split` that has led to the partition or ended it.
//!   A `division` replaces a split entry that is lost. Each `trigger` has a position.
//! - `write_path/`: [`entry`], [`overlay`], [`known`] (a cache), [`evaluator`] and [`applier`]
//!   carry out a write. Writes also maintain the [`expiry`] queue and the size of each item
//!   [`collection`]. A `split_entry` gives the hashes to two children.
//! - `changes/`: the [`change_log`] stores each [`change`] of an item, and a [`stream`] reads them.
//! - `feeds/`: a [`feed`] sends items to other [`regions`] and to global indexes. The receiver
//!   stores the progress of each [`source`]. A [`tombstone`] records a deletion.
//! - [`transactions`] has the locks of items, and the records that decide what becomes of them.
//! - [`calls`] records which calls of clients were applied, so that no retry is applied again.
//! - `snapshots/`: [`snapshot`] and [`install`] copy a whole partition to another replica.
//! - [`read`] serves reads, and [`mod@checksum`] compares replicas.
//! - `cursor` decodes records, and `stored_value` validates the value of any key of a partition.
//!
//! # Invariants
//! - Replicas that have applied the same entries contain the same bytes, including the applied
//!   record, because the result depends on the entries alone.
//! - The applied record is in the same batch as the data that it describes, and outside every range
//!   of items.
//! - No replica writes outside its own range, whatever an entry or a snapshot says (R19).
//!   Only a split entry also writes the first records of its children.
//! - Nothing here has a clock of its own, uses random numbers or starts a thread. Only the engine can
//!   block.

pub mod calls;
mod changes;
pub mod checksum;
mod cursor;
mod feeds;
pub mod read;
mod replica;
mod snapshots;
mod stored_value;
pub mod transactions;
mod write_path;

pub use changes::{change, change_log, stream};
pub use feeds::{feed, regions, source, tombstone};
pub use replica::{archive, generation, lifecycle, record, settings, spec};
#[doc(hidden)]
pub use replica::{
    split::{self, division, handover, lineage},
    trigger,
};
pub use snapshots::{install, snapshot};
#[doc(hidden)]
pub use write_path::split_entry;
pub use write_path::{applier, collection, entry, evaluator, expiry, known, overlay};

pub use applier::{PartitionApplier, Staged, write_entries};
pub use change::{ChangePosition, ItemChange};
pub use change_log::{ChangeLog, Changes, Trim};
pub use checksum::{PartitionChecksum, PartitionView, Summing, checksum};
pub use evaluator::{
    ArchiveStep, Closed, Merge, Merged, PartitionEvaluator, PartitionOutcome, PartitionRequest,
    Version, WriteAnswer, WriteError, WriteOutcome,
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
