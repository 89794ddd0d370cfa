//! What a leader does differently for followers that are far away (R81).
//!
//! A follower is *distant* if it has answered several read index requests in a row slowly. Limits
//! that count entries then leave out the entries in flight to it. A read without a lease is
//! expensive in such a group, so the leader renews its lease earlier, and stays awake while it
//! serves reads. None of this affects safety.

use std::collections::BTreeMap;

use raft::ProgressState;
use raft::eraftpb::Message;
use stator_storage::machine::Evaluator;

use super::{Context, Group};
use crate::read_index::ReadIndexRequest;

/// An answer that takes this long is slow.
const SLOW_NS: u64 = 25_000_000;
/// After this many slow answers in a row, a follower is distant.
const SLOW_ANSWERS: u8 = 3;
/// Ticks between two samples of the commit index. They exceed the longest round trip.
const SAMPLE_TICKS: u64 = 8;

/// Which followers are distant.
#[derive(Debug, Default)]
pub(super) struct Distances {
    /// The followers, by replica id.
    followers: BTreeMap<u64, Timing>,
    /// The last two samples of the commit index, the older one first.
    commits: [u64; 2],
}

/// Times one request at a time, so that the answers of a follower that was paused count as one.
#[derive(Debug, Default)]
struct Timing {
    request: Option<ReadIndexRequest>,
    slow_answers: u8,
}

impl Timing {
    const fn is_distant(&self) -> bool {
        self.slow_answers >= SLOW_ANSWERS
    }
}

impl Distances {
    fn is_distant(&self, replica: u64) -> bool {
        self.followers.get(&replica).is_some_and(Timing::is_distant)
    }

    pub(super) fn has_distant(&self) -> bool {
        self.followers.values().any(Timing::is_distant)
    }

    /// The index that a follower has acknowledged if it keeps up.
    pub(super) fn expected_index(&self, replica: u64, committed: u64) -> u64 {
        if self.is_distant(replica) { self.commits[0] } else { committed }
    }
}

impl<E: Evaluator, T> Group<E, T> {
    /// Times this request for each follower that has answered the last timed one.
    pub(super) fn time_request(&mut self, request: ReadIndexRequest) {
        let (raft, followers) = (&self.node.raft, &mut self.distances.followers);
        followers.retain(|id, _| raft.prs().get(*id).is_some());
        for (id, _) in raft.prs().iter().filter(|(id, _)| **id != raft.id) {
            followers.entry(*id).or_default().request.get_or_insert(request);
        }
    }

    /// Times a follower's answer to a heartbeat.
    pub(super) fn time_answer(&mut self, cx: &Context<'_, E, T>, answer: &Message) {
        let Some(timing) = self.distances.followers.get_mut(&answer.from) else { return };
        // Contexts ascend. A later one shows that the timed request was lost.
        let answered = timing.request.take_if(|it| it.context()[..] <= answer.context[..]);
        if let Some(request) = answered.filter(|it| it.context()[..] == answer.context[..]) {
            let is_slow = cx.now_ns.saturating_sub(request.requested_ns) >= SLOW_NS;
            timing.slow_answers = if is_slow { timing.slow_answers.saturating_add(1) } else { 0 };
            self.lease.view().set_distant(self.distances.has_distant());
        }
    }

    /// Samples the commit index, and keeps the lease of a distant group that serves reads.
    pub(super) fn tick_distances(&mut self, cx: &Context<'_, E, T>) {
        if !cx.tick.is_multiple_of(SAMPLE_TICKS) {
            return;
        }
        self.distances.commits = [self.distances.commits[1], self.node.raft.raft_log.committed];
        if self.distances.has_distant() && self.lease.view().take_was_read() {
            self.sleep.wake();
            self.keep_renewing(cx);
        }
    }

    /// Lets the next entry go at once to each distant follower that keeps up, however many messages
    /// are in flight. Their bytes stay bounded, because they have only recent entries.
    pub(super) fn open_windows(&mut self, cx: &Context<'_, E, T>) {
        let mut has_full_window = false;
        for (id, progress) in self.node.raft.mut_prs().iter_mut() {
            if progress.state == ProgressState::Replicate && progress.ins.full() {
                has_full_window = true;
                if self.distances.is_distant(*id) && progress.matched >= self.distances.commits[0] {
                    progress.ins.free_first_one();
                }
            }
        }
        if has_full_window {
            // Without renewals, a crowded host would have no requests to time.
            self.keep_renewing(cx);
        }
    }
}
