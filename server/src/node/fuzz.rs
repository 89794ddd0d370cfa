//! Connects a fuzzer to a node.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::task::{Context, Poll};

use stator_server_protocols::listener::FuzzConnection;
use tonic::body::Body;
use tonic::codegen::Service;
use tonic::codegen::http::{Request, Response};
use tonic::service::Routes;

use super::Node;

/// A connection to a node, for the calls of clients and of other nodes.
#[derive(Clone)]
pub struct FuzzService(FuzzConnection);

impl FuzzService {
    /// Opens a connection that shares its limits with no other one.
    ///
    /// # Errors
    /// The node cannot create its services.
    pub async fn open(node: &Node) -> Result<Self, String> {
        FuzzConnection::connect(&node.inner, &node.entry).await.map(Self)
    }

    /// The address for lanes. It is served while the node and the current runtime exist.
    #[must_use]
    pub const fn lanes(&self) -> SocketAddr {
        self.0.lanes
    }
}

impl Service<Request<Body>> for FuzzService {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = <Routes as Service<Request<Body>>>::Future;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, call: Request<Body>) -> Self::Future {
        self.0.call(call)
    }
}
