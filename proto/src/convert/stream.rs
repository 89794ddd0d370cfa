//! Converts the operations on streams.

use bytes::Bytes;
use stator_model::EncodedItem;
use stator_model::api::{self, EventName, ShardIteratorType, StreamStatus, WatchFrom};
use stator_model::error::{Error, Result};

use super::{
    WireEnum as _, answered, answered_enum, answered_schema, broken_answer, enum_to_wire,
    item_from_wire, item_to_wire, items_from_wire, items_to_wire, list_from_wire, list_to_wire,
    present, present_item, unknown_value,
};
use crate::capacity::without_capacity;
use crate::v1;

without_capacity! {
    ListStreamsRequest => ListStreamsResponse,
    DescribeStreamRequest => DescribeStreamResponse,
    GetShardIteratorRequest => GetShardIteratorResponse,
    GetRecordsRequest => GetRecordsResponse,
    WatchRequest => WatchResponse,
}

convert_same_variants! {
    StreamStatus { Enabling, Enabled, Disabling, Disabled }
    ShardIteratorType { TrimHorizon, Latest, AtSequenceNumber, AfterSequenceNumber }
    EventName { Insert, Modify, Remove, Conflict }
}

convert_same_fields! {
    api::ListStreams <-> ListStreamsRequest { table_name, limit, exclusive_start_stream_arn };
    api::ListStreamsAnswer <-> ListStreamsResponse {
        last_evaluated_stream_arn,
        streams: list_to_wire / list_from_wire
    };
    api::StreamSummary <-> StreamSummary { stream_arn, table_name, stream_label };
    api::DescribeStream <-> DescribeStreamRequest { stream_arn, limit, exclusive_start_shard_id };
    api::DescribeStreamAnswer <-> DescribeStreamResponse {
        stream: present / answered("the stream is missing")
    };
    api::StreamDescription <-> StreamDescription {
        stream_arn, stream_label, created_ms, table_name, last_evaluated_shard_id,
        status: enum_to_wire / answered_enum("unknown stream status"),
        key_schema: present / answered_schema("the stream has no key schema"),
        view: enum_to_wire / answered_enum("unknown stream view"),
        shards: list_to_wire / list_from_wire
    };
    api::Shard <-> Shard {
        shard_id, parent_shard_id, starting_sequence_number, ending_sequence_number
    };
    api::GetShardIterator <-> GetShardIteratorRequest {
        stream_arn, shard_id, sequence_number,
        shard_iterator_type: enum_to_wire / iterator_type_from_wire
    };
    api::GetShardIteratorAnswer <-> GetShardIteratorResponse { shard_iterator };
    api::GetRecords <-> GetRecordsRequest { shard_iterator, limit };
    api::GetRecordsAnswer <-> GetRecordsResponse {
        next_shard_iterator,
        records: list_to_wire / list_from_wire
    };
    // An invalid record causes an internal error, not a validation error, because only servers send
    // records.
    api::Record <-> Record {
        event_id, created_ms, sequence_number, size_bytes, by_expiry, lost_region,
        event_name: enum_to_wire / answered_enum("unknown event name"),
        keys: present_item / record_key_from_wire,
        old_image: item_to_wire / item_from_wire,
        new_image: item_to_wire / item_from_wire
    };
    api::WatchAnswer <-> WatchResponse {
        place, has_all_items, is_all,
        items: items_to_wire / items_from_wire,
        records: list_to_wire / list_from_wire
    };
}

fn iterator_type_from_wire(number: i32) -> Result<ShardIteratorType> {
    ShardIteratorType::from_number(number).ok_or_else(|| {
        let known = ShardIteratorType::ALL.map(ShardIteratorType::name).join(", ");
        unknown_value(number, "shardIteratorType", &known)
    })
}

fn record_key_from_wire(bytes: Option<Bytes>) -> Result<EncodedItem> {
    bytes.map(EncodedItem::from_bytes).ok_or_else(|| broken_answer("a record has no key"))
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
