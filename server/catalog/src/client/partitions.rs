//! Reads tables together with the records of their partitions, and writes those records.

use std::collections::BTreeMap;

use stator_model::Result;
use stator_model::api::PutItem;

use super::{CatalogClient, CatalogTransport};
use crate::fields::record_key;
use crate::indexes::kind_of;
use crate::partitions::{StoredPartition, assemble};
use crate::records::TableRecord;
use crate::requests::{self, held};

#[doc(hidden)]
impl<T: CatalogTransport> CatalogClient<T> {
    /// Reads a table. Its partitions are at least as new as the rest of its record.
    pub async fn table(&self, name: &str) -> Result<Option<TableRecord>> {
        let Some(mut table) = self.bare_table(name).await? else { return Ok(None) };
        let (mut items, mut start) = (Vec::new(), None);
        let mut has_more = table.lineage.state.has_records;
        while has_more {
            let page = self.0.query(requests::partitions_page(&table, start)).await?;
            for item in page.items {
                items.push(item.decode()?);
            }
            start = page.last_evaluated_key;
            has_more = start.is_some();
        }
        assemble(std::slice::from_mut(&mut table), &items)?;
        Ok(Some(table))
    }

    /// Reads those of the tables with these ids that exist. Their likely names save a listing.
    /// The successor of a truncated table exists before it has the name.
    pub async fn tables_by_id(
        &self,
        ids: &BTreeMap<u32, Option<String>>,
    ) -> Result<Vec<TableRecord>> {
        let mut found = Vec::new();
        for (id, name) in ids {
            let Some(name) = name else { break };
            found.extend(self.table(name).await?.and_then(|table| table.with_id(*id)));
        }
        if found.len() < ids.len() {
            found.clear();
            for kind in ["table", "index"] {
                for item in self.list(kind, None, None).await? {
                    let TableRecord { id, name, lineage, .. } = TableRecord::from_item(&item)?;
                    let own = std::iter::once(id).chain(lineage.successor.map(|it| it.id));
                    for id in own.filter(|id| ids.contains_key(id)) {
                        found.extend(self.table(&name).await?.and_then(|table| table.with_id(id)));
                    }
                }
            }
        }
        Ok(found)
    }

    /// Reads a table without the records of its partitions.
    pub async fn bare_table(&self, name: &str) -> Result<Option<TableRecord>> {
        let item = self.get(record_key(kind_of(name), name)).await?;
        item.as_ref().map(TableRecord::from_item).transpose()
    }

    /// Replaces the record of a partition. Returns false if it differs from `from`. A partition
    /// without a record is still in its first state, which is the only one that `from` can have.
    pub(crate) async fn put_partition(
        &self,
        table: &TableRecord,
        from: &StoredPartition,
        to: &StoredPartition,
    ) -> Result<bool> {
        let request = PutItem {
            condition_expression: Some("attribute_not_exists(kind) OR revision = :old".into()),
            expression_attribute_values: [(":old".to_owned(), from.revision_value())].into(),
            ..requests::put(&to.to_item(table))
        };
        held(self.0.put(request).await)
    }
}
