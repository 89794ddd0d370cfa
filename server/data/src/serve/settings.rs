//! Applies the settings of a table to its partitions.

use std::time::Duration;

use futures::StreamExt as _;
use futures::future::BoxFuture;
use stator_consensus::GroupId;
use stator_storage::partition::{PartitionOutcome, PartitionRequest, TableSettings};

use crate::routing::Attempt;
use crate::serve::Service;

/// How many partitions apply settings at the same time.
const PARTITIONS_AT_ONCE: usize = 32;

impl Service {
    /// Applies the settings of a table to those of its partitions that this node leads. Returns the
    /// groups that have applied them.
    pub fn apply_settings<'a>(
        &'a self,
        groups: &'a [u64],
        settings: &'a TableSettings,
        timeout: Duration,
    ) -> BoxFuture<'a, Vec<u64>> {
        Box::pin(async move {
            let cx = self.background_context(timeout);
            let configured = groups.iter().copied().map(|group| {
                let (cx, request) = (&cx, PartitionRequest::Configure(settings.clone()));
                async move {
                    let replica = self.replicas.get(GroupId(group))?;
                    let done = self.write_here(&replica, request, cx).await;
                    self.feeds.reconfigure(replica.spec.group);
                    matches!(done, Attempt::Done(Ok(PartitionOutcome::Done))).then_some(group)
                }
            });
            let configured = futures::stream::iter(configured).buffer_unordered(PARTITIONS_AT_ONCE);
            let configured = configured.filter_map(std::future::ready).collect().await;
            if settings.archive.is_some() || settings.restore.is_some() {
                self.archives.wake();
            }
            configured
        })
    }
}
