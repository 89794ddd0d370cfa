//! A global index in one run: of one partition of the callers' table, with one partition of entries.
//!
//! Its entries follow the items as another region does, see `regions`. Nobody else writes to them. In the end there is exactly what the items imply.

use std::collections::BTreeMap;

use stator_consensus::GroupId;
use stator_model::schema::{GlobalIndex, KeyType};
use stator_storage::item::StoredItem;
use stator_storage::key::primary_key;
use stator_storage::partition::{Settings, TableIndex};

use crate::invariants::Holds;
use crate::items::{GROUPS, key_schema};
use crate::regions::differing;
use crate::world::World;

/// The partition that is indexed.
pub(crate) const INDEXED: GroupId = GroupId(2);
/// The entries.
pub(crate) const ENTRIES: GroupId = GroupId(GROUPS + 2);

/// By the last write of an item, so that each write moves its entry.
pub(crate) fn index() -> GlobalIndex {
    GlobalIndex::new("by-last", "last", KeyType::N)
}

/// The indexes of a partition's table.
pub(crate) fn indexes(group: GroupId) -> Vec<TableIndex> {
    if group == INDEXED { vec![TableIndex { index: index(), epoch: 1 }] } else { Vec::new() }
}

impl World {
    /// In the end the index has what its items imply.
    pub(crate) fn index_is_right(&self) -> Holds {
        let node = 0;
        let settings = Settings::read(self.nodes[node].engine.as_ref(), INDEXED);
        if settings.map_err(|error| error.to_string())?.indexes.is_empty() {
            return Err("the partition does not know of its index".to_owned());
        }
        let mut implied = BTreeMap::new();
        for (key, StoredItem { item, .. }) in self.stored(node, INDEXED)? {
            let key = primary_key(&key_schema(), &key).ok_or("an item without a key")?;
            let place = index().key_of(&key, &item).map_err(|error| error.to_string())?;
            implied.extend(place.map(|place| (place.bytes().clone(), item)));
        }
        let mut entries = BTreeMap::new();
        let schema = index().key_schema(&key_schema());
        for (key, StoredItem { item, .. }) in self.stored(node, ENTRIES)? {
            let key = primary_key(&schema, &key).ok_or("an entry without a key")?;
            entries.insert(key.bytes().clone(), item);
        }
        match differing(&implied, &entries) {
            None => Ok(()),
            Some(key) => Err(format!(
                "the index is not what its items are: {key:x} is {:?}, not {:?}",
                entries.get(key),
                implied.get(key)
            )),
        }
    }
}
