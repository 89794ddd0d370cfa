//! Checks and encodes the changes of a load, because the error of a batch does not name the item.
//!
//! This runs on the thread that reads the files, while the previous round is in flight. That thread
//! also frees the decoded items, which is cheaper than on another one.

use std::fmt;

use stator_client::TableDescription;
use stator_client::api::WriteRequest;
use stator_files::{Change, Invalid, Record};
use stator_model::EncodedItem;
use stator_model::key::Key;
use stator_model::schema::KeySchema;

use crate::key_advice;

/// An item or a row of a file, after the checks that need no request.
pub(super) enum CheckedRow {
    Valid(Key, Write),
    /// It does not fit the table.
    Refused(Record, Refusal),
    /// It cannot be converted to a change.
    Unreadable(Invalid),
}

/// The encoded form of a [`Record`] that has passed [`check`].
pub(super) struct Write {
    pub(super) request: WriteRequest,
    /// Whether the keys of all global indexes are valid. If not, only the database can decide.
    pub(super) fits_indexes: bool,
    number: u64,
    line: Option<u64>,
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

impl CheckedRow {
    pub(super) fn new(table: &TableDescription, row: Result<Record, Invalid>) -> Self {
        let record = match row {
            Ok(record) => record,
            Err(invalid) => return Self::Unreadable(invalid),
        };
        match check(&table.table_name, &table.key_schema, &record.change) {
            Ok((key, request)) => {
                let Record { number, line, .. } = record;
                let fits_indexes = fits_indexes(table, &key, &request);
                Self::Valid(key, Write { request, fits_indexes, number, line })
            }
            Err(why) => Self::Refused(record, why),
        }
    }

    /// The number in the file, counted from 1.
    pub(super) fn number(&self) -> u64 {
        match self {
            Self::Valid(_, write) => write.number,
            Self::Refused(record, _) => record.number,
            Self::Unreadable(invalid) => invalid.number,
        }
    }
}

impl Write {
    pub(super) fn is_deletion(&self) -> bool {
        matches!(self.request, WriteRequest::Delete(_))
    }

    /// Decodes the record again, for a message.
    pub(super) fn to_record(&self) -> Record {
        let change = match &self.request {
            // `check` refuses an item that cannot be decoded.
            WriteRequest::Put(item) => Change::Put(item.decode().unwrap_or_default()),
            WriteRequest::Delete(key) => Change::Delete(key.clone()),
        };
        Record { change, number: self.number, line: self.line }
    }
}

fn fits_indexes(table: &TableDescription, key: &Key, request: &WriteRequest) -> bool {
    let WriteRequest::Put(item) = request else { return true };
    table.global_indexes.iter().all(|known| known.index.key_of(key, item).is_ok())
}

/// Checks a change as the database does, except for global indexes. Returns its key and its
/// request.
pub(super) fn check(
    table: &str,
    schema: &KeySchema,
    change: &Change,
) -> Result<(Key, WriteRequest), Refusal> {
    let (item, request) = match change {
        Change::Put(item) => (item, WriteRequest::Put(EncodedItem::encode(item))),
        Change::Delete(key) => (key, WriteRequest::Delete(key.clone())),
    };
    if let Some(why) = key_advice::explain(table, schema, "", item) {
        return Err(Refusal::Key(why));
    }
    let prepared = request.prepare(schema);
    Ok((prepared.map_err(|why| Refusal::Other(why.message().to_owned()))?.key, request))
}
