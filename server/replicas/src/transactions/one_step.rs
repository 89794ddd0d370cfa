//! Commits a transaction within one partition like a single write: by one request to the host,
//! without an attempt. It locks nothing, so no other partition depends on its fate.

use stator_model::Error;
use stator_model::limits::LOGGED_WRITE_BYTES_MAX;
use stator_storage::key::item_key;
use stator_storage::partition::evaluator::overtaken;
use stator_storage::partition::transactions::{AttemptId, Part, Step, StepOutcome};
use stator_storage::partition::{PartitionOutcome, PartitionRequest};

use super::{Failure, Identity, Transactions, Verdict};
use crate::Replica;

impl Transactions {
    /// Runs a transaction whose actions are all in one partition. Returns `None` if nothing was
    /// written, and it needs an attempt: to wait for a lock, or because it may exceed an entry.
    ///
    /// # Errors
    /// As for [`Transactions::serve`].
    pub async fn run_in_one_step(
        &self,
        replica: &Replica,
        part: Part,
        identity: Identity<'_>,
        deadline_ns: u64,
    ) -> Result<Option<Verdict>, Failure> {
        let Some(first) = part.actions.first() else { return Ok(None) };
        let table_id = replica.spec.table_id;
        let items = part.actions.iter().map(|action| item_key(table_id, &action.write.key));
        let puts = part.actions.iter().filter_map(|action| action.write.leaves()?);
        if puts.map(|item| item.as_bytes().len()).sum::<usize>() > LOGGED_WRITE_BYTES_MAX
            || !replica.locks.is_free(items, identity.token.map(|token| &token.text))
        {
            return Ok(None);
        }
        let attempt = AttemptId::one_step(table_id, first.write.key.hash());
        let part = Part { agreed_ms: self.service.agreed_ms(), ..part };
        let commit = self.commit_of(attempt, identity, part);
        let request = PartitionRequest::Transaction(Box::new(Step::Commit(commit)));
        let outcome = match self.submit(replica, request, deadline_ns).await? {
            PartitionOutcome::Transaction(outcome) => outcome,
            PartitionOutcome::Locked { .. } => return Ok(None),
            _ => return Err(Failure::unexpected()),
        };
        let verdict = match outcome {
            StepOutcome::Evaluated(part) => Verdict::Evaluated(vec![part.results]),
            StepOutcome::Replayed => Verdict::Replayed,
            StepOutcome::TooLarge => return Ok(None),
            StepOutcome::TokenReused => return Err(Error::token_mismatch().into()),
            StepOutcome::Overtaken => return Err(overtaken().into()),
            StepOutcome::Moved => return Err(Failure::Gone),
            _ => return Err(Failure::unexpected()),
        };
        self.record(&verdict);
        Ok(Some(verdict))
    }
}
