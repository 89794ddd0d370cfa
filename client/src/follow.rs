//! Follows the changes of a table: all shards of its stream as one Rust stream.

use std::collections::BTreeMap;
use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures::stream::{self, BoxStream, Stream, StreamExt as _, TryStreamExt as _};
use stator_model::api::{Shard, ShardIteratorType, StreamStatus};
use stator_model::error::ErrorKind;
use stator_model::stream::{SequenceNumber, ShardIterator, StreamArn};
use tokio::time::{Instant, sleep};

use crate::Client;
use crate::error::{Error, Result};
use crate::request::stream::{ItemChange, Records};

/// The initial pause after an empty read. It doubles with each further empty read.
const PAUSE_MIN: Duration = Duration::from_millis(20);
/// The longest pause after an empty read.
const PAUSE_MAX: Duration = Duration::from_millis(500);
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
        for shard in self.shards(&stream_arn).await? {
            let mut reader = ShardReader::new(self, &stream_arn, &shard.shard_id);
            // Fix the start position here, so that `since` refers to the time of this call and not
            // to the time of the first read.
            match since {
                Since::Now => reader.begin_now().await?,
                Since::Oldest => reader.begin_oldest().await?,
            }
            readers.push(reader);
        }
        Ok(Changes::new(stream_arn, readers))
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
        for shard in self.shards(stream_arn).await? {
            let mut reader = ShardReader::new(self, stream_arn, &shard.shard_id);
            reader.begin_at(positions.remove(&*shard.shard_id).map(ToOwned::to_owned));
            readers.push(reader);
        }
        if positions.is_empty() {
            Ok(Changes::new(stream_arn.to_owned(), readers))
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
        let mut shards = Vec::new();
        let mut after: Option<String> = None;
        let deadline = Instant::now() + BEGIN_MAX;
        loop {
            let mut request = self.describe_stream().stream_arn(stream_arn);
            if let Some(after) = &after {
                request = request.exclusive_start_shard_id(after);
            }
            let page = request.send().await?.stream;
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

/// A change, and the sequence number at which to continue in its shard.
type Change = (ItemChange, Option<String>);

/// The changes of a table, in the order of arrival. See [`Client::follow`].
pub struct Changes {
    stream_arn: String,
    /// The shards, each with the sequence number at which to continue. `None` is the oldest
    /// available change.
    positions: Vec<(String, Option<String>)>,
    /// The changes, each with the index of its shard and the position after it.
    changes: BoxStream<'static, Result<(usize, Change)>>,
}

impl Changes {
    fn new(stream_arn: String, readers: Vec<ShardReader>) -> Self {
        let position = |reader: &ShardReader| (reader.shard_id.clone(), reader.position());
        let positions = readers.iter().map(position).collect();
        let each = readers.into_iter().enumerate().map(|(number, reader)| {
            reader.changes().map_ok(move |change| (number, change)).boxed()
        });
        let until_error = stream::try_unfold(stream::select_all(each), |mut all| async move {
            Ok(all.try_next().await?.map(|change| (change, all)))
        });
        Self { stream_arn, positions, changes: until_error.boxed() }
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
        let next = ready!(self.changes.poll_next_unpin(cx));
        Poll::Ready(next.map(|change| {
            let (shard, (change, position_after)) = change?;
            self.positions[shard].1 = position_after;
            Ok(change)
        }))
    }
}

impl fmt::Debug for Changes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Changes").field(&self.token()).finish()
    }
}

/// Reads the pages of one shard. Requests a new iterator when the current one expires.
pub(crate) struct ShardReader {
    client: Client,
    stream_arn: String,
    shard_id: String,
    /// The iterator type and sequence number with which to request an iterator if `iterator` is
    /// `None`.
    start: (ShardIteratorType, Option<String>),
    /// The iterator with which to continue.
    iterator: Option<String>,
    /// Whether the shard has ended and was read completely.
    is_over: bool,
    /// The maximum number of changes in a page.
    limit: Option<u32>,
}

impl ShardReader {
    pub(crate) fn new(client: &Client, stream_arn: &str, shard_id: &str) -> Self {
        Self {
            client: client.clone(),
            stream_arn: stream_arn.to_owned(),
            shard_id: shard_id.to_owned(),
            start: (ShardIteratorType::TrimHorizon, None),
            iterator: None,
            is_over: false,
            limit: None,
        }
    }

    /// Sets the maximum number of changes in a page.
    pub(crate) fn limit(mut self, limit: Option<u32>) -> Self {
        self.limit = limit;
        self
    }

    /// Starts after the newest change.
    ///
    /// # Errors
    /// The errors of GetShardIterator.
    pub(crate) async fn begin_now(&mut self) -> Result<()> {
        self.start.0 = ShardIteratorType::Latest;
        self.iterator = Some(self.new_iterator().await?);
        Ok(())
    }

    /// Fixes the start position at the oldest available change, so that reading fails if that
    /// change is deleted first.
    ///
    /// # Errors
    /// The errors of GetShardIterator and GetRecords.
    async fn begin_oldest(&mut self) -> Result<()> {
        let limit = self.limit.replace(1);
        let first = self.next().await;
        self.limit = limit;
        if let Some(first) = first?.unwrap_or_default().first() {
            self.begin_at(Some(first.sequence_number.clone()));
        }
        Ok(())
    }

    /// Starts at the change with this sequence number, or at the oldest available one.
    pub(crate) fn begin_at(&mut self, number: Option<String>) {
        let kind = match number {
            Some(_) => ShardIteratorType::AtSequenceNumber,
            None => ShardIteratorType::TrimHorizon,
        };
        (self.start, self.iterator, self.is_over) = ((kind, number), None, false);
    }

    /// The sequence number at which to continue. `None` at the start of the shard.
    pub(crate) fn position(&self) -> Option<String> {
        let number = self.iterator.as_deref().and_then(sequence_number_in);
        number.map(|number| number.to_string()).or_else(|| self.start.1.clone())
    }

    async fn read(&self, iterator: &str) -> Result<Records> {
        let mut request = self.client.get_records().shard_iterator(iterator);
        if let Some(limit) = self.limit {
            request = request.limit(limit);
        }
        request.send().await
    }

    async fn new_iterator(&self) -> Result<String> {
        let (kind, number) = &self.start;
        let mut request = self.client.get_shard_iterator().stream_arn(&self.stream_arn);
        request = request.shard_id(&self.shard_id).shard_iterator_type(*kind);
        if let Some(number) = number {
            request = request.sequence_number(number);
        }
        Ok(request.send().await?.shard_iterator)
    }

    /// Reads the next changes, possibly none. Returns `None` at the end of the shard.
    ///
    /// # Errors
    /// The errors of GetShardIterator and GetRecords. The next call continues at the same position.
    pub(crate) async fn next(&mut self) -> Result<Option<Vec<ItemChange>>> {
        if self.is_over {
            return Ok(None);
        }
        let mut iterator = match self.iterator.take() {
            Some(iterator) => iterator,
            None => self.new_iterator().await?,
        };
        let mut read = self.read(&iterator).await;
        if let Err(error) = &read
            && error.kind() == ErrorKind::ExpiredIterator
            && let Some(number) = sequence_number_in(&iterator)
        {
            self.start = (ShardIteratorType::AtSequenceNumber, Some(number.to_string()));
            iterator = self.new_iterator().await?;
            read = self.read(&iterator).await;
        }
        match read {
            Ok(Records { records, next_shard_iterator }) => {
                self.is_over = next_shard_iterator.is_none();
                if self.is_over {
                    // Store a position past every possible change, so that a resume token stays
                    // valid after the shard's changes are deleted.
                    let end = SequenceNumber { index: u64::MAX, ordinal: u32::MAX };
                    self.start = (ShardIteratorType::AtSequenceNumber, Some(end.to_string()));
                }
                self.iterator = next_shard_iterator;
                Ok(Some(records))
            }
            Err(error) => {
                self.iterator = Some(iterator);
                Err(error)
            }
        }
    }

    /// Converts the reader into a stream that polls the shard for changes until the shard ends.
    fn changes(self) -> impl Stream<Item = Result<Change>> + Send {
        let pages = stream::try_unfold((self, PAUSE_MIN), |(mut reader, mut pause)| async move {
            let mut failures = 0;
            loop {
                match reader.next().await {
                    Ok(None) => return Ok(None),
                    Ok(Some(changes)) if !changes.is_empty() => {
                        let next = changes[1..].iter().map(|next| next.sequence_number.clone());
                        let position_after: Vec<_> =
                            next.map(Some).chain([reader.position()]).collect();
                        let changes = changes.into_iter().zip(position_after).map(Ok);
                        return Ok(Some((stream::iter(changes), (reader, PAUSE_MIN))));
                    }
                    Ok(Some(_)) => failures = 0,
                    Err(error) if is_temporary(&error, &mut failures) => {}
                    Err(error) => return Err(error),
                }
                sleep(pause).await;
                pause = (pause * 2).min(PAUSE_MAX);
            }
        });
        pages.try_flatten()
    }
}

/// The sequence number in a shard iterator.
fn sequence_number_in(iterator: &str) -> Option<SequenceNumber> {
    iterator.parse::<ShardIterator>().ok().map(|iterator| iterator.next)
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
