//! Evaluates the steps with which a leader archives its partition, or restores it.
//!
//! # Invariants
//! - A time is closed only by an entry of the log, so a deposed leader closes nothing (R57).
//! - The position of a restore is in the same entry as its items, so no item is loaded twice, and
//!   none is skipped (R62).

use bytes::Bytes;
use stator_model::write::{Action, PreparedWrite};

use super::item_changes::{Cause, PartitionState};
use super::write::OldItem;
use super::{PartitionEvaluator, PartitionOutcome};
use crate::error::Result;
use crate::item::WALL_SHIFT;
use crate::key::item_key;
use crate::machine::Draft;
use crate::mutation::{Mutation, planted};
use crate::partition::archive::{Archive, Restore, TEXT_BYTES_MAX, end_of};
use crate::partition::expiry::after_table_id;
use crate::partition::settings::Settings;
use crate::partition::transactions::records::Summary;

/// About the most bytes that a step adds to an entry besides its items.
const STEP_BYTES: usize = 1024;

/// A request of the task that archives or restores a partition.
#[derive(Clone, Debug, PartialEq)]
pub enum ArchiveStep {
    /// Advance the commit time to now, or to this moment if it is later. The outcome is [`Closed`].
    Close(u64),
    /// Replace the state of the archive by the second one, if it is still the first one.
    Advance(Box<[Archive; 2]>),
    /// If the state of the archive is still the first one, begin a new history behind the moments
    /// of the second one, because changes are lost (R59).
    Restart(Box<[Archive; 2]>),
    /// Add the items that come after the last loaded one, as many as fit into the entry.
    Load {
        /// The position before the items. The step does nothing until the restore has reached it.
        after: Bytes,
        /// Puts, sorted by hash and key.
        items: Vec<PreparedWrite>,
    },
    /// End the restore.
    EndRestore(std::result::Result<(), String>),
}

/// The outcome of [`ArchiveStep::Close`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Closed {
    /// The entry that has closed the time. Later changes of it may have later times.
    pub index: u64,
    /// No change in a later entry has this time or an earlier one.
    pub closed_ms: u64,
    /// No change before the step has a later time.
    pub clock_ms: u64,
}

impl PartitionEvaluator {
    pub(super) fn archive_weight(&self, step: &ArchiveStep) -> usize {
        let ArchiveStep::Load { items, .. } = step else { return STEP_BYTES };
        let bytes: usize = items.iter().map(|item| self.write_weight(item)).sum();
        STEP_BYTES + bytes.min(self.image_budget_max)
    }

    /// The first commit time of the current millisecond, or 0 while the nodes' clocks disagree.
    pub(super) fn agreed_time(&self, draft: &Draft) -> u64 {
        let agreed_ms = self.agreed_ms.as_ref().map_or(Some(draft.wall_ms), |read| read());
        agreed_ms.unwrap_or(0).min(u64::MAX >> WALL_SHIFT) << WALL_SHIFT
    }

    pub(super) fn archive(
        &mut self,
        step: ArchiveStep,
        draft: &mut Draft,
    ) -> Result<PartitionOutcome> {
        let time = |this: &Self| this.state.transactions.commit_time.max(this.agreed_time(draft));
        let mut settings = Settings::clone(&self.state.settings);
        let loading = settings.restore.as_mut().filter(|restore| restore.end.is_none());
        match (step, &mut settings.archive, loading) {
            (ArchiveStep::Close(moment_ms), archive, _) => {
                // An earlier leader with a faster clock may have begun the history.
                let began_ms = archive.as_ref().and_then(|it| it.start).map_or(0, |it| it.began_ms);
                let clock_ms = moment_ms.max(began_ms).max(time(self) >> WALL_SHIFT);
                return Ok(PartitionOutcome::Closed(self.close_time(clock_ms, draft)));
            }
            (ArchiveStep::Advance(states), Some(archive), _) if *archive == states[0] => {
                [_, *archive] = *states;
            }
            (ArchiveStep::Restart(states), Some(archive), _) if *archive == states[0] => {
                *archive = states[1].restarted(draft.index, time(self));
            }
            (ArchiveStep::Load { after, items }, _, Some(restore)) if after <= restore.after => {
                self.load(items, restore, draft)?;
            }
            (ArchiveStep::EndRestore(end), _, Some(restore)) => {
                restore.end = Some(end.map_err(shortened));
            }
            _ => return Ok(PartitionOutcome::Done),
        }
        self.put_settings(settings, draft);
        Ok(PartitionOutcome::Done)
    }

    fn close_time(&mut self, clock_ms: u64, draft: &mut Draft) -> Closed {
        let transactions = Summary { commit_time: end_of(clock_ms), ..self.state.transactions };
        self.push_record(&Summary::key(self.spec.group), Some(&transactions), draft);
        self.count(draft.index, 0, PartitionState { transactions, ..self.state.clone() });
        // A locked item may still get any time after its prepare.
        let locked = self.ledger.first_prepare().filter(|_| !planted(Mutation::ClosedDespiteLock));
        let locked_ms = locked.map_or(u64::MAX, |time| (time >> WALL_SHIFT).saturating_sub(1));
        Closed { index: draft.index, closed_ms: clock_ms.min(locked_ms), clock_ms }
    }

    /// Adds new items without reading old ones: nobody else writes to the partition yet.
    fn load(
        &mut self,
        items: Vec<PreparedWrite>,
        restore: &mut Restore,
        draft: &mut Draft,
    ) -> Result<()> {
        let (absent, mut bytes) = (OldItem { size: None, image: None, queued: None }, 0);
        for write in items {
            let key = item_key(self.spec.table_id, &write.key);
            let position: Bytes = after_table_id(&key);
            if position <= restore.after {
                continue;
            }
            let is_first = bytes == 0;
            bytes += self.write_weight(&write);
            if bytes > self.image_budget_max && !is_first {
                break;
            }
            let Action::Put(item) = write.action else { continue };
            if !self.spec.owns_key(&key) {
                continue;
            }
            if let Err(error) = self.index_keys(&write.key, &item) {
                restore.end = Some(Err(shortened(error.message().to_owned())));
                break;
            }
            self.change(key, &absent, Some(item), Cause::Request, draft)?;
            restore.after = position;
        }
        Ok(())
    }
}

fn shortened(mut text: String) -> String {
    while text.len() > TEXT_BYTES_MAX {
        text.pop();
    }
    text
}
