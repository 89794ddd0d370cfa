//! Reads from the engine. They see applied entries, and nothing in flight.
//!
//! The caller has to decide whether the result may be returned. Before and after the read, it
//! checks the lease, the applied index and the [`DataGeneration`](super::DataGeneration) (R5).
//!
//! A page is read from a snapshot of the engine. If the engine has no snapshots, writes wait
//! meanwhile. So the page has each item once, as it was before or after a concurrent write.

use std::ops::ControlFlow;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use stator_model::EncodedItem;
use stator_model::error::Error as RequestError;
use stator_model::key::{Key, KeyRange, LocalIndexKey};
use stator_model::read::{Page, PageBuilder, Position, PreparedQuery, PreparedScan};

use super::spec::PartitionSpec;
use crate::engine::{Direction, Engine, Reader};
use crate::error::Error;
use crate::item::StoredItem;
use crate::key::{
    ITEM_PREFIX_BYTES, LOCAL_INDEX_PREFIX_BYTES, hash_range, hex, item_key, local_index_range,
};

/// How many items are read between two checks of the deadline.
pub const ITEMS_BETWEEN_LOOKS: u32 = 32;
/// The deadline is also checked after so many bytes, because a page can have few, large items.
const BYTES_BETWEEN_CHECKS: usize = 128 << 10;

/// Why a read has failed.
#[derive(Clone, Debug, PartialEq)]
pub enum ReadError {
    /// The requested data is not in the partition's range. The caller has used an outdated route,
    /// and needs one that is newer than this generation.
    Moved {
        /// The version of the partition's hash range on this replica.
        generation: u64,
    },
    /// An error to return to the client, for example because the filter cannot be evaluated on an
    /// item.
    Refused(RequestError),
    /// A fault of storage.
    Fault(Error),
}

impl From<Error> for ReadError {
    fn from(error: Error) -> Self {
        Self::Fault(error)
    }
}

impl From<RequestError> for ReadError {
    fn from(error: RequestError) -> Self {
        Self::Refused(error)
    }
}

/// Why a page gets no more items from a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stop {
    /// The partition has no more items in the range. The page can continue after `last_hash`.
    End {
        /// The last hash that was read.
        last_hash: u64,
    },
    /// The page is full.
    Full,
    /// The deadline has passed.
    Expired,
}

/// Returns whether the deadline of a page has passed.
pub type Expired<'a> = dyn FnMut() -> bool + 'a;

/// The item with this key, if there is one.
///
/// # Errors
/// `Moved` if the key is not in the partition; `Fault` if the engine fails or the item is corrupt.
pub fn get(
    reader: &dyn Reader,
    spec: &PartitionSpec,
    key: &Key,
) -> Result<Option<EncodedItem>, ReadError> {
    if !spec.owns(key.hash()) {
        return Err(moved(spec));
    }
    let key = item_key(spec.table_id, key);
    match reader.get(&key)? {
        Some(value) => Ok(Some(StoredItem::open_with_size(value, &key)?.0.item)),
        None => Ok(None),
    }
}

/// Reads one page of a Query, until the page is full or the deadline has passed. The page includes
/// the position to continue from.
///
/// # Errors
/// `Moved` if the partition key is not in the partition; `Refused` if the filter does not fit an
/// item; `Fault` if the engine fails or an item is corrupt.
pub fn query(
    engine: &dyn Engine,
    spec: &PartitionSpec,
    query: &PreparedQuery,
    expired: &mut Expired<'_>,
) -> Result<Page, ReadError> {
    let mut page = query.page();
    let stop = fill_query(engine, spec, query, &mut page, expired)?;
    Ok(page.finish(stop == Stop::Expired)?)
}

/// Adds the items of a Query to its page, and returns why it stopped.
///
/// # Errors
/// The errors of [`query`].
pub fn fill_query(
    engine: &dyn Engine,
    spec: &PartitionSpec,
    query: &PreparedQuery,
    page: &mut PageBuilder<'_>,
    expired: &mut Expired<'_>,
) -> Result<Stop, ReadError> {
    if !spec.owns(query.hash) {
        return Err(moved(spec));
    }
    let of_hash = match query.index {
        None => hash_range(spec.table_id, query.hash, query.hash),
        Some(number) => local_index_range(spec.table_id, number, query.hash, query.hash),
    };
    let range = KeyRange {
        start: with_prefix(&of_hash.start, &query.range.start),
        end: match &query.range.end {
            Some(end) => Some(with_prefix(&of_hash.start, end)),
            None => of_hash.end,
        },
    };
    let direction = if query.forward { Direction::Forward } else { Direction::Backward };
    let reading = PageScope { spec, index: query.index, last_hash: query.hash };
    fill(engine, &reading, &range, direction, page, expired)
}

/// Adds the items of this partition to a page of a Scan, and returns why it stopped. The page may
/// have started in the previous partition, and may continue in the next one.
///
/// # Errors
/// `Moved` if the start position is after the partition, or the last hash to read is before it;
/// `Refused` if the filter does not fit an item; `Fault` if the engine fails or an item is corrupt.
pub fn scan(
    engine: &dyn Engine,
    spec: &PartitionSpec,
    scan: &PreparedScan,
    page: &mut PageBuilder<'_>,
    expired: &mut Expired<'_>,
) -> Result<Stop, ReadError> {
    let Position { hash, key } = &scan.start;
    let last_hash = scan.last_hash.min(spec.hash_end);
    if *hash > spec.hash_end || last_hash < spec.hash_start {
        return Err(moved(spec));
    }
    let first_hash = (*hash).max(spec.hash_start);
    let mut range = match scan.index {
        None => hash_range(spec.table_id, first_hash, last_hash),
        Some(number) => local_index_range(spec.table_id, number, first_hash, last_hash),
    };
    if *hash >= spec.hash_start {
        range.start = with_prefix(&range.start, key);
    }
    let reading = PageScope { spec, index: scan.index, last_hash };
    fill(engine, &reading, &range, Direction::Forward, page, expired)
}

/// The partition or local index that a page is read from.
struct PageScope<'a> {
    spec: &'a PartitionSpec,
    /// The number of the local index whose keys are read. `None` if these are the keys of the items
    /// themselves.
    index: Option<u8>,
    last_hash: u64,
}

impl PageScope<'_> {
    /// Returns the pagination key, the item and its stored size for a scanned key and value. For a
    /// local index, looks up the item, and returns `None` if it was deleted or its index key has
    /// changed.
    fn resolve(
        &self,
        reader: &dyn Reader,
        mut key: Bytes,
        value: Bytes,
    ) -> Result<Option<(Bytes, EncodedItem, Option<u64>)>, Error> {
        let Some(number) = self.index else {
            let (StoredItem { item, .. }, size) = StoredItem::open_with_size(value, &key)?;
            key.advance(ITEM_PREFIX_BYTES.min(key.len()));
            return Ok(Some((key, item, size)));
        };
        let corrupt = |what: &str| Error::corruption(format!("key {}", hex(&key)), 0, what);
        let schema_mismatch = || corrupt("it does not match the index's key schema");
        let schema = &self.spec.key_schema;
        let index = schema.local_indexes.get(usize::from(number)).ok_or_else(schema_mismatch)?;
        let index_key = key.slice(LOCAL_INDEX_PREFIX_BYTES.min(key.len())..);
        let (primary, _) =
            LocalIndexKey::split(schema, index, &index_key).ok_or_else(schema_mismatch)?;
        let item_key = item_key(self.spec.table_id, &primary);
        let Some(value) = reader.get(&item_key)? else { return Ok(None) };
        let (StoredItem { item, .. }, size) = StoredItem::open_with_size(value, &item_key)?;
        let current_key = LocalIndexKey::of_item(index, &primary, &item);
        let is_here = current_key.is_ok_and(|it| it.is_some_and(|it| *it.bytes() == index_key));
        Ok(is_here.then_some((index_key, item, size)))
    }
}

/// Fills a page from a range of engine keys.
fn fill(
    engine: &dyn Engine,
    reading: &PageScope<'_>,
    range: &KeyRange,
    direction: Direction,
    page: &mut PageBuilder<'_>,
    expired: &mut Expired<'_>,
) -> Result<Stop, ReadError> {
    if page.is_full() {
        return Ok(Stop::Full);
    }
    let view = engine.snapshot();
    let reader: &dyn Reader = view.as_deref().unwrap_or(engine);
    // Without a snapshot, block writes during the scan. Otherwise, the scan could miss an item that
    // moves to an index position that it has already passed.
    let _held = view.is_none().then(|| engine.hold_writes());
    let mut stop = Stop::End { last_hash: reading.last_hash };
    let mut refused = None;
    let mut read = 0u32;
    reader.scan(range, direction, &mut |key, value| {
        let Some((key, item, size)) = reading.resolve(reader, key, value)? else {
            return Ok(ControlFlow::Continue(()));
        };
        let step = page.scanned_bytes() / BYTES_BETWEEN_CHECKS;
        match page.push_with_size(key, item, size) {
            Ok(ControlFlow::Continue(())) => {}
            Ok(ControlFlow::Break(())) => {
                stop = Stop::Full;
                return Ok(ControlFlow::Break(()));
            }
            Err(error) => {
                refused = Some(error);
                return Ok(ControlFlow::Break(()));
            }
        }
        read += 1;
        let is_due = read.is_multiple_of(ITEMS_BETWEEN_LOOKS)
            || page.scanned_bytes() / BYTES_BETWEEN_CHECKS > step;
        if is_due && expired() {
            stop = Stop::Expired;
            return Ok(ControlFlow::Break(()));
        }
        Ok(ControlFlow::Continue(()))
    })?;
    refused.map_or(Ok(stop), |error| Err(error.into()))
}

const fn moved(spec: &PartitionSpec) -> ReadError {
    ReadError::Moved { generation: spec.generation }
}

/// An engine key: a prefix, followed by the bytes of a key.
fn with_prefix(prefix: &[u8], key: &[u8]) -> Bytes {
    let mut bytes = BytesMut::with_capacity(prefix.len() + key.len());
    bytes.put_slice(prefix);
    bytes.put_slice(key);
    bytes.freeze()
}

#[cfg(test)]
mod tests;
