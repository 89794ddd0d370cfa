//! The operations that define and describe vector indexes. The job of global indexes builds them.

use futures::future::join_all;
use stator_catalog::index_updates::{check_billing, update_vector};
use stator_catalog::options::{OptionsChange, TableOptions};
use stator_catalog::records::TableRecord;
use stator_catalog::rules::TablePlacement;
use stator_model::Result;
use stator_model::api::{
    CreateTableAnswer, CreateTableWithOptions, DescribeVectorIndexes, UpdateVectorIndex,
    VectorIndexDescription, VectorIndexesAnswer,
};
use stator_server_data::context::CallContext;

use super::operations::TableAnswer;
use super::{TableOperations, check_updatable};

impl From<TableAnswer> for VectorIndexesAnswer {
    fn from(answer: TableAnswer) -> Self {
        answer.record.vector_indexes().into()
    }
}

impl TableOperations {
    pub(crate) async fn create_table_with_options(
        &self,
        request: &CreateTableWithOptions,
        cx: &CallContext,
    ) -> Result<CreateTableAnswer> {
        let table = request.table.with_stored_indexes(&request.vector_indexes)?;
        let (label, leader_zone) = (request.label.clone(), request.leader_zone.clone());
        let placement = TablePlacement { label, leader_zone };
        let options = (!placement.is_empty()).then(|| {
            let mut options = Box::<TableOptions>::default();
            options.placement = placement;
            options
        });
        self.create_with_copies(&table, request.copies, options.as_deref(), cx).await
    }

    /// A request of DynamoDB's API can also `change` options, such as the billing mode.
    pub async fn update_vector_index(
        &self,
        request: &UpdateVectorIndex,
        change: Option<&OptionsChange>,
        cx: &CallContext,
    ) -> Result<TableAnswer> {
        self.service.await_vector_format(cx).await?;
        let update = |old: &TableRecord| -> Result<TableRecord> {
            check_updatable(old, true)?;
            let (mut new, now_ms) = (old.clone(), self.clock.wall_ms());
            new.settings = old.settings.with_indexes(update_vector(old, &request.update, now_ms)?);
            if let Some(change) = change.filter(|it| **it != OptionsChange::default()) {
                new.options = Some(TableOptions::of(old)?.with(change, &new, now_ms)?.to_json()?);
            }
            check_billing(&new).map(|()| new)
        };
        let record = self.change_record(&request.table_name, "updated", cx, update).await?;
        let table = self.describe_with_counts(&record).await;
        self.complete(&record, cx).await;
        Ok(TableAnswer { table, record, old_options: None })
    }

    pub(crate) async fn describe_vector_indexes(
        &self,
        request: &DescribeVectorIndexes,
        cx: &CallContext,
    ) -> Result<Vec<VectorIndexDescription>> {
        let record = self.existing_table(&request.table_name, cx).await?;
        Ok(self.count_vector_indexes(&record).await)
    }

    /// Describes a table's vector indexes, with the number and size of their entries.
    pub async fn count_vector_indexes(&self, table: &TableRecord) -> Vec<VectorIndexDescription> {
        // Each count can wait for a slow node, and a new region allows only a few seconds for all.
        let count = |mut it: VectorIndexDescription| async move {
            let counts = self.count_index(table, &it.index.name).await;
            (it.item_count, it.size_bytes) = counts;
            it
        };
        join_all(table.vector_indexes().into_iter().map(count)).await
    }
}
