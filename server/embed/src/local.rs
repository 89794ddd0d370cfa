//! A server for tests in this process: an embedded database that also serves all protocols.

mod databases;
mod faults;
mod init;
mod paths;
mod reset;
mod unfinished;

use std::fmt;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use stator_client::Client;
use stator_server::config::{ByteSize, NodeConfig, TriggerSettings};
use stator_server::{Node, Sockets};

use self::databases::Registry;
use self::init::Init;
use self::unfinished::Unfinished;
use crate::{Database, OpenError};

/// The folder for the data, inside the given one. The given folder may contain other files.
const DATA_FOLDER: &str = "stator-local";

/// Starts an empty server for tests, in memory and on a free port. It stops when it is dropped.
///
/// Pass [`LocalServer::endpoint`] to `endpoint_url` in the configuration of `aws-sdk-dynamodb`.
///
/// ```
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let server = stator::local().await?;
/// let client = stator::Client::connect([server.endpoint()])?;
/// assert!(client.list_tables().send().await?.table_names.is_empty());
/// # Ok(())
/// # }
/// ```
///
/// # Errors
/// If no port is free, or a thread cannot be started.
pub async fn local() -> Result<LocalServer, OpenError> {
    LocalOptions::new().start().await
}

/// Options of a server for tests.
#[derive(Clone, Debug)]
pub struct LocalOptions {
    config: NodeConfig,
    in_memory: bool,
    are_separate: bool,
    init: Init,
    realistic_seed: Option<u64>,
}

impl Default for LocalOptions {
    fn default() -> Self {
        let config = NodeConfig {
            listen: (Ipv4Addr::LOCALHOST, 0).into(),
            admin_listen: None,
            // Choosing the address is the only consent that a server for tests needs.
            insecure: true,
            has_extensions: false,
            table_partitions: 1,
            log_segment: ByteSize::mib(8),
            log_budget: ByteSize::mib(256),
            min_free: ByteSize::mib(8),
            ..NodeConfig::default()
        };
        Self {
            config,
            in_memory: true,
            are_separate: false,
            init: Init::default(),
            realistic_seed: None,
        }
    }
}

impl LocalOptions {
    /// Creates the default options: the data is in memory, and the server listens on a free port of
    /// 127.0.0.1.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets the address to listen on. Port 0 picks a free one. The server checks no credentials.
    #[must_use]
    pub const fn listen(mut self, address: SocketAddr) -> Self {
        self.config.listen = address;
        self
    }

    /// Opens an admin port, which serves the console and metrics.
    #[must_use]
    pub const fn admin_listen(mut self, address: SocketAddr) -> Self {
        self.config.admin_listen = Some(address);
        self
    }

    /// Sets whether other machines may view and change data in the console. The default is false.
    #[must_use]
    pub const fn insecure_console(mut self, is_open: bool) -> Self {
        self.config.insecure_console = is_open;
        self
    }

    /// Sends traces to an OpenTelemetry collector, such as `http://localhost:4318`. It needs the
    /// feature `otlp`.
    #[must_use]
    pub fn otlp_endpoint(mut self, url: impl Into<String>) -> Self {
        self.config.otlp_endpoint = Some(url.into());
        self
    }

    /// Keeps the data in the subfolder `stator-local` of `dir`, instead of in memory.
    #[must_use]
    pub fn dir(mut self, dir: impl Into<PathBuf>) -> Self {
        self.config.data_dir = dir.into().join(DATA_FOLDER);
        self.in_memory = false;
        self
    }

    /// Keeps backups, exports and the files for imports in a folder, or in a bucket such as
    /// `s3://BUCKET?endpoint=URL`. By default, they are with the data.
    #[must_use]
    pub fn backup_store(mut self, url: impl Into<String>) -> Self {
        self.config.backup_store = Some(url.into());
        self
    }

    /// Lets exports and imports use a further bucket, such as `s3://files` or `s3://*?endpoint=URL`.
    #[must_use]
    pub fn allow_bucket(mut self, url: impl Into<String>) -> Self {
        self.config.transfer_buckets.push(url.into());
        self
    }

    /// Allows web pages of an origin, such as `http://localhost:3000`, to use the server. `*`
    /// allows all.
    #[must_use]
    pub fn allow_origin(mut self, origin: impl Into<String>) -> Self {
        self.config.cors.push(origin.into());
        self
    }

    /// Sets whether DynamoDB's API has Stator's extensions, as on a cluster: an SDK's retry then
    /// takes effect once. The default is false, which applies a retry again, as DynamoDB does.
    ///
    /// With extensions, the folder of an older version moves to the newest format.
    #[must_use]
    pub const fn extensions(mut self, are_enabled: bool) -> Self {
        self.config.has_extensions = are_enabled;
        self
    }

    /// Sets whether tables are limited to their provisioned throughput. The default is false.
    #[must_use]
    pub const fn enforce_throughput(mut self, is_enforced: bool) -> Self {
        self.config.enforces_throughput = is_enforced;
        self
    }

    /// Refuses requests over the network beyond this many per second with `ThrottlingException`.
    /// The default is 0, which means no limit.
    #[must_use]
    pub const fn rate(mut self, per_second: u32) -> Self {
        self.config.anonymous_rate = per_second;
        self
    }

    /// Sets the memory for the vector indexes of each database, in bytes. The default is 512 MiB.
    #[must_use]
    pub const fn vector_memory_bytes(mut self, bytes: u64) -> Self {
        self.config.vector_memory = Some(ByteSize::new(bytes));
        self
    }

    /// Sets the hosts, secrets and endpoints for triggers. By default, they may call only loopback.
    #[must_use]
    pub fn trigger_settings(mut self, settings: TriggerSettings) -> Self {
        self.config.triggers = settings;
        self
    }

    /// The settings of the server's node, which the flags of `stator local` change.
    #[doc(hidden)]
    pub const fn config_mut(&mut self) -> &mut NodeConfig {
        &mut self.config
    }

    /// Applies the settings of triggers to a started node, and waits until it is ready.
    async fn open(&self, node: Node) -> Result<Database, OpenError> {
        let mut triggers = self.config.triggers.clone();
        triggers.trigger_hosts.get_or_insert_with(|| vec!["loopback".to_owned()]);
        if let Err(error) = node.set_trigger_settings(&triggers) {
            node.shutdown().await;
            return Err(OpenError::new(error));
        }
        let database = Database::when_ready(node).await?;
        // An older format would ignore the ids of calls.
        if self.config.has_extensions {
            database.upgrade_format().await.map_err(OpenError::new)?;
        }
        Ok(database)
    }

    /// Whether [`Self::prepare`] can create tables.
    fn creates_tables(&self) -> bool {
        !self.init.is_empty()
    }

    /// Prepares a database that has just started with this data directory.
    async fn prepare(&self, database: &Database, dir: &Path) -> Result<(), OpenError> {
        let has_kinesis = self.config.triggers.kinesis_endpoint.is_some();
        let unfinished = Unfinished((!self.in_memory).then_some(dir));
        self.init.run(database, unfinished, has_kinesis).await.map_err(OpenError::new)?;
        if let Some(seed) = self.realistic_seed {
            database.faults().add_realistic(seed);
        }
        Ok(())
    }

    /// Starts the server, and waits until it is ready.
    ///
    /// # Errors
    /// If an option is invalid, the port is in use, or the folder cannot be used.
    pub async fn start(mut self) -> Result<LocalServer, OpenError> {
        self.resolve_paths();
        self.choose_folder();
        let mut sockets = Sockets::bind(&self.config).await.map_err(OpenError::new)?;
        let address = self.config.advertised(sockets.address().map_err(OpenError::new)?);
        let others = self.are_separate.then(|| {
            let mut shared = self.clone();
            shared.config.admin_listen = sockets.admin_address();
            Arc::new(Registry::new(shared, &address))
        });
        if let Some(others) = others.clone() {
            sockets.share_with(others);
        }
        // Tools take any answer for readiness.
        let _hold = sockets.hold();
        let node = Node::local(self.config.clone(), self.in_memory, sockets)
            .await
            .map_err(OpenError::new)?;
        let admin_endpoint =
            node.admin().map(|at| format!("http://{}", NodeConfig::default().advertised(at)));
        let database = self.open(node).await?;
        self.prepare(&database, &self.config.data_dir).await?;
        Ok(LocalServer { endpoint: format!("http://{address}"), admin_endpoint, database, others })
    }
}

/// A running server for tests. Dropping it stops it.
pub struct LocalServer {
    endpoint: String,
    admin_endpoint: Option<String>,
    database: Database,
    others: Option<Arc<Registry>>,
}

impl LocalServer {
    /// The URL for DynamoDB's SDKs and for [`Client::connect`], such as `http://127.0.0.1:41234`.
    #[must_use]
    pub fn endpoint(&self) -> &str {
        &self.endpoint
    }

    /// The URL of the admin port, if the server has one.
    #[must_use]
    pub fn admin_endpoint(&self) -> Option<&str> {
        self.admin_endpoint.as_deref()
    }

    /// Returns a client that calls the server without the network. The server runs while it exists.
    #[must_use]
    pub fn client(&self) -> Client {
        self.database.client()
    }

    /// Resolves with the reason if the server cannot continue, for example because its disk has
    /// failed.
    pub async fn failed(&self) -> String {
        self.database.failed().await
    }

    /// Stops the server like [`Database::close`], after its requests have ended.
    pub async fn close(self) -> bool {
        let is_closed = self.database.close().await;
        match self.others {
            Some(others) if is_closed => others.close().await,
            _ => is_closed,
        }
    }
}

impl fmt::Debug for LocalServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LocalServer").field("endpoint", &self.endpoint).finish_non_exhaustive()
    }
}
