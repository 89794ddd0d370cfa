//! Evaluates the steps with which a leader splits its partition: count, freeze and propose.
//!
//! # Invariants
//! - The entry is proposed only when all earlier ones are applied. So it has the exact state and
//!   members of the parent, and shares its index with no other write.
//! - Every step checks all refusals, including the step that proposes.
//! - An order either splits or is cancelled, because the same log decides both (R66).

use super::count::Count;
use super::item_changes::PartitionState;
use super::{ArchiveStep, PartitionEvaluator, PartitionOutcome, PartitionRequest};
use crate::configuration::{Member, Role};
use crate::error::{Error, Result};
use crate::key::hash_range;
use crate::machine::{Draft, Evaluated};
use crate::mutation::{Mutation, planted};
use crate::partition::change_log;
use crate::partition::lineage::Lineage;
use crate::partition::record::{AppliedRecord, Counters};
use crate::partition::split::{ANCESTORS_MAX, Split, SplitAnswer, SplitOrder, SplitRefusal};
use crate::partition::split_entry::SplitEntry;
use crate::partition::transactions::{LockTable, SplitPhase, Step};

/// A request of the task that splits a partition. The first number is the id of its
/// [`SplitRun`](crate::partition::transactions::SplitRun), whose steps all have the same order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SplitStep {
    /// Count up to this many more items of the lower child. Then copy calls for the upper one.
    Count(u64, usize),
    /// Hold new attempts. If no lock is left, hold all writes.
    Freeze(u64),
    /// Copy the last calls, and then propose the split entry.
    Propose(u64),
    /// Refuse the order from now on, and all with lower ids.
    Cancel,
}

/// The outcome of a [`SplitStep`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SplitOutcome {
    /// Repeat the step.
    Again,
    /// Take the next step.
    Next,
    /// No step follows.
    End(SplitAnswer),
}

const fn refused(refusal: SplitRefusal) -> SplitOutcome {
    SplitOutcome::End(SplitAnswer::Refused(refusal))
}

const INTERRUPTED: SplitOutcome = refused(SplitRefusal::Interrupted);

impl PartitionRequest {
    /// Whether a leader in this phase returns the request unevaluated.
    #[doc(hidden)]
    #[inline]
    #[must_use]
    pub fn is_held_in(&self, phase: SplitPhase) -> bool {
        match (phase, self.inner()) {
            (SplitPhase::Open, _) | (_, Self::Split(..)) => false,
            // The later parts of a prepare pass, or its first locks would stay.
            (SplitPhase::Draining, Self::Transaction(step)) => {
                matches!(&**step, Step::Prepare(Some(_), part) if part.results.is_empty())
            }
            (SplitPhase::Draining, _) => false,
            // Without locks, a finish writes nothing.
            (SplitPhase::Frozen, Self::Transaction(step)) => {
                !step.only_reads() && !matches!(**step, Step::Finish(..))
            }
            (SplitPhase::Proposed, _) => !planted(Mutation::EvaluatedBehindSplit),
            // Locks elsewhere may still wait for the fate of an attempt. These steps write no item.
            (SplitPhase::Sealed, Self::Transaction(step)) => {
                !matches!(**step, Step::Ask(_) | Step::Finish(..) | Step::Close)
            }
            (SplitPhase::Sealed, Self::Configure(table)) => !table.is_sealed,
            // A split parent only maintains its change log.
            (
                SplitPhase::Split | SplitPhase::Sealed,
                Self::Sums
                | Self::Trim(_)
                | Self::Trigger(_)
                | Self::Archive(ArchiveStep::Advance(_)),
            ) => false,
            (SplitPhase::Split, Self::Transaction(step)) if matches!(**step, Step::Ask(_)) => {
                !planted(Mutation::ParentAnswersAsk)
            }
            (SplitPhase::Split, Self::Configure(_)) => !planted(Mutation::ParentConfirmsSettings),
            (SplitPhase::Frozen | SplitPhase::Split | SplitPhase::Sealed, _) => true,
        }
    }
}

/// The evaluator's state of splits.
#[derive(Default)]
pub(super) struct Splitting {
    applied: Lineage,
    /// The entry in flight that changes the lineage, with its result. There is at most one.
    in_flight: Option<(u64, Lineage)>,
    pub(super) count: Option<Count>,
    /// The entry in flight that seals the partition.
    pub(super) sealing: Option<u64>,
}

impl Splitting {
    pub(super) fn new(applied: Lineage) -> Self {
        Self { applied, ..Self::default() }
    }

    pub(super) const fn has_entry_in_flight(&self) -> bool {
        self.in_flight.is_some()
    }

    fn lineage(&self) -> &Lineage {
        self.in_flight.as_ref().map_or(&self.applied, |(_, lineage)| lineage)
    }

    pub(super) fn applied(&mut self, index: u64, table: &LockTable) {
        self.count.take_if(|count| !table.is_splitting(count.run));
        if let Some((_, lineage)) = self.in_flight.take_if(|(entry, _)| *entry <= index) {
            self.applied = lineage;
            if table.split_phase() == SplitPhase::Proposed {
                table.finish(SplitPhase::Split);
            }
        }
        if self.sealing.take_if(|entry| *entry <= index).is_some() {
            table.finish(SplitPhase::Sealed);
        }
    }

    /// Ends the run, because its count may include the refused writes or replaced data.
    pub(super) fn refused(&mut self, index: u64, table: &LockTable) {
        let is_undone = self.in_flight.take_if(|(entry, _)| *entry >= index).is_some()
            || self.sealing.take_if(|entry| *entry >= index).is_some();
        if self.count.take().is_some() || is_undone {
            table.abort_split();
        }
    }
}

impl PartitionEvaluator {
    pub(super) fn split(
        &mut self,
        order: SplitOrder,
        step: SplitStep,
        draft: &mut Draft,
    ) -> Result<Evaluated<PartitionOutcome>> {
        let filled = draft.payload.len();
        let outcome = self.split_step(order, step, draft)?;
        let rests_on = match (step, &outcome) {
            (SplitStep::Count(..), SplitOutcome::Again) if draft.payload.len() == filled => 0,
            // Wait for all entries, including those of Raft and those that request checksums.
            _ => draft.index - u64::from(draft.payload.is_empty()),
        };
        Ok(Evaluated { outcome: PartitionOutcome::Split(outcome), rests_on })
    }

    fn split_step(
        &mut self,
        order: SplitOrder,
        step: SplitStep,
        draft: &mut Draft,
    ) -> Result<SplitOutcome> {
        let (spec, lineage) = (&self.spec, self.splitting.lineage());
        if let Some(split) = lineage.end_of(spec.group) {
            return Ok(SplitOutcome::End(SplitAnswer::Split(Box::new(split.clone()))));
        }
        if order.parent != spec.group || !order.divides(spec.hash_start, spec.hash_end) {
            return Ok(refused(SplitRefusal::InvalidOrder));
        }
        if order.children[0] <= lineage.cancelled && !planted(Mutation::CancelledOrderSplits) {
            return Ok(SplitOutcome::End(SplitAnswer::Cancelled));
        }
        let (SplitStep::Count(run, _) | SplitStep::Freeze(run) | SplitStep::Propose(run)) = step
        else {
            return Ok(self.cancel_split(order, draft));
        };
        if let Some(refusal) = self.split_refusal() {
            return Ok(refused(refusal));
        }
        if !self.ledger.table.is_splitting(run) {
            return Ok(INTERRUPTED);
        }
        self.splitting.count.take_if(|count| count.run != run);
        let lower = || Count::new(run, hash_range(spec.table_id, spec.hash_start, order.at - 1));
        let count = self.splitting.count.get_or_insert_with(lower);
        match (step, count.is_complete()) {
            (SplitStep::Count(_, items_max), false) => {
                count.step(self.engine.as_ref(), &self.overlay, items_max)?;
                Ok(SplitOutcome::Again)
            }
            (SplitStep::Count(..), true) => Ok(match self.hand_over_calls(order.at, draft)? {
                true => SplitOutcome::Next,
                false => SplitOutcome::Again,
            }),
            (SplitStep::Freeze(_), true) => Ok(self.freeze(run)),
            (SplitStep::Propose(_), true) => {
                let counters =
                    count.divide(self.state.counters).ok_or_else(|| self.wrong_counters())?;
                let filled = draft.payload.len();
                if !self.hand_over_calls(order.at, draft)? || draft.payload.len() > filled {
                    return Ok(SplitOutcome::Again);
                }
                self.propose_split(order, run, counters, draft)
            }
            _ => Ok(INTERRUPTED),
        }
    }

    /// Copies more records of calls for the upper child. Returns whether it has all applied ones.
    fn hand_over_calls(&mut self, at: u64, draft: &mut Draft) -> Result<bool> {
        let next = self.splitting.count.as_ref().map_or(0, |count| count.next_calls);
        let (next, is_complete) = self.copy_calls(at, next, draft)?;
        if let Some(count) = &mut self.splitting.count {
            count.next_calls = next;
        }
        Ok(is_complete)
    }

    pub(super) fn wrong_counters(&self) -> Error {
        let place = format!("the counters of group {}", self.spec.group.0);
        Error::corruption(place, 0, "they are lower than the partition's contents")
    }

    /// What in the partition's state prevents a split.
    fn split_refusal(&self) -> Option<SplitRefusal> {
        let settings = &self.state.settings;
        let refusals = [
            (self.state.transactions.is_closed || settings.sealed.is_some(), SplitRefusal::Closed),
            (settings.restore.is_some(), SplitRefusal::Restoring),
            (settings.regions.as_ref().is_some_and(|it| it.has_new()), SplitRefusal::RegionJoining),
            (settings.archive.as_ref().is_some_and(|it| !it.has_base()), SplitRefusal::FirstBase),
            (self.splitting.lineage().splits.len() >= ANCESTORS_MAX, SplitRefusal::TooLarge),
        ];
        refusals.into_iter().find_map(|(applies, refusal)| applies.then_some(refusal))
    }

    fn cancel_split(&mut self, order: SplitOrder, draft: &mut Draft) -> SplitOutcome {
        if self.splitting.in_flight.is_some() {
            return INTERRUPTED;
        }
        let lineage = Lineage { cancelled: order.children[1], ..self.splitting.applied.clone() };
        self.push_record(&Lineage::key(self.spec.group), Some(&lineage), draft);
        self.splitting.in_flight = Some((draft.index, lineage));
        SplitOutcome::End(SplitAnswer::Cancelled)
    }

    fn freeze(&self, run: u64) -> SplitOutcome {
        let has_locks = self.ledger.first_prepare().is_some() && !planted(Mutation::SplitWithLocks);
        let (phase, outcome) = match has_locks {
            true => (SplitPhase::Draining, SplitOutcome::Again),
            false => (SplitPhase::Frozen, SplitOutcome::Next),
        };
        if self.ledger.table.advance_split(run, phase) { outcome } else { INTERRUPTED }
    }

    fn propose_split(
        &mut self,
        order: SplitOrder,
        run: u64,
        counters: [Counters; 2],
        draft: &mut Draft,
    ) -> Result<SplitOutcome> {
        let (engine, spec) = (self.engine.as_ref(), &self.spec);
        let mark = AppliedRecord::expect(engine, spec.group)?.mark;
        if mark.index + 1 != draft.index || !self.in_flight.is_empty() || !draft.payload.is_empty()
        {
            return Ok(INTERRUPTED);
        }
        let configuration = mark.configuration.unwrap_or_else(|| spec.first_configuration().into());
        if configuration.members.iter().any(|(_, role)| *role != Role::Voter) {
            return Ok(refused(SplitRefusal::MembersChanging));
        }
        let mut members: Vec<Member> = configuration.all().collect();
        members.sort_by_key(|member| member.replica.0 != spec.replica);
        let split = Split {
            order,
            first_hash: spec.hash_start,
            last_hash: spec.hash_end,
            generation: spec.generation,
            index: draft.index,
            term: draft.term,
            members,
            last_change: change_log::last_entry(engine, spec.group, self.state.changes)?,
            streams: self.state.settings.streams.iter().map(|stream| stream.label).collect(),
        };
        let entry = SplitEntry {
            split: &split,
            counters,
            spec,
            ancestors: &self.splitting.applied.splits,
            settings: &self.state.settings,
            sources: &self.state.sources,
            transactions: self.state.transactions,
            highest_stamp: self.highest_stamp,
        };
        let (payload, writes) = entry.payload();
        if payload.len() > self.image_budget_max {
            return Ok(refused(SplitRefusal::TooLarge));
        }
        if !self.ledger.table.advance_split(run, SplitPhase::Proposed) {
            return Ok(INTERRUPTED);
        }
        draft.payload = payload;
        let state = self.state.with_settings(entry.parent_settings());
        self.splitting.in_flight = Some((draft.index, entry.lineage()));
        self.splitting.count = None;
        self.count(draft.index, writes, PartitionState { counters: Counters::default(), ..state });
        Ok(SplitOutcome::End(SplitAnswer::Split(Box::new(split))))
    }
}

#[cfg(test)]
mod tests;
