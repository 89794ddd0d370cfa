//! The settings of a [`GrpcTransport`].

use std::sync::Arc;
use std::time::Duration;

use stator_model::error::Result;

use super::nodes::{Connections, Nodes};
use super::routes::RouteCache;
use super::{GrpcTransport, Shared};
use crate::endpoints::parse_endpoints;

impl GrpcTransport {
    /// Starts to build a transport, which needs at least one endpoint.
    pub fn builder() -> GrpcTransportBuilder {
        GrpcTransportBuilder {
            endpoints: Vec::new(),
            channels_per_node: 1,
            connect_timeout: Duration::from_secs(1),
            direct: true,
            lanes: true,
        }
    }
}

/// Builds a [`GrpcTransport`].
#[derive(Clone, Debug)]
#[must_use]
pub struct GrpcTransportBuilder {
    endpoints: Vec<String>,
    channels_per_node: usize,
    connect_timeout: Duration,
    direct: bool,
    lanes: bool,
}

impl GrpcTransportBuilder {
    /// Adds the endpoint of a node, such as `http://127.0.0.1:7400` or `127.0.0.1:7400`, or several
    /// with commas between them. The transport learns the other nodes of the cluster from the first
    /// one that answers.
    pub fn endpoint(mut self, endpoint: impl Into<String>) -> Self {
        self.endpoints.push(endpoint.into());
        self
    }

    /// Adds the endpoints of several nodes, in the forms that [`endpoint`](Self::endpoint) accepts.
    pub fn endpoints<T: Into<String>>(mut self, endpoints: impl IntoIterator<Item = T>) -> Self {
        self.endpoints.extend(endpoints.into_iter().map(Into::into));
        self
    }

    /// Sets the number of connections to each node. The default is 1. A node serves each connection
    /// with one core.
    pub fn channels_per_node(mut self, channels: usize) -> Self {
        self.channels_per_node = channels.max(1);
        self
    }

    /// Sets how long it may take to connect. The default is 1 s.
    pub fn connect_timeout(mut self, timeout: Duration) -> Self {
        self.connect_timeout = timeout;
        self
    }

    /// Sets whether to send requests directly to leaders. The default is true. If false, only the
    /// given endpoints are used, which is necessary when they are proxies.
    pub fn direct(mut self, direct: bool) -> Self {
        self.direct = direct;
        self
    }

    /// Sets whether requests for single items can use [lanes](stator_proto::lane) instead of gRPC.
    /// The default is true.
    pub fn lanes(mut self, lanes: bool) -> Self {
        self.lanes = lanes;
        self
    }

    /// Builds the transport. It connects on first use.
    ///
    /// # Errors
    /// `ValidationException` if there is no endpoint, or one is invalid.
    pub fn build(self) -> Result<GrpcTransport> {
        let endpoints: Vec<_> =
            self.endpoints.iter().flat_map(|given| parse_endpoints(given)).collect();
        let connections = Connections {
            channels: self.channels_per_node,
            lanes: if self.lanes { self.channels_per_node } else { 0 },
            timeout: self.connect_timeout,
        };
        let nodes = Nodes::new(&endpoints, connections)?;
        let routes = RouteCache::default();
        Ok(GrpcTransport { shared: Arc::new(Shared { nodes, routes, direct: self.direct }) })
    }
}
