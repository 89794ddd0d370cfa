//! What a request does while its partition splits: it waits outside the host (R63).
//!
//! If the split fails, the request is submitted again. Otherwise it ends with [`Failure::NotHere`],
//! and the node finds the children in [`Replica::split`]. [`Failure::Gone`] would count as an aborted
//! or finished transaction (R73).

use std::time::Duration;

use stator_model::error::{Applied, Retry};
use stator_model::{Error, ErrorKind};
use stator_storage::partition::transactions::SplitPhase;
use stator_storage::partition::{PartitionOutcome, PartitionRequest};

use super::{Failure, Transactions};
use crate::Replica;

/// Applied entries and the end of a run wake a waiting request. It polls for a lost leadership.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

impl Transactions {
    /// Submits a request until no split holds it.
    pub(crate) async fn submit(
        &self,
        replica: &Replica,
        request: PartitionRequest,
        deadline_ns: u64,
    ) -> Result<PartitionOutcome, Failure> {
        // Boxed, because every transaction would carry and move this rare future.
        let rest = match self.service.submit(replica, request, deadline_ns).await? {
            held @ PartitionOutcome::Held(_) => {
                Box::pin(self.after_split(replica, held, deadline_ns))
            }
            outcome => return Ok(outcome),
        };
        rest.await
    }

    /// Continues a request whose outcome may be [`PartitionOutcome::Held`].
    pub(super) async fn after_split(
        &self,
        replica: &Replica,
        mut outcome: PartitionOutcome,
        deadline_ns: u64,
    ) -> Result<PartitionOutcome, Failure> {
        while let PartitionOutcome::Held(request) = outcome {
            self.outwait_split(replica, |phase| request.is_held_in(phase), deadline_ns).await?;
            outcome = self.service.submit(replica, *request, deadline_ns).await?;
        }
        Ok(outcome)
    }

    /// Waits for a phase that does not hold the request.
    pub(super) async fn outwait_split(
        &self,
        replica: &Replica,
        is_held: impl Fn(SplitPhase) -> bool,
        deadline_ns: u64,
    ) -> Result<(), Failure> {
        loop {
            let woken = replica.feeds.applied.notified();
            match replica.locks.split_phase() {
                phase if !is_held(phase) => return Ok(()),
                SplitPhase::Split => return Err(Failure::NotHere(None)),
                SplitPhase::Sealed => return Err(Failure::Gone),
                _ => {}
            }
            let left = Duration::from_nanos(deadline_ns.saturating_sub(self.now_ns()));
            if left.is_zero() {
                let what = "The partition has not finished its split in time; nothing was written";
                let error = Error::new(ErrorKind::Unavailable, what).with_applied(Applied::No);
                return Err(error.with_retry(Retry::After(POLL_INTERVAL)).into());
            }
            self.runtime.timeout(left.min(POLL_INTERVAL), woken).await;
        }
    }
}
