//! The locks, commit records and tokens after all entries in flight.

use std::sync::Arc;

use bytes::Bytes;

use super::{PartitionEvaluator, PartitionRequest};
use crate::engine::Reader;
use crate::error::Result;
use crate::key::{item_key, item_key_of, lock_key};
use crate::machine::Draft;
use crate::mutation::{Mutation, planted};
use crate::partition::entry;
use crate::partition::overlay::Overlay;
use crate::partition::spec::PartitionSpec;
use crate::partition::transactions::SplitPhase;
use crate::partition::transactions::records::{Record, StoredToken, Summary, TokenRecord};
use crate::partition::transactions::{
    AttemptId, CommitRecord, Intent, Lock, LockState, LockTable, Owner, Step,
};

/// The records of transactions: the applied ones, and what entries in flight change. `None` is a
/// deletion.
#[derive(Default)]
pub(super) struct Ledger {
    pub(super) table: Arc<LockTable>,
    /// By the engine key of the item.
    locks: Overlay<Option<Arc<Lock>>>,
    commits: Overlay<Option<Arc<CommitRecord>>>,
    tokens: Overlay<Option<TokenRecord>>,
    /// The tokens of earlier leaders are before this wall time. The node's filter has all others.
    filtered_from_ms: u64,
}

impl Ledger {
    pub(super) fn begin_leading(
        &mut self,
        term: u64,
        reader: &dyn Reader,
        spec: &PartitionSpec,
        summary: Summary,
        last_phase: Option<SplitPhase>,
    ) -> Result<()> {
        self.filtered_from_ms =
            if planted(Mutation::FilterTrustedEarly) { 0 } else { summary.tokens_until_ms };
        if let Some(phase) = last_phase {
            self.table.finish(phase);
            self.table.apply((Some(term), 0), Vec::new(), Vec::new());
            return Ok(());
        }
        let ranges = spec.ranges();
        let locks = Lock::read_all(reader, &ranges.locks)?.into_iter();
        let locks = locks.filter(|_| !planted(Mutation::LocksNotLoaded));
        let locks = locks.map(|(key, lock)| (item_key_of(&key), Some(Arc::new(lock))));
        let commits = CommitRecord::read_all(reader, &ranges.commits)?.into_iter();
        let commits = commits.map(|(key, record)| (key, Some(Arc::new(record))));
        self.table.apply((Some(term), 0), locks.collect(), commits.collect());
        Ok(())
    }

    pub(super) fn applied(&mut self, index: u64) {
        self.tokens.applied(index);
        let (locks, commits) = (self.locks.applied(index), self.commits.applied(index));
        if !locks.is_empty() || !commits.is_empty() || self.table.state() == LockState::Held {
            self.table.apply((None, index), locks, commits);
        }
    }

    pub(super) fn refused(&mut self, index: u64) {
        self.locks.refused(index);
        self.commits.refused(index);
        self.tokens.refused(index);
        self.table.refused(index);
    }

    pub(super) fn stop_leading(&mut self) {
        self.table.stop_leading();
        *self = Self { table: self.table.clone(), ..Self::default() };
    }

    fn has_locks(&self) -> bool {
        !self.locks.is_empty() || self.table.state() == LockState::Held
    }

    /// The lock of the item with this engine key.
    pub(super) fn lock(&self, key: &Bytes) -> Option<Arc<Lock>> {
        match self.locks.get(key) {
            Some((_, lock)) => lock.clone(),
            None => self.table.lock(key),
        }
    }

    pub(super) fn commit(&self, attempt: AttemptId) -> Option<Arc<CommitRecord>> {
        match self.commits.get(&attempt.key()) {
            Some((_, record)) => record.clone(),
            None => self.table.commit(attempt),
        }
    }

    /// The earliest prepare of any lock. Its transaction commits later than that (R46).
    pub(super) fn first_prepare(&self) -> Option<u64> {
        let in_flight = self.locks.values().flatten().map(|lock| lock.prepared);
        in_flight.chain(self.table.first_prepare()).min()
    }

    /// Whether any commit record exists, or is in flight.
    pub(super) fn has_commits(&self) -> bool {
        !self.commits.is_empty() || !self.table.commits().is_empty()
    }
}

impl PartitionEvaluator {
    /// The first lock that keeps a request from being evaluated, with the key of its item (R39).
    pub(super) fn blocking_lock(&self, request: &PartitionRequest) -> Option<(Bytes, Owner)> {
        if !self.ledger.has_locks() {
            return None;
        }
        let only_reads = match request {
            // A delivery passes, because its whole feed would wait.
            PartitionRequest::Merge(_) => return None,
            PartitionRequest::Write(_) if planted(Mutation::WriteIgnoresLock) => return None,
            PartitionRequest::Transaction(step) => match &**step {
                Step::Prepare(owner, _) => owner.is_none(),
                // The lock of a check may belong to a copy that has missed this token (R53).
                Step::Commit(commit) if commit.is_token_shared && !commit.places.is_empty() => {
                    false
                }
                step => step.actions().iter().all(|action| action.is_check),
            },
            _ => false,
        };
        request.keys().into_iter().find_map(|key| {
            let key = item_key(self.spec.table_id, key);
            let lock = self.ledger.lock(&key)?;
            (!only_reads || lock.intent != Intent::Check).then(|| (key, lock.owner.clone()))
        })
    }

    /// The record of a token, unless it is from before `from_ms`.
    pub(super) fn live_token(&self, key: &Bytes, from_ms: u64) -> Result<Option<TokenRecord>> {
        if from_ms >= self.ledger.filtered_from_ms && self.known.tokens.lacks(key, from_ms) {
            return Ok(None);
        }
        Ok(self.token(key)?.filter(|token| token.wall_ms >= from_ms))
    }

    pub(super) fn token(&self, key: &Bytes) -> Result<Option<TokenRecord>> {
        match self.ledger.tokens.get(key) {
            Some((_, record)) => Ok(*record),
            None => TokenRecord::read(self.engine.as_ref(), key),
        }
    }

    pub(super) fn set_lock(&mut self, item: Bytes, lock: Option<Lock>, draft: &mut Draft) {
        self.push_record(&lock_key(&item), lock.as_ref(), draft);
        self.ledger.locks.put(draft.index, item, lock.map(Arc::new));
    }

    pub(super) fn set_commit(
        &mut self,
        attempt: AttemptId,
        record: Option<CommitRecord>,
        draft: &mut Draft,
    ) {
        let key = attempt.key();
        self.push_record(&key, record.as_ref(), draft);
        self.ledger.commits.put(draft.index, key, record.map(Arc::new));
    }

    pub(super) fn set_token(&mut self, key: Bytes, token: Option<StoredToken>, draft: &mut Draft) {
        self.push_record(&key, token.as_ref(), draft);
        self.ledger.tokens.put(draft.index, key, token.map(|token| token.record));
    }

    pub(super) fn push_record(
        &mut self,
        key: &Bytes,
        record: Option<&impl Record>,
        draft: &mut Draft,
    ) {
        entry::push(&mut draft.payload, key, record.map(|record| record.seal(key)).as_deref());
        self.count(draft.index, 1, self.state.clone());
    }
}
