//! Reads and writes the catalog's records, which are routed like the items of any other table.
//!
//! [`lookup`] finds the table for a request, [`mirror`] keeps a copy of all table records,
//! [`changes`] carries its updates, and [`polling`] waits for a change.

mod changes;
pub(super) mod lookup;
mod mirror;
mod polling;
mod table_ids;
mod truncation;

use futures::future::BoxFuture;
use stator_catalog::client::{CatalogClient, CatalogTransport, ItemFuture};
use stator_model::Result;
use stator_model::api::{DeleteItem, GetItem, PutItem, Query, QueryAnswer, UpdateItem};

pub(super) use self::mirror::Mirror;
pub use self::polling::poll_pause;
use crate::context::CallContext;
use crate::serve::Service;

/// Sends requests to the catalog, with the deadline of the request that needs them.
pub struct CatalogRoute<'a> {
    service: &'a Service,
    cx: CallContext,
    /// Whether any replica may answer a listing.
    may_be_stale: bool,
}

impl Service {
    /// Returns a client for the catalog's records.
    pub fn records(&self, cx: &CallContext) -> CatalogClient<CatalogRoute<'_>> {
        CatalogClient(CatalogRoute { service: self, cx: cx.to_catalog(), may_be_stale: false })
    }

    /// Returns a client that lists records without a quorum of the catalog. They may be outdated.
    pub fn stale_records(&self, cx: &CallContext) -> CatalogClient<CatalogRoute<'_>> {
        CatalogClient(CatalogRoute { may_be_stale: true, ..self.records(cx).0 })
    }
}

impl CatalogTransport for CatalogRoute<'_> {
    fn get(&self, request: GetItem) -> ItemFuture<'_> {
        Box::pin(async move { Ok(self.service.get_item(&request, &self.cx).await?.item) })
    }

    fn put(&self, request: PutItem) -> ItemFuture<'_> {
        debug_assert!(
            request
                .item
                .decode()
                .is_ok_and(|item| stator_catalog::saved::RecordKind::of(&item).is_some()),
            "add this kind to `RecordKind`: {request:?}"
        );
        Box::pin(async move { Ok(self.service.write(&request, &self.cx).await?.attributes) })
    }

    fn update(&self, request: UpdateItem) -> ItemFuture<'_> {
        Box::pin(async move { Ok(self.service.write(&request, &self.cx).await?.attributes) })
    }

    fn delete(&self, request: DeleteItem) -> ItemFuture<'_> {
        Box::pin(async move { Ok(self.service.write(&request, &self.cx).await?.attributes) })
    }

    fn query(&self, request: Query) -> BoxFuture<'_, Result<QueryAnswer>> {
        let request = Query { consistent_read: Some(!self.may_be_stale), ..request };
        Box::pin(async move { self.service.query(&request, &self.cx).await })
    }
}
