//! Builds the keys that belong to an item from each other, and reads their parts.

use bytes::{Bytes, BytesMut};
use stator_model::key::Key;
use stator_model::schema::KeySchema;

use super::{COLLECTION, ITEM, ITEM_PREFIX_BYTES, LOCK, TOMBSTONE, encode_item};

/// The key of an item.
#[must_use]
pub fn item_key(table_id: u32, key: &Key) -> Bytes {
    encode_item(table_id, key.hash(), key.bytes())
}

/// The key of the tombstone of the item with this key.
#[must_use]
pub fn tombstone_key(item_key: &[u8]) -> Bytes {
    with_tag(TOMBSTONE, item_key)
}

/// The key of the item that a tombstone or a lock belongs to.
#[must_use]
pub fn item_key_of(key: &[u8]) -> Bytes {
    with_tag(ITEM, key)
}

/// The key of the lock of the item with this key.
#[must_use]
pub fn lock_key(item_key: &[u8]) -> Bytes {
    with_tag(LOCK, item_key)
}

/// The key that stores the total size of all items with the same partition key as `key`.
#[must_use]
pub fn collection_key(table_id: u32, key: &Key) -> Bytes {
    with_tag(COLLECTION, &encode_item(table_id, key.hash(), key.partition_bytes()))
}

pub(super) fn with_tag(tag: u8, key: &[u8]) -> Bytes {
    let mut out = BytesMut::from(key);
    if let Some(first) = out.first_mut() {
        *first = tag;
    }
    out.freeze()
}

/// The hash in the key of an item, or of its tombstone.
#[must_use]
pub fn hash_in(key: &[u8]) -> Option<u64> {
    let hash = key.get(ITEM_PREFIX_BYTES - 8..ITEM_PREFIX_BYTES)?;
    Some(u64::from_be_bytes(hash.try_into().ok()?))
}

/// The primary key in an item's engine key, or `None` if it does not match the schema.
#[must_use]
pub fn primary_key(schema: &KeySchema, item_key: &Bytes) -> Option<Key> {
    Key::from_encoded(schema, item_key.slice(ITEM_PREFIX_BYTES.min(item_key.len())..))
}
