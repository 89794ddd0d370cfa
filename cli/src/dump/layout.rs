//! Carries a table's label and the state of its splits through a dump.
//!
//! The items matter more, so a failure here is only a warning. Older nodes lack these operations, a
//! key may lack their permissions, and an embedded database never splits.

use stator_client::TableDescription;
use stator_client::api::{DescribeSplits, SplitTable, SplitsDescription, UpdateSplits};
use stator_files::dump::{Header, IndexSplits, TableLayout};

use crate::endpoints::Connection;
use crate::output::note;

/// A new global index has as many partitions as its table, up to this.
const FIRST_PARTITIONS_MAX: u32 = 16;

async fn splits_of(
    connection: &Connection,
    table: &str,
    index: Option<&str>,
) -> Option<SplitsDescription> {
    let mut request = DescribeSplits::new(table);
    request.index_name = index.map(str::to_owned);
    connection.client.execute(request).await.ok()
}

pub(super) async fn read(connection: &Connection, table: &TableDescription) -> TableLayout {
    let name = &table.table_name;
    let placement = connection.client.describe_placement().table_name(name).send().await;
    let mut layout =
        TableLayout { label: placement.unwrap_or_default().label, ..Default::default() };
    let Some(own) = splits_of(connection, name, None).await else { return layout };
    layout.manual_splits = own.is_manual;
    for index in table.global_indexes.iter().map(|it| &it.index) {
        let Some(splits) = splits_of(connection, name, Some(&index.name)).await else { continue };
        let first = if index.is_vector() { 1 } else { table.partitions.min(FIRST_PARTITIONS_MAX) };
        let partitions = splits.wanted_partitions.unwrap_or(splits.partitions);
        if splits.is_manual || partitions > first {
            let splits = IndexSplits { partitions, manual: splits.is_manual };
            layout.index_splits.insert(index.name.clone(), splits);
        }
    }
    layout
}

pub(super) fn header(table: &TableDescription, layout: TableLayout) -> Header {
    let mut header = Header::of(table);
    header.layout = layout;
    header
}

pub(super) async fn disable_splits(connection: &Connection, table: &str, index: Option<&str>) {
    let mut request = UpdateSplits::new(table);
    (request.index_name, request.automatic) = (index.map(str::to_owned), Some(false));
    if let Err(error) = connection.client.execute(request).await {
        let name = index.unwrap_or(table);
        note(format_args!("WARNING: cannot disable the automatic splits of {name}: {error}"));
    }
}

/// Requests the splits of the indexes, once they exist.
pub(super) async fn split_indexes(connection: &Connection, table: &str, layout: &TableLayout) {
    for (index, splits) in &layout.index_splits {
        if splits.manual {
            disable_splits(connection, table, Some(index)).await;
        }
        let mut request = SplitTable::new(table, splits.partitions);
        request.index_name = Some(index.clone());
        if let Err(error) = connection.client.execute(request).await {
            note(format_args!("WARNING: cannot split the index {index}: {error}"));
        }
    }
}
