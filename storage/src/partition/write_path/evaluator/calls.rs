//! Records the writes of calls, and keeps the earlier attempts of a retried call from writing.
//!
//! # Invariants
//! - The entry that has a write also has its record (R92).
//! - A write runs only if the fence of its item is its attempt's own. For a first attempt, there
//!   must be none (R93).
//! - A closed partition evaluates no write of a call, so its records are final (R96).
//! - A fence is stored as a token, so a first attempt usually checks only the filter of tokens.

use std::ops::ControlFlow;

use bytes::Bytes;
use stator_model::api::ReturnValues;
use stator_model::call::CallAttempt;
use stator_model::error::Error as RequestError;
use stator_model::key::Key;
use stator_model::limits::{KEPT_ANSWER_BYTES_MAX, TRANSACTION_TOKEN_MS};
use stator_model::write::PreparedWrite;

use super::item_changes::PartitionState;
use super::{PartitionEvaluator, PartitionOutcome, PartitionRequest, WriteOutcome};
use crate::engine::Direction;
use crate::error::Result;
use crate::item::WALL_SHIFT;
use crate::machine::Draft;
use crate::mutation::{Mutation, planted};
use crate::partition::calls::{
    self, CallGap, CallPage, CallRecord, CallStep, CallTicket, Fence, KeptAnswer, KeptAttributes,
    WriteId,
};
use crate::partition::entry;
use crate::partition::transactions::records::{Record as _, StoredToken, Summary, TokenRecord};

/// About the most bytes of a record or a fence with its key, besides the writes.
const RECORD_BYTES: usize = 80;

/// About the most bytes of records that one step of a split copies.
const COPIED_BYTES_MAX: usize = 256 << 10;

/// The error of an attempt that a later one has overtaken. That one may have been applied.
#[must_use]
pub fn overtaken() -> RequestError {
    RequestError::uncertain("A later attempt of this call has arrived first")
}

/// Estimates the bytes that the records of a request's writes add to an entry.
pub(super) fn recorded_weight(request: &PartitionRequest) -> usize {
    let of_write = |write: &PreparedWrite| match write.return_values {
        ReturnValues::None => WriteId::BYTES,
        _ => WriteId::BYTES + KEPT_ANSWER_BYTES_MAX,
    };
    RECORD_BYTES
        + match request {
            PartitionRequest::Write(write) => of_write(write),
            PartitionRequest::Writes(writes) => writes.iter().map(of_write).sum(),
            _ => WriteId::BYTES,
        }
}

pub(super) fn step_weight(step: &CallStep) -> usize {
    match step {
        CallStep::Fence(_, keys) => RECORD_BYTES * (1 + keys.len()),
        CallStep::Forget(keys, _) => RECORD_BYTES * (1 + keys.len() / 2),
        CallStep::Inherit(page) => RECORD_BYTES * 3 + page.bytes(),
    }
}

impl PartitionEvaluator {
    /// Like [`PartitionEvaluator::write`], for the attempt of a call.
    pub(super) fn write_in_call(
        &mut self,
        ticket: CallTicket,
        write: &PreparedWrite,
        draft: &mut Draft,
    ) -> Result<(WriteOutcome, u64)> {
        if self.is_overtaken(ticket, &write.key, draft)? {
            return Ok((Err(overtaken().into()), self.newest_index()));
        }
        let (filled, earlier) = (draft.payload.len(), self.usage.as_mut().map(std::mem::take));
        let (outcome, rests_on) = self.write(write, draft)?;
        if let Ok(answer) = &outcome
            && draft.payload.len() > filled
        {
            let kept = KeptAnswer {
                attributes: KeptAttributes::of(answer.attributes.as_ref()),
                collection_bytes: answer.item_collection_metrics.as_ref().map(|it| it.size_bytes),
                usage: self.usage.clone().unwrap_or_default(),
            };
            self.record_call(ticket, &write.key, &kept, draft);
        }
        if let Some((usage, earlier)) = self.usage.as_mut().zip(earlier) {
            usage.add(earlier);
        }
        Ok((outcome, rests_on))
    }

    /// Whether another attempt has set the fence of an item that this partition has.
    pub(super) fn is_overtaken(
        &self,
        ticket: CallTicket,
        key: &Key,
        draft: &Draft,
    ) -> Result<bool> {
        let until_ms = self.state.transactions.tokens_until_ms;
        if until_ms == 0 || !self.spec.owns(key.hash()) || planted(Mutation::FenceIgnored) {
            return Ok(false);
        }
        if let Some(Fence(own)) = ticket.fence {
            let stored = self.token(&self.fence_key(ticket.id, key))?;
            return Ok(stored.is_none_or(|it| it.fingerprint != own));
        }
        let from_ms = self.fences_from_ms(draft);
        Ok(from_ms < until_ms
            && self.live_token(&self.fence_key(ticket.id, key), from_ms)?.is_some())
    }

    /// Adds a write to the record of the draft, which has at least one write already.
    pub(super) fn record_call(
        &mut self,
        ticket: CallTicket,
        key: &Key,
        answer: &KeptAnswer,
        draft: &mut Draft,
    ) {
        let entry = self.in_flight.back_mut().filter(|entry| entry.index == draft.index);
        if let Some(entry) = entry.filter(|_| !planted(Mutation::CallNotRecorded)) {
            CallRecord::push(&mut entry.calls, WriteId::new(ticket.id, key), answer);
            entry.inherited_ms = None;
            draft.pending_bytes = RECORD_BYTES + entry.calls.len();
        }
    }

    /// Adds the record of a draft's calls to its payload. Returns the number of writes added.
    pub(super) fn seal_calls(&mut self, draft: &mut Draft) -> u32 {
        let entry = self.in_flight.iter_mut().rfind(|entry| entry.index == draft.index);
        let Some(entry) = entry.filter(|entry| !entry.calls.is_empty()) else { return 0 };
        let (writes, inherited_ms) = (std::mem::take(&mut entry.calls), entry.inherited_ms);
        let wall_ms = inherited_ms.or_else(|| self.agreed_wall_ms(draft)).unwrap_or(u64::MAX);
        let record = CallRecord { wall_ms, writes: writes.into() };
        let key = calls::key_of(self.spec.table_id, self.spec.hash_start, draft.index);
        entry::push(&mut draft.payload, &key, Some(&record.seal(&key)));
        1
    }

    pub(super) fn call_step(
        &mut self,
        step: CallStep,
        draft: &mut Draft,
    ) -> Result<PartitionOutcome> {
        match step {
            CallStep::Fence(call, keys) => {
                self.fence(call, &keys, draft).map(PartitionOutcome::Fenced)
            }
            CallStep::Forget(keys, gap) => {
                self.forget_calls(&keys, gap, draft);
                Ok(PartitionOutcome::Done)
            }
            CallStep::Inherit(page) => {
                self.inherit_calls(*page, draft);
                Ok(PartitionOutcome::Done)
            }
        }
    }

    /// Sets a new fence, unless a later attempt has set one.
    fn fence(
        &mut self,
        call: CallAttempt,
        keys: &[Key],
        draft: &mut Draft,
    ) -> Result<Option<Fence>> {
        let own = keys.iter().filter(|key| self.spec.owns(key.hash()));
        let keys: Vec<_> = own.map(|key| self.fence_key(call.id, key)).collect();
        let (wall_ms, from_ms) = (self.wall_ms_of_tokens(draft), self.fences_from_ms(draft));
        for key in &keys {
            let stored = self.live_token(key, from_ms)?;
            if stored.is_some_and(|it| Fence(it.fingerprint).number() > call.number) {
                return Ok(None);
            }
        }
        let fence = Fence::new(call.number, draft.index, draft.payload.len());
        // The caller relies on the entry, even if no key belongs here.
        self.push_summary(self.state.transactions, draft);
        for key in keys {
            let record = TokenRecord { fingerprint: fence.0, wall_ms };
            self.add_token(key, StoredToken { record, read_units: Bytes::new() }, from_ms, draft);
        }
        Ok(Some(fence))
    }

    fn inherit_calls(&mut self, page: CallPage, draft: &mut Draft) {
        let CallPage { gap_until_ms, wall_ms, writes, tokens, .. } = page;
        // This also gives the draft an entry for the writes.
        self.push_summary(self.with_gap(CallGap { losses: 0, until_ms: gap_until_ms }), draft);
        let from_ms = self.fences_from_ms(draft);
        for token in tokens {
            if self.spec.owns(token.hash) {
                let key = self.token_key(token.hash, token.text);
                self.add_token(key, token.stored, from_ms, draft);
            }
        }
        if let Some(entry) = self.in_flight.back_mut().filter(|_| !writes.is_empty()) {
            let earlier_ms = if entry.calls.is_empty() { Some(0) } else { entry.inherited_ms };
            entry.inherited_ms = earlier_ms.map(|ms| ms.max(wall_ms));
            entry.calls.extend_from_slice(&writes);
            draft.pending_bytes = RECORD_BYTES + entry.calls.len();
        }
    }

    fn forget_calls(&mut self, keys: &[Bytes], gap: CallGap, draft: &mut Draft) {
        // The gap comes first, because some engines show a part of a batch.
        let summary = self.with_gap(gap);
        if summary != self.state.transactions {
            self.push_summary(summary, draft);
        }
        let range = self.spec.ranges().calls;
        for key in keys.iter().filter(|key| range.contains(key)) {
            self.push_record(key, None::<&CallRecord>, draft);
        }
    }

    /// The summary with a gap that includes this one.
    fn with_gap(&self, gap: CallGap) -> Summary {
        let old = self.state.transactions;
        let call_gap = CallGap {
            losses: old.call_gap.losses.max(gap.losses),
            until_ms: old.call_gap.until_ms.max(gap.until_ms),
        };
        Summary { call_gap, ..old }
    }

    pub(super) fn push_summary(&mut self, transactions: Summary, draft: &mut Draft) {
        self.push_record(&Summary::key(self.spec.group), Some(&transactions), draft);
        self.count(draft.index, 0, PartitionState { transactions, ..self.state.clone() });
    }

    /// Copies some applied records from the entry `next` on, for the child whose hashes start at
    /// `at`. The other child reads the parent's own. Returns the first entry that is left, and
    /// whether it is not applied yet.
    pub(super) fn copy_calls(
        &mut self,
        at: u64,
        next: u64,
        draft: &mut Draft,
    ) -> Result<(u64, bool)> {
        let end = self.in_flight.front().map_or(draft.index, |entry| entry.index);
        let (mut copies, mut bytes, mut left) = (Vec::new(), 0, end);
        let bytes_max = COPIED_BYTES_MAX.min(self.image_budget_max);
        let range = calls::range_of(&self.spec, next..end);
        self.engine.scan(&range, Direction::Forward, &mut |key, value| {
            if bytes > 0 && bytes + RECORD_BYTES + value.len() > bytes_max {
                left = calls::index_in(&key);
                return Ok(ControlFlow::Break(()));
            }
            bytes += RECORD_BYTES + value.len();
            let copy = CallRecord::open(&key, &value)?.upper_part(at);
            copies.extend(copy.map(|copy| (calls::index_in(&key), copy)));
            Ok(ControlFlow::Continue(()))
        })?;
        for (index, copy) in copies.into_iter().filter(|_| !planted(Mutation::CallsNotCopied)) {
            self.push_record(&calls::key_of(self.spec.table_id, at, index), Some(&copy), draft);
        }
        Ok((left, left == end))
    }

    fn fence_key(&self, id: u128, key: &Key) -> Bytes {
        self.token_key(key.hash(), WriteId::new(id, key).fence_text())
    }

    /// Fences from before this wall time have expired.
    pub(super) fn fences_from_ms(&self, draft: &Draft) -> u64 {
        let age_ms = TRANSACTION_TOKEN_MS.saturating_add((self.unconfirmed_ms)());
        self.agreed_wall_ms(draft).map_or(0, |now_ms| now_ms.saturating_sub(age_ms))
    }

    /// The time of a new fence or token.
    pub(super) fn wall_ms_of_tokens(&self, draft: &Draft) -> u64 {
        let own_ms = draft.wall_ms.max(self.state.transactions.commit_time >> WALL_SHIFT);
        self.agreed_wall_ms(draft).unwrap_or(own_ms)
    }

    fn agreed_wall_ms(&self, draft: &Draft) -> Option<u64> {
        Some(self.agreed_time(draft) >> WALL_SHIFT).filter(|ms| *ms > 0)
    }
}
