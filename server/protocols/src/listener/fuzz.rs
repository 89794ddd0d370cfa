//! Access to a node's services for fuzzing. Calls skip the socket and HTTP/2; lanes use a real
//! socket.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use stator_machine::net::TcpListener;
use stator_server_control::parts::NodeParts;
use stator_server_entry::Entry;
use tonic::body::Body;
use tonic::codegen::Service;
use tonic::codegen::http::Request;
use tonic::service::Routes;

use super::connections::ConnectionState;
use super::{connection_limits, incoming, routes};

/// A connection to a node, for the calls of clients and of other nodes.
#[derive(Clone)]
pub struct FuzzConnection {
    routes: Routes,
    conn: Arc<ConnectionState>,
    pub lanes: SocketAddr,
}

impl FuzzConnection {
    pub async fn connect(node: &Arc<NodeParts>, entry: &Arc<Entry>) -> Result<Self, String> {
        let options = super::HttpOptions::default();
        let (routes, _) = routes(node, entry, options.clone()).await?;
        let limits = connection_limits(node);
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0).into()).await;
        let listener = listener.map_err(|error| error.to_string())?;
        let lanes = listener.local_addr().map_err(|error| error.to_string())?;
        // This listener serves lanes only.
        drop(incoming::connections(node.clone(), entry.clone(), listener, limits.clone(), options));
        Ok(Self { routes, conn: limits.enter(lanes.ip()), lanes })
    }

    /// Passes a call to the services.
    pub fn call(&mut self, mut call: Request<Body>) -> <Routes as Service<Request<Body>>>::Future {
        call.extensions_mut().insert(self.conn.clone());
        self.routes.call(call)
    }
}
