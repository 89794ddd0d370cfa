//! Opens the listeners of a node, and reloads the keys and certificates that protect them.

use std::net::SocketAddr;
use std::sync::Arc;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use stator_machine::net::TcpListener;
use stator_server_base::config::{AccessKeys, ConfigError, NodeConfig};
use stator_server_base::errors::{StartError, refused};
use stator_server_control::parts::NodeParts;
use stator_server_data::identity::Problem;
use stator_server_data::local_faults::Faults;
use stator_server_protocols::listener::{DatabaseServices, HttpOptions, serve, serve_admin};

use super::standalone::Purpose;
use super::{Node, READY_POLL_INTERVAL, Sockets};

impl Node {
    /// Takes over the access keys of settings that were read again. Other settings do not change.
    ///
    /// # Errors
    /// The settings could not be read, or would turn access keys on or off. The node keeps its
    /// keys, and counts the failure.
    pub fn reload(&self, config: Result<NodeConfig, ConfigError>) -> Result<(), ConfigError> {
        let reloaded =
            config.and_then(|it| self.inner.access.file_keys.replace_keys(it.access_keys));
        if let Some(security) = &self.inner.access.security {
            let problem = reloaded.as_ref().err().map(ToString::to_string);
            security.set_problem(Problem::FileKeys, problem);
        }
        reloaded.inspect_err(|_| self.inner.metrics.reload_failed())
    }

    /// Keeps only the keys that an invalid file still has. With none, the node accepts none.
    #[doc(hidden)]
    pub fn keep_access_keys(&self, remaining: AccessKeys) {
        self.inner.access.file_keys.set_keys(remaining);
    }

    /// The faults of a server for tests. On a node of a cluster, the result has no effect.
    #[doc(hidden)]
    #[must_use]
    pub fn faults(&self) -> Arc<Faults> {
        self.entry.faults().cloned().unwrap_or_default()
    }

    /// Loads the certificates again if their files have changed. The node also does so by itself.
    /// `None` if it has no certificates.
    ///
    /// # Errors
    /// The files are invalid. The node keeps its certificates, and logs the failure.
    pub fn reload_certificates(&self) -> Option<Result<(), String>> {
        Some(self.inner.access.security.as_ref()?.reload(&self.inner.metrics))
    }

    fn http_options(&self) -> HttpOptions {
        // Only a server for tests listens without being able to have peers.
        HttpOptions { answers_as_dynamodb_local: self.inner.peers.is_none(), databases: None }
    }

    /// Starts a further database of a server for tests, whose listeners call the returned services.
    ///
    /// # Errors
    /// Those of [`Node::embedded`].
    #[doc(hidden)]
    pub fn separate_database(
        config: NodeConfig,
        in_memory: bool,
    ) -> BoxFuture<'static, Result<(Self, DatabaseServices), StartError>> {
        Box::pin(async move {
            let mut node = Self::standalone(config, in_memory, Purpose::Tests(None)).await?;
            let options = node.http_options();
            let console = stator_server_console::router(node.entry.clone());
            let services =
                DatabaseServices::new(node.inner.clone(), node.entry.clone(), console, options);
            let (services, counting) = services.await.map_err(refused)?;
            node.until_stopped("the count of copies", counting);
            node.until_stopped("the history of requests", node.inner.activity.clone().run());
            Ok((node, services))
        })
    }

    /// Opens the listeners, if the node has sockets.
    pub(super) fn listen(&mut self, sockets: Option<Sockets>) -> Result<(), StartError> {
        let Some(sockets) = sockets else { return Ok(()) };
        let listening = sockets.address()?;
        self.listening = Some(listening);
        let http = sockets.http;
        self.http = http.as_ref().map(TcpListener::local_addr).transpose().map_err(refused)?;
        let data = self.inner.dir.as_ref().map(|dir| dir.path().display().to_string());
        self.inner.status.events.info(format!(
            "node {} starts: version {}, at {listening}, with its data in {}",
            self.id(),
            env!("CARGO_PKG_VERSION"),
            data.as_deref().unwrap_or("memory")
        ));
        self.until_stopped("the history of requests", self.inner.activity.clone().run());
        // A debugger often pauses a server for tests, together with its callers.
        if self.inner.peers.is_some() {
            let entry = self.entry.clone();
            let watch = async move { entry.late_writes.watch_pauses().await };
            self.until_stopped("the detection of pauses", watch);
        }
        log_protection(&self.inner, listening);
        let options = HttpOptions { databases: sockets.databases, ..self.http_options() };
        let listener =
            serve(self.inner.clone(), self.entry.clone(), sockets.listener, http, options.clone());
        let started = started_if_alone(self.inner.clone());
        let started = released(sockets.hold.clone()).then(|()| started);
        self.while_serving("the server for clients and nodes", started.then(|()| listener));
        if let Some(admin) = sockets.admin {
            self.admin = Some(admin.local_addr().map_err(refused)?);
            let console = stator_server_console::router(self.entry.clone());
            let listener =
                serve_admin(self.inner.clone(), self.entry.clone(), console, admin, options);
            let listener = released(sockets.hold).then(|()| listener);
            self.while_serving("the server for operators", listener);
        }
        Ok(())
    }
}

/// Logs who can use the node.
fn log_protection(node: &NodeParts, listening: SocketAddr) {
    let config = &node.config;
    config.access_keys.warn_of_unusual_values();
    if node.access.is_required() {
        tracing::info!("the node requires TLS, and a key or a certificate of each caller");
    } else if node.access.security.is_some() {
        tracing::warn!(
            "the node serves callers without TLS and without a key until `stator cert require-tls`"
        );
    } else if config.access_keys.is_empty() {
        tracing::info!(
            "DynamoDB's API accepts all credentials, because no access keys are set (--access-keys)"
        );
    } else if config.insecure_peers {
        tracing::warn!(
            "programs that can reach {listening} can pose as a node, and use all data without a key (--insecure-peers)"
        );
    } else {
        tracing::info!("the node requires an access key of each caller");
    }
}

/// Resolves when a node without other nodes can serve every request. Its clients wait in the
/// socket's queue meanwhile. Other nodes must listen at once, because they start together.
async fn started_if_alone(node: Arc<NodeParts>) {
    let state = &node.state;
    let is_alone = node.peers.as_ref().is_none_or(|peers| peers.nodes().is_empty());
    let started = async {
        while is_alone && !(state.has_joined() || state.has_failed() || state.is_stopping()) {
            tokio::time::sleep(READY_POLL_INTERVAL).await;
        }
    };
    let _ = tokio::time::timeout(node.config.request_timeout, started).await;
}

/// Resolves when the result of [`Sockets::hold`] is dropped.
async fn released(hold: Option<tokio::sync::watch::Receiver<()>>) {
    if let Some(mut hold) = hold {
        _ = hold.changed().await;
    }
}
