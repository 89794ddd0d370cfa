//! Checks the values under the keys of a partition.

use bytes::Bytes;
use stator_model::EncodedItem;

use super::calls::CallRecord;
use super::change::ItemChange;
use super::change_log::ChangeLog;
use super::collection;
use super::lineage::Lineage;
use super::settings::Settings;
use super::source;
use super::tombstone;
use super::transactions::records::{CommitRecord, Lock, Record as _, Summary, TokenRecord};
use crate::error::{Error, Result};
use crate::item::StoredItem;
use crate::key::{EngineKey, hex};

/// Validates a stored value according to its kind of key. Returns the item if the key is an item
/// key, with the size in its header.
///
/// # Errors
/// `Error::Corruption` if the value is not what was stored, or if a partition cannot have this key;
/// `Error::Version` if the value is newer than this code.
pub(super) fn open(key: &Bytes, value: &Bytes) -> Result<Option<(EncodedItem, Option<u64>)>> {
    match EngineKey::decode(key)? {
        EngineKey::Item { .. } => {
            let (stored, size) = StoredItem::open_with_size(value.clone(), key)?;
            return Ok(Some((stored.item, size)));
        }
        EngineKey::Settings { group } => drop(Settings::decode(group, value)?),
        EngineKey::ChangeLog { group } => drop(ChangeLog::decode(group, value)?),
        EngineKey::Source { .. } => drop(source::decode(key, value)?),
        EngineKey::Tombstone { .. } => drop(tombstone::open(key, value)?),
        EngineKey::Collection { .. } => drop(collection::open(key, value)?),
        EngineKey::Transactions { .. } => drop(Summary::open(key, value)?),
        EngineKey::Lineage { .. } => drop(Lineage::open(key, value)?),
        EngineKey::Lock { .. } => drop(Lock::open(key, value)?),
        EngineKey::Commit { .. } => drop(CommitRecord::open(key, value)?),
        EngineKey::Token { .. } => drop(TokenRecord::open(key, value)?),
        EngineKey::Calls { .. } => drop(CallRecord::open(key, value)?),
        EngineKey::Change { .. } => drop(ItemChange::decode(key, value)?),
        EngineKey::Expiry { .. } | EngineKey::LocalIndex { .. } if value.is_empty() => {}
        EngineKey::Expiry { .. } | EngineKey::LocalIndex { .. } => {
            let place = format!("key {}", hex(key));
            return Err(Error::corruption(place, 0, "it has a value"));
        }
        EngineKey::Node | EngineKey::Replica { .. } | EngineKey::Applied { .. } => {
            let place = format!("key {}", hex(key));
            return Err(Error::corruption(place, 0, "a partition cannot have this key"));
        }
    }
    Ok(None)
}
