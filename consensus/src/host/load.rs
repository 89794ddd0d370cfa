//! What a busy host leaves out or puts off: work that only makes eventually consistent reads
//! fresher.
//!
//! A quiet host tells followers of each commit at once, and they apply it at once. Under load, that
//! would double the messages, and each entry would need a batch of the engine. So commits wait for
//! the next entry or heartbeat, and all followers of the host apply their entries together.

use std::collections::BTreeSet;

use stator_storage::log::Record;
use stator_storage::machine::Evaluator;

use super::Effects;
use crate::config::Config;
use crate::group::nanos;
use crate::types::GroupId;

/// The recent load of a host.
#[derive(Debug, Default)]
pub(super) struct HostLoad {
    /// Entries logged since the last tick.
    entries: u64,
    /// Groups that have broadcast a commit since the last tick.
    commit_broadcasts: u64,
    is_busy: bool,
    /// Until when followers put off their entries.
    defers_until_ns: u64,
    /// The followers that have done so.
    deferred: BTreeSet<GroupId>,
}

impl HostLoad {
    /// Starts the next tick.
    pub(super) fn tick(&mut self, config: &Config) {
        self.is_busy = std::mem::take(&mut self.entries) > config.busy_entries;
        self.commit_broadcasts = 0;
    }

    /// How many more groups may broadcast a commit in this tick.
    pub(super) const fn commit_broadcasts_left(&self, config: &Config) -> u64 {
        if self.is_busy {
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
