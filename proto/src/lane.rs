//! The protocol of lanes: connections without HTTP/2, for small requests.
//!
//! HTTP/2 causes most of the cost of a small gRPC call, on both sides. So clients that support
//! lanes open one in addition to the gRPC connection, on the same port, and use it for small
//! requests for one item, and for small transactions. The messages are the same, but the frames are
//! simpler. All other requests and clients use gRPC.
//!
//! The client starts with [`HELLO`], which no HTTP/2 connection starts with, and the node replies
//! with the same bytes. Then both sides send frames. Answers can arrive in any order. Integers are
//! little endian, and a length counts the bytes after it:
//!
//! ```text
//! call:    length 4 │ number 4 │ operation 1 │ timeout in ms 4 │ length of the request id 1 │ request id │ request
//! answer:  length 4 │ number 4 │ kind 1 │ the answer, or an ErrorDetail
//! ```
//!
//! A write of one item counts as the first attempt of the call that its request id names. A retry of
//! a write that may have been applied uses gRPC, which carries its number.
//!
//! When a node stops, it answers the calls that it has read, and then sends [`Kind::Goodbye`].
//! Calls without an answer were not processed, and can be sent to another node. A call without an
//! operation is a ping, which is answered at once.
//!
//! A node forwards requests for single items and small batches over such a lane, too. It starts
//! with `FORWARD_HELLO`. Its calls contain a `ForwardRequest`, and its answers a `ForwardResponse`
//! of any size.

#[cfg(feature = "grpc")]
#[doc(hidden)]
pub mod caller;

use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use prost::Message as _;
use stator_model::api::{ReturnValues, TransactAction};
use stator_model::error::{Error, Result};
use stator_model::{Answer, Request};

use crate::operation::{decode_answer, operation_of, put_answer, put_request};
use crate::peer::v1::{ForwardRequest, ForwardResponse, MessageBatch, Operation};
use crate::v1::ErrorDetail;

/// The first bytes that each side sends.
pub const HELLO: [u8; 8] = *b"STLANE1\n";
/// Replaces [`HELLO`] for a client with TLS or an access key. One byte with the length of the key's
/// token follows, and then the token. A node that refuses the client closes the connection.
pub const KEY_HELLO: [u8; 8] = *b"STLANE2\n";
/// The greeting on a lane between nodes. The connecting node sends it, followed by the ticket from
/// [`PEER_LANE`](crate::metadata::PEER_LANE), and the other node echoes the greeting to accept.
/// Length-prefixed message batches follow.
pub const PEER_HELLO: [u8; 8] = *b"STPEER1\n";
/// The greeting on a lane for forwarded requests. A ticket follows, as after [`PEER_HELLO`].
#[doc(hidden)]
pub const FORWARD_HELLO: [u8; 8] = *b"STFORW1\n";
/// Asks a node for a large flow-control window, to send it a snapshot. The node echoes the greeting
/// to accept, and HTTP/2 follows.
#[doc(hidden)]
pub const SNAPSHOT_HELLO: [u8; 8] = *b"STSNAP1\n";
/// The maximum number of pending calls on a lane for forwarded requests. Further calls use gRPC.
#[doc(hidden)]
pub const FORWARDS_MAX: usize = 4096;
/// The maximum length of a frame, in bytes. Larger messages use gRPC.
pub const FRAME_BYTES_MAX: usize = 64 << 10;

/// The maximum number of pending calls on a lane. Further calls use gRPC.
pub const CALLS_MAX: usize = 256;
/// How often a client sends a ping on an idle lane. A node closes a lane on which it receives
/// nothing for three times as long.
pub const ALIVE_EVERY: Duration = Duration::from_secs(20);

/// The size of a frame's length prefix, in bytes.
const LENGTH: usize = 4;
/// The number of bytes in a call before the request id.
const CALL_FIXED: usize = 4 + 1 + 4 + 1;
/// The number of bytes in an answer before the message.
const ANSWER_FIXED: usize = 4 + 1;
/// A bit in an answer's kind byte. It is set if the node forwarded the call to another node.
const FORWARDED: u8 = 0x80;

/// A received call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Call {
    /// The number of the call, which the answer repeats.
    pub number: u32,
    /// The operation. `Unspecified` is a ping, and `None` an operation that this version does not
    /// know.
    pub operation: Option<Operation>,
    /// The remaining time until the caller's deadline, in milliseconds.
    pub left_ms: u32,
    /// The request id.
    pub name: Bytes,
    /// The encoded request.
    pub request: Bytes,
}

/// The kind of an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// The call succeeded, and the frame contains its encoded answer.
    Answer = 1,
    /// The call failed, and the frame contains an [`ErrorDetail`].
    Error = 2,
    /// The answer is too large for a frame. Repeat the request over gRPC.
    TooLarge = 3,
    /// The answer to a ping.
    Pong = 4,
    /// The node accepts no more calls. Calls without an answer were not processed.
    Goodbye = 5,
}

/// A received answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reply {
    /// The call's number.
    pub number: u32,
    /// The kind of answer.
    pub kind: Kind,
    /// Whether another node has served the call, so that the client should update its routes.
    pub forwarded: bool,
    /// The encoded message.
    pub message: Bytes,
}

/// Whether a request may use a lane: a get, a write of one item or a transaction, but no write that
/// returns items. An answer that exceeds a frame must be requested again over gRPC, which is safe
/// only for reads.
#[must_use]
pub fn takes(request: &Request) -> bool {
    let is_short = |values: ReturnValues, item: bool| values == ReturnValues::None && !item;
    match request {
        Request::PutItem(it) => is_short(it.return_values, it.return_old_on_condition_failure),
        Request::UpdateItem(it) => is_short(it.return_values, it.return_old_on_condition_failure),
        Request::DeleteItem(it) => is_short(it.return_values, it.return_old_on_condition_failure),
        Request::TransactWriteItems(it) => {
            !it.return_item_collection_metrics
                && !it.actions.iter().any(TransactAction::returns_old_on_condition_failure)
                && request.estimated_bytes() < FRAME_BYTES_MAX
        }
        other => serves(operation_of(other)),
    }
}

/// Whether nodes accept requests of this operation on lanes.
#[must_use]
pub const fn serves(operation: Operation) -> bool {
    use Operation::{
        DeleteItem, GetItem, PutItem, TransactGetItems, TransactWriteItems, UpdateItem,
    };
    matches!(
        operation,
        GetItem | PutItem | UpdateItem | DeleteItem | TransactGetItems | TransactWriteItems
    )
}

/// Appends a call. Returns false and appends nothing if the call is too large.
///
/// # Errors
/// The errors of [`put_request`].
pub fn put_call(
    out: &mut BytesMut,
    number: u32,
    left_ms: u32,
    name: &str,
    request: Request,
) -> Result<bool> {
    let start = out.len();
    let name = &name.as_bytes()[..name.len().min(u8::MAX.into())];
    out.put_u32_le(0);
    out.put_u32_le(number);
    let operation = out.len();
    out.put_u8(0);
    out.put_u32_le(left_ms);
    out.put_u8(name.len() as u8);
    out.put_slice(name);
    match put_request(request, out) {
        Ok(encoded) => out[operation] = encoded as u8,
        Err(error) => {
            out.truncate(start);
            return Err(error);
        }
    }
    Ok(seal(out, start))
}

/// Decodes the answer to a request that was sent over a lane.
///
/// # Errors
/// `InternalServerError` if the answer is invalid. The request may have been applied.
pub fn answer_to(request: &Request, message: Bytes) -> Result<Answer> {
    decode_answer(operation_of(request), message)
}

/// Appends a ping.
pub fn put_ping(out: &mut BytesMut, number: u32) {
    out.put_u32_le(CALL_FIXED as u32);
    out.put_u32_le(number);
    out.put_u8(0);
    out.put_u32_le(0);
    out.put_u8(0);
}

/// Appends a forwarded request. Returns false and appends nothing if it is too large.
#[doc(hidden)]
pub fn put_forward(out: &mut BytesMut, number: u32, request: &ForwardRequest) -> bool {
    let length = CALL_FIXED + request.encoded_len();
    if length > FRAME_BYTES_MAX {
        return false;
    }
    out.reserve(LENGTH + length);
    out.put_u32_le(length as u32);
    out.put_u32_le(number);
    out.put_u8(request.operation() as u8);
    // The message has the timeout and the request id.
    out.put_u32_le(0);
    out.put_u8(0);
    request.encode_raw(out);
    true
}

/// Appends the answer to a forwarded request, and returns the number of bytes.
#[doc(hidden)]
pub fn put_forward_reply(out: &mut BytesMut, number: u32, response: &ForwardResponse) -> usize {
    let length = ANSWER_FIXED + response.encoded_len();
    out.reserve(LENGTH + length);
    out.put_u32_le(length as u32);
    out.put_u32_le(number);
    out.put_u8(Kind::Answer as u8);
    response.encode_raw(out);
    LENGTH + length
}

/// Appends a batch of messages between nodes.
pub fn put_batch(out: &mut BytesMut, batch: &MessageBatch) {
    let length = batch.encoded_len();
    out.reserve(LENGTH + length);
    out.put_u32_le(length as u32);
    batch.encode_raw(out);
}

/// Appends the answer to a call, and returns the number of bytes.
pub fn put_reply(
    out: &mut BytesMut,
    number: u32,
    forwarded: bool,
    answer: Result<Answer>,
) -> usize {
    let start = out.len();
    let begin = |out: &mut BytesMut, kind: Kind| {
        out.truncate(start);
        out.put_u32_le(0);
        out.put_u32_le(number);
        out.put_u8(kind as u8 | if forwarded { FORWARDED } else { 0 });
    };
    begin(out, Kind::Answer);
    let put = answer.and_then(|answer| put_answer(answer, out));
    if let Err(error) = put {
        begin(out, Kind::Error);
        detail(&error).encode_raw(out);
    }
    if !seal(out, start) {
        begin(out, Kind::TooLarge);
        seal(out, start);
    }
    out.len() - start
}

/// Appends a frame without a message: [`Kind::Pong`] or [`Kind::Goodbye`].
pub fn put_word(out: &mut BytesMut, number: u32, kind: Kind) {
    out.put_u32_le(ANSWER_FIXED as u32);
    out.put_u32_le(number);
    out.put_u8(kind as u8);
}

/// Converts an error to its protobuf form. The item of a failed condition is omitted, because
/// requests on lanes never ask for it.
fn detail(error: &Error) -> ErrorDetail {
    let mut detail = ErrorDetail { item: None, ..crate::error::to_detail(error, None) };
    crate::error::fit(&mut detail, FRAME_BYTES_MAX - LENGTH - ANSWER_FIXED);
    detail
}

/// Writes the length of the frame that starts at `start`. If the frame is too large, removes it and
/// returns false.
fn seal(out: &mut BytesMut, start: usize) -> bool {
    let length = out.len() - start - LENGTH;
    if length > FRAME_BYTES_MAX {
        out.truncate(start);
        return false;
    }
    out[start..start + LENGTH].copy_from_slice(&(length as u32).to_le_bytes());
    true
}

/// The result of trying to take a frame from the receive buffer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Next {
    /// A complete frame. It was removed from the buffer.
    Frame(Bytes),
    /// An incomplete frame. The buffer must hold this many bytes in total before parsing can
    /// continue.
    Part(usize),
    /// The frame's length exceeds the limit.
    Broken,
}

/// Removes the next frame from the buffer.
#[must_use]
pub fn next(input: &mut BytesMut) -> Next {
    next_within(input, FRAME_BYTES_MAX)
}

/// Removes the next frame from the buffer. A frame longer than `bytes_max` is reported as `Broken`.
#[must_use]
pub fn next_within(input: &mut BytesMut, bytes_max: usize) -> Next {
    let Some(length) = input.first_chunk::<LENGTH>() else { return Next::Part(LENGTH) };
    let length = u32::from_le_bytes(*length) as usize;
    if length > bytes_max {
        return Next::Broken;
    }
    if input.len() < LENGTH + length {
        return Next::Part(LENGTH + length);
    }
    input.advance(LENGTH);
    Next::Frame(input.split_to(length).freeze())
}

/// Prepares a receive buffer for the next read, which should have space for at least `missing`
/// bytes. If the buffer must grow, it gets space for `bytes` or more.
///
/// Frames that are still in use keep their buffer, so growing it allocates a new one. This fills
/// most of the old one first.
pub fn make_room(input: &mut BytesMut, missing: usize, bytes: usize) {
    let has_room = input.capacity() - input.len() >= missing.max(bytes / 4);
    if !input.try_reclaim(missing.max(bytes)) && !has_room {
        input.reserve(missing.max(bytes));
    }
}

/// Returns the call number from the header of a partly received frame. `None` if that field has not
/// arrived yet.
#[must_use]
pub fn number(input: &[u8]) -> Option<u32> {
    let bytes = input.get(LENGTH..)?.first_chunk()?;
    Some(u32::from_le_bytes(*bytes))
}

impl Call {
    /// Decodes a frame from a client.
    #[must_use]
    pub fn read(mut frame: Bytes) -> Option<Self> {
        if frame.len() < CALL_FIXED {
            return None;
        }
        let number = frame.get_u32_le();
        let operation = Operation::try_from(i32::from(frame.get_u8())).ok();
        let left_ms = frame.get_u32_le();
        let name = usize::from(frame.get_u8());
        if frame.len() < name {
            return None;
        }
        let name = frame.split_to(name);
        Some(Self { number, operation, left_ms, name, request: frame })
    }
}

impl Reply {
    /// Decodes a frame from a node.
    #[must_use]
    pub fn read(mut frame: Bytes) -> Option<Self> {
        if frame.len() < ANSWER_FIXED {
            return None;
        }
        let number = frame.get_u32_le();
        let kind_byte = frame.get_u8();
        let kind = match kind_byte & !FORWARDED {
            1 => Kind::Answer,
            2 => Kind::Error,
            3 => Kind::TooLarge,
            4 => Kind::Pong,
            5 => Kind::Goodbye,
            _ => return None,
        };
        Some(Self { number, kind, forwarded: kind_byte & FORWARDED != 0, message: frame })
    }
}

/// Entry point for the fuzzer: decodes all calls in any bytes.
///
/// # Panics
/// If a decoded call is inconsistent with the input.
#[must_use]
pub fn fuzz_read(data: &[u8]) -> Vec<Call> {
    let mut calls = Vec::new();
    let mut input = BytesMut::from(data);
    let mut read = 0;
    while let Next::Frame(frame) = next(&mut input) {
        read += LENGTH + frame.len();
        if let Some(call) = Call::read(frame.clone()) {
            assert_eq!(CALL_FIXED + call.name.len() + call.request.len(), frame.len());
            if let Some(operation) = call.operation.filter(|operation| serves(*operation)) {
                let _ = crate::operation::decode_request(operation, call.request.clone());
            }
            calls.push(call);
        }
        let _ = Reply::read(frame);
    }
    assert_eq!(read + input.len(), data.len());
    calls
}

#[cfg(test)]
mod tests;
