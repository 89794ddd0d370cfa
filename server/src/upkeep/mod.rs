//! Background work of a node for its disk and its leaders. [`stator_replicas::upkeep`] deletes expired items and old changes.
//!
//! ```text
//! balance     moves leaders to where they belong       reclaim     frees the disk space of deleted data
//! disk_pace   detects a slow disk                      damage      rebuilds the engine after damage was found
//! ```
//! Each file has a task that holds its own dependencies and runs until the node stops.

pub(crate) mod balance;
pub(crate) mod damage;
pub(crate) mod disk_pace;
pub(crate) mod reclaim;

use std::time::Duration;

use futures::future::BoxFuture;
use stator_replicas::Replica;
use stator_replicas::upkeep::UpkeepService;
use stator_storage::partition::{PartitionOutcome, PartitionRequest};

use crate::routing::Attempt;
use crate::serve::Service;

/// How long a write of a background task may take.
const WRITE_TIMEOUT: Duration = Duration::from_secs(5);

impl UpkeepService for Service {
    fn write<'a>(&'a self, replica: &'a Replica, request: PartitionRequest) -> BoxFuture<'a, bool> {
        Box::pin(async move {
            let cx = self.background_context(WRITE_TIMEOUT);
            let written = self.write_here(replica, request, &cx).await;
            matches!(written, Attempt::Done(Ok(PartitionOutcome::Done)))
        })
    }

    fn agreed_ms(&self) -> Option<u64> {
        self.time.agreed_ms()
    }

    fn older_than(&self, age: Duration) -> Option<u64> {
        self.time.older_than(u64::try_from(age.as_millis()).unwrap_or(u64::MAX))
    }
}
