//! Shows, edits and deletes one item.
//!
//! The editor uses plain JSON if that keeps all types of the item, and else DynamoDB's.

use maud::html;
use stator_files::item::{from_dynamodb_json, from_plain_json, is_plain, may_fit, too_large};
use stator_files::user_json;
use stator_model::api::{DeleteItem, GetItem, PutItem};
use stator_model::schema::{KeySchema, KeyType};
use stator_model::{AttributeValue, EncodedItem, Error, ErrorKind, Item, Result};
use stator_proto::json::{
    item_from_dynamodb_json, item_to_dynamodb_json, item_to_plain_json, parse,
};
use xxhash_rust::xxh3::xxh3_64;

use super::vectors;
use crate::Reply;
use crate::format::link;
use crate::forms::Panel;
use crate::layout::{Page, error_box};
use crate::visit::Visit;

/// The JSON of the longest valid key is shorter.
const KEY_BYTES_MAX: usize = 64 << 10;
/// A longer text is not indented, so that it fits into a form.
const INDENTED_BYTES_MAX: usize = 1 << 20;
/// A condition has room to compare so many attributes.
const COMPARED_MAX: usize = 100;

/// The primary key of an item.
///
/// # Errors
/// The item lacks a part of it.
pub(super) fn key_of(item: &Item, schema: &KeySchema) -> Result<Item> {
    let parts = schema.own_keys().map(|key| match item.get(&key.name) {
        Some(value) => Ok((key.name.clone(), value.clone())),
        None => Err(Error::validation(format!("The item lacks the key attribute {:?}", key.name))),
    });
    parts.collect()
}

/// The page of an item.
pub(super) fn path_of(table: &str, key: &Item) -> String {
    link(&format!("/tables/{table}/item"), &[("key", &write_key(key))])
}

/// A key as the value of a field.
pub(super) fn write_key(key: &Item) -> String {
    item_to_dynamodb_json(key).to_string()
}

pub(super) fn read_key(text: &str) -> Result<Item> {
    if text.len() > KEY_BYTES_MAX {
        return Err(Error::validation("The key is too long"));
    }
    item_from_dynamodb_json(&parse(text.as_bytes())?)
}

/// What the editor has.
struct Draft<'a> {
    /// The key of the item that was opened. `None` for a new item.
    key: Option<&'a str>,
    /// The hash of the item that was opened.
    version: &'a str,
    text: &'a str,
    is_typed: bool,
}

impl Draft<'_> {
    fn item(&self) -> Result<Item> {
        if !may_fit(self.text, 1) {
            return Err(Error::validation(too_large()));
        }
        let json =
            user_json::read_value(self.text).map_err(|why| Error::validation(why.to_string()))?;
        let item = if self.is_typed { from_dynamodb_json(&json) } else { from_plain_json(&json) };
        item.map_err(Error::validation)
    }

    /// The text in the other kind of JSON.
    fn converted(&self) -> Result<String> {
        let item = self.item()?;
        match item.iter().find(|(_, value)| !is_plain(value)) {
            Some((name, _)) => Err(Error::validation(format!(
                "Plain JSON cannot express the set or binary in {name:?}"
            ))),
            None => Ok(text_of(&item, !self.is_typed)),
        }
    }
}

fn text_of(item: &Item, is_typed: bool) -> String {
    let json = if is_typed { item_to_dynamodb_json(item) } else { item_to_plain_json(item) };
    let indented = Some(format!("{json:#}")).filter(|text| text.len() <= INDENTED_BYTES_MAX);
    indented.unwrap_or_else(|| json.to_string())
}

fn no_item() -> Error {
    Error::new(ErrorKind::ResourceNotFound, "The table has no item with this key")
}

pub(crate) async fn show(visit: &Visit<'_>, name: &str) -> Result<Page> {
    let key = visit.form.given("key");
    let item = match key {
        Some(key) => open(visit, name, key).await?,
        None => blank(&visit.table(name).await?.key_schema),
    };
    let is_typed = !item.values().all(is_plain) || visit.form.get("format") == "typed";
    let draft = Draft { key, version: &version(&item), text: &text_of(&item, is_typed), is_typed };
    let similar = vectors::links(visit, name, key.unwrap_or_default(), &item).await;
    let page = editor(name, &draft, None);
    Ok(Page { body: html! { (page.body) (similar) }, ..page })
}

/// Reads the item whose key is the value of a field.
pub(super) async fn open(visit: &Visit<'_>, name: &str, key: &str) -> Result<Item> {
    get(visit, name, read_key(key)?).await?.ok_or_else(no_item)
}

async fn get(visit: &Visit<'_>, name: &str, key: Item) -> Result<Option<Item>> {
    let get =
        GetItem { table_name: name.to_owned(), key, consistent_read: true, ..GetItem::default() };
    visit.call(get).await?.item.as_ref().map(EncodedItem::decode).transpose()
}

fn version(item: &Item) -> String {
    format!("{:x}", xxh3_64(EncodedItem::encode(item).as_bytes()))
}

/// An item with empty keys, to fill in.
fn blank(schema: &KeySchema) -> Item {
    let value = |key_type| match key_type {
        KeyType::S => AttributeValue::from(""),
        KeyType::N => 0.into(),
        KeyType::B => AttributeValue::B(Default::default()),
    };
    schema.own_keys().map(|key| (key.name.clone(), value(key.key_type))).collect()
}

fn editor(name: &str, draft: &Draft<'_>, error: Option<&Error>) -> Page {
    let (path, key) = (format!("/tables/{name}/item"), draft.key.unwrap_or_default());
    let body = html! {
        form .card.stack method="post" action=(path) {
            h2 { @if draft.key.is_some() { "Item" } @else { "New item" } }
            (error_box(error))
            input type="hidden" name="key" value=(key);
            input type="hidden" name="version" value=(draft.version);
            input type="hidden" name="format" value=(if draft.is_typed { "typed" } else { "plain" });
            label .wide {
                @if draft.is_typed { "DynamoDB's JSON, which names each type" } @else { "JSON" }
                textarea name="item" rows="18" spellcheck="false" { (draft.text) }
            }
            div .inline {
                button .primary { "Save" }
                button name="convert" value="yes" { @if draft.is_typed { "Edit as plain JSON" } @else { "Edit with types" } }
                span .soft {
                    @if !draft.is_typed { "Sets and binaries need types. " }
                    @if draft.key.is_some() { "Saving with another key makes a copy." }
                }
            }
        }
        @if draft.key.is_some() {
            @let deletion = deletion_form(name, key);
            details .card { summary { (deletion.title) } (deletion.body) }
        }
    };
    Page::of_table(name, "/items", &body).with_error(error)
}

pub(crate) async fn save(visit: &Visit<'_>, name: &str) -> Result<Reply> {
    let form = &visit.form;
    let is_typed = form.get("format") == "typed";
    let draft = Draft {
        key: form.given("key"),
        version: form.get("version"),
        text: form.get("item"),
        is_typed,
    };
    let reply = match form.given("convert") {
        Some(_) => draft.converted().map(|text| {
            editor(name, &Draft { text: &text, is_typed: !is_typed, ..draft }, None).into()
        }),
        None => put(visit, name, &draft).await,
    };
    Ok(reply.unwrap_or_else(|error| editor(name, &draft, Some(&error)).into()))
}

/// Writes the item. It replaces only the item that was opened, and only if that is unchanged. No
/// condition notices an attribute that is added between the read and the put.
async fn put(visit: &Visit<'_>, name: &str, draft: &Draft<'_>) -> Result<Reply> {
    let (item, schema) = (draft.item()?, visit.table(name).await?.key_schema);
    let (key, opened) = (key_of(&item, &schema)?, draft.key.map(read_key).transpose()?);
    let mut put = PutItem {
        table_name: name.to_owned(),
        item: EncodedItem::encode(&item),
        ..PutItem::default()
    };
    let is_new = opened.as_ref() != Some(&key);
    let conflict = match is_new {
        true => "Another item has this key",
        false => {
            "The item has changed since you opened it. Copy your text, and open the item again"
        }
    };
    let conflict = || Error::new(ErrorKind::ConditionalCheckFailed, conflict);
    let mut conditions = Vec::new();
    if is_new {
        conditions.push("attribute_not_exists(#k)".to_owned());
        put.expression_attribute_names.insert("#k".to_owned(), schema.partition.name);
    } else {
        let now = get(visit, name, key.clone()).await?.filter(|now| version(now) == draft.version);
        for (at, (name, value)) in
            now.ok_or_else(conflict)?.into_iter().take(COMPARED_MAX).enumerate()
        {
            conditions.push(format!("#a{at} = :a{at}"));
            put.expression_attribute_names.insert(format!("#a{at}"), name);
            put.expression_attribute_values.insert(format!(":a{at}"), value);
        }
    }
    put.condition_expression = Some(conditions.join(" AND "));
    visit.call(put).await.map_err(|error| match error.kind() {
        ErrorKind::ConditionalCheckFailed => conflict(),
        _ => error,
    })?;
    let text = html! {
        @if let Some(original) = opened.filter(|_| is_new) {
            "The item is copied, because you changed its key. This has not changed or deleted "
            a href=(path_of(name, &original)) { "the original" } "."
        } @else { "The item is saved." }
    };
    Ok(visit.done(&path_of(name, &key), text))
}

pub(crate) async fn delete(visit: &Visit<'_>, name: &str) -> Result<Reply> {
    let key = read_key(visit.form.get("key"))?;
    let attribute = key.keys().next().cloned().ok_or_else(no_item)?;
    // Without a condition, deleting a missing item would succeed.
    let request = DeleteItem {
        table_name: name.to_owned(),
        key,
        condition_expression: Some("attribute_exists(#k)".to_owned()),
        expression_attribute_names: [("#k".to_owned(), attribute)].into(),
        ..DeleteItem::default()
    };
    let error = match visit.call(request).await {
        Ok(_) => {
            return Ok(
                visit.done(&format!("/tables/{name}/items"), html! { "The item is deleted." })
            );
        }
        Err(error) if error.kind() == ErrorKind::ConditionalCheckFailed => no_item(),
        Err(error) => error,
    };
    Ok(deletion_form(name, visit.form.get("key")).refused(name, "/items", &error))
}

fn deletion_form(table: &str, key: &str) -> Panel {
    let body = html! {
        form method="post" action={ "/tables/" (table) "/item/delete" } {
            button .danger name="key" value=(key) { "Delete the item" }
        }
    };
    Panel { title: "Delete the item", body }
}
