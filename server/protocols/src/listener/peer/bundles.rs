//! Serves the requests of a bundle concurrently: see `routing::bundles`.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::future::join_all;
use prost::Message as _;
use stator_consensus::NodeId;
use stator_model::Error;
use stator_proto::error::to_detail;
use stator_proto::peer::v1::forward_response::Result as Answered;
use stator_proto::peer::v1::{ForwardRequest, ForwardResponse, NotHere, Operation};
use stator_server_data::routing::bundles::{bundle_for, decode_parts, encode_parts};
use stator_server_data::serve::in_one_turn;
use stator_server_data::throttling::AnswerSpace;
use tokio::time::timeout;

use super::PeerService;
use super::forwarded::response;

/// An answer of this size takes no further reads, because it delays the other answers on its lane.
const READ_BYTES_MAX: usize = 1 << 20;

impl PeerService {
    pub async fn answer_bundle(&self, from: NodeId, bundle: &ForwardRequest) -> ForwardResponse {
        let Some(parts) = parts_of(bundle) else {
            let error = Error::validation("The bundle of forwarded requests is invalid");
            return response(Answered::Error(to_detail(&error, None)));
        };
        let responses: Vec<_> = if bundle.operation() == Operation::WriteBundle {
            let writes = join_all(parts.iter().map(|part| self.answer_here(from, part)));
            in_one_turn(writes).await
        } else {
            let bytes = AtomicUsize::new(0);
            // A stalled partition must not use up the time of the others. If the answer came too
            // late, the sender would avoid this node for all of them.
            let time = Duration::from_millis((bundle.deadline_ms / 2).into());
            let reads = parts.iter().map(|part| timeout(time, self.read_part(from, part, &bytes)));
            let reads = join_all(reads).await.into_iter().map(|read| read.ok().flatten());
            // Naming this node as the leader makes the sender repeat the read here, alone.
            let again = NotHere { leader_node_id: Some(self.node.id().0), stale_route: false };
            let again = response(Answered::NotHere(again));
            reads.map(|read| read.map_or_else(|| again.clone(), |it| it.0)).collect()
        };
        response(Answered::Answer(encode_parts(&responses)))
    }

    /// Serves a read, and reserves memory for its response, which waits for the others. `None` if
    /// it does not fit. `bytes` is the size of the bundle's responses so far.
    async fn read_part(
        &self,
        from: NodeId,
        part: &ForwardRequest,
        bytes: &AtomicUsize,
    ) -> Option<(ForwardResponse, AnswerSpace)> {
        if bytes.load(Ordering::Relaxed) >= READ_BYTES_MAX {
            return None;
        }
        let read = self.answer_here(from, part).await;
        let (size, mut space) = (read.encoded_len(), self.node.admission.answer_space());
        let fits = bytes.fetch_add(size, Ordering::Relaxed) < READ_BYTES_MAX && space.reserve(size);
        fits.then_some((read, space))
    }
}

/// The requests of a valid bundle. A bundle of reads may be sent twice, so it must have no write.
fn parts_of(bundle: &ForwardRequest) -> Option<Vec<ForwardRequest>> {
    let parts: Vec<ForwardRequest> = decode_parts(bundle.request.clone())?;
    let is_valid = parts.iter().all(|it| bundle_for(it.operation()) == Some(bundle.operation()));
    is_valid.then_some(parts)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bundle_has_only_requests_of_its_kind() {
        let of = |it: Operation| ForwardRequest { operation: it.into(), ..Default::default() };
        let is_valid = |bundle, part| {
            parts_of(&ForwardRequest { request: encode_parts(&[of(part)]), ..of(bundle) }).is_some()
        };
        assert!(is_valid(Operation::ReadBundle, Operation::BatchGetItem));
        assert!(!is_valid(Operation::ReadBundle, Operation::BatchWriteItem));
        assert!(!is_valid(Operation::WriteBundle, Operation::WriteBundle));
    }
}
