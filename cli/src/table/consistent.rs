//! Shows and sets which global indexes allow strongly consistent reads over HTTP.

use stator_client::TableDescription;
use stator_model::index_tags::{has_opted_in, key_of};

use crate::endpoints::Connection;
use crate::output::Failure;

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
    let stored = connection.client.tag_resource().table_name(name).tags(tags).send().await;
    stored.map(drop).map_err(|error| connection.table_failure(error, name))
}

/// Returns the indexes that have opted in. The list is empty if the tags cannot be read.
pub(super) async fn read(connection: &Connection, table: &TableDescription) -> Vec<String> {
    if table.global_indexes.is_empty() {
        return Vec::new();
    }
    let listed = connection.client.list_tags_of_resource().table_name(&table.table_name).send();
    let tags = listed.await.unwrap_or_default().tags;
    let names = table.global_indexes.iter().map(|it| &it.index.name);
    names.filter(|name| has_opted_in(&tags, name)).cloned().collect()
}
