//! Distinguishes a short election, for which a read may wait, from a lost quorum.

use std::collections::BTreeMap;

use stator_consensus::GroupId;
use stator_model::sync::Mutex;

/// How long reads wait for one election.
const ELECTION_NS: u64 = 500_000_000;
/// An election is forgotten after this time without a read.
const FORGET_NS: u64 = 60_000_000_000;

/// The local replicas that reads have found without a leader.
#[derive(Default)]
pub(super) struct Elections(Mutex<BTreeMap<GroupId, Election>>);

struct Election {
    /// Each leader commits an entry, so another index means another election.
    applied: u64,
    first_ns: u64,
    last_ns: u64,
}

impl Elections {
    /// Until when reads wait for the leader of a replica that has none.
    pub(super) fn deadline(&self, group: GroupId, applied: u64, now_ns: u64) -> u64 {
        let mut all = self.0.lock();
        let is_recent = |it: &Election| now_ns < it.last_ns + FORGET_NS;
        if let Some(known) = all.get_mut(&group).filter(|it| it.applied == applied && is_recent(it))
        {
            known.last_ns = now_ns;
            return known.first_ns + ELECTION_NS;
        }
        all.retain(|_, it| is_recent(it));
        all.insert(group, Election { applied, first_ns: now_ns, last_ns: now_ns });
        now_ns + ELECTION_NS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_wait_only_once_for_a_lost_quorum() {
        let elections = Elections::default();
        let wait = |applied, now_ns| {
            elections.deadline(GroupId(1), applied, now_ns).saturating_sub(now_ns)
        };
        assert_eq!(wait(7, 100), ELECTION_NS);
        assert_eq!(wait(7, 300), ELECTION_NS - 200);
        assert_eq!(wait(7, 2 * ELECTION_NS), 0);
        assert_eq!(wait(8, 3 * ELECTION_NS), ELECTION_NS, "it has had a leader meanwhile");
        assert_eq!(wait(8, 3 * ELECTION_NS + FORGET_NS), ELECTION_NS);
    }
}
