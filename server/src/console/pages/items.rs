//! Scans and queries a table, page by page.

use maud::{Markup, html};
use serde_json::json;
use stator_files::grid::{cell, columns, line};
use stator_model::api::{Query, Scan};
use stator_model::schema::{KeyAttribute, KeySchema, KeyType, TableDescription};
use stator_model::{AttributeValue, EncodedItem, Error, Item, Result};
use stator_proto::json::value_from_dynamodb_json;

use super::item::{key_of, read_key, write_key};
use crate::advice::counted;
use crate::console::format::link;
use crate::console::layout::{Page, error_box};
use crate::console::visit::Visit;

const PAGE_ITEMS: u32 = 25;
const COLUMNS_MAX: usize = 12;
const CELL_CHARS_MAX: usize = 60;

pub(in crate::console) async fn list(visit: &Visit<'_>, name: &str) -> Result<Page> {
    let (table, form) = (visit.table(name).await?, &visit.form);
    let schema = &table.key_schema;
    let local = schema.local_indexes.iter().map(|index| &index.name);
    let indexes: Vec<_> =
        table.global_indexes.iter().map(|it| &it.index.name).chain(local).collect();
    let (path, page) = (format!("/tables/{name}/items"), read(visit, &table).await);
    let search = ["index", "key", "sort"].map(|field| (field, form.get(field)));
    let body = html! {
        section .card {
            form .row action=(path) role="search" {
                @if !indexes.is_empty() {
                    label { "Index" select name="index" {
                        option value="" { "(the table)" }
                        @for index in &indexes { option selected[form.get("index") == *index] { (index) } }
                    } }
                }
                label { "Partition key" input name="key" value=(form.get("key")) placeholder="all items"; }
                @if schema.sort.is_some() || !indexes.is_empty() {
                    label { "Sort key starts with" input name="sort" value=(form.get("sort")); }
                }
                button { "Search" }
                a .button.primary.end href={ "/tables/" (name) "/item" } { "New item" }
            }
            (error_box(page.as_ref().err()))
            @if let Ok((items, next)) = &page {
                (table_of(items, Some((name, schema))))
                p .inline {
                    span .soft { (counted(items.len(), "item")) }
                    @if form.given("start").is_some() { a href=(link(&path, &search)) { "First page" } }
                    @if let Some(next) = next {
                        a href=(link(&path, &[&search[..], &[("start", &write_key(next))]].concat())) { "Next page" }
                    }
                }
            }
        }
    };
    Ok(Page::of_table(name, "/items", &body).with_error(page.as_ref().err()))
}

/// Reads one page, and the key after which the next one starts.
async fn read(visit: &Visit<'_>, table: &TableDescription) -> Result<(Vec<Item>, Option<Item>)> {
    let (form, limit) = (&visit.form, Some(PAGE_ITEMS));
    let (table_name, index_name) =
        (table.table_name.clone(), form.given("index").map(str::to_owned));
    let exclusive_start_key = form.given("start").map(read_key).transpose()?;
    let (items, next) = if let Some(key) = form.given("key") {
        let schema = searched_keys(table, index_name.as_deref());
        let query = Query {
            table_name,
            index_name,
            limit,
            exclusive_start_key,
            ..condition(&schema, key, form.given("sort"))?
        };
        visit.call(query).await.map(|page| (page.items, page.last_evaluated_key))?
    } else if form.given("sort").is_some() {
        return Err(Error::validation("A search by the sort key needs the partition key, too"));
    } else {
        let scan = Scan { table_name, index_name, limit, exclusive_start_key, ..Scan::default() };
        visit.call(scan).await.map(|page| (page.items, page.last_evaluated_key))?
    };
    Ok((items.iter().map(EncodedItem::decode).collect::<Result<_>>()?, next))
}

/// The keys of an index, or of the table.
fn searched_keys(table: &TableDescription, index: Option<&str>) -> KeySchema {
    let schema = &table.key_schema;
    match table.global_indexes.iter().find(|it| Some(&*it.index.name) == index) {
        Some(global) => global.index.key_schema(schema),
        None => schema.ordered_by(index.and_then(|name| Some(schema.local_index(name)?.1))),
    }
}

/// A query for one partition key. A number as the sort key must be equal.
fn condition(schema: &KeySchema, key: &str, sort: Option<&str>) -> Result<Query> {
    let mut query = Query { key_condition_expression: "#k = :k".to_owned(), ..Query::default() };
    query.expression_attribute_names.insert("#k".into(), schema.partition.name.clone());
    query.expression_attribute_values.insert(":k".into(), value(&schema.partition, key)?);
    if let Some((attribute, text)) = schema.sort.as_ref().zip(sort) {
        query.key_condition_expression += if attribute.key_type == KeyType::N {
            " AND #s = :s"
        } else {
            " AND begins_with(#s, :s)"
        };
        query.expression_attribute_names.insert("#s".into(), attribute.name.clone());
        query.expression_attribute_values.insert(":s".into(), value(attribute, text)?);
    }
    Ok(query)
}

fn value(attribute: &KeyAttribute, text: &str) -> Result<AttributeValue> {
    value_from_dynamodb_json(&json!({ attribute.key_type.attribute_type().name(): text }))
}

/// Shows items with one column for each attribute. With their table, each row links to its item.
pub(super) fn table_of(items: &[Item], table: Option<(&str, &KeySchema)>) -> Markup {
    let keys = table.iter().flat_map(|(_, schema)| schema.own_keys());
    let mut names = columns(items, &keys.map(|key| &*key.name).collect::<Vec<_>>());
    let hidden = names.len().saturating_sub(COLUMNS_MAX);
    names.truncate(COLUMNS_MAX);
    let link_to = |item| {
        let (name, schema) = table?;
        Some(link(&format!("/tables/{name}/item"), &[("key", &write_key(&key_of(item, schema)?))]))
    };
    html! {
        @if !names.is_empty() {
            div .scroll tabindex="0" { table .items {
                thead { tr { @for name in &names { th scope="col" { (line(name, CELL_CHARS_MAX)) } } } }
                tbody { @for item in items { tr { @for (at, name) in names.iter().enumerate() {
                    @let text = item.get(*name).map(|value| cell(value, CELL_CHARS_MAX)).unwrap_or_default();
                    td { @if let Some(href) = (at == 0).then(|| link_to(item)).flatten() { a href=(href) { (text) } } @else { (text) } }
                } } } }
            } }
        }
        @if hidden > 0 { p .soft { "Not shown: " (counted(hidden, "attribute")) "." } }
    }
}
