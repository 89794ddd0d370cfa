//! Writes the changes of a load in rounds, each of several batches at once.
//!
//! A round has at most one change per item, and finishes before the next round starts. So if the
//! files change an item several times, the last change wins.
//!
//! The error of a batch does not name the item. So each change is checked here, and one that only
//! the database can judge is sent alone.

use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use serde_json::json;
use stator_client::TableDescription;
use stator_client::api::WriteRequest;
use stator_files::{Change as Kind, Record};
use stator_model::EncodedItem;
use stator_model::backoff::Backoff;
use stator_model::error::ErrorCode;
use stator_model::key::Key;
use stator_model::schema::KeySchema;
use stator_proto::json::item_to_dynamodb_json;
use tokio::time::Instant;

use super::repeats::Repeats;
use super::skipped::Skipped;
use super::sources::Change;
use crate::endpoints::Connection;
use crate::key_advice;
use crate::output::{Failure, note};
use crate::table::describe;

/// How long a batch is repeated while the database accepts none of it, as during a long merge.
const OVERLOAD_PATIENCE: Duration = Duration::from_secs(300);
const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_millis(250);
/// The maximum number of items in one batch.
const BATCH: usize = stator_model::limits::BATCH_WRITE_REQUESTS_MAX;
/// Batches that are in flight at once.
const BATCHES: usize = 8;
/// The maximum number of changes in a round.
pub(super) const CHANGES: usize = BATCH * BATCHES;

/// Writes changes to a table.
pub(super) struct Rounds<'a> {
    connection: &'a Connection,
    table: &'a TableDescription,
    repeats: Repeats,
    /// Where invalid items go. Without it, the first one ends the load.
    skipped: Option<Skipped>,
}

/// A change that has passed [`check`].
struct Pending {
    file: Arc<str>,
    record: Record,
    request: WriteRequest,
    is_incremental: bool,
}

/// Why a change is invalid. It is displayed after the position of the change.
pub(super) enum Refusal {
    /// The change does not fit the primary key. The text continues a sentence about the item.
    Key(String),
    /// Any other reason.
    Other(String),
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Key(why) => f.write_str(why),
            Self::Other(why) => write!(f, ": {why}"),
        }
    }
}

impl<'a> Rounds<'a> {
    pub(super) fn new(
        connection: &'a Connection,
        table: &'a TableDescription,
        skipped: Option<Skipped>,
    ) -> Self {
        Self { connection, table, repeats: Repeats::default(), skipped }
    }

    /// The file of the invalid items.
    pub(super) fn skipped(&self) -> Option<&Skipped> {
        self.skipped.as_ref()
    }

    /// Whether a change is a valid deletion.
    pub(super) fn is_deletion(&self, change: &Kind) -> bool {
        matches!(change, Kind::Delete(key) if Key::of_key_attributes(&self.table.key_schema, key).is_ok())
    }

    /// Writes these changes, and returns how many were skipped. If an invalid one ends the load,
    /// those before it are written.
    pub(super) async fn write(
        &mut self,
        changes: impl IntoIterator<Item = Change>,
    ) -> Result<u64, Failure> {
        let (mut round, mut skipped) = (HashMap::new(), 0);
        for Change { file, record, is_incremental } in changes {
            let record = match record {
                Ok(record) => record,
                Err(invalid) => {
                    let (position, row) = ((invalid.number, invalid.line), invalid.row.as_deref());
                    if let Some(skipped) = &mut self.skipped {
                        skipped.write(&file, position, &invalid.why, row)?;
                    }
                    skipped += 1;
                    continue;
                }
            };
            let checked = check(&self.table.table_name, &self.table.key_schema, &record.change);
            let (key, request) = match checked {
                Ok(checked) => checked,
                Err(why) => {
                    if self.skipped.is_none() {
                        self.send_round(&mut round).await?;
                    }
                    self.refuse(&file, &record, &why)?;
                    skipped += 1;
                    continue;
                }
            };
            let pending = Pending { file, record, request, is_incremental };
            if self.fits_indexes(&key, &pending.request) {
                self.count(&key, &pending);
                round.insert(key, pending);
                continue;
            }
            // The database accepts an invalid key of an index if the stored item already has it.
            skipped += self.send_round(&mut round).await?;
            match self.send_alone(&pending).await? {
                true => self.count(&key, &pending),
                false => skipped += 1,
            }
        }
        Ok(skipped + self.send_round(&mut round).await?)
    }

    /// Checks that all changes went to one table.
    pub(super) async fn check_table(&self) -> Result<(), Failure> {
        let current = describe(self.connection, &self.table.table_name).await?;
        super::target::check_same(self.table, current.table_id)
    }

    /// Says how many of the `loaded` items have replaced others. `is_alone` means that the table
    /// has no other changes than their puts.
    pub(super) async fn note_repeats(&self, loaded: u64, is_alone: bool, is_resumed: bool) {
        let (mut count, mut is_exact) = (self.repeats.count, !self.repeats.is_full && !is_resumed);
        // Ignore a failure: the load is complete.
        if is_alone
            && !is_exact
            && let Ok(table) = describe(self.connection, &self.table.table_name).await
        {
            (count, is_exact) = (loaded.saturating_sub(table.item_count), true);
        }
        let distinct = loaded.saturating_sub(count);
        let found = match (is_exact, is_alone) {
            (true, true) => format!("{distinct} items in the table: {count}"),
            (true, false) => format!("{distinct} different keys: {count}"),
            (false, _) => format!("at least {count}"),
        };
        if count > 0 {
            note(format_args!(
                "{loaded} rows read, {found} rows repeat a key. If they are different items, the primary key lacks an attribute, such as a sort key"
            ));
        }
    }

    fn fits_indexes(&self, key: &Key, request: &WriteRequest) -> bool {
        let WriteRequest::Put(item) = request else { return true };
        self.table.global_indexes.iter().all(|known| known.index.key_of(key, item).is_ok())
    }

    /// Remembers a key, and names the first item that repeats one.
    fn count(&mut self, key: &Key, Pending { file, record, is_incremental, .. }: &Pending) {
        if *is_incremental || matches!(record.change, Kind::Delete(_)) {
            self.repeats.delete(key);
        } else if self.repeats.put(key) && self.repeats.count == 1 {
            note(format_args!(
                "{file}: {record} has the same key as an earlier one and replaces it. There may be more of them"
            ));
        }
    }

    /// Skips an invalid change, or fails with its position.
    fn refuse(&mut self, file: &str, record: &Record, why: &Refusal) -> Result<(), Failure> {
        let Some(skipped) = &mut self.skipped else {
            return Err(Failure::refused(format!("{file}: {record}{why}")));
        };
        let row = match &record.change {
            Kind::Put(item) => item_to_dynamodb_json(item),
            Kind::Delete(key) => json!({ "DeleteRequest": { "Key": item_to_dynamodb_json(key) } }),
        };
        let why = match why {
            Refusal::Key(why) => format!("the item{why}"),
            Refusal::Other(why) => why.clone(),
        };
        skipped.write(file, (record.number, record.line), &why, Some(&row.to_string()))
    }

    /// Writes and empties a round. Returns how many changes were skipped.
    async fn send_round(&mut self, round: &mut HashMap<Key, Pending>) -> Result<u64, Failure> {
        let round: Vec<_> = round.drain().map(|(_, pending)| pending).collect();
        let batches: Vec<_> = round.chunks(BATCH).map(|batch| self.send(batch)).collect();
        let refusals: Vec<_> = stream::iter(batches).buffered(BATCHES).try_collect().await?;
        // The table may have got an index during the load. Find the changes that it refuses.
        let refused = round.chunks(BATCH).zip(refusals).filter(|(_, why)| why.is_some());
        let suspects: Vec<_> = refused.flat_map(|(batch, _)| batch).collect();
        let mut skipped = 0;
        for pending in suspects {
            skipped += u64::from(!self.send_alone(pending).await?);
        }
        Ok(skipped)
    }

    /// Writes one change. Returns false if it was skipped.
    async fn send_alone(&mut self, pending: &Pending) -> Result<bool, Failure> {
        let Some(why) = self.send(std::slice::from_ref(pending)).await? else { return Ok(true) };
        self.refuse(&pending.file, &pending.record, &why).map(|()| false)
    }

    /// Sends a batch. Returns the reason if the database finds it invalid.
    async fn send(&self, batch: &[Pending]) -> Result<Option<Refusal>, Failure> {
        let requests = batch.iter().map(|pending| pending.request.clone()).collect();
        let mut left = BTreeMap::from([(self.table.table_name.clone(), requests)]);
        let count = |writes: &BTreeMap<_, Vec<_>>| writes.values().map(Vec::len).sum::<usize>();
        let (mut last_progress, mut backoff) = (Instant::now(), Backoff::new(PAUSE_MIN, PAUSE_MAX));
        loop {
            // `write_all` would not say which items it has written before an error.
            let request = self.connection.client.batch_write_item().set_request_items(left.clone());
            let (written, may_retry) =
                (request.send().await, last_progress.elapsed() < OVERLOAD_PATIENCE);
            match written.map(|answer| answer.unprocessed_items) {
                Ok(unprocessed) if count(&unprocessed) == 0 => return Ok(None),
                Ok(unprocessed) if count(&unprocessed) < count(&left) => {
                    (left, last_progress) = (unprocessed, Instant::now());
                    backoff.reset();
                }
                Ok(_) if may_retry => {}
                Ok(_) => {
                    return Err(Failure::refused(
                        "the database accepts no more writes at the moment",
                    ));
                }
                Err(error) if may_retry && error.code() == Some(ErrorCode::Overloaded) => {}
                Err(error) if error.is_validation() => {
                    return Ok(Some(Refusal::Other(error.message().to_owned())));
                }
                Err(error) => return Err(self.connection.failure(error)),
            }
            tokio::time::sleep(backoff.next_pause()).await;
        }
    }
}

/// Checks a change as the database does, except for global indexes. Returns its key and its
/// request.
pub(super) fn check(
    table: &str,
    schema: &KeySchema,
    change: &Kind,
) -> Result<(Key, WriteRequest), Refusal> {
    let (item, request) = match change {
        Kind::Put(item) => (item, WriteRequest::Put(EncodedItem::encode(item))),
        Kind::Delete(key) => (key, WriteRequest::Delete(key.clone())),
    };
    if let Some(why) = key_advice::explain(table, schema, "", item) {
        return Err(Refusal::Key(why));
    }
    let prepared = request.prepare(schema);
    Ok((prepared.map_err(|why| Refusal::Other(why.message().to_owned()))?.key, request))
}
