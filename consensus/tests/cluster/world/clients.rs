//! Clients: requests, reads step by step, and their answers.

use stator_consensus::{Answer, Event, GroupId, GroupStatus, Refusal};

use super::{Action, MS, ReadPermission, SECOND, World};
use crate::node::Token;
use crate::toy::{Outcome, Request};

impl World {
    pub(crate) fn status(&self, id: u64, group: GroupId) -> Option<GroupStatus> {
        self.nodes[&id].host.as_ref()?.status(group)
    }

    /// The node that serves a group, if there is one.
    pub(crate) fn leader(&self, group: GroupId) -> Option<u64> {
        self.nodes.keys().copied().find(|id| {
            self.status(*id, group).is_some_and(|status| status.serves) && !self.is_isolated(*id)
        })
    }

    pub(crate) fn await_leader(&mut self, group: GroupId) -> u64 {
        self.run_until("a leader", |world| world.leader(group).is_some());
        self.leader(group).expect("a leader")
    }

    pub(crate) fn submit(&mut self, id: u64, group: GroupId, request: Request) -> Token {
        self.submit_until(id, group, request, 5 * SECOND)
    }

    pub(crate) fn submit_until(
        &mut self,
        id: u64,
        group: GroupId,
        request: Request,
        timeout_ns: u64,
    ) -> Token {
        self.next_token += 1;
        let token = self.next_token;
        self.history.invoke(token, id, group, &request, self.now);
        if self.nodes[&id].is_up() {
            let deadline_ns = self.nodes[&id].clock(self.now) + timeout_ns;
            self.send_event(id, Event::Submit { group, request, deadline_ns, token });
        } else {
            self.history.refuse(token, Refusal::NoGroup, self.now);
        }
        token
    }

    /// A strong read: under the lease if the node has one, otherwise by read index.
    pub(crate) fn read(&mut self, id: u64, group: GroupId, key: u8) -> Token {
        self.next_token += 1;
        let token = self.next_token;
        self.history.invoke_read(token, id, group, key, self.now);
        if !self.nodes[&id].is_up() {
            self.history.refuse(token, Refusal::NoGroup, self.now);
            return token;
        }
        let node = &self.nodes[&id];
        let (incarnation, clock) = (node.incarnation, node.clock(self.now));
        let ticket = node.views.get(&group).and_then(|view| view.begin(clock));
        if let Some(ticket) = ticket.filter(|_| node.paused_until <= self.now) {
            let permission = ReadPermission::Lease(ticket);
            let delay = self.reader_delay();
            self.at(delay, Action::Read { node: id, incarnation, token, group, key, permission });
        } else {
            self.reading.insert(token, key);
            let deadline_ns = clock + 5 * SECOND;
            self.send_event(id, Event::Read { group, deadline_ns, token });
        }
        token
    }

    /// Returns a random delay between two steps of a read. One in ten is long, to simulate a
    /// preempted thread.
    pub(super) fn reader_delay(&mut self) -> u64 {
        if self.rng.one_in(10) { self.rng.range(MS, 900 * MS) } else { self.rng.range(1, MS / 10) }
    }

    pub(super) fn finish_read(
        &mut self,
        id: u64,
        token: Token,
        group: GroupId,
        value: u64,
        permission: ReadPermission,
    ) {
        let node = &self.nodes[&id];
        if node.paused_until > self.now {
            let (incarnation, left) = (node.incarnation, node.paused_until - self.now);
            self.at(
                left,
                Action::Finish { node: id, incarnation, token, group, value, permission },
            );
            return;
        }
        let clock = node.clock(self.now);
        let view = &node.views[&group];
        match permission {
            ReadPermission::Lease(ticket) if view.holds(ticket, clock) => {
                self.counts.lease_reads += 1;
                self.history.observe(token, value, self.now);
            }
            ReadPermission::Index(ticket) if view.holds_unleased(ticket) => {
                self.counts.index_reads += 1;
                self.history.observe(token, value, self.now);
            }
            _ => self.history.refuse(token, Refusal::NotLeader(None), self.now),
        }
    }

    pub(super) fn answer(&mut self, id: u64, token: Token, answer: Answer<Outcome>) {
        match answer {
            Answer::Outcome(outcome) => self.history.answer(token, &outcome, self.now),
            Answer::Refused(refusal) => self.history.refuse(token, refusal, self.now),
            Answer::MayRead => {
                let key = self.reading.remove(&token).expect("a reader");
                let group = self.history.group(token);
                let incarnation = self.nodes[&id].incarnation;
                match self.nodes[&id].views[&group].begin_unleased() {
                    Some(ticket) => {
                        let permission = ReadPermission::Index(ticket);
                        let delay = self.reader_delay();
                        self.at(
                            delay,
                            Action::Read { node: id, incarnation, token, group, key, permission },
                        );
                    }
                    None => self.history.refuse(token, Refusal::NotLeader(None), self.now),
                }
            }
        }
    }
}
