//! A follower's promise to elect nobody else, which makes the leader's lease safe (R2).
//!
//! raft-rs forgets this promise on a restart and on any message of a higher term, so the host
//! enforces it by the monotonic clock. For one election timeout after it accepted a message of a
//! leader, and after the process started, the replica does not campaign. It also drops vote
//! requests of any term, except for those that follow a leadership transfer. The only voter of a
//! group makes no promise.

/// The period during which a replica neither votes nor campaigns, in nanoseconds of the monotonic
/// clock.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Promise {
    length_ns: u64,
    until_ns: u64,
}

impl Promise {
    /// Creates a promise that runs from `now_ns`, for a restarted replica: it may have promised not
    /// to vote just before it stopped.
    pub(crate) const fn new(now_ns: u64, length_ns: u64) -> Self {
        Self { length_ns, until_ns: now_ns.saturating_add(length_ns) }
    }

    /// Creates an expired promise, for a replica that was just created or is its group's only
    /// voter.
    pub(crate) const fn none(length_ns: u64) -> Self {
        Self { length_ns, until_ns: 0 }
    }

    /// Extends the promise not to vote. Called for each accepted message from a leader.
    pub(crate) fn renew(&mut self, now_ns: u64) {
        self.until_ns = self.until_ns.max(now_ns.saturating_add(self.length_ns));
    }

    /// Whether the promise is still valid.
    pub(crate) const fn is_valid(&self, now_ns: u64) -> bool {
        now_ns < self.until_ns
    }
}

#[cfg(test)]
mod tests;
