//! The settings of a [`GrpcTransport`].

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use stator_machine::socket::Dialer;
use stator_model::error::Result;
use stator_proto::access::Access;

use super::nodes::{Connections, Nodes};
use super::routes::RouteCache;
use super::{GrpcTransport, Shared};
use crate::AccessKey;
use crate::endpoints::{has_https, parse_endpoints};

impl GrpcTransport {
    /// Starts to build a transport, which needs at least one endpoint.
    pub fn builder() -> GrpcTransportBuilder {
        GrpcTransportBuilder {
            endpoints: Vec::new(),
            channels_per_node: 1,
            connect_timeout: Duration::from_secs(1),
            connecting_max: None,
            direct: true,
            lanes: true,
            allows_stale: false,
            key: None,
            database: None,
            certs_dir: None,
            ca_file: None,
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
    connecting_max: Option<Duration>,
    direct: bool,
    lanes: bool,
    allows_stale: bool,
    key: Option<AccessKey>,
    database: Option<String>,
    certs_dir: Option<PathBuf>,
    ca_file: Option<PathBuf>,
}

impl GrpcTransportBuilder {
    /// Adds the endpoint of a node, such as `http://127.0.0.1:7400` or `127.0.0.1:7400`, or several
    /// with commas between them. The transport learns the other nodes of the cluster from the first
    /// one that answers. If an endpoint has `https://`, all connections use TLS.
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

    /// Sets how long it may take to connect, before the next node is tried. The default is 1 s. A
    /// slower TLS handshake continues, and is used if no other node is reached. A node gets the
    /// same time to answer its first probe, and at least twice as long while a write is pending.
    pub fn connect_timeout(mut self, timeout: Duration) -> Self {
        self.connect_timeout = timeout.min(Duration::from_secs(24 * 3600));
        self
    }

    /// Sets how long the transport's own methods wait for a connection to any node.
    #[doc(hidden)]
    pub fn connecting_max(mut self, time: Duration) -> Self {
        self.connecting_max = Some(time);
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

    /// Sets whether eventually consistent reads may return data of any age.
    /// By default they miss at most two seconds of writes, and fail without a quorum. It turns
    /// lanes off.
    pub fn allow_stale_reads(mut self, allows: bool) -> Self {
        self.allows_stale = allows;
        self
    }

    /// Sets the access key. The transport sends it only with TLS, or to this machine.
    pub fn access_key(mut self, key: AccessKey) -> Self {
        self.key = Some(key);
        self
    }

    /// Chooses a database of `stator local --separate-databases`, by its name `KEY_REGION`. Other
    /// servers ignore it. It turns lanes off, and cannot be combined with an access key.
    pub fn database(mut self, name: impl Into<String>) -> Self {
        self.database = Some(name.into());
        self
    }

    /// Uses TLS, and trusts the authority `ca.crt` in a folder. Without an access key, the client
    /// is the administrator of `admin.crt` and `admin.key`, if the folder has them.
    pub fn certs_dir(mut self, dir: impl Into<PathBuf>) -> Self {
        self.certs_dir = Some(dir.into());
        self
    }

    /// Uses TLS, and trusts the authorities in a PEM file. By default, `https://` trusts those of
    /// the operating system.
    pub fn ca_file(mut self, file: impl Into<PathBuf>) -> Self {
        self.ca_file = Some(file.into());
        self
    }

    /// Builds the transport. It connects on first use.
    ///
    /// # Errors
    /// `ValidationException` if there is no endpoint or one is invalid, if a certificate cannot be
    /// read, or if the access key would cross a network without TLS.
    pub fn build(self) -> Result<GrpcTransport> {
        self.build_with(self.access()?)
    }

    pub(crate) fn build_with(&self, access: Access) -> Result<GrpcTransport> {
        let endpoints: Vec<_> =
            self.endpoints.iter().flat_map(|given| parse_endpoints(given)).collect();
        let has_lanes = self.lanes && self.database.is_none() && !self.allows_stale;
        let connections = Connections {
            channels: self.channels_per_node,
            lanes: if has_lanes { self.channels_per_node } else { 0 },
            timeout: self.connect_timeout,
            access,
        };
        let nodes = Nodes::new(&endpoints, connections)?;
        let routes = RouteCache::default();
        let Self { direct, allows_stale, connecting_max, .. } = *self;
        let shared =
            Shared { nodes, routes, direct, allows_stale, forwarded: 0_u64.into(), connecting_max };
        Ok(GrpcTransport { shared: Arc::new(shared) })
    }

    /// Reads the certificates.
    pub(crate) fn access(&self) -> Result<Access> {
        let has_files = self.certs_dir.is_some() || self.ca_file.is_some();
        let uses_tls = has_files || self.endpoints.iter().any(|given| has_https(given));
        let dialer = if uses_tls { self.tls_dialer()? } else { Dialer::default() };
        let access = Access::new(dialer, self.key.clone().map(|key| key.0));
        let Some(name) = &self.database else { return Ok(access) };
        let refused = |why: &str| {
            stator_model::Error::validation(format!("cannot use the database {name:?}: {why}"))
        };
        if self.key.is_some() {
            return Err(refused("only `stator local` has databases, and it takes no access key"));
        }
        access.with_database(name).ok_or_else(|| refused("its name has a control character"))
    }

    #[cfg(feature = "tls")]
    fn tls_dialer(&self) -> Result<Dialer> {
        let dir = self.certs_dir.as_deref();
        let tls = stator_tls::ClientTls::new(self.ca_file.as_deref(), dir, self.key.is_none());
        tls.map(Dialer::new).map_err(|error| stator_model::Error::validation(error.to_string()))
    }

    #[cfg(not(feature = "tls"))]
    fn tls_dialer(&self) -> Result<Dialer> {
        let why =
            "https:// and certificates need the feature \"tls\" of stator-client or stator-db";
        Err(stator_model::Error::validation(why))
    }
}
