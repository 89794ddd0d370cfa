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
use stator_storage::partition::{
    Feed, FeedPlace, Follower, Merge, OtherRegion, PartitionRequest, Regions, Settings, Source,
    SourceName, source, tombstone,
};

use crate::indexes::{ENTRIES, INDEXED, indexes};
use crate::invariants::Holds;
use crate::items::{GROUPS, NODES, partition_spec};
use crate::node::Asker;
use crate::time::{MS, SECOND};
use crate::world::{Action, Phase, World};

/// The partition that has a twin.
const TWINNED: GroupId = GroupId(1);
/// The twin.
pub(crate) const TWIN: GroupId = GroupId(GROUPS + 1);
/// Tombstones that go at once, at most.
const FORGOTTEN_AT_ONCE: usize = 50;

/// The other one of the two, if the group is one of them.
pub(crate) fn other(group: GroupId) -> Option<GroupId> {
    match group {
        TWINNED => Some(TWIN),
        TWIN => Some(TWINNED),
        _ => None,
    }
}

/// Who is told what becomes of a group's items: its other region, or its index.
fn follower(group: GroupId) -> Option<GroupId> {
    if group == INDEXED { Some(ENTRIES) } else { other(group) }
}

/// Who tells a group what becomes of its items.
fn followed(group: GroupId) -> Option<GroupId> {
    if group == ENTRIES { Some(INDEXED) } else { other(group) }
}

fn name(group: GroupId) -> Region {
    let name = match group {
        TWIN => "us",
        INDEXED => "table",
        ENTRIES => "index",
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
    /// A leader tells its follower something, or lets go of what nobody needs any more.
    pub(crate) fn tell_region(&mut self, node: usize, group: GroupId) {
        if follower(group).is_none() {
            return;
        }
        if self.rng.chance(300) {
            self.ask_to_tell(node, group);
        }
        if let Some(to) = other(group)
            && self.rng.chance(200)
        {
            match self.forgettable(node, group, to) {
                Ok(Some(request)) => {
                    self.reached.one("tombstones let go of");
                    self.ask_leader(node, group, request);
                }
                Ok(None) => {}
                Err(error) => self.fail(format!("node {node} cannot read tombstones: {error}")),
            }
        }
    }

    /// Somebody else may lead by now, and have told more: so a majority is asked first.
    fn ask_to_tell(&mut self, node: usize, group: GroupId) {
        let deadline_ns = self.nodes[node].clock.monotonic_ns(self.now) + SECOND;
        self.ask_to_read(node, group, deadline_ns, Asker::Region(group));
    }

    /// A leader may read what it has to tell.
    pub(crate) fn region_may_be_told(&mut self, node: usize, group: GroupId) {
        let Some(to) = follower(group) else { return };
        match self.delivery(node, group, to) {
            Ok(Some(merge)) => {
                if to == ENTRIES {
                    self.reached.one("index entries told");
                }
                let is_ending = self.phase == Phase::Liveness;
                self.deliver_later(to, merge.clone(), if is_ending { 5 } else { 300 } * MS);
                if !is_ending && self.rng.chance(200) {
                    self.deliver_later(to, merge, 8 * SECOND);
                }
            }
            Ok(None) => {}
            Err(error) => self.fail(format!("node {node} cannot tell group {}: {error}", to.0)),
        }
    }

    fn deliver_later(&mut self, group: GroupId, merge: Merge, late: u64) {
        let at = self.now + self.rng.between(MS, late);
        self.queue.push(at, Action::Delivery { group, merge: Box::new(merge) });
    }

    /// What another region has delivered comes to whoever takes itself for the leader.
    pub(crate) fn delivery_arrives(&mut self, group: GroupId, merge: &Merge) {
        for node in 0..NODES {
            if !self.nodes[node].paused && self.led(node).contains(&group) {
                let deadline_ns = self.nodes[node].clock.monotonic_ns(self.now) + SECOND;
                let request = PartitionRequest::Merge(merge.clone());
                self.submit(node, group, request, deadline_ns, Asker::Delivery(group));
            }
        }
    }

    /// A leader has taken what another region has delivered, or refused it.
    pub(crate) fn delivery_answered(&mut self, group: GroupId) {
        // In the end the next delivery follows at once: more may be left than the time for it.
        if let Some(from) = followed(group).filter(|_| self.phase == Phase::Liveness) {
            for node in 0..NODES {
                if !self.nodes[node].paused && self.led(node).contains(&from) {
                    self.ask_to_tell(node, from);
                }
            }
        }
    }

    /// What a leader has to tell next, by what some replica over there remembers of it.
    fn delivery(
        &mut self,
        node: usize,
        group: GroupId,
        to: GroupId,
    ) -> stator_storage::Result<Option<Merge>> {
        let mut asked = self.rng.index(NODES);
        if self.phase == Phase::Liveness {
            asked = self.leader_of(to).unwrap_or(asked);
        }
        let state = &self.nodes[node];
        let replica = state.process.as_ref().and_then(|process| process.replica(group));
        let Some(replica) = replica.filter(|it| it.data.note().is_some()) else { return Ok(None) };
        let (from, known, place) = self.heard(asked, to, group)?;
        let spec = partition_spec(to, node, self.plan.shape);
        let hashes = spec.hash_start..=spec.hash_end;
        // Logs are small here: where there are large items, each comes by itself.
        let bytes_max = if self.plan.large_per_mille == 0 { 2_500 } else { 1 };
        let follower = match indexes(group).pop() {
            Some(index) => Follower::Index(index),
            None => Follower::Region(name(to)),
        };
        let feed = Feed { spec: &replica.spec, to: &follower, hashes, bytes_max };
        let next = feed.next(state.engine.as_ref(), place.as_ref())?;
        // In the end there is an end of it.
        let is_ending = self.phase == Phase::Liveness;
        let next = next.filter(|next| !is_ending || !next.is_all || !next.versions.is_empty());
        Ok(next.map(|mut next| {
            if to == ENTRIES {
                // As if it had been written there.
                next.versions.iter_mut().for_each(|version| version.stamp.region = name(to));
            }
            let source = Source { deliveries: known.deliveries + 1, ..next.source };
            Merge { from, source, versions: next.versions }
        }))
    }

    /// What a replica remembers of whoever tells its group, and up to where it has heard: perhaps not the newest.
    pub(crate) fn heard(
        &self,
        node: usize,
        group: GroupId,
        teller: GroupId,
    ) -> stator_storage::Result<(SourceName, Source, Option<FeedPlace>)> {
        let from = SourceName { region: name(teller), group: teller.0 };
        let known = self.remembered(node, group)?.remove(&from).unwrap_or_default();
        let place = FeedPlace::decode(known.place.clone()).filter(|_| known.deliveries > 0);
        Ok((from, known, place))
    }

    /// What a replica remembers of the partitions of other regions: perhaps not the newest.
    fn remembered(
        &self,
        node: usize,
        group: GroupId,
    ) -> stator_storage::Result<BTreeMap<SourceName, Source>> {
        let spec = partition_spec(group, node, self.plan.shape);
        source::read(self.nodes[node].engine.as_ref(), &spec)
    }

    /// Tombstones that nobody needs any more.
    fn forgettable(
        &self,
        node: usize,
        group: GroupId,
        to: GroupId,
    ) -> stator_storage::Result<Option<PartitionRequest>> {
        let spec = partition_spec(group, node, self.plan.shape);
        let heard = |of: GroupId, from: GroupId| {
            let spec = partition_spec(of, node, self.plan.shape);
            let other = OtherRegion { name: name(from), epoch: 1, is_new: false };
            let heard = source::heard(&self.remembered(node, of)?, &other, &spec);
            Ok::<_, stator_storage::Error>(heard.until.min(heard.knows))
        };
        let until = heard(group, to)?.min(heard(to, group)?);
        let engine = self.nodes[node].engine.as_ref();
        let (items, _) = tombstone::until(engine, &spec, None, until, FORGOTTEN_AT_ONCE)?;
        Ok((!items.is_empty()).then_some(PartitionRequest::Forget { items, until }))
    }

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
