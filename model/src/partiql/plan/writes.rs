//! Converts `INSERT`, `UPDATE` and `DELETE` statements to single-item write requests.

use super::{Plan, Substitutions, check_schema_type};
use crate::api::{DeleteItem, PutItem, Request, UpdateItem};
use crate::codec::EncodedItem;
use crate::error::{Cause, Error, Result};
use crate::partiql::ast::{Condition, Delete, Insert, Update};
use crate::partiql::expressions;
use crate::partiql::selection::Selection;
use crate::schema::{KeyAttribute, KeySchema};
use crate::value::{AttributeValue, Item};

/// Checks the value that a `WHERE` clause gives a key attribute.
type KeyCheck = fn(&KeyAttribute, &AttributeValue) -> Result<()>;

pub(super) fn insert(insert: &Insert, schema: &KeySchema) -> Result<Plan> {
    for attribute in schema.own_keys() {
        if let Some(value) = insert.item.get(&attribute.name) {
            check_schema_type(attribute, value)?;
        }
    }
    put(insert, schema).map(plan)
}

/// Converts an `INSERT` to PutItem, with the condition that the item does not exist.
pub(super) fn put(insert: &Insert, schema: &KeySchema) -> Result<PutItem> {
    let mut with = Substitutions::default();
    let absent = Condition::test("attribute_not_exists", &schema.partition.name);
    let condition_expression = with.condition(vec![absent])?;
    Ok(PutItem {
        table_name: insert.table.clone(),
        item: EncodedItem::encode(&insert.item),
        condition_expression,
        expression_attribute_names: with.names,
        expression_attribute_values: with.values,
        ..PutItem::default()
    })
}

/// Converts an `UPDATE` to UpdateItem. It adds the condition that the item exists, because `UPDATE`
/// must not create items.
pub(super) fn update(update: &Update, schema: &KeySchema, check: KeyCheck) -> Result<UpdateItem> {
    let (key, mut conditions) = key_and_rest(update.condition.as_ref(), schema, check)?;
    let mut with = Substitutions::default();
    let update_expression = expressions::update(&update.changes, &mut with.placeholders())?;
    conditions.insert(0, Condition::test("attribute_exists", &schema.partition.name));
    let condition_expression = with.condition(conditions)?;
    Ok(UpdateItem {
        table_name: update.table.clone(),
        key,
        update_expression: Some(update_expression),
        condition_expression,
        expression_attribute_names: with.names,
        expression_attribute_values: with.values,
        return_values: update.returning,
        ..UpdateItem::default()
    })
}

/// Converts a `DELETE` to DeleteItem. Deleting a missing item succeeds, even if `WHERE` has
/// conditions besides the key.
pub(super) fn delete(delete: &Delete, schema: &KeySchema, check: KeyCheck) -> Result<DeleteItem> {
    let (key, conditions) = key_and_rest(delete.condition.as_ref(), schema, check)?;
    let mut with = Substitutions::default();
    let absent = Condition::test("attribute_not_exists", &schema.partition.name);
    let condition = Condition::all(conditions).and_then(|it| Condition::any(vec![absent, it]));
    let condition_expression = with.condition(condition.into_iter().collect())?;
    Ok(DeleteItem {
        table_name: delete.table.clone(),
        key,
        condition_expression,
        expression_attribute_names: with.names,
        expression_attribute_values: with.values,
        return_values: delete.returning,
        ..DeleteItem::default()
    })
}

pub(super) fn plan(request: impl Into<Request>) -> Plan {
    let (is_single_item, parts, selection) = (true, 1, Selection::default());
    Plan { request: request.into(), is_single_item, parts, splits_partition_key: false, selection }
}

/// Splits a `WHERE` clause into the item's primary key and the remaining conditions.
pub(super) fn key_and_rest(
    condition: Option<&Condition>,
    schema: &KeySchema,
    check: KeyCheck,
) -> Result<(Item, Vec<Condition>)> {
    let mut key = Item::new();
    let mut rest = Vec::new();
    for condition in condition.cloned().map(Condition::into_conjuncts).unwrap_or_default() {
        let found = schema.own_keys().find_map(|it| Some((it, condition.value_of(&it.name)?)));
        let Some((attribute, value)) = found else {
            rest.push(condition);
            continue;
        };
        check(attribute, value)?;
        if key.insert(attribute.name.clone(), value.clone()).is_some() {
            return Err(Error::validation(format!(
                "Multiple conditions on same key {}. Only single item Update/Insert/Delete are supported",
                attribute.name
            )));
        }
    }
    if key.len() < schema.own_keys().count() {
        return Err(Error::validation(
            "Where clause does not contain a mandatory equality on all key attributes",
        )
        .with_cause(Cause::PartialKey));
    }
    Ok((key, rest))
}
