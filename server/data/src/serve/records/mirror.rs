//! Keeps this node's copy of the table records current, by reading only the records that changed.
//!
//! The catalog's leader remembers the keys of its last writes. A node asks it for the names since
//! the log index of its copy, and reads those records. It reads all records only after its start,
//! after a long absence, or if the leader runs an older version.
//!
//! *Invariant:* the index is fetched before the records, so each record is at least as new as it.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::time::Duration;

use futures::future::try_join_all;
use stator_catalog::mirror::TableMirror;
use stator_catalog::partitions;
use stator_catalog::records::{CATALOG_GROUP, Fields, catalog_schema};
use stator_model::Result;
use stator_proto::peer::v1 as wire;
use stator_storage::key::primary_key;
use tokio::sync::Mutex;

use crate::context::{CallContext, Freshness};
use crate::errors::unavailable;
use crate::routing::Attempt;
use crate::serve::Service;

/// How long the catalog's leader may take to name the changed records.
const ASK_TIMEOUT: Duration = Duration::from_secs(1);
/// If more records than this have changed, listing all of them is cheaper than reading each one.
const NAMES_MAX: usize = 256;

/// This node's copy of the table records.
#[derive(Default)]
pub(crate) struct Mirror {
    state: Mutex<MirrorState>,
    /// Counts the updates that have started.
    updates: AtomicU64,
}

#[derive(Default)]
struct MirrorState {
    tables: TableMirror,
    /// The copy contains all writes up to this index of the catalog's log; 0 if unknown.
    index: u64,
    /// The number of the last update that succeeded.
    update: u64,
}

impl Service {
    /// Calls `read` on the records of all tables. They contain every write that ended before this
    /// call.
    ///
    /// # Errors
    /// The catalog cannot be read in time.
    pub async fn read_tables<T>(
        &self,
        cx: &CallContext,
        read: impl FnOnce(&TableMirror) -> T,
    ) -> Result<T> {
        let Mirror { state, updates } = &self.mirror;
        let earlier = updates.load(SeqCst);
        let state = tokio::time::timeout(cx.left(self.clock.monotonic_ns()), state.lock()).await;
        let mut state = state.map_err(|_| unavailable("The catalog did not answer in time"))?;
        // Callers that have waited for the lock together share one update.
        if state.update <= earlier {
            let update = updates.fetch_add(1, SeqCst) + 1;
            // A strong read is valid only if it starts after its request, so this is a new request.
            let now_ns = self.clock.monotonic_ns();
            let cx =
                CallContext::new(cx.caller.clone(), cx.request_id.clone(), now_ns, cx.deadline_ns);
            Box::pin(self.update_mirror(&mut state, &cx)).await?;
            state.update = update;
        }
        Ok(read(&state.tables))
    }

    /// Changes `state` only after all reads have succeeded, so that it may be cancelled.
    async fn update_mirror(&self, state: &mut MirrorState, cx: &CallContext) -> Result<()> {
        let changes = self.changed_tables(state.index, cx).await.unwrap_or_default();
        if changes.is_complete {
            let records = changes.names.iter().map(|name| self.table_record(name, cx));
            let records = try_join_all(records).await?;
            for (name, new) in changes.names.iter().zip(records) {
                self.events.compare_tables(state.tables.get(name), new.as_ref());
                state.tables.set(name, new);
            }
        } else {
            let tables: TableMirror = self.records(cx).tables().await?.into_iter().collect();
            let (old, new) = (std::mem::replace(&mut state.tables, tables), &state.tables);
            // The tables that a node finds at its start are not new.
            if state.update > 0 {
                let deleted = old.all().filter(|table| new.get(&table.name).is_none());
                for table in deleted.chain(new.all()) {
                    self.events.compare_tables(old.get(&table.name), new.get(&table.name));
                }
            }
            self.metrics.catalog_listed();
        }
        state.index = changes.index;
        Ok(())
    }

    /// Asks the catalog's leader which tables have changed. `None` if it does not answer.
    async fn changed_tables(
        &self,
        since_index: u64,
        cx: &CallContext,
    ) -> Option<wire::ChangedTablesResponse> {
        let now_ns = self.clock.monotonic_ns();
        let timeout = ASK_TIMEOUT.min(cx.left(now_ns) / 4);
        let leader = self.router.leader_of(CATALOG_GROUP)?;
        if leader == self.own {
            return self.changed_tables_here(since_index, &cx.for_at_most(timeout, now_ns)).await;
        }
        let request = wire::ChangedTablesRequest { since_index };
        self.router.peers.as_ref()?.changed_tables(leader, request, timeout).await.ok()
    }

    /// Names the tables whose records have changed. `None` unless this node leads the catalog.
    pub async fn changed_tables_here(
        &self,
        since_index: u64,
        cx: &CallContext,
    ) -> Option<wire::ChangedTablesResponse> {
        let replica = self.replicas.get(CATALOG_GROUP)?;
        let journal = &self.replicas.catalog_changes;
        let read = || std::future::ready(Ok(journal.since(since_index, replica.view.applied())));
        let Attempt::Done(Ok(changed)) =
            self.read_here(&replica, Freshness::Strong, cx, read).await
        else {
            return None;
        };
        let names = changed.keys.filter(|_| since_index > 0).and_then(|keys| table_names(&keys));
        let names = names.filter(|names| names.len() <= NAMES_MAX);
        let (index, is_complete) = (changed.last, names.is_some());
        Some(wire::ChangedTablesResponse { index, is_complete, names: names.unwrap_or_default() })
    }
}

/// The tables that have records among these engine keys. `None` if a key cannot be decoded.
fn table_names<'a>(keys: impl IntoIterator<Item = &'a bytes::Bytes>) -> Option<Vec<String>> {
    let (schema, mut names) = (catalog_schema(), BTreeSet::new());
    for key in keys {
        let key = primary_key(&schema, key)?.to_attributes(&schema);
        let id = Fields(&key).text("id").ok()?;
        names.extend(match Fields(&key).text("kind").ok()? {
            "table" | "index" => Some(id.to_owned()),
            partitions::KIND => Some(partitions::table_name_of(id).to_owned()),
            _ => None,
        });
    }
    Some(names.into_iter().collect())
}
