//! Sends a request to the node that leads its partition.
//!
//! A paused node accepts requests and does not answer. A read times out early and is retried on
//! another node. A write cannot be retried, because the paused node may apply it later: the client
//! gets an uncertain error once another node leads. So a write is sent only to a known leader. If
//! none is known, this node first asks the other replicas. If they all time out, it reports that
//! nothing was written.
//!
//! A node that cannot reach the leader relays the request through a third node. It does so only if
//! the request has certainly not been sent, so that no write is applied twice. If no other node
//! is reachable, the leader is tried directly.

use std::convert::Infallible;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use stator_catalog::records::PartitionRecord;
use stator_consensus::{GroupId, Member, NodeId};
use stator_model::error::Applied;
use stator_model::{Answer, Error, ErrorKind, Request};
use stator_proto::operation::{Effect, decode_answer, encode_request};
use stator_proto::peer::v1 as wire;
use stator_server_base::planted::{PlantedBug, planted};
use stator_storage::partition::split::Split;
use tokio::time::Instant;

use super::attempts::Candidate;
use super::bundles;
use super::deadline::deadline_ms;
use super::leader_reads::forgive_leader;
use crate::context::{CallContext, REQUEST_TIME_MAX};
use crate::peers::{CallFailure, Peers};
use crate::routing::{Attempt, Router};

/// How long another node may take to answer a GetItem before the next one is tried.
const GET_TIMEOUT: Duration = Duration::from_secs(1);
/// How long the replicas may take to report their leader before a write is refused.
const LEADER_TIMEOUT: Duration = Duration::from_secs(1);
/// The timeout of a forwarded read is its remaining time divided by this, which leaves time to try
/// other nodes.
const READ_PARTS: u32 = 3;
/// How often to check for a new leader while a forwarded write waits for its answer.
const POLL_INTERVAL: Duration = Duration::from_millis(25);
/// The same on a node that must ask the partition's replicas.
const ASK_INTERVAL: Duration = Duration::from_millis(500);
/// How long a forwarded write still waits for the old leader's answer after the leader has changed.
const LATE_ANSWER: Duration = Duration::from_millis(250);

/// What a node can send to the leader of a partition.
pub(crate) trait Forwarded: Send {
    type Answer: Send;

    fn effect(&self) -> Effect;

    /// The table whose capacity the other node reports.
    fn metered_table(&self) -> Option<&str> {
        None
    }

    fn encode(self) -> Result<(wire::Operation, Bytes), Error>;

    fn decode(operation: wire::Operation, bytes: Bytes) -> Result<Self::Answer, Error>;
}

impl Forwarded for Request {
    type Answer = Answer;

    fn effect(&self) -> Effect {
        Effect::of(self)
    }

    fn metered_table(&self) -> Option<&str> {
        Some(self.table_name())
    }

    fn encode(self) -> Result<(wire::Operation, Bytes), Error> {
        encode_request(self)
    }

    fn decode(operation: wire::Operation, bytes: Bytes) -> Result<Answer, Error> {
        decode_answer(operation, bytes)
    }
}

/// Whether the sender's term may confirm the leader. The request must only have to show the writes
/// from before it was sent.
const fn takes_vote(operation: wire::Operation) -> bool {
    use wire::Operation::{BatchGetItem, ConfirmIndex, GetItem, Query, Scan};
    matches!(operation, GetItem | BatchGetItem | Query | Scan | ConfirmIndex)
}

impl Router {
    /// The term of this node's replica of a group, which is its vote for a strong read (R5). A node
    /// that may have forgotten its votes has none (R34).
    pub fn own_term(&self, group: GroupId) -> wire::ReplicaTerm {
        let is_serving = self.peers.as_ref().is_some_and(|peers| peers.runs.is_serving());
        let Some(replica) = self.replicas.get(group).filter(|_| is_serving) else {
            return wire::ReplicaTerm::default();
        };
        wire::ReplicaTerm { replica_id: replica.spec.replica, term: replica.view.current_term() }
    }

    /// Sends a request to another node that may lead its partition. With `leader_time`, it is an
    /// eventually consistent read that only the leader may serve, within that time.
    ///
    /// The future is large. It is boxed here, so that requests served on this node do not pay for
    /// it.
    #[inline(never)]
    pub(super) fn forward<'a, Q: Forwarded + 'a>(
        &'a self,
        to: Candidate,
        partition: &'a PartitionRecord,
        request: Q,
        leader_time: Option<Duration>,
        cx: &'a CallContext,
    ) -> BoxFuture<'a, Attempt<Q::Answer>> {
        let forwarded = self.forward_once(to, partition, request, leader_time, cx);
        Box::pin(
            forwarded.map(move |it| if leader_time.is_some() { forgive_leader(it) } else { it }),
        )
    }

    async fn forward_once<Q: Forwarded>(
        &self,
        to: Candidate,
        partition: &PartitionRecord,
        request: Q,
        leader_time: Option<Duration>,
        cx: &CallContext,
    ) -> Attempt<Q::Answer> {
        let Some(peers) = &self.peers else { return Attempt::NotHere(None) };
        let effect = request.effect();
        let to = if to.is_guess && effect == Effect::Write {
            match Box::pin(self.find_leader(peers, partition, cx)).await {
                Ok(leader) => leader,
                Err(attempt) => return attempt.then(|never| match never {}),
            }
        } else {
            to.node
        };
        let sent_ns = self.clock.monotonic_ns();
        let mut left = cx.left(sent_ns);
        if effect == Effect::Read {
            // Use only part of the remaining time, so that the read can be retried on a new leader
            // if this target is paused.
            let part = (left / READ_PARTS).min(leader_time.unwrap_or(Duration::MAX));
            left = part.max(self.read_allowance()).min(left);
        }
        let table_name = request.metered_table().filter(|_| cx.is_metered()).map(str::to_owned);
        let (operation, bytes) = match request.encode() {
            Ok(encoded) => encoded,
            Err(error) => return Attempt::Done(Err(error)),
        };
        if operation == wire::Operation::GetItem {
            left = left.min(GET_TIMEOUT);
        }
        if left.is_zero() {
            let what = "The request timed out";
            return Attempt::Done(Err(Error::new(ErrorKind::DeadlineExceeded, what)));
        }
        let name = || self.replicas.name_of(partition.group);
        let span = cx.trace.as_ref().map(|trace| Box::new(trace.forward(to.0, name())));
        let message = wire::ForwardRequest {
            operation: operation.into(),
            request: bytes,
            request_id: cx.request_id.to_string(),
            deadline_ms: deadline_ms(left),
            target: Some(wire::PartitionTarget {
                group: partition.group.0,
                generation: partition.generation,
            }),
            page_bytes_max: cx.page_room(),
            leader_node_id: 0,
            returns_usage: table_name.is_some(),
            trace_parent: span.as_ref().map(|span| span.as_parent()).unwrap_or_default(),
            needs_leader: leader_time.is_some(),
            allows_stale: cx.allows_stale,
            sender_term: takes_vote(operation).then(|| self.own_term(partition.group)),
            call: cx.call.map(|call| call.encode().to_vec().into()).unwrap_or_default(),
        };
        let sent = self.send_to_leader(peers, to, message, left);
        let answer = match effect {
            Effect::Read => sent.await,
            Effect::Write => tokio::select! {
                biased;
                answer = sent => answer,
                () = self.leader_replaced(to, partition, cx) => {
                    self.state.leaders.set(partition.group, None);
                    if planted(PlantedBug::WriteOfReplacedLeaderSentAgain) {
                        return Attempt::NotHere(None);
                    }
                    let what = "The partition's leader did not answer and was replaced: the request may have been applied";
                    return Attempt::Done(Err(Error::uncertain(what)));
                }
            },
        };
        match answer {
            Err(CallFailure::NotSent(why)) => {
                tracing::debug!(node = to.0, why, "cannot forward a request to another node");
                Attempt::NotHere(None)
            }
            Err(CallFailure::Lost(failed)) => match effect {
                Effect::Read => Attempt::NoAnswer(to),
                Effect::Write => {
                    self.state.leaders.set(partition.group, None);
                    if planted(PlantedBug::LostWriteSentAgain) {
                        return Attempt::NotHere(None);
                    }
                    Attempt::Done(Err(failed.error))
                }
            },
            Ok(mut response) => {
                use wire::forward_response::Result::{Answer, Error};
                if let Some(progress) = &response.progress {
                    self.confirm_writes(partition.group, sent_ns, progress);
                }
                if let Some(table_name) = table_name
                    && matches!(&response.result, Some(Answer(_) | Error(_)))
                    && let Some(usage) = response.usage.take()
                {
                    cx.add_usage_of_node(&table_name, usage);
                }
                self.read_response(to, partition, operation, response, cx)
                    .then(|bytes| Q::decode(operation, bytes))
            }
        }
    }

    /// Sends a request to a partition's leader, or through another node if this one cannot reach
    /// the leader.
    async fn send_to_leader(
        &self,
        peers: &Peers,
        leader: NodeId,
        message: wire::ForwardRequest,
        left: Duration,
    ) -> Result<wire::ForwardResponse, CallFailure> {
        let deadline = Instant::now() + left;
        let why = if self.is_unreachable(leader) {
            self.metrics.forwarded();
            format!("node {leader} does not answer")
        } else {
            let sent = if let Some(bundled) = bundles::add(leader, &message, left) {
                bundled.await
            } else {
                self.metrics.forwarded();
                peers.forward(leader, &message, left).await
            };
            match sent {
                Err(CallFailure::NotSent(why)) => why,
                sent => return sent,
            }
        };
        Box::pin(self.send_by_relay(peers, leader, message, deadline, why)).await
    }

    /// Sends a request through another node. `why` says why it was not sent to the leader.
    async fn send_by_relay(
        &self,
        peers: &Peers,
        leader: NodeId,
        message: wire::ForwardRequest,
        deadline: Instant,
        why: String,
    ) -> Result<wire::ForwardResponse, CallFailure> {
        let others = peers.nodes().into_iter();
        let others = others.filter(|node| *node != leader && !self.is_unreachable(*node));
        let others: Vec<NodeId> = others.collect();
        // Rotate the relay node between requests, because some nodes may not reach the leader
        // either.
        let turn = self.state.next_relay.fetch_add(1, Ordering::Relaxed) % others.len().max(1);
        let left = deadline.saturating_duration_since(Instant::now());
        if left.is_zero() {
            return Err(CallFailure::NotSent(why));
        }
        let message = wire::ForwardRequest { deadline_ms: deadline_ms(left), ..message };
        if let Some(relay) = others.get(turn) {
            let message = wire::ForwardRequest { leader_node_id: leader.0, ..message };
            peers.forward(*relay, &message, left).await
        } else if self.is_unreachable(leader) {
            // The link to the silent leader may be broken in one direction only, for example after
            // this node's address changed.
            peers.forward(leader, &message, left).await
        } else {
            Err(CallFailure::NotSent(why))
        }
    }

    /// Relays a request to the leader named in `message`, for a node that cannot reach that leader.
    /// `None` if the leader did not answer and the request is safe to retry.
    ///
    /// # Errors
    /// The request is a write that may have been applied.
    pub async fn relay(
        &self,
        message: wire::ForwardRequest,
    ) -> Result<Option<wire::ForwardResponse>, Error> {
        let Some(peers) = &self.peers else { return Ok(None) };
        let leader = NodeId(message.leader_node_id);
        let left = Duration::from_millis(message.deadline_ms.into()).min(REQUEST_TIME_MAX);
        let effect = Effect::of_operation(message.operation());
        let deadline_ms = deadline_ms(left);
        let message = wire::ForwardRequest { leader_node_id: 0, deadline_ms, ..message };
        match peers.forward(leader, &message, left).await {
            Ok(response) => Ok(Some(response)),
            Err(CallFailure::Lost(failed)) if effect == Effect::Write => Err(failed.error),
            Err(_) => Ok(None),
        }
    }

    /// Asks the other replicas which of them leads a partition.
    ///
    /// # Errors
    /// No replica answered as the leader. The error is the `Attempt` for the caller to return;
    /// nothing was written.
    async fn find_leader(
        &self,
        peers: &Peers,
        partition: &PartitionRecord,
        cx: &CallContext,
    ) -> Result<NodeId, Attempt<Infallible>> {
        let timeout = LEADER_TIMEOUT.min(cx.left(self.clock.monotonic_ns()) / 2);
        let others = partition.members.iter().map(|member| member.node);
        let others = others.filter(|node| *node != self.own);
        let calls = others.map(|node| async move {
            let request = wire::ReplicaStatusRequest { groups: vec![partition.group.0] };
            (node, peers.replica_status(node, request, timeout).await)
        });
        let mut calls: FuturesUnordered<_> = calls.collect();
        let begun = Instant::now();
        let mut has_answer = false;
        while let Some((node, answer)) = calls.next().await {
            match answer.as_ref().map(|answer| &answer.groups[..]) {
                Ok([own]) if own.role() == wire::ReplicaRole::Leader => return Ok(node),
                // A follower answered. Keep waiting for the leader's own answer, unless the
                // follower names a leader that this node cannot reach.
                Ok([own]) => match self.unreachable_leader(partition, own) {
                    Some(leader) => return Err(Attempt::NotHere(Some(leader))),
                    None => has_answer = true,
                },
                Ok(_) => has_answer = true,
                Err(_) => {}
            }
        }
        // Retry if a replica answered or the calls failed fast: nodes that are down may restart
        // soon. If the calls timed out, this node is probably cut off, so fail the request.
        if has_answer || begun.elapsed() < timeout {
            return Err(Attempt::NotHere(None));
        }
        let what =
            "This node cannot reach the other replicas of the partition; nothing was written";
        Err(Attempt::Done(Err(Error::new(ErrorKind::Unavailable, what).with_applied(Applied::No))))
    }

    /// The leader that another replica names, if this node cannot reach it. The request can then be
    /// sent through another node.
    fn unreachable_leader(
        &self,
        partition: &PartitionRecord,
        status: &wire::GroupStatus,
    ) -> Option<NodeId> {
        let is_leader = |it: &&Member| Some(it.replica.0) == status.leader_replica_id;
        let leader = partition.members.iter().find(is_leader)?.node;
        (leader != self.own && self.is_unreachable(leader)).then_some(leader)
    }

    /// Resolves a moment after another node has replaced the leader of a group.
    async fn leader_replaced(&self, leader: NodeId, partition: &PartitionRecord, cx: &CallContext) {
        // Remember the leader that the local replica knows now. It may be a predecessor of
        // `leader`, and must not count as its replacement.
        let former = self.replicas.get(partition.group).and_then(|replica| replica.view.leader());
        let mut replaced_at = None;
        while let Some(now) = self.replicas.get(partition.group).map(|it| it.view.leader()) {
            let is_replaced = now.is_some_and(|now| now != leader) && now != former;
            replaced_at = is_replaced.then(|| replaced_at.unwrap_or_else(Instant::now));
            if replaced_at.is_some_and(|at| at.elapsed() >= LATE_ANSWER) {
                return;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        // A node without a replica must ask. It does so only while the leader is silent.
        loop {
            tokio::time::sleep(ASK_INTERVAL).await;
            let Some(peers) = self.peers.as_ref().filter(|_| self.is_unreachable(leader)) else {
                continue;
            };
            let found = Box::pin(self.find_leader(peers, partition, cx)).await;
            if found.is_ok_and(|now| now != leader) {
                break;
            }
        }
        tokio::time::sleep(LATE_ANSWER).await;
    }

    pub fn read_response(
        &self,
        from: NodeId,
        partition: &PartitionRecord,
        operation: wire::Operation,
        response: wire::ForwardResponse,
        cx: &CallContext,
    ) -> Attempt<Bytes> {
        use wire::forward_response::Result as Received;
        cx.took_of_page(response.scanned_bytes);
        match response.result {
            Some(Received::Answer(bytes)) => {
                self.state.leaders.set(partition.group, Some(from));
                cx.forwarded_to(from);
                Attempt::Done(Ok(bytes))
            }
            Some(Received::Error(detail)) => {
                let error = stator_proto::error::from_detail(&detail);
                // The node had only a part of the time, and its disk may be slow.
                if operation == wire::Operation::GetItem
                    && error.kind() == ErrorKind::DeadlineExceeded
                {
                    return Attempt::NoAnswer(from);
                }
                Attempt::Done(Err(error))
            }
            Some(Received::NotHere(not_here)) if not_here.stale_route => Attempt::StaleRoute,
            Some(Received::NotHere(not_here)) => {
                if let Some(split) = Split::decode(&response.split) {
                    self.learn(&split);
                }
                Attempt::NotHere(not_here.leader_node_id.map(NodeId))
            }
            None => {
                let what = "the other node sent neither an answer nor an error";
                Attempt::Done(Err(Error::internal(what).with_applied(Applied::Unknown)))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_node_has_an_earlier_deadline() {
        assert_eq!(deadline_ms(Duration::from_secs(5)), 4980);
        assert_eq!(deadline_ms(Duration::from_millis(100)), 90);
        assert_eq!(deadline_ms(Duration::ZERO), 0);
    }
}
