//! A raw HTTP/2 client, which can send malformed gRPC and leave answers unread.

use bytes::{BufMut, Bytes, BytesMut};
use h2::client::{ResponseFuture, SendRequest};
use h2::{RecvStream, SendStream};
use stator_server::Node;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tonic::codegen::http::{Request, Response};

use crate::in_process::TEST_TIMEOUT;

pub(crate) async fn tcp(node: &Node) -> TcpStream {
    TcpStream::connect(node.listening().expect("it listens")).await.expect("connects")
}

/// An HTTP/2 connection, driven by its own task.
pub(crate) struct RawClient {
    pub(crate) send: SendRequest<Bytes>,
    pub(crate) task: tokio::task::JoinHandle<()>,
}

impl RawClient {
    pub(crate) async fn to(node: &Node) -> Self {
        Self::of(h2::client::Builder::new(), node).await
    }

    /// Connects with a stream window of `bytes` and the largest connection window.
    pub(crate) async fn with_window(node: &Node, bytes: u32) -> Self {
        let mut builder = h2::client::Builder::new();
        builder.initial_window_size(bytes).initial_connection_window_size((1 << 31) - 1);
        Self::of(builder, node).await
    }

    async fn of(mut builder: h2::client::Builder, node: &Node) -> Self {
        builder.initial_max_send_streams(1024);
        let (send, connection) = builder.handshake(tcp(node).await).await.expect("an HTTP/2 node");
        let task = tokio::spawn(async move {
            let _ = connection.await;
        });
        Self { send, task }
    }

    /// Begins a call, unless the node has closed the connection.
    pub(crate) async fn open(&self, path: &str) -> Option<(ResponseFuture, SendStream<Bytes>)> {
        let request = Request::post(format!("http://node{path}"))
            .header("content-type", "application/grpc")
            .header("te", "trailers")
            .body(())
            .expect("a request");
        self.send.clone().ready().await.ok()?.send_request(request, false).ok()
    }

    /// Sends a complete body. Returns the gRPC status, or `None` if the stream broke.
    pub(crate) async fn call(&self, path: &str, body: Bytes) -> Option<String> {
        let (answer, mut stream) = self.open(path).await?;
        let _ = stream.send_data(body, true);
        status(timeout(TEST_TIMEOUT, answer).await.expect("an answer in time").ok()?).await
    }

    /// Drops the connection without finishing its calls.
    pub(crate) async fn disconnect(self) {
        self.task.abort();
        let _ = self.task.await;
    }
}

pub(crate) async fn status(answer: Response<RecvStream>) -> Option<String> {
    let text = |value: &tonic::codegen::http::HeaderValue| value.to_str().ok().map(str::to_owned);
    if let Some(status) = answer.headers().get("grpc-status") {
        return text(status);
    }
    let mut body = answer.into_body();
    while let Some(data) = body.data().await {
        let _ = body.flow_control().release_capacity(data.ok()?.len());
    }
    text(body.trailers().await.ok()??.get("grpc-status")?)
}

/// Wraps a message in a gRPC frame with the given flag and declared length.
pub(crate) fn raw_grpc_frame(flag: u8, declared_len: u32, message: &[u8]) -> Bytes {
    let mut bytes = BytesMut::new();
    bytes.put_u8(flag);
    bytes.put_u32(declared_len);
    bytes.put_slice(message);
    bytes.freeze()
}

pub(crate) fn grpc_frame(message: &[u8]) -> Bytes {
    raw_grpc_frame(0, u32::try_from(message.len()).expect("short"), message)
}
