//! Serves the operations on items and streams, and reads and writes the catalog's records.
//!
//! [`Service`] looks up the table, and has the request served by a replica on this node ([`local`])
//! or by another node ([`routing`](crate::routing)). Its [`parts`] are types of their own:
//!
//! - [`Records`] looks up tables, and reads and writes the catalog's records.
//! - [`Streams`] serves the operations on streams, and Watch.
//! - [`IndexWaits`] lets a read of a global index show the writes that this node has answered.
//! - [`IndexConfirmations`] lets a strong read of one show the writes that any node has answered.

mod arn_scope;
pub(crate) mod batch;
mod closing;
mod contexts;
mod coordination;
mod disk_reads;
pub mod dispatch;
mod format_waits;
pub mod index_confirmation;
mod index_reads;
mod index_rounds;
pub mod index_waits;
mod item;
mod lag_checks;
pub mod local;
mod merge;
mod one_turn;
pub mod page_reads;
pub mod pages;
mod parts;
mod recent_writes;
pub mod records;
mod remote_clocks;
pub mod retries;
mod search;
mod settings;
mod stages;
pub mod streams;
mod term_checks;
mod term_rounds;
mod transactions;
mod triggers;
mod upkeep;

use std::sync::{Arc, Weak};
use std::time::Duration;

use stator_catalog::records::CATALOG_GROUP;
use stator_consensus::NodeId;
use stator_model::arrivals::Arrivals;
use stator_replicas::archive::Archives;
use stator_replicas::disk_space::DiskSpace;
use stator_replicas::feeds::FeedProgress;
use stator_replicas::lifecycle::Lifecycle;
use stator_replicas::runtime::Executor;
use stator_replicas::triggers::Triggers;
use stator_replicas::{Replicas, Resources};
use stator_server_base::clock::Clock;
use stator_server_base::clock::cluster::ClusterClock;
use stator_server_base::config::NodeConfig;
use stator_server_base::faults::Faults;
use stator_server_base::metrics::Metrics;
use stator_storage::engine::Engine;
use tokio::sync::Notify;

use self::contexts::Contexts;
use self::coordination::Coordinator;
use self::disk_reads::DiskReads;
use self::index_confirmation::IndexConfirmations;
use self::index_waits::IndexWaits;
pub use self::one_turn::in_one_turn;
use self::records::Records;
use self::remote_clocks::RemoteClocks;
use self::streams::Streams;
use self::term_rounds::TermRounds;
use self::transactions::RecentTokens;
use crate::catalog::state::Catalog;
use crate::context::{CallContext, Caller};
use crate::events::Events;
use crate::routing::Router;
use crate::throttling::Admission;

/// Reads and writes items, streams and the catalog's records, on whichever node they are.
pub struct Service {
    own: NodeId,
    pub config: Arc<NodeConfig>,
    pub clock: Arc<dyn Clock>,
    time: Arc<ClusterClock>,
    pub(crate) engine: Arc<dyn Engine>,
    log: Arc<stator_storage::log::Log>,
    executor: Arc<dyn Executor>,
    /// Whether the engine and the log are in memory, so that no thread waits for a disk.
    is_in_memory: bool,
    /// The requests for the host.
    arrivals: Arrivals,
    pub replicas: Arc<Replicas>,
    pub(crate) disk_space: Arc<DiskSpace>,
    pub catalog: Arc<Catalog>,
    pub records: Arc<Records>,
    pub streams: Streams,
    pub index_waits: IndexWaits,
    pub index_confirmations: IndexConfirmations,
    remote_clocks: RemoteClocks,
    term_rounds: TermRounds,
    feeds: Arc<FeedProgress>,
    archives: Arc<Archives>,
    pub triggers: Arc<Triggers>,
    coordinator: Coordinator,
    recent_tokens: RecentTokens,
    disk_reads: Arc<DiskReads>,
    pub router: Arc<Router>,
    pub(crate) admission: Arc<Admission>,
    pub metrics: Arc<Metrics>,
    events: Arc<Events>,
    pub faults: Faults,
    /// Notified when a read or a comparison finds damaged data.
    pub damage_found: Arc<Notify>,
    contexts: Arc<Contexts>,
    /// Must be the last field, so that it is dropped after the engine: it keeps the data directory
    /// locked.
    pub lifecycle: Arc<Lifecycle>,
}

/// The parts of the node that a [`Service`] uses, besides its [`Resources`].
pub struct ServiceContext {
    pub config: Arc<NodeConfig>,
    pub time: Arc<ClusterClock>,
    pub is_in_memory: bool,
    pub catalog: Arc<Catalog>,
    pub feeds: Arc<FeedProgress>,
    pub archives: Arc<Archives>,
    pub triggers: Arc<Triggers>,
    pub router: Arc<Router>,
    pub admission: Arc<Admission>,
    pub metrics: Arc<Metrics>,
    pub events: Arc<Events>,
    pub faults: Faults,
    pub damage_found: Arc<Notify>,
    pub lifecycle: Arc<Lifecycle>,
}

impl Service {
    pub fn new(resources: &Resources, context: ServiceContext) -> Arc<Self> {
        let contexts = Arc::new(Contexts::new(resources.own, resources.runtime.clock.clone()));
        Arc::new_cyclic(|this: &Weak<Self>| {
            let records =
                Arc::new(Records::new(resources, &context, contexts.clone(), this.clone()));
            let streams = Streams::new(resources, &context, records.clone(), this.clone());
            let coordinator = Coordinator::new(resources, this.clone());
            let index_waits = IndexWaits::new(
                resources,
                &context,
                contexts.clone(),
                records.clone(),
                coordinator.clone(),
            );
            let index_confirmations =
                IndexConfirmations::new(resources, &context, contexts.clone(), this.clone());
            Self {
                own: resources.own,
                config: context.config,
                clock: resources.runtime.clock.clone(),
                time: context.time,
                engine: resources.engine.clone(),
                log: resources.log.clone(),
                executor: resources.runtime.executor.clone(),
                is_in_memory: context.is_in_memory,
                arrivals: Arrivals::default(),
                replicas: resources.replicas.clone(),
                disk_space: resources.disk_space.clone(),
                catalog: context.catalog,
                records,
                streams,
                index_waits,
                index_confirmations,
                remote_clocks: RemoteClocks::default(),
                term_rounds: TermRounds::default(),
                feeds: context.feeds,
                archives: context.archives,
                triggers: context.triggers,
                coordinator,
                recent_tokens: RecentTokens::default(),
                disk_reads: DiskReads::new(
                    resources.runtime.clock.clone(),
                    context.metrics.clone(),
                ),
                router: context.router,
                admission: context.admission,
                metrics: context.metrics,
                events: context.events,
                faults: context.faults,
                damage_found: context.damage_found,
                contexts,
                lifecycle: context.lifecycle,
            }
        })
    }

    /// The context of a request that this node makes itself.
    pub fn background_context(&self, timeout: Duration) -> CallContext {
        self.contexts.background(timeout)
    }

    /// The context of a request that starts at this moment.
    pub fn context(&self, caller: Caller, request_id: Arc<str>, timeout: Duration) -> CallContext {
        self.contexts.start(caller, request_id, timeout)
    }

    /// Whether this node leads the catalog, as far as is known.
    pub fn leads_catalog(&self) -> bool {
        self.replicas.get(CATALOG_GROUP).is_some_and(|replica| replica.is_led_by(self.own))
    }

    /// The applied index of this node's replica of the catalog, if it has one.
    pub fn catalog_applied(&self) -> Option<u64> {
        self.replicas.get(CATALOG_GROUP).map(|replica| replica.view.applied())
    }
}
