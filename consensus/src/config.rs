//! Times and limits of a host, validated together.

use std::time::Duration;

use stator_storage::mutation::{Mutation, planted};

/// How much faster or slower than true time a clock may run, in percent. NTP daemons correct a
/// clock by changing its rate; chrony changes it by up to 8.33 %.
const SLEW_MAX_PERCENT: u32 = 10;

/// Settings of a host. Lease and election lengths must be the same in the whole cluster (R2).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Config {
    /// The interval between ticks, Raft's unit of time.
    pub tick: Duration,
    /// Ticks between a leader's heartbeats.
    pub heartbeat_ticks: usize,
    /// Maximum number of groups per tick that notify their followers of a commit. They do so
    /// immediately, or with the next tick under a steady load of over an eighth of `busy_entries`.
    /// Followers of the remaining groups learn of it from the next entry or heartbeat.
    pub commit_broadcasts_max: u64,
    /// A host that has logged more entries than this in the last tick is busy. It broadcasts no
    /// commits, and its followers apply entries in batches. A host with more than four times as
    /// many awake groups is crowded. It leaves out some heartbeats and lease renewals.
    pub busy_entries: u64,
    /// The time between two batches of entries that the followers of a busy host apply. The last
    /// batch waits for a tick.
    pub follower_apply_every: Duration,
    /// Ticks without a message from the leader after which the first-ranked replica campaigns. Each
    /// further rank waits two ticks more.
    pub election_ticks: usize,
    /// Safety margin for clock drift: a lease is at least this much shorter than the time for which
    /// followers refuse to vote. See also [`Config::usable_lease`].
    pub drift_margin: Duration,
    /// Whether leaders renew leases. Otherwise, each strong read asks a quorum.
    pub leases: bool,
    /// Whether a lease that ends by the clock covers strong reads and outcomes without a change.
    /// Otherwise it covers only eventually consistent reads.
    pub trusts_clock: bool,
    /// Ticks after which an unanswered read index request is repeated, because raft-rs can drop
    /// requests silently.
    pub read_retry_ticks: u64,
    /// Ticks without work after which a group goes to sleep; 0 disables sleep.
    pub sleep_ticks: u64,
    /// Target size of a Raft entry in bytes. Requests that do not fit go into the next entry.
    pub entry_bytes_max: usize,
    /// Maximum bytes per group of entries that are proposed and not yet applied, and of their
    /// outcomes.
    pub in_flight_bytes_max: usize,
    /// Maximum bytes, over all groups of a host, of waiting requests, of proposed but unapplied
    /// entries, and of their outcomes.
    pub host_in_flight_bytes_max: usize,
    /// Maximum number of requests in a group that wait for evaluation. Applies separately to reads
    /// that wait for a quorum.
    pub waiting_max: usize,
    /// Maximum bytes of waiting requests in a group.
    pub waiting_bytes_max: usize,
    /// Maximum bytes of entries in one message.
    pub message_bytes_max: u64,
    /// Maximum bytes that a host reads from the on-disk log for lagging followers in one turn. The
    /// last read may exceed the limit.
    pub read_back_bytes_max: u64,
    /// Maximum number of messages with entries in flight to one follower. A distant follower that
    /// keeps up gets more.
    pub messages_in_flight_max: usize,
    /// Maximum bytes of committed entries in one apply job.
    pub apply_bytes_max: u64,
    /// A group queues no more entries for the applier while its apply queue holds more than this
    /// many bytes.
    pub apply_backlog_bytes_max: usize,
    /// Maximum bytes of committed, unapplied entries over all followers of a host. Above it, they
    /// refuse new entries.
    pub host_apply_backlog_bytes_max: usize,
    /// Bytes of entries that a group caches in memory, for followers that lag a little.
    pub cache_bytes_max: usize,
    /// Maximum bytes of cached entries over all groups of a host. Above it, groups keep only
    /// entries that are not yet synced or not yet queued for the applier.
    pub host_cache_bytes_max: usize,
    /// A replica truncates its log once at least this many entries can be removed.
    pub truncate_entries: u64,
    /// After receiving this many message bytes in a turn, the host refuses further entries from
    /// other nodes. The log frees space only between turns, so one turn must not fill it.
    pub turn_message_bytes_max: usize,
    /// Ticks without progress after which an outgoing snapshot is cancelled.
    pub snapshot_ticks: u64,
    /// Bytes of entries by which the log may grow while it is kept for an outgoing snapshot. Beyond
    /// that, it is truncated anyway.
    pub snapshot_log_bytes_max: usize,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            tick: Duration::from_millis(50),
            heartbeat_ticks: 3,
            commit_broadcasts_max: 16,
            busy_entries: 32,
            follower_apply_every: Duration::from_millis(8),
            election_ticks: 16,
            drift_margin: Duration::from_millis(25),
            leases: true,
            trusts_clock: true,
            read_retry_ticks: 4,
            sleep_ticks: 60,
            entry_bytes_max: 1 << 20,
            in_flight_bytes_max: 16 << 20,
            host_in_flight_bytes_max: 24 << 20,
            waiting_max: 4096,
            waiting_bytes_max: 16 << 20,
            message_bytes_max: 1 << 20,
            read_back_bytes_max: 4 << 20,
            messages_in_flight_max: 64,
            apply_bytes_max: 4 << 20,
            apply_backlog_bytes_max: 32 << 20,
            host_apply_backlog_bytes_max: 64 << 20,
            cache_bytes_max: 4 << 20,
            host_cache_bytes_max: 256 << 20,
            truncate_entries: 256,
            turn_message_bytes_max: 16 << 20,
            snapshot_ticks: 12_000,
            snapshot_log_bytes_max: 256 << 20,
        }
    }
}

impl Config {
    /// A host with more awake groups than this is crowded.
    pub(crate) const fn crowded_groups(&self) -> u64 {
        const GROUPS_PER_BUSY_ENTRY: u64 = 4;
        self.busy_entries.saturating_mul(GROUPS_PER_BUSY_ENTRY)
    }

    /// Checks that the settings are valid together.
    ///
    /// # Errors
    /// A setting is invalid. The message names the setting, its value and the allowed range.
    pub fn validate(&self) -> Result<(), String> {
        if self.tick.is_zero() {
            return Err("tick = 0 is not allowed: it must be at least 1 ms".into());
        }
        if self.heartbeat_ticks == 0 {
            return Err("heartbeat_ticks = 0 is not allowed: it must be at least 1".into());
        }
        if self.election_ticks < 3 * self.heartbeat_ticks {
            return Err(format!(
                "election_ticks = {} is not allowed: it must be at least three heartbeats ({})",
                self.election_ticks,
                3 * self.heartbeat_ticks
            ));
        }
        if self.election_timeout() > Duration::from_secs(1) {
            return Err(format!(
                "election_ticks = {} of {:?} is not allowed: an election timeout is at most 1 s",
                self.election_ticks, self.tick
            ));
        }
        if self.lease_length().is_zero() {
            return Err(format!(
                "drift_margin = {:?} is not allowed: it must be shorter than a lease",
                self.drift_margin
            ));
        }
        if self.entry_bytes_max > self.in_flight_bytes_max {
            return Err(format!(
                "entry_bytes_max = {} is not allowed: it must fit in in_flight_bytes_max = {}",
                self.entry_bytes_max, self.in_flight_bytes_max
            ));
        }
        if self.message_bytes_max > self.in_flight_bytes_max as u64 {
            return Err(format!(
                "message_bytes_max = {} is not allowed: it must fit in in_flight_bytes_max = {}",
                self.message_bytes_max, self.in_flight_bytes_max
            ));
        }
        if self.in_flight_bytes_max > self.host_in_flight_bytes_max {
            return Err(format!(
                "in_flight_bytes_max = {} is not allowed: it must fit in host_in_flight_bytes_max = {}",
                self.in_flight_bytes_max, self.host_in_flight_bytes_max
            ));
        }
        if self.messages_in_flight_max == 0 || self.waiting_max == 0 || self.read_retry_ticks == 0 {
            return Err(
                "messages_in_flight_max, waiting_max and read_retry_ticks must be at least 1"
                    .into(),
            );
        }
        Ok(())
    }

    /// Lowers the limits on entries in flight to fit a log of `log_bytes` bytes, but not below
    /// `in_flight_bytes_min`.
    ///
    /// Uncommitted entries cannot be truncated. Without these limits, a few leaders could fill
    /// every node's log with them, and no group could commit.
    #[must_use]
    pub fn within_log(self, log_bytes: u64, in_flight_bytes_min: usize) -> Self {
        let of_log = |part| usize::try_from(log_bytes / part).unwrap_or(usize::MAX);
        let in_flight = of_log(8).max(in_flight_bytes_min);
        Self {
            in_flight_bytes_max: self.in_flight_bytes_max.min(in_flight),
            host_in_flight_bytes_max: self.host_in_flight_bytes_max.min(in_flight),
            turn_message_bytes_max: self.turn_message_bytes_max.min(in_flight),
            snapshot_log_bytes_max: self.snapshot_log_bytes_max.min(of_log(4)),
            ..self
        }
    }

    /// How long a follower refuses to vote or campaign after it has heard from the leader (R2).
    #[must_use]
    pub fn election_timeout(&self) -> Duration {
        self.tick * u32::try_from(self.election_ticks).unwrap_or(u32::MAX)
    }

    /// The lease length that the nodes of a cluster record and compare. No lease lasts longer.
    #[must_use]
    pub fn lease_length(&self) -> Duration {
        self.promise_length().saturating_sub(self.drift_margin)
    }

    /// How long a leader can rely on a follower not to vote. This is one tick less than the
    /// election timeout, because raft-rs counts from a tick boundary.
    fn promise_length(&self) -> Duration {
        self.election_timeout().saturating_sub(self.tick)
    }

    /// How long a leader may serve reads under a lease, by its own clock, from the moment before it
    /// requested the lease.
    ///
    /// The leader's clock may run slow while a follower's runs fast. A lease of length L then lasts
    /// L / 0.9 of true time, and a promise of length P lasts P / 1.1. So L is at most P * 0.9 /
    /// 1.1: 613 ms of the 750 ms by default.
    #[must_use]
    pub fn usable_lease(&self) -> Duration {
        if planted(Mutation::SlewIgnored) {
            return self.lease_length();
        }
        let safe = self.promise_length() * (100 - SLEW_MAX_PERCENT) / (100 + SLEW_MAX_PERCENT);
        safe.min(self.lease_length())
    }
}

#[cfg(test)]
mod tests;
