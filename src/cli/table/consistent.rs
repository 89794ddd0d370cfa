//! Shows and sets which global indexes allow strongly consistent reads over HTTP.

use stator_client::TableDescription;
use stator_model::index_tags::{has_opted_in, key_of};

use crate::cli::endpoints::Connection;
use crate::cli::output::Failure;

/// Parses `INDEX=true` or `INDEX=false`.
pub(super) fn setting(text: &str) -> Result<(String, bool), String> {
    let parts = text.split_once('=');
    let setting = parts.and_then(|(index, value)| Some((index.to_owned(), value.parse().ok()?)));
    setting.ok_or_else(|| "expected INDEX=true or INDEX=false".to_owned())
}

/// Stores the setting of an index, as a tag of its table.
pub(super) async fn set(
    connection: &Connection,
    table: &TableDescription,
    (index, is_allowed): &(String, bool),
) -> Result<(), Failure> {
    let name = &table.table_name;
    if !table.global_indexes.iter().any(|it| it.index.name == *index) {
        return Err(Failure::refused(format!("the table {name} has no global index {index}")));
    }
    let tags = [(key_of(index), is_allowed.to_string())].into();
    let stored = connection.transport.tag_table(name, tags).await;
    stored.map_err(|error| connection.cluster_failure(error))
}

/// Returns the indexes that have opted in. The list is empty if the tags cannot be read.
pub(super) async fn read(connection: &Connection, table: &TableDescription) -> Vec<String> {
    if table.global_indexes.is_empty() {
        return Vec::new();
    }
    let tags = connection.transport.table_tags(&table.table_name).await.unwrap_or_default();
    let names = table.global_indexes.iter().map(|it| &it.index.name);
    names.filter(|name| has_opted_in(&tags, name)).cloned().collect()
}
