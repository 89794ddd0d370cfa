//! The background work of a partition's leader: [`expiry`] deletes expired items, and [`changes`]
//! deletes old changes of streams. [`Upkeep::tasks`] also contains the tasks of
//! [`feeds`](crate::feeds).

pub mod changes;
pub mod expiry;

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use stator_storage::compression::Compression;
use stator_storage::partition::{PartitionOutcome, PartitionRequest};

use self::changes::ChangeRetention;
use crate::feeds::{FeedProgress, FeedTransport, sending, tombstones};
use crate::{Replica, Resources};

/// The services of a node that background work needs.
pub trait UpkeepService: Send + Sync + 'static {
    /// Submits a request to a replica on this node, and waits a few seconds for its outcome.
    fn outcome_of<'a>(
        &'a self,
        replica: &'a Replica,
        request: PartitionRequest,
    ) -> BoxFuture<'a, Option<PartitionOutcome>>;
    /// Submits a request without a result. Returns true if it is known to be applied.
    fn write<'a>(&'a self, replica: &'a Replica, request: PartitionRequest) -> BoxFuture<'a, bool> {
        self.outcome_of(replica, request).map(|it| it == Some(PartitionOutcome::Done)).boxed()
    }
    /// The wall time that the nodes agree on, in milliseconds. `None` while their clocks differ.
    fn agreed_ms(&self) -> Option<u64>;
    /// Returns a wall time that is at least `age` ago, even if the clocks have jumped. `None` while
    /// the nodes' clocks disagree.
    fn older_than(&self, age: Duration) -> Option<u64>;
    /// The compression that all nodes can read.
    fn compression(&self) -> Compression;
}

/// Maintains the partitions that this node leads.
#[derive(Clone)]
pub struct Upkeep {
    pub node: Arc<Resources>,
    pub service: Arc<dyn UpkeepService>,
    pub feeds: Arc<FeedProgress>,
    pub retention: ChangeRetention,
}

impl Upkeep {
    /// Returns the tasks with their names. Each runs until it is cancelled.
    pub fn tasks(
        self,
        transport: Arc<dyn FeedTransport>,
    ) -> [(&'static str, BoxFuture<'static, ()>); 4] {
        let feeds = sending::run(self.node.clone(), self.feeds.clone(), transport);
        let upkeep = Arc::new(self);
        [
            ("the trimming of changes", changes::run(upkeep.clone()).boxed()),
            ("the expiry of items", expiry::run(upkeep.clone()).boxed()),
            ("the removal of tombstones", tombstones::run(upkeep).boxed()),
            ("the feeds", feeds.boxed()),
        ]
    }
}
