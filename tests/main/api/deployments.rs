//! The databases that the tests use, and how they connect.
//!
//! Tests share the databases, which stop soon after the last test that uses them. The next process
//! deletes their files.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock, Weak};
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use stator::{
    CallOptions, Client, ConsumedCapacity, Database, GrpcTransport, KeyType, RetryPolicy,
    ReturnConsumedCapacity, Transport,
};
use stator_model::sync::Mutex;
use stator_model::{Answer, Error, Request};
use stator_proto::operation::operation_of;
use stator_proto::peer::v1::Operation;
#[cfg(feature = "cli")]
use stator_server::config::LogFormat;
use stator_server::config::{ByteSize, EngineKind, NodeConfig};
use stator_test_support::wait::Wait;
use tempfile::TempDir;
use tokio::runtime::Runtime;
use tokio::sync::OnceCell;

use crate::in_process::{Cluster, patient_client, small_node};

/// The general timeout of tests.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(30);

/// A database, and how to connect to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Deployment {
    /// Embedded, in memory.
    Memory,
    /// Embedded, on disk.
    Disk,
    /// One node, over gRPC.
    SingleNode,
    /// One node on sled, over gRPC.
    Sled,
    /// Three nodes, over gRPC. The client sends requests to the leaders.
    Cluster,
    /// The same three nodes. The client sends requests to the nodes in turn.
    AnyNode,
}

/// The runtime of the nodes, which run longer than the tests that start them.
static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| {
    // Logs of the nodes, for debugging: `STATOR_LOG_FILTER=stator=debug`.
    #[cfg(feature = "cli")]
    if let Ok(filter) = std::env::var("STATOR_LOG_FILTER") {
        stator_server::telemetry::install(LogFormat::Text, &filter).expect("a filter");
    }
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .expect("a runtime")
});

pub(crate) fn run(test: impl Future<Output = ()>) {
    let databases = Databases::shared();
    RUNTIME.block_on(test);
    // Keep them for the next test, but not for the rest of the process: idle nodes with many tables
    // slow other tests down.
    std::thread::spawn(move || {
        std::thread::sleep(Duration::from_secs(1));
        drop(databases);
    });
}

/// The databases of all deployments. Each starts at its first use.
#[derive(Default)]
struct Databases {
    memory: OnceCell<Database>,
    disk: OnceCell<Database>,
    single_node: OnceCell<Cluster>,
    sled: OnceCell<Cluster>,
    cluster: OnceCell<Cluster>,
}

impl Databases {
    /// Returns the databases that other tests use, or else new ones.
    fn shared() -> Arc<Self> {
        static CURRENT: Mutex<Weak<Databases>> = Mutex::new(Weak::new());
        let mut current = CURRENT.lock();
        let databases = current.upgrade().unwrap_or_default();
        *current = Arc::downgrade(&databases);
        databases
    }
}

impl Deployment {
    pub(crate) async fn client(self) -> Client {
        let Databases { memory, disk, single_node, sled, cluster } = &*Databases::shared();
        match self {
            Self::Memory => {
                let open = || async { stator::in_memory().await.expect("opens") };
                memory.get_or_init(open).await.client()
            }
            Self::Disk => {
                let open = || async {
                    stator::open(directory("disk").keep().join("data")).await.expect("opens")
                };
                disk.get_or_init(open).await.client()
            }
            Self::SingleNode => {
                let node = single_node.get_or_init(|| start("served", 1)).await;
                patient_client(Recorder(node.transport()), RetryPolicy::default())
            }
            Self::Sled => {
                let start = || start_with("sled", 1, |_, config| config.engine = EngineKind::Sled);
                sled.get_or_init(start).await.client()
            }
            Self::Cluster => cluster.get_or_init(|| start("cluster", 3)).await.client(),
            Self::AnyNode => cluster.get_or_init(|| start("cluster", 3)).await.round_robin_client(),
        }
    }

    /// Returns a client, and the name of a new table with these keys.
    pub(crate) async fn table(
        self,
        partition: (&str, KeyType),
        sort: Option<(&str, KeyType)>,
    ) -> (Client, String) {
        let (client, name) = (self.client().await, table_name());
        let mut create =
            client.create_table().table_name(&name).partition_key(partition.0, partition.1);
        if let Some((sort, key_type)) = sort {
            create = create.sort_key(sort, key_type);
        }
        // Use several partitions, so that requests are routed and scans cross them.
        create.partitions(3).timeout(TIMEOUT).send().await.expect("created");
        client.wait_until_active(&name).await.expect("active");
        (client, name)
    }
}

/// Returns a table name that is unique in the process.
pub(crate) fn table_name() -> String {
    static TABLES: AtomicUsize = AtomicUsize::new(0);
    format!("table-{:05}", TABLES.fetch_add(1, Ordering::Relaxed))
}

/// Waits until a table is deleted.
pub(crate) async fn wait_until_deleted(client: &Client, table: &str) {
    let wait = Wait::start();
    loop {
        match client.describe_table().table_name(table).send().await {
            Err(error) if error.is_resource_not_found() => return,
            response => wait.again(format!("the table was not deleted: {response:?}")).await,
        }
    }
}

/// Creates a directory for this process. Deletes those of processes that have ended.
fn directory(name: &str) -> TempDir {
    let tmp = Path::new(env!("CARGO_TARGET_TMPDIR"));
    if let Ok(entries) = std::fs::read_dir(tmp) {
        for entry in entries.flatten() {
            let file_name = entry.file_name();
            let pid =
                file_name.to_str().and_then(|name| name.strip_prefix("api-")?.split('-').next());
            let pid = pid.and_then(|pid| pid.parse().ok());
            if pid.is_some_and(|pid| !stator_test_support::process::runs(pid)) {
                let _ = std::fs::remove_dir_all(entry.path());
            }
        }
    }
    let prefix = format!("api-{}-{name}-", std::process::id());
    TempDir::with_prefix_in(prefix, tmp).expect("a directory")
}

/// Starts nodes, which form a cluster if there are several, and waits until they serve.
pub(crate) async fn start(name: &str, count: usize) -> Cluster {
    start_with(name, count, |_, _| {}).await
}

/// Like [`start`], with settings that the caller changes.
pub(crate) async fn start_with(
    name: &str,
    count: usize,
    set_up: impl Fn(usize, &mut NodeConfig),
) -> Cluster {
    let common =
        NodeConfig { log_segment: ByteSize::mib(16), engine: EngineKind::Fjall, ..small_node() };
    let set_up = |number, config: &mut NodeConfig| {
        if count == 1 {
            config.initial_nodes.clear();
        }
        set_up(number, config);
    };
    Cluster::start_in(directory(name), &common, count, set_up).await
}

impl Cluster {
    /// Returns a client that knows all nodes and finds the leaders.
    pub(crate) fn client(&self) -> Client {
        // Unlike a patient client, it leaves a node that does not answer a read.
        Client::builder(self.transport()).timeout(TIMEOUT).build()
    }

    fn transport(&self) -> GrpcTransport {
        GrpcTransport::builder().endpoints(self.endpoints()).build().expect("endpoints")
    }

    /// Returns a client that uses one node only.
    pub(crate) fn client_of(&self, number: usize) -> Client {
        patient_client(single_node_transport(self.endpoint(number)), RetryPolicy::default())
    }

    /// Returns a client that sends requests to the nodes in turn.
    fn round_robin_client(&self) -> Client {
        let nodes = self.endpoints().into_iter().map(single_node_transport).collect();
        patient_client(RoundRobin { nodes, turn: AtomicUsize::new(0) }, RetryPolicy::default())
    }
}

fn single_node_transport(endpoint: String) -> GrpcTransport {
    // Use gRPC only, because the other client tests lanes.
    let transport = GrpcTransport::builder().endpoint(endpoint).direct(false).lanes(false);
    transport.build().expect("an endpoint")
}

static SENT: Mutex<BTreeSet<Operation>> = Mutex::new(BTreeSet::new());

/// The operations that clients of [`Deployment::Served`] have sent.
pub(crate) fn sent_operations() -> BTreeSet<Operation> {
    SENT.lock().clone()
}

/// Records the operation of each request.
struct Recorder(GrpcTransport);

impl Transport for Recorder {
    fn call<'a>(
        &'a self,
        request: &'a Request,
        options: CallOptions,
    ) -> BoxFuture<'a, Result<Answer, Error>> {
        SENT.lock().insert(operation_of(request));
        self.0.call(request, options).boxed()
    }

    fn call_with_capacity<'a>(
        &'a self,
        request: &'a Request,
        options: CallOptions,
        level: ReturnConsumedCapacity,
    ) -> BoxFuture<'a, Result<(Answer, Vec<ConsumedCapacity>), Error>> {
        SENT.lock().insert(operation_of(request));
        self.0.call_with_capacity(request, options, level)
    }
}

/// Sends requests to the nodes in turn.
struct RoundRobin {
    nodes: Vec<GrpcTransport>,
    turn: AtomicUsize,
}

impl Transport for RoundRobin {
    fn call<'a>(
        &'a self,
        request: &'a Request,
        options: CallOptions,
    ) -> BoxFuture<'a, Result<Answer, Error>> {
        let turn = self.turn.fetch_add(1, Ordering::Relaxed);
        self.nodes[turn % self.nodes.len()].call(request, options).boxed()
    }

    fn call_with_capacity<'a>(
        &'a self,
        request: &'a Request,
        options: CallOptions,
        level: ReturnConsumedCapacity,
    ) -> BoxFuture<'a, Result<(Answer, Vec<ConsumedCapacity>), Error>> {
        let turn = self.turn.fetch_add(1, Ordering::Relaxed);
        self.nodes[turn % self.nodes.len()].call_with_capacity(request, options, level)
    }
}
