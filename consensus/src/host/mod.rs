//! The host: drives many replicas, one turn at a time.
//!
//! All inputs of a host are [`Event`]s, and all outputs of a turn are in its [`Effects`]. The
//! caller drains its mailbox, calls [`Host::turn`] once with all events, and carries out the
//! effects: one log write for all groups, messages, jobs for the applier, answers. The records of
//! all groups in a turn share one write and one sync.
//!
//! The cost of a turn depends on the number of groups with events, and the cost of a tick on the
//! number of groups that are awake. The host visits all groups only if a node falls silent or the
//! connection to it breaks.
//!
//! Each group runs under `catch_unwind`. A fault or a panic stops that replica only, and its
//! clients are answered. Its records in the turn's log write are then a prefix of the intended
//! ones, as after a crash.

mod early_votes;
mod effects;
mod event;
mod lifecycle;
mod load;
mod turn;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use stator_storage::log::Record;
use stator_storage::machine::Evaluator;

use self::early_votes::EarlyVotes;
pub use self::effects::{Answer, ApplyJob, Effects, InstallJob, LeaderChange};
pub use self::event::{Event, StartGroup};
use self::lifecycle::Removed;
use self::load::HostLoad;
use self::turn::Turn;
use crate::config::Config;
use crate::group::{Appends, Footprint, Group, GroupStatus};
use crate::read_back::{LimitedLogReader, LogReader};
use crate::sleep::Peers;
use crate::types::{Class, GroupId, NodeId, PeerMessage, Refusal};

/// The groups that accept entries from leaders on other nodes. A leader later sends refused entries
/// again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AcceptedEntries {
    /// All groups accept entries.
    All,
    /// Only the given group accepts entries.
    Only(GroupId),
    /// No group accepts entries.
    None,
}

impl AcceptedEntries {
    /// Whether the group's entries are accepted.
    #[must_use]
    pub fn contains(self, group: GroupId) -> bool {
        match self {
            Self::All => true,
            Self::Only(only) => group == only,
            Self::None => false,
        }
    }
}

/// Runs Raft for many replicas of a node, in turns that each process a batch of events.
pub struct Host<E: Evaluator, T> {
    config: Config,
    reader: Arc<LimitedLogReader>,
    claim: fn(&T) -> bool,
    /// Boxed, so that a lookup among a thousand groups does not load the others into the CPU cache.
    groups: BTreeMap<GroupId, Box<Group<E, T>>>,
    awake: BTreeSet<GroupId>,
    /// The last removed replica of each group that has none here.
    removed: BTreeMap<GroupId, Removed>,
    early_votes: EarlyVotes,
    peers: Peers,
    /// Turns that the log has not synced yet, with the groups that have records in them.
    unsynced: VecDeque<(u64, Vec<GroupId>)>,
    /// Memory used by all groups.
    footprint: Footprint,
    /// The groups that accept entries from their leaders.
    accepted: AcceptedEntries,
    /// The largest urgent append that the other groups accept, in bytes.
    urgent_bytes_max: usize,
    /// The tick at which the log became full, while it is full.
    log_full_since: Option<u64>,
    retiring: bool,
    turn: u64,
    tick: u64,
    load: HostLoad,
}

impl<E: Evaluator, T> Host<E, T> {
    /// A host without replicas.
    #[must_use]
    pub fn new(config: Config, reader: Arc<dyn LogReader>) -> Self {
        Self {
            config,
            reader: LimitedLogReader::new(reader),
            claim: |_| true,
            groups: BTreeMap::new(),
            awake: BTreeSet::new(),
            removed: BTreeMap::new(),
            early_votes: EarlyVotes::default(),
            peers: Peers::default(),
            unsynced: VecDeque::new(),
            footprint: Footprint::default(),
            accepted: AcceptedEntries::All,
            urgent_bytes_max: 0,
            log_full_since: None,
            retiring: false,
            turn: 0,
            tick: 0,
            load: HostLoad::default(),
        }
    }

    /// Sets the callback that checks, just before a request is evaluated, whether its client still
    /// waits. If `claim` returns false, the request is refused and never applied.
    #[must_use]
    pub fn claiming(self, claim: fn(&T) -> bool) -> Self {
        Self { claim, ..self }
    }

    /// The state of all replicas, in order of their groups.
    pub fn statuses(&self) -> impl Iterator<Item = (GroupId, GroupStatus)> {
        self.groups.iter().map(|(id, group)| (*id, group.status()))
    }

    /// The state of a replica.
    #[must_use]
    pub fn status(&self, group: GroupId) -> Option<GroupStatus> {
        self.groups.get(&group).map(|group| group.status())
    }

    /// The groups led here.
    pub fn led(&self) -> impl Iterator<Item = GroupId> {
        self.groups.iter().filter(|(_, group)| group.is_leading()).map(|(id, _)| *id)
    }

    /// The number of groups led here that another replica could lead. [`Event::Retire`] is done
    /// when it is zero.
    #[must_use]
    pub fn leads(&self) -> usize {
        self.groups.values().filter(|group| group.is_leading() && !group.is_alone()).count()
    }

    /// Sets which groups accept entries from leaders on other nodes; by default, all do. A node
    /// that is short of space uses this to refuse entries while it still votes and answers
    /// heartbeats.
    pub const fn set_accepted(&mut self, accepted: AcceptedEntries) {
        self.accepted = accepted;
    }

    /// Lets the groups that accept no entries accept messages of up to `bytes` from a leader that
    /// cannot commit without them (R32). The default is 0.
    pub const fn set_urgent_bytes_max(&mut self, bytes: usize) {
        self.urgent_bytes_max = bytes;
    }

    /// Sets whether the log is too full for new entries. If it stays full for some time, it is
    /// truncated even if an outgoing snapshot needs it.
    pub fn set_log_full(&mut self, is_full: bool) {
        self.log_full_since = is_full.then(|| self.log_full_since.unwrap_or(self.tick));
    }

    /// Whether no client waits for an answer, nothing waits for the log, and all committed entries
    /// are applied.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.unsynced.is_empty() && self.groups.values().all(|group| group.is_idle())
    }

    /// Whether the last turn has read entries from the disk for a lagging follower.
    #[must_use]
    pub fn has_read_log(&self) -> bool {
        self.reader.bytes_left() < self.config.read_back_bytes_max
    }

    /// Bytes of waiting requests, and of entries proposed and not yet applied, in all groups.
    #[must_use]
    pub const fn in_flight_bytes(&self) -> usize {
        self.footprint.in_flight
    }

    /// Processes the events of one turn. `now_ns` is the monotonic time, taken after the mailbox
    /// was drained (R4). `wall_ms` is the wall clock time, for stamps.
    pub fn turn(
        &mut self,
        now_ns: u64,
        wall_ms: u64,
        events: impl IntoIterator<Item = Event<E, T>>,
    ) -> Effects<E, T> {
        self.turn += 1;
        self.reader.begin_turn(self.turn, self.config.read_back_bytes_max);
        let mut effects = Effects::new(self.turn);
        let mut turn = Turn {
            number: self.turn,
            now_ns,
            wall_ms,
            tick: self.tick,
            commit_broadcasts_left: self.load.commit_broadcasts_left(&self.config, false),
            defers_applying: self.load.defers(now_ns),
            is_crowded: self.awake.len() as u64 > self.config.crowded_groups(),
            log_full_since: self.log_full_since,
            retiring: self.retiring,
            message_bytes: 0,
            dirty: self.load.take_due(now_ns),
        };
        for event in events {
            self.handle(&mut turn, &mut effects, event);
        }
        turn.dirty.sort_unstable();
        turn.dirty.dedup();
        for id in std::mem::take(&mut turn.dirty) {
            self.with_group(&turn, &mut effects, id, |group, cx| group.finish(cx));
        }
        for (id, _) in &effects.configurations {
            self.update_peers(*id);
        }
        self.load.record(&self.config, now_ns, &effects);
        if !effects.log.is_empty() {
            let mut written: Vec<GroupId> = effects.log.iter().map(Record::group).collect();
            written.sort_unstable();
            written.dedup();
            self.unsynced.push_back((self.turn, written));
        }
        effects
    }

    fn handle(&mut self, turn: &mut Turn, effects: &mut Effects<E, T>, event: Event<E, T>) {
        match event {
            Event::Tick => self.tick(turn, effects),
            Event::Message(message) => self.message(turn, effects, &message, None),
            Event::EarlyMessage { from, message } => {
                self.message(turn, effects, &message, Some(from));
            }
            Event::Ping(node) => self.peers.record_contact(node, self.tick),
            Event::Submit { group, token, .. } | Event::Read { group, token, .. }
                if !self.groups.contains_key(&group) =>
            {
                effects.refuse(token, Refusal::NoGroup);
            }
            Event::Submit { group, request, deadline_ns, token } => {
                self.update_group(turn, effects, group, |group, cx| {
                    group.submit(cx, request, deadline_ns, token);
                });
            }
            Event::Read { group, deadline_ns, token } => {
                self.update_group(turn, effects, group, |group, cx| {
                    group.read(cx, token, deadline_ns);
                });
            }
            Event::Persisted { turn: synced } => self.persisted(turn, effects, synced),
            // Notify only the affected group. While a node is down, this event arrives for every
            // dropped message, so visiting all groups would be too slow.
            Event::Dropped { group, to } => {
                if let Some(group) = self.groups.get_mut(&group) {
                    group.unreachable(to);
                }
            }
            Event::Unreachable(node) => {
                self.groups.values_mut().for_each(|group| group.node_unreachable(node));
            }
            Event::Start(start) => self.start(turn, effects, *start),
            Event::Stop { group, reason } => {
                // Truncate all flushed entries first, because a stopped replica cannot truncate its
                // log later.
                self.with_group(turn, effects, group, |group, cx| {
                    group.truncate(cx, Some(u64::MAX));
                    Ok(())
                });
                self.stop(effects, group, &reason);
            }
            Event::Remove { group, added_at } => self.remove(effects, group, added_at),
            Event::ChangeMembers { group, expected, change } => {
                self.update_group(turn, effects, group, |group, cx| {
                    group.change_members(cx, expected, &change);
                });
            }
            Event::Retire => {
                self.retiring = true;
                turn.retiring = true;
                for id in self.groups.keys().copied().collect::<Vec<_>>() {
                    self.update_group(turn, effects, id, |group, cx| {
                        group.transfer_leadership(cx, None);
                    });
                }
            }
            Event::Applied { group, index } => {
                self.update_group(turn, effects, group, |group, _| group.applied(index));
            }
            Event::Durable { group, index } => {
                self.update_group(turn, effects, group, |group, cx| {
                    group.durable(index);
                    group.truncate(cx, None);
                });
            }
            Event::Pressure { group, index } => {
                self.update_group(turn, effects, group, |group, cx| {
                    group.truncate(cx, Some(index));
                });
            }
            Event::SnapshotPrepared { group, index, term, configuration, header } => {
                self.update_group(turn, effects, group, |group, cx| {
                    group.offer_snapshot(cx, (index, term), configuration.as_deref(), header);
                });
            }
            Event::SnapshotGoesOn { group, to } => {
                self.update_group(turn, effects, group, |group, cx| {
                    group.snapshot_progressed(cx, to);
                });
            }
            Event::SnapshotSent { group, to, arrived } => {
                self.update_group(turn, effects, group, |group, _| {
                    group.snapshot_sent(to, arrived);
                });
            }
            Event::SnapshotLost { group } => {
                self.update_group(turn, effects, group, |group, cx| group.snapshot_lost(cx));
            }
            Event::HandOver { group, to } => {
                self.update_group(turn, effects, group, |group, cx| {
                    group.transfer_leadership(cx, to);
                });
            }
        }
    }

    fn persisted(&mut self, turn: &mut Turn, effects: &mut Effects<E, T>, synced: u64) {
        while self.unsynced.front().is_some_and(|(written, _)| *written <= synced) {
            let Some((written, groups)) = self.unsynced.pop_front() else { break };
            for id in groups {
                self.update_group(turn, effects, id, |group, cx| group.persisted(cx, synced));
                self.confirm_removal(effects, id, written);
            }
        }
    }

    fn tick(&mut self, turn: &mut Turn, effects: &mut Effects<E, T>) {
        self.tick += 1;
        turn.tick = self.tick;
        self.load.tick(&self.config);
        self.early_votes.expire(self.tick.saturating_sub(self.config.election_ticks as u64));
        turn.commit_broadcasts_left = self.load.commit_broadcasts_left(&self.config, true);
        if self.tick.is_multiple_of(self.config.heartbeat_ticks as u64) {
            effects.ping.extend(self.peers.nodes());
        }
        for node in self.peers.take_silent(self.tick, self.config.election_ticks as u64) {
            self.wake_groups_led_by(effects, node);
        }
        let sleep_ticks = self.config.sleep_ticks;
        for id in Vec::from_iter(self.awake.iter().copied()) {
            let mut has_more = false;
            self.with_group(turn, effects, id, |group, cx| {
                has_more = group.tick(cx);
                if group.should_sleep(sleep_ticks) {
                    cx.effects.sleeps += 1;
                    group.put_to_sleep(cx);
                }
                Ok(())
            });
            if has_more {
                turn.dirty.push(id);
            }
        }
    }

    fn wake_groups_led_by(&mut self, effects: &mut Effects<E, T>, node: NodeId) {
        for (id, group) in &mut self.groups {
            if group.is_asleep() && group.leader().is_none_or(|leader| leader == node) {
                group.wake();
                effects.wakes += 1;
                self.awake.insert(*id);
            }
        }
    }

    fn message(
        &mut self,
        turn: &mut Turn,
        effects: &mut Effects<E, T>,
        message: &PeerMessage,
        unchecked_sender: Option<NodeId>,
    ) {
        let id = message.group;
        let Some(group) = self.groups.get(&id) else {
            return self.early_votes.keep(message, unchecked_sender, self.tick);
        };
        let sender = group.node_of(message.from);
        if unchecked_sender.is_some() && unchecked_sender != sender {
            return;
        }
        if let Some(node) = sender {
            self.peers.record_contact(node, self.tick);
        }
        turn.dirty.push(id);
        let accepted = if turn.message_bytes > self.config.turn_message_bytes_max {
            Appends::None
        } else if self.accepted.contains(id) {
            Appends::All
        } else {
            Appends::Urgent(self.urgent_bytes_max)
        };
        turn.message_bytes = turn.message_bytes.saturating_add(message.payload.len());
        self.with_group(turn, effects, id, |group, cx| {
            if message.class == Class::Rest {
                group.receive_sleep(message);
                Ok(())
            } else {
                group.step(cx, message, accepted)
            }
        });
    }
}
