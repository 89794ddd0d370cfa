//! Confirms a leader for a strong read by the terms of the other voters, without a clock and
//! without the host (R5). `docs/decisions/037-strong-reads-need-no-clock.md` says why it is safe.
//!
//! A forwarded read brings the term of the sender's replica. For the remaining votes, the leader
//! asks the nearest voters. If that fails, the read falls back on the host's read index.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use stator_consensus::{Configuration, GroupId, Member, NodeId};
use stator_model::{Error, Result};
use stator_proto::peer::v1::forward_response::Result as Received;
use stator_proto::peer::v1::{ForwardRequest, Operation, ReplicaTerm, TermsRequest, TermsResponse};
use stator_replicas::Replica;
use stator_server_base::config::ReadMode;
use stator_server_base::formats::WITH_TERM_CHECKS;
use stator_server_base::planted::{PlantedBug, planted};
use tokio::sync::oneshot;

use crate::context::CallContext;
use crate::peers::Peers;
use crate::serve::Service;

/// How long a near node may take to report its terms.
const TIMEOUT: Duration = Duration::from_millis(100);

impl Service {
    /// Returns the term in which `replica` serves, if a quorum has been in that term after the
    /// client sent the read.
    pub(super) async fn confirm_term(&self, replica: &Replica, cx: &CallContext) -> Option<u64> {
        // Only the host's read index makes an idle leader renew its lease.
        if self.config.reads == ReadMode::Lease {
            return None;
        }
        let term = replica.view.served_term()?;
        let mut tally = Tally::new(replica.configuration(), replica.spec.replica, term);
        if let Some(target) = cx.target.filter(|it| it.group == replica.spec.group) {
            tally.count(target.sender);
        }
        if !tally.has_quorum() {
            let began_ns = self.clock.monotonic_ns();
            // Such a read is eventually consistent, so it may rely on the clock (R90).
            if cx.needs_leader() && !tally.is_deposed && replica.view.has_eventual_lease(began_ns) {
                return Some(term);
            }
            Box::pin(self.ask_voters(replica.spec.group, &mut tally, cx)).await?;
            if let Some(trace) = &cx.trace {
                trace.stage("leader check", began_ns, self.clock.monotonic_ns());
            }
        }
        self.metrics.read_index();
        Some(term)
    }

    /// Asks as few voters as possible, until `tally` has a quorum. `None` if it gets none.
    async fn ask_voters(&self, group: GroupId, tally: &mut Tally, cx: &CallContext) -> Option<()> {
        let peers = self.router.peers.as_ref()?;
        if self.catalog.written_format() < WITH_TERM_CHECKS {
            return None;
        }
        let now_ns = self.clock.monotonic_ns();
        let is_live = |node: NodeId| {
            !self.term_rounds.has_just_failed(node)
                && !self.router.liveness.is_unreachable(node, now_ns)
        };
        let mut untried = tally.missing();
        untried.retain(|it| is_live(it.node));
        // All groups prefer the same nodes, so that their reads share calls.
        untried.sort_by_key(|it| (peers.round_trip(it.node), it.node));
        let timeout = TIMEOUT + 2 * peers.round_trip_allowance();
        while !tally.has_quorum() {
            // A near node may first answer the call in flight. A distant one needs one round trip.
            if cx.left(self.clock.monotonic_ns()) < 2 * TIMEOUT + peers.round_trip_allowance() {
                return None;
            }
            let needed = tally.needed_of(&untried)?;
            let ask = |voter: Member| (voter, self.ask_term(peers, voter.node, group, timeout));
            let answers: Vec<_> = untried.drain(..needed).map(ask).collect();
            for (voter, answer) in answers {
                let answer = answer.await.unwrap_or_default();
                if planted(PlantedBug::AskedVoterConfirmsRead) {
                    tally.confirmed.push(voter.replica.0);
                } else {
                    tally.count(answer);
                }
            }
        }
        Some(())
    }

    fn ask_term(
        &self,
        peers: &Arc<Peers>,
        node: NodeId,
        group: GroupId,
        timeout: Duration,
    ) -> oneshot::Receiver<ReplicaTerm> {
        let is_shared = peers.round_trip_allowance().is_zero();
        let (answer, runner) = self.term_rounds.join(node, group.0, is_shared);
        if let Some(runner) = runner {
            let peers = peers.clone();
            let call = move |groups: Vec<u64>| fetch_terms(peers.clone(), node, groups, timeout);
            self.executor.spawn(Box::pin(runner.run(call)));
        }
        answer
    }

    /// Answers the encoded `TermsRequest` of another node.
    ///
    /// # Errors
    /// The request is invalid.
    pub fn report_terms(&self, request: Bytes) -> Result<Bytes> {
        let invalid =
            |error| Error::validation(format!("The request is not valid protobuf: {error}"));
        let groups = TermsRequest::decode(request).map_err(invalid)?.groups;
        let terms = groups.into_iter().map(|it| self.router.own_term(GroupId(it))).collect();
        Ok(TermsResponse { terms }.encode_to_vec().into())
    }
}

async fn fetch_terms(
    peers: Arc<Peers>,
    node: NodeId,
    groups: Vec<u64>,
    timeout: Duration,
) -> Option<Vec<ReplicaTerm>> {
    let (operation, request) = (Operation::Terms.into(), TermsRequest { groups }.encode_to_vec());
    let message = ForwardRequest { operation, request: request.into(), ..Default::default() };
    match peers.forward(node, &message, timeout).await.ok()?.result? {
        Received::Answer(bytes) => Some(TermsResponse::decode(bytes).ok()?.terms),
        Received::Error(_) | Received::NotHere(_) => None,
    }
}

/// The votes for one read.
struct Tally {
    members: Arc<Configuration>,
    term: u64,
    /// The replicas that were in `term`, including the leader.
    confirmed: Vec<u64>,
    /// Whether a replica was in a later term, so that asking others is a waste of time.
    is_deposed: bool,
}

impl Tally {
    fn new(members: Arc<Configuration>, leader: u64, term: u64) -> Self {
        let mut confirmed = Vec::with_capacity(members.members.len());
        confirmed.push(leader);
        Self { members, term, confirmed, is_deposed: false }
    }

    /// An earlier term does not count: the replica may not run, or may have lost its votes.
    fn count(&mut self, vote: ReplicaTerm) {
        self.is_deposed |= vote.term > self.term;
        if vote.term == self.term {
            self.confirmed.push(vote.replica_id);
        }
    }

    fn has_confirmed(&self, voter: Member) -> bool {
        self.confirmed.contains(&voter.replica.0)
    }

    fn has_quorum(&self) -> bool {
        self.needed_of(&[]).is_some()
    }

    /// The voters that have not confirmed the term.
    fn missing(&self) -> Vec<Member> {
        self.members.voters().filter(|it| !self.has_confirmed(*it)).collect()
    }

    /// How many of the first `candidates` complete a quorum. `None` if the read cannot get one.
    fn needed_of(&self, candidates: &[Member]) -> Option<usize> {
        let suffices = |count: &usize| {
            let asked = &candidates[..*count];
            self.members.has_quorum(|it| self.has_confirmed(it) || asked.contains(&it))
        };
        (0..=candidates.len()).find(suffices).filter(|_| !self.is_deposed)
    }
}

#[cfg(test)]
mod tests {
    use stator_consensus::Role::{Incoming, Learner, Outgoing, Retired, Voter};
    use stator_consensus::{ReplicaId, Role};

    use super::*;

    /// The tally of replica 1, which leads term 5, after `votes` of replica and term.
    fn tally(roles: &[Role], votes: &[(u64, u64)]) -> Tally {
        let members = (1..).map(|id| Member { replica: ReplicaId(id), node: NodeId(id) });
        let members = members.zip(roles.iter().copied()).collect();
        let mut tally = Tally::new(Arc::new(Configuration { index: 9, members }), 1, 5);
        for &(replica_id, term) in votes {
            tally.count(ReplicaTerm { replica_id, term });
        }
        tally
    }

    #[test]
    fn only_voters_in_the_term_of_the_leader_confirm_it() {
        let roles = [Voter, Voter, Voter, Learner, Retired];
        assert!(tally(&roles, &[(2, 5)]).has_quorum());
        for vote in [(2, 6), (2, 4), (2, 0), (1, 5), (4, 5), (5, 5), (9, 5)] {
            assert!(!tally(&roles, &[vote]).has_quorum(), "{vote:?}");
        }
        assert!(!tally(&[Voter; 5], &[(2, 5), (2, 5)]).has_quorum(), "a vote counts once");
    }

    #[test]
    fn a_joint_configuration_needs_both_majorities() {
        let roles = [Voter, Voter, Outgoing, Incoming];
        assert!(!tally(&roles, &[(3, 5)]).has_quorum() && !tally(&roles, &[(4, 5)]).has_quorum());
        assert!(tally(&roles, &[(3, 5), (4, 5)]).has_quorum());
        assert!(tally(&roles, &[(2, 5)]).has_quorum());
    }

    #[test]
    fn no_more_voters_are_asked_than_a_quorum_needs() {
        let needed = |tally: Tally| tally.needed_of(&tally.missing());
        assert_eq!(needed(tally(&[Voter; 3], &[])), Some(1));
        assert_eq!(needed(tally(&[Voter; 5], &[])), Some(2));
        assert_eq!(needed(tally(&[Voter; 5], &[(4, 5)])), Some(1));
        assert_eq!(needed(tally(&[Voter; 5], &[(4, 6)])), None);
    }
}
