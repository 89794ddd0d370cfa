//! Starts the truncation of a table, and waits for the controller to finish it.

use stator_catalog::mirror::TableMirror;
use stator_catalog::placement::place_by;
use stator_catalog::records::{PartitionRecord, TableRecord};
use stator_catalog::{calls, truncation};
use stator_model::Result;
use stator_model::api::{TruncateTable, TruncateTableAnswer};
use stator_model::schema::TableStatus;
use stator_server_base::formats::{WITH_CALL_IDS, WITH_REMNANTS};
use stator_server_data::context::CallContext;

use super::{ATTEMPTS, TableOperations, busy, check_cluster_limit};

impl TableOperations {
    /// Truncates the table that the request has looked up. The write carries the call of `cx`.
    pub(crate) async fn truncate(
        &self,
        table: &TableRecord,
        request: &TruncateTable,
        cx: &CallContext,
    ) -> Result<TruncateTableAnswer> {
        self.begin_truncation(table, request.partitions, cx).await?;
        Ok(self.await_truncation(&table.name, cx).await)
    }

    /// Waits briefly for the end of a truncation that has begun.
    pub(crate) async fn await_truncation(
        &self,
        name: &str,
        cx: &CallContext,
    ) -> TruncateTableAnswer {
        let service = &*self.service;
        self.invalidate_everywhere(name, cx).await;
        let limit = match self.is_for_tests {
            true => cx.left(self.clock.monotonic_ns()) * 3 / 4,
            false => service.hold_limit(cx),
        };
        let check = || async {
            let current = service.table_record(name, cx).await.ok()?;
            current.is_none_or(|it| !it.is_truncating()).then_some(())
        };
        let mut answer = TruncateTableAnswer::default();
        answer.is_complete = service.poll_catalog(limit, check).await.is_some();
        if !answer.is_complete {
            self.metrics.table_change_unfinished();
        }
        self.invalidate_everywhere(name, cx).await;
        answer
    }

    async fn begin_truncation(
        &self,
        first: &TableRecord,
        partitions: Option<u32>,
        cx: &CallContext,
    ) -> Result<()> {
        let records = self.service.records.client_in_call(cx);
        for _ in 0..ATTEMPTS {
            let table = self.reread_table(first, cx).await?;
            // The successor has no items yet, so it also serves this request.
            let has_number = partitions.is_none() || partitions == table.truncation_partitions();
            if table.is_being_replaced() && has_number {
                if calls::change(&records, &table, &table, cx.call).await? {
                    return Ok(());
                }
                continue;
            }
            if table.status != TableStatus::Active || !table.is_open() {
                return Err(busy(&table, "updated"));
            }
            truncation::check(&table, self.is_for_tests)?;
            if !self.is_for_tests {
                // An older format would lose the tokens, and a disabled stream.
                Box::pin(self.await_format(WITH_CALL_IDS.max(WITH_REMNANTS), cx)).await;
            }
            if let Some(wanted) = partitions {
                let all = self.service.read_tables(cx, TableMirror::partition_count).await?;
                if let Some(more @ 1..) = wanted.checked_sub(table.describe().partitions) {
                    check_cluster_limit(all, more)?;
                }
            }
            if self.status.peers.is_some() {
                // Keep the table if no node would take its successor.
                let nodes = self.active_nodes(cx).await?;
                self.candidates(&nodes, &Default::default()).await?;
                self.rule_for(&nodes, table.options.placement.clone(), table.copies, cx).await?;
            }
            let now_ms = self.clock.wall_ms();
            if truncation::begin(&records, &table, partitions, now_ms).await? {
                return Ok(());
            }
        }
        Err(busy(&self.reread_table(first, cx).await?, "updated"))
    }

    /// Assigns the id of a truncated table's successor, and places its partitions.
    pub(crate) async fn place_successor(
        &self,
        table: &TableRecord,
        cx: &CallContext,
    ) -> Result<(u32, Vec<PartitionRecord>)> {
        let loads = |tables: &TableMirror| tables.loads_without(table);
        let loads = self.service.read_tables(cx, loads).await?;
        let nodes = self.active_nodes(cx).await?;
        let candidates = self.candidates(&nodes, &loads).await?;
        let (rule, factor) =
            self.rule_for(&nodes, table.options.placement.clone(), table.copies, cx).await?;
        let id = self.service.records.new_table_id(cx).await?;
        let partitions =
            table.truncation_partitions().unwrap_or_else(|| table.describe().partitions);
        Ok((id, place_by(&rule, id, partitions, factor, candidates)))
    }
}
