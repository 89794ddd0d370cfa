//! The parts of a gRPC call that do not depend on the types of its messages.
//!
//! The generated clients and servers have a copy of tonic's code for each method, which takes long
//! to compile. Stator's own clients and servers share one copy, by way of [`RawCodec`].

use bytes::{Buf as _, BufMut as _, Bytes};
use prost::Message;
use stator_machine::MachineFuture;
use tonic::client::Grpc;
use tonic::codec::{Codec, CompressionEncoding, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::codegen::http::uri::PathAndQuery;
use tonic::{Request, Response, Status};

use crate::channel::Channel;

/// The messages that one side of a call allows.
#[derive(Clone, Copy, Debug)]
pub struct MessageOptions {
    /// The largest incoming message after decompression, in bytes.
    pub received_max: usize,
    /// The largest outgoing message, in bytes.
    pub sent_max: usize,
    /// Whether a client compresses its requests, and whether a server accepts such requests.
    pub uses_gzip: bool,
}

impl MessageOptions {
    /// The options of a generated client or server.
    pub const DEFAULT: Self =
        Self { received_max: 4 << 20, sent_max: usize::MAX, uses_gzip: false };

    /// Allows messages of up to `bytes` in both directions.
    #[must_use]
    pub const fn up_to(bytes: usize) -> Self {
        Self { received_max: bytes, sent_max: bytes, uses_gzip: false }
    }
}

/// An outgoing message of any type.
pub struct Outbound(Content);

enum Content {
    Encoded(Bytes),
    /// A message and its encoded length. It is encoded straight into tonic's buffer, which saves a
    /// copy.
    Typed(Box<dyn Encode>, usize),
}

trait Encode: Send + Sync {
    fn write(&self, to: &mut EncodeBuf<'_>);
}

impl<T: Message> Encode for T {
    fn write(&self, to: &mut EncodeBuf<'_>) {
        self.encode_raw(to);
    }
}

impl Outbound {
    /// Wraps a message.
    pub fn new<T: Message + 'static>(message: T) -> Self {
        let bytes = message.encoded_len();
        Self(Content::Typed(Box::new(message), bytes))
    }

    /// Wraps a message that is already encoded.
    pub fn encoded(message: Bytes) -> Self {
        Self(Content::Encoded(message))
    }

    /// The length of the encoded message.
    pub fn bytes(&self) -> usize {
        match &self.0 {
            Content::Encoded(message) => message.len(),
            Content::Typed(_, bytes) => *bytes,
        }
    }
}

impl std::fmt::Debug for Outbound {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Outbound").field("bytes", &self.bytes()).finish_non_exhaustive()
    }
}

/// Sends [`Outbound`] messages, and leaves incoming ones encoded. It copies no incoming message.
#[derive(Clone, Copy, Debug)]
pub struct RawCodec;

impl Codec for RawCodec {
    type Encode = Outbound;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for RawCodec {
    type Item = Outbound;
    type Error = Status;

    fn encode(&mut self, message: Outbound, to: &mut EncodeBuf<'_>) -> Result<(), Status> {
        to.reserve(message.bytes());
        match message.0 {
            Content::Encoded(message) => to.put_slice(&message),
            Content::Typed(message, _) => Encode::write(&*message, to),
        }
        Ok(())
    }
}

impl Decoder for RawCodec {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, from: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(from.copy_to_bytes(from.remaining())))
    }
}

/// Decodes a message. Its items share the memory of `message`.
///
/// # Errors
/// `INTERNAL` if the message is invalid, as in the generated code.
pub fn decode<T: Message + Default>(message: Bytes) -> Result<T, Status> {
    T::decode(message).map_err(|error| undecodable(&error))
}

#[cold]
fn undecodable(error: &prost::DecodeError) -> Status {
    Status::internal(error.to_string())
}

/// Returns the path of a method from its name in the generated code, such as `put_item`.
#[must_use]
pub fn path(service: &str, method: &str) -> String {
    // Without spare capacity, the string becomes a `PathAndQuery` with no further allocation.
    let letters = method.bytes().filter(|byte| *byte != b'_').count();
    let mut path = String::with_capacity(service.len() + letters + 2);
    path.extend(["/", service, "/"]);
    for mut word in method.split('_').map(str::chars) {
        path.extend(word.next().map(|first| first.to_ascii_uppercase()));
        path.push_str(word.as_str());
    }
    path
}

/// Calls the unary method at a [`path()`]. The box keeps other crates from compiling it again.
pub fn call_raw(
    channel: Channel,
    path: String,
    options: MessageOptions,
    request: Request<Outbound>,
) -> MachineFuture<Result<Response<Bytes>, Status>> {
    Box::pin(async move {
        let mut grpc = Grpc::new(channel)
            .max_decoding_message_size(options.received_max)
            .max_encoding_message_size(options.sent_max);
        if options.uses_gzip {
            grpc = grpc.send_compressed(CompressionEncoding::Gzip);
        }
        let ready = grpc.ready().await;
        ready.map_err(|why| Status::unknown(format!("Service was not ready: {why}")))?;
        let path =
            PathAndQuery::try_from(path).map_err(|why| Status::unimplemented(why.to_string()))?;
        grpc.unary(request, path, RawCodec).await
    })
}

/// Like [`call_raw`], with typed messages.
///
/// # Errors
/// The call fails, or its response is invalid.
pub async fn call<Q: Message + 'static, A: Message + Default>(
    channel: Channel,
    path: String,
    options: MessageOptions,
    request: Request<Q>,
) -> Result<Response<A>, Status> {
    let response = call_raw(channel, path, options, request.map(Outbound::new)).await?;
    let (metadata, message, extensions) = response.into_parts();
    Ok(Response::from_parts(metadata, decode(message)?, extensions))
}

#[cfg(test)]
mod tests {
    use super::path;

    #[test]
    fn a_path_has_the_name_in_the_proto_file() {
        assert_eq!(path("stator.v1.Stator", "scan"), "/stator.v1.Stator/Scan");
        assert_eq!(path("stator.v1.Region", "share_table"), "/stator.v1.Region/ShareTable");
    }
}
