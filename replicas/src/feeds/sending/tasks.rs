//! Starts and stops feeds: one for each region and index that receives the writes of a partition that is led here.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use stator_catalog::indexes::ITEMS;
use stator_catalog::records::CATALOG_GROUP;
use stator_consensus::GroupId;
use stator_storage::item::Region;
use stator_storage::partition::{Follower, Settings};

use super::Feeder;
use crate::Resources;
use crate::feeds::progress::lock;
use crate::feeds::{FeedProgress, FeedTransport, Receiver};
use crate::runtime::OwnedTask;

/// How often to start and stop feeds.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Runs the feeds of all partitions that this node leads, until the task is cancelled.
pub(crate) async fn run(
    node: Arc<Resources>,
    feeds: Arc<FeedProgress>,
    transport: Arc<dyn FeedTransport>,
) {
    let mut tasks: BTreeMap<(GroupId, Receiver, u64), OwnedTask> = BTreeMap::new();
    // Caches each partition's list of feeds, with the applied index at which the list was read.
    let mut known: BTreeMap<GroupId, (u64, Vec<FeedSpec>)> = BTreeMap::new();
    loop {
        node.runtime.sleep(POLL_INTERVAL).await;
        let mut wanted = BTreeMap::new();
        let mut led = BTreeMap::new();
        for replica in node.leaders() {
            let (group, applied) = (replica.spec.group, replica.view.applied());
            if group == CATALOG_GROUP || replica.spec.is_index() {
                continue;
            }
            let listed = match known.remove(&group).filter(|(at, _)| *at == applied) {
                Some((_, listed)) => listed,
                // Treat unreadable settings as having no feeds. Writes to the partition report the error.
                None => feeds_in(&Settings::read(node.engine.as_ref(), group).unwrap_or_default()),
            };
            for feed in &listed {
                let name = (group, feed.name.clone(), feed.epoch);
                wanted.insert(name, (replica.clone(), feed.clone()));
            }
            led.insert(group, (applied, listed));
        }
        known = led;
        tasks.retain(|name, task| wanted.contains_key(name) && !task.is_finished());
        let names: BTreeSet<_> = wanted.keys().map(|(group, to, _)| (*group, to.clone())).collect();
        lock(&feeds.progress).retain(|name, _| names.contains(name));
        for (name, (replica, to)) in wanted {
            tasks.entry(name).or_insert_with(|| {
                let shared = tokio::sync::Mutex::default();
                let (feeds, transport) = (feeds.clone(), transport.clone());
                let feeder = Feeder { node: node.clone(), feeds, transport, replica, to, shared };
                node.runtime.spawn_owned(feeder.run())
            });
        }
    }
}

/// A region or global index that receives a partition's writes.
#[derive(Clone, Debug)]
pub(super) struct FeedSpec {
    pub(super) name: Receiver,
    pub(super) epoch: u64,
    pub(super) follower: Follower,
    /// The name by which the receiver knows the sender: this region's name, or [`ITEMS`] if the receiver is an index.
    pub(super) own: Region,
}

/// Returns all regions and indexes that these settings name.
fn feeds_in(settings: &Settings) -> Vec<FeedSpec> {
    let regions = settings.regions.iter().flat_map(|regions| {
        regions.others.iter().map(|to| FeedSpec {
            name: Receiver::Region(to.name),
            epoch: to.epoch,
            follower: Follower::Region(to.name),
            own: regions.own,
        })
    });
    let indexes = settings.indexes.iter().map(|index| FeedSpec {
        name: Receiver::Index(index.index.name.clone()),
        epoch: index.epoch,
        follower: Follower::Index(index.clone()),
        own: Region::new(ITEMS).unwrap_or_default(),
    });
    regions.chain(indexes).collect()
}
