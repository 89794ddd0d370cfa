//! Two regions must converge. A partition of the callers' table replicates to and from a partition
//! that represents a remote region.
//!
//! Both partitions run the production replication code, and deliveries may be late, duplicated or
//! reordered. The remote region writes only separate, expiring items, so it does not affect the
//! linearizability check.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use bytes::Bytes;
use stator_consensus::GroupId;
use stator_model::EncodedItem;
use stator_storage::engine::{Direction, Engine};
use stator_storage::item::{Region, Stamp, StoredItem};
use stator_storage::partition::{OtherRegion, Regions, Settings};

use crate::invariants::CheckResult;
use crate::invariants::indexes::{BASE_GROUP, INDEX_GROUP};
use crate::world::World;
use crate::world::layout::{GROUPS, partition_spec};

/// The replicated partition of the callers' table.
const LOCAL_GROUP: GroupId = GroupId(1);
/// The remote region's copy of `LOCAL_GROUP`: the same hash range under another table id.
pub(crate) const REMOTE_GROUP: GroupId = GroupId(GROUPS + 1);

/// Returns a group's counterpart in the other region, if it has one.
pub(crate) fn counterpart(group: GroupId) -> Option<GroupId> {
    match group {
        LOCAL_GROUP => Some(REMOTE_GROUP),
        REMOTE_GROUP => Some(LOCAL_GROUP),
        _ => None,
    }
}

/// Returns the group whose feed writes to this group.
fn feed_source(group: GroupId) -> Option<GroupId> {
    if group == INDEX_GROUP { Some(BASE_GROUP) } else { counterpart(group) }
}

fn name(group: GroupId) -> Region {
    let name = match group {
        REMOTE_GROUP => "us",
        BASE_GROUP => stator_catalog::indexes::ITEMS,
        INDEX_GROUP => stator_catalog::indexes::ENTRIES,
        _ => "eu",
    };
    Region::new(name).expect("a name")
}

/// Returns the region settings of a group that receives a feed. An index treats its base table as
/// another region.
pub(crate) fn regions(group: GroupId) -> Option<Regions> {
    let other = OtherRegion { name: name(feed_source(group)?), epoch: 1, is_new: false };
    Some(Regions { own: name(group), is_new: false, others: vec![other] })
}

/// The parts of an item that must be equal in all regions.
type Version = (Stamp, EncodedItem);

/// Returns a key at which the maps differ.
pub(crate) fn find_difference<'a, V: PartialEq>(
    here: &'a BTreeMap<Bytes, V>,
    there: &'a BTreeMap<Bytes, V>,
) -> Option<&'a Bytes> {
    here.keys().chain(there.keys()).find(|key| here.get(*key) != there.get(*key))
}

impl World {
    /// Checks that both regions have the same versions of the same items.
    pub(crate) fn check_regions(&self) -> CheckResult {
        let [here, there] = [LOCAL_GROUP, REMOTE_GROUP].map(|group| self.versions(group));
        let (here, there) = (here?, there?);
        match find_difference(&here, &there) {
            None => Ok(()),
            Some(key) => Err(format!(
                "the regions differ: {key:x} is {:?} in one and {:?} in the other",
                here.get(key),
                there.get(key)
            )),
        }
    }

    fn versions(&self, group: GroupId) -> Result<BTreeMap<Bytes, Version>, String> {
        let node = self.voters(group)[0];
        let settings = Settings::read(self.nodes[node].engine.as_ref(), group);
        let regions = settings.map_err(|error| error.to_string())?.regions;
        let regions = regions.ok_or("the partition has no regions in its settings")?;
        // Strip the tag and the table id, which differs between the regions.
        let version = |(key, stored): (Bytes, StoredItem)| {
            (key.slice(1 + 4..), (regions.named(stored.stamp), stored.item))
        };
        Ok(self.stored(group)?.into_iter().map(version).collect())
    }

    /// The items that a group's first voter has, by engine key.
    pub(crate) fn stored(&self, group: GroupId) -> Result<Vec<(Bytes, StoredItem)>, String> {
        let node = self.voters(group)[0];
        let spec = partition_spec(group, node, self.plan.layout);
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
