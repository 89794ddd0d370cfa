//! The typed API: a request type and an answer type for each operation.
//!
//! A request contains what the caller wrote: names, expression texts and values. It is checked in two steps. The method `validate` checks
//! what does not depend on the table (see [`validate`]). The method `prepare` checks the request against the table's key schema and returns
//! an executable form, such as [`crate::write::PreparedWrite`]. Calls over the network and within a process take the same two steps.
//!
//! Items are [`EncodedItem`](crate::EncodedItem)s: bytes that a node stores and returns without decoding them.

mod batches;
mod capacity;
pub mod expiry;
mod items;
mod reads;
pub mod regions;
pub mod streams;
mod tables;
pub mod validate;

pub use validate::{check_copies, check_global_indexes, refuse_useless_placeholders};

use std::collections::BTreeMap;

use crate::error::Result;
use crate::stream::table_name_in;
use crate::value::AttributeValue;

pub use batches::{
    BatchGetItem, BatchGetItemAnswer, BatchWriteItem, BatchWriteItemAnswer, KeysAndAttributes,
    WriteRequest,
};
pub use capacity::{ConsumedCapacity, ReturnConsumedCapacity};
pub use expiry::{
    DescribeTimeToLive, DescribeTimeToLiveAnswer, TimeToLiveStatus, UpdateTimeToLive,
    UpdateTimeToLiveAnswer,
};
pub use items::{
    DeleteItem, DeleteItemAnswer, GetItem, GetItemAnswer, ItemCollectionMetrics, PutItem,
    PutItemAnswer, ReturnValues, UpdateItem, UpdateItemAnswer,
};
pub use reads::{Query, QueryAnswer, Scan, ScanAnswer, Segment, Select};
pub use regions::{ItemVersion, MergeItems, MergeItemsAnswer, ReplicaUpdate, SourceState};
pub use streams::{
    DescribeStream, DescribeStreamAnswer, EventName, GetRecords, GetRecordsAnswer,
    GetShardIterator, GetShardIteratorAnswer, ListStreams, ListStreamsAnswer, Record, Shard,
    ShardIteratorType, StreamDescription, StreamStatus, StreamSummary, Watch, WatchAnswer,
    WatchFrom,
};
pub use tables::{
    CreateTable, CreateTableAnswer, CreateTableWithCopies, DeleteTable, DeleteTableAnswer,
    DescribeTable, DescribeTableAnswer, GlobalIndexUpdate, ListTables, ListTablesAnswer,
    StreamSwitch, UpdateTable, UpdateTableAnswer,
};

/// The attribute names that `#name` placeholders stand for. The keys include the `#`.
pub type Names = BTreeMap<String, String>;
/// The values that `:value` placeholders stand for. The keys include the `:`.
pub type Values = BTreeMap<String, AttributeValue>;

/// A request type, together with its answer type.
pub trait Operation: Into<Request> + Send + 'static {
    /// The answer's type.
    type Answer: Send + 'static;
    /// Extracts this operation's answer. `None` if the answer belongs to another operation.
    fn answer(answer: Answer) -> Option<Self::Answer>;
}

macro_rules! operations {
    ($($(#[$doc:meta])* $name:ident => $answer:ident,)*) => {
        /// A request of any operation.
        #[derive(Clone, Debug, PartialEq)]
        #[non_exhaustive]
        pub enum Request { $($(#[$doc])* $name($name),)* }

        /// An answer of any operation.
        #[derive(Clone, Debug, PartialEq)]
        #[non_exhaustive]
        pub enum Answer { $($(#[$doc])* $name($answer),)* }

        impl Request {
            /// The operation's name, as DynamoDB spells it.
            #[must_use]
            pub const fn operation(&self) -> &'static str {
                match self { $(Self::$name(_) => stringify!($name),)* }
            }

            /// Checks everything that does not depend on the table's key schema.
            ///
            /// # Errors
            /// `ValidationException` with DynamoDB's text.
            pub fn validate(&self) -> Result<()> {
                match self { $(Self::$name(request) => request.validate(),)* }
            }
        }

        $(
            impl From<$name> for Request {
                fn from(request: $name) -> Self { Self::$name(request) }
            }
            impl Operation for $name {
                type Answer = $answer;
                fn answer(answer: Answer) -> Option<$answer> {
                    if let Answer::$name(answer) = answer { Some(answer) } else { None }
                }
            }
        )*
    };
}

operations! {
    /// Creates a table.
    CreateTable => CreateTableAnswer,
    /// Describes a table.
    DescribeTable => DescribeTableAnswer,
    /// Lists the names of tables.
    ListTables => ListTablesAnswer,
    /// Changes the settings of a table.
    UpdateTable => UpdateTableAnswer,
    /// Deletes a table and its items.
    DeleteTable => DeleteTableAnswer,
    /// Puts an item, which replaces the item with the same key.
    PutItem => PutItemAnswer,
    /// Reads an item.
    GetItem => GetItemAnswer,
    /// Updates attributes of an item, or creates it.
    UpdateItem => UpdateItemAnswer,
    /// Deletes an item.
    DeleteItem => DeleteItemAnswer,
    /// Reads the items with one partition key, ordered by sort key.
    Query => QueryAnswer,
    /// Reads the items of a table.
    Scan => ScanAnswer,
    /// Reads up to 100 items by key.
    BatchGetItem => BatchGetItemAnswer,
    /// Puts and deletes up to 25 items.
    BatchWriteItem => BatchWriteItemAnswer,
    /// Lists streams.
    ListStreams => ListStreamsAnswer,
    /// Describes a stream and its shards.
    DescribeStream => DescribeStreamAnswer,
    /// Returns an iterator for a shard.
    GetShardIterator => GetShardIteratorAnswer,
    /// Reads the next changes of a shard.
    GetRecords => GetRecordsAnswer,
    /// Enables or disables the expiry of items.
    UpdateTimeToLive => UpdateTimeToLiveAnswer,
    /// Describes the expiry settings of a table.
    DescribeTimeToLive => DescribeTimeToLiveAnswer,
    /// Replicates the writes of another region to a partition. Not for clients.
    MergeItems => MergeItemsAnswer,
    /// Returns the next items and changes of a table.
    Watch => WatchAnswer,
    /// Creates a table with its own number of copies.
    CreateTableWithCopies => CreateTableAnswer,
}

impl Request {
    /// Returns the name of the table that the request is for. A batch returns its first table, and a request without a table returns an empty string.
    #[must_use]
    pub fn table_name(&self) -> &str {
        match self {
            Self::CreateTable(request) => &request.table_name,
            Self::DescribeTable(request) => &request.table_name,
            Self::ListTables(_) => "",
            Self::UpdateTable(request) => &request.table_name,
            Self::DeleteTable(request) => &request.table_name,
            Self::PutItem(request) => &request.table_name,
            Self::GetItem(request) => &request.table_name,
            Self::UpdateItem(request) => &request.table_name,
            Self::DeleteItem(request) => &request.table_name,
            Self::Query(request) => &request.table_name,
            Self::Scan(request) => &request.table_name,
            Self::BatchGetItem(request) => {
                request.request_items.keys().next().map_or("", String::as_str)
            }
            Self::BatchWriteItem(request) => {
                request.request_items.keys().next().map_or("", String::as_str)
            }
            Self::ListStreams(request) => request.table_name.as_deref().unwrap_or_default(),
            Self::DescribeStream(request) => table_name_in(&request.stream_arn),
            Self::GetShardIterator(request) => table_name_in(&request.stream_arn),
            Self::GetRecords(request) => table_name_in(&request.shard_iterator),
            Self::UpdateTimeToLive(request) => &request.table_name,
            Self::DescribeTimeToLive(request) => &request.table_name,
            Self::MergeItems(request) => &request.table_name,
            Self::Watch(request) => &request.table_name,
            Self::CreateTableWithCopies(request) => &request.table.table_name,
        }
    }
}
