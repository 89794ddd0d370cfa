//! Lists, describes and reads DynamoDB streams.
//!
//! To follow the changes of a table, use [`Client::follow`] instead, which sends these requests for
//! you.

use stator_model::Item;
use stator_model::api::{
    DescribeStream, DescribeStreamAnswer, EventName, GetRecords, GetShardIterator,
    GetShardIteratorAnswer, ListStreams, ListStreamsAnswer, Record, ShardIteratorType,
};

use super::{builder, decoded};
use crate::Client;
use crate::error::Result;

impl Client {
    /// Lists the streams that can be read.
    pub fn list_streams(&self) -> ListStreamsBuilder {
        ListStreamsBuilder::new(self, ListStreams::default())
    }

    /// Describes a stream and its shards.
    pub fn describe_stream(&self) -> DescribeStreamBuilder {
        DescribeStreamBuilder::new(self, DescribeStream::default())
    }

    /// Returns an iterator for a shard.
    pub fn get_shard_iterator(&self) -> GetShardIteratorBuilder {
        GetShardIteratorBuilder::new(self, GetShardIterator::default())
    }

    /// Reads the next changes of a shard.
    pub fn get_records(&self) -> GetRecordsBuilder {
        GetRecordsBuilder::new(self, GetRecords::default())
    }
}

/// A change of an item in a stream.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct ItemChange {
    /// The unique id of the change, which stays the same when the change is read again.
    pub event_id: String,
    /// The kind of change.
    pub event_name: EventName,
    /// The approximate time, in milliseconds since the Unix epoch.
    pub created_ms: u64,
    /// The item's primary key.
    pub keys: Item,
    /// The item before the change, if the stream view includes it.
    pub old_image: Option<Item>,
    /// The item after the change, if the stream view includes it.
    pub new_image: Option<Item>,
    /// The position in the shard. It grows with each change, also when compared as text.
    pub sequence_number: String,
    /// Whether the database deleted the item because its time to live expired.
    pub by_expiry: bool,
    /// The region whose version lost, if two regions wrote the item concurrently. The old image is
    /// then the version that lost, and the new image the one that stays. Only streams with the view
    /// [`StreamView::ImagesAndConflicts`](crate::StreamView) contain such records.
    pub lost_region: Option<String>,
}

impl ItemChange {
    pub(crate) fn of(record: Record) -> Result<Self> {
        Ok(Self {
            event_id: record.event_id,
            event_name: record.event_name,
            created_ms: record.created_ms,
            keys: record.keys.decode()?,
            old_image: decoded(record.old_image)?,
            new_image: decoded(record.new_image)?,
            sequence_number: record.sequence_number,
            by_expiry: record.by_expiry,
            lost_region: record.lost_region,
        })
    }
}

/// The answer of GetRecords.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct Records {
    /// The changes, in order. An empty list does not mean that the shard has ended.
    pub records: Vec<ItemChange>,
    /// The iterator with which to continue. `None` at the end of the shard.
    pub next_shard_iterator: Option<String>,
}

builder! {
    /// Lists the streams that can be read, ordered by table name.
    ListStreamsBuilder of ListStreams
}

impl ListStreamsBuilder {
    /// Lists only the streams of this table.
    pub fn table_name(mut self, name: impl Into<String>) -> Self {
        self.request.table_name = Some(name.into());
        self
    }

    /// Sets the maximum number of streams, from 1 to 100. The default is 100.
    pub fn limit(mut self, streams: u32) -> Self {
        self.request.limit = Some(streams);
        self
    }

    /// Starts after this stream: the `last_evaluated_stream_arn` of the previous page.
    pub fn exclusive_start_stream_arn(mut self, arn: impl Into<String>) -> Self {
        self.request.exclusive_start_stream_arn = Some(arn.into());
        self
    }

    /// Sends the request.
    ///
    /// # Errors
    /// `ValidationException` if the limit is out of range.
    pub async fn send(self) -> Result<ListStreamsAnswer> {
        self.client.call(self.request, self.settings).await
    }
}

builder! {
    /// Describes a stream and its shards. There is one shard for each partition of the table.
    DescribeStreamBuilder of DescribeStream
}

impl DescribeStreamBuilder {
    /// Sets the stream: the ARN from ListStreams or from
    /// [`TableDescription::latest_stream`](stator_model::schema::TableDescription).
    pub fn stream_arn(mut self, arn: impl Into<String>) -> Self {
        self.request.stream_arn = arn.into();
        self
    }

    /// Sets the maximum number of shards, from 1 to 100. The default is 100.
    pub fn limit(mut self, shards: u32) -> Self {
        self.request.limit = Some(shards);
        self
    }

    /// Starts after this shard: the `last_evaluated_shard_id` of the previous page.
    pub fn exclusive_start_shard_id(mut self, id: impl Into<String>) -> Self {
        self.request.exclusive_start_shard_id = Some(id.into());
        self
    }

    /// Sends the request.
    ///
    /// # Errors
    /// `ResourceNotFoundException` if the stream does not exist.
    pub async fn send(self) -> Result<DescribeStreamAnswer> {
        self.client.call(self.request, self.settings).await
    }
}

builder! {
    /// Returns an iterator for a shard, by default at the oldest available change.
    GetShardIteratorBuilder of GetShardIterator
}

impl GetShardIteratorBuilder {
    /// Sets the stream.
    pub fn stream_arn(mut self, arn: impl Into<String>) -> Self {
        self.request.stream_arn = arn.into();
        self
    }

    /// Sets the shard.
    pub fn shard_id(mut self, id: impl Into<String>) -> Self {
        self.request.shard_id = id.into();
        self
    }

    /// Sets where in the shard the iterator starts.
    pub fn shard_iterator_type(mut self, kind: ShardIteratorType) -> Self {
        self.request.shard_iterator_type = kind;
        self
    }

    /// Sets the sequence number at or after which to start, if the iterator type needs one.
    pub fn sequence_number(mut self, number: impl Into<String>) -> Self {
        self.request.sequence_number = Some(number.into());
        self
    }

    /// Sends the request.
    ///
    /// # Errors
    /// `ResourceNotFoundException` if the stream or shard does not exist,
    /// `TrimmedDataAccessException` if the change was deleted.
    pub async fn send(self) -> Result<GetShardIteratorAnswer> {
        self.client.call(self.request, self.settings).await
    }
}

builder! {
    /// Reads the next changes of a shard.
    GetRecordsBuilder of GetRecords
}

impl GetRecordsBuilder {
    /// Sets the iterator: from GetShardIterator, or the last answer's `next_shard_iterator`.
    pub fn shard_iterator(mut self, iterator: impl Into<String>) -> Self {
        self.request.shard_iterator = iterator.into();
        self
    }

    /// Sets the maximum number of changes, from 1 to 1,000. The default is 1,000.
    pub fn limit(mut self, changes: u32) -> Self {
        self.request.limit = Some(changes);
        self
    }

    /// Sends the request.
    ///
    /// # Errors
    /// `ExpiredIteratorException` if the iterator is older than 15 minutes,
    /// `TrimmedDataAccessException` if the changes were deleted.
    pub async fn send(self) -> Result<Records> {
        let answer = self.client.call(self.request, self.settings).await?;
        let records = answer.records.into_iter().map(ItemChange::of);
        Ok(Records {
            records: records.collect::<Result<_>>()?,
            next_shard_iterator: answer.next_shard_iterator,
        })
    }
}
