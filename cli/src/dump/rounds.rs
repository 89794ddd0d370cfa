//! Writes the changes of a load in rounds, each of several batches at once.
//!
//! A round has at most one change per item, and finishes before the next round starts. So if the
//! files change an item several times, the last change wins.
//!
//! The error of a batch does not name the item. So a change that only the database can judge is
//! sent alone.

use std::collections::HashMap;
use std::sync::Arc;

use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use serde_json::json;
use stator_client::TableDescription;
use stator_files::{Change as Kind, Record};
use stator_model::key::Key;
use stator_proto::json::item_to_dynamodb_json;

use super::checks::{CheckedRow, Refusal, Write};
use super::repeats::Repeats;
use super::skipped::Skipped;
use super::sources::Change;
use crate::endpoints::Connection;
use crate::output::{Failure, note};
use crate::table::describe;

/// The maximum number of items in one batch.
const BATCH: usize = stator_model::limits::BATCH_WRITE_REQUESTS_MAX;
/// Batches that are in flight at once.
const BATCHES: usize = 8;
/// The maximum number of changes in a round.
pub(super) const CHANGES: usize = BATCH * BATCHES;

/// Writes changes to a table.
pub(super) struct Rounds<'a> {
    connection: &'a Connection,
    pub(super) table: &'a TableDescription,
    repeats: Repeats,
    /// Where invalid items go. Without it, the first one ends the load.
    skipped: Option<Skipped>,
}

/// A valid change.
struct Pending {
    file: Arc<str>,
    write: Write,
    is_incremental: bool,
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

    /// Writes these changes, and returns how many were skipped. If an invalid one ends the load,
    /// those before it are written.
    pub(super) async fn write(
        &mut self,
        changes: impl IntoIterator<Item = Change>,
    ) -> Result<u64, Failure> {
        let (mut round, mut skipped) = (HashMap::new(), 0);
        for Change { file, row, is_incremental } in changes {
            let (key, write) = match row {
                CheckedRow::Valid(key, write) => (key, write),
                CheckedRow::Unreadable(invalid) => {
                    let (position, row) = ((invalid.number, invalid.line), invalid.row.as_deref());
                    if let Some(skipped) = &mut self.skipped {
                        skipped.write(&file, position, &invalid.why, row)?;
                    }
                    skipped += 1;
                    continue;
                }
                CheckedRow::Refused(record, why) => {
                    if self.skipped.is_none() {
                        self.send_round(&mut round).await?;
                    }
                    self.refuse(&file, &record, &why)?;
                    skipped += 1;
                    continue;
                }
            };
            let pending = Pending { file, write, is_incremental };
            if pending.write.fits_indexes {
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

    /// Remembers a key, and names the first item that repeats one.
    fn count(&mut self, key: &Key, Pending { file, write, is_incremental }: &Pending) {
        if *is_incremental || write.is_deletion() {
            self.repeats.delete(key);
        } else if self.repeats.put(key) && self.repeats.count == 1 {
            let record = write.to_record();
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
        self.refuse(&pending.file, &pending.write.to_record(), &why).map(|()| false)
    }

    /// Sends a batch. Returns the reason if the database finds it invalid.
    async fn send(&self, batch: &[Pending]) -> Result<Option<Refusal>, Failure> {
        let requests: Vec<_> = batch.iter().map(|pending| pending.write.request.clone()).collect();
        match self.connection.client.write_all(&self.table.table_name, requests).await {
            Ok(left) if left.is_empty() => Ok(None),
            Ok(_) => Err(Failure::refused("the database accepts no more writes at the moment")),
            Err(error) if error.is_validation() => {
                Ok(Some(Refusal::Other(error.message().to_owned())))
            }
            Err(error) => Err(self.connection.failure(error)),
        }
    }
}
