//! Reads the legacy parameters. [`stator_model::legacy`] converts them to expressions.

use std::collections::BTreeMap;

use stator_model::api::Request;
use stator_model::legacy::{
    AttributeUpdate, ComparisonOperator, Condition, ConditionalOperator, ExpectedValue,
    LegacyParameters, UpdateAction,
};
use stator_model::{Error, Result};

use super::fields::Fields;

/// The legacy parameters of all operations, in the order in which DynamoDB's error messages list
/// them.
const LEGACY: [&str; 7] = [
    "AttributesToGet",
    "AttributeUpdates",
    "QueryFilter",
    "ScanFilter",
    "Expected",
    "ConditionalOperator",
    "KeyConditions",
];
/// The expression parameters of all operations, in the order in which DynamoDB's error messages
/// list them.
const EXPRESSIONS: [&str; 5] = [
    "ProjectionExpression",
    "UpdateExpression",
    "ConditionExpression",
    "FilterExpression",
    "KeyConditionExpression",
];

/// Refuses a request that has both legacy parameters and expressions. DynamoDB reports this before
/// invalid values.
pub(super) fn refuse_mixing(fields: &Fields<'_>) -> Result<()> {
    let has_key_expression = fields.has("KeyConditionExpression");
    // KeyConditions can be combined with other expressions.
    let excludes = |name| name != "KeyConditions" || has_key_expression;
    stator_model::legacy::refuse_mixing(
        &LEGACY.map(|name| (name, excludes(name) && fields.has(name))),
        &EXPRESSIONS.map(|name| (name, fields.has(name))),
    )
}

/// Takes the legacy parameters of a request.
pub(super) fn take(fields: &mut Fields<'_>) -> Result<LegacyParameters> {
    let filter = if fields.has("ScanFilter") { "ScanFilter" } else { "QueryFilter" };
    let has_attributes = fields.has("AttributesToGet");
    let operator = fields.text("ConditionalOperator");
    Ok(LegacyParameters {
        attributes_to_get: has_attributes.then(|| fields.texts("AttributesToGet")),
        attribute_updates: by_attribute(fields, "AttributeUpdates", update)?,
        expected: by_attribute(fields, "Expected", expected)?,
        filter: by_attribute(fields, filter, condition)?,
        key_conditions: by_attribute(fields, "KeyConditions", condition)?,
        // Use the default for an unknown operator here. `order::unknown_choice` refuses it, but
        // errors in the conditions take precedence.
        conditional_operator: operator
            .map(|name| ConditionalOperator::from_name(&name).unwrap_or_default()),
    })
}

/// Adds the legacy parameters to a request, as expressions.
pub(super) fn convert(request: &mut Request, legacy: &LegacyParameters) -> Result<()> {
    match request {
        Request::PutItem(put) => put.convert_legacy(legacy),
        Request::GetItem(get) => get.convert_legacy(legacy),
        Request::UpdateItem(update) => update.convert_legacy(legacy),
        Request::DeleteItem(delete) => delete.convert_legacy(legacy),
        Request::Query(query) => query.convert_legacy(legacy),
        Request::Scan(scan) => scan.convert_legacy(legacy),
        _ => Ok(()),
    }
}

/// Removes a parameter that maps attribute names to objects, and parses each object with `read`.
fn by_attribute<'a, T>(
    fields: &mut Fields<'a>,
    name: &str,
    read: fn(Fields<'a>) -> Result<T>,
) -> Result<Option<BTreeMap<String, T>>> {
    if !fields.has(name) {
        return Ok(None);
    }
    let entries = fields.map(name).into_iter();
    let entries = entries.map(|(attribute, value)| {
        let value = read(Fields::of(value))?;
        Ok((attribute.into_owned(), value))
    });
    entries.collect::<Result<_>>().map(Some)
}

fn update(mut fields: Fields<'_>) -> Result<AttributeUpdate> {
    let action = fields.text("Action").and_then(|name| UpdateAction::from_name(&name));
    Ok(AttributeUpdate { action: action.unwrap_or_default(), value: fields.value("Value")? })
}

fn expected(mut fields: Fields<'_>) -> Result<ExpectedValue> {
    Ok(ExpectedValue {
        value: fields.value("Value")?,
        exists: fields.boolean("Exists"),
        operator: operator(&mut fields),
        values: fields.value_list("AttributeValueList")?,
    })
}

fn condition(mut fields: Fields<'_>) -> Result<Condition> {
    // The shape requires an operator, but lets the whole condition be null.
    let no_operator = || Error::validation("A condition must have a ComparisonOperator");
    Ok(Condition {
        operator: operator(&mut fields).ok_or_else(no_operator)?,
        values: fields.value_list("AttributeValueList")?.unwrap_or_default(),
    })
}

fn operator(fields: &mut Fields<'_>) -> Option<ComparisonOperator> {
    fields.text("ComparisonOperator").and_then(|name| ComparisonOperator::from_name(&name))
}
