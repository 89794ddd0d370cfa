//! Item collections: the total size of all items with the same partition key, including their
//! entries in local indexes.
//!
//! Only tables with local indexes limit this size (DynamoDB's 10 GB for each partition key). So
//! only their writes count it, and each also stores the new size of its collection.
//!
//! ```text
//! format 1 · size in bytes 8 · crc32 of the key and all before
//! ```

use bytes::{BufMut, Bytes};

use crate::engine::Reader;
use crate::error::{Error, Result};
use crate::partition::cursor::{self, KeyedRecord};

/// The format that is written, and the newest one that can be read.
pub const FORMAT: u8 = 1;

/// Encodes a size for a collection's key.
#[must_use]
pub fn seal(key: &[u8], size_bytes: u64) -> Bytes {
    let mut out = vec![FORMAT];
    out.put_u64(size_bytes);
    cursor::close(key, out)
}

/// Decodes the size in bytes that was read under a collection's key.
///
/// # Errors
/// `Error::Corruption` if the value is invalid or belongs to another key; `Error::Version` if it is
/// newer than this code.
pub fn open(key: &[u8], value: &Bytes) -> Result<u64> {
    let place = KeyedRecord("collection", key);
    let mut cursor = cursor::open(key, value, FORMAT, place)?;
    let size = cursor.u64().filter(|_| cursor.is_empty());
    size.ok_or_else(|| Error::corruption(place.to_string(), 0, "not a size"))
}

/// The size of the collection with this engine key, in bytes; zero if it has no items.
///
/// # Errors
/// The errors of [`open`], or a fault of the engine.
pub fn read(reader: &dyn Reader, key: &[u8]) -> Result<u64> {
    reader.get(key)?.map_or(Ok(0), |value| open(key, &value))
}
