//! Puts idle groups to sleep, so that they cost almost nothing.
//!
//! When a group has been idle for a while and its followers have the whole log, the leader puts the
//! followers and then itself to sleep. Sleeping replicas do not tick. At each heartbeat interval, a
//! node sends one ping to each other node, in place of the heartbeats of its sleeping leaders. If
//! the pings stop, the other nodes wake the groups led there. Any message, request or read wakes a
//! replica. Missed ticks are not repeated (R9).

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::types::{GroupId, NodeId};

/// Whether a replica sleeps, and for how long it has been idle.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Sleep {
    asleep: bool,
    quiet_ticks: u64,
}

impl Sleep {
    pub(crate) const fn asleep(&self) -> bool {
        self.asleep
    }

    pub(crate) const fn wake(&mut self) {
        *self = Self { asleep: false, quiet_ticks: 0 };
    }

    pub(crate) const fn begin(&mut self) {
        self.asleep = true;
    }

    /// Counts a tick of a leader. Returns whether it is time to sleep.
    pub(crate) const fn tick(&mut self, quiet: bool, sleep_ticks: u64) -> bool {
        if !quiet || sleep_ticks == 0 {
            self.quiet_ticks = 0;
            return false;
        }
        self.quiet_ticks += 1;
        self.quiet_ticks >= sleep_ticks
    }
}

/// A leader's message to a follower that the group may sleep, with the end of the leader's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SleepMessage {
    pub(crate) term: u64,
    pub(crate) index: u64,
}

impl SleepMessage {
    pub(crate) fn encode(self) -> Bytes {
        Bytes::from([self.term.to_be_bytes(), self.index.to_be_bytes()].concat())
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let (term, index) = (bytes.get(..8)?, bytes.get(8..)?);
        Some(Self {
            term: u64::from_be_bytes(term.try_into().ok()?),
            index: u64::from_be_bytes(index.try_into().ok()?),
        })
    }
}

/// Another node that shares at least one group with this host.
#[derive(Clone, Copy, Debug)]
struct Peer {
    /// The number of this host's groups that have a replica on the peer.
    groups: usize,
    /// The tick of the peer's last message or ping; `None` once the peer has been reported as
    /// silent.
    last_contact: Option<u64>,
}

/// The other nodes that share groups with this host.
#[derive(Debug, Default)]
pub(crate) struct Peers {
    peers: BTreeMap<NodeId, Peer>,
    /// The other nodes of each group.
    groups: BTreeMap<GroupId, Vec<NodeId>>,
}

impl Peers {
    /// Sets the other nodes that have a replica of a group. A group that has stopped has none.
    pub(crate) fn set_group(&mut self, group: GroupId, nodes: Vec<NodeId>, tick: u64) {
        for node in &nodes {
            self.peers
                .entry(*node)
                .or_insert(Peer { groups: 0, last_contact: Some(tick) })
                .groups += 1;
        }
        let former = match nodes.is_empty() {
            true => self.groups.remove(&group),
            false => self.groups.insert(group, nodes),
        };
        for node in former.into_iter().flatten() {
            if let Some(peer) = self.peers.get_mut(&node) {
                peer.groups -= 1;
                if peer.groups == 0 {
                    self.peers.remove(&node);
                }
            }
        }
    }

    /// Records a message or ping of `node`.
    pub(crate) fn record_contact(&mut self, node: NodeId, tick: u64) {
        if let Some(peer) = self.peers.get_mut(&node) {
            peer.last_contact = Some(tick);
        }
    }

    pub(crate) fn nodes(&self) -> impl Iterator<Item = NodeId> {
        self.peers.keys().copied()
    }

    /// The nodes that have been silent for `silence_ticks`. Each is reported once until it is heard
    /// from again.
    pub(crate) fn take_silent(&mut self, tick: u64, silence_ticks: u64) -> Vec<NodeId> {
        let mut silent = Vec::new();
        for (node, peer) in &mut self.peers {
            if peer.last_contact.is_some_and(|last_contact| tick >= last_contact + silence_ticks) {
                peer.last_contact = None;
                silent.push(*node);
            }
        }
        silent
    }
}

#[cfg(test)]
mod tests;
