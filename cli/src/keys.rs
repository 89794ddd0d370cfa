//! Keys that are given by their values alone, as in `stator item get music Acme Home`.

use serde_json::json;
use stator_client::{AttributeValue, Item};
use stator_model::schema::KeyAttribute;
use stator_proto::json::value_from_dynamodb_json;

use super::endpoints::Connection;
use super::output::Failure;
use super::table::{describe, vectors};
use super::values::Dialect;

/// The primary key of one item.
#[derive(Debug, clap::Args)]
pub(super) struct ItemKey {
    /// Values of the partition key and of the sort key; binaries in base64
    #[arg(value_name = "KEY", num_args = 1..=2, required_unless_present = "key")]
    key_values: Vec<String>,

    /// Give the primary key as an item, instead of its values
    #[arg(long, value_name = "JSON|@FILE|-", conflicts_with = "key_values")]
    key: Option<String>,
}

impl ItemKey {
    pub(super) async fn read(
        &self,
        dialect: Dialect,
        connection: &Connection,
        table: &str,
    ) -> Result<Item, Failure> {
        if let Some(key) = &self.key {
            return dialect.item("--key", key);
        }
        of_values(connection, table, &self.key_values).await
    }
}

/// The primary key with these values.
pub(super) async fn of_values(
    connection: &Connection,
    table: &str,
    values: &[String],
) -> Result<Item, Failure> {
    let attributes = attributes(connection, table, None).await?;
    if attributes.len() != values.len() {
        return Err(wrong_count(table, &attributes));
    }
    Ok(typed(&attributes, values)?.into_iter().collect())
}

/// The key attributes of a table or of its index, in order.
pub(super) async fn attributes(
    connection: &Connection,
    table: &str,
    index: Option<&str>,
) -> Result<Vec<KeyAttribute>, Failure> {
    let described = describe(connection, table).await?;
    let schema = &described.key_schema;
    let Some(name) = index else { return Ok(schema.own_keys().cloned().collect()) };
    let global = described.global_indexes.iter().find(|it| it.index.name == name);
    let global = global.map(|it| it.index.keys().cloned().collect());
    let local =
        schema.local_index(name).map(|(_, it)| vec![schema.partition.clone(), it.sort.clone()]);
    if let Some(keys) = global.or(local) {
        return Ok(keys);
    }
    Err(Failure::refused(match vectors::find(connection, table, name).await? {
        Some(_) => format!("{name} is a vector index: read it with `stator search`"),
        None => format!("the table {table} has no index {name}"),
    }))
}

/// The names of a table's keys, for the order of columns. Empty if the table cannot be described.
pub(super) async fn names(connection: &Connection, table: &str) -> Vec<String> {
    let attributes = attributes(connection, table, None).await.unwrap_or_default();
    attributes.into_iter().map(|attribute| attribute.name).collect()
}

/// Gives each text the name and the type of its attribute.
pub(super) fn typed(
    attributes: &[KeyAttribute],
    texts: &[String],
) -> Result<Vec<(String, AttributeValue)>, Failure> {
    let value = |(KeyAttribute { name, key_type }, text): (&KeyAttribute, &String)| {
        let kind = key_type.attribute_type().name();
        let value = value_from_dynamodb_json(&json!({ kind: text }));
        let invalid =
            |_| Failure::usage(format!("invalid value {text:?} for the key {name}:{kind}"));
        Ok((name.clone(), value.map_err(invalid)?))
    };
    attributes.iter().zip(texts).map(value).collect()
}

pub(super) fn wrong_count(table: &str, attributes: &[KeyAttribute]) -> Failure {
    let names: Vec<_> = attributes.iter().map(|attribute| &*attribute.name).collect();
    Failure::usage(format!(
        "the key of {table} is {}: give one value for each",
        names.join(" and ")
    ))
}
