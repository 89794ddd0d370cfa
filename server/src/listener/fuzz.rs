//! Access to a node's services for fuzzing. Calls skip the socket and HTTP/2; lanes use a real
//! socket.

use std::convert::Infallible;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::task::{Context, Poll};

use stator_machine::net::TcpListener;
use tonic::body::Body;
use tonic::codegen::Service;
use tonic::codegen::http::{Request, Response};
use tonic::service::Routes;

use super::budget::ConnectionBudget;
use super::connections::ConnectionState;
use super::{incoming, routes, shared};
use crate::entry::Entry;
use crate::parts::NodeParts;

/// A connection to a node, for the calls of clients and of other nodes.
#[derive(Clone)]
pub struct FuzzService {
    routes: Routes,
    conn: Arc<ConnectionState>,
    lanes: SocketAddr,
}

impl FuzzService {
    pub(crate) async fn connect(node: &Arc<NodeParts>, entry: &Arc<Entry>) -> Result<Self, String> {
        let options = super::HttpOptions::default();
        let (routes, _) = routes(node, entry, options).await?;
        let shared = shared(node);
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0).into()).await;
        let listener = listener.map_err(|error| error.to_string())?;
        let lanes = listener.local_addr().map_err(|error| error.to_string())?;
        // This listener serves lanes only.
        drop(incoming::connections(node.clone(), entry.clone(), listener, shared.clone(), options));
        let conn = shared.limits.enter(ConnectionBudget::of_connection(&shared.global), lanes.ip());
        Ok(Self { routes, conn, lanes })
    }

    /// The address for lanes. It is served while the node and the current runtime exist.
    #[must_use]
    pub const fn lanes(&self) -> SocketAddr {
        self.lanes
    }
}

impl Service<Request<Body>> for FuzzService {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = <Routes as Service<Request<Body>>>::Future;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, mut call: Request<Body>) -> Self::Future {
        call.extensions_mut().insert(self.conn.clone());
        self.routes.call(call)
    }
}
