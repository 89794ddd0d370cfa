//! The names of metadata in calls and answers, and limits that clients and nodes share.

use stator_model::Request;
use tonic::metadata::{Ascii, MetadataMap, MetadataValue};

use crate::status::DETAIL_BYTES_DEFAULT;

#[cfg(test)]
mod tests;

/// In a call: the client's id for the request, which appears in logs and stays the same for
/// retries. In an answer or error: the same id, or one that the node generated.
pub const REQUEST_ID: &str = "stator-request-id";
/// In a write: the number of the attempt, from 1. With it, [`REQUEST_ID`] identifies the call, and
/// the node applies all its attempts once.
pub const ATTEMPT: &str = "stator-attempt";
/// In a health check: asks whether the node honors [`ATTEMPT`]. In its answer: `1` if it does.
pub const REMEMBERS_CALLS: &str = "stator-remembers-calls";
/// In a call: the maximum length of an error detail that the client's headers can hold, in bytes.
pub const DETAIL_BYTES_MAX: &str = "stator-detail-bytes-max";
/// In a call: the maximum length of an answer that the client accepts, in bytes.
pub const ANSWER_BYTES_MAX: &str = "stator-answer-bytes-max";
/// In a call that reads a stream: `1` if the client lists the shards again when one ends, and reads
/// a parent before its children.
pub const FOLLOWS_CHILDREN: &str = "stator-follows-children";
/// In a call: `1` if an eventually consistent read may use a replica of any lag, so that it needs
/// no quorum.
pub const ALLOWS_STALE: &str = "stator-allows-stale";
/// In an error: the name of the exception.
pub const EXCEPTION: &str = "stator-exception";
/// In an answer: the endpoint of the node that served the request, if it was forwarded.
pub const FORWARDED_TO: &str = "stator-forwarded-to";

/// In a call between nodes: the id of the sender's cluster, if it has one.
pub const PEER_CLUSTER: &str = "stator-peer-cluster";
/// A node's id. A node sends its own when it calls another node, and when it answers a stream of
/// messages.
pub const PEER_NODE: &str = "stator-peer-node";
/// The incarnation (random id) of a node's data directory, in hexadecimal. A node sends its own
/// when it calls another node, and when it answers a stream of messages.
pub const PEER_INCARNATION: &str = "stator-peer-incarnation";
/// In a call between nodes: the addresses of the cluster's initial nodes as the sender knows them,
/// separated by commas.
pub const PEER_FOUNDERS: &str = "stator-peer-founders";
/// In a call between nodes: the id of the intended receiver, if the sender knows it. Any other node
/// refuses the call, because an address can lead to the wrong node.
pub const PEER_TO: &str = "stator-peer-to";
/// In a call between nodes: the incarnation (random id) that the sender expects the receiver's data
/// directory to have, in hexadecimal. Omitted if unknown.
pub const PEER_TO_INCARNATION: &str = "stator-peer-to-incarnation";
/// In an error between nodes: a keyword for the reason of the refusal, such as a sender outside the
/// cluster or a call that reached the wrong node.
pub const PEER_REFUSED: &str = "stator-peer-refused";

/// A ticket (a hexadecimal number) that a node returns when it accepts a peer's message stream.
/// With it, the peer can open a [lane](crate::lane::PEER_HELLO), a plain TCP connection that costs
/// less than gRPC.
pub const PEER_LANE: &str = "stator-peer-lane";
/// A ticket like [`PEER_LANE`], for a lane that carries forwarded requests.
#[doc(hidden)]
pub const PEER_FORWARD_LANE: &str = "stator-peer-forward-lane";

/// The maximum length of a message, in bytes. A batch of 16 MB fits, with its overhead.
pub const MESSAGE_BYTES_MAX: usize = 20 * 1024 * 1024;

/// The maximum length of a message that gRPC libraries accept by default, in bytes.
pub const ANSWER_BYTES_DEFAULT: usize = 4 * 1024 * 1024;

/// The maximum length of an error detail, in bytes, whatever the client accepts. An item of 400 KB
/// fits.
const DETAIL_BYTES_LIMIT: usize = 1024 * 1024;

/// Returns the maximum error detail size that the client accepts, capped at `DETAIL_BYTES_LIMIT`.
/// The default is `DETAIL_BYTES_DEFAULT`.
#[must_use]
pub fn detail_bytes_max(metadata: &MetadataMap) -> usize {
    let requested =
        metadata.get(DETAIL_BYTES_MAX).and_then(|value| value.to_str().ok()?.parse().ok());
    requested.map_or(DETAIL_BYTES_DEFAULT, |bytes: usize| bytes.min(DETAIL_BYTES_LIMIT))
}

/// Returns the maximum answer size that the client accepts, clamped between `ANSWER_BYTES_DEFAULT`
/// and `MESSAGE_BYTES_MAX`.
#[must_use]
pub fn answer_bytes_max(metadata: &MetadataMap) -> usize {
    let requested =
        metadata.get(ANSWER_BYTES_MAX).and_then(|value| value.to_str().ok()?.parse().ok());
    requested.map_or(ANSWER_BYTES_DEFAULT, |bytes: usize| {
        bytes.clamp(ANSWER_BYTES_DEFAULT, MESSAGE_BYTES_MAX)
    })
}

/// Whether [`FOLLOWS_CHILDREN`] applies to a request. Lanes have no metadata, and carry none of these.
#[doc(hidden)]
#[must_use]
pub const fn is_about_shards(request: &Request) -> bool {
    matches!(
        request,
        Request::DescribeStream(_) | Request::GetShardIterator(_) | Request::GetRecords(_)
    )
}

/// Whether a request is about shards, and its client does not announce [`FOLLOWS_CHILDREN`].
#[doc(hidden)]
#[must_use]
pub fn lists_shards_once(request: &Request, metadata: &MetadataMap) -> bool {
    is_about_shards(request) && metadata.get(FOLLOWS_CHILDREN).is_none_or(|value| value != "1")
}

/// Whether a call has [`ALLOWS_STALE`].
#[doc(hidden)]
#[must_use]
pub fn allows_stale(metadata: &MetadataMap) -> bool {
    metadata.get(ALLOWS_STALE).is_some_and(|value| value == "1")
}

/// Converts a request id to the value for [`REQUEST_ID`]. `None` if it is not a valid header value.
/// The value is marked sensitive, so that unique ids do not fill HTTP/2's header compression table.
#[must_use]
pub fn request_id_value(id: &str) -> Option<MetadataValue<Ascii>> {
    let mut value = MetadataValue::try_from(id).ok()?;
    value.set_sensitive(true);
    Some(value)
}

/// Returns the client's id for this request, if any.
#[must_use]
pub fn request_id(metadata: &MetadataMap) -> Option<&str> {
    metadata.get(REQUEST_ID)?.to_str().ok()
}
