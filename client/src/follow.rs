//! Follows the changes of a table: all shards of its stream as one Rust stream.

mod shard;
mod splits;
mod starts;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures::stream::{BoxStream, Stream, StreamExt as _};
use stator_model::api::{Shard, StreamStatus};
use stator_model::error::ErrorKind;
use stator_model::stream::StreamArn;
use tokio::time::{Instant, sleep};

pub(crate) use self::shard::ShardReader;
use self::shard::{END, OLDEST, PAUSE_MIN};
use self::splits::{Event, Lineage};
pub(crate) use self::starts::ShardStart;
use crate::Client;
use crate::error::{Error, Result};
use crate::request::stream::ItemChange;

/// How long a stream may take to start in all partitions.
const BEGIN_MAX: Duration = Duration::from_secs(60);
/// Reading a shard is abandoned after this many internal server errors in a row.
const FAILURES_MAX: u32 = 20;

/// Where to start to follow the changes of a table.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Since {
    /// Start at the oldest available change.
    #[default]
    Oldest,
    /// Skip existing changes, and return only new ones.
    Now,
}

impl Client {
    /// Follows the changes of a table until its stream is disabled. Changes of one item arrive once
    /// and in order. Changes of different items arrive in any order.
    ///
    /// ```
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use futures::TryStreamExt as _;
    /// use stator_client::{EventName, KeyType, Since, StreamView};
    ///
    /// # let client = stator::in_memory().await?.client();
    /// let orders = client.create_table().table_name("orders").partition_key("id", KeyType::N);
    /// orders.stream(StreamView::NewAndOldImages).send().await?;
    /// client.wait_until_active("orders").await?;
    /// client.put_item().table_name("orders").item("id", 1).item("state", "paid").send().await?;
    ///
    /// let mut changes = client.follow("orders", Since::Oldest).await?;
    /// let change = changes.try_next().await?.expect("the stream continues");
    /// assert_eq!(change.event_name, EventName::Insert);
    /// assert_eq!(change.new_image.unwrap_or_default()["state"], "paid".into());
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// To receive existing items, too, use [`Client::watch`].
    ///
    /// # Errors
    /// `ResourceNotFoundException` if the table has no stream. The returned stream ends with the
    /// first permanent error.
    pub async fn follow(&self, table_name: impl Into<String>, since: Since) -> Result<Changes> {
        let table_name = table_name.into();
        let stream_arn = self.latest_stream(&table_name).await?;
        let mut readers = Vec::new();
        let shards = self.shards(&stream_arn).await?;
        let starts = self.shard_starts(&stream_arn, &shards, &BTreeSet::new(), since).await?;
        for (shard, start) in shards.into_iter().zip(starts) {
            let mut reader = ShardReader::new(self, &stream_arn, &shard.shard_id);
            // Fix the start position here, so that `since` refers to the time of this call and not
            // to the time of the first read.
            match start {
                Some(ShardStart::Now) => reader.begin_now().await?,
                Some(ShardStart::Oldest) => reader.begin_oldest().await?,
                _ => reader.begin_at(first_position(&shard, start)),
            }
            readers.push((shard, reader));
        }
        Ok(Changes::new(self, stream_arn, readers))
    }

    /// Continues to follow a table from the position in a [`Changes::token`].
    ///
    /// # Errors
    /// `ValidationException` if the token is not a position in this table's changes,
    /// `ResourceNotFoundException` if the stream does not exist. If changes after the position were
    /// deleted, the returned stream starts with `TrimmedDataAccessException`.
    pub async fn follow_from(&self, table_name: &str, token: &str) -> Result<Changes> {
        let invalid_token = || {
            let text =
                format!("Invalid token: expected a position in the changes of table {table_name}");
            Error::from(stator_model::Error::validation(text))
        };
        let mut parts = token.split(',');
        let stream_arn = parts.next().unwrap_or_default();
        let is_of_table = |arn: &StreamArn| arn.table_name == table_name;
        stream_arn.parse().ok().filter(is_of_table).ok_or_else(invalid_token)?;
        let positions: Option<BTreeMap<&str, &str>> =
            parts.map(|part| part.split_once('=')).collect();
        let mut positions = positions.ok_or_else(invalid_token)?;
        let mut readers = Vec::new();
        let (shards, positioned) =
            (self.shards(stream_arn).await?, positions.keys().copied().collect());
        let starts = self.shard_starts(stream_arn, &shards, &positioned, Since::Oldest).await?;
        for (shard, start) in shards.into_iter().zip(starts) {
            let mut reader = ShardReader::new(self, stream_arn, &shard.shard_id);
            let position = positions.remove(&*shard.shard_id).map(ToOwned::to_owned);
            reader.begin_at(position.or_else(|| first_position(&shard, start)));
            readers.push((shard, reader));
        }
        // A shard that was read to its end may have expired.
        if positions.values().all(|position| *position == END.to_string()) {
            Ok(Changes::new(self, stream_arn.to_owned(), readers))
        } else {
            Err(invalid_token())
        }
    }

    /// Returns the ARN of the table's latest stream.
    pub(crate) async fn latest_stream(&self, table_name: &str) -> Result<String> {
        let answer = self.describe_table().table_name(table_name).send().await?;
        answer.table.latest_stream.map(|stream| stream.stream_arn).ok_or_else(|| {
            let what = format!("The table {table_name} has no stream");
            Error::from(stator_model::Error::new(ErrorKind::ResourceNotFound, what))
        })
    }

    /// All shards of a stream. Waits for a stream that was just enabled to start in all partitions.
    pub(crate) async fn shards(&self, stream_arn: &str) -> Result<Vec<Shard>> {
        self.shards_after(stream_arn, &BTreeSet::new()).await
    }

    /// All shards of a stream, including the children of those that a reader has seen end.
    pub(crate) async fn shards_after(
        &self,
        stream_arn: &str,
        ended: &BTreeSet<String>,
    ) -> Result<Vec<Shard>> {
        let mut shards = Vec::new();
        let mut after: Option<String> = None;
        let deadline = Instant::now() + BEGIN_MAX;
        loop {
            let mut request = self.describe_stream().stream_arn(stream_arn);
            if let Some(after) = &after {
                request = request.exclusive_start_shard_id(after);
            }
            let page = match request.send().await {
                Err(error) if error.is_resource_not_found() && !ended.is_empty() => {
                    return Ok(shards);
                }
                answer => answer?.stream,
            };
            let seems_open =
                |it: &Shard| it.ending_sequence_number.is_none() && ended.contains(&it.shard_id);
            if page.status == StreamStatus::Enabled && page.shards.iter().any(seems_open) {
                if Instant::now() >= deadline {
                    let what = "A shard has ended, but the stream does not list its successors yet";
                    return Err(stator_model::Error::new(ErrorKind::Unavailable, what).into());
                }
                sleep(PAUSE_MIN).await;
                continue;
            }
            if page.status == StreamStatus::Enabling && Instant::now() < deadline {
                sleep(PAUSE_MIN).await;
                continue;
            }
            shards.extend(page.shards);
            after = page.last_evaluated_shard_id;
            if after.is_none() {
                return Ok(shards);
            }
        }
    }
}

/// The position of a shard that was not read yet. A token must name even the oldest one, because a
/// skipped parent looks like one that was read.
fn first_position(shard: &Shard, start: Option<ShardStart>) -> Option<String> {
    match start {
        Some(ShardStart::Skip) => Some(END.to_string()),
        Some(ShardStart::AfterParent) => shard.starting_sequence_number.clone(),
        _ => Some(OLDEST.to_string()),
    }
}

/// The changes of a table, in the order of arrival. See [`Client::follow`].
pub struct Changes {
    stream_arn: String,
    /// The sequence number at which to continue, by shard. A child without one follows its parent.
    positions: BTreeMap<String, Option<String>>,
    events: BoxStream<'static, Result<Event>>,
}

impl Changes {
    fn new(client: &Client, stream_arn: String, readers: Vec<(Shard, ShardReader)>) -> Self {
        let positions =
            readers.iter().map(|(_, it)| (it.shard_id.clone(), it.position())).collect();
        Self {
            events: Lineage::events(client, &stream_arn, readers).boxed(),
            stream_arn,
            positions,
        }
    }

    /// The position after the last received change, as text. [`Client::follow_from`] continues
    /// there, also in another process.
    ///
    /// ```
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use futures::TryStreamExt as _;
    /// use stator_client::{KeyType, Since, StreamView};
    ///
    /// # let client = stator::in_memory().await?.client();
    /// let orders = client.create_table().table_name("orders").partition_key("id", KeyType::N);
    /// orders.stream(StreamView::KeysOnly).send().await?;
    /// client.wait_until_active("orders").await?;
    /// let token = client.follow("orders", Since::Now).await?.token();
    /// client.put_item().table_name("orders").item("id", 1).send().await?;
    /// let change = client.follow_from("orders", &token).await?.try_next().await?.expect("the stream continues");
    /// assert_eq!(change.keys["id"], 1.into());
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn token(&self) -> String {
        let mut token = self.stream_arn.clone();
        for (shard_id, position) in &self.positions {
            if let Some(position) = position {
                token.push_str(&format!(",{shard_id}={position}"));
            }
        }
        token
    }
}

impl Stream for Changes {
    type Item = Result<ItemChange>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        while let Some((shard_id, change)) = ready!(self.events.poll_next_unpin(cx)).transpose()? {
            let (change, position) = change.unzip();
            self.positions.insert(shard_id, position.unwrap_or_else(|| Some(END.to_string())));
            if let Some(change) = change {
                return Poll::Ready(Some(Ok(change)));
            }
        }
        Poll::Ready(None)
    }
}

impl fmt::Debug for Changes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Changes").field(&self.token()).finish()
    }
}

/// Whether to retry a failed read of a shard. Unavailable, throttled and uncertain reads are always
/// retried. Internal errors are counted in `failures`, and retried until it reaches `FAILURES_MAX`.
pub(crate) fn is_temporary(error: &Error, failures: &mut u32) -> bool {
    if error.kind() == ErrorKind::InternalServerError {
        *failures += 1;
        return *failures < FAILURES_MAX;
    }
    error.is_unavailable() || error.is_throttled() || error.is_uncertain()
}
