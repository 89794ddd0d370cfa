//! Scan: reads a whole table, or one segment of it, in the order of the hashes.
//!
//! The engine orders items by the hash of their partition key, and a partition is a range of
//! hashes. So a scan reads one partition after the other, and each can be split into segments by
//! hash.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use bytes::Bytes;

use super::page::{PageBuilder, Selection, parse_expressions};
use super::query::{after, named_index};
use crate::api::{Scan, Segment, Select};
use crate::error::{Cause, Error, Result};
use crate::expiry::Hidden;
use crate::expr::Substitutions;
use crate::expr::scalars::refuse_parts_of_keys;
use crate::key::{Key, LocalIndexKey, empty_index_key};
use crate::schema::{KeyAttribute, KeySchema, LocalIndex};
use crate::value::{AttributeValue, Item};

/// A position in the order of a scan.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    /// The hash of the partition key.
    pub hash: u64,
    /// The encoded key. An empty key means the position before all keys with this hash.
    pub key: Bytes,
}

/// A Scan that is ready to run.
#[derive(Clone, Debug, PartialEq)]
pub struct PreparedScan {
    /// The position at which to start.
    pub start: Position,
    /// The last hash to read.
    pub last_hash: u64,
    /// The position in `KeySchema::local_indexes` of the index to read, or `None` to read the table
    /// itself.
    pub index: Option<u8>,
    selection: Selection,
}

/// Returns the range of hashes of a segment of a parallel scan, which is numbered from 0. The
/// segments cover each hash once, and their sizes differ by at most one.
///
/// A `total_segments` of 0 is treated as 1, and a `segment` that is too high as the last segment.
/// Request validation refuses both.
#[must_use]
pub fn segment_range(segment: u32, total_segments: u32) -> RangeInclusive<u64> {
    let total = u128::from(total_segments.max(1));
    let segment = u128::from(segment).min(total - 1);
    let hashes = 1u128 << 64;
    let first_of = |segment: u128| hashes * segment / total;
    // Both ends fit in 64 bits, because even the last segment ends below 2^64.
    first_of(segment) as u64..=(first_of(segment + 1) - 1) as u64
}

impl Scan {
    /// Checks the read against the table's key schema and parses its expressions.
    ///
    /// # Errors
    /// `ValidationException` with DynamoDB's text if an expression is invalid, the start key is
    /// invalid or not in the segment, or a placeholder is unused.
    pub fn prepare(&self, schema: &KeySchema) -> Result<PreparedScan> {
        let substitutions = Substitutions::new(
            &self.expression_attribute_names,
            &self.expression_attribute_values,
        )?;
        let (filter, projection) = parse_expressions(
            self.filter_expression.as_deref(),
            self.projection_expression.as_deref(),
            substitutions,
        )?;
        let (number, index) = named_index(schema, self.index_name.as_deref())?.unzip();
        let (segment, total) = match self.segment {
            Some(Segment { segment: Some(segment), total_segments: Some(total) }) => {
                (segment, total)
            }
            _ => (0, 1),
        };
        let hashes = segment_range(segment, total);
        let start = match &self.exclusive_start_key {
            None => Position { hash: *hashes.start(), key: Bytes::new() },
            Some(start) => {
                let (hash, start) = start_key(schema, index, self.index_name.as_deref(), start)?;
                if !hashes.contains(&hash) {
                    return Err(Error::validation(format!(
                        "The provided starting key is invalid: Invalid ExclusiveStartKey. Please use ExclusiveStartKey \
                         with correct Segment. TotalSegments: {total} Segment: {segment}"
                    )));
                }
                Position { hash, key: after(&start) }
            }
        };
        refuse_parts_of_keys(projection.as_ref(), schema)?;
        refuse_parts_of_keys(filter.as_ref(), schema)?;
        Ok(PreparedScan {
            start,
            last_hash: *hashes.end(),
            index: number,
            selection: Selection {
                hidden: None,
                schema: schema.clone(),
                index: index.cloned(),
                whole_items: self.select == Some(Select::AllAttributes),
                filter,
                projection,
                count_only: self.select == Some(Select::Count),
                limit: self.limit,
                is_single_item: false,
            },
        })
    }
}

impl PreparedScan {
    pub(super) fn into_selection(self) -> Selection {
        self.selection
    }

    /// Makes the read skip items that have expired according to `hidden`.
    #[must_use]
    pub fn without(mut self, hidden: Option<Hidden>) -> Self {
        self.selection.hidden = hidden;
        self
    }

    /// Creates an empty page for the items to read.
    #[must_use]
    pub const fn page(&self) -> PageBuilder<'_> {
        PageBuilder::new(&self.selection)
    }
}

/// Returns the hash of the partition key and the encoded key after which to continue.
fn start_key(
    schema: &KeySchema,
    index: Option<&LocalIndex>,
    index_name: Option<&str>,
    start: &Item,
) -> Result<(u64, Bytes)> {
    let read = match index {
        Some(index) => LocalIndexKey::of_attributes(schema, index, start)
            .map(|(key, entry)| (key.hash(), entry.bytes().clone())),
        None => Key::of_key_attributes(schema, start).map(|key| (key.hash(), key.bytes().clone())),
    };
    read.map_err(|error| match (index_name, error.reason()) {
        (Some(name), Some(Cause::EmptyKey { attribute, kind })) => {
            let message = empty_index_key(name, attribute, kind);
            error.with_message(message)
        }
        (Some(_), _) => invalid_index_start(schema, &schema.ordered_by(index), start, error),
        (None, _) => invalid_start(&error),
    })
}

fn invalid_start(error: &Error) -> Error {
    Error::validation(format!("The provided starting key is invalid: {}", error.message()))
}

/// Creates the error for an invalid start key of an index scan. DynamoDB checks the index key
/// first, with a shorter message.
fn invalid_index_start(schema: &KeySchema, order: &KeySchema, start: &Item, error: Error) -> Error {
    let keys = schema.own_keys().chain(&schema.behind).chain(order.own_keys());
    let names: BTreeSet<&String> = keys.map(|key| &key.name).collect();
    if !names.into_iter().eq(start.keys()) {
        return Error::validation("The provided starting key is invalid");
    }
    let fits = |key: &KeyAttribute| {
        start.get(&key.name).map(AttributeValue::attribute_type)
            == Some(key.key_type.attribute_type())
    };
    if order.own_keys().all(fits) { invalid_start(&error) } else { error }
}
