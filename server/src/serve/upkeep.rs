//! Serves the writes of the tasks that delete expired items and old changes.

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
            if let PartitionRequest::Expire(due) = &request {
                self.fetch_due(replica, due, &self.background_context(WRITE_TIMEOUT)).await;
            }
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
