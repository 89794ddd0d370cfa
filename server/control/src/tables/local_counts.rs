//! The number and size of the items in local indexes, for the description of a table.
//!
//! Partitions count only the items of the table, so this module reads the index. It skips the
//! indexes of a large table and gives up on a large index, which then keeps the figures of its
//! table: they are an upper bound.

use std::time::Duration;

use futures::future::BoxFuture;
use stator_model::api::Scan;
use stator_model::limits::PAGE_BYTES_MAX;
use stator_model::schema::TableDescription;
use stator_server_data::join::join_all;
use stator_server_data::serve::Service;

use super::TableOperations;

/// The maximum number of items in the table. Those of an index may have `PAGE_BYTES_MAX` together.
const ITEMS_MAX: u32 = 10_000;
/// How long counting may delay the answer.
const TIME_MAX: Duration = Duration::from_secs(1);

impl TableOperations {
    /// The items and bytes of each local index, in the order of the key schema, where they can be
    /// counted.
    pub fn count_local_indexes<'a>(
        &'a self,
        table: &'a TableDescription,
    ) -> BoxFuture<'a, Vec<Option<(u32, usize)>>> {
        Box::pin(async move {
            let is_small = (1..=ITEMS_MAX.into()).contains(&table.item_count);
            let indexes = if is_small { &table.key_schema.local_indexes[..] } else { &[] };
            let name = &table.table_name;
            join_all(indexes.iter().map(|index| count(&self.service, name, index.name.clone())))
                .await
        })
    }
}

/// Counts the items and bytes of an index. `None` if it is too large, or cannot be read in time.
async fn count(service: &Service, table_name: &str, index_name: String) -> Option<(u32, usize)> {
    let cx = service.background_context(TIME_MAX);
    let mut scan = Scan {
        table_name: table_name.to_owned(),
        index_name: Some(index_name),
        consistent_read: Some(false),
        ..Scan::default()
    };
    let mut is_late = service.expiry(&cx);
    let (mut items, mut bytes) = (0, 0);
    loop {
        scan.limit = Some(ITEMS_MAX + 1 - items);
        let page = service.perform(&scan, &cx).await.ok()?;
        items += page.scanned_count;
        for item in &page.items {
            bytes += item.stored_size().ok()?;
        }
        let Some(key) = page.last_evaluated_key else { return Some((items, bytes)) };
        if items > ITEMS_MAX || bytes > PAGE_BYTES_MAX || is_late() {
            return None;
        }
        scan.exclusive_start_key = Some(key);
    }
}
