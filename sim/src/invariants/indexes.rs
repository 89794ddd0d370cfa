//! A global index on one partition of the callers' table. A feed fills the index,
//! and at the end of a run it must match the items.

use std::collections::BTreeMap;

use stator_consensus::GroupId;
use stator_model::schema::{GlobalIndex, KeyType};
use stator_storage::item::StoredItem;
use stator_storage::key::primary_key;
use stator_storage::partition::TableIndex;

use crate::invariants::CheckResult;
use crate::invariants::regions::find_difference;
use crate::world::World;
use crate::world::layout::{GROUPS, key_schema};

/// The partition that is indexed.
pub(crate) const BASE_GROUP: GroupId = GroupId(2);
/// The partition that stores the index entries.
pub(crate) const INDEX_GROUP: GroupId = GroupId(GROUPS + 2);

/// The index key is the id of the last write, so each write moves the item's entry.
pub(crate) fn index() -> GlobalIndex {
    GlobalIndex::new("by-last", "last", KeyType::N)
}

/// The indexes of a partition's table.
pub(crate) fn indexes(group: GroupId) -> Vec<TableIndex> {
    if group == BASE_GROUP { vec![TableIndex { index: index(), epoch: 1 }] } else { Vec::new() }
}

impl World {
    /// Checks that the index has exactly the entries that the items imply.
    pub(crate) fn check_index(&self) -> CheckResult {
        if self.current_settings(BASE_GROUP)?.iter().any(|it| it.indexes.is_empty()) {
            return Err("the partition has no index in its settings".to_owned());
        }
        self.check_sources(INDEX_GROUP)?;
        let mut expected = BTreeMap::new();
        for (key, StoredItem { item, .. }) in self.stored(BASE_GROUP)? {
            let key = primary_key(&key_schema(), &key).ok_or("an item without a key")?;
            let index_key = index().key_of(&key, &item).map_err(|error| error.to_string())?;
            expected.extend(index_key.map(|index_key| (index_key.bytes().clone(), item)));
        }
        let mut entries = BTreeMap::new();
        let schema = index().key_schema(&key_schema());
        for (key, StoredItem { item, .. }) in self.stored(INDEX_GROUP)? {
            let key = primary_key(&schema, &key).ok_or("an entry without a key")?;
            entries.insert(key.bytes().clone(), item);
        }
        match find_difference(&expected, &entries) {
            None => Ok(()),
            Some(key) => Err(format!(
                "the index does not match the items: {key:x} is {:?}, not {:?}",
                entries.get(key),
                expected.get(key)
            )),
        }
    }
}
