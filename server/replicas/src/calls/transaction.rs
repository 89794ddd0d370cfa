//! Runs a transaction once, however many attempts of its call arrive.
//!
//! The first item stands for the transaction: the home has its fence (R93), and its record (R92) or
//! its token. A retry sets the fence before it runs, so its cancellation is final.

use std::sync::Arc;

use stator_model::call::CallAttempt;
use stator_model::{Error, ErrorKind};
use stator_storage::partition::calls::CallTicket;
use stator_storage::partition::transactions::{AttemptId, Commit, Part, Step, StepOutcome};

use super::Calls;
use crate::Replica;
use crate::transactions::{Failure, Transaction, Verdict, Work};

impl Calls {
    /// Coordinates a transaction as an attempt of a call, on the leader of its home.
    pub(super) async fn run_transaction(
        &self,
        replica: &Arc<Replica>,
        transaction: &Transaction,
        call: CallAttempt,
        deadline_ns: u64,
    ) -> Result<Verdict, Failure> {
        let ticket = if !matches!(transaction.home.work, Work::Writes { .. }) {
            None
        } else if call.is_retry() {
            // Boxed, because every transaction would carry and move this rare future.
            let recalled =
                Box::pin(self.recall_transaction(replica, transaction, call, deadline_ns));
            let Some(ticket) = recalled.await? else {
                self.transactions.record(&Verdict::Replayed);
                return Ok(Verdict::Replayed);
            };
            Some(ticket)
        } else {
            Some(CallTicket::first(call))
        };
        self.transactions.run(replica, transaction, ticket, deadline_ns).await
    }

    /// Returns the ticket with which a retry runs. `None` if the transaction has committed before.
    async fn recall_transaction(
        &self,
        replica: &Replica,
        transaction: &Transaction,
        call: CallAttempt,
        deadline_ns: u64,
    ) -> Result<Option<CallTicket>, Failure> {
        let part = self.transactions.part(replica, &transaction.home.work)?;
        let key = part.actions.first().ok_or_else(Failure::unexpected)?.write.key.clone();
        // A retry that finds its token needs no fence, and so writes nothing.
        if self.has_token(replica, transaction, part.clone(), deadline_ns).await? {
            return Ok(None);
        }
        match self.recall(replica, call, &[key], deadline_ns).await {
            // An earlier attempt may have committed just before the fence.
            Err(Failure::Error(error)) if error.kind() == ErrorKind::AnswerLost => {
                match self.has_token(replica, transaction, part, deadline_ns).await? {
                    true => Ok(None),
                    false => Err(error.into()),
                }
            }
            recalled => Ok(recalled?.ticket),
        }
    }

    /// Whether the home has the token of this request.
    async fn has_token(
        &self,
        replica: &Replica,
        transaction: &Transaction,
        part: Part,
        deadline_ns: u64,
    ) -> Result<bool, Failure> {
        if transaction.token.is_none() {
            return Ok(false);
        }
        let attempt = AttemptId::one_step(replica.spec.table_id, transaction.home.place.hash);
        let commit = self.transactions.commit_of(attempt, transaction.identity(None), part);
        let lookup = Step::Commit(Commit { is_prepared: false, ..commit });
        match self.transactions.step(replica, lookup, deadline_ns).await? {
            StepOutcome::Replayed => Ok(true),
            StepOutcome::NotCommitted => Ok(false),
            StepOutcome::TokenReused => Err(Error::token_mismatch().into()),
            StepOutcome::Moved => Err(Failure::Gone),
            _ => Err(Failure::unexpected()),
        }
    }
}
