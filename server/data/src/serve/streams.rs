//! ListStreams, DescribeStream, GetShardIterator and GetRecords.
//!
//! A stream consists of the changes between two entries of each partition's change log, with one
//! shard for each partition. The catalog knows the streams, and the partitions know where they
//! begin and end. Only leaders answer, so that a reader never waits for a replica that lags.

use std::sync::Arc;
use std::time::Duration;

use stator_catalog::records::TableRecord;
use stator_catalog::settings::{StreamRecord, begun_ms, label};
use stator_model::api::{
    DescribeStream, DescribeStreamAnswer, EventName, GetRecords, GetRecordsAnswer,
    GetShardIterator, GetShardIteratorAnswer, ListStreams, ListStreamsAnswer, Operation, Record,
    Shard, ShardIteratorType, StreamDescription, StreamStatus, StreamSummary,
};
use stator_model::error::ErrorCode;
use stator_model::limits::{
    GET_RECORDS_BYTES_MAX, GET_RECORDS_MAX, LIST_TABLES_MAX, SHARD_ITERATOR_MS,
};
use stator_model::schema::StreamView;
use stator_model::stream::{SequenceNumber, ShardId, ShardIterator, StartTime, StreamArn};
use stator_model::{EncodedItem, Error, ErrorKind, Result};
use stator_replicas::Replica;
use stator_storage::engine::Reader;
use stator_storage::item::Region;
use stator_storage::key::primary_key;
use stator_storage::partition::read::ReadError;
use stator_storage::partition::{ChangePosition, ItemChange, PartitionSpec, StreamShard};

use crate::catalog::table::Table;
use crate::clock::cluster::APART_MAX_MS;
use crate::context::{CallContext, Freshness};
use crate::routing::{Located, PartitionCall};
use crate::serve::Service;

/// How long a read waits for the writes of transactions that may have been answered.
const FINISH_TIMEOUT: Duration = Duration::from_millis(50);

/// How far the requested start time of an iterator may be in the future, to tolerate a client's
/// clock that is ahead.
const AHEAD_MAX_MS: u64 = 1000;

impl Service {
    /// Lists the streams that can be read, in the order of their tables' names.
    pub async fn list_streams(
        &self,
        request: &ListStreams,
        cx: &CallContext,
    ) -> Result<ListStreamsAnswer> {
        let tables = match &request.table_name {
            Some(name) => self.table_record(name, cx).await?.into_iter().collect(),
            None => self.records(cx).tables().await?,
        };
        let start = request.exclusive_start_stream_arn.as_deref().map(str::parse::<StreamArn>);
        let start = start.transpose().map_err(|_| Error::validation("Invalid StreamArn"))?;
        let after = start.map(|arn| (arn.table_name, arn.label));
        let limit = request.limit.map_or(LIST_TABLES_MAX, |limit| limit as usize);
        let mut streams: Vec<StreamSummary> = tables
            .iter()
            .flat_map(|table| self.readable(table).map(|stream| stream.arn(&table.name)))
            .filter(|arn| {
                after
                    .as_ref()
                    .is_none_or(|after| (&arn.table_name, &arn.label) > (&after.0, &after.1))
            })
            .take(limit + 1)
            .map(|arn| StreamSummary {
                stream_arn: arn.to_string(),
                table_name: arn.table_name,
                stream_label: arn.label,
            })
            .collect();
        let more = streams.len() > limit;
        streams.truncate(limit);
        let last = streams.last().filter(|_| more).map(|stream| stream.stream_arn.clone());
        Ok(ListStreamsAnswer { streams, last_evaluated_stream_arn: last })
    }

    /// The streams of a table that may still have records.
    fn readable<'a>(
        &self,
        table: &'a TableRecord,
    ) -> impl Iterator<Item = &'a StreamRecord> + use<'a> {
        let (now_ms, kept_ms) = (self.clock.wall_ms(), self.ended_streams_kept_ms());
        table.settings.streams.iter().filter(move |stream| {
            let ended = stream.ended_ms;
            ended.is_none_or(|ended| now_ms < ended.saturating_add(kept_ms))
        })
    }

    /// Describes a stream and its shards.
    pub async fn describe_stream(
        &self,
        request: &DescribeStream,
        cx: &CallContext,
    ) -> Result<DescribeStreamAnswer> {
        let unknown = || no_stream(&request.stream_arn);
        let arn: StreamArn = request.stream_arn.parse().map_err(|_| unknown())?;
        let table = self.table_record(&arn.table_name, cx).await?.ok_or_else(unknown)?;
        let stream = self.readable(&table).find(|stream| label(stream.begun_ms) == arn.label);
        let stream = *stream.ok_or_else(unknown)?;
        let after = request.exclusive_start_shard_id.as_deref().map(str::parse::<ShardId>);
        let after = after.transpose().map_err(|_| Error::validation("Invalid ShardId"))?;
        let limit = request.limit.map_or(LIST_TABLES_MAX, |limit| limit as usize);
        let mut groups: Vec<u64> = table.partitions.iter().map(|it| it.group.0).collect();
        groups.sort_unstable();
        groups.retain(|group| after.is_none_or(|after| *group > after.0));
        let more = groups.len() > limit;
        groups.truncate(limit);
        let shards = groups.iter().map(|group| shard(*group, &stream));
        let shards: Vec<Shard> = shards.collect();
        let last = shards.last().filter(|_| more).map(|shard| shard.shard_id.clone());
        let status = match (stream.ended_ms, table.settings.taken_up < stream.version) {
            (None, true) => StreamStatus::Enabling,
            (None, false) => StreamStatus::Enabled,
            (Some(_), true) => StreamStatus::Disabling,
            (Some(_), false) => StreamStatus::Disabled,
        };
        Ok(DescribeStreamAnswer {
            stream: StreamDescription {
                stream_arn: arn.to_string(),
                stream_label: arn.label,
                status,
                view: stream.view,
                created_ms: stream.begun_ms,
                table_name: table.name,
                key_schema: table.key_schema,
                shards,
                last_evaluated_shard_id: last,
            },
        })
    }

    /// Returns a position in a shard.
    pub async fn get_shard_iterator(
        &self,
        request: &GetShardIterator,
        cx: &CallContext,
    ) -> Result<GetShardIteratorAnswer> {
        let stream = request.stream_arn.parse().map_err(|_| no_stream(&request.stream_arn))?;
        let shard = request.shard_id.parse().map_err(|_| no_shard())?;
        let (kind, given_ms) = (request.shard_iterator_type, self.clock.wall_ms());
        let since = start_time(request, cx.target.is_none().then_some(given_ms))?;
        let given = request.sequence_number.as_deref().filter(|_| since.is_none());
        let given = given.map(str::parse::<SequenceNumber>);
        let given = given.transpose().map_err(|_| invalid("Invalid SequenceNumber"))?;
        let given = given.map(position).unwrap_or_default();
        let read = move |stream: &StreamArn, _: &PartitionSpec, of: &StreamShard<'_>| {
            let next = match (since, kind) {
                (Some(ms), _) => of.since(ms, APART_MAX_MS)?,
                (None, ShardIteratorType::TrimHorizon) => ChangePosition::default(),
                (None, ShardIteratorType::Latest) => of.end(),
                (None, ShardIteratorType::AtSequenceNumber) => given,
                (None, ShardIteratorType::AfterSequenceNumber) => given.next(),
            };
            if of.has_lost(next) {
                return Err(trimmed().into());
            }
            let (stream, next) = (stream.clone(), number(next));
            let place = ShardIterator { stream, shard, next, given_ms };
            Ok(GetShardIteratorAnswer { shard_iterator: place.to_string() })
        };
        let answer = self.read_shard(request, &stream, shard, cx, read).await;
        answer.map_err(|error| if since.is_some() { retryable(error) } else { error })
    }

    /// Returns which images the records of a stream contain. `None` if the table or its stream does
    /// not exist.
    pub async fn view_of_stream(
        &self,
        shard_iterator: &str,
        cx: &CallContext,
    ) -> Option<StreamView> {
        let stream = shard_iterator.parse::<ShardIterator>().ok()?.stream;
        let begun = begun_ms(&stream.label)?;
        let view = |record: &TableRecord| {
            let mut streams = record.settings.streams.iter();
            streams.find(|stream| stream.begun_ms == begun).map(|stream| stream.view)
        };
        let known = self.table(&stream.table_name, cx).await.ok()?;
        if let Some(view) = view(&known.record) {
            return Some(view);
        }
        // The cached record may be older than the stream.
        view(&self.table_record(&stream.table_name, cx).await.ok()??)
    }

    /// Reads the next records of a shard, as many as fit into one answer.
    pub async fn get_records(
        &self,
        request: &GetRecords,
        cx: &CallContext,
    ) -> Result<GetRecordsAnswer> {
        let mut answer = self.read_records(request, cx).await?;
        let count = |answer: &GetRecordsAnswer| answer.records.len().try_into().unwrap_or(u32::MAX);
        while let Some(limit) = cx.shorter_page(bytes_of(&answer.records), count(&answer)) {
            let shorter = GetRecords { limit: Some(limit), ..request.clone() };
            answer = self.read_records(&shorter, cx).await?;
        }
        Ok(answer)
    }

    async fn read_records(
        &self,
        request: &GetRecords,
        cx: &CallContext,
    ) -> Result<GetRecordsAnswer> {
        let place: ShardIterator = request
            .shard_iterator
            .parse()
            .map_err(|_| Error::validation("Invalid ShardIterator"))?;
        let now_ms = self.clock.wall_ms();
        let limit = request.limit.map_or(GET_RECORDS_MAX, |limit| limit as usize);
        let (from, shard, given_ms) = (position(place.next), place.shard, place.given_ms);
        let own = Region::new(&self.config.region);
        let read = move |stream: &StreamArn, spec: &PartitionSpec, of: &StreamShard<'_>| {
            // Check the iterator's expiry here on the leader, because the leader's clock gave the
            // iterator its timestamp.
            if now_ms >= given_ms.saturating_add(SHARD_ITERATOR_MS) {
                let what = "Shard iterator has expired";
                return Err(Error::new(ErrorKind::ExpiredIterator, what).into());
            }
            let read = of.read(from, limit, GET_RECORDS_BYTES_MAX)?.ok_or_else(trimmed)?;
            let records =
                read.changes.into_iter().map(|(at, change)| record(spec, of, own, at, change));
            let next = (!of.is_over(read.next)).then(|| {
                let (stream, next) = (stream.clone(), number(read.next));
                ShardIterator { stream, shard, next, given_ms: now_ms }.to_string()
            });
            Ok(GetRecordsAnswer {
                records: records.collect::<Result<_, _>>()?,
                next_shard_iterator: next,
            })
        };
        self.read_shard(request, &place.stream, shard, cx, read).await
    }

    /// Reads from a shard, on the leader of its partition.
    async fn read_shard<O: Operation + Clone>(
        &self,
        request: &O,
        stream: &StreamArn,
        shard: ShardId,
        cx: &CallContext,
        read: impl Fn(&StreamArn, &PartitionSpec, &StreamShard<'_>) -> Result<O::Answer, ReadError>
        + Clone
        + Send
        + Sync
        + 'static,
    ) -> Result<O::Answer> {
        let begun = begun_ms(&stream.label).ok_or_else(|| no_stream(&stream.to_string()))?;
        let locate = || async move {
            let find = |table: &Table| {
                table.partitions().iter().position(|it| it.group.0 == shard.0).ok_or_else(no_shard)
            };
            let found = self.prepare_for_any_table(&stream.table_name, cx, find).await;
            let (table, index) = found.map_err(|error| match error.code() {
                Some(ErrorCode::TableNotFound) => no_stream(&stream.to_string()),
                _ => error,
            })?;
            Ok(Located::at(table, index, ()))
        };
        let read = &read;
        let serve = |replica: Arc<Replica>, ()| async move {
            drop(tokio::time::timeout(FINISH_TIMEOUT, self.await_finishes(&replica)).await);
            let read = || {
                let (engine, spec) = (self.engine.clone(), replica.spec.clone());
                let (stream, read) = (stream.clone(), read.clone());
                // Read the applied index before taking the engine's snapshot, and read only up to
                // it: later entries may be only partly visible.
                let through = replica.view.applied();
                self.pooled(cx, move || {
                    let view = engine.snapshot();
                    let reader: &dyn Reader = view.as_deref().unwrap_or(engine.as_ref());
                    match StreamShard::open(reader, spec.group, begun, through)? {
                        Some(shard) => read(&stream, &spec, &shard),
                        None => Err(no_stream(&stream.to_string()).into()),
                    }
                })
            };
            self.read_here(&replica, Freshness::Strong, cx, read).await
        };
        let call = PartitionCall::of(request, Freshness::Strong, serve);
        self.router.route(cx, locate, call).await
    }
}

/// The time at which an iterator starts, if the request has one in the place of a sequence number.
///
/// `now_ms` is `None` for a forwarded request, which skips the check for a future time: the sender
/// has done it, and this node's clock may be behind.
fn start_time(request: &GetShardIterator, now_ms: Option<u64>) -> Result<Option<u64>> {
    let is_at = request.shard_iterator_type == ShardIteratorType::AtSequenceNumber;
    let given = request.sequence_number.as_deref().filter(|_| is_at);
    let Some(StartTime(ms)) = given.and_then(|text| text.parse().ok()) else { return Ok(None) };
    if now_ms.is_some_and(|now_ms| ms > now_ms + AHEAD_MAX_MS) {
        return Err(invalid("Timestamp parameter cannot be greater than the current timestamp"));
    }
    Ok(Some(ms))
}

/// Turns a validation error for an `AT_TIMESTAMP` iterator into a retryable one. A leader of
/// version 0.1.0 rejects the time as an invalid sequence number until it is upgraded.
fn retryable(error: Error) -> Error {
    if error.kind() != ErrorKind::Validation {
        return error;
    }
    let what = "The node that leads this shard runs an older version, which does not support AT_TIMESTAMP: upgrade it and try again";
    Error::new(ErrorKind::Unavailable, what)
}

fn position(number: SequenceNumber) -> ChangePosition {
    ChangePosition { index: number.index, ordinal: number.ordinal }
}

fn number(position: ChangePosition) -> SequenceNumber {
    SequenceNumber { index: position.index, ordinal: position.ordinal }
}

/// Describes a shard. Only the partition knows where it begins and ends, so the sequence numbers
/// are the widest bounds.
fn shard(group: u64, stream: &StreamRecord) -> Shard {
    let last = SequenceNumber { index: u64::MAX, ordinal: u32::MAX };
    Shard {
        shard_id: ShardId(group).to_string(),
        parent_shard_id: None,
        starting_sequence_number: Some(SequenceNumber::default().to_string()),
        ending_sequence_number: stream.ended_ms.map(|_| last.to_string()),
    }
}

/// Converts a change to a record of the stream.
fn record(
    spec: &PartitionSpec,
    of: &StreamShard<'_>,
    own_region: Option<Region>,
    at: ChangePosition,
    change: ItemChange,
) -> Result<Record, ReadError> {
    let corrupt = |what: &str| {
        let place = format!("change {} of entry {}", at.ordinal, at.index);
        stator_storage::Error::corruption(place, 0, what)
    };
    let key = primary_key(&spec.key_schema, &change.key).ok_or_else(|| corrupt("it has no key"))?;
    let keys = EncodedItem::encode(&key.to_attributes(&spec.key_schema));
    // Find the region whose write lost a conflict. A conflict record carries the loser's stamp. If
    // `change.beats` is set, a remote write won and this region lost.
    let view = of.stream().view;
    let lost_region = match (change.is_conflict, view) {
        (true, _) => Some(change.stamp.region),
        (false, StreamView::ImagesAndConflicts) if change.beats => {
            // Fall back to the configured region name, in case the table has stopped being
            // replicated to other regions.
            of.own_region().or(own_region)
        }
        _ => None,
    };
    let old_image = change.old.filter(|_| view.has_old());
    let new_image = change.new.filter(|_| view.has_new());
    let mut size_bytes = 0;
    for item in [Some(&keys), old_image.as_ref(), new_image.as_ref()].into_iter().flatten() {
        size_bytes += item.stored_size().map_err(|error| corrupt(error.message()))? as u64;
    }
    Ok(Record {
        event_id: format!("{:016x}{:016x}{:08x}", spec.group.0, at.index, at.ordinal),
        event_name: match (change.existed, change.exists) {
            _ if change.is_conflict => EventName::Conflict,
            (_, false) => EventName::Remove,
            (true, true) => EventName::Modify,
            (false, true) => EventName::Insert,
        },
        created_ms: change.wall_ms,
        keys,
        old_image,
        new_image,
        sequence_number: number(at).to_string(),
        size_bytes,
        by_expiry: change.by_itself,
        lost_region: lost_region.map(|region| region.as_str().to_owned()),
    })
}

/// The size of a record without its items: ids, names and numbers.
const AROUND_RECORD: usize = 192;

/// The size of records in an answer.
pub(super) fn bytes_of(records: &[Record]) -> usize {
    let items = |record: &Record| {
        let images = [&record.old_image, &record.new_image].into_iter().flatten();
        images.chain([&record.keys]).map(|item| item.as_bytes().len()).sum::<usize>()
    };
    records.iter().map(|record| items(record) + AROUND_RECORD).sum()
}

fn invalid(problem: &str) -> Error {
    Error::validation(format!("One or more parameter values were invalid: {problem}"))
}

fn no_stream(arn: &str) -> Error {
    let what = format!("Requested resource not found: Stream: {arn} not found");
    Error::new(ErrorKind::ResourceNotFound, what).with_code(ErrorCode::StreamNotFound)
}

fn no_shard() -> Error {
    let what = "Requested resource not found: Shard does not exist";
    Error::new(ErrorKind::ResourceNotFound, what).with_code(ErrorCode::ShardNotFound)
}

fn trimmed() -> Error {
    let what = "The data you are trying to access has been trimmed";
    Error::new(ErrorKind::TrimmedDataAccess, what)
}

#[cfg(test)]
mod tests;
