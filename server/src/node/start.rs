//! Starts a node. Everything is checked before anything is changed.

use std::fmt;
#[cfg(feature = "server")]
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use stator_consensus::{Event, NodeId};
#[cfg(feature = "grpc")]
use stator_machine::net::TcpListener;
use stator_machine::random;
use stator_replicas::disk_space::DiskSpace;
use stator_replicas::feeds::FeedProgress;
use stator_replicas::host::{NoPeers, Outbound};
use stator_replicas::inventory::Inventory;
use stator_replicas::lifecycle::Lifecycle;
use stator_replicas::runtime::Runtime;
use stator_replicas::wiring::{BatchSizes, LoopOptions, connect};
use stator_replicas::{Replicas, Resources};
use stator_storage::Error;
use stator_storage::engine::{Engine, noted_damage};
use stator_storage::partition::{KnownItems, PartitionSpec};
use tokio::sync::Notify;

use super::open::{OpenContext, open, refuse_losses};
use super::sockets::Sockets;
use super::state::NodeState;
use super::storage::{FileStorage, Storage};
use super::stored_replicas::resume;
use super::{Inner, Node, loops, rebuild};
use crate::admission::{Admission, AdmissionContext};
use crate::catalog::records::NodeRecord;
use crate::catalog::state::Catalog;
use crate::clock::Clock;
use crate::clock::cluster::ClusterClock;
use crate::clock::steady::Steady;
use crate::config::{EngineKind, NodeConfig};
use crate::dir::{CatalogMember, DataDir, Mode};
use crate::faults::Faults;
use crate::feeds::OtherRegions;
use crate::membership::identity::{self, NodeIdentity};
use crate::membership::liveness::NodeLiveness;
use crate::metrics::Metrics;
use crate::peers::introduction::OwnIdentity;
use crate::peers::{PeerContext, Peers};
use crate::routing::{Router, RoutingState};
use crate::runtime::{TokioExecutor, run_blocking};
use crate::serve::Service;
use crate::snapshots::ReceivedSnapshots;
use crate::telemetry::{RequestIds, SlowLog};
use crate::upkeep::disk_pace::DiskPace;
use crate::verify::Verify;

/// How often the engine is flushed.
const FLUSH_EVERY: Duration = Duration::from_millis(500);

/// Why a node cannot start, in one line for an operator.
#[derive(Debug)]
pub struct StartError(String);

impl fmt::Display for StartError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for StartError {}

pub(crate) fn refused(why: impl fmt::Display) -> StartError {
    StartError(why.to_string())
}

/// The error for an engine that cannot be read. A damaged file is recorded for the next start.
fn damaged(error: Error, engine: &dyn Engine, have_others_data: bool) -> StartError {
    let is_noted = matches!(error, Error::Corruption { .. })
        && matches!(engine.find_damage(), Ok(Some(_)))
        && have_others_data;
    if is_noted {
        refused(format!(
            "{error}. Start the node again: it then gets its data from the other nodes"
        ))
    } else {
        refused(error)
    }
}

impl Node {
    /// Starts a node that serves clients and other nodes.
    ///
    /// # Errors
    /// Why it cannot start, in one line. The data directory is not changed then, except after a disk error.
    pub async fn serve(config: NodeConfig, sockets: Sockets) -> Result<Self, StartError> {
        Self::serve_on(Arc::new(FileStorage), config, sockets).await
    }

    /// Starts a node like [`Node::serve`], with other disks and another engine than those of the data directory.
    ///
    /// # Errors
    /// Those of [`Node::serve`].
    pub async fn serve_on(
        storage: Arc<dyn Storage>,
        config: NodeConfig,
        sockets: Sockets,
    ) -> Result<Self, StartError> {
        config.validate().map_err(refused)?;
        let listening = sockets.address()?;
        let address = config.advertised(listening);
        let dir = DataDir::open(&config.data_dir, config.engine, Mode::Cluster).map_err(refused)?;
        let is_rebuilt = rebuild::is_needed(&config, &dir).await?;
        let identity = identity::determine(&config, &dir, &address).await?;
        let data = (storage, Some(dir));
        Self::start(config, data, is_rebuilt, identity, address, Some(sockets)).await
    }

    /// Opens an embedded database: a single node without sockets. With `in_memory`, it stores nothing on disk.
    ///
    /// # Errors
    /// Why it cannot start, in one line.
    pub async fn embedded(mut config: NodeConfig, in_memory: bool) -> Result<Self, StartError> {
        if config.rebuild_engine {
            return Err(refused(rebuild::NO_OTHER_NODE));
        }
        let dir = if in_memory {
            config.engine = EngineKind::Memory;
            None
        } else {
            Some(DataDir::open(&config.data_dir, config.engine, Mode::Embedded).map_err(refused)?)
        };
        let identity = NodeIdentity {
            own: NodeId(1),
            cluster_id: None,
            catalog: vec![CatalogMember {
                node_id: 1,
                replica_id: 1,
                address: "embedded".to_owned(),
                incarnation: None,
            }],
        };
        let data: (Arc<dyn Storage>, _) = (Arc::new(FileStorage), dir);
        Self::start(config, data, false, identity, "embedded".to_owned(), None).await
    }

    async fn start(
        config: NodeConfig,
        (storage, dir): (Arc<dyn Storage>, Option<DataDir>),
        is_rebuilt: bool,
        identity: NodeIdentity,
        address: String,
        sockets: Option<Sockets>,
    ) -> Result<Self, StartError> {
        let faults = Faults::of(&config).map_err(refused)?;
        let catalog: Vec<NodeId> =
            identity.catalog.iter().map(|member| NodeId(member.node_id)).collect();
        let steady = dir.as_ref().and_then(|dir| Steady::read(dir.path())).unwrap_or_default();
        let time = ClusterClock::new(faults.clock(), identity.own, catalog.clone(), steady);
        let clock: Arc<dyn Clock> = time.clone();
        let incarnation = dir.as_ref().map_or_else(random, |dir| dir.identity().incarnation);
        let metrics = Arc::new(Metrics::new(1, clock.wall_ms()));
        let opening = OpenContext {
            storage,
            salt: incarnation,
            metrics: metrics.clone(),
            faults: faults.clone(),
            clock: clock.clone(),
        };
        let have_others_data = catalog.len() > 1;
        let (stores, found, config, dir) = run_blocking(move || {
            let stores = open(&config, dir.as_ref(), is_rebuilt, &opening).map_err(refused)?;
            let found = Inventory::take(stores.engine.as_ref(), &stores.recovery)
                .map_err(|error| damaged(error, stores.engine.as_ref(), have_others_data))?;
            if !is_rebuilt {
                refuse_losses(&found).map_err(refused)?;
            }
            Ok::<_, StartError>((stores, found, config, dir))
        })
        .await
        .map_err(|_| {
            refused("cannot open the data directory: an internal error occurred, see the log")
        })??;

        let replicas = Arc::new(Replicas::default());
        let state = NodeState::new();
        let fails = state.fatal();
        faults.follow(&fails).map_err(refused)?;
        let (orders, snapshot_orders) = tokio::sync::mpsc::unbounded_channel();
        let snapshots = stores.snapshots.map(Arc::new);
        let path = dir.as_ref().map(|dir| dir.path().to_owned());
        let disk_space = DiskSpace::new(path, config.min_free.bytes(), clock.clone());
        let disk_space = disk_space.with_free_bytes(move |dir| faults.free_bytes(dir));
        let disk_space = Arc::new(disk_space.for_merges_of(stores.engine.clone()));
        let peers = sockets.is_some().then(|| {
            let own = OwnIdentity::new(identity.own, incarnation, &identity.founders(&config));
            let on_drop = replicas.clone();
            let elsewhere = config.peer_address.iter();
            let context = PeerContext {
                unreachable: Box::new(move |node| {
                    on_drop.tell_hosts(|| Event::Unreachable(node));
                }),
                snapshots: orders,
                disk_space: disk_space.clone(),
                clock: time.clone(),
                address_overrides: elsewhere
                    .map(|at| (NodeId(at.node), at.address.clone()))
                    .collect(),
                queue_bytes_max: config.memory_plan().peer_queues(),
                metrics: metrics.clone(),
                runtime: tokio::runtime::Handle::current(),
                fatal: fails.clone(),
            };
            Peers::new(own, identity.cluster_id.clone(), context)
        });
        let own = identity.own;
        let executor = Arc::new(TokioExecutor(state.clone()));
        let resources = Arc::new(Resources {
            own,
            runtime: Runtime { executor, clock: clock.clone() },
            engine: stores.engine.clone(),
            log: stores.log.clone(),
            replicas: replicas.clone(),
            disk_space: disk_space.clone(),
            snapshots: snapshots.clone(),
            recorder: metrics.clone(),
            fatal: fails,
            batches: BatchSizes::default(),
        });
        let is_engine_damaged =
            dir.as_ref().is_some_and(|dir| noted_damage(&dir.engine()).is_some());
        let options = LoopOptions {
            consensus: config.consensus(),
            batch_bytes_max: config.memory_plan().log_buffers,
            flush_every: FLUSH_EVERY,
            is_engine_damaged,
        };
        let outbound: Arc<dyn Outbound> = match &peers {
            Some(peers) => peers.clone(),
            None => Arc::new(NoPeers),
        };
        let (connected, handles) = connect(&resources, &options, outbound);
        let (threads, flusher) = loops::start_all(connected, &resources).map_err(refused)?;

        let config = Arc::new(config);
        let catalog = Arc::new(Catalog::new(&catalog));
        let liveness = Arc::new(NodeLiveness::new(clock.monotonic_ns()));
        let feeds = Arc::<FeedProgress>::default();
        let regions = Arc::<OtherRegions>::default();
        let known_bytes = usize::try_from(config.memory_plan().known_items).unwrap_or(usize::MAX);
        let known_items = KnownItems::new(known_bytes, [random(), random()]);
        let tables = catalog.tables.clone();
        // Another table may soon have the name of a removed one.
        let on_removal = move |spec: &PartitionSpec| tables.remove(&spec.table_name);
        let lifecycle =
            Arc::new(Lifecycle::new(resources.clone(), &handles, known_items, on_removal));
        let router = Arc::new(Router {
            own,
            replicas: replicas.clone(),
            tables: catalog.tables.clone(),
            peers: peers.clone(),
            liveness: liveness.clone(),
            clock: clock.clone(),
            metrics: metrics.clone(),
            state: RoutingState::default(),
        });
        let admission = Arc::new(Admission::new(
            &config,
            AdmissionContext {
                own,
                state: state.clone(),
                replicas: replicas.clone(),
                disk_space: disk_space.clone(),
                feeds: feeds.clone(),
                peers: peers.clone(),
                metrics: metrics.clone(),
            },
        ));
        let damage_found = Arc::<Notify>::default();
        let service = Arc::new(Service {
            own,
            config: config.clone(),
            clock: clock.clone(),
            time: time.clone(),
            engine: stores.engine.clone(),
            replicas: replicas.clone(),
            lifecycle: lifecycle.clone(),
            disk_space: disk_space.clone(),
            catalog: catalog.clone(),
            regions: regions.clone(),
            router,
            admission: admission.clone(),
            metrics: metrics.clone(),
            damage_found: damage_found.clone(),
        });
        let inner = Arc::new(Inner {
            own,
            record: NodeRecord {
                id: own,
                address,
                zone: config.zone.clone().unwrap_or_default(),
                version: env!("CARGO_PKG_VERSION").to_owned(),
                incarnation,
            },
            dir,
            state,
            clock,
            time,
            engine: stores.engine,
            log: stores.log,
            replicas,
            lifecycle,
            metrics,
            request_ids: RequestIds::new(incarnation, random()),
            slow_log: SlowLog::new(own.0, config.slow_request),
            background_requests: AtomicU64::new(0),
            peers,
            liveness,
            catalog,
            admission,
            service,
            feeds,
            verify: Verify::new(config.scrub_rate.bytes(), handles.views.clone()),
            regions,
            loops: handles,
            snapshots: ReceivedSnapshots::new(snapshots),
            disk_pace: DiskPace::new(stores.syncs),
            disk_space,
            old_engine: stores.old_engine,
            damage_found,
            _scratch: stores.scratch,
            config,
        });
        let mut node = Self {
            inner: inner.clone(),
            resources,
            threads,
            flusher,
            tasks: Vec::new(),
            listening: None,
            admin: None,
            http: None,
        };
        resume(&inner, &identity.catalog, found, is_rebuilt).await.map_err(refused)?;
        #[cfg(feature = "grpc")]
        if let Some(sockets) = sockets {
            node.open_listeners(sockets)?;
        }
        // The others did not agree to a rebuild when the node started.
        if !is_rebuilt && is_engine_damaged {
            inner.damage_found.notify_one();
        }
        node.begin_tasks(snapshot_orders);
        Ok(node)
    }

    #[cfg(feature = "grpc")]
    fn open_listeners(&mut self, sockets: Sockets) -> Result<(), StartError> {
        let listening = sockets.address()?;
        self.listening = Some(listening);
        let http = sockets.http;
        self.http = http.as_ref().map(TcpListener::local_addr).transpose().map_err(refused)?;
        #[cfg(feature = "server")]
        log_protection(&self.inner.config, listening);
        let listener = crate::listener::serve(self.inner.clone(), sockets.listener, http);
        self.while_serving("the server for clients and nodes", listener);
        #[cfg(feature = "server")]
        if let Some(admin) = sockets.admin {
            self.admin = Some(admin.local_addr().map_err(refused)?);
            let listener = crate::listener::serve_admin(self.inner.clone(), admin);
            self.while_serving("the server for operators", listener);
        }
        Ok(())
    }
}

/// Logs who can use the API of DynamoDB, and what access keys do not protect.
#[cfg(feature = "server")]
fn log_protection(config: &NodeConfig, listening: SocketAddr) {
    if config.access_keys.is_empty() {
        tracing::info!(
            "DynamoDB's API accepts all credentials, because no access keys are set (--access-keys)"
        );
    } else {
        tracing::warn!(
            "the access keys protect DynamoDB's API only: programs that can reach {listening} can use all data over gRPC without a key"
        );
    }
}

#[cfg(test)]
mod tests;
