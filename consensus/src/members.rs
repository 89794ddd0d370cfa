//! The configurations that a replica knows: the one in effect, and later ones in its log (R25,
//! R26).
//!
//! A configuration takes effect when the replica learns that its entry is committed, without
//! waiting for the engine. raft-rs sees these entries as ordinary ones: it would wait for the
//! engine, and silently drop a change that it dislikes.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use raft::RawNode;
use raft::eraftpb::{
    ConfChangeSingle, ConfChangeTransition, ConfChangeType, ConfChangeV2, ConfState,
};

use crate::store::Store;
use crate::types::{Configuration, Member, ReplicaId, Role};

/// The configurations of one replica.
#[derive(Debug)]
pub(crate) struct Members {
    current: Arc<Configuration>,
    /// Configuration entries that are not known to be committed, in order, each with its term.
    pending: VecDeque<(u64, Arc<Configuration>)>,
}

impl Members {
    pub(crate) const fn new(current: Arc<Configuration>) -> Self {
        Self { current, pending: VecDeque::new() }
    }

    /// The configuration in effect.
    pub(crate) const fn current(&self) -> &Arc<Configuration> {
        &self.current
    }

    pub(crate) fn has_pending(&self) -> bool {
        !self.pending.is_empty()
    }

    /// Whether `replica` is the only voter, and no entry in its log adds another one (R29).
    pub(crate) fn is_alone(&self, replica: ReplicaId) -> bool {
        self.current.is_only_voter(replica)
            && self.pending.iter().all(|(_, later)| later.is_only_voter(replica))
    }

    /// Records a configuration entry of the log, unless it is known.
    pub(crate) fn add(&mut self, term: u64, configuration: Configuration) {
        let last = self.pending.back().map_or(&self.current, |(_, last)| last);
        if configuration.index > last.index {
            self.pending.push_back((term, Arc::new(configuration)));
        }
    }

    /// Forgets the entries that a new leader has overwritten. `is_in_log` takes an index and a
    /// term.
    pub(crate) fn retain(&mut self, is_in_log: impl Fn(u64, u64) -> bool) {
        self.pending.retain(|(term, configuration)| is_in_log(configuration.index, *term));
    }

    /// Puts the next configuration into effect if it is committed. Returns whether it did.
    pub(crate) fn advance(&mut self, committed: u64) -> bool {
        let is_committed = self.pending.front().is_some_and(|(_, next)| next.index <= committed);
        if is_committed && let Some((_, next)) = self.pending.pop_front() {
            self.current = next;
        }
        is_committed
    }
}

fn ids(members: impl Iterator<Item = Member>) -> BTreeSet<u64> {
    members.map(|member| member.replica.0).collect()
}

/// Converts a configuration for raft-rs.
pub(crate) fn conf_state(configuration: &Configuration) -> ConfState {
    let of = |is| ids(configuration.with_role(is)).into_iter().collect();
    let mut state = ConfState::default();
    state.set_voters(of(Role::is_new_voter));
    state.set_learners(of(|role| !role.votes()));
    if configuration.is_joint() {
        state.set_voters_outgoing(of(Role::is_old_voter));
        state.set_learners_next(of(|role| role == Role::Outgoing));
    }
    state
}

/// Whether raft-rs's form of a configuration equals `configuration`.
pub(crate) fn is_same(state: &ConfState, configuration: &Configuration) -> bool {
    let mut state = state.clone();
    let ConfState { voters, learners, voters_outgoing, learners_next, .. } = &mut state;
    for ids in [voters, learners, voters_outgoing, learners_next] {
        ids.sort_unstable();
    }
    state == conf_state(configuration)
}

/// Changes the configuration of raft-rs to `target`.
///
/// A leader only moves to the next configuration of its log, which is one step. A follower without
/// data may skip some, and passes through made-up ones on the way. That is harmless, because a
/// follower counts no votes or acknowledgements.
pub(crate) fn switch(node: &mut RawNode<Store>, target: &Configuration) -> raft::Result<()> {
    leave_joint(node)?;
    let old_voters = ids(target.with_role(Role::is_old_voter));
    if enter_joint(node, &old_voters)? {
        leave_joint(node)?;
    }
    let others = ids(target.with_role(|role| !role.is_old_voter()));
    let learners = BTreeSet::from_iter(node.raft.prs().conf().to_conf_state().learners);
    let removed = learners.difference(&others).map(|id| (ConfChangeType::RemoveNode, *id));
    let added = others.difference(&learners).map(|id| (ConfChangeType::AddLearnerNode, *id));
    for change in removed.chain(added) {
        apply(node, ConfChangeTransition::Auto, [change])?;
    }
    enter_joint(node, &ids(target.with_role(Role::is_new_voter))).map(drop)
}

/// Enters a joint configuration that leads to these voters, and makes the other voters learners.
/// Returns false if the voters are the same.
fn enter_joint(node: &mut RawNode<Store>, new: &BTreeSet<u64>) -> raft::Result<bool> {
    let old = BTreeSet::from_iter(node.raft.prs().conf().to_conf_state().voters);
    if old == *new {
        return Ok(false);
    }
    let added = new.difference(&old).map(|id| (ConfChangeType::AddNode, *id));
    let demoted = old.difference(new).map(|id| (ConfChangeType::AddLearnerNode, *id));
    apply(node, ConfChangeTransition::Explicit, added.chain(demoted)).map(|()| true)
}

fn leave_joint(node: &mut RawNode<Store>) -> raft::Result<()> {
    if node.raft.prs().conf().to_conf_state().voters_outgoing.is_empty() {
        return Ok(());
    }
    apply(node, ConfChangeTransition::Auto, [])
}

fn apply(
    node: &mut RawNode<Store>,
    transition: ConfChangeTransition,
    changes: impl IntoIterator<Item = (ConfChangeType, u64)>,
) -> raft::Result<()> {
    let single =
        |(change_type, node_id)| ConfChangeSingle { change_type, node_id, ..Default::default() };
    let changes = changes.into_iter().map(single).collect();
    node.apply_conf_change(&ConfChangeV2 { transition, changes, ..Default::default() }).map(drop)
}
