//! Reads one shard of a stream.

use std::time::Duration;

use futures::stream::{self, Stream, TryStreamExt as _};
use stator_model::api::{Shard, ShardIteratorType};
use stator_model::backoff::Backoff;
use stator_model::error::ErrorKind;
use stator_model::stream::{SequenceNumber, ShardIterator};
use tokio::time::sleep;

use super::is_temporary;
use crate::Client;
use crate::error::Result;
use crate::request::stream::{ItemChange, Records};

/// The initial pause after an empty read. It doubles with each further empty read.
pub(super) const PAUSE_MIN: Duration = Duration::from_millis(20);
/// The longest pause after an empty read.
pub(super) const PAUSE_MAX: Duration = Duration::from_millis(500);
/// The position of the oldest available change. Unlike `TRIM_HORIZON`, it includes the changes of
/// the shard's items in its ancestors.
pub(super) const OLDEST: SequenceNumber = SequenceNumber { index: 0, ordinal: 0 };
/// The position in a shard that was read to its end.
pub(super) const END: SequenceNumber = SequenceNumber { index: u64::MAX, ordinal: u32::MAX };

/// A change, and the sequence number at which to continue in its shard.
pub(super) type Change = (ItemChange, Option<String>);

/// Reads the pages of one shard. Requests a new iterator when the current one expires.
pub(crate) struct ShardReader {
    client: Client,
    stream_arn: String,
    pub(super) shard_id: String,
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
            start: (ShardIteratorType::AtSequenceNumber, None),
            iterator: None,
            is_over: false,
            limit: None,
        }
    }

    /// A reader that continues where the shard's parent ends.
    pub(super) fn after_parent(client: &Client, stream_arn: &str, shard: &Shard) -> Self {
        let mut reader = Self::new(client, stream_arn, &shard.shard_id);
        reader.begin_at(shard.starting_sequence_number.clone());
        reader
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
    pub(super) async fn begin_oldest(&mut self) -> Result<()> {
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
        let kind = ShardIteratorType::AtSequenceNumber;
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

    pub(super) async fn new_iterator(&self) -> Result<String> {
        let (kind, number) = &self.start;
        let mut request = self.client.get_shard_iterator().stream_arn(&self.stream_arn);
        request = request.shard_id(&self.shard_id).shard_iterator_type(*kind);
        if *kind == ShardIteratorType::AtSequenceNumber {
            request = request.sequence_number(number.clone().unwrap_or_else(|| OLDEST.to_string()));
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
                    self.start = (ShardIteratorType::AtSequenceNumber, Some(END.to_string()));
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
    pub(super) fn changes(self) -> impl Stream<Item = Result<Change>> + Send {
        let pages = stream::try_unfold(self, |mut reader| async move {
            let (mut backoff, mut failures) = (Backoff::new(PAUSE_MIN, PAUSE_MAX), 0);
            loop {
                match reader.next().await {
                    Ok(None) => return Ok(None),
                    Ok(Some(changes)) if !changes.is_empty() => {
                        let next = changes[1..].iter().map(|next| next.sequence_number.clone());
                        let position_after: Vec<_> =
                            next.map(Some).chain([reader.position()]).collect();
                        let changes = changes.into_iter().zip(position_after).map(Ok);
                        return Ok(Some((stream::iter(changes), reader)));
                    }
                    Ok(Some(_)) => failures = 0,
                    Err(error) if is_temporary(&error, &mut failures) => {}
                    Err(error) => return Err(error),
                }
                sleep(backoff.next_pause()).await;
            }
        });
        pages.try_flatten()
    }
}

/// The sequence number in a shard iterator.
fn sequence_number_in(iterator: &str) -> Option<SequenceNumber> {
    iterator.parse::<ShardIterator>().ok().map(|iterator| iterator.next)
}
