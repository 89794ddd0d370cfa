//! Serves or relays the requests that other nodes forward to this one, by gRPC or on a lane.

use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use futures::FutureExt as _;
use prost::Message as _;
use stator_consensus::{GroupId, NodeId};
use stator_machine::socket::Socket;
use stator_model::api::ReturnConsumedCapacity;
use stator_model::call::CallAttempt;
use stator_model::error::Retry;
use stator_model::{Error, ErrorKind};
use stator_proto::error::to_detail;
use stator_proto::lane::{Call, FORWARD_HELLO, FORWARDS_MAX, put_forward_reply};
use stator_proto::operation::{Effect, decode_request, encode_answer};
use stator_proto::peer::v1 as wire;
use stator_proto::peer::v1::forward_response::Result as Answered;
use stator_server_data::context::{CallContext, Caller, Target};
use stator_server_data::peers::Peers;
use stator_server_data::peers::tickets::Stream;
use stator_server_data::routing::leader_progress;
use stator_server_entry::Entry;

use super::PeerService;
use crate::listener::connections::ConnectionState;
use crate::listener::lane::{self, LaneService};
use crate::listener::messages::read_ticket;

impl PeerService {
    /// Serves a lane, which must start with the ticket of a stream that this node has accepted.
    pub(in crate::listener) async fn serve_lane(
        self,
        mut stream: Socket,
        conn: Arc<ConnectionState>,
    ) {
        let Some(peers) = self.node.peers.clone() else { return };
        let ticket = read_ticket(&self.node.state, &mut stream).await;
        let sender = ticket.and_then(|ticket| peers.tickets.find(ticket));
        if let Some(sender) = sender.filter(|_| conn.admit_as_peer()) {
            lane::serve(ForwardLane { service: self, peers, sender }, FORWARD_HELLO, stream, conn)
                .await;
        }
    }

    pub(super) async fn answer_forwarded(
        &self,
        from: NodeId,
        message: wire::ForwardRequest,
    ) -> wire::ForwardResponse {
        if ![0, self.node.id().0].contains(&message.leader_node_id) {
            return Box::pin(self.relay(from, message)).await;
        }
        match message.operation() {
            wire::Operation::ReadBundle | wire::Operation::WriteBundle => {
                self.answer_bundle(from, &message).boxed().await
            }
            wire::Operation::Terms => {
                response(match self.node.service.report_terms(message.request.clone()) {
                    Ok(terms) => Answered::Answer(terms),
                    Err(error) => Answered::Error(to_detail(&error, None)),
                })
            }
            _ => self.answer_here(from, &message).await,
        }
    }

    /// Answers a request for one partition.
    pub(super) async fn answer_here(
        &self,
        from: NodeId,
        message: &wire::ForwardRequest,
    ) -> wire::ForwardResponse {
        let request_id = self.node.request_ids.given_or_made(Some(&message.request_id));
        let timeout = Duration::from_millis(message.deadline_ms.into());
        let mut cx = self.entry.context(Caller::Node(from), request_id, Some(timeout));
        if !message.trace_parent.is_empty() {
            cx = self.entry.traced(cx, |_| Some(&message.trace_parent));
        }
        if message.operation() == wire::Operation::Scan {
            cx = cx.with_page_budget(message.page_bytes_max);
        }
        if message.returns_usage {
            cx = cx.with_capacity(ReturnConsumedCapacity::Indexes);
        }
        cx.call = CallAttempt::decode(&message.call);
        cx.allows_stale = message.allows_stale;
        let needs_leader = message.needs_leader;
        let sender = message.sender_term.unwrap_or_default();
        cx.target =
            message.target.map(|it| Target { group: GroupId(it.group), needs_leader, sender });
        let room = cx.page_room();
        let result = self.serve_here(message, &cx).await;
        let scanned_bytes = room.saturating_sub(cx.page_room());
        let asked = cx.target.filter(|_| needs_leader && matches!(result, Answered::Answer(_)));
        let replica = asked.and_then(|target| self.node.resources.replicas.get(target.group));
        let (progress, usage) = (replica.as_deref().and_then(leader_progress), cx.usage_to_wire());
        let refused = cx.target.filter(|_| matches!(result, Answered::NotHere(_)));
        let split = refused.and_then(|it| self.node.resources.replicas.get(it.group)?.split());
        let split = split.map(|split| split.encode()).unwrap_or_default();
        wire::ForwardResponse { scanned_bytes, usage, progress, split, ..response(result) }
    }

    /// Forwards a request for a node that cannot reach the leader.
    async fn relay(&self, from: NodeId, message: wire::ForwardRequest) -> wire::ForwardResponse {
        let relayed = async {
            let _permit = self.entry.admit_decoding(message.request.len())?;
            let timeout = Duration::from_millis(message.deadline_ms.into());
            let cx = self.entry.context(Caller::Node(from), "relay".into(), Some(timeout));
            let late = &self.entry.late_writes;
            if Effect::of_operation(message.operation()) == Effect::Write && late.is_late(&cx) {
                late.refuse(&cx).await;
                return Ok(None);
            }
            self.node.router.relay(message).await
        };
        match relayed.await {
            Ok(Some(response)) => wire::ForwardResponse { forwards: true, ..response },
            Ok(None) => response(Answered::NotHere(wire::NotHere::default())),
            Err(error) => response(Answered::Error(to_detail(&error, None))),
        }
    }

    async fn serve_here(&self, message: &wire::ForwardRequest, cx: &CallContext) -> Answered {
        let replica = message.target.and_then(|target| {
            let replica = self.node.resources.replicas.get(GroupId(target.group))?;
            (replica.spec.generation == target.generation).then_some(replica)
        });
        let Some(replica) = replica else {
            return Answered::NotHere(wire::NotHere { leader_node_id: None, stale_route: true });
        };
        let answer = async {
            if message.operation() == wire::Operation::Transaction {
                let (late, request) = (&self.entry.late_writes, message.request.clone());
                let if_late = late.is_late(cx).then(|| late.refuse(cx));
                let call = self.node.service.serve_forwarded_call(&replica, request, if_late, cx);
                return Box::pin(call).await;
            }
            if message.operation() == wire::Operation::ConfirmIndex {
                let (service, request) = (&self.node.service, message.request.clone());
                return service.index_confirmations.serve_forwarded(&replica, request, cx).await;
            }
            if message.operation() == wire::Operation::JoinTrigger {
                let (service, request) = (&self.node.service, message.request.clone());
                return Box::pin(service.serve_forwarded_join(&replica, request, cx)).await;
            }
            if message.operation() == wire::Operation::CloseTime {
                let close =
                    self.node.service.serve_forwarded_close(&replica, message.request.clone(), cx);
                return Box::pin(close).await;
            }
            let request = decode_request(message.operation(), message.request.clone())?;
            if !request.kind().is_forwarded() {
                let what = format!("{} cannot be forwarded", request.operation());
                return Err(Error::new(ErrorKind::UnknownOperation, what));
            }
            encode_answer(self.entry.answer(&request, message.request.len(), cx).await?)
        };
        match answer.await {
            Ok(answer) => Answered::Answer(answer),
            Err(error)
                if error.kind() == ErrorKind::Unavailable && error.retry() == Retry::Elsewhere =>
            {
                let leader = replica.view.leader().filter(|leader| *leader != self.node.id());
                Answered::NotHere(wire::NotHere {
                    leader_node_id: leader.map(|leader| leader.0),
                    stale_route: false,
                })
            }
            Err(error) => Answered::Error(to_detail(&error, None)),
        }
    }
}

pub(super) fn response(result: Answered) -> wire::ForwardResponse {
    wire::ForwardResponse { result: Some(result), forwards: true, ..Default::default() }
}

/// The lane on which one node forwards requests to this one.
struct ForwardLane {
    service: PeerService,
    peers: Arc<Peers>,
    sender: Arc<Stream>,
}

impl LaneService for ForwardLane {
    // Clients must not block nodes. The limits of frames and of connections bound the memory.
    const IS_OF_CLIENT: bool = false;
    const CALLS_MAX: usize = FORWARDS_MAX;
    type Answer = wire::ForwardResponse;

    fn entry(&self) -> &Entry {
        &self.service.entry
    }

    async fn answer(&self, call: Call) -> wire::ForwardResponse {
        // The sender may have been removed, or replaced by another data directory, since it
        // connected (R8).
        let (from, incarnation) = (self.sender.from, self.sender.incarnation);
        if self.peers.is_removed(from) || self.peers.incarnation(from) != Some(incarnation) {
            return response(Answered::NotHere(wire::NotHere::default()));
        }
        match wire::ForwardRequest::decode(call.request) {
            Ok(message) => self.service.answer_forwarded(from, message).await,
            Err(error) => {
                let error =
                    Error::validation(format!("The request is not valid protobuf: {error}"));
                response(Answered::Error(to_detail(&error, None)))
            }
        }
    }

    fn put(out: &mut BytesMut, number: u32, answer: wire::ForwardResponse) -> usize {
        put_forward_reply(out, number, &answer)
    }
}
