//! Converts the operations on streams.

use stator_model::EncodedItem;
use stator_model::api::{self, EventName, Record, ShardIteratorType, StreamStatus, WatchFrom};
use stator_model::error::{Error, Result};

use super::table::stream_view;
use super::{broken_answer, item_from_wire, item_to_wire, unknown_value};
use crate::capacity::without_capacity;
use crate::v1;

without_capacity! {
    ListStreamsRequest => ListStreamsResponse,
    DescribeStreamRequest => DescribeStreamResponse,
    GetShardIteratorRequest => GetShardIteratorResponse,
    GetRecordsRequest => GetRecordsResponse,
    WatchRequest => WatchResponse,
}

convert_same_fields! {
    ListStreams <-> ListStreamsRequest { table_name, limit, exclusive_start_stream_arn }
    StreamSummary <-> StreamSummary { stream_arn, table_name, stream_label }
    DescribeStream <-> DescribeStreamRequest { stream_arn, limit, exclusive_start_shard_id }
    GetShardIteratorAnswer <-> GetShardIteratorResponse { shard_iterator }
    GetRecords <-> GetRecordsRequest { shard_iterator, limit }
    Shard <-> Shard {
        shard_id,
        parent_shard_id,
        starting_sequence_number,
        ending_sequence_number
    }
}

impl From<api::ListStreamsAnswer> for v1::ListStreamsResponse {
    fn from(answer: api::ListStreamsAnswer) -> Self {
        Self {
            streams: answer.streams.into_iter().map(Into::into).collect(),
            last_evaluated_stream_arn: answer.last_evaluated_stream_arn,
        }
    }
}

impl TryFrom<v1::ListStreamsResponse> for api::ListStreamsAnswer {
    type Error = Error;

    fn try_from(answer: v1::ListStreamsResponse) -> Result<Self> {
        Ok(Self {
            streams: answer.streams.into_iter().map(TryInto::try_into).collect::<Result<_>>()?,
            last_evaluated_stream_arn: answer.last_evaluated_stream_arn,
        })
    }
}

impl From<StreamStatus> for v1::StreamStatus {
    fn from(status: StreamStatus) -> Self {
        match status {
            StreamStatus::Enabling => Self::Enabling,
            StreamStatus::Enabled => Self::Enabled,
            StreamStatus::Disabling => Self::Disabling,
            StreamStatus::Disabled => Self::Disabled,
        }
    }
}

impl From<api::DescribeStreamAnswer> for v1::DescribeStreamResponse {
    fn from(answer: api::DescribeStreamAnswer) -> Self {
        let stream = answer.stream;
        Self {
            stream: Some(v1::StreamDescription {
                stream_arn: stream.stream_arn,
                stream_label: stream.stream_label,
                status: v1::StreamStatus::from(stream.status).into(),
                view: v1::StreamView::from(stream.view).into(),
                created_ms: stream.created_ms,
                table_name: stream.table_name,
                key_schema: Some(stream.key_schema.into()),
                shards: stream.shards.into_iter().map(Into::into).collect(),
                last_evaluated_shard_id: stream.last_evaluated_shard_id,
            }),
        }
    }
}

impl TryFrom<v1::DescribeStreamResponse> for api::DescribeStreamAnswer {
    type Error = Error;

    fn try_from(answer: v1::DescribeStreamResponse) -> Result<Self> {
        let stream = answer.stream.ok_or_else(|| broken_answer("the stream is missing"))?;
        let status = match v1::StreamStatus::try_from(stream.status) {
            Ok(v1::StreamStatus::Enabling) => StreamStatus::Enabling,
            Ok(v1::StreamStatus::Enabled) => StreamStatus::Enabled,
            Ok(v1::StreamStatus::Disabling) => StreamStatus::Disabling,
            Ok(v1::StreamStatus::Disabled) => StreamStatus::Disabled,
            Ok(v1::StreamStatus::Unspecified) | Err(_) => {
                return Err(broken_answer("unknown stream status"));
            }
        };
        let schema =
            stream.key_schema.ok_or_else(|| broken_answer("the stream has no key schema"))?;
        let view = stream_view(stream.view);
        Ok(Self {
            stream: api::StreamDescription {
                stream_arn: stream.stream_arn,
                stream_label: stream.stream_label,
                status,
                view: view.ok_or_else(|| broken_answer("unknown stream view"))?,
                created_ms: stream.created_ms,
                table_name: stream.table_name,
                key_schema: schema
                    .try_into()
                    .map_err(|error: Error| broken_answer(error.message()))?,
                shards: stream.shards.into_iter().map(TryInto::try_into).collect::<Result<_>>()?,
                last_evaluated_shard_id: stream.last_evaluated_shard_id,
            },
        })
    }
}

impl From<api::GetShardIterator> for v1::GetShardIteratorRequest {
    fn from(request: api::GetShardIterator) -> Self {
        let kind = match request.shard_iterator_type {
            ShardIteratorType::TrimHorizon => v1::ShardIteratorType::TrimHorizon,
            ShardIteratorType::Latest => v1::ShardIteratorType::Latest,
            ShardIteratorType::AtSequenceNumber => v1::ShardIteratorType::AtSequenceNumber,
            ShardIteratorType::AfterSequenceNumber => v1::ShardIteratorType::AfterSequenceNumber,
        };
        Self {
            stream_arn: request.stream_arn,
            shard_id: request.shard_id,
            shard_iterator_type: kind.into(),
            sequence_number: request.sequence_number,
        }
    }
}

impl TryFrom<v1::GetShardIteratorRequest> for api::GetShardIterator {
    type Error = Error;

    fn try_from(request: v1::GetShardIteratorRequest) -> Result<Self> {
        let kind = match v1::ShardIteratorType::try_from(request.shard_iterator_type) {
            Ok(v1::ShardIteratorType::TrimHorizon) => ShardIteratorType::TrimHorizon,
            Ok(v1::ShardIteratorType::Latest) => ShardIteratorType::Latest,
            Ok(v1::ShardIteratorType::AtSequenceNumber) => ShardIteratorType::AtSequenceNumber,
            Ok(v1::ShardIteratorType::AfterSequenceNumber) => {
                ShardIteratorType::AfterSequenceNumber
            }
            Ok(v1::ShardIteratorType::Unspecified) | Err(_) => {
                let known = ShardIteratorType::ALL.map(ShardIteratorType::name).join(", ");
                return Err(unknown_value(
                    request.shard_iterator_type,
                    "shardIteratorType",
                    &known,
                ));
            }
        };
        Ok(Self {
            stream_arn: request.stream_arn,
            shard_id: request.shard_id,
            shard_iterator_type: kind,
            sequence_number: request.sequence_number,
        })
    }
}

impl From<Record> for v1::Record {
    fn from(record: Record) -> Self {
        let event = match record.event_name {
            EventName::Insert => v1::EventName::Insert,
            EventName::Modify => v1::EventName::Modify,
            EventName::Remove => v1::EventName::Remove,
            EventName::Conflict => v1::EventName::Conflict,
        };
        Self {
            event_id: record.event_id,
            event_name: event.into(),
            created_ms: record.created_ms,
            keys: Some(record.keys.into_bytes()),
            old_image: item_to_wire(record.old_image),
            new_image: item_to_wire(record.new_image),
            sequence_number: record.sequence_number,
            size_bytes: record.size_bytes,
            by_expiry: record.by_expiry,
            lost_region: record.lost_region,
        }
    }
}

/// An invalid record causes an internal error, not a validation error, because only servers send
/// records.
impl TryFrom<v1::Record> for Record {
    type Error = Error;

    fn try_from(record: v1::Record) -> Result<Self> {
        let event_name = match v1::EventName::try_from(record.event_name) {
            Ok(v1::EventName::Insert) => EventName::Insert,
            Ok(v1::EventName::Modify) => EventName::Modify,
            Ok(v1::EventName::Remove) => EventName::Remove,
            Ok(v1::EventName::Conflict) => EventName::Conflict,
            Ok(v1::EventName::Unspecified) | Err(_) => {
                return Err(broken_answer("unknown event name"));
            }
        };
        let keys = record.keys.ok_or_else(|| broken_answer("a record has no key"))?;
        Ok(Self {
            event_id: record.event_id,
            event_name,
            created_ms: record.created_ms,
            keys: EncodedItem::from_bytes(keys),
            old_image: item_from_wire(record.old_image),
            new_image: item_from_wire(record.new_image),
            sequence_number: record.sequence_number,
            size_bytes: record.size_bytes,
            by_expiry: record.by_expiry,
            lost_region: record.lost_region,
        })
    }
}

impl From<api::GetRecordsAnswer> for v1::GetRecordsResponse {
    fn from(answer: api::GetRecordsAnswer) -> Self {
        Self {
            records: answer.records.into_iter().map(Into::into).collect(),
            next_shard_iterator: answer.next_shard_iterator,
        }
    }
}

impl TryFrom<v1::GetRecordsResponse> for api::GetRecordsAnswer {
    type Error = Error;

    fn try_from(answer: v1::GetRecordsResponse) -> Result<Self> {
        Ok(Self {
            records: answer.records.into_iter().map(TryInto::try_into).collect::<Result<_>>()?,
            next_shard_iterator: answer.next_shard_iterator,
        })
    }
}

impl From<api::Watch> for v1::WatchRequest {
    fn from(request: api::Watch) -> Self {
        let from = match request.from {
            WatchFrom::Items => v1::WatchFrom::Items,
            WatchFrom::Oldest => v1::WatchFrom::Oldest,
            WatchFrom::Now => v1::WatchFrom::Now,
        };
        Self { table_name: request.table_name, begin: from.into(), place: request.place }
    }
}

impl TryFrom<v1::WatchRequest> for api::Watch {
    type Error = Error;

    fn try_from(request: v1::WatchRequest) -> Result<Self> {
        let from = match v1::WatchFrom::try_from(request.begin) {
            Ok(v1::WatchFrom::Unspecified | v1::WatchFrom::Items) => WatchFrom::Items,
            Ok(v1::WatchFrom::Oldest) => WatchFrom::Oldest,
            Ok(v1::WatchFrom::Now) => WatchFrom::Now,
            Err(_) => return Err(unknown_value(request.begin, "begin", "ITEMS, OLDEST, NOW")),
        };
        Ok(Self { table_name: request.table_name, from, place: request.place })
    }
}

impl From<api::WatchAnswer> for v1::WatchResponse {
    fn from(answer: api::WatchAnswer) -> Self {
        Self {
            items: answer.items.into_iter().map(EncodedItem::into_bytes).collect(),
            records: answer.records.into_iter().map(Into::into).collect(),
            place: answer.place,
            has_all_items: answer.has_all_items,
            is_all: answer.is_all,
        }
    }
}

impl TryFrom<v1::WatchResponse> for api::WatchAnswer {
    type Error = Error;

    fn try_from(answer: v1::WatchResponse) -> Result<Self> {
        Ok(Self {
            items: answer.items.into_iter().map(EncodedItem::from_bytes).collect(),
            records: answer.records.into_iter().map(TryInto::try_into).collect::<Result<_>>()?,
            place: answer.place,
            has_all_items: answer.has_all_items,
            is_all: answer.is_all,
        })
    }
}
