//! Writes the changes of a load in rounds, each of several batches at once.
//!
//! A round has at most one change per item, and finishes before the next round starts. So if the files change an item
//! several times, the last change wins.

use std::collections::HashMap;

use futures::stream::{self, TryStreamExt as _};
use stator_client::api::WriteRequest;
use stator_client::{delete, put};
use stator_files::{Change as Kind, Record};
use stator_model::key::Key;
use stator_model::schema::KeySchema;

use super::sources::Change;
use crate::cli::endpoints::Connection;
use crate::cli::key_advice;
use crate::cli::output::{Failure, note};

/// The maximum number of items in one batch.
const BATCH: usize = stator_model::limits::BATCH_WRITE_REQUESTS_MAX;
/// Batches that are in flight at once.
const BATCHES: usize = 8;
/// The maximum number of changes in a round.
pub(super) const CHANGES: usize = BATCH * BATCHES;

/// Writes changes to a table.
pub(super) struct Rounds<'a> {
    connection: &'a Connection,
    table: &'a str,
    /// The primary key.
    schema: KeySchema,
    /// Whether the user was already warned that several items have the same key.
    is_duplicate_reported: bool,
}

impl<'a> Rounds<'a> {
    pub(super) fn new(connection: &'a Connection, table: &'a str, schema: &KeySchema) -> Self {
        Self { connection, table, schema: schema.ordered_by(None), is_duplicate_reported: false }
    }

    /// Writes these changes. If one is invalid, those before it are written.
    pub(super) async fn write(
        &mut self,
        changes: impl IntoIterator<Item = Change>,
    ) -> Result<(), Failure> {
        let mut round = HashMap::new();
        let mut invalid = Ok(());
        for change in changes {
            match self.request(change) {
                Ok((key, request, location)) => {
                    if round.insert(key, request).is_some() && !self.is_duplicate_reported {
                        self.is_duplicate_reported = true;
                        note(format_args!(
                            "{location} has the same key as an earlier one and replaces it. There may be more of them"
                        ));
                    }
                }
                Err(failure) => {
                    invalid = Err(failure);
                    break;
                }
            }
        }
        let mut requests = round.into_values();
        let batches = std::iter::from_fn(|| {
            let batch: Vec<_> = requests.by_ref().take(BATCH).collect();
            (!batch.is_empty()).then_some(Ok(batch))
        });
        let written =
            stream::iter(batches).try_for_each_concurrent(BATCHES, |batch| self.send(batch));
        written.await?;
        invalid
    }

    /// Validates a change, and returns its key, its write request, and its location in the files for messages.
    fn request(&self, change: Change) -> Result<(Key, WriteRequest, String), Failure> {
        let location = format!("{}: {}", change.file, change.record);
        let key = check(self.table, &self.schema, &location, &change.record)?;
        let request = match change.record.change {
            Kind::Put(item) => put(item),
            Kind::Delete(key) => delete(key),
        };
        Ok((key, request, location))
    }

    async fn send(&self, batch: Vec<WriteRequest>) -> Result<(), Failure> {
        let left = self.connection.client.write_all(self.table, batch).await;
        let left = left.map_err(|error| self.connection.failure(error))?;
        match left.is_empty() {
            true => Ok(()),
            false => Err(Failure::refused("the database accepts no more writes at the moment")),
        }
    }
}

/// Checks that a change fits the primary key of a table, and returns its key.
pub(super) fn check(
    table: &str,
    schema: &KeySchema,
    location: &str,
    record: &Record,
) -> Result<Key, Failure> {
    let (item, key) = match &record.change {
        Kind::Put(item) => (item, Key::of_item(schema, item)),
        Kind::Delete(key) => (key, Key::of_key_attributes(schema, key)),
    };
    let why = key_advice::explain(table, schema, location, item);
    why.map_or(Ok(()), |why| Err(Failure::refused(why)))?;
    key.map_err(|why| Failure::refused(format!("{location}: {}", why.message())))
}
