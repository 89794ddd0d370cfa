//! Evaluates the steps of transactions.
//!
//! # Invariants
//! - A step adds at most the image budget to an entry, or one item if that is more (R42).
//! - An attempt with locks commits only if it runs, and is reported as aborted only if it neither
//!   runs nor has a commit record. Both are decided here, one after the other (R48).
//! - Finishing never fails (R52).

use bytes::Bytes;

use super::PartitionEvaluator;
use super::item_changes::PartitionState;
use crate::engine::Isolation;
use crate::error::Result;
use crate::item::WALL_SHIFT;
use crate::key::{hash_in, item_key};
use crate::machine::Draft;
use crate::mutation::{Mutation, planted};
use crate::partition::calls::KeptAnswer;
use crate::partition::entry;
use crate::partition::transactions::records::Summary;
use crate::partition::transactions::{
    AttemptId, Commit, CommitRecord, Fate, Intent, Lock, Owner, Part, Step, StepOutcome, Token,
};

/// About the most bytes of a record, besides the names of tables and the image of a lock.
const RECORD_BYTES: usize = 128;

/// Estimated bytes that finishing adds to an entry.
const FINISH_WEIGHT_BYTES: usize = 1024;

/// Every commit advances a partition's clock that lags by this much.
const CLOCK_LAG_MS: u64 = 1000;

/// The bound on the times of tokens moves by this much, so that few entries store it.
const TOKEN_BOUND_STEP_MS: u64 = 10_000;

/// How many commit records of finished attempts a commit deletes, and how many `Forget` does.
const FORGOTTEN_BY_COMMIT: usize = 4;
const FORGOTTEN_AT_ONCE: usize = 64;

/// The token that the next lock of a part contains. Only the lock of the first item has one.
fn kept_token(part: &Part) -> Option<&Token> {
    let shared = part.token.as_deref()?;
    (shared.is_kept && part.results.is_empty()).then_some(&shared.token)
}

/// The most bytes that a token adds to an entry.
fn token_bytes(token: &Token) -> usize {
    RECORD_BYTES + token.text.len()
}

impl PartitionEvaluator {
    pub(super) fn step_weight(&self, step: &Step) -> usize {
        let own = match step {
            Step::Commit(commit) => {
                let places = commit.places.iter().map(|place| 16 + place.table_name.len());
                // A commit stores either its token or its call.
                let records = 2 + FORGOTTEN_BY_COMMIT + usize::from(commit.part.is_metered);
                records * RECORD_BYTES + places.sum::<usize>()
            }
            Step::Forget(tokens, _) => {
                let keys = tokens.iter().map(|key| entry::WRITE_BYTES + key.len());
                FORGOTTEN_AT_ONCE * RECORD_BYTES / 2 + keys.sum::<usize>()
            }
            Step::Finish(..) => FINISH_WEIGHT_BYTES,
            Step::Prepare(_, part) => RECORD_BYTES + kept_token(part).map_or(0, token_bytes),
            Step::Ask(_) | Step::Close => RECORD_BYTES,
        };
        let actions = step.actions().iter().map(|action| self.write_weight(&action.write));
        own + actions.sum::<usize>().min(self.image_budget_max)
    }

    pub(super) fn step(&mut self, step: Step, draft: &mut Draft) -> Result<StepOutcome> {
        let home = match &step {
            Step::Commit(Commit { attempt, .. }) | Step::Ask(attempt) => Some(attempt),
            _ => None,
        };
        if step.actions().iter().any(|action| !self.spec.owns(action.write.key.hash()))
            || home.is_some_and(|it| it.table_id != self.spec.table_id || !self.spec.owns(it.hash))
        {
            return Ok(StepOutcome::Moved);
        }
        match step {
            Step::Prepare(owner, part) => self.prepare(owner.as_ref(), part, draft),
            Step::Commit(commit) => self.commit(commit, draft),
            Step::Finish(attempt, time) => self.finish(attempt, time, draft).map(StepOutcome::Done),
            Step::Ask(attempt) => Ok(StepOutcome::Fate(match self.ledger.commit(attempt) {
                Some(record) => Fate::Committed(record.time),
                None if self.ledger.table.is_running(attempt) => Fate::Running,
                None => Fate::Aborted,
            })),
            Step::Forget(tokens, before_ms) => {
                self.forget_tokens(tokens, before_ms, draft)?;
                self.forget_commits(FORGOTTEN_AT_ONCE, draft);
                Ok(StepOutcome::Done(true))
            }
            Step::Close => {
                self.close(draft);
                Ok(StepOutcome::Done(!self.ledger.has_commits()))
            }
        }
    }

    fn prepare(
        &mut self,
        owner: Option<&Owner>,
        mut part: Part,
        draft: &mut Draft,
    ) -> Result<StepOutcome> {
        if let Some(outcome) = self.find_token_of_prepare(&part)? {
            return Ok(outcome);
        }
        if owner.is_some() && self.state.transactions.is_closed {
            return Ok(StepOutcome::Moved);
        }
        if owner.is_some() && self.ledger.table.is_crowded() {
            return Ok(StepOutcome::Crowded);
        }
        let mut token = kept_token(&part).cloned();
        if let Some(Owner { begun_ms, .. }) = owner {
            let table_id = self.spec.table_id;
            part.give_way(|key| self.ledger.table.is_claimed(item_key(table_id, key), *begun_ms));
        }
        let (mut intents, mut bytes) = (Vec::new(), 0);
        while !part.remaining().is_empty() {
            let Some(plan) = self.plan(&mut part)? else { continue };
            let Some(owner) = owner.filter(|_| !part.has_failed()) else { continue };
            bytes += plan.bytes + owner.table_name.len();
            if bytes > self.image_budget_max && !intents.is_empty() {
                part.results.pop();
                break;
            }
            intents.push((plan.key, plan.intent));
        }
        if let Some(owner) = owner.filter(|_| !part.has_failed() && !intents.is_empty()) {
            part.time = self.next_commit_time(&part);
            for (key, intent) in intents {
                let lock =
                    Lock { owner: owner.clone(), prepared: part.time, intent, token: token.take() };
                self.set_lock(key, Some(lock), draft);
            }
            self.advance_commit_time(part.time, draft);
        }
        Ok(StepOutcome::Evaluated(part))
    }

    fn commit(&mut self, commit: Commit, draft: &mut Draft) -> Result<StepOutcome> {
        if let Some(outcome) = self.find_token_of_commit(&commit)? {
            return Ok(outcome);
        }
        let Commit {
            attempt, token, tokens_from_ms, ticket, is_prepared, places, mut part, ..
        } = commit;
        if self.state.transactions.is_closed {
            return Ok(StepOutcome::Moved);
        }
        if let Some((ticket, first)) = ticket.zip(part.actions.first())
            && self.is_overtaken(ticket, &first.write.key, draft)?
        {
            return Ok(StepOutcome::Overtaken);
        }
        // Read before the next check, because the units are dropped when the attempt stops running.
        let read_units = part.is_metered.then(|| self.ledger.table.read_units(attempt));
        let runs = attempt.is_one_step()
            || self.ledger.table.is_running(attempt)
            || planted(Mutation::CommitInLaterTerm);
        if !is_prepared || !runs {
            return Ok(StepOutcome::NotCommitted);
        }
        let (mut writes, mut bytes) = (Vec::new(), 0);
        while !part.remaining().is_empty() {
            let Some(plan) = self.plan(&mut part)? else { continue };
            let Intent::Write(image) = plan.intent else { continue };
            bytes += plan.bytes;
            if bytes > self.image_budget_max && !writes.is_empty() {
                return Ok(StepOutcome::TooLarge);
            }
            writes.push((plan.key, plan.old, image));
        }
        if part.has_failed() || writes.is_empty() && places.is_empty() && token.is_none() {
            return Ok(StepOutcome::Evaluated(part));
        }

        // Archives and other partitions need every time. Otherwise the clock only dates tokens, so
        // most commits leave it alone, and save every replica a record.
        let is_shared =
            part.time > 0 || !places.is_empty() || self.state.settings.archive.is_some();
        part.time = self.next_commit_time(&part);
        let lag_ms = (part.time - self.state.transactions.commit_time) >> WALL_SHIFT;
        if writes.len() > 1 && self.engine.isolation() == Isolation::Gets {
            self.ledger.table.land(writes.iter().map(|(key, ..)| key.clone()), draft.index);
        }
        let filled = draft.payload.len();
        for (key, old, image) in writes {
            self.write_image(key, &old, (image, part.time), draft)?;
        }
        if !places.is_empty() {
            self.set_commit(attempt, Some(CommitRecord { time: part.time, places }), draft);
        }
        // A token makes the record of the call needless.
        if let Some((ticket, first)) = ticket.zip(part.actions.first())
            && token.is_none()
            && draft.payload.len() > filled
        {
            self.record_call(ticket, &first.write.key, &KeptAnswer::default(), draft);
        }
        if let Some(token) = token.filter(|_| !planted(Mutation::TokenNotStored)) {
            let wall_ms = part.agreed_ms.unwrap_or(draft.wall_ms.max(part.time >> WALL_SHIFT));
            let own = part.results.iter().flatten().map(|it| it.usage.read_units_of_write());
            let read_units =
                read_units.map(|others| own.chain(others).collect()).unwrap_or_default();
            self.store_token((attempt.hash, &token), (wall_ms, tokens_from_ms), read_units, draft);
        }
        self.forget_commits(FORGOTTEN_BY_COMMIT, draft);
        if is_shared || lag_ms >= CLOCK_LAG_MS {
            self.advance_commit_time(part.time, draft);
        }
        Ok(StepOutcome::Evaluated(part))
    }

    /// Releases locks of an attempt, and returns whether none is left.
    fn finish(&mut self, attempt: AttemptId, time: Option<u64>, draft: &mut Draft) -> Result<bool> {
        let mut bytes = 0;
        for key in self.ledger.table.keys_of(attempt) {
            let Some(lock) = self.ledger.lock(&key).filter(|it| it.owner.attempt == attempt) else {
                continue;
            };
            // Another region may have replaced the item since the prepare.
            let write = match &lock.intent {
                Intent::Write(image) if time.is_some() => {
                    let old = match self.cached_other_than(&key, image.as_ref()) {
                        Some(old) => old,
                        None => self.find(&key)?.into_old_item(&key)?,
                    };
                    Some((old, image.clone()))
                }
                _ => None,
            };
            let (is_first, token) = (bytes == 0, lock.token.as_ref().filter(|_| time.is_some()));
            bytes += token.map_or(0, token_bytes);
            bytes += match &write {
                Some((old, new)) => self.written_bytes(&key, [old.image.as_ref(), new.as_ref()])?,
                None => entry::WRITE_BYTES + key.len(),
            };
            if bytes > self.image_budget_max && !is_first {
                return Ok(false);
            }
            if let Some(((old, image), time)) = write.zip(time) {
                self.write_image(key.clone(), &old, (image, time), draft)?;
            }
            if let Some((hash, token)) = hash_in(&key).zip(token) {
                let times = (self.wall_ms_of_tokens(draft), self.fences_from_ms(draft));
                self.store_token((hash, token), times, Bytes::new(), draft);
            }
            self.set_lock(key, None, draft);
            self.advance_commit_time(time.unwrap_or_default(), draft);
        }
        Ok(true)
    }

    fn forget_commits(&mut self, count: usize, draft: &mut Draft) {
        for attempt in self.ledger.table.take_finished(count) {
            self.set_commit(attempt, None, draft);
        }
    }

    fn forget_tokens(&mut self, keys: Vec<Bytes>, before_ms: u64, draft: &mut Draft) -> Result<()> {
        let range = self.spec.ranges().tokens;
        for key in keys.into_iter().filter(|key| range.contains(key)) {
            // A later transaction may have used the token again.
            if self.token(&key)?.is_some_and(|token| token.wall_ms < before_ms) {
                self.set_token(key, None, draft);
            }
        }
        Ok(())
    }

    fn close(&mut self, draft: &mut Draft) {
        if !self.state.transactions.is_closed {
            self.push_summary(Summary { is_closed: true, ..self.state.transactions }, draft);
        }
    }

    /// A commit time after this partition's, and after those of the transaction's earlier steps.
    fn next_commit_time(&self, part: &Part) -> u64 {
        let wall = part.agreed_ms.unwrap_or_default().min(u64::MAX >> WALL_SHIFT) << WALL_SHIFT;
        self.state.transactions.commit_time.max(part.time).saturating_add(1).max(wall)
    }

    /// Keeps the bound on the times of tokens above a new one. The entry stores it when it is sealed.
    pub(super) fn advance_token_bound(&mut self, wall_ms: u64, draft: &Draft) {
        if wall_ms >= self.state.transactions.tokens_until_ms {
            let tokens_until_ms = wall_ms.saturating_add(TOKEN_BOUND_STEP_MS);
            let transactions = Summary { tokens_until_ms, ..self.state.transactions };
            self.count(draft.index, 0, PartitionState { transactions, ..self.state.clone() });
        }
    }

    /// Raises the partition's commit time. The entry stores it when it is sealed.
    fn advance_commit_time(&mut self, commit_time: u64, draft: &Draft) {
        if commit_time > self.state.transactions.commit_time {
            let transactions = Summary { commit_time, ..self.state.transactions };
            self.count(draft.index, 0, PartitionState { transactions, ..self.state.clone() });
        }
    }
}
