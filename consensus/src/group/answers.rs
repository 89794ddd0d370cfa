//! Answers requests and reads, each exactly once.

use stator_storage::machine::Evaluator;
use stator_storage::mutation::{Mutation, planted};

use super::{Context, Group};
use crate::host::{Answer, Effects};
use crate::read_index::ReadIndexRequest;
use crate::types::Refusal;

/// An operation that waits until a log index is applied. It may first need a quorum to confirm the
/// leadership (read index).
pub(super) enum Waiter<O, T> {
    /// A client's strong read. The client reads the engine itself when it is allowed to.
    Reader { token: T, deadline_ns: u64 },
    /// The outcome of a request that changed nothing, with the index of the newest entry that it
    /// depends on (R4).
    Outcome { token: T, outcome: O, bytes: usize, rests_on: u64, deadline_ns: u64 },
    /// A renewal of the lease.
    Renewal { term: u64, requested_ns: u64 },
}

impl<O, T> Waiter<O, T> {
    /// Called when a quorum has confirmed the read index request. Returns the index of the newest
    /// entry that this waiter depends on, or 0.
    fn on_confirmed(&mut self, request: &ReadIndexRequest) -> u64 {
        match self {
            Self::Reader { .. } => 0,
            Self::Outcome { rests_on, .. } => *rests_on,
            Self::Renewal { term, requested_ns } => {
                (*term, *requested_ns) = (request.term, request.requested_ns);
                0
            }
        }
    }

    /// Bytes held in memory until the waiter is answered.
    pub(super) const fn bytes(&self) -> usize {
        match self {
            Self::Outcome { bytes, .. } => *bytes,
            Self::Reader { .. } | Self::Renewal { .. } => 0,
        }
    }

    fn is_expired(&self, now_ns: u64) -> bool {
        match self {
            Self::Reader { deadline_ns, .. } | Self::Outcome { deadline_ns, .. } => {
                *deadline_ns <= now_ns
            }
            Self::Renewal { .. } => false,
        }
    }

    fn into_token(self) -> Option<T> {
        match self {
            Self::Reader { token, .. } | Self::Outcome { token, .. } => Some(token),
            Self::Renewal { .. } => None,
        }
    }
}

impl<E: Evaluator, T> Group<E, T> {
    /// Queues a strong read until a quorum confirms the leadership. Used when the leader has no
    /// valid lease.
    pub(crate) fn read(&mut self, cx: &mut Context<'_, E, T>, token: T, deadline_ns: u64) {
        self.sleep.wake();
        self.keep_renewing(cx);
        if self.reads.len() >= cx.config.waiting_max {
            cx.effects.refuse(token, Refusal::Throttled);
        } else {
            self.reads.wait(Waiter::Reader { token, deadline_ns });
        }
    }

    /// Queues the answer to a request that changed nothing. Like a strong read, it needs a lease or
    /// a quorum, and waits until entry `rests_on` is applied (R4).
    pub(super) fn answer_unchanged(
        &mut self,
        cx: &Context<'_, E, T>,
        (token, outcome): (T, E::Outcome),
        rests_on: u64,
        deadline_ns: u64,
    ) {
        let bytes = self.evaluator.outcome_bytes(&outcome);
        let waiter = Waiter::Outcome { token, outcome, bytes, rests_on, deadline_ns };
        if self.lease.holds(cx.now_ns) || planted(Mutation::OutcomeWithoutLease) {
            self.reads.admit(rests_on, waiter);
        } else {
            self.keep_renewing(cx);
            self.reads.wait(waiter);
        }
    }

    /// Requests a read index from the quorum if a reader waits for one or the lease needs a
    /// renewal.
    pub(super) fn request_read_index(&mut self, cx: &mut Context<'_, E, T>) {
        let Some(leading) = self.leading else {
            if self.reads.len() > 0 && !self.is_about_to_lead() {
                let refusal = Refusal::NotLeader(self.leader());
                self.refuse_readers(cx.effects, &refusal);
            }
            return;
        };
        // raft-rs drops the read index request of a leader that has not committed an entry of its
        // term.
        if !self.node.raft.commit_to_current_term() {
            return;
        }
        // With slow answers and steady reads, some request is always in flight.
        let joins_repeat = self.renewals == 0 && self.reads.is_overdue(cx.tick);
        let renew = !self.is_alone()
            && !self.sleep.asleep()
            && (!self.reads.is_in_flight() || joins_repeat)
            && self.renews_lease(cx);
        if renew {
            self.renewals += 1;
            self.reads.wait(Waiter::Renewal { term: leading.term, requested_ns: cx.now_ns });
        }
        if !self.reads.has_new_readers() && !self.reads.is_in_flight() {
            return;
        }
        if let Some(request) = self.reads.next_request(leading.term, cx.now_ns, cx.tick) {
            cx.effects.read_indexes += 1;
            self.node.read_index(request.context());
            self.time_request(request);
            self.record_broadcast(cx);
        }
    }

    /// Handles a quorum's confirmation of the read index request that `context` identifies.
    pub(super) fn confirm(&mut self, context: &[u8], index: u64) {
        // The applier may be blocked by another group's write.
        let index = if self.inert.contains(&index) { self.inert.start - 1 } else { index };
        let index = if planted(Mutation::LeaseBeforeApplied) { 0 } else { index };
        self.reads.confirm(context, index, Waiter::on_confirmed);
    }

    /// Answers writes whose entries are applied, and reads that are confirmed and applied.
    pub(super) fn answer_applied(&mut self, cx: &mut Context<'_, E, T>) {
        let applied = self.apply_queue.applied();
        let answered = if planted(Mutation::AnswerAtOnce) { u64::MAX } else { applied };
        while let Some(waiters) = self.pending.next_applied(answered) {
            for (token, outcome) in waiters {
                cx.effects.answer(token, Answer::Outcome(outcome));
            }
        }
        for waiter in self.reads.ready(applied) {
            match waiter {
                Waiter::Reader { token, deadline_ns } if deadline_ns <= cx.now_ns => {
                    cx.effects.refuse(token, Refusal::Expired);
                }
                Waiter::Reader { token, .. } => cx.effects.answer(token, Answer::MayRead),
                Waiter::Outcome { token, outcome, .. } => {
                    cx.effects.answer(token, Answer::Outcome(outcome));
                }
                // Granting the lease is safe: a replica drops all waiters when it stops leading, so
                // this one has led since it requested the renewal (R5).
                Waiter::Renewal { term, requested_ns } => {
                    self.renewals -= 1;
                    let is_late = planted(Mutation::LeaseFromTheAnswer);
                    self.lease.grant(term, if is_late { cx.now_ns } else { requested_ns });
                    cx.effects.leases += 1;
                }
            }
        }
    }

    /// Answers requests whose deadline has passed. Proposed requests keep waiting, because they may
    /// still be applied.
    pub(super) fn expire(&mut self, cx: &mut Context<'_, E, T>) {
        for token in self.waiting.expire(cx.now_ns) {
            cx.effects.refuse(token, Refusal::Expired);
        }
        if self.reads.len() > 0 {
            for waiter in self.reads.expire(|waiter| waiter.is_expired(cx.now_ns)) {
                if let Some(token) = waiter.into_token() {
                    cx.effects.refuse(token, Refusal::Expired);
                }
            }
        }
    }

    pub(super) fn refuse_readers(&mut self, effects: &mut Effects<E, T>, refusal: &Refusal) {
        self.renewals = 0;
        for token in self.reads.abandon().into_iter().filter_map(Waiter::into_token) {
            effects.refuse(token, refusal.clone());
        }
    }

    pub(super) fn refuse_waiting(&mut self, effects: &mut Effects<E, T>, refusal: &Refusal) {
        for token in self.waiting.abandon() {
            effects.refuse(token, refusal.clone());
        }
    }

    /// Refuses the requests of a draft entry that will not be proposed. They are certainly not
    /// applied.
    pub(super) fn refuse_drafted(&mut self, effects: &mut Effects<E, T>, refusal: &Refusal) {
        for (token, _) in self.drafted.drain(..) {
            effects.refuse(token, refusal.clone());
        }
    }

    /// Answers all clients, because this replica stops leading or stops. Proposed requests may
    /// still be applied.
    pub(super) fn refuse_all(&mut self, effects: &mut Effects<E, T>, refusal: &Refusal) {
        for (token, _) in self.pending.abandon() {
            let is_failed = planted(Mutation::UncertainAsFailed);
            effects.refuse(token, if is_failed { refusal.clone() } else { Refusal::Uncertain });
        }
        if let Some(token) = self.evaluating.take() {
            effects.refuse(token, refusal.clone());
        }
        self.refuse_drafted(effects, refusal);
        self.refuse_readers(effects, refusal);
        self.refuse_waiting(effects, refusal);
    }

    /// Stops the replica. Does not call the evaluator, which may just have panicked.
    pub(crate) fn stop(&mut self, effects: &mut Effects<E, T>, reason: &str) {
        self.lease.end();
        self.lease.view().set_leader(None);
        self.lease.view().set_serves(false);
        self.lease.view().set_current_term(0);
        self.refuse_all(effects, &Refusal::Stopped(reason.to_owned()));
    }
}
