//! Decides which shards a worker takes. The functions here are pure.
//!
//! Each lease has a counter that grows with every renewal. A lease has expired if its counter has
//! not changed for the duration of a lease by the observer's own clock. So no clocks of different
//! machines are compared.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

/// The lease of a shard, as stored in its item.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Lease {
    pub(super) shard_id: String,
    /// The worker that has the lease, if any.
    pub(super) owner: Option<String>,
    /// Grows with each renewal and each change of the owner.
    pub(super) count: u64,
    /// The worker that requests the lease.
    pub(super) wanted_by: Option<String>,
    /// The sequence number of the first unprocessed change. `None` means the oldest available
    /// change.
    pub(super) next: Option<String>,
    /// Whether the shard was processed to its end.
    pub(super) is_over: bool,
}

/// A change to a lease.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Take a lease that has no owner or has expired.
    Take(Lease),
    /// Ask the owner of a lease to hand it over.
    Request(Lease),
}

/// Observes the leases of other workers, to detect expired ones.
#[derive(Debug, Default)]
pub(super) struct LeaseObserver {
    /// By shard id: the latest value of the lease's counter, and when this worker first saw that
    /// value.
    seen: BTreeMap<String, (u64, Instant)>,
}

impl LeaseObserver {
    /// Decides which leases the worker named `own` takes or requests, so that the shards are spread
    /// evenly.
    pub(super) fn steps(
        &mut self,
        own: &str,
        leases: &[Lease],
        now: Instant,
        lease_duration: Duration,
    ) -> Vec<Step> {
        let open: Vec<&Lease> = leases.iter().filter(|lease| !lease.is_over).collect();
        let mut free = Vec::new();
        let mut owned: BTreeMap<&str, Vec<&Lease>> = BTreeMap::from([(own, Vec::new())]);
        for lease in open {
            let (count, since) =
                *self.seen.entry(lease.shard_id.clone()).or_insert((lease.count, now));
            if count != lease.count {
                self.seen.insert(lease.shard_id.clone(), (lease.count, now));
            }
            let is_expired = count == lease.count && now.duration_since(since) >= lease_duration;
            match lease.owner.as_deref() {
                Some(owner) if owner == own || !is_expired => {
                    owned.entry(owner).or_default().push(lease);
                }
                _ => free.push(lease),
            }
        }
        let all = free.len() + owned.values().map(Vec::len).sum::<usize>();
        // Round the share up, so that no shard is left over if the shards do not divide evenly
        // among the workers.
        let share = all.div_ceil(owned.len());
        let owned_count = owned[own].len();
        let mut steps: Vec<Step> = free
            .into_iter()
            .take(share - owned_count.min(share))
            .cloned()
            .map(Step::Take)
            .collect();
        // Take a shard from a worker only if it has at least two more than this one.
        let most_loaded = owned.values().max_by_key(|leases| leases.len());
        let waits = |lease: &Lease| !lease.is_over && lease.wanted_by.as_deref() == Some(own);
        let is_waiting = leases.iter().any(waits);
        if let Some(most_loaded) = most_loaded.filter(|_| steps.is_empty() && !is_waiting) {
            let more = most_loaded.len().saturating_sub(owned_count) / 2;
            let free = most_loaded.iter().filter(|lease| lease.wanted_by.is_none());
            steps.extend(free.take(more).map(|lease| Step::Request((*lease).clone())));
        }
        steps
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEASE_DURATION: Duration = Duration::from_secs(10);

    fn lease(shard: u32, owner: &str, count: u64) -> Lease {
        let owner = (!owner.is_empty()).then(|| owner.to_owned());
        Lease { shard_id: shard.to_string(), owner, count, ..Lease::default() }
    }

    fn taken(steps: &[Step]) -> Vec<&str> {
        let take = |step: &'_ Step| matches!(step, Step::Take(_));
        assert!(steps.iter().all(take), "{steps:?}");
        steps
            .iter()
            .map(|step| match step {
                Step::Take(lease) | Step::Request(lease) => lease.shard_id.as_str(),
            })
            .collect()
    }

    #[test]
    fn the_first_worker_takes_all_shards_and_the_second_requests_its_share() {
        let now = Instant::now();
        let free: Vec<Lease> = (0..4).map(|shard| lease(shard, "", 0)).collect();
        let steps = LeaseObserver::default().steps("a", &free, now, LEASE_DURATION);
        assert_eq!(taken(&steps), ["0", "1", "2", "3"]);
        let mut leases: Vec<Lease> = (0..4).map(|shard| lease(shard, "a", 1)).collect();
        let steps = LeaseObserver::default().steps("b", &leases, now, LEASE_DURATION);
        assert_eq!(steps, [0, 1].map(|shard| Step::Request(leases[shard].clone())));
        // The worker does not request another lease while one request is pending.
        leases[0] = lease(0, "b", 2);
        leases[1].wanted_by = Some("b".into());
        assert_eq!(LeaseObserver::default().steps("b", &leases, now, LEASE_DURATION), []);
        leases[1] = lease(1, "b", 3);
        assert_eq!(LeaseObserver::default().steps("b", &leases, now, LEASE_DURATION), []);
        assert_eq!(LeaseObserver::default().steps("a", &leases, now, LEASE_DURATION), []);
    }

    #[test]
    fn a_silent_worker_loses_its_shards() {
        let now = Instant::now();
        let mut observer = LeaseObserver::default();
        let mut leases = vec![lease(0, "a", 5), lease(1, "a", 5), lease(2, "b", 1)];
        assert_eq!(observer.steps("b", &leases, now, LEASE_DURATION), []);
        leases[0].count = 6;
        assert_eq!(observer.steps("b", &leases, now + LEASE_DURATION / 2, LEASE_DURATION), []);
        let steps = observer.steps("b", &leases, now + LEASE_DURATION, LEASE_DURATION);
        assert_eq!(taken(&steps), ["1"]);
        let steps = observer.steps("b", &leases, now + 2 * LEASE_DURATION, LEASE_DURATION);
        assert_eq!(taken(&steps), ["0", "1"]);
        // A worker does not take its own leases again, even if it has not renewed them for a long
        // time.
        assert_eq!(observer.steps("a", &leases[..2], now + 9 * LEASE_DURATION, LEASE_DURATION), []);
    }

    #[test]
    fn a_finished_shard_is_not_taken() {
        let over = Lease { is_over: true, ..lease(0, "", 3) };
        assert_eq!(
            LeaseObserver::default().steps("a", &[over], Instant::now(), LEASE_DURATION),
            []
        );
    }
}
