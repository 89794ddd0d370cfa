//! The lane on which this node forwards requests for single items and small batches to another node.
//!
//! Requests that arrive together share one write, and need no task of their own. A request uses
//! gRPC if the other node has no such lanes, or if the lane cannot take it.
//!
//! *Invariant:* a write falls back to gRPC only if the other node has certainly not received it.

use std::sync::Arc;
use std::time::Duration;

use prost::Message as _;
use stator_machine::socket::Dialer;
use stator_model::sync::RwLock;
use stator_proto::lane::caller::{CallFailure, Lane};
use stator_proto::lane::{self, Kind, Reply};
use stator_proto::operation::Effect;
use stator_proto::peer::v1 as wire;
use stator_proto::v1::ErrorDetail;
use tokio::time::{sleep, timeout};

use super::{CONNECT_TIMEOUT, Failed};

/// How often to check whether the lane has closed, and to open it again.
const REOPEN_EVERY: Duration = Duration::from_secs(1);

/// The lane to a node, while there is one.
#[derive(Default)]
pub(super) struct ForwardLane(RwLock<Option<Arc<Lane>>>);

impl ForwardLane {
    /// Keeps a lane open until this future is dropped. Pending calls then still get their answers.
    pub(super) async fn keep_open(&self, address: &str, ticket: u64, dialer: &Dialer) {
        struct Close<'a>(&'a ForwardLane);
        impl Drop for Close<'_> {
            fn drop(&mut self) {
                self.0.set(None);
            }
        }
        let _close = Close(self);
        loop {
            if self.get().is_none_or(|lane| lane.pending_calls().is_none()) {
                let opened =
                    timeout(CONNECT_TIMEOUT, Lane::open_for_node(address, ticket, dialer)).await;
                self.set(opened.ok().and_then(Result::ok));
            }
            sleep(REOPEN_EVERY).await;
        }
    }

    /// Sends a request and waits for its answer. `None` if the request must use gRPC.
    ///
    /// # Errors
    /// The request was sent, and may have been applied.
    pub(super) async fn forward(
        &self,
        request: &wire::ForwardRequest,
        limit: Duration,
    ) -> Result<Option<wire::ForwardResponse>, Failed> {
        use wire::Operation::{
            ConfirmIndex, MergeItems, ReadBundle, Terms, Transaction, WriteBundle,
        };
        let operation = request.operation();
        let is_served = lane::serves(operation)
            || matches!(
                operation,
                Transaction | ConfirmIndex | MergeItems | ReadBundle | WriteBundle | Terms
            );
        let Some(lane) = self.get().filter(|_| is_served) else { return Ok(None) };
        match timeout(limit, lane.forward(request)).await.map_err(|_| Failed::silence())? {
            Ok(Some(reply)) => {
                response(reply).map(Some).ok_or_else(|| Failed::lost("the answer is invalid"))
            }
            Err(CallFailure::Broken) if Effect::of_operation(operation) == Effect::Write => {
                Err(Failed::lost("the connection broke"))
            }
            Ok(None) | Err(_) => Ok(None),
        }
    }

    fn get(&self) -> Option<Arc<Lane>> {
        self.0.read().clone()
    }

    fn set(&self, lane: Option<Lane>) {
        *self.0.write() = lane.map(Arc::new);
    }
}

fn response(reply: Reply) -> Option<wire::ForwardResponse> {
    match reply.kind {
        Kind::Answer => wire::ForwardResponse::decode(reply.message).ok(),
        // The lane has refused the call because of a limit.
        Kind::Error => {
            let error =
                wire::forward_response::Result::Error(ErrorDetail::decode(reply.message).ok()?);
            Some(wire::ForwardResponse { result: Some(error), ..Default::default() })
        }
        Kind::TooLarge | Kind::Pong | Kind::Goodbye => None,
    }
}

#[cfg(test)]
mod tests {
    use stator_proto::lane::FORWARD_HELLO;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    use super::*;

    /// Returns a lane whose other end breaks the connection when a call arrives.
    async fn breaking_lane() -> ForwardLane {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("an address").to_string();
        tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await?;
            stream.read_exact(&mut [0; FORWARD_HELLO.len() + 8]).await?;
            stream.write_all(&FORWARD_HELLO).await?;
            stream.read_u8().await
        });
        let lane = ForwardLane::default();
        lane.set(Some(Lane::open_for_node(&address, 1, &Dialer::default()).await.expect("a lane")));
        lane
    }

    #[tokio::test]
    async fn a_write_falls_back_to_grpc_only_if_it_was_not_sent() {
        let falls_back = async |lane: &ForwardLane, operation: wire::Operation| {
            let request =
                wire::ForwardRequest { operation: operation.into(), ..Default::default() };
            matches!(lane.forward(&request, Duration::from_secs(60)).await, Ok(None))
        };
        assert!(falls_back(&breaking_lane().await, wire::Operation::GetItem).await);
        let lane = breaking_lane().await;
        assert!(!falls_back(&lane, wire::Operation::PutItem).await, "it may have arrived");
        assert!(falls_back(&lane, wire::Operation::PutItem).await, "the lane is closed");
    }
}
