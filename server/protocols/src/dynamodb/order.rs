//! Checks that run early or late, so that a request with several mistakes gets the same error as
//! from DynamoDB.

use stator_model::api::refuse_useless_placeholders;
use stator_model::shape::Document;
use stator_model::{Error, Result};

use super::fields::{Fields, NAMES, VALUES};
use super::value::is_unreadable;

/// The expressions that can use `ExpressionAttributeValues`.
const EXPRESSIONS: [&str; 5] = [
    "KeyConditionExpression",
    "FilterExpression",
    "UpdateExpression",
    "ConditionExpression",
    "SearchConditionExpression",
];

/// Refuses an item or key with an invalid value. PutItem, UpdateItem and DeleteItem check it before
/// their other parameters.
pub(super) fn check_written(operation: &str, fields: &Fields<'_>) -> Result<()> {
    match operation {
        "PutItem" => check_target("Item", fields),
        "UpdateItem" | "DeleteItem" => check_target("Key", fields),
        _ => Ok(()),
    }
}

/// Refuses an invalid value in the member `name`, which is the item or key of a write.
pub(super) fn check_target(name: &str, fields: &Fields<'_>) -> Result<()> {
    match fields.get(name) {
        Some(Document::Item(Err(invalid))) if !is_unreadable(&invalid.error) => {
            Err(invalid.error.clone())
        }
        _ => Ok(()),
    }
}

/// Refuses placeholders with invalid values, and placeholders that no expression can use. DynamoDB
/// checks this before keys and items.
pub(super) fn check_placeholders(fields: &Fields<'_>) -> Result<()> {
    if let Some(Document::Item(Err(invalid))) = fields.get(VALUES)
        && !is_unreadable(&invalid.error)
    {
        return Err(invalid.error.clone());
    }
    let expression = EXPRESSIONS.iter().any(|name| fields.has(name));
    let projection = fields.has("ProjectionExpression");
    refuse_useless_placeholders(
        (fields.has(NAMES), expression || projection),
        (fields.has(VALUES), expression),
    )
}

/// Removes `ExclusiveStartKey` if it has an invalid value, and returns its error. The caller
/// reports this error only if the expressions are valid.
///
/// # Errors
/// The key contains something that is not an attribute value. This error takes precedence over
/// errors in expressions.
pub(super) fn take_invalid_start_key(fields: &mut Fields<'_>) -> Result<Option<Error>> {
    const NAME: &str = "ExclusiveStartKey";
    let Some(Document::Item(Err(_))) = fields.get(NAME) else { return Ok(None) };
    match fields.item(NAME) {
        Err(error) if is_unreadable(&error) => {
            let text = format!("The provided starting key is invalid: {}", error.message());
            Err(error.with_message(text))
        }
        start => Ok(start.err()),
    }
}

/// The error for an unknown `ConditionalOperator` or `Select`. DynamoDB reports it after the errors
/// of the legacy parameters.
pub(super) fn unknown_choice(fields: &Fields<'_>) -> Option<Error> {
    const CHOICES: [(&str, &str, &[&str]); 2] = [
        ("ConditionalOperator", "Value '{}' at 'conditionalOperator'", &["AND", "OR"]),
        (
            "Select",
            "1 validation error detected: Value '{}' at 'select'",
            &["SPECIFIC_ATTRIBUTES", "COUNT", "ALL_ATTRIBUTES", "ALL_PROJECTED_ATTRIBUTES"],
        ),
    ];
    CHOICES.into_iter().find_map(|(name, what, known)| {
        let Some(Document::Text(text)) = fields.get(name) else { return None };
        (!known.contains(&text.as_ref())).then(|| {
            let what = what.replace("{}", text);
            Error::validation(format!(
                "{what} failed to satisfy constraint: Member must satisfy enum value set: [{}]",
                known.join(", ")
            ))
        })
    })
}
