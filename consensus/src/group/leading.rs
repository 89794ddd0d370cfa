//! Leadership, evaluation and proposals (R1, R4, R7).
//!
//! The leader evaluates the requests of a turn one after another into one entry, or into several if
//! they do not fit. It reserves memory before it evaluates a request. If Raft refuses the entry
//! nevertheless, the leader removes the entry's images from the overlay and answers all requests
//! that saw them as not applied.
//!
//! The engine may be replaced during an evaluation, by a snapshot or when it is reopened. Like any
//! reader, the leader compares the data's generation before and after, and withdraws the entry if
//! it differs. It also withdraws the entry if the engine could not be read. Only damaged data stops
//! the replica.

use raft::StateRole;
use raft::eraftpb::{Entry, Message, MessageType};
use stator_storage::Error;
use stator_storage::machine::{Draft, Evaluator};
use stator_storage::mutation::{Mutation, planted};

use super::{Context, Fault, Group};
use crate::host::LeaderChange;
use crate::lease::ReadTicket;
use crate::request_queue::QueuedRequest;
use crate::types::Refusal;

/// Space in a new entry besides the weights of its requests, such as for a header.
const ENTRY_SPARE_BYTES: usize = 64;

/// The state of a replica that leads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Leading {
    pub(super) term: u64,
    /// Whether the first entry of this term is applied. Until then, the leader evaluates no
    /// requests.
    pub(super) ready: bool,
}

/// How the evaluation of requests into an entry ended.
enum FillResult {
    /// The entry is full, or there are no more requests. `outcome_bytes` is the size of the answers
    /// held until the entry is applied.
    Complete { outcome_bytes: usize },
    /// The data was replaced or could not be read during the evaluation, so the entry must be
    /// discarded.
    DataChanged,
}

/// Whether the replica's data is damaged. Other errors of an engine may be temporary.
const fn is_data_damaged(error: &Error) -> bool {
    matches!(error, Error::Corruption { .. } | Error::Version { .. })
}

impl<E: Evaluator, T> Group<E, T> {
    /// Queues a client's request.
    pub(crate) fn submit(
        &mut self,
        cx: &mut Context<'_, E, T>,
        request: E::Request,
        deadline_ns: u64,
        token: T,
    ) {
        self.sleep.wake();
        // The token stays in a field while the evaluator runs, so that it is answered even if the
        // evaluator panics.
        self.evaluating = Some(token);
        let weight = self.evaluator.weight(&request);
        let Some(token) = self.evaluating.take() else { return };
        let config = cx.config;
        let has_room = self.waiting.len() < config.waiting_max
            && self.waiting.bytes().saturating_add(weight) <= config.waiting_bytes_max
            && self.host_bytes(cx).saturating_add(weight) <= config.host_in_flight_bytes_max;
        if has_room {
            self.waiting.push(QueuedRequest { request, weight, deadline_ns, token });
        } else {
            cx.effects.refuse(token, Refusal::Throttled);
        }
    }

    /// Bytes of requests and entries in flight in all groups of the host.
    fn host_bytes(&self, cx: &Context<'_, E, T>) -> usize {
        cx.others.in_flight + self.footprint().in_flight
    }

    /// Whether this replica is a candidate or the only voter. Requests may wait for its election,
    /// up to their deadlines.
    pub(super) fn is_about_to_lead(&self) -> bool {
        self.is_alone() || self.node.raft.state == StateRole::Candidate
    }

    /// Starts or stops leading to match Raft's role and term. Reads both directly, because
    /// raft-rs's `SoftState` can hide a change of term (R6).
    pub(super) fn update_leadership(&mut self, cx: &mut Context<'_, E, T>) -> Result<(), Fault> {
        let raft = &self.node.raft;
        let leads = (raft.state == StateRole::Leader).then_some(raft.term);
        if self.leading.map(|leading| leading.term) != leads {
            if self.leading.take().is_some() {
                self.stop_leading(cx);
            }
            if let Some(term) = leads {
                self.lease.begin_term(term);
                self.leading = Some(Leading { term, ready: false });
                cx.effects.elections += 1;
            }
        }
        self.report_leader(cx);
        self.start_serving()
    }

    fn stop_leading(&mut self, cx: &mut Context<'_, E, T>) {
        self.lease.end();
        self.lease.view().set_serves(false);
        (self.transfer, self.failed_target, self.inert) = (None, None, 0..0);
        self.cancel_snapshot(cx);
        let refusal = Refusal::NotLeader(self.leader());
        self.refuse_all(cx.effects, &refusal);
        self.evaluator.stop_leading();
    }

    fn report_leader(&mut self, cx: &mut Context<'_, E, T>) {
        let (term, leader) = (self.node.raft.term, self.leader());
        if self.reported_leader == (term, leader)
            || (leader.is_none() && self.reported_leader.1.is_none())
        {
            return;
        }
        self.reported_leader = (term, leader);
        self.lease.view().set_leader(leader);
        let here = self.leading.is_some();
        cx.effects.leader_changes.push(LeaderChange { group: self.spec.group, term, leader, here });
    }

    /// Starts to serve once the first entry of the leader's term is applied. Only then does the
    /// engine contain everything that earlier leaders committed.
    fn start_serving(&mut self) -> Result<(), Fault> {
        let Some(leading) = self.leading.filter(|leading| !leading.ready) else { return Ok(()) };
        if !self.node.raft.apply_to_current_term() && !planted(Mutation::LeadsEarly) {
            return Ok(());
        }
        let Some(ticket) = self.lease.view().begin_unleased() else { return Ok(()) };
        let begun = self.evaluator.begin_leading(leading.term);
        if !self.lease.view().holds_unleased(ticket) {
            // Readers must not rely on locks that were read from replaced data.
            self.evaluator.stop_leading();
            return Ok(());
        }
        match begun {
            Ok(()) => {}
            Err(error) if is_data_damaged(&error) => return Err(error.to_string()),
            // The engine error may be temporary, so retry in the next turn.
            Err(_) => return Ok(()),
        }
        self.leading = Some(Leading { ready: true, ..leading });
        self.lease.view().set_serves(true);
        if self.is_alone() {
            self.lease.grant_forever(leading.term);
        }
        Ok(())
    }

    pub(super) fn evaluate_waiting(&mut self, cx: &mut Context<'_, E, T>) -> Result<(), Fault> {
        if self.waiting.is_empty() {
            return Ok(());
        }
        let Some(leading) = self.leading else {
            if !self.is_about_to_lead() {
                let refusal = Refusal::NotLeader(self.leader());
                self.refuse_waiting(cx.effects, &refusal);
            }
            return Ok(());
        };
        if let Some(transfer) = &self.transfer {
            let target = self.node_of(transfer.to);
            self.refuse_waiting(cx.effects, &Refusal::NotLeader(target));
            return Ok(());
        }
        while leading.ready && !self.waiting.is_empty() && !self.evaluator.is_splitting() {
            let Some(ticket) = self.lease.view().begin_unleased() else { break };
            let index = self.node.raft.raft_log.last_index() + 1;
            let mut draft = Draft::new(index, leading.term, cx.wall_ms);
            draft
                .payload
                .reserve(self.waiting.bytes().min(cx.config.entry_bytes_max) + ENTRY_SPARE_BYTES);
            let filled = self.fill(cx, &mut draft, ticket)?;
            match filled {
                FillResult::Complete { .. } if self.drafted.is_empty() && draft.is_empty() => {}
                FillResult::Complete { outcome_bytes } => self.propose(cx, draft, outcome_bytes),
                FillResult::DataChanged => self.withdraw_entry(cx, index),
            }
        }
        Ok(())
    }

    /// Evaluates waiting requests into an entry, until it is full or there are no more.
    fn fill(
        &mut self,
        cx: &mut Context<'_, E, T>,
        draft: &mut Draft,
        ticket: ReadTicket,
    ) -> Result<FillResult, Fault> {
        let (mut reserved, mut outcome_bytes) = (0usize, 0usize);
        while let Some(weight) = self.waiting.next_weight()
            && !self.evaluator.is_splitting()
        {
            // Use the entry's actual size if it exceeds the estimates: the item images of an update
            // can be larger than estimated.
            let with_next =
                reserved.max(draft.payload.len() + draft.pending_bytes).saturating_add(weight);
            if reserved > 0 && with_next > cx.config.entry_bytes_max {
                break;
            }
            let Some(queued) = self.waiting.pop() else { break };
            let QueuedRequest { request, deadline_ns, token, .. } = queued;
            if deadline_ns <= cx.now_ns || !(cx.claim)(&token) {
                cx.effects.refuse(token, Refusal::Expired);
                continue;
            }
            if !self.has_room(cx, with_next.saturating_add(outcome_bytes)) {
                cx.effects.refuse(token, Refusal::Throttled);
                continue;
            }
            reserved = with_next;
            self.evaluating = Some(token);
            let evaluated = self.evaluator.evaluate(request, draft);
            // Check for replaced data before handling an evaluation error. Reads fail while the
            // engine is being reopened, and that must not stop the replica.
            if !self.lease.view().holds_unleased(ticket) {
                return Ok(FillResult::DataChanged);
            }
            let evaluated = match evaluated {
                Ok(evaluated) => evaluated,
                Err(error) if is_data_damaged(&error) => return Err(error.to_string()),
                Err(error) => {
                    tracing::warn!(group = self.spec.group.0, %error, "cannot evaluate a request");
                    return Ok(FillResult::DataChanged);
                }
            };
            let Some(token) = self.evaluating.take() else { break };
            if evaluated.rests_on == draft.index {
                outcome_bytes =
                    outcome_bytes.saturating_add(self.evaluator.outcome_bytes(&evaluated.outcome));
                self.drafted.push((token, evaluated.outcome));
            } else {
                let answer = (token, evaluated.outcome);
                cx.effects.unapplied_reads += u64::from(evaluated.rests_on > 0);
                let is_early = planted(Mutation::OutcomeBeforeApplied);
                let rests_on = if is_early { 0 } else { evaluated.rests_on };
                self.answer_unchanged(cx, answer, rests_on, deadline_ns);
            }
        }
        Ok(FillResult::Complete { outcome_bytes })
    }

    fn has_room(&self, cx: &Context<'_, E, T>, bytes: usize) -> bool {
        let in_flight = self.pending.bytes().saturating_add(self.reads.bytes());
        in_flight.saturating_add(bytes) <= cx.config.in_flight_bytes_max
            && self.host_bytes(cx).saturating_add(bytes) <= cx.config.host_in_flight_bytes_max
            && self.reads.len() < cx.config.waiting_max
    }

    /// Proposes an entry, if this replica still leads the term in which the entry was evaluated
    /// (R1).
    fn propose(&mut self, cx: &mut Context<'_, E, T>, draft: Draft, outcome_bytes: usize) {
        let (index, term) = (draft.index, draft.term);
        let data = self.evaluator.seal(draft);
        if planted(Mutation::ImageLeavesEarly) {
            self.evaluator.applied(index);
        }
        let (bytes, is_inert) = (data.len(), self.evaluator.is_inert_entry(&data));
        self.open_windows(cx);
        let raft = &self.node.raft;
        let may_propose =
            raft.state == StateRole::Leader && raft.term == term && raft.lead_transferee.is_none();
        let may_propose = may_propose || planted(Mutation::NoAuthority);
        let is_accepted = may_propose && {
            let entry = Entry { data, ..Entry::default() };
            let mut message = Message::default();
            message.set_msg_type(MessageType::MsgPropose);
            message.from = self.spec.replica.0;
            message.entries = vec![entry].into();
            self.node.step(message).is_ok()
                && (self.node.raft.raft_log.last_index() == index || planted(Mutation::NoAuthority))
        };
        if is_accepted {
            cx.effects.proposed += 1;
            if is_inert {
                self.inert =
                    if self.inert.end == index { self.inert.start } else { index }..index + 1;
            }
            self.record_broadcast(cx);
            self.pending.add(index, bytes + outcome_bytes, std::mem::take(&mut self.drafted));
        } else {
            self.withdraw_entry(cx, index);
        }
    }

    /// Drops an entry that was not proposed. Its requests are certainly not applied, because no log
    /// contains the entry (R7).
    fn withdraw_entry(&mut self, cx: &mut Context<'_, E, T>, index: u64) {
        cx.effects.taken_back += 1;
        if !planted(Mutation::RefusedImageStays) {
            self.evaluator.refused(index);
        }
        if let Some(token) = self.evaluating.take() {
            cx.effects.refuse(token, Refusal::Throttled);
        }
        self.refuse_drafted(cx.effects, &Refusal::Throttled);
    }
}
