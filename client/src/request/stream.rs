//! Lists, describes and reads DynamoDB streams.
//!
//! To follow the changes of a table, use [`Client::follow`] instead, which sends these requests for
//! you.

use stator_model::Item;
use stator_model::api::{EventName, GetRecords, Record, ShardIteratorType};

use super::{builder, decoded, operations};
use crate::Client;
use crate::error::Result;

operations! {
    /// Lists the streams that can be read, ordered by table name.
    ///
    /// # Errors
    /// `ValidationException` if the limit is out of range.
    fn list_streams() -> ListStreamsBuilder of ListStreams {
        /// Lists only the streams of this table.
        table_name: impl Into<String> => String,
        /// Sets the maximum number of streams, from 1 to 100. The default is 100.
        limit: u32,
        /// Starts after this stream: the `last_evaluated_stream_arn` of the previous page.
        exclusive_start_stream_arn: impl Into<String> => String,
    }
    /// Describes a stream and its shards. There is one shard for each partition of the table.
    ///
    /// # Errors
    /// `ResourceNotFoundException` if the stream does not exist.
    fn describe_stream() -> DescribeStreamBuilder of DescribeStream {
        /// Sets the stream: the ARN from ListStreams or from
        /// [`TableDescription::latest_stream`](stator_model::schema::TableDescription).
        stream_arn: impl Into<String> => String,
        /// Sets the maximum number of shards, from 1 to 100. The default is 100.
        limit: u32,
        /// Starts after this shard: the `last_evaluated_shard_id` of the previous page.
        exclusive_start_shard_id: impl Into<String> => String,
    }
    /// Returns an iterator for a shard, by default at the oldest available change.
    ///
    /// # Errors
    /// `ResourceNotFoundException` if the stream or shard does not exist,
    /// `TrimmedDataAccessException` if the change was deleted.
    fn get_shard_iterator() -> GetShardIteratorBuilder of GetShardIterator {
        /// Sets the stream.
        stream_arn: impl Into<String> => String,
        /// Sets the shard.
        shard_id: impl Into<String> => String,
        /// Sets where in the shard the iterator starts.
        shard_iterator_type: ShardIteratorType,
        /// Sets the sequence number at or after which to start, if the iterator type needs one.
        sequence_number: impl Into<String> => String,
    }
}

impl Client {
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
