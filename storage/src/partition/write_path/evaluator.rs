//! Evaluates requests on the leader: turns them into absolute writes and outcomes.
//!
//! Every request sees the newest image of its item, which may be in flight (in the overlay) or
//! applied (in the engine). Its changes go into the entry of this turn as stored values, and into
//! the overlay as images. A write that replaces a whole item without a condition may not need the
//! old item, if enough is known about it, see [`known`](super::known).
//!
//! # The hybrid clock
//! Every write gets a stamp: the turn's wall clock in milliseconds, shifted up by 16 bits, or one
//! more than the partition's highest stamp if that is greater. So stamps always increase within a
//! partition, even if its leader changes: the highest stamp is in every entry and in the applied
//! record, and a new leader continues after it. The stamps of a refused entry are not used again.
//!
//! # Counters
//! Items and bytes are counted including the overlay (R10), and each entry contains the counters
//! after it. Each entry in flight also remembers the counters before it, in case it is refused. The
//! same is true for the size of the change log and for the settings.
//!
//! # Changes
//! If the [`settings`](crate::partition::settings) require it, each write that changes an item has
//! a note for the change log, and the entry contains the new size of the log. If nobody reads a
//! partition's changes, this costs nothing.
//!
//! # Expiry
//! If items expire, a write also queues its item under its expiry time, unless it is already queued
//! under an earlier one, see [`expiry`](super::expiry).
//!
//! # Other regions
//! Versions from other regions are merged: the later version of an item wins.
//!
//! # Transactions
//! A request that meets a locked item is handed back unevaluated, so that it waits outside the host
//! (R51). See [`transactions`](crate::partition::transactions).
//!
//! # Calls
//! The entry records each write that has the id of a call, see [`calls`](crate::partition::calls).
//!
//! # Invariants
//! - A request that changes nothing writes nothing, not even a stamp. There are three exceptions: a
//!   request for checksums creates an entry, an item may be removed from the expiry queue, and in
//!   tables of several regions, a write that leaves an item as it is updates its stamp.
//! - An outcome depends on the newest entry whose image it has read, or on its own entry (R4).
//! - Entries are sealed in the order of their indexes, and refused in reverse order. Later entries
//!   are refused together with an earlier one, because they were evaluated on top of it.

mod actions;
mod archive;
mod calls;
mod collections;
mod count;
mod item_changes;
mod locks;
mod merge;
mod request;
mod seal;
mod split;
mod tokens;
mod transactions;
mod upkeep;
mod usage;
mod weights;
mod write;

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use stator_model::capacity::Usage;
use stator_model::limits::{ITEM_BYTES_MAX, LOGGED_WRITE_BYTES_MAX};

use super::entry::{self, EntryHeader};
use super::known::{Era, KnownItems};
use super::overlay::{Image, Overlay};
use crate::partition::calls::CallTicket;
use crate::partition::change_log::{self, ChangeLog};
use crate::partition::lineage::Lineage;
use crate::partition::record::{AppliedRecord, Counters};
use crate::partition::settings::Settings;
use crate::partition::source;
use crate::partition::spec::PartitionSpec;
use crate::partition::transactions::records::{Record as _, Summary};
use crate::partition::transactions::{LockTable, SplitPhase};
pub use actions::too_much_read;
pub use archive::{ArchiveStep, Closed};
pub use calls::overtaken;
use item_changes::{InFlightEntry, PartitionState};
use locks::Ledger;
pub use merge::{Merge, Merged, Version};
pub use request::{PartitionOutcome, PartitionRequest, WriteAnswer, WriteError, WriteOutcome};
use split::Splitting;
#[doc(hidden)]
pub use split::{SplitOutcome, SplitStep};
pub use write::{UPDATE_WEIGHT_BYTES, local_index_weight, too_large_for_stream};

use crate::engine::Engine;
use crate::error::{Error, Result};
use crate::machine::{Draft, Evaluated, Evaluator};
use crate::mutation::{Mutation, planted};

/// Maximum bytes of old and new items that the writes of a request add to an entry: enough for any
/// item with its keys.
const IMAGE_BUDGET_BYTES: usize = LOGGED_WRITE_BYTES_MAX + (64 << 10);

/// Evaluates requests while its replica leads.
pub struct PartitionEvaluator {
    engine: Arc<dyn Engine>,
    spec: Arc<PartitionSpec>,
    overlay: Overlay,
    /// The sizes of item collections, by engine key.
    collections: Overlay<u64>,
    ledger: Ledger,
    splitting: Splitting,
    /// How many items this replica has deleted as leader. It is the version of absent items (R44).
    deletions: u64,
    known: Arc<KnownItems>,
    era: Era,
    /// The highest stamp that was seen or assigned.
    highest_stamp: u64,
    /// The term in which this replica leads, if it does.
    term: Option<u64>,
    /// The state of the partition after all entries in flight.
    state: PartitionState,
    /// The entries in flight, oldest first.
    in_flight: VecDeque<InFlightEntry>,
    /// How many more bytes of images the current request may add for the change log, beyond its
    /// estimated weight.
    image_budget: usize,
    /// The value of `image_budget` at the start of a request.
    image_budget_max: usize,
    /// The capacity that the current request has consumed, if it is metered.
    usage: Option<Usage>,
    /// The attempt that the current request belongs to, if its call has an id.
    call: Option<CallTicket>,
    /// Without it, commit times follow the wall clock of the draft.
    agreed_ms: Option<AgreedClock>,
    /// How much of the draft's wall time does not count for expiry yet.
    unconfirmed_ms: Box<dyn Fn() -> u64 + Send + Sync>,
    /// Whether items are stored with their sizes.
    stores_sizes: bool,
}

/// Reads the wall time that the nodes agree on, in milliseconds.
type AgreedClock = Box<dyn Fn() -> Option<u64> + Send + Sync>;

impl PartitionEvaluator {
    /// The evaluator of a replica on this engine. It does not lead yet. All partitions of a node
    /// share `known`.
    #[must_use]
    pub fn new(engine: Arc<dyn Engine>, spec: Arc<PartitionSpec>, known: Arc<KnownItems>) -> Self {
        let mut ledger = Ledger::default();
        ledger.stop_leading();
        Self {
            engine,
            spec,
            overlay: Overlay::new(),
            collections: Overlay::new(),
            ledger,
            splitting: Splitting::default(),
            deletions: 0,
            era: known.begin(),
            known,
            highest_stamp: 0,
            term: None,
            state: PartitionState::default(),
            in_flight: VecDeque::new(),
            image_budget: 0,
            image_budget_max: IMAGE_BUDGET_BYTES,
            usage: None,
            call: None,
            agreed_ms: None,
            unconfirmed_ms: Box::new(|| 0),
            stores_sizes: false,
        }
    }

    /// Makes commit times follow the wall time that the nodes agree on, so that one wrong clock
    /// cannot move them (R46). `read` returns `None` while they disagree.
    #[must_use]
    pub fn with_agreed_ms(self, read: impl Fn() -> Option<u64> + Send + Sync + 'static) -> Self {
        Self { agreed_ms: Some(Box::new(read)), ..self }
    }

    /// Delays the deletion of expired items by what `read` returns: the clock may be that far ahead.
    #[must_use]
    pub fn with_unconfirmed_ms(self, read: impl Fn() -> u64 + Send + Sync + 'static) -> Self {
        Self { unconfirmed_ms: Box::new(read), ..self }
    }

    /// Sets whether items are stored with their sizes. Every partition but the catalog's has them.
    #[must_use]
    pub fn with_item_sizes(self, stores_sizes: bool) -> Self {
        Self { stores_sizes, ..self }
    }

    /// Lowers the bytes of old and new items that one request may add to an entry, for a log with
    /// small records. Writes beyond the limit end with [`WriteError::NoRoom`].
    #[must_use]
    pub fn with_image_bytes_max(self, bytes: usize) -> Self {
        Self { image_budget_max: bytes.min(IMAGE_BUDGET_BYTES), ..self }
    }

    /// The locks and running transactions, for requests and background tasks.
    #[must_use]
    pub fn lock_table(&self) -> Arc<LockTable> {
        self.ledger.table.clone()
    }

    /// The counters of the partition after all entries in flight.
    #[must_use]
    pub const fn counters(&self) -> Counters {
        self.state.counters
    }

    /// The size of the change log after all entries in flight.
    #[must_use]
    pub const fn change_log(&self) -> ChangeLog {
        self.state.changes
    }

    /// How many items have an image in the overlay.
    #[must_use]
    pub fn overlay_len(&self) -> usize {
        self.overlay.len()
    }
}

impl Evaluator for PartitionEvaluator {
    type Request = PartitionRequest;
    type Outcome = PartitionOutcome;

    fn weight(&self, request: &PartitionRequest) -> usize {
        self.request_weight(request)
    }

    fn outcome_bytes(&self, outcome: &PartitionOutcome) -> usize {
        self.outcome_weight(outcome)
    }

    fn begin_leading(&mut self, term: u64) -> Result<()> {
        let record = AppliedRecord::expect(self.engine.as_ref(), self.spec.group)?;
        if !record.is_complete() || record.generation != self.spec.generation {
            let place = format!("the applied record of group {}", self.spec.group.0);
            return Err(Error::corruption(
                place,
                0,
                "the replica's data is incomplete, so it cannot lead",
            ));
        }
        self.stop_leading();
        let settings = Settings::read(self.engine.as_ref(), self.spec.group)?;
        let changes = ChangeLog::read(self.engine.as_ref(), self.spec.group)?;
        let sources = source::read(self.engine.as_ref(), &self.spec)?.into();
        let counters = record.counters;
        let transactions = Summary::read(self.engine.as_ref(), &Summary::key(self.spec.group))?;
        let transactions = transactions.unwrap_or_default();
        let lineage = Lineage::of(self.engine.as_ref(), self.spec.group)?;
        let last_phase = (lineage.end_of(self.spec.group).map(|_| SplitPhase::Split))
            .or(settings.sealed.map(|_| SplitPhase::Sealed));
        self.splitting = Splitting::new(lineage);
        self.ledger.begin_leading(
            term,
            self.engine.as_ref(),
            &self.spec,
            transactions,
            last_phase,
        )?;
        let state = PartitionState {
            counters,
            changes,
            sources,
            transactions,
            ..PartitionState::default()
        };
        self.state = state.with_settings(settings);
        self.highest_stamp = self.highest_stamp.max(record.highest_stamp);
        self.era = self.known.begin();
        self.term = Some(term);
        Ok(())
    }

    fn evaluate(
        &mut self,
        request: PartitionRequest,
        draft: &mut Draft,
    ) -> Result<Evaluated<PartitionOutcome>> {
        assert_eq!(self.term, Some(draft.term), "evaluates in a term that it does not lead");
        if request.is_held_in(self.ledger.table.split_phase()) {
            // The outcome depends on no entry, so it never becomes uncertain.
            return Ok(Evaluated {
                outcome: PartitionOutcome::Held(Box::new(request)),
                rests_on: 0,
            });
        }
        if self.state.transactions.is_closed && request.is_in_call() {
            return Ok(Evaluated { outcome: PartitionOutcome::Gone, rests_on: 0 });
        }
        if let Some((key, owner)) = self.blocking_lock(&request) {
            let outcome = match self.find_token_of_blocked(&request)? {
                Some(outcome) => PartitionOutcome::Transaction(outcome),
                None => PartitionOutcome::Locked { request: Box::new(request), key, owner },
            };
            return Ok(Evaluated { outcome, rests_on: self.newest_index() });
        }
        let filled = draft.payload.len();
        self.image_budget = self.image_budget_max;
        let evaluated = match request {
            PartitionRequest::Write(write) => {
                let (outcome, rests_on) = self.write_for_client(&write, draft)?;
                Evaluated { outcome: PartitionOutcome::Write(outcome), rests_on }
            }
            PartitionRequest::Writes(writes) => {
                let mut outcomes = Vec::with_capacity(writes.len());
                let mut rests_on = 0;
                for write in &writes {
                    let (outcome, index) = self.write_for_client(write, draft)?;
                    outcomes.push(outcome);
                    rests_on = rests_on.max(index);
                }
                Evaluated { outcome: PartitionOutcome::Writes(outcomes), rests_on }
            }
            PartitionRequest::Sums => {
                entry::ask_for_sums(&mut draft.payload);
                let index = draft.index;
                Evaluated { outcome: PartitionOutcome::Sums { index }, rests_on: index }
            }
            PartitionRequest::Configure(table)
                if table.is_sealed && self.state.settings.sealed.is_none() =>
            {
                Evaluated {
                    outcome: self.propose_seal(&table, draft),
                    rests_on: self.newest_index(),
                }
            }
            PartitionRequest::Configure(table) => {
                self.configure(&table, draft);
                Evaluated { outcome: PartitionOutcome::Done, rests_on: self.newest_index() }
            }
            PartitionRequest::Trim(trim) => {
                self.trim(&trim, draft);
                Evaluated { outcome: PartitionOutcome::Done, rests_on: self.newest_index() }
            }
            PartitionRequest::Expire(items) => {
                for due in &items {
                    if draft.payload.len() > ITEM_BYTES_MAX || !self.expire(due, draft)? {
                        break;
                    }
                }
                Evaluated { outcome: PartitionOutcome::Done, rests_on: self.newest_index() }
            }
            PartitionRequest::Queue { version, items, are_last } => {
                items.iter().try_for_each(|key| self.queue(key, draft))?;
                if are_last && version == self.state.settings.version {
                    self.all_queued(draft);
                }
                Evaluated { outcome: PartitionOutcome::Done, rests_on: self.newest_index() }
            }
            PartitionRequest::Merge(merge) => {
                let merged = self.merge(merge, draft)?;
                let outcome = PartitionOutcome::Merged(merged);
                Evaluated { outcome, rests_on: self.newest_index() }
            }
            PartitionRequest::Forget { items, until } => {
                self.remove_tombstones(&items, until, draft)?;
                Evaluated { outcome: PartitionOutcome::Done, rests_on: self.newest_index() }
            }
            PartitionRequest::Transaction(step) => {
                let outcome = PartitionOutcome::Transaction(self.step(*step, draft)?);
                Evaluated { outcome, rests_on: self.newest_index() }
            }
            PartitionRequest::Archive(step) => {
                Evaluated { outcome: self.archive(step, draft)?, rests_on: self.newest_index() }
            }
            PartitionRequest::Trigger(step) => {
                let has_split = self.ledger.table.split_phase() == SplitPhase::Split;
                if let Some(settings) = self.state.settings.after(&step, has_split) {
                    self.put_settings(settings, draft);
                }
                Evaluated { outcome: PartitionOutcome::Done, rests_on: self.newest_index() }
            }
            PartitionRequest::Split(order, step) => self.split(order, step, draft)?,
            PartitionRequest::Calls(step) => {
                Evaluated { outcome: self.call_step(step, draft)?, rests_on: self.newest_index() }
            }
            PartitionRequest::Identified(identified) => {
                let (ticket, request) = *identified;
                self.call = Some(ticket);
                let evaluated = self.evaluate(request, draft);
                self.call = None;
                return evaluated;
            }
            PartitionRequest::Metered(request) => {
                self.usage = Some(Usage::default());
                let evaluated = self.evaluate(*request, draft);
                let usage = self.usage.take().unwrap_or_default();
                let Evaluated { outcome, rests_on } = evaluated?;
                let outcome = PartitionOutcome::Metered(Box::new(outcome), usage);
                // Return early, because the recursive call has already updated `draft.writes`.
                return Ok(Evaluated { outcome, rests_on });
            }
        };
        draft.writes += u32::from(draft.payload.len() > filled);
        Ok(evaluated)
    }

    fn is_split_entry(&self, data: &[u8]) -> bool {
        entry::is_split(data) || entry::is_seal(data)
    }

    fn is_inert_entry(&self, data: &[u8]) -> bool {
        entry::only_asks_for_sums(data)
    }

    fn is_splitting(&self) -> bool {
        self.ledger.table.split_phase() == SplitPhase::Proposed
            && !planted(Mutation::EvaluatedBehindSplit)
    }

    fn seal(&mut self, mut draft: Draft) -> Bytes {
        let mut newest_first = self.in_flight.iter().rev();
        let (mut writes, mut counters, mut highest_stamp) =
            (0, self.state.counters, self.highest_stamp);
        if let Some(entry) = newest_first.find(|entry| entry.index == draft.index) {
            (writes, counters, highest_stamp) =
                (entry.writes, entry.after.counters, entry.highest_stamp);
            if entry.after.changes != entry.before.changes {
                let group = self.spec.group;
                let size = entry.after.changes.encode(group);
                entry::push(&mut draft.payload, &change_log::key_of(group), Some(&size));
                writes += 1;
            }
            if entry.after.transactions != entry.before.transactions {
                let key = Summary::key(self.spec.group);
                entry::push(&mut draft.payload, &key, Some(&entry.after.transactions.seal(&key)));
                writes += 1;
            }
        }
        writes += self.seal_calls(&mut draft);
        let header = EntryHeader {
            term: draft.term,
            generation: self.spec.generation,
            highest_stamp,
            counters,
            asks_for_sums: entry::asks_for_sums(&draft.payload),
        };
        entry::seal(draft.payload, &header, writes)
    }

    fn applied(&mut self, index: u64) {
        for (key, Image { item, queued, .. }) in self.overlay.applied(index) {
            let item = item.as_ref().map(|(item, size)| (item, *size, queued));
            self.known.note(self.era, &key, item);
        }
        self.collections.applied(index);
        self.ledger.applied(index);
        self.splitting.applied(index, &self.ledger.table);
        while self.in_flight.front().is_some_and(|entry| entry.index <= index) {
            self.in_flight.pop_front();
        }
    }

    /// Undoes the entry at `index` and all entries that were evaluated after it.
    fn refused(&mut self, index: u64) {
        self.overlay.refused(index);
        self.collections.refused(index);
        self.ledger.refused(index);
        self.splitting.refused(index, &self.ledger.table);
        while let Some(entry) = self.in_flight.back()
            && entry.index >= index
        {
            self.state = entry.before.clone();
            self.in_flight.pop_back();
        }
    }

    fn stop_leading(&mut self) {
        self.overlay.clear();
        self.collections.clear();
        self.ledger.stop_leading();
        self.in_flight.clear();
        self.splitting = Splitting::default();
        self.term = None;
    }
}

#[cfg(test)]
mod tests;
