//! Prepares and finishes the share of a transaction that is in one partition. Both take as many
//! entries as the items need (R52).

use stator_model::error::ErrorCode;
use stator_model::{Error, ErrorKind};
use stator_storage::partition::transactions::{AttemptId, Owner, Part, Step, StepOutcome};

use super::waiting::Waiter;
use super::{Failure, Transactions, Work};
use crate::Replica;

impl Transactions {
    pub(crate) fn part(&self, replica: &Replica, work: &Work) -> Result<Part, Failure> {
        Ok(Part { agreed_ms: self.service.agreed_ms(), ..work.prepare(&replica.spec.key_schema)? })
    }

    /// Evaluates all actions. With an owner, also locks their items. Some may stay locked if an
    /// action fails.
    pub(super) async fn prepare(
        &self,
        replica: &Replica,
        owner: Option<Owner>,
        work: &Work,
        deadline_ns: u64,
    ) -> Result<Part, Failure> {
        let part = self.part(replica, work)?;
        self.prepare_part(replica, owner, part, deadline_ns).await?.ok_or_else(Failure::unexpected)
    }

    /// Like [`Transactions::prepare`]. Returns `None` if the part's token has committed before.
    pub(super) async fn prepare_part(
        &self,
        replica: &Replica,
        owner: Option<Owner>,
        mut part: Part,
        deadline_ns: u64,
    ) -> Result<Option<Part>, Failure> {
        let waiter = owner.as_ref().map_or(Waiter::IMPATIENT, Waiter::holding_locks);
        while !part.remaining().is_empty() {
            let has_begun = !part.results.is_empty();
            let step = Step::Prepare(owner.clone(), part);
            part = match self.step_after_locks(replica, step, waiter, deadline_ns).await {
                Ok(StepOutcome::Evaluated(part)) => part,
                // The next leader has the first locks, so it must not get this call (R49).
                Err(Failure::NotHere(_)) if has_begun => {
                    return Err(Error::uncertain("The partition's leader has changed").into());
                }
                Ok(StepOutcome::Replayed) => return Ok(None),
                Ok(StepOutcome::TokenReused) => return Err(Error::token_mismatch().into()),
                Ok(StepOutcome::Moved) => return Err(Failure::Gone),
                Ok(StepOutcome::Crowded) => {
                    let what =
                        "The partition holds too many locks of transactions: try again later";
                    let error = Error::new(ErrorKind::Throttling, what);
                    return Err(error.with_code(ErrorCode::Overloaded).into());
                }
                Ok(_) => return Err(Failure::unexpected()),
                Err(failure) => return Err(failure),
            };
        }
        Ok(Some(part))
    }

    /// Releases all locks of an attempt. With a commit time, writes their images. It can be
    /// repeated.
    pub(super) async fn finish(
        &self,
        replica: &Replica,
        attempt: AttemptId,
        time: Option<u64>,
        deadline_ns: u64,
    ) -> Result<(), Failure> {
        loop {
            match self.step(replica, Step::Finish(attempt, time), deadline_ns).await? {
                StepOutcome::Done(true) => return Ok(()),
                StepOutcome::Done(false) => {}
                _ => return Err(Failure::unexpected()),
            }
        }
    }
}
