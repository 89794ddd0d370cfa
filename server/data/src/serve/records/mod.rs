//! [`Records`] reads and writes the catalog's records. They are items, which a [`RecordSource`]
//! routes like those of any other table.
//!
//! [`lookup`] finds the table for a request, [`mirror`] keeps a copy of all table records,
//! [`changes`] carries its updates, and [`polling`] waits for a change. [`calls`] recognizes the
//! retries of operations.

mod calls;
mod changes;
pub(super) mod lookup;
mod mirror;
mod polling;
mod remnants;
mod table_ids;
mod truncation;

use std::sync::{Arc, Weak};

use futures::future::BoxFuture;
use stator_catalog::client::{CatalogClient, CatalogTransport, ItemFuture};
use stator_consensus::NodeId;
use stator_model::api::{DeleteItem, GetItem, Operation, PutItem, Query, QueryAnswer, UpdateItem};
use stator_model::{Answer, Request, Result};
use stator_replicas::runtime::Executor;
use stator_replicas::{Replica, Replicas, Resources};
use stator_server_base::clock::Clock;
use stator_server_base::errors::unavailable;
use stator_server_base::metrics::Metrics;
use stator_storage::engine::Engine;

pub use self::calls::{AppliedBy, answer_lost};
use self::mirror::Mirror;
pub use self::polling::poll_pause;
use crate::catalog::state::Catalog;
use crate::context::CallContext;
use crate::events::Events;
use crate::routing::{Router, answer_of};
use crate::serve::ServiceContext;
use crate::serve::contexts::Contexts;

/// Serves the items that hold the records.
pub(super) trait RecordSource: Send + Sync {
    /// Serves a request for items, on whichever node they are.
    fn send<'a>(
        &'a self,
        request: &'a Request,
        cx: &'a CallContext,
    ) -> BoxFuture<'a, Result<Answer>>;

    /// Calls `read`, maybe more than once. Returns whether the last call was a valid strong read.
    fn read_as_leader<'a>(
        &'a self,
        replica: &'a Replica,
        cx: &'a CallContext,
        read: &'a (dyn Fn() + Sync),
    ) -> BoxFuture<'a, bool>;

    /// The records that use this source. A task that outlives its request holds only the source.
    fn reader(&self) -> &Records;
}

/// The catalog's records, as this node reads and writes them.
pub struct Records {
    own: NodeId,
    clock: Arc<dyn Clock>,
    executor: Arc<dyn Executor>,
    engine: Arc<dyn Engine>,
    replicas: Arc<Replicas>,
    catalog: Arc<Catalog>,
    router: Arc<Router>,
    metrics: Arc<Metrics>,
    events: Arc<Events>,
    contexts: Arc<Contexts>,
    mirror: Mirror,
    source: Weak<dyn RecordSource>,
}

impl Records {
    pub(super) fn new(
        resources: &Resources,
        context: &ServiceContext,
        contexts: Arc<Contexts>,
        source: Weak<dyn RecordSource>,
    ) -> Self {
        Self {
            own: resources.own,
            clock: resources.runtime.clock.clone(),
            executor: resources.runtime.executor.clone(),
            engine: resources.engine.clone(),
            replicas: resources.replicas.clone(),
            catalog: context.catalog.clone(),
            router: context.router.clone(),
            metrics: context.metrics.clone(),
            events: context.events.clone(),
            contexts,
            mirror: Mirror::default(),
            source,
        }
    }

    /// Returns a client for the catalog's records.
    pub fn client(&self, cx: &CallContext) -> CatalogClient<CatalogRoute<'_>> {
        CatalogClient(CatalogRoute { records: self, cx: cx.to_catalog(), may_be_stale: false })
    }

    /// Returns a client that lists records without a quorum of the catalog. They may be outdated.
    pub fn stale_client(&self, cx: &CallContext) -> CatalogClient<CatalogRoute<'_>> {
        CatalogClient(CatalogRoute { may_be_stale: true, ..self.client(cx).0 })
    }
}

/// Sends requests to the catalog, with the deadline of the request that needs them.
pub struct CatalogRoute<'a> {
    records: &'a Records,
    cx: CallContext,
    /// Whether any replica may answer a listing.
    may_be_stale: bool,
}

impl CatalogRoute<'_> {
    async fn send<O: Operation>(&self, request: O) -> Result<O::Answer> {
        let source = self.records.source.upgrade();
        let source = source.ok_or_else(|| unavailable("the node is stopping"))?;
        let request: Request = request.into();
        answer_of::<O>(source.send(&request, &self.cx).await?)
    }
}

impl CatalogTransport for CatalogRoute<'_> {
    fn get(&self, request: GetItem) -> ItemFuture<'_> {
        Box::pin(async move {
            let is_strong = request.consistent_read;
            let item = self.send(request).await?.item;
            if is_strong {
                self.records.catalog.lease.renew(self.cx.arrived_ns);
            }
            Ok(item)
        })
    }

    fn put(&self, request: PutItem) -> ItemFuture<'_> {
        debug_assert!(
            request
                .item
                .decode()
                .is_ok_and(|item| stator_catalog::saved::RecordKind::of(&item).is_some()),
            "add this kind to `RecordKind`: {request:?}"
        );
        Box::pin(async move { Ok(self.send(request).await?.attributes) })
    }

    fn update(&self, request: UpdateItem) -> ItemFuture<'_> {
        Box::pin(async move { Ok(self.send(request).await?.attributes) })
    }

    fn delete(&self, request: DeleteItem) -> ItemFuture<'_> {
        Box::pin(async move { Ok(self.send(request).await?.attributes) })
    }

    fn query(&self, request: Query) -> BoxFuture<'_, Result<QueryAnswer>> {
        let request = Query { consistent_read: Some(!self.may_be_stale), ..request };
        Box::pin(async move { self.send(request).await })
    }
}
