//! Refuses writes while their partition cannot store them.

use std::time::Duration;

use stator_model::error::{ErrorCode, Retry};
use stator_model::{Error, ErrorKind, Result};
use stator_replicas::Replica;
use stator_replicas::disk_space::Full;
use stator_storage::partition::PartitionRequest;

use crate::admission::{Admission, Limit};
use crate::catalog::records::CATALOG_GROUP;

/// How long a client should wait before it retries a request that was refused because of a full disk.
pub(crate) const RETRY_AFTER: Duration = Duration::from_millis(500);
const REPLICAS_FULL: &str = "A majority of the partition's replicas cannot take writes: their disks or logs are nearly full. Reads continue.";
/// The error message for writes that may use the disk's reserved space, and so are refused only when logs are full.
pub(crate) const LOGS_FULL: &str = "A majority of the partition's replicas cannot take writes: their logs are full. Reads continue.";
/// DynamoDB's error message for a write that a global index throttles.
const INDEX_LAGS: &str = "The level of configured provisioned throughput for one or more global secondary indexes of the table was \
     exceeded. Consider increasing your provisioning level for the under-provisioned global secondary indexes with the UpdateTable API";

impl Admission {
    /// Checks whether a partition can store a write, before the log or the engine runs out of space.
    ///
    /// Catalog writes may use the disk's reserved space, because deleting a table frees space. So may requests that
    /// delete old changes and expired items. Full logs block even these writes.
    ///
    /// # Errors
    /// `ThrottlingException`: nothing was written.
    pub(crate) fn admit_write(&self, replica: &Replica, request: &PartitionRequest) -> Result<()> {
        if self.replicas.log_stalled() {
            return Err(Limit::LogStalled.refuse(&self.metrics));
        }
        let group = replica.spec.group;
        if request.writes_items()
            && self.feeds.is_write_paused(group)
            && replica.is_led_by(self.own)
        {
            Limit::IndexLag.count(&self.metrics);
            let error = Error::new(ErrorKind::Throttling, INDEX_LAGS);
            return Err(error.with_code(ErrorCode::IndexBehind));
        }
        let may_use_reserve =
            group == CATALOG_GROUP || request.makes_room(self.disk_space.is_scarce());
        let refusal = if may_use_reserve {
            self.majority_is_full(replica, Full::Log).then(|| LOGS_FULL.to_owned())
        } else {
            self.disk_space.refusal().or_else(|| {
                self.majority_is_full(replica, Full::Disk).then(|| REPLICAS_FULL.to_owned())
            })
        };
        let Some(why) = refusal else { return Ok(()) };
        Limit::Storage.count(&self.metrics);
        Err(Error::new(ErrorKind::Throttling, why)
            .with_code(ErrorCode::StorageFull)
            .with_retry(Retry::After(RETRY_AFTER)))
    }

    /// Whether this node leads a partition of which a majority of the replicas would refuse the entry.
    fn majority_is_full(&self, replica: &Replica, full: Full) -> bool {
        let configuration = || replica.configuration();
        self.peers.as_ref().is_some_and(|peers| peers.full.block_quorum(configuration, full))
            && replica.is_led_by(self.own)
    }
}
