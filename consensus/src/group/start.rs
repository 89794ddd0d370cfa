//! The initial state of a replica (R12, R14).

use std::collections::BTreeSet;
use std::sync::Arc;

use raft::RawNode;
use raft::eraftpb::HardState;
use stator_storage::mutation::{Mutation, planted};

use super::Fault;
use crate::config::Config;
use crate::members::{Members, conf_state};
use crate::read_back::LimitedLogReader;
use crate::store::Store;
use crate::types::{Configuration, GroupSpec};

/// Index and term of the artificial snapshot that every log starts from. Because of it, an empty
/// replica can start only from a real snapshot (R14).
pub const FIRST_MARK: (u64, u64) = (10, 5);

/// An election timeout that never passes.
const NEVER_TICKS: usize = usize::MAX / 2;

/// The state of a replica that recovery found. The default is an empty replica, which neither
/// campaigns nor leads until it has received a snapshot.
#[derive(Clone, Debug, Default)]
pub struct Recovered {
    /// The current term, from Raft's hard state.
    pub term: u64,
    /// The replica that this one voted for in `term`; 0 for none.
    pub vote: u64,
    /// The commit index in the log.
    pub commit: u64,
    /// Index and term of the truncation mark. If the log was reset to a snapshot that the engine
    /// does not contain yet, the snapshot is installed from its files before the replica starts
    /// (R18).
    pub mark: (u64, u64),
    /// The term of each log entry after the truncation point, `mark`.
    pub terms: Vec<u64>,
    /// Index and term of the last entry applied to the engine (R12). They are below the mark if the
    /// snapshot that the log was reset to is lost. Such a replica keeps its log and its vote, but
    /// it neither applies entries nor leads, and asks its leader for another snapshot.
    pub applied: (u64, u64),
    /// The last configuration entry that the engine has applied, if any (R26).
    pub configuration: Option<Arc<Configuration>>,
    /// The indexes of the configuration entries in the log.
    pub configuration_entries: Vec<u64>,
}

impl Recovered {
    /// A replica of a group that was just created.
    #[must_use]
    pub fn fresh() -> Self {
        let (index, term) = FIRST_MARK;
        Self { term, commit: index, mark: FIRST_MARK, applied: FIRST_MARK, ..Self::default() }
    }

    /// A replica whose data and log start at the index of `configuration`: the child of a split, or
    /// a restored group.
    #[doc(hidden)]
    #[must_use]
    pub fn starting_at(term: u64, configuration: Arc<Configuration>) -> Self {
        let mark = (configuration.index, term);
        let configuration = Some(configuration);
        Self { term, commit: mark.0, mark, applied: mark, configuration, ..Self::default() }
    }

    /// Whether the state still equals [`Recovered::fresh`], in which case the log may have no
    /// record of the group yet.
    pub(crate) fn is_new(&self) -> bool {
        self.mark == FIRST_MARK
            && self.terms.is_empty()
            && self.term == FIRST_MARK.1
            && self.vote == 0
    }

    /// Whether the engine does not contain the snapshot that the log starts from.
    pub(super) fn lacks_snapshot(&self) -> bool {
        self.applied.0 < self.mark.0
    }

    fn last(&self) -> u64 {
        self.mark.0 + self.terms.len() as u64
    }

    /// Returns the hard state to start with, corrected for a crash between log writes. The term is
    /// raised to the last entry's term. The commit index is raised to the applied index and the
    /// truncation point, and capped at the last entry.
    fn hard_state(&self) -> HardState {
        let last_term = self.terms.last().copied().unwrap_or(self.mark.1);
        let mut state = HardState::default();
        state.term = self.term.max(last_term);
        state.vote = if self.term == state.term { self.vote } else { 0 };
        if planted(Mutation::CommitAsLogged) {
            state.commit = self.commit;
            return state;
        }
        // A leader proposes a configuration only after the previous one is committed (R25).
        let proven = self.configuration_entries.iter().rev().nth(1);
        let proven =
            proven.filter(|_| !planted(Mutation::OutdatedConfiguration)).map_or(0, |index| *index);
        state.commit =
            self.commit.max(self.applied.0).max(self.mark.0).max(proven).min(self.last());
        state
    }

    /// Fails if the log lacks the last applied entry, or has it with another term. No crash can
    /// cause that.
    fn check(&self, store: &Store) -> Result<(), Fault> {
        let (applied, term) = self.applied;
        let (mark, last) = (self.mark.0, self.last());
        if !self.lacks_snapshot() && store.term_of(applied) != Some(term) {
            return Err(format!(
                "the engine contains entry {applied} of term {term}, which is not in the log (entries {mark} to {last})"
            ));
        }
        Ok(())
    }
}

fn check_spec(spec: &GroupSpec) -> Result<(), Fault> {
    let ids: BTreeSet<u64> = spec.members.iter().map(|member| member.replica.0).collect();
    if ids.len() != spec.members.len() || ids.contains(&0) {
        return Err("the ids of the group's members are not distinct and above zero".to_owned());
    }
    // Nobody would confirm the read index requests of a leader that is not one of its own voters
    // (R8).
    if !ids.contains(&spec.replica.0) {
        return Err(format!("replica {} is not a member of its group", spec.replica.0));
    }
    Ok(())
}

/// Creates Raft's node for a replica. Also returns its configurations, which have not taken effect
/// in raft-rs if they are only in the log.
pub(super) fn raft_node(
    config: &Config,
    spec: &GroupSpec,
    recovered: &Recovered,
    reader: Arc<LimitedLogReader>,
) -> Result<(RawNode<Store>, Members), Fault> {
    check_spec(spec)?;
    let first = Recovered::fresh();
    let starts_as_fresh = planted(Mutation::EmptyTakesEntries) && recovered.mark.0 == 0;
    let recovered = if starts_as_fresh { &first } else { recovered };
    let applied = recovered.configuration.clone();
    let mut members = Members::new(applied.unwrap_or_else(|| spec.first_configuration().into()));
    let first_state = conf_state(members.current());
    let mut store = Store::new(spec.group, reader, recovered.mark, &recovered.terms, first_state);
    recovered.check(&store)?;
    for index in recovered.configuration_entries.iter().copied() {
        if index > members.current().index {
            let (term, configuration) = store.configuration(index)?;
            members.add(term, configuration);
        }
    }
    store.set_hard_state(recovered.hard_state());
    let raft_config = raft::Config {
        id: spec.replica.0,
        election_tick: config.election_ticks,
        heartbeat_tick: config.heartbeat_ticks,
        // raft-rs never campaigns by itself: `Group::campaign_if_due` decides, by the replica's
        // current rank.
        min_election_tick: NEVER_TICKS,
        max_election_tick: NEVER_TICKS + 1,
        // Start at the truncation point even if the engine is behind it (a lost snapshot): raft-rs
        // can only apply entries that are in the log.
        applied: recovered.applied.0.max(recovered.mark.0),
        max_size_per_msg: config.message_bytes_max,
        max_inflight_msgs: config.messages_in_flight_max,
        check_quorum: true,
        pre_vote: true,
        // The host reserves memory before it evaluates requests (R7). The limit of raft-rs is only
        // a second safeguard.
        max_uncommitted_size: (config.in_flight_bytes_max + 2 * config.entry_bytes_max) as u64,
        max_committed_size_per_ready: config.apply_bytes_max,
        // `Group::broadcast_commit` sends the commit index instead, with fewer messages.
        skip_bcast_commit: true,
        ..raft::Config::default()
    };
    let logger = crate::logger::logger(spec.group, spec.replica);
    let node = RawNode::new(&raft_config, store, &logger).map_err(|error| error.to_string())?;
    Ok((node, members))
}

#[cfg(test)]
mod tests;
