//! The messages that a leader leaves out on a crowded host, which has many groups that are awake.
//!
//! There, heartbeats and lease renewals would outnumber the messages with entries. So a leader
//! skips a heartbeat if its followers have just had another message, and renews its lease only for
//! some seconds after a read has lacked one. Neither affects safety: followers hear from it at
//! least every second heartbeat interval, and a read without a lease asks a quorum.

use raft::eraftpb::MessageType;
use raft::{Progress, ProgressState};
use stator_storage::machine::Evaluator;

use super::{Context, Group, nanos};

/// For how many ticks after a read that needed a quorum the lease is renewed.
const RENEWAL_TICKS: u64 = 200;

/// The ticks at which a leader's recent activity stops counting.
#[derive(Debug, Default)]
pub(super) struct Activity {
    skips_heartbeats_until: u64,
    renews_lease_until: u64,
}

impl<E: Evaluator, T> Group<E, T> {
    /// Records that this leader has sent an entry or a read index request to its followers.
    pub(super) const fn record_broadcast(&mut self, cx: &Context<'_, E, T>) {
        self.activity.skips_heartbeats_until = cx.tick + cx.config.heartbeat_ticks as u64;
    }

    /// Renews the lease for some seconds, even on a crowded host.
    pub(super) const fn keep_renewing(&mut self, cx: &Context<'_, E, T>) {
        self.activity.renews_lease_until = cx.tick + RENEWAL_TICKS;
    }

    /// Whether to renew the lease now.
    pub(super) fn renews_lease(&self, cx: &Context<'_, E, T>) -> bool {
        // Half a lease barely covers the longest round trip and the wait for a tick (R81).
        let lead_ns = if self.distances.has_distant() { 2 * nanos(cx.config.tick) } else { 0 };
        (!cx.is_crowded || cx.tick < self.activity.renews_lease_until)
            && self.lease.needs_renewal(cx.now_ns.saturating_add(lead_ns))
    }

    /// Drops the heartbeats that a tick has caused, if all followers have acknowledged the whole
    /// log. Other followers need them, because their answers make the leader repeat lost messages.
    pub(super) fn skip_heartbeats(&mut self, cx: &Context<'_, E, T>) {
        if !cx.is_crowded || cx.tick > self.activity.skips_heartbeats_until {
            return;
        }
        let raft = &mut self.node.raft;
        let last = raft.raft_log.last_index();
        let has_all = |it: &Progress| it.matched == last && it.state == ProgressState::Replicate;
        if raft.prs().iter().all(|(_, progress)| has_all(progress)) {
            // A heartbeat with a context repeats a read index request.
            raft.msgs.retain(|it| {
                it.get_msg_type() != MessageType::MsgHeartbeat || !it.context.is_empty()
            });
        }
    }
}
