//! Serves or relays the requests that other nodes forward to this one.

use std::time::Duration;

use stator_consensus::GroupId;
use stator_model::api::ReturnConsumedCapacity;
use stator_model::error::Retry;
use stator_model::{Error, ErrorKind, Request};
use stator_proto::error::to_detail;
use stator_proto::operation::{decode_request, encode_answer};
use stator_proto::peer::v1 as wire;
use tokio::time::Instant;

use super::PeerService;
use crate::context::{CallContext, Target};
use crate::metrics::Outcome;

impl PeerService {
    /// Forwards a request for a node that cannot reach the leader.
    pub(super) async fn relay(&self, message: wire::ForwardRequest) -> wire::ForwardResponse {
        use wire::forward_response::Result as Answered;
        let relayed = async {
            let _permit = self.node.admission.admit_call(message.request.len())?;
            self.node.router.relay(message).await
        };
        let result = match relayed.await {
            Ok(Some(response)) => return wire::ForwardResponse { forwards: true, ..response },
            Ok(None) => Answered::NotHere(wire::NotHere::default()),
            Err(error) => Answered::Error(to_detail(&error, None)),
        };
        wire::ForwardResponse { result: Some(result), forwards: true, ..Default::default() }
    }

    pub(super) async fn serve_forwarded(
        &self,
        message: wire::ForwardRequest,
    ) -> wire::ForwardResponse {
        let request_id = self.node.request_ids.given_or_made(Some(&message.request_id));
        let timeout = Duration::from_millis(message.deadline_ms.into());
        let cx = self.node.context(request_id, Some(timeout));
        let level = match message.returns_usage {
            true => ReturnConsumedCapacity::Indexes,
            false => ReturnConsumedCapacity::None,
        };
        let cx = cx.with_a_page(message.page_bytes_max).with_capacity(level);
        let (room, left) = (cx.page_room(), cx.clone());
        let result = self.serve_here(message, cx).await;
        let scanned_bytes = room.saturating_sub(left.page_room());
        let usage = left.usage_to_wire();
        wire::ForwardResponse { result: Some(result), scanned_bytes, forwards: true, usage }
    }

    async fn serve_here(
        &self,
        message: wire::ForwardRequest,
        mut cx: CallContext,
    ) -> wire::forward_response::Result {
        use wire::forward_response::Result as Answered;
        let Some(target) = message.target else {
            return Answered::NotHere(wire::NotHere { leader_node_id: None, stale_route: true });
        };
        let group = GroupId(target.group);
        let Some(replica) = self.node.resources.replicas.get(group) else {
            return Answered::NotHere(wire::NotHere { leader_node_id: None, stale_route: true });
        };
        if replica.spec.generation != target.generation {
            return Answered::NotHere(wire::NotHere { leader_node_id: None, stale_route: true });
        }
        cx.target = Some(Target { group });
        let answer = async {
            let request = decode_request(message.operation(), message.request.clone())?;
            if !is_forwardable(&request) {
                let what = format!("{} cannot be forwarded", request.operation());
                return Err(Error::new(ErrorKind::UnknownOperation, what));
            }
            let _permit = self.node.admission.admit(&request, message.request.len())?;
            let begun = Instant::now();
            let answer = self.node.call(&request, &cx).await;
            // Only the node that the client called counts the request in its metrics, but both nodes log a slow request.
            let (outcome, took) = (Outcome::of(&answer), begun.elapsed());
            self.node.slow_log.ended(&cx.request_id, &request, outcome, took);
            encode_answer(answer?)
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

/// Whether a request may be forwarded, which holds for those that access a partition's data. A node serves other
/// requests, such as `CreateTable`, itself.
const fn is_forwardable(request: &Request) -> bool {
    matches!(
        request,
        Request::PutItem(_)
            | Request::GetItem(_)
            | Request::UpdateItem(_)
            | Request::DeleteItem(_)
            | Request::Query(_)
            | Request::Scan(_)
            | Request::MergeItems(_)
            | Request::BatchGetItem(_)
            | Request::BatchWriteItem(_)
            | Request::GetShardIterator(_)
            | Request::GetRecords(_)
    )
}
