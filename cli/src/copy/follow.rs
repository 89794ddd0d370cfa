//! Applies the source's stream in rounds over its shards, and decides when the target has caught up.
//!
//! An empty page does not show the end of a shard. Stator gives the position of its end. Elsewhere,
//! many empty pages in a row stand for it.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use stator_machine::wall_ms;
use tokio::time::Instant;

use super::Tables;
use super::progress::{Progress, ProgressFile};
use super::shards::{Position, Shard, Stream, failure_in, position_in};
use super::table::{GETS_MAX, Write, canonical};
use crate::output::{Failure, counted, note, print_status};

/// The source must have had no writes for this long. A write takes a moment to reach its stream.
const QUIET: Duration = Duration::from_secs(2);
const EMPTY_PAGES: u32 = 100;
const SHARDS_AT_ONCE: usize = 64;
/// A shard with changes is read so often in a round.
const PAGES_IN_A_ROUND: usize = 8;
/// The pause between two rounds, and the one while empty pages are counted.
const PAUSE: Duration = Duration::from_millis(250);
const COUNTING_PAUSE: Duration = Duration::from_millis(5);
/// A shard whose position is older than this has a backlog.
const RECENT_MS: u64 = 30_000;
const LIST_EVERY: Duration = Duration::from_secs(10);
const REPORT_EVERY: Duration = Duration::from_secs(5);

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Page {
    records: Vec<Record>,
    next_shard_iterator: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Record {
    event_name: String,
    dynamodb: Change,
    /// Only the deletion of an expired item has one.
    user_identity: Option<Value>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Change {
    keys: Box<RawValue>,
    new_image: Option<Box<RawValue>>,
    sequence_number: String,
    #[serde(default)]
    approximate_creation_date_time: Value,
}

/// What this process knows about a shard that it reads.
#[derive(Default)]
struct Reader {
    iterator: Option<String>,
    empty_pages: u32,
    /// Whether its last read has reached the end.
    is_at_end: bool,
    /// All changes from before this moment are applied.
    complete_at: Option<Instant>,
    /// When it last found a change other than an expiry.
    written_at: Option<Instant>,
    /// The changes that it has applied in this round.
    changes: u64,
}

/// Returns when `--finish` was given and the target has caught up, or at once without a stream.
pub(super) async fn run(
    tables: &Tables,
    progress: &mut Progress,
    file: &ProgressFile,
) -> Result<(), Failure> {
    let mut readers = BTreeMap::<String, Reader>::new();
    let (mut written_at, mut report_at, mut listed) = (Instant::now(), Instant::now(), None);
    let (mut is_finishing, mut is_announced) = (false, false);
    loop {
        // A listing can lack a new shard, so another one follows the last write.
        let quiet_at = written_at + QUIET;
        let is_old =
            |at: Instant| at.elapsed() > LIST_EVERY || (at..Instant::now()).contains(&quiet_at);
        if progress.stream.is_some() && listed.is_none_or(is_old) {
            tables.check(progress).await?;
            listed = None;
        }
        let Some(stream) = &mut progress.stream else { return Ok(()) };
        let has_ended = stream.shards.values().any(|it| it.position == Position::Ended);
        if listed.is_none() || has_ended {
            listed.get_or_insert_with(Instant::now);
            stream.update(&stream.list(&tables.source).await?)?;
        }
        let is_requested = progress.is_ending || file.is_finish_requested();
        let was_finishing = std::mem::replace(&mut is_finishing, is_requested);
        if is_finishing && !was_finishing {
            // The last write may have come just before the request.
            written_at = Instant::now();
            readers.values_mut().for_each(|it| (it.empty_pages, it.is_at_end) = (0, false));
        }
        let changes = round(tables, stream, &progress.key_names, &mut readers).await?;
        written_at = readers.values().filter_map(|it| it.written_at).fold(written_at, Ord::max);
        let open = || stream.shards.iter().filter(|(_, it)| it.position != Position::Continued);
        let each = || open().map(|(id, _)| readers.get(id));
        let is_idle = each().all(|it| it.is_some_and(|it| it.is_at_end));
        let complete_at = each().map(|it| it?.complete_at).fold(listed, Ord::min);
        let has_caught_up = complete_at >= Some(written_at + QUIET);
        let lag_s =
            wall_ms().saturating_sub(open().map(|it| it.1.since_ms).min().unwrap_or(0)) / 1000;
        progress.changes += changes;
        file.write_if_due(progress)?;
        if has_caught_up && is_finishing {
            return Ok(());
        }
        if !is_announced && Instant::now() >= report_at {
            let waits = if is_finishing { "; waiting until the writes have stopped" } else { "" };
            note(format_args!(
                "lag {}, {} applied{waits}",
                crate::output::duration(lag_s.saturating_mul(1000)),
                counted(progress.changes, "change")
            ));
            report_at = Instant::now() + REPORT_EVERY;
        }
        if has_caught_up && !is_announced {
            print_status("caught up");
        }
        is_announced = has_caught_up;
        // Each call can cost money, so the empty pages are counted only once the writes pause.
        let is_counting = !is_idle && !has_ended && written_at.elapsed() > PAUSE;
        tokio::time::sleep(if is_counting { COUNTING_PAUSE } else { PAUSE }).await;
    }
}

/// Reads each open shard, and returns the number of changes.
async fn round(
    tables: &Tables,
    stream: &mut Stream,
    key_names: &[String],
    readers: &mut BTreeMap<String, Reader>,
) -> Result<u64, Failure> {
    let mut earlier = std::mem::take(readers);
    let is_open = |it: &Shard| !matches!(it.position, Position::Ended | Position::Continued);
    let shared = &*stream;
    let reads = shared.shards.iter().filter(|(_, it)| is_open(it)).map(|(id, shard)| {
        let mut reader = Reader { changes: 0, ..earlier.remove(id).unwrap_or_default() };
        let (id, mut shard) = (id.clone(), shard.clone());
        async move {
            let read = ShardRead { tables, stream: shared, key_names, id: &id };
            // While other shards count their empty pages, this one keeps the usual pause.
            let rests =
                reader.is_at_end && reader.complete_at.is_some_and(|it| it.elapsed() < PAUSE);
            for _ in 0..PAGES_IN_A_ROUND {
                if rests || !read.apply_page(&mut shard, &mut reader).await? {
                    break;
                }
            }
            Ok::<_, Failure>((id, shard, reader))
        }
    });
    let done: Vec<_> = stream::iter(reads).buffer_unordered(SHARDS_AT_ONCE).try_collect().await?;
    for (id, shard, reader) in done {
        stream.shards.insert(id.clone(), shard);
        readers.insert(id, reader);
    }
    Ok(readers.values().map(|it| it.changes).sum())
}

struct ShardRead<'a> {
    tables: &'a Tables,
    stream: &'a Stream,
    key_names: &'a [String],
    id: &'a str,
}

impl ShardRead<'_> {
    /// Returns whether the next page should follow at once.
    async fn apply_page(&self, shard: &mut Shard, reader: &mut Reader) -> Result<bool, Failure> {
        let (source, begun, begun_ms) = (&self.tables.source, Instant::now(), wall_ms());
        let iterator = match reader.iterator.take() {
            Some(iterator) => iterator,
            None => {
                reader.empty_pages = 0;
                self.stream.open(source, self.id, shard).await?
            }
        };
        // The end is read first, so that it is reached although writes continue.
        let end = match self.stream.is_in_stator {
            true => Some(self.stream.latest(source, self.id).await?),
            false => None,
        };
        let page: Page =
            match source.endpoint.call("GetRecords", &json!({"ShardIterator": iterator})).await {
                Err(error) if error.is("ExpiredIteratorException") => return Ok(true),
                page => page.map_err(|error| failure_in(self.id, error))?,
            };
        self.apply(&page.records).await?;
        reader.changes += page.records.len() as u64;
        if let Some(Record { dynamodb: last, .. }) = page.records.last() {
            shard.position = Position::After(last.sequence_number.clone());
            let created_ms =
                last.approximate_creation_date_time.as_f64().map(|s| (s * 1000.0) as u64);
            shard.since_ms = shard.since_ms.max(created_ms.unwrap_or(0).min(begun_ms));
        }
        let has_backlog = shard.since_ms.saturating_add(RECENT_MS) < begun_ms;
        // Items expire even after the writes have stopped, but old expiries can precede writes.
        if page.records.iter().any(|it| has_backlog || it.user_identity.is_none()) {
            (reader.written_at, reader.empty_pages) = (Some(Instant::now()), 0);
        } else {
            reader.empty_pages = reader.empty_pages.saturating_add(1);
        }
        let Some(next) = page.next_shard_iterator else {
            (shard.position, reader.complete_at, reader.is_at_end) = (Position::Ended, None, false);
            return Ok(false);
        };
        let is_at_end = match end.zip(position_in(&next)) {
            Some((end, position)) => {
                shard.position = Position::At(position.to_string());
                end <= position
            }
            None => reader.empty_pages >= EMPTY_PAGES,
        };
        if is_at_end {
            (reader.complete_at, shard.since_ms) = (Some(begun), begun_ms);
        }
        (reader.iterator, reader.is_at_end) = (Some(next), is_at_end);
        Ok(!is_at_end && (has_backlog || !page.records.is_empty()))
    }

    /// Writes the last state of each key. Without an image, that is the source's current item.
    async fn apply(&self, records: &[Record]) -> Result<(), Failure> {
        let mut last = BTreeMap::new();
        for record in records {
            last.insert(canonical(&record.dynamodb.keys, None)?, record);
        }
        let (mut writes, mut unknown) = (Vec::new(), Vec::new());
        for (key, record) in &last {
            match &record.dynamodb.new_image {
                _ if record.event_name == "REMOVE" => writes.push(Write::delete(key)),
                Some(item) => writes.push(Write::put(item)),
                None => unknown.push(key.as_str()),
            }
        }
        self.tables.target.write(writes).await?;
        for keys in unknown.chunks(GETS_MAX) {
            let items = self.tables.source.get(keys, self.key_names).await?;
            let write = |key: &&str| {
                items.get(*key).map_or_else(|| Write::delete(key), |it| Write::put(it))
            };
            self.tables.target.write(keys.iter().map(write).collect()).await?;
        }
        Ok(())
    }
}
