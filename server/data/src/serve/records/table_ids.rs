//! Assigns the ids of tables.
//!
//! A catalog that has lost writes has forgotten ids, which clients, other regions and replicas may
//! still know (R33, R35). Its group has skipped indexes then, so the index of its configuration
//! shows the loss. The first new table after each loss leaves a gap in the ids.

use futures::future::BoxFuture;
use stator_catalog::client::CatalogTransport as _;
use stator_catalog::records::record_key;
use stator_catalog::requests::{self, held};
use stator_model::api::UpdateItem;
use stator_model::{AttributeValue, Number, Result};
use stator_replicas::lifecycle::lost_quorum::INDEX_STEP;

use super::Records;
use crate::context::CallContext;

/// How many ids are left out after a loss.
const GAP: u64 = 100_000;

impl Records {
    /// Returns the id for a new table.
    pub fn new_table_id<'a>(&'a self, cx: &'a CallContext) -> BoxFuture<'a, Result<u32>> {
        Box::pin(async move {
            let era = self.catalog_configuration().index / INDEX_STEP;
            if era > 0 {
                self.skip_forgotten_ids(era, cx).await?;
            }
            self.client(cx).next_table_id().await
        })
    }

    /// Leaves the gap, unless the counter has one for this `era`.
    async fn skip_forgotten_ids(&self, era: u64, cx: &CallContext) -> Result<()> {
        let records = self.client(cx);
        let counter = records.get(record_key("counter", "table")).await?.unwrap_or_default();
        let read = |name: &str| {
            counter.get(name).and_then(AttributeValue::as_n).and_then(Number::to_u64).unwrap_or(0)
        };
        if read("era") >= era {
            return Ok(());
        }
        // This comes first, because nodes delete the replicas of a table that has an assigned id
        // and no record.
        records.set_last_forgotten_table(read("given").saturating_add(GAP)).await?;
        let values = [(":gap", GAP), (":era", era)]
            .map(|(name, value)| (name.to_owned(), AttributeValue::N(value.into())));
        let skip = UpdateItem {
            update_expression: Some("ADD given :gap SET era = :era".into()),
            condition_expression: Some("attribute_not_exists(era) OR era < :era".into()),
            expression_attribute_values: values.into(),
            ..requests::next_id("table")
        };
        held(records.0.update(skip).await).map(drop)
    }
}
