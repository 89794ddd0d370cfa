//! The controller's view of the catalog, and how a client provides it.

use stator_model::Result;
use stator_model::schema::TableStatus;

use crate::client::{CatalogClient, CatalogTransport};
use crate::fields::record_key;
use crate::indexes::kind_of;
use crate::nodes::{NodeRecord, Replication};
use crate::partitions::StoredPartition;
use crate::records::{
    PartitionRecord, SplitState, Successor, TableRecord, dropped_from_item, dropped_to_item,
};
use crate::requests::{self, held};
use crate::truncation;

/// The records that the controller reads and writes.
pub trait Records {
    /// The records of all tables.
    fn tables(&self) -> impl Future<Output = Result<Vec<TableRecord>>> + Send;
    /// The dropped tables: their ids and partitions.
    fn dropped(&self) -> impl Future<Output = Result<Vec<(u32, Vec<PartitionRecord>)>>> + Send;
    /// Sets a table's status, deletion protection, settings and options to those of `to`. Returns
    /// false and changes nothing if the stored values or the table id differ from `from`. Options
    /// are compared only if they change.
    fn change(
        &self,
        from: &TableRecord,
        to: &TableRecord,
    ) -> impl Future<Output = Result<bool>> + Send;
    /// The records of all nodes, including removed ones.
    fn all_nodes(&self) -> impl Future<Output = Result<Vec<NodeRecord>>> + Send;
    /// The cluster's setting for the number of copies, if it has been stored.
    fn copies(&self) -> impl Future<Output = Result<Option<u8>>> + Send;
    /// Records a table as dropped.
    fn note_dropped(&self, table: &TableRecord) -> impl Future<Output = Result<()>> + Send;
    /// Deletes a table's record.
    fn free_name(&self, table: &TableRecord) -> impl Future<Output = Result<()>> + Send;
    /// Deletes the record of a dropped table.
    fn forget_dropped(&self, id: u32) -> impl Future<Output = Result<()>> + Send;

    /// The cluster's settings for replicas. By default, zones are not strict.
    #[doc(hidden)]
    fn replication(&self) -> impl Future<Output = Result<Replication>> + Send {
        let copies = self.copies();
        async move { Ok(Replication { copies: copies.await?, strict_zones: false }) }
    }
    /// Reads one table from the catalog itself.
    #[doc(hidden)]
    fn table(&self, name: &str) -> impl Future<Output = Result<Option<TableRecord>>> + Send {
        let tables = self.tables();
        async move { Ok(tables.await?.into_iter().find(|table| table.name == name)) }
    }
    /// Whether a table still exists, and is active.
    #[doc(hidden)]
    fn is_active(&self, table: &TableRecord) -> impl Future<Output = Result<bool>> + Send {
        let (stored, id) = (self.table(&table.name), table.id);
        async move {
            Ok(stored.await?.is_some_and(|it| it.id == id && it.status == TableStatus::Active))
        }
    }
    /// Replaces the state of a table's splits. Returns false if that state, the status or the
    /// settings have changed, or the list that this write makes final. By default, no table splits.
    #[doc(hidden)]
    fn set_split_state(
        &self,
        _table: &TableRecord,
        _to: &SplitState,
    ) -> impl Future<Output = Result<bool>> + Send {
        async { Ok(false) }
    }
    /// Whether [`Records::set_closed`] has marked this table.
    #[doc(hidden)]
    fn is_closed(&self, _table: &TableRecord) -> impl Future<Output = Result<bool>> + Send {
        async { Ok(false) }
    }
    /// Records that the replicas of a `DELETING` table may be removed. Returns false if the table
    /// does not exist any more.
    #[doc(hidden)]
    fn set_closed(&self, _table: &TableRecord) -> impl Future<Output = Result<bool>> + Send {
        async { Ok(true) }
    }
    /// Stores the successor of a truncated table in the table's record. Returns false if `table` is
    /// outdated.
    #[doc(hidden)]
    fn set_successor(
        &self,
        _table: &TableRecord,
        _successor: &Successor,
    ) -> impl Future<Output = Result<bool>> + Send {
        async { Ok(false) }
    }
    /// Replaces a truncated table by an empty one. Returns false if `table` is outdated.
    #[doc(hidden)]
    fn replace_table(
        &self,
        _table: &TableRecord,
        _id: u32,
        _partitions: &[PartitionRecord],
    ) -> impl Future<Output = Result<bool>> + Send {
        async { Ok(false) }
    }
    /// Replaces the record of a partition, in a table that has such records. Returns false if it
    /// differs from `from`.
    #[doc(hidden)]
    fn set_partition(
        &self,
        _table: &TableRecord,
        _from: &StoredPartition,
        _to: &StoredPartition,
    ) -> impl Future<Output = Result<bool>> + Send {
        async { Ok(false) }
    }
}

impl<T: CatalogTransport> Records for CatalogClient<T> {
    async fn tables(&self) -> Result<Vec<TableRecord>> {
        Self::tables(self).await
    }

    async fn table(&self, name: &str) -> Result<Option<TableRecord>> {
        Self::table(self, name).await
    }

    async fn is_active(&self, table: &TableRecord) -> Result<bool> {
        let stored = self.bare_table(&table.name).await?;
        Ok(stored.is_some_and(|it| it.id == table.id && it.status == TableStatus::Active))
    }

    async fn set_split_state(&self, table: &TableRecord, to: &SplitState) -> Result<bool> {
        held(self.0.update(requests::set_split_state(table, to)).await)
    }

    async fn set_partition(
        &self,
        table: &TableRecord,
        from: &StoredPartition,
        to: &StoredPartition,
    ) -> Result<bool> {
        self.put_partition(table, from, to).await
    }

    async fn dropped(&self) -> Result<Vec<(u32, Vec<PartitionRecord>)>> {
        self.list("dropped", None, None).await?.iter().map(dropped_from_item).collect()
    }

    async fn change(&self, from: &TableRecord, to: &TableRecord) -> Result<bool> {
        Self::change(self, from, to).await
    }

    async fn all_nodes(&self) -> Result<Vec<NodeRecord>> {
        Self::all_nodes(self).await
    }

    async fn copies(&self) -> Result<Option<u8>> {
        Self::copies(self).await
    }

    async fn replication(&self) -> Result<Replication> {
        Self::replication(self).await
    }

    async fn note_dropped(&self, table: &TableRecord) -> Result<()> {
        self.put(&dropped_to_item(table)).await
    }

    async fn free_name(&self, table: &TableRecord) -> Result<()> {
        held(self.0.delete(requests::free_name(table)).await).map(drop)
    }

    async fn is_closed(&self, table: &TableRecord) -> Result<bool> {
        let item = self.get(record_key(kind_of(&table.name), &table.name)).await?;
        Ok(item.is_some_and(|item| item.get(requests::CLOSED_ID) == Some(&table.id_value())))
    }

    async fn set_closed(&self, table: &TableRecord) -> Result<bool> {
        held(self.0.update(requests::set_closed(table)).await)
    }

    async fn set_successor(&self, table: &TableRecord, successor: &Successor) -> Result<bool> {
        held(self.0.update(truncation::set_successor(table, successor)).await)
    }

    async fn replace_table(
        &self,
        table: &TableRecord,
        id: u32,
        partitions: &[PartitionRecord],
    ) -> Result<bool> {
        held(self.0.update(truncation::replace(table, id, partitions)?).await)
    }

    async fn forget_dropped(&self, id: u32) -> Result<()> {
        self.delete(record_key("dropped", &id.to_string())).await
    }
}

/// Applies `change` to the state of a table's splits, in the catalog and in `table`. Returns false
/// and changes nothing if `table` is outdated.
pub async fn store_state(
    records: &impl Records,
    table: &mut TableRecord,
    change: impl FnOnce(&mut SplitState),
) -> Result<bool> {
    let mut state = table.lineage.state.clone();
    state.revision = state.revision.saturating_add(1);
    change(&mut state);
    let is_stored = records.set_split_state(table, &state).await?;
    if is_stored {
        table.lineage.state = state;
    }
    Ok(is_stored)
}
