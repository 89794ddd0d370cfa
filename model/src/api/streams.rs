//! Streams: the changes of a table.
//!
//! A stream has a shard for each partition of its table. To read a stream, request the shards with
//! [`DescribeStream`] and an iterator for each shard with [`GetShardIterator`]. Then call
//! [`GetRecords`] repeatedly, each time with the iterator of the previous answer.

use crate::codec::EncodedItem;
use crate::schema::{KeySchema, StreamView};

/// Lists the readable streams, ordered by table name. A disabled stream is still listed for one
/// day.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ListStreams {
    /// List only the streams of this table.
    pub table_name: Option<String>,
    /// The maximum number of streams to return. Defaults to 100.
    pub limit: Option<u32>,
    /// Where to continue: the `last_evaluated_stream_arn` of the previous page.
    pub exclusive_start_stream_arn: Option<String>,
}

/// The answer of ListStreams.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ListStreamsAnswer {
    /// The streams on this page.
    pub streams: Vec<StreamSummary>,
    /// Where the next page starts. `None` after the last page.
    pub last_evaluated_stream_arn: Option<String>,
}

/// One stream in the answer of ListStreams.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamSummary {
    /// The ARN that identifies the stream in requests.
    pub stream_arn: String,
    /// The table's name.
    pub table_name: String,
    /// The time when the stream was enabled, which distinguishes the table's streams.
    pub stream_label: String,
}

/// Describes a stream and its shards.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DescribeStream {
    /// The ARN of the stream to describe.
    pub stream_arn: String,
    /// The maximum number of shards to return. Defaults to 100.
    pub limit: Option<u32>,
    /// Where to continue: the `last_evaluated_shard_id` of the previous page.
    pub exclusive_start_shard_id: Option<String>,
}

/// The answer of DescribeStream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DescribeStreamAnswer {
    /// The stream's description, with one page of its shards.
    pub stream: StreamDescription,
}

/// The description of a stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamDescription {
    /// The ARN that identifies the stream in requests.
    pub stream_arn: String,
    /// The time when the stream was enabled, which distinguishes the table's streams.
    pub stream_label: String,
    /// Whether the stream is enabled.
    pub status: StreamStatus,
    /// Whether the stream's records contain the old item, the new item, both, or only the key.
    pub view: StreamView,
    /// When the stream was enabled, in milliseconds since the Unix epoch.
    pub created_ms: u64,
    /// The table's name.
    pub table_name: String,
    /// The table's primary key.
    pub key_schema: KeySchema,
    /// One page of the stream's shards.
    pub shards: Vec<Shard>,
    /// Where the next page of shards starts. `None` after the last page.
    pub last_evaluated_shard_id: Option<String>,
}

/// The status of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum StreamStatus {
    /// The stream is being enabled.
    Enabling,
    /// The stream records the table's changes.
    Enabled,
    /// The stream is being disabled.
    Disabling,
    /// Disabled. Its records can still be read for a day.
    Disabled,
}

impl StreamStatus {
    /// DynamoDB's name for the status.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Enabling => "ENABLING",
            Self::Enabled => "ENABLED",
            Self::Disabling => "DISABLING",
            Self::Disabled => "DISABLED",
        }
    }
}

/// A part of a stream: the changes of one partition, in order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Shard {
    /// The shard's id within the stream.
    pub shard_id: String,
    /// The shard with earlier changes of the same items, if any. Read it first.
    pub parent_shard_id: Option<String>,
    /// The lowest possible sequence number in the shard.
    pub starting_sequence_number: Option<String>,
    /// The highest possible sequence number. `None` while the shard can receive records.
    pub ending_sequence_number: Option<String>,
}

/// Where to start in a shard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum ShardIteratorType {
    /// At the oldest available record.
    #[default]
    TrimHorizon,
    /// After the newest record.
    Latest,
    /// Start at the record with the request's `sequence_number`.
    AtSequenceNumber,
    /// Start after the record with the request's `sequence_number`.
    AfterSequenceNumber,
}

impl ShardIteratorType {
    /// All variants.
    pub const ALL: [Self; 4] =
        [Self::TrimHorizon, Self::Latest, Self::AtSequenceNumber, Self::AfterSequenceNumber];

    /// DynamoDB's name for the type.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::TrimHorizon => "TRIM_HORIZON",
            Self::Latest => "LATEST",
            Self::AtSequenceNumber => "AT_SEQUENCE_NUMBER",
            Self::AfterSequenceNumber => "AFTER_SEQUENCE_NUMBER",
        }
    }

    /// Whether a request with this iterator type must include a sequence number.
    #[must_use]
    pub const fn needs_sequence_number(self) -> bool {
        matches!(self, Self::AtSequenceNumber | Self::AfterSequenceNumber)
    }
}

/// Returns an iterator for a shard.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GetShardIterator {
    /// The ARN of the stream to read.
    pub stream_arn: String,
    /// The id of the shard to read, from DescribeStream.
    pub shard_id: String,
    /// Where in the shard to start reading.
    pub shard_iterator_type: ShardIteratorType,
    /// The sequence number at or after which to start, if the type needs one.
    pub sequence_number: Option<String>,
}

/// The answer of GetShardIterator.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GetShardIteratorAnswer {
    /// The iterator, which is valid for 15 minutes.
    pub shard_iterator: String,
}

/// Reads the next changes of a shard.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GetRecords {
    /// The position to read from, as returned by GetShardIterator or the previous GetRecords.
    pub shard_iterator: String,
    /// The maximum number of records, from 1 to 1,000. `None` is 1,000.
    pub limit: Option<u32>,
}

/// The answer of GetRecords: up to 1,000 records of about 1 MB in total. It may be empty although
/// later records follow.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GetRecordsAnswer {
    /// The records, in order.
    pub records: Vec<Record>,
    /// The iterator with which to continue. `None` at the end of the shard.
    pub next_shard_iterator: Option<String>,
}

/// Where to start to watch a table.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum WatchFrom {
    /// Return the existing items first, then the changes.
    #[default]
    Items,
    /// At the oldest available change.
    Oldest,
    /// Return only changes made after the watch starts.
    Now,
}

/// Returns the next items and changes of a table, from all shards of its stream.
///
/// Send it repeatedly, each time with the `place` token of the previous answer. If existing items
/// are requested, they come first, followed by all changes since the start. So changes that were
/// made while the items were read may already be in the items.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Watch {
    /// The name of the table to watch. The table must have a stream.
    pub table_name: String,
    /// Where to start, if `place` is `None`.
    pub from: WatchFrom,
    /// Where to continue: the `place` token of the previous answer.
    pub place: Option<String>,
}

/// The answer of Watch. It may be empty although later changes follow.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WatchAnswer {
    /// The next existing items of the table, if the watch started with `WatchFrom::Items`.
    pub items: Vec<EncodedItem>,
    /// The next changes. Changes to the same item are in the order in which they were made.
    pub records: Vec<Record>,
    /// Where to continue. `None` at the end of the stream.
    pub place: Option<String>,
    /// Whether all items that existed at the start have been returned.
    pub has_all_items: bool,
    /// Whether the watch has caught up. If true, the caller should pause before the next request.
    pub is_all: bool,
}

/// The kind of change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum EventName {
    /// The item was created.
    Insert,
    /// The item was updated.
    Modify,
    /// The item was deleted.
    Remove,
    /// The item did not change: the version of another region lost a conflict. Only streams whose
    /// view includes conflicts have such records.
    Conflict,
}

impl EventName {
    /// DynamoDB's name for the event.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Insert => "INSERT",
            Self::Modify => "MODIFY",
            Self::Remove => "REMOVE",
            Self::Conflict => "CONFLICT",
        }
    }
}

/// A change of an item.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// The unique id of the record.
    pub event_id: String,
    /// The kind of change.
    pub event_name: EventName,
    /// The approximate time of the change, in milliseconds since the Unix epoch.
    pub created_ms: u64,
    /// The item's primary key.
    pub keys: EncodedItem,
    /// The item before the change, if the stream view includes it.
    pub old_image: Option<EncodedItem>,
    /// The item after the change, if the stream view includes it.
    pub new_image: Option<EncodedItem>,
    /// The position in the shard, which grows with each record.
    pub sequence_number: String,
    /// The size of keys and images, in bytes.
    pub size_bytes: u64,
    /// Whether the item was deleted because it expired.
    pub by_expiry: bool,
    /// The region whose version lost, if two regions wrote the item concurrently. The old image is
    /// then the version that lost, and the new image the one that stays.
    pub lost_region: Option<String>,
}
