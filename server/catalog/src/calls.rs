//! The requests by which an operation on records recognizes its retries.
//!
//! The catalog's partition remembers the writes of calls like any other, with the attributes that
//! they have returned. So a write returns a small *note*, from which a retry builds its answer.

use stator_consensus::GroupId;
use stator_model::api::{ReturnValues, UpdateItem};
use stator_model::call::CallAttempt;
use stator_model::schema::{KeySchema, TableStatus};
use stator_model::{AttributeValue, EncodedItem, Item, Result};

use crate::client::{CatalogClient, CatalogTransport};
use crate::fields::{Fields, malformed, number, record_key, schema_from_fields, schema_to_value};
use crate::indexes::kind_of;
use crate::records::{CATALOG_NAME, PartitionRecord, TableRecord};
use crate::requests::{self, held, set};

const NOTE: &str = "call_note";
/// The call that has created a table.
const CREATOR: &str = "created_by_call";

/// The key of a table's record.
pub fn table_key(name: &str) -> Item {
    record_key(kind_of(name), name)
}

/// The key of the record that takes the notes for which an operation's own write has no room.
pub fn notes_key() -> Item {
    record_key("counter", "calls")
}

/// A write whose condition is never true. It succeeds only as the retry of a call that has written
/// this record.
pub fn probe(key: Item) -> UpdateItem {
    let never = "attribute_exists(kind) AND attribute_not_exists(kind)";
    UpdateItem { condition_expression: Some(never.into()), ..update_of(key) }
}

/// A write that only returns a note.
pub fn keep(call: CallAttempt, note: AttributeValue) -> UpdateItem {
    with_note(update_of(notes_key()), call, note)
}

/// Reads the note from the attributes that a write has returned.
pub fn note_in(attributes: Option<EncodedItem>) -> Result<Option<AttributeValue>> {
    Ok(attributes.map(|item| item.decode()).transpose()?.and_then(|mut item| item.remove(NOTE)))
}

/// The item of a table that a call creates.
pub fn new_table(table: &TableRecord, call: Option<CallAttempt>) -> Item {
    let mut item = table.to_item();
    item.extend(call.map(|call| (CREATOR.to_owned(), id_value(call))));
    item
}

/// Whether the table that has this name now was created by the call.
pub async fn has_created(
    catalog: &CatalogClient<impl CatalogTransport>,
    name: &str,
    call: Option<CallAttempt>,
) -> Result<bool> {
    let item = catalog.get(table_key(name)).await?;
    Ok(item.is_some_and(|mut item| item.remove(CREATOR) == call.map(id_value)))
}

/// Like [`CatalogClient::change`], with the table's [`summary`] as the note. A call writes even
/// if nothing changes, because its retry must not change a later table of this name.
pub async fn change(
    catalog: &CatalogClient<impl CatalogTransport>,
    from: &TableRecord,
    to: &TableRecord,
    call: Option<CallAttempt>,
) -> Result<bool> {
    let Some(call) = call else { return Ok(from == to || catalog.change(from, to).await?) };
    let mut request = requests::change(from, to);
    // A write returns all that it sets, and a large answer is not kept.
    if from.settings == to.settings && from.options == to.options {
        let update = request.update_expression.take();
        request.update_expression = update.map(|it| it.replace(", #settings = :settings", ""));
        request.expression_attribute_values.remove(":settings");
    }
    held(catalog.0.update(with_note(request, call, summary(to))).await)
}

/// The part of a table's record that fits into a note.
pub fn summary(table: &TableRecord) -> AttributeValue {
    let keys = KeySchema::new(table.key_schema.partition.clone(), table.key_schema.sort.clone());
    AttributeValue::M(Item::from([
        ("id".to_owned(), table.id_value()),
        ("keys".to_owned(), schema_to_value(&keys)),
        ("created_ms".to_owned(), number(table.created_ms)),
        ("partitions".to_owned(), number(table.partitions.len() as u64)),
    ]))
}

/// Describes a deleted table by its [`summary`]. Only the number of its partitions has a meaning.
pub fn deleted_table(name: &str, summary: &AttributeValue) -> Result<TableRecord> {
    let fields = Fields(summary.as_m().ok_or_else(|| malformed(NOTE))?);
    let partition = PartitionRecord::founded(GroupId(0), (0, u64::MAX), Vec::new());
    let count = u16::try_from(fields.number("partitions")?).map_err(|_| malformed(NOTE))?;
    Ok(TableRecord {
        name: name.to_owned(),
        id: u32::try_from(fields.number("id")?).map_err(|_| malformed(NOTE))?,
        status: TableStatus::Deleting,
        key_schema: schema_from_fields(&Fields(fields.map("keys")?))?,
        vectors: None,
        created_ms: fields.number("created_ms")?,
        deletion_protection: false,
        settings: Default::default(),
        options: Default::default(),
        copies: None,
        partitions: vec![partition; usize::from(count)],
        lineage: Default::default(),
    })
}

fn update_of(key: Item) -> UpdateItem {
    UpdateItem { table_name: CATALOG_NAME.to_owned(), key, ..UpdateItem::default() }
}

fn id_value(call: CallAttempt) -> AttributeValue {
    format!("{:x}", call.id).as_str().into()
}

fn with_note(mut request: UpdateItem, call: CallAttempt, note: AttributeValue) -> UpdateItem {
    set(&mut request, NOTE, note);
    // A partition does not remember a write that changes nothing.
    set(&mut request, "call_id", id_value(call));
    UpdateItem { return_values: ReturnValues::UpdatedNew, ..request }
}

#[cfg(test)]
mod tests {
    use stator_model::limits::KEPT_ANSWER_BYTES_MAX;

    use super::*;
    use crate::testing::{MemoryCatalog, run};

    const CALL: CallAttempt = CallAttempt { id: u128::MAX, number: 1 };

    #[test]
    fn a_probe_writes_nothing() {
        let catalog = MemoryCatalog::default();
        catalog.create_table(5, 1);
        let before = catalog.0.lock().clone();
        for name in ["music", "missing"] {
            assert!(!run(async { held(catalog.client().0.update(probe(table_key(name))).await) }));
        }
        assert_eq!(*catalog.0.lock(), before);
    }

    #[test]
    fn a_call_writes_its_table_even_without_a_change() {
        let catalog = MemoryCatalog::default();
        let (table, client) = (catalog.create_table(5, 1), catalog.client());
        let before = catalog.0.lock().clone();
        assert!(run(change(&client, &table, &table, None)));
        assert_eq!(*catalog.0.lock(), before);
        assert!(run(change(&client, &table, &table, Some(CALL))));
        assert_ne!(*catalog.0.lock(), before);
        assert_eq!(catalog.table(), table);
        catalog.create_table(6, 1);
        assert!(!run(change(&client, &table, &table, Some(CALL))), "it is another table");
    }

    #[test]
    fn the_note_of_a_large_table_is_kept_and_describes_it() {
        let catalog = MemoryCatalog::default();
        let mut table = catalog.create_table(5, 64);
        (table.status, table.key_schema.partition.name) = (TableStatus::Deleting, "k".repeat(255));
        let client = catalog.client();
        let returned = run(client.0.update(keep(CALL, summary(&table)))).expect("attributes");
        assert!(returned.as_bytes().len() <= KEPT_ANSWER_BYTES_MAX);
        let note = note_in(Some(returned)).expect("valid").expect("a note");
        assert_eq!(deleted_table("music", &note).expect("valid").describe(), table.describe());
    }
}
