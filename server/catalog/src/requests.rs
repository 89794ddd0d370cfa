//! The requests that read and write the catalog's records. Conditions prevent that two writers
//! overwrite each other's changes.

use stator_consensus::NodeId;
use stator_model::api::{DeleteItem, GetItem, PutItem, Query, ReturnValues, UpdateItem, Values};
use stator_model::{AttributeValue, EncodedItem, Error, ErrorKind, Item, Number, Result};

use crate::fields::{number, record_key};
use crate::indexes::kind_of;
use crate::nodes::NodeState;
use crate::partitions::{KIND, prefix_of};
use crate::records::{CATALOG_NAME, SplitState, TableRecord, layout_of};
use crate::regions::RegionRecord;

fn name() -> String {
    CATALOG_NAME.to_owned()
}

/// Reads a record.
pub fn get(key: Item) -> GetItem {
    GetItem { table_name: name(), key, consistent_read: true, ..GetItem::default() }
}

/// Writes a record that must not exist yet.
pub fn create(item: &Item) -> PutItem {
    PutItem { condition_expression: Some("attribute_not_exists(kind)".into()), ..put(item) }
}

/// Writes a record, and replaces an existing one.
pub fn put(item: &Item) -> PutItem {
    PutItem { table_name: name(), item: EncodedItem::encode(item), ..PutItem::default() }
}

/// Builds the update of a table's status, protection, settings and options. It fails if the stored
/// values differ from `from`, or if the name belongs to another table. Options are checked and
/// written only if they change. It can also turn a truncation into a deletion.
pub fn change(from: &TableRecord, to: &TableRecord) -> UpdateItem {
    let mut names = vec![
        ("#status", "status"),
        ("#protected", "deletion_protection"),
        ("#settings", "settings"),
    ];
    let (old, new) = (from.changing(), to.changing());
    let old = [":old_status", ":old_protected", ":old_settings"].into_iter().zip(old);
    let new = [":status", ":protected", ":settings"].into_iter().zip(new);
    let mut values: Vec<_> = old.chain(new).chain([(":id", from.id_value())]).collect();
    let mut update =
        "SET #status = :status, #protected = :protected, #settings = :settings".to_owned();
    let mut condition =
        "table_id = :id AND #status = :old_status AND #protected = :old_protected AND \
         (#settings = :old_settings OR attribute_not_exists(#settings))"
            .to_owned();
    if let Some(options) = to.options.encoded().filter(|_| to.options != from.options) {
        names.push(("#options", "options"));
        values.push((":options", options.into()));
        update += ", #options = :options";
        if let Some(old) = from.options.encoded() {
            values.push((":old_options", old.into()));
            condition += " AND #options = :old_options";
        } else {
            condition += " AND attribute_not_exists(#options)";
        }
    }
    if let Some(successor) = &from.lineage.successor {
        values.push((":old_successor", successor.to_value()));
        condition += " AND successor = :old_successor";
    }
    if from.is_being_replaced() && to.lineage.truncation.is_none() {
        update.insert_str(0, "REMOVE truncation, successor ");
    }
    let names = names.into_iter().map(|(name, of)| (name.to_owned(), of.to_owned()));
    UpdateItem {
        table_name: name(),
        key: record_key(kind_of(&from.name), &from.name),
        update_expression: Some(update),
        condition_expression: Some(condition),
        expression_attribute_names: names.collect(),
        expression_attribute_values: values
            .into_iter()
            .map(|(name, value)| (name.to_owned(), value))
            .collect(),
        ..UpdateItem::default()
    }
}

/// Adds an attribute to a request that has no update yet, or ends with its `SET` clause.
pub(crate) fn set(request: &mut UpdateItem, name: &str, value: AttributeValue) {
    let update = request.update_expression.get_or_insert_default();
    let start = if update.is_empty() { "SET" } else { "," };
    update.push_str(&format!("{start} #{name} = :{name}"));
    request.expression_attribute_names.insert(format!("#{name}"), name.to_owned());
    request.expression_attribute_values.insert(format!(":{name}"), value);
}

/// Sets or removes a table's own number of copies. The condition fails if the name belongs to
/// another table.
pub fn set_table_copies(table: &TableRecord, copies: Option<u8>) -> UpdateItem {
    let value = copies.map(|copies| (":copies".to_owned(), number(copies.into())));
    let update = if copies.is_some() { "SET copies = :copies" } else { "REMOVE copies" };
    UpdateItem {
        table_name: name(),
        key: record_key(kind_of(&table.name), &table.name),
        update_expression: Some(update.into()),
        condition_expression: Some("table_id = :id".into()),
        expression_attribute_values: value
            .into_iter()
            .chain([(":id".to_owned(), table.id_value())])
            .collect(),
        ..UpdateItem::default()
    }
}

/// Replaces the state of a table's splits. The condition fails if that state, the status or the
/// settings differ from those of `table`.
pub(crate) fn set_split_state(table: &TableRecord, to: &SplitState) -> UpdateItem {
    let (from, [status, _, settings]) = (&table.lineage.state, table.changing());
    let mut values = vec![
        (":id", table.id_value()),
        (":status", status),
        (":settings", settings),
        (":revision", number(from.revision)),
        (":splits", to.to_value()),
    ];
    let mut update = "SET splits = :splits".to_owned();
    let mut condition = "table_id = :id AND #status = :status AND \
         (settings = :settings OR attribute_not_exists(settings)) AND \
         (splits.revision = :revision OR attribute_not_exists(splits))"
        .to_owned();
    if to.has_records && !from.has_records {
        // No list has this layout, so an older program cannot replace the list afterwards.
        values.push((":layout", "final".into()));
        values.push((":old_layout", number(layout_of(&table.partitions))));
        update += ", layout = :layout";
        condition += " AND (layout = :old_layout OR attribute_not_exists(layout))";
    }
    let values = values.into_iter().map(|(name, value)| (name.to_owned(), value));
    UpdateItem {
        table_name: name(),
        key: record_key(kind_of(&table.name), &table.name),
        update_expression: Some(update),
        condition_expression: Some(condition),
        expression_attribute_names: [("#status".to_owned(), "status".to_owned())].into(),
        expression_attribute_values: values.collect(),
        ..UpdateItem::default()
    }
}

/// Replaces the record of a region. The condition fails if the region has been removed, or belongs
/// to another cluster.
pub fn replace_region(region: &RegionRecord) -> PutItem {
    PutItem {
        condition_expression: Some("cluster_id = :id".into()),
        expression_attribute_values: [(":id".to_owned(), region.cluster_id.as_str().into())].into(),
        ..put(&region.to_item())
    }
}

/// The record of the cluster's number of copies. Storing it also disables strict zones.
pub fn copies_item(copies: u8) -> Item {
    let mut item = record_key("setting", "copies");
    item.insert("copies".into(), number(copies.into()));
    item
}

/// Sets one of the cluster's settings for replicas, and keeps the other.
pub(crate) fn set_replication(field: &str, value: AttributeValue) -> UpdateItem {
    UpdateItem {
        table_name: name(),
        key: record_key("setting", "copies"),
        update_expression: Some(format!("SET {field} = :value")),
        expression_attribute_values: [(":value".to_owned(), value)].into(),
        ..UpdateItem::default()
    }
}

/// Sets the state of a node. The condition fails if the node has been removed.
pub fn set_node_state(node: NodeId, state: NodeState) -> PutItem {
    PutItem {
        condition_expression: Some(
            "attribute_not_exists(node_state) OR node_state <> :removed".into(),
        ),
        expression_attribute_values: [(":removed".to_owned(), NodeState::Removed.name().into())]
            .into(),
        ..put(&state.to_item(node))
    }
}

/// The attribute of a table's record that has the id of a closed table. The successor of a
/// truncated table keeps the attribute, but has another id.
pub(crate) const CLOSED_ID: &str = "closed_id";

/// Marks a table as closed. The condition fails if the name is free, or belongs to another table.
pub(crate) fn set_closed(table: &TableRecord) -> UpdateItem {
    UpdateItem {
        table_name: name(),
        key: record_key(kind_of(&table.name), &table.name),
        update_expression: Some(format!("SET {CLOSED_ID} = :id")),
        condition_expression: Some("table_id = :id".into()),
        expression_attribute_values: [(":id".to_owned(), table.id_value())].into(),
        ..UpdateItem::default()
    }
}

/// Deletes a table's record, which frees its name. The condition fails if the name belongs to
/// another table.
pub fn free_name(table: &TableRecord) -> DeleteItem {
    DeleteItem {
        condition_expression: Some("table_id = :id".into()),
        expression_attribute_values: [(":id".to_owned(), table.id_value())].into(),
        ..delete(record_key(kind_of(&table.name), &table.name))
    }
}

/// Deletes a record.
pub fn delete(key: Item) -> DeleteItem {
    DeleteItem { table_name: name(), key, ..DeleteItem::default() }
}

/// First step of a format upgrade: programs must support format `from + 1` to start, but nodes
/// still write `from`. The condition fails if another node has already done this step.
pub fn raise_format(from: u32) -> UpdateItem {
    change_format(
        from,
        "SET format_version = :to, written_format = :from",
        "format_version = :from",
    )
}

/// Second step of a format upgrade: makes the nodes write format `from + 1`. All running programs
/// must support that format.
pub fn write_format(from: u32) -> UpdateItem {
    change_format(
        from,
        "SET written_format = :to",
        "format_version = :to AND written_format = :from",
    )
}

/// Stores the id of the key that encrypts new backup objects.
#[doc(hidden)]
pub fn choose_backup_key(id: &str) -> UpdateItem {
    set_in_cluster("backup_key", id.into())
}

/// Sets the cluster's account and region. An empty text names none. It needs format 9.
pub fn choose_arn_scope(account: &str, region: &str) -> UpdateItem {
    let values = [(":account", account), (":region", region)];
    UpdateItem {
        table_name: name(),
        key: record_key("cluster", "cluster"),
        update_expression: Some("SET home_account = :account, home_region = :region".to_owned()),
        expression_attribute_values: values.map(|(name, it)| (name.to_owned(), it.into())).into(),
        ..UpdateItem::default()
    }
}

/// Stores that the cluster's folder in the backup store accepts no plain object. It needs format 9.
pub fn mark_backups_encrypted() -> UpdateItem {
    set_in_cluster("backups_encrypted", true.into())
}

fn set_in_cluster(attribute: &str, value: AttributeValue) -> UpdateItem {
    UpdateItem {
        table_name: name(),
        key: record_key("cluster", "cluster"),
        update_expression: Some(format!("SET {attribute} = :value")),
        expression_attribute_values: Values::from([(":value".to_owned(), value)]),
        ..UpdateItem::default()
    }
}

fn change_format(from: u32, update: &str, condition: &str) -> UpdateItem {
    let number = |format: u32| AttributeValue::N(Number::from(format));
    let values = [(":from".to_owned(), number(from)), (":to".to_owned(), number(from + 1))];
    UpdateItem {
        table_name: name(),
        key: record_key("cluster", "cluster"),
        update_expression: Some(update.to_owned()),
        condition_expression: Some(condition.to_owned()),
        expression_attribute_values: Values::from(values),
        ..UpdateItem::default()
    }
}

/// Assigns the next id of a kind. No id is assigned twice. [`given`] reads it from the answer.
pub fn next_id(kind: &str) -> UpdateItem {
    let one = Values::from([(":one".to_owned(), AttributeValue::N(Number::from(1u64)))]);
    UpdateItem {
        table_name: name(),
        key: record_key("counter", kind),
        update_expression: Some("ADD given :one".into()),
        expression_attribute_values: one,
        return_values: ReturnValues::UpdatedNew,
        ..UpdateItem::default()
    }
}

/// Reads the id from the answer to [`next_id`].
pub fn given(attributes: Option<EncodedItem>) -> Result<u64> {
    let given = attributes.map(|item| item.decode()).transpose()?.unwrap_or_default();
    let given = given.get("given").and_then(AttributeValue::as_n).and_then(Number::to_u64);
    given.ok_or_else(|| Error::internal("a counter in the catalog is not a number"))
}

/// Reads a page of the records of a kind, ordered by id. `start` is the last key of the previous
/// page.
pub fn page(kind: &str, start: Option<Item>, limit: Option<u32>) -> Query {
    Query {
        table_name: name(),
        key_condition_expression: "kind = :kind".into(),
        expression_attribute_values: [(":kind".to_owned(), kind.into())].into(),
        exclusive_start_key: start,
        limit,
        consistent_read: Some(true),
        ..Query::default()
    }
}

/// Whether a conditional write was applied. A failed condition is not an error here.
pub fn held<T>(result: Result<T>) -> Result<bool> {
    match result {
        Ok(_) => Ok(true),
        Err(error) if error.kind() == ErrorKind::ConditionalCheckFailed => Ok(false),
        Err(error) => Err(error),
    }
}

/// Reads a page of the records of a table's partitions. `start` is the last key of the previous
/// page.
pub fn partitions_page(table: &TableRecord, start: Option<Item>) -> Query {
    let mut query = page(KIND, start, None);
    query.key_condition_expression += " AND begins_with(id, :prefix)";
    query.expression_attribute_values.insert(":prefix".into(), prefix_of(table).as_str().into());
    query
}
