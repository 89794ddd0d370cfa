//! Regions that exchange their writes end up with the same data: the latest version of each item.
//! Deliveries may arrive in any order, repeatedly or late, from new leaders, and after changes were
//! trimmed.

mod succession;

use std::collections::BTreeMap;

use proptest::prelude::*;
use stator_model::schema::StreamView;
use stator_model::write::PreparedWrite;

use super::*;
use crate::machine::{Applier as _, Committed, Draft as EntryDraft, Evaluated, Evaluator as _};
use crate::partition::evaluator::{Merge, Merged};
use crate::partition::regions::OtherRegion;
use crate::partition::source::{self, SourceName};
use crate::partition::testing::*;
use crate::partition::{
    PartitionEvaluator, PartitionOutcome, PartitionRequest, StreamShard, TableSettings,
    TableStream, change_log, expiry,
};

const REGIONS: usize = 3;

fn name(region: usize) -> Region {
    Region::new(["eu", "us", "asia"][region]).unwrap()
}

/// A region whose table is one partition.
struct TestRegion {
    region: usize,
    leader: Leader,
    term: u64,
    conflicts: u32,
}

impl TestRegion {
    fn new(region: usize) -> Self {
        Self { region, leader: Leader::on_memory(), term: TERM, conflicts: 0 }
    }

    /// Runs a request on the leader, in a turn of its own.
    fn run_request(&mut self, request: PartitionRequest) -> PartitionOutcome {
        let Evaluated { outcome, .. } =
            self.leader.evaluator.evaluate(request, &mut self.leader.draft).unwrap();
        self.leader.propose();
        self.leader.apply_all();
        outcome
    }

    /// Configures the regions of the table.
    fn configure(&mut self, version: u64, regions: &[usize], is_new: impl Fn(usize) -> bool) {
        let others = regions.iter().filter(|region| **region != self.region);
        let others = others.map(|region| OtherRegion {
            name: name(*region),
            epoch: if is_new(*region) || is_new(self.region) { 2 } else { 1 },
            is_new: is_new(*region) && version == 2,
        });
        let regions = Regions {
            own: name(self.region),
            is_new: is_new(self.region) && version == 2,
            others: others.collect(),
        };
        let regions = Some(regions).filter(|regions| !regions.others.is_empty());
        // Only region 0 has a stream that reports conflicts. This must not affect its data.
        let view = StreamView::ImagesAndConflicts;
        let conflicts = TableStream { label: 1, view, is_on: true };
        let streams = Some(conflicts).filter(|_| self.region == 0).into_iter().collect();
        // Only region 1 has expiry enabled.
        let expires_by = (self.region == 1).then(|| "v".to_owned());
        let settings =
            TableSettings { version, regions, streams, expires_by, ..TableSettings::default() };
        self.run_request(PartitionRequest::Configure(settings));
    }

    fn merge(&mut self, merge: Merge) -> Merged {
        match self.run_request(PartitionRequest::Merge(merge)) {
            PartitionOutcome::Merged(merged) => merged,
            other => panic!("{other:?}"),
        }
    }

    /// Whether clients may write here. In a new region, they have to wait until it has the items of
    /// the others.
    fn is_open(&self) -> bool {
        let engine = self.leader.engine.as_ref();
        let regions = Settings::read(engine, spec().group).unwrap().regions;
        let Some(regions) = regions.filter(|regions| regions.is_new) else { return true };
        let sources = source::read(engine, &spec()).unwrap();
        let mut old = regions.others.iter().filter(|other| !other.is_new);
        old.all(|other| source::heard(&sources, other, &spec()).is_whole)
    }

    /// Another replica becomes the leader.
    fn change_leader(&mut self) {
        self.term += 1;
        let index = self.leader.draft.index;
        let first = Committed { index, term: self.term, data: Bytes::new() };
        self.leader.log.push(first.clone());
        self.leader.applier.apply(&[first]).unwrap();
        let engine: std::sync::Arc<dyn crate::engine::Engine> = self.leader.engine.clone();
        self.leader.evaluator = evaluator(engine, &spec());
        PartitionEvaluator::begin_leading(&mut self.leader.evaluator, self.term).unwrap();
        self.leader.draft = EntryDraft::new(index + 1, self.term, self.leader.draft.wall_ms);
    }

    /// The items and tombstones, with the stamps that all regions see.
    fn contents(&self) -> BTreeMap<Bytes, (Stamp, Option<EncodedItem>)> {
        let engine = self.leader.engine.as_ref();
        let named = |stamp: Stamp| {
            let region = if stamp.region.is_local() { name(self.region) } else { stamp.region };
            Stamp { region, ..stamp }
        };
        let ranges = spec().ranges();
        let dead = pairs(engine, &ranges.tombstones).into_iter().map(|(key, value)| {
            let stamp = tombstone::open(&key, &value).unwrap().stamp;
            (crate::key::item_key_of(&key), (named(stamp), None))
        });
        let alive = pairs(engine, &ranges.items).into_iter().map(|(key, value)| {
            let stored = StoredItem::open(&value, &key).unwrap();
            (key, (named(stored.stamp), Some(stored.item)))
        });
        let mut contents = BTreeMap::new();
        for (key, version) in dead.chain(alive) {
            let known = contents.entry(key).or_insert_with(|| version.clone());
            if version.0 > known.0 {
                *known = version;
            }
        }
        contents
    }
}

struct World {
    regions: Vec<TestRegion>,
    members: Vec<usize>,
    /// Earlier deliveries, to repeat them.
    sent: Vec<(usize, Merge)>,
    /// The latest version of each item.
    latest: BTreeMap<Bytes, (Stamp, Option<EncodedItem>)>,
    version: u64,
}

impl World {
    fn new() -> Self {
        let regions = (0..REGIONS).map(TestRegion::new).collect();
        let mut world = Self {
            regions,
            members: vec![0, 1],
            sent: vec![],
            latest: BTreeMap::new(),
            version: 1,
        };
        world.configure();
        world
    }

    fn configure(&mut self) {
        for member in &self.members {
            self.regions[*member].configure(self.version, &self.members, |region| region == 2);
        }
    }

    fn write(&mut self, region: usize, write: PreparedWrite) {
        let region = self.members[region % self.members.len()];
        let key = crate::key::item_key(7, &write.key);
        let site = &mut self.regions[region];
        if !site.is_open() {
            return;
        }
        site.leader.evaluate(write).0.unwrap();
        site.leader.propose();
        site.leader.apply_all();
        let now = site.contents().remove(&key).expect("an item, or its tombstone");
        let latest = self.latest.entry(key).or_insert_with(|| now.clone());
        if now.0 > latest.0 {
            *latest = now;
        }
    }

    /// Sends a delivery from one region to another. Returns whether there is more to send.
    fn deliver(&mut self, from: usize, to: usize) -> bool {
        let delivery = |deliveries, source: Source, versions| Merge {
            from: SourceName { region: name(from), group: 1 },
            source: Source { deliveries, ..source },
            versions,
        };
        let follower = Follower::Region(name(to));
        let feed = Feed { spec: &spec(), to: &follower, hashes: 0..=u64::MAX, bytes_max: 100 };
        let engine = self.regions[from].leader.engine.clone();
        // This delivery is out of order, so it is refused. It only returns the stored state of the
        // source.
        let epoch = feed.next(engine.as_ref(), None).unwrap().expect("a delivery").source.epoch;
        let probe = delivery(u64::MAX, Source { epoch, ..Source::default() }, vec![]);
        let known = self.regions[to].merge(probe).source.expect("the receiver accepts this source");
        let place = FeedPlace::decode(known.place).filter(|_| known.deliveries > 0);
        let Delivery { versions, source, is_all, .. } =
            feed.next(engine.as_ref(), place.as_ref()).unwrap().unwrap();
        let count = versions.len();
        let merge = delivery(known.deliveries + 1, source, versions);
        self.sent.push((to, merge.clone()));
        let merged = self.regions[to].merge(merge);
        assert_eq!(merged.taken, count);
        self.regions[to].conflicts += merged.conflicts;
        !is_all
    }

    /// Trims the changes that the others have received, or all changes.
    fn trim(&mut self, region: usize, is_all: bool) {
        let site = &mut self.regions[region];
        let engine = site.leader.engine.clone();
        let through = site.leader.applier.mark().unwrap().index;
        let log = ChangeLog::read(engine.as_ref(), spec().group).unwrap();
        let mut left = if is_all { usize::MAX } else { 3 };
        let trim =
            change_log::oldest(engine.as_ref(), spec().group, &log, through, 1000, |_, _| {
                left = left.saturating_sub(1);
                left > 0
            });
        site.run_request(PartitionRequest::Trim(trim.unwrap()));
    }

    /// Removes the tombstones that nobody needs.
    fn remove_tombstones(&mut self, region: usize) {
        let heard = |here: &TestRegion, there: usize| {
            let regions =
                Settings::read(here.leader.engine.as_ref(), spec().group).unwrap().regions;
            let other = *regions.unwrap().other(name(there)).unwrap();
            let sources = source::read(here.leader.engine.as_ref(), &spec()).unwrap();
            let heard = source::heard(&sources, &other, &spec());
            [heard.until, heard.knows]
        };
        let others = self.members.iter().filter(|member| **member != region);
        let until = others.map(|other| {
            let (here, there) = (&self.regions[region], &self.regions[*other]);
            let [until, knows] = heard(here, *other);
            until.min(knows).min(heard(there, region)[0])
        });
        let until = until.min().unwrap();
        let engine = self.regions[region].leader.engine.clone();
        let (items, _) = tombstone::until(engine.as_ref(), &spec(), None, until, 1000).unwrap();
        self.regions[region].run_request(PartitionRequest::Forget { items, until });
    }

    fn step(&mut self, [action, a, b, c]: [u8; 4]) {
        let count = self.members.len();
        let (from, to) = (usize::from(a) % count, usize::from(b) % count);
        let (from, to) = (self.members[from], self.members[to]);
        match action % 16 {
            0..=4 => self.write(a.into(), blind(put("a", i64::from(b % 4), i64::from(c % 4)))),
            5 | 6 => self.write(a.into(), blind(delete("a", i64::from(b % 4)))),
            7 => self.write(a.into(), add("a", i64::from(b % 4), 1)),
            8..=10 if from != to => drop(self.deliver(from, to)),
            11 if !self.sent.is_empty() => {
                let (to, merge) = self.sent[usize::from(a) % self.sent.len()].clone();
                // A region that was removed, or that does not know the other one yet, accepts
                // nothing.
                self.regions[to].merge(merge);
            }
            12 => self.trim(from, c % 8 == 0),
            13 => self.remove_tombstones(from),
            // Set the region's clock to a random time, forward or back.
            14 => self.regions[from].leader.draft.wall_ms = 1 + u64::from(b) * 7,
            15 if c % 4 == 0 && count < REGIONS => {
                (self.version, self.members) = (2, vec![0, 1, 2]);
                self.configure();
            }
            _ => self.regions[from].change_leader(),
        }
    }

    /// Exchanges deliveries until all regions have caught up, then does so again with no region
    /// marked as new.
    fn settle(&mut self) {
        for version in [self.version, 3] {
            self.version = version;
            self.configure();
            let mut is_left = true;
            for round in 0.. {
                assert!(round < 20, "the deliveries never end");
                if !std::mem::take(&mut is_left) && round > 1 {
                    break;
                }
                for (from, to) in pairs_of(&self.members) {
                    is_left |= self.deliver(from, to);
                }
            }
        }
    }
}

fn pairs_of(members: &[usize]) -> Vec<(usize, usize)> {
    let all = members.iter().flat_map(|from| members.iter().map(|to| (*from, *to)));
    all.filter(|(from, to)| from != to).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(400))]

    #[test]
    fn regions_end_up_with_the_latest_versions(actions in prop::collection::vec(any::<[u8; 4]>(), 0..60)) {
        let mut world = World::new();
        actions.into_iter().for_each(|action| world.step(action));
        world.settle();
        let alive = |contents: BTreeMap<Bytes, (Stamp, Option<EncodedItem>)>| {
            contents.into_iter().filter(|(_, (_, item))| item.is_some()).collect::<BTreeMap<_, _>>()
        };
        let latest = alive(world.latest.clone());
        for member in world.members.clone() {
            prop_assert_eq!(&alive(world.regions[member].contents()), &latest, "region {}", member);
        }
        for member in world.members.clone() {
            world.remove_tombstones(member);
            let engine = world.regions[member].leader.engine.clone();
            prop_assert_eq!(pairs(engine.as_ref(), &spec().ranges().tombstones).len(), 0);
        }
        // Replay all deliveries. The tombstones are removed, so only the delivery numbers keep
        // deleted items from reappearing.
        for (to, merge) in std::mem::take(&mut world.sent) {
            world.regions[to].merge(merge);
        }
        for member in world.members.clone() {
            prop_assert_eq!(&alive(world.regions[member].contents()), &latest, "region {}", member);
        }
    }
}

/// The conflicts in the first region's stream.
fn reported_conflicts(world: &World) -> Vec<ItemChange> {
    let TestRegion { leader, .. } = &world.regions[0];
    let (engine, through) = (leader.engine.as_ref(), leader.applier.mark().unwrap().index);
    let shard = StreamShard::open(engine, spec().group, 1, through).unwrap().unwrap();
    let read = shard.read(ChangePosition::default(), 100, 10_000).unwrap().unwrap();
    let changes = read.changes.into_iter().map(|(_, change)| change);
    changes.filter(|change| change.is_conflict || change.beats).collect()
}

#[test]
fn a_version_that_lost_is_reported_with_the_one_that_won() {
    let mut world = World::new();
    while world.deliver(1, 0) {}
    // Both regions write before they receive each other's version. Region 0 wins, because its clock
    // is ahead.
    world.regions[0].leader.draft.wall_ms = 1000;
    world.write(0, blind(put("a", 1, 1)));
    world.write(1, blind(put("a", 1, 2)));
    world.write(1, blind(put("a", 2, 2)));
    assert_eq!(reported_conflicts(&world), []);
    while world.deliver(1, 0) {}
    let [conflict] = reported_conflicts(&world).try_into().unwrap();
    assert_eq!(conflict.stamp.region, name(1));
    assert!(conflict.existed && conflict.exists);
    assert_eq!([conflict.old, conflict.new], [2, 1].map(|v| Some(item("a", 1, v))));
    // A deletion can also win a conflict. The stream reports the losing put, and the item stays
    // deleted.
    world.write(0, blind(delete("a", 1)));
    world.write(1, blind(put("a", 1, 3)));
    while world.deliver(1, 0) {}
    let [_, conflict] = reported_conflicts(&world).try_into().unwrap();
    assert!(conflict.existed && !conflict.exists && conflict.new.is_none());
    assert_eq!(conflict.old, Some(item("a", 1, 3)));
    assert_eq!(world.regions[0].leader.get("a", 1), None);
    world.settle();
    assert_eq!(world.regions[0].contents(), world.regions[1].contents());
}

#[test]
fn a_version_that_loses_in_its_own_region_is_reported_as_well() {
    let mut world = World::new();
    let settle = |world: &mut World| {
        for _ in 0..3 {
            while world.deliver(0, 1) {}
            while world.deliver(1, 0) {}
        }
    };
    world.write(0, blind(put("a", 0, 0)));
    settle(&mut world);
    // Region 1 writes the item later than region 0, without having received region 0's version.
    world.write(0, blind(put("a", 1, 1)));
    world.regions[1].leader.draft.wall_ms = 1000;
    world.write(1, blind(put("a", 1, 2)));
    while world.deliver(1, 0) {}
    let [change] = reported_conflicts(&world).try_into().unwrap();
    assert!(change.beats && change.existed && change.exists);
    assert_eq!([change.old, change.new], [1, 2].map(|v| Some(item("a", 1, v))));
    // No conflict is reported twice.
    settle(&mut world);
    assert_eq!([world.regions[0].conflicts, world.regions[1].conflicts], [1, 0]);
    // A write in region 1 does not conflict with a version from region 0 that it has already
    // received.
    world.write(0, blind(put("a", 1, 3)));
    settle(&mut world);
    world.write(1, blind(put("a", 1, 4)));
    settle(&mut world);
    assert_eq!([world.regions[0].conflicts, world.regions[1].conflicts], [1, 0]);
    assert_eq!(world.regions[0].contents(), world.regions[1].contents());
}

#[test]
fn a_conflict_between_the_first_writes_of_two_regions_is_reported() {
    let mut world = World::new();
    while world.deliver(0, 1) {}
    while world.deliver(1, 0) {}
    world.write(0, blind(put("a", 1, 1)));
    world.regions[1].leader.draft.wall_ms = 1000;
    world.write(1, blind(put("a", 1, 2)));
    while world.deliver(1, 0) {}
    let [change] = reported_conflicts(&world).try_into().unwrap();
    assert_eq!([change.old, change.new], [1, 2].map(|v| Some(item("a", 1, v))));
    assert_eq!(world.regions[0].conflicts, 1);
}

#[test]
fn an_overwrite_is_no_conflict_while_a_trimmed_feed_copies_again() {
    let mut world = World::new();
    while world.deliver(0, 1) {}
    while world.deliver(1, 0) {}
    world.write(0, blind(put("a", 1, 1)));
    while world.deliver(0, 1) {}
    world.write(0, blind(put("a", 2, 1)));
    world.trim(0, true);
    world.deliver(0, 1);
    world.write(1, blind(put("a", 1, 2)));
    while world.deliver(1, 0) {}
    assert_eq!(world.regions[0].conflicts, 0);
}

#[test]
fn the_tombstone_of_an_expired_item_stays_until_all_regions_have_the_deletion() {
    let mut world = World::new();
    world.write(1, blind(put("a", 1, 5)));
    while world.deliver(1, 0) {}
    assert!(world.regions[0].leader.get("a", 1).is_some());
    // The item expires long after it was written, but the deletion's stamp is only just after the
    // item's stamp.
    let there = &mut world.regions[1];
    there.leader.draft.wall_ms = 1_000_000;
    let due = expiry::due(there.leader.engine.as_ref(), spec().group, 0, 1000, 10).unwrap();
    there.run_request(PartitionRequest::Expire(due));
    let deleted = there.leader.applier.record().unwrap().highest_stamp;
    while world.deliver(1, 0) {}
    let engine = world.regions[0].leader.engine.clone();
    let item = crate::key::item_key(7, &blind(delete("a", 1)).key);
    let deletion = tombstone::read(engine.as_ref(), &item).unwrap().expect("a tombstone");
    assert!(deletion.taken >= deleted && deletion.stamp.time < deleted, "{deletion:?}, {deleted}");
}

#[test]
fn positions_can_be_decoded() {
    let next = ChangePosition { index: 7, ordinal: 2 };
    for copying in [None, Some(Bytes::new()), Some(Bytes::from_static(b"key"))] {
        let place = FeedPlace { next, copying };
        assert_eq!(FeedPlace::decode(place.encode()), Some(place));
    }
    assert_eq!(FeedPlace::decode(Bytes::from_static(b"0123456789ab\0more")), None);
    assert_eq!(FeedPlace::decode(Bytes::new()), None);
}

#[test]
fn a_new_region_receives_a_deletion_whose_tombstone_was_removed() {
    let mut world = World::new();
    world.write(1, blind(put("a", 1, 1)));
    while world.deliver(1, 0) {}
    world.write(0, blind(delete("a", 1)));
    // Region 1 reports that it will send nothing older than this write, and has not received the
    // deletion.
    world.regions[1].leader.draft.wall_ms = 100;
    world.write(1, blind(put("a", 2, 1)));
    while world.deliver(1, 0) {}
    // Region 1 learns of the new region first, and sends it the item.
    (world.version, world.members) = (2, vec![0, 1, 2]);
    for region in [1, 2] {
        world.regions[region].configure(2, &[0, 1, 2], |region| region == 2);
    }
    while world.deliver(1, 2) {}
    assert_eq!(world.regions[2].contents().len(), 2);
    // Region 1 receives the deletion, so region 0 removes the tombstone before it learns of the new
    // region.
    while world.deliver(0, 1) {}
    world.members = vec![0, 1];
    world.remove_tombstones(0);
    assert_eq!(world.regions[0].contents().len(), 1);
    world.members = vec![0, 1, 2];
    world.settle();
    for site in &world.regions {
        let alive = site.contents().into_values().filter(|(_, item)| item.is_some()).count();
        assert_eq!(alive, 1, "region {}", site.region);
    }
}
