//! Changes of a group's members (R25 to R29). [`Configuration`] describes the steps.
//!
//! The controller asks the leader for each step, and learns the result from the replica's view. A
//! leader ignores a request that it cannot carry out safely now, and the controller repeats it.
//! Only a joint configuration is left without a request, because the group may be the catalog.

use std::sync::Arc;

use raft::eraftpb::{Entry, Message, MessageType};
use raft::{INVALID_ID, INVALID_INDEX, ProgressState, StateRole};
use stator_storage::machine::Evaluator;
use stator_storage::mutation::{Mutation, planted};

use super::status::MANY_ENTRIES;
use super::{Context, Fault, Group};
use crate::members::{self, Members};
use crate::types::{Change, Configuration, Member, NodeId, ReplicaId, Role};

/// The configurations that a peer's message contains.
pub(super) struct Offered {
    /// Configuration entries, each with its term.
    entries: Vec<(u64, Configuration)>,
    /// The index of a snapshot, and the configuration at that index.
    snapshot: Option<(u64, Configuration)>,
}

impl<E: Evaluator, T> Group<E, T> {
    /// The configuration in effect.
    pub(crate) const fn configuration(&self) -> &Arc<Configuration> {
        self.members.current()
    }

    /// The node of a replica, which need not be a member of the configuration in effect.
    pub(crate) fn node_of(&self, replica: ReplicaId) -> Option<NodeId> {
        self.spec.node_of(replica)
    }

    /// The members other than this replica.
    pub(crate) fn other_members(&self) -> Vec<Member> {
        self.configuration().all().filter(|member| member.replica != self.spec.replica).collect()
    }

    /// Whether no other replica votes, or is about to.
    pub(crate) fn is_alone(&self) -> bool {
        self.members.is_alone(self.spec.replica)
    }

    /// This replica's role. `None` if it has been removed.
    pub(super) fn role(&self) -> Option<Role> {
        self.configuration().role_of(self.spec.replica)
    }

    /// Proposes a change if this replica leads, and the configuration in effect has the index
    /// `expected` (R27).
    pub(crate) fn change_members(
        &mut self,
        cx: &mut Context<'_, E, T>,
        expected: u64,
        change: &Change,
    ) {
        self.sleep.wake();
        let is_expected =
            self.configuration().index == expected || planted(Mutation::ChangeUncompared);
        if !is_expected || !self.may_change_members(cx) {
            return;
        }
        let index = self.node.raft.raft_log.last_index() + 1;
        match self.configuration().changed(change, index) {
            Ok(next) if self.is_ready_for(&next) => self.propose_configuration(cx, next),
            Ok(_) => {}
            Err(why) => {
                tracing::warn!(
                    group = self.spec.group.0,
                    ?change,
                    why,
                    "cannot change the members"
                );
            }
        }
    }

    /// Leaves a joint configuration. An outgoing leader transfers its leadership instead (R28).
    pub(super) fn leave_joint(&mut self, cx: &mut Context<'_, E, T>) {
        if self.leading.is_none()
            || !self.configuration().is_joint()
            || !self.may_change_members(cx)
        {
            return;
        }
        if self.role() == Some(Role::Outgoing) {
            return self.transfer_leadership(cx, None);
        }
        let next = self.configuration().after_joint(self.node.raft.raft_log.last_index() + 1);
        self.propose_configuration(cx, next);
    }

    /// Whether this replica may propose a configuration. It must have committed an entry of its
    /// term and all earlier configurations.
    fn may_change_members(&self, cx: &Context<'_, E, T>) -> bool {
        let raft = &self.node.raft;
        self.leading.is_some_and(|leading| leading.ready && leading.term == raft.term)
            && raft.state == StateRole::Leader
            && self.transfer.is_none()
            && !self.members.has_pending()
            && !self.evaluator.is_splitting()
            && cx.log_full_since.is_none()
    }

    /// Whether the group can commit in the configuration `next`: a quorum and all incoming voters
    /// have caught up (R32).
    fn is_ready_for(&self, next: &Configuration) -> bool {
        let raft = &self.node.raft;
        let has_caught_up = |member: Member| {
            let expected = self.distances.expected_index(member.replica.0, raft.raft_log.committed);
            raft.prs().get(member.replica.0).is_some_and(|progress| {
                progress.recent_active
                    && progress.state != ProgressState::Snapshot
                    && progress.pending_request_snapshot == INVALID_INDEX
                    && progress.matched >= member.replica.added_at()
                    && progress.matched + MANY_ENTRIES >= expected
            })
        };
        !next.is_joint()
            || next.has_quorum(|it| it.replica == self.spec.replica || has_caught_up(it))
                && next.with_role(|role| role == Role::Incoming).all(has_caught_up)
    }

    fn propose_configuration(&mut self, cx: &mut Context<'_, E, T>, next: Configuration) {
        if self.is_alone()
            && !next.is_only_voter(self.spec.replica)
            && !planted(Mutation::LeaseOfOnlyVoterStays)
        {
            self.lease.end();
        }
        let mut message = Message { from: self.spec.replica.0, ..Message::default() };
        message.set_msg_type(MessageType::MsgPropose);
        message.entries = vec![Entry { data: next.encode(), ..Entry::default() }].into();
        if self.node.step(message).is_ok() {
            cx.effects.proposed += 1;
            self.members.add(self.node.raft.term, next);
        }
    }

    /// Extracts the configurations from a message that has passed the checks.
    pub(super) fn offered_in(&self, message: &Message) -> Offered {
        let entry = |entry: &Entry| Some((entry.term, Configuration::decode(&entry.data)?));
        let is_snapshot = message.get_msg_type() == MessageType::MsgSnapshot;
        let index = is_snapshot.then(|| message.get_snapshot().get_metadata().index);
        let snapshot =
            index.filter(|index| Some(*index) != self.restored_snapshot()).map(|index| {
                (
                    index,
                    Configuration::decode(&message.context)
                        .unwrap_or_else(|| self.spec.first_configuration()),
                )
            });
        Offered { entries: message.entries.iter().filter_map(entry).collect(), snapshot }
    }

    /// Records the offered configurations that Raft has accepted.
    pub(super) fn accept_offered(&mut self, cx: &mut Context<'_, E, T>, offered: Offered) {
        let log = &self.node.raft.raft_log;
        self.members.retain(|index, term| log.match_term(index, term));
        for (term, configuration) in offered.entries {
            if log.match_term(configuration.index, term) {
                self.members.add(term, configuration);
            }
        }
        if let Some((index, configuration)) = offered.snapshot
            && self.restored_snapshot() == Some(index)
        {
            // raft-rs has taken its configuration from the snapshot.
            self.members = Members::new(Arc::new(configuration));
            self.publish_configuration(cx);
        }
    }

    /// The index of the snapshot that Raft has accepted in this turn, if any.
    fn restored_snapshot(&self) -> Option<u64> {
        self.node.raft.snap().map(|snapshot| snapshot.get_metadata().index)
    }

    /// Puts the committed configurations into effect.
    pub(super) fn switch_to_committed(&mut self, cx: &mut Context<'_, E, T>) -> Result<(), Fault> {
        while self.members.advance(self.node.raft.raft_log.committed) {
            let (state, term) = (self.node.raft.state, self.node.raft.term);
            members::switch(&mut self.node, self.members.current())
                .map_err(|error| format!("Raft refused a configuration: {error}"))?;
            self.publish_configuration(cx);
            match state {
                StateRole::Leader => self.continue_leading(),
                // Votes carry a commit index. A candidate that learns of its retirement from them
                // must not win.
                StateRole::Candidate | StateRole::PreCandidate => {
                    self.node.raft.become_follower(term, INVALID_ID);
                }
                StateRole::Follower => {}
            }
        }
        Ok(())
    }

    /// Adapts a leader to the configuration that has just taken effect.
    fn continue_leading(&mut self) {
        // The followers switch when they learn of the commit.
        self.node.raft.bcast_append();
        if !self.role().is_some_and(Role::votes) {
            // A new leader can inherit the entry that retires it.
            if !planted(Mutation::RetiredLeaderStays) {
                let term = self.node.raft.term;
                self.node.raft.become_follower(term, INVALID_ID);
            }
        } else if let Some(leading) =
            self.leading.filter(|leading| leading.ready && self.is_alone())
        {
            self.lease.grant_forever(leading.term);
        }
    }

    fn publish_configuration(&self, cx: &mut Context<'_, E, T>) {
        let configuration = self.configuration();
        self.lease.view().set_configuration(configuration.clone());
        cx.effects.configurations.push((self.spec.group, configuration.clone()));
    }
}
