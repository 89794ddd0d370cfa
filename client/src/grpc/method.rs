//! Calls a method of a node with an encoded message.
//!
//! The generated client has a copy of tonic's code for each method, which takes long to compile.
//! Here, only encoding and decoding depend on the types of the messages.

use bytes::{Buf as _, BufMut as _, Bytes};
use prost::Message;
use stator_proto::channel::Channel;
use stator_proto::metadata::MESSAGE_BYTES_MAX;
use tonic::client::Grpc;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::codegen::http::uri::PathAndQuery;
use tonic::{Request, Response, Status};

/// Calls a unary method by its name in the generated client, such as `put_item`.
pub(super) async fn call(
    channel: Channel,
    method: &str,
    request: Request<Bytes>,
) -> Result<Response<Bytes>, Status> {
    let mut grpc = Grpc::new(channel)
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX);
    grpc.ready().await.map_err(|why| Status::unknown(format!("Service was not ready: {why}")))?;
    let path = PathAndQuery::try_from(path(method)).map_err(|_| Status::unimplemented(method))?;
    grpc.unary(request, path, BytesCodec).await
}

/// Decodes a response. Its items share the memory of `message`.
pub(super) fn decode<T: Message + Default>(message: Bytes) -> Result<T, Status> {
    T::decode(message).map_err(|error| Status::internal(error.to_string()))
}

fn path(method: &str) -> String {
    let mut path = "/stator.v1.Stator/".to_owned();
    for mut word in method.split('_').map(str::chars) {
        path.extend(word.next().map(|first| first.to_ascii_uppercase()));
        path.push_str(word.as_str());
    }
    path
}

/// Passes encoded messages through.
struct BytesCodec;

impl Codec for BytesCodec {
    type Encode = Bytes;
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

impl Encoder for BytesCodec {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, message: Bytes, to: &mut EncodeBuf<'_>) -> Result<(), Status> {
        to.put(message);
        Ok(())
    }
}

impl Decoder for BytesCodec {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, from: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(from.copy_to_bytes(from.remaining())))
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_path_has_the_name_in_the_proto_file() {
        assert_eq!(super::path("scan"), "/stator.v1.Stator/Scan");
        assert_eq!(super::path("update_time_to_live"), "/stator.v1.Stator/UpdateTimeToLive");
    }
}
