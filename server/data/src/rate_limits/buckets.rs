//! Token buckets that belong to the whole cluster.
//!
//! The catalog's leader keeps each bucket ([`Pools`]). A node that uses one works on a [`Share`]:
//! an equal part of its level and of its rate. It regularly reports what it has taken, and gets a
//! new share. What one node leaves stays in the bucket, so a busy node gets it with its next share.
//! What nodes take too much between two reports is a debt that they repay.

use std::collections::BTreeMap;

use stator_consensus::NodeId;
use stator_proto::peer::v1::{BucketState, BucketUse};

const SECOND_NS: u64 = 1_000_000_000;
/// A node counts as a user of a bucket for this long after its report.
const USER_NS: u64 = SECOND_NS / 2;
/// How often buckets are dropped that nobody uses.
const PRUNE_EVERY_NS: u64 = 10 * SECOND_NS;

/// How fast a bucket fills, per second, and how much it holds.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Size {
    pub(super) rate: f64,
    pub(super) capacity: f64,
}

#[derive(Clone, Copy, Debug)]
struct Bucket {
    size: Size,
    level: f64,
    at_ns: u64,
}

impl Bucket {
    /// Adds the tokens since the last call, for one of `users`. Returns whether it is full.
    fn refill(&mut self, users: u32, now_ns: u64) -> bool {
        let seconds = now_ns.saturating_sub(self.at_ns) as f64 / SECOND_NS as f64;
        let Size { rate, capacity } = self.size;
        let full = capacity / f64::from(users);
        self.level = (self.level + rate * seconds / f64::from(users)).min(full);
        self.at_ns = self.at_ns.max(now_ns);
        self.level >= full
    }
}

/// A node's part of a bucket.
#[derive(Debug)]
pub(super) struct Share {
    bucket: Bucket,
    users: u32,
    /// What was taken since the last report. `None` if the bucket was not used since then.
    taken: Option<f64>,
}

impl Share {
    pub(super) const fn level(&self) -> f64 {
        self.bucket.level
    }

    pub(super) fn take(&mut self, tokens: f64) {
        self.bucket.level -= tokens;
        *self.taken.get_or_insert(0.0) += tokens;
    }
}

/// The shares of a node, by the names of their buckets.
#[derive(Debug, Default)]
pub(super) struct Shares {
    all: BTreeMap<String, Share>,
    pruned_ns: u64,
}

impl Shares {
    /// Returns a share, refilled until now. A new one has `first_level`.
    pub(super) fn open(
        &mut self,
        name: String,
        size: Size,
        first_level: f64,
        now_ns: u64,
    ) -> &mut Share {
        let bucket = Bucket { size, level: first_level, at_ns: now_ns };
        let share = self.all.entry(name).or_insert(Share { bucket, users: 1, taken: None });
        share.bucket.refill(share.users, now_ns);
        share.bucket.size = size;
        share.taken.get_or_insert(0.0);
        share
    }

    /// Lists the buckets that were used since the last call.
    pub(super) fn report(&mut self, now_ns: u64) -> Vec<BucketUse> {
        if now_ns.saturating_sub(self.pruned_ns) >= PRUNE_EVERY_NS {
            self.pruned_ns = now_ns;
            self.all.retain(|_, it| it.taken.is_some() || !it.bucket.refill(it.users, now_ns));
        }
        let used = self.all.iter_mut().filter_map(|(name, share)| {
            let (taken, Bucket { size, level, .. }) = (share.taken.take()?, share.bucket);
            let level = level * f64::from(share.users);
            Some(BucketUse {
                name: name.clone(),
                rate: size.rate,
                capacity: size.capacity,
                taken,
                level,
            })
        });
        used.collect()
    }

    /// Replaces the shares by those of the leader's answer to a report.
    pub(super) fn adopt(&mut self, report: &[BucketUse], states: &[BucketState], now_ns: u64) {
        for (used, state) in report.iter().zip(states) {
            if let Some(share) = self.all.get_mut(&used.name) {
                share.users = state.users.max(1);
                share.bucket.level =
                    state.level / f64::from(share.users) - share.taken.unwrap_or(0.0);
                share.bucket.at_ns = now_ns;
            }
        }
    }
}

/// The buckets of the cluster, with the time of each node's last report.
#[derive(Debug, Default)]
pub(super) struct Pools {
    all: BTreeMap<String, (Bucket, BTreeMap<NodeId, u64>)>,
    pruned_ns: u64,
}

impl Pools {
    /// Takes what a node reports out of the buckets.
    pub(super) fn settle(
        &mut self,
        from: NodeId,
        report: &[BucketUse],
        now_ns: u64,
    ) -> Vec<BucketState> {
        if now_ns.saturating_sub(self.pruned_ns) >= PRUNE_EVERY_NS {
            self.pruned_ns = now_ns;
            self.all.retain(|_, (bucket, _)| !bucket.refill(1, now_ns));
        }
        let settle = |used: &BucketUse| {
            let size = Size { rate: used.rate, capacity: used.capacity };
            let first = Bucket { size, level: used.level + used.taken, at_ns: now_ns };
            let (bucket, users) =
                self.all.entry(used.name.clone()).or_insert((first, BTreeMap::new()));
            // The tokens were taken while the bucket filled, so they go before its limit.
            bucket.level -= used.taken;
            bucket.refill(1, now_ns);
            bucket.size = size;
            users.insert(from, now_ns);
            users.retain(|_, at_ns| now_ns.saturating_sub(*at_ns) < USER_NS);
            BucketState { level: bucket.level, users: users.len().try_into().unwrap_or(u32::MAX) }
        };
        report.iter().map(settle).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SIZE: Size = Size { rate: 1000.0, capacity: 300_000.0 };
    const MS: u64 = 1_000_000;

    /// What each node gets in ten seconds, if it wants so many tokens a second. The leader answers
    /// until `leader_ends_ms`.
    fn served<const N: usize>(wanted: [u64; N], leader_ends_ms: u64) -> [f64; N] {
        let (mut pools, mut served) = (Pools::default(), [0.0; N]);
        let mut nodes = wanted.map(|_| Shares::default());
        for ms in 0..10_000 {
            for (at, shares) in nodes.iter_mut().enumerate() {
                for _ in ms * wanted[at] / 1000..(ms + 1) * wanted[at] / 1000 {
                    let share = shares.open("a".into(), SIZE, 1.0, ms * MS);
                    if share.level() > 0.0 {
                        share.take(1.0);
                        served[at] += 1.0;
                    }
                }
                if ms % 100 == 7 * at as u64 && ms < leader_ends_ms {
                    let report = shares.report(ms * MS);
                    let states = pools.settle(NodeId(at as u64), &report, ms * MS);
                    shares.adopt(&report, &states, ms * MS);
                }
            }
        }
        served
    }

    #[test]
    fn nodes_together_get_the_rate_however_the_load_is_spread() {
        for (wanted, leader_ends_ms) in [
            ([9000, 0, 0], u64::MAX),
            ([9000, 20, 20], u64::MAX),
            ([9000, 9000, 9000], u64::MAX),
            ([9000, 9000, 9000], 2000),
        ] {
            let served = served(wanted, leader_ends_ms);
            let total: f64 = served.iter().sum();
            assert!((9700.0..10_300.0).contains(&total), "{wanted:?}: {served:?}");
            for (wanted, served) in wanted.into_iter().zip(served) {
                assert!(served >= (8.0 * wanted as f64).min(2500.0), "{wanted}: {served}");
            }
        }
    }

    #[test]
    fn a_bucket_saves_unused_tokens_up_to_its_capacity() {
        let mut shares = Shares::default();
        let mut level = |seconds| shares.open("a".into(), SIZE, 0.0, seconds * SECOND_NS).level();
        assert_eq!([level(0), level(100), level(1000)], [0.0, 100_000.0, 300_000.0]);
    }
}
