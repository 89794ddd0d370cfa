//! Starts and stops feeds: one for each region and index that receives the writes of a partition
//! that is led here.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use stator_catalog::indexes::ITEMS;
use stator_catalog::records::CATALOG_GROUP;
use stator_consensus::GroupId;
use stator_storage::item::Region;
use stator_storage::partition::{Follower, Settings};

use super::Feeder;
use crate::feeds::{FeedProgress, FeedTransport, Receiver};
use crate::lock;
use crate::runtime::OwnedTask;
use crate::{Replica, Resources};

/// How often to check which partitions this node leads. New settings do not wait for it.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The feeds of a partition that this node leads.
#[derive(Default)]
struct RunningFeeds {
    /// The applied index at which the partition's settings were read.
    applied: u64,
    /// The tasks, by receiver and epoch.
    tasks: BTreeMap<(Receiver, u64), OwnedTask>,
}

/// Runs the feeds of all partitions that this node leads, until the task is cancelled.
pub(crate) async fn run(
    node: Arc<Resources>,
    feeds: Arc<FeedProgress>,
    transport: Arc<dyn FeedTransport>,
) {
    let runtime = &node.runtime;
    let mut led: BTreeMap<GroupId, RunningFeeds> = BTreeMap::new();
    let mut polled = runtime.now();
    loop {
        let left = POLL_INTERVAL.saturating_sub(runtime.since(polled));
        let is_due = left.is_zero()
            || runtime.timeout(left, feeds.has_reconfigured.notified()).await.is_none();
        let groups = std::mem::take(&mut *lock(&feeds.reconfigured));
        let mut replicas: Vec<_> = match is_due {
            true => node.leaders().collect(),
            false => groups.into_iter().filter_map(|group| node.replicas.get(group)).collect(),
        };
        replicas.retain(|replica| {
            node.leads(replica) && replica.spec.group != CATALOG_GROUP && !replica.spec.is_index()
        });
        for replica in &replicas {
            led.entry(replica.spec.group).or_default().update(&node, replica, |to| {
                let (feeds, transport, replica) =
                    (feeds.clone(), transport.clone(), replica.clone());
                let shared = tokio::sync::Mutex::default();
                Feeder {
                    node: node.clone(),
                    feeds,
                    transport,
                    replica,
                    to,
                    shared,
                    has_advanced: false.into(),
                }
            });
        }
        if is_due {
            polled = runtime.now();
            led.retain(|group, _| replicas.binary_search_by_key(group, |it| it.spec.group).is_ok());
            lock(&feeds.progress).retain(|(group, to), _| {
                led.get(group).is_some_and(|it| it.tasks.keys().any(|(name, _)| name == to))
            });
        }
    }
}

impl RunningFeeds {
    /// Starts and stops tasks until they match the partition's settings.
    fn update(&mut self, node: &Resources, replica: &Replica, feeder: impl Fn(FeedSpec) -> Feeder) {
        let applied = replica.view.applied();
        if applied == self.applied && !self.tasks.values().any(OwnedTask::is_finished) {
            return;
        }
        self.applied = applied;
        // Treat unreadable settings as having no feeds. Writes to the partition report the error.
        let settings = Settings::read(node.engine.as_ref(), replica.spec.group).unwrap_or_default();
        let mut before = std::mem::take(&mut self.tasks);
        for to in feeds_in(&settings) {
            let name = (to.name.clone(), to.epoch);
            let task = before.remove(&name).filter(|task| !task.is_finished());
            self.tasks
                .insert(name, task.unwrap_or_else(|| node.runtime.spawn_owned(feeder(to).run())));
        }
    }
}

/// A region or global index that receives a partition's writes.
#[derive(Clone, Debug)]
pub(super) struct FeedSpec {
    pub(super) name: Receiver,
    pub(super) epoch: u64,
    pub(super) follower: Follower,
    /// The name by which the receiver knows the sender: this region's name, or [`ITEMS`] if the
    /// receiver is an index.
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
