//! The calls by which a node asks the catalog's leader what has changed (R71).

use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use stator_catalog::follow::{
    ChangeSource, Changes, FollowerTransport, RecordName, Writes, changes_since,
};
use stator_catalog::records::{CATALOG_GROUP, Fields, TableRecord, catalog_schema, record_key};
use stator_consensus::NodeId;
use stator_model::key::Key;
use stator_model::sync::Mutex;
use stator_model::{EncodedItem, Result};
use stator_proto::peer::v1 as wire;
use stator_replicas::Replica;
use stator_server_base::errors::unavailable;
use stator_storage::key::{primary_key, table_range};
use stator_storage::partition::get;

use super::{CatalogRoute, Records};
use crate::context::CallContext;

/// How long the catalog's leader may take to answer.
const ASK_TIMEOUT: Duration = Duration::from_secs(1);
/// How often the leader itself is asked before the catalog's other nodes relay the call.
const DIRECT_ATTEMPTS: usize = 2;

impl FollowerTransport for CatalogRoute<'_> {
    fn changes(&self, since: u64) -> BoxFuture<'_, Result<Changes>> {
        Box::pin(async move { self.records.changed_records(since, &self.cx).await.map(from_wire) })
    }

    fn table_changed(&self, old: Option<&TableRecord>, new: Option<&TableRecord>) {
        self.records.events.compare_tables(old, new);
    }

    fn listed(&self) {
        self.records.metrics.catalog_listed();
    }
}

impl Records {
    /// Asks the catalog's leader for the changed records, if need be through another node.
    async fn changed_records(
        &self,
        since_index: u64,
        cx: &CallContext,
    ) -> Result<wire::FollowCatalogResponse> {
        let mut relays: Vec<Option<NodeId>> = vec![None; DIRECT_ATTEMPTS];
        relays.extend(self.catalog_configuration().voters().map(|voter| Some(voter.node)));
        for relay in relays {
            let leader = self.router.leader_of(CATALOG_GROUP);
            if relay.is_some() && (relay == leader || relay == Some(self.own)) {
                continue;
            }
            let request = wire::FollowCatalogRequest { since_index, may_relay: true };
            if let Some(node) = relay.or(leader)
                && let Some(answer) = self.ask_for_records(node, request, cx).await
            {
                return Ok(answer);
            }
            // Any routed read waits for a leader, and finds it.
            self.client(cx).copies().await?;
        }
        Err(unavailable("The catalog did not answer in time"))
    }

    /// Answers another node's call for the changed records. `None` if no leader has answered.
    pub fn follow_catalog<'a>(
        &'a self,
        request: wire::FollowCatalogRequest,
        cx: &'a CallContext,
    ) -> BoxFuture<'a, Option<wire::FollowCatalogResponse>> {
        Box::pin(async move {
            let node =
                if request.may_relay { self.router.leader_of(CATALOG_GROUP)? } else { self.own };
            let request = wire::FollowCatalogRequest { may_relay: false, ..request };
            self.ask_for_records(node, request, cx).await
        })
    }

    async fn ask_for_records(
        &self,
        node: NodeId,
        request: wire::FollowCatalogRequest,
        cx: &CallContext,
    ) -> Option<wire::FollowCatalogResponse> {
        if node != self.own {
            let timeout = ASK_TIMEOUT.min(cx.left(self.clock.monotonic_ns()) / 2);
            return self.router.peers.as_ref()?.follow_catalog(node, request, timeout).await.ok();
        }
        let replica = self.replicas.get(CATALOG_GROUP)?;
        let source = LocalCatalog { records: self, replica: &replica };
        let read = || changes_since(&source, request.since_index).ok();
        let changes = self.read_as_leader(&replica, cx, read).await?;
        changes.map(to_wire)
    }

    /// Returns the result of `read` as a strong read. `None` unless this node leads the catalog.
    async fn read_as_leader<T: Send>(
        &self,
        replica: &Replica,
        cx: &CallContext,
        read: impl Fn() -> T + Sync,
    ) -> Option<T> {
        let (source, last) = (self.source.upgrade()?, Mutex::new(None));
        let is_valid = source.read_as_leader(replica, cx, &|| *last.lock() = Some(read())).await;
        last.into_inner().filter(|_| is_valid)
    }
}

/// This node's replica of the catalog.
struct LocalCatalog<'a> {
    records: &'a Records,
    replica: &'a Replica,
}

impl ChangeSource for LocalCatalog<'_> {
    type Key = Bytes;

    fn writes_since(&self, index: u64) -> Writes<Bytes> {
        let changes = &self.records.replicas.catalog_changes;
        let mut writes = changes.writes_since(index, self.replica.view.applied());
        // Entries also write calls and fences, which must not make the nodes list all records.
        if let Some(keys) = &mut writes.keys {
            let items = table_range(self.replica.spec.table_id);
            keys.retain(|(_, key)| items.contains(key));
        }
        writes
    }

    fn name_of(&self, key: &Bytes) -> Option<RecordName> {
        record_name(key)
    }

    fn read(&self, (kind, id): &RecordName) -> Result<Option<EncodedItem>> {
        let key = Key::of_key_attributes(&catalog_schema(), &record_key(kind, id))?;
        let item = get(self.records.engine.as_ref(), &self.replica.spec, &key);
        item.map_err(|_| unavailable("The catalog cannot be read"))
    }
}

fn record_name(engine_key: &Bytes) -> Option<RecordName> {
    let schema = catalog_schema();
    let key = primary_key(&schema, engine_key)?.to_attributes(&schema);
    let fields = Fields(&key);
    Some((fields.text("kind").ok()?.to_owned(), fields.text("id").ok()?.to_owned()))
}

fn to_wire(changes: Changes) -> wire::FollowCatalogResponse {
    match changes {
        Changes::Records { index, records, has_more } => {
            let records = records.into_iter().map(|((kind, id), item)| wire::ChangedRecord {
                kind,
                id,
                item: item.map(EncodedItem::into_bytes),
            });
            wire::FollowCatalogResponse {
                index,
                is_known: true,
                records: records.collect(),
                has_more,
            }
        }
        Changes::Unknown { index } => wire::FollowCatalogResponse { index, ..Default::default() },
    }
}

fn from_wire(answer: wire::FollowCatalogResponse) -> Changes {
    let wire::FollowCatalogResponse { index, is_known, records, has_more } = answer;
    let records =
        records.into_iter().map(|it| ((it.kind, it.id), it.item.map(EncodedItem::from_bytes)));
    match is_known {
        true => Changes::Records { index, records: records.collect(), has_more },
        false => Changes::Unknown { index },
    }
}
