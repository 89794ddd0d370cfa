//! Calls a method of a node with an encoded message.
//!
//! The generated client has a copy of tonic's code for each method, which takes long to compile.
//! Here, only encoding and decoding depend on the types of the messages.

use bytes::{Buf as _, BufMut as _, Bytes};
use prost::Message;
use stator_proto::channel::Channel;
use stator_proto::metadata::MESSAGE_BYTES_MAX;
use stator_proto::v1::{self, stator_client::StatorClient};
use tonic::client::Grpc;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::codegen::http::uri::PathAndQuery;
use tonic::{Request, Response, Status};

/// The request of a method that has no typed operation.
pub(super) trait MethodRequest: Message {
    /// The method's name in the generated client.
    const METHOD: &'static str;
    type Response: Message + Default;
}

macro_rules! methods {
    ($($method:ident($request:ident) -> $response:ident;)*) => {
        $(impl MethodRequest for v1::$request {
            const METHOD: &'static str = stringify!($method);
            type Response = v1::$response;
        })*

        /// Makes the compiler check each row against the generated client. Nothing calls this
        /// function, so tonic's code is not instantiated.
        async fn _check_methods(mut client: StatorClient<Channel>) -> Result<(), Status> {
            $(let _: Response<v1::$response> = client.$method(v1::$request::default()).await?;)*
            Ok(())
        }
    };
}

methods! {
    track_exports(TrackExportsRequest) -> TrackExportsResponse;
    execute_statement(ExecuteStatementRequest) -> StatementResponse;
    execute_transaction(ExecuteTransactionRequest) -> StatementResponse;
    add_region(AddRegionRequest) -> AddRegionResponse;
    remove_region(RemoveRegionRequest) -> RemoveRegionResponse;
    list_regions(ListRegionsRequest) -> ListRegionsResponse;
    describe_routes(DescribeRoutesRequest) -> DescribeRoutesResponse;
    describe_cluster(DescribeClusterRequest) -> DescribeClusterResponse;
    verify_partition(VerifyPartitionRequest) -> VerifyPartitionResponse;
    set_node_state(SetNodeStateRequest) -> SetNodeStateResponse;
    remove_lost_nodes(RemoveLostNodesRequest) -> RemoveLostNodesResponse;
    set_cluster_copies(SetClusterCopiesRequest) -> SetClusterCopiesResponse;
    set_strict_zones(SetStrictZonesRequest) -> SetStrictZonesResponse;
    set_table_copies(SetTableCopiesRequest) -> SetTableCopiesResponse;
    set_throughput_enforcement(SetThroughputEnforcementRequest) -> AdoptionResponse;
    create_key(CreateKeyRequest) -> KeyResponse;
    change_key(ChangeKeyRequest) -> KeyResponse;
    list_keys(ListKeysRequest) -> ListKeysResponse;
    revoke_certificate(RevokeCertificateRequest) -> AdoptionResponse;
    require_tls(RequireTlsRequest) -> AdoptionResponse;
}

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
    const SERVICE: &str = "/stator.v1.Stator/";
    // Without spare capacity, the string becomes a `PathAndQuery` with no further allocation.
    let letters = method.bytes().filter(|byte| *byte != b'_').count();
    let mut path = String::with_capacity(SERVICE.len() + letters);
    path.push_str(SERVICE);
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
