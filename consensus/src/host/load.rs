//! What a busy host leaves out or puts off: work that only makes eventually consistent reads
//! fresher.
//!
//! | load | followers learn of a commit | followers apply it |
//! |---|---|---|
//! | quiet | at once | as they learn of it |
//! | steady | with the next entry or tick | as they learn of it |
//! | busy | with the next entry or heartbeat | in batches, for all groups of the host |
//!
//! A message for each commit would double the messages and the wake-ups of a write. If a commit
//! arrives with a new entry, the node applies it in its next turn, usually after that entry's sync.

use std::collections::BTreeSet;

use stator_storage::log::Record;
use stator_storage::machine::Evaluator;

use super::Effects;
use crate::config::Config;
use crate::group::nanos;
use crate::types::GroupId;

/// A host has a steady load after this many ticks in a row, each with more than an eighth of
/// `busy_entries`. Shorter bursts, such as the creation of a table, wait for their followers.
const STEADY_TICKS: u64 = 4;

/// The recent load of a host.
#[derive(Debug, Default)]
pub(super) struct HostLoad {
    /// Entries logged since the last tick.
    entries: u64,
    /// Groups that have broadcast a commit since the last tick.
    commit_broadcasts: u64,
    is_busy: bool,
    steady_ticks: u64,
    /// Until when followers put off their entries.
    defers_until_ns: u64,
    /// The followers that have done so.
    deferred: BTreeSet<GroupId>,
}

impl HostLoad {
    /// Starts the next tick.
    pub(super) fn tick(&mut self, config: &Config) {
        let entries = std::mem::take(&mut self.entries);
        self.is_busy = entries > config.busy_entries;
        self.steady_ticks =
            if entries > config.busy_entries / 8 { self.steady_ticks + 1 } else { 0 };
        self.commit_broadcasts = 0;
    }

    /// How many more groups may broadcast a commit in this turn.
    pub(super) const fn commit_broadcasts_left(&self, config: &Config, has_tick: bool) -> u64 {
        if self.is_busy || self.steady_ticks >= STEADY_TICKS && !has_tick {
            0
        } else {
            config.commit_broadcasts_max.saturating_sub(self.commit_broadcasts)
        }
    }

    /// Whether followers put off their committed entries now.
    pub(super) const fn defers(&self, now_ns: u64) -> bool {
        now_ns < self.defers_until_ns
    }

    /// Takes the followers whose entries are due.
    pub(super) fn take_due(&mut self, now_ns: u64) -> Vec<GroupId> {
        if self.defers(now_ns) {
            Vec::new()
        } else {
            Vec::from_iter(std::mem::take(&mut self.deferred))
        }
    }

    /// Counts the work of a turn.
    pub(super) fn record<E: Evaluator, T>(
        &mut self,
        config: &Config,
        now_ns: u64,
        effects: &Effects<E, T>,
    ) {
        let entries = effects.log.iter().filter(|record| matches!(record, Record::Entry { .. }));
        self.entries += entries.count() as u64;
        self.commit_broadcasts += effects.commit_broadcasts;
        self.deferred.extend(&effects.deferred);
        if self.is_busy && !self.defers(now_ns) && effects.apply.iter().any(|job| !job.is_awaited) {
            self.defers_until_ns = now_ns.saturating_add(nanos(config.follower_apply_every));
        }
    }
}
