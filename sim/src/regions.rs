//! Two regions in one run: a partition of the callers' table, and its twin, which has the same range of another table.
//!
//! The twin stands for the same table in another cluster. The two tell each other what is written to them, by the real feeds and merges;
//! what is delivered may come late, twice, or after somebody else has delivered something. Nobody but they and the items that expire
//! writes to the twin, so callers notice nothing of it. In the end both hold the same.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use bytes::Bytes;
use stator_consensus::GroupId;
use stator_model::EncodedItem;
use stator_storage::engine::{Direction, Engine};
use stator_storage::item::{Region, Stamp, StoredItem};
use stator_storage::partition::{OtherRegion, Regions, Settings};

use crate::indexes::{ENTRIES, INDEXED};
use crate::invariants::Holds;
use crate::items::{GROUPS, partition_spec};
use crate::world::World;

/// The partition that has a twin.
const TWINNED: GroupId = GroupId(1);
/// The twin.
pub(crate) const TWIN: GroupId = GroupId(GROUPS + 1);

/// The other one of the two, if the group is one of them.
pub(crate) fn other(group: GroupId) -> Option<GroupId> {
    match group {
        TWINNED => Some(TWIN),
        TWIN => Some(TWINNED),
        _ => None,
    }
}

/// Who tells a group what becomes of its items.
fn followed(group: GroupId) -> Option<GroupId> {
    if group == ENTRIES { Some(INDEXED) } else { other(group) }
}

fn name(group: GroupId) -> Region {
    let name = match group {
        TWIN => "us",
        INDEXED => stator_catalog::indexes::ITEMS,
        ENTRIES => stator_catalog::indexes::ENTRIES,
        _ => "eu",
    };
    Region::new(name).expect("a name")
}

/// The regions that a group's table is in, if others tell it of its items. To an index its table is one.
pub(crate) fn regions(group: GroupId) -> Option<Regions> {
    let other = OtherRegion { name: name(followed(group)?), epoch: 1, is_new: false };
    Some(Regions { own: name(group), is_new: false, others: vec![other] })
}

/// What of an item all regions see.
type Version = (Stamp, EncodedItem);

/// A key under which the two do not have the same.
pub(crate) fn differing<'a, V: PartialEq>(
    here: &'a BTreeMap<Bytes, V>,
    there: &'a BTreeMap<Bytes, V>,
) -> Option<&'a Bytes> {
    here.keys().chain(there.keys()).find(|key| here.get(*key) != there.get(*key))
}

impl World {
    /// In the end both regions hold the same versions of the same items.
    pub(crate) fn regions_are_one(&self) -> Holds {
        let node = 0;
        let [here, there] = [TWINNED, TWIN].map(|group| self.versions(node, group));
        let (here, there) = (here?, there?);
        match differing(&here, &there) {
            None => Ok(()),
            Some(key) => Err(format!(
                "the regions differ: {key:x} is {:?} in one and {:?} in the other",
                here.get(key),
                there.get(key)
            )),
        }
    }

    fn versions(&self, node: usize, group: GroupId) -> Result<BTreeMap<Bytes, Version>, String> {
        let settings = Settings::read(self.nodes[node].engine.as_ref(), group);
        let regions = settings.map_err(|error| error.to_string())?.regions;
        let regions = regions.ok_or("a region does not know of the other")?;
        // Behind the tag and the table's id, which is another one.
        let version = |(key, stored): (Bytes, StoredItem)| {
            (key.slice(1 + 4..), (regions.named(stored.stamp), stored.item))
        };
        Ok(self.stored(node, group)?.into_iter().map(version).collect())
    }

    /// The items that a replica has, by engine key.
    pub(crate) fn stored(
        &self,
        node: usize,
        group: GroupId,
    ) -> Result<Vec<(Bytes, StoredItem)>, String> {
        let spec = partition_spec(group, node, self.plan.shape);
        let engine: &dyn Engine = self.nodes[node].engine.as_ref();
        let mut items = Vec::new();
        let read = engine.scan(&spec.items(), Direction::Forward, &mut |key, value| {
            let stored = StoredItem::open(&value, &key)?;
            items.push((key, stored));
            Ok(ControlFlow::Continue(()))
        });
        read.map_err(|error| error.to_string())?;
        Ok(items)
    }
}
