//! Tags of tables, and the ARNs by which the operations on tags name a table.

use std::collections::{BTreeMap, BTreeSet};

use stator_model::api::DescribeTable;
use stator_model::{Error, ErrorKind, Result};

use super::fields::Fields;

/// The maximum number of tags of a table.
pub(super) const TAGS_MAX: usize = 50;
const KEY_CHARS_MAX: usize = 128;
const VALUE_CHARS_MAX: usize = 256;

/// The tags of a table.
pub(super) type Tags = BTreeMap<String, String>;

/// Takes the tags of a request.
///
/// # Errors
/// `ValidationException` if a tag is invalid or duplicated, or if there are too many.
pub(super) fn take(fields: &mut Fields<'_>) -> Result<Tags> {
    let mut tags = Tags::new();
    for mut tag in fields.structures("Tags") {
        let (key, value) = (tag.text("Key"), tag.text("Value"));
        let key = key.ok_or_else(|| invalid("Key", "null"))?;
        check_key(&key)?;
        let value = value.ok_or_else(|| invalid("Value", "null"))?;
        if !is_valid(&value, VALUE_CHARS_MAX) {
            return Err(invalid("Value", &value));
        }
        if tags.insert(key.clone(), value).is_some() {
            return Err(Error::validation(format!(
                "Duplicate Tag Keys provided as input: Duplicate Tag Key found {key}"
            )));
        }
    }
    check_count(tags.len())?;
    Ok(tags)
}

/// Takes the keys of tags to delete.
///
/// # Errors
/// `ValidationException` if a key is invalid, or if there are no keys or too many.
pub(super) fn take_keys(fields: &mut Fields<'_>) -> Result<BTreeSet<String>> {
    let keys = fields.texts("TagKeys");
    if keys.is_empty() {
        return Err(Error::validation("Atleast one Tag Key needs to be provided as Input."));
    }
    check_count(keys.len())?;
    keys.iter().try_for_each(|key| check_key(key))?;
    Ok(keys.into_iter().collect())
}

/// Refuses more tags than a table can have.
pub(super) fn check_count(count: usize) -> Result<()> {
    if count > TAGS_MAX {
        let text = "Number of Tags exceed the current limit for the provided ResourceArn";
        return Err(Error::validation(text));
    }
    Ok(())
}

fn invalid(part: &str, text: &str) -> Error {
    Error::validation(format!("The Tag {part} provided is invalid, {part}: {text}"))
}

fn check_key(key: &str) -> Result<()> {
    if key.starts_with("aws:") {
        let text = format!("Tag Key cannot be prefixed with aws:, Key: {key}");
        return Err(Error::validation(text));
    }
    if key.is_empty() || !is_valid(key, KEY_CHARS_MAX) {
        return Err(invalid("Key", key));
    }
    Ok(())
}

/// Whether a tag may contain this text: letters and digits of any script, spaces, and some other
/// characters.
fn is_valid(text: &str, chars_max: usize) -> bool {
    let in_tag = |c: char| c.is_alphanumeric() || c.is_whitespace() || "+-=._:/@".contains(c);
    text.chars().count() <= chars_max && text.chars().all(in_tag)
}

/// Refuses a request without `ResourceArn`. [`take_arn`] checks the ARN itself, after the tags.
pub(super) fn require_arn(fields: &Fields<'_>) -> Result<()> {
    if !fields.has("ResourceArn") || fields.text_is("ResourceArn", "") {
        return Err(Error::validation("Invalid TableArn"));
    }
    Ok(())
}

/// Takes `ResourceArn`, and returns it with the name of the table.
///
/// # Errors
/// `ValidationException` if it is not the ARN of a table or stream, `ResourceNotFoundException` if
/// no table can have that name.
pub(super) fn take_arn(fields: &mut Fields<'_>) -> Result<(String, String)> {
    require_arn(fields)?;
    let arn = fields.text("ResourceArn").unwrap_or_default();
    match table_of(&arn)? {
        // Streams have no tags of their own.
        (_, true) => Err(not_found(&arn)),
        (table_name, false) => Ok((table_name, arn)),
    }
}

/// Returns the name of the table in an ARN, and whether the ARN is that of a stream.
///
/// # Errors
/// As [`take_arn`].
pub(super) fn table_of(arn: &str) -> Result<(String, bool)> {
    let invalid = |problem: &str| {
        let text = format!("One or more parameter values were invalid: {problem}: {arn}");
        Err(Error::validation(text))
    };
    if !arn.starts_with("arn:") {
        return invalid("ARNs must start with 'arn:'");
    }
    let table = arn.split_once(":dynamodb:").and_then(|(_, rest)| rest.split_once(":table/"));
    match table.map(|(_, path)| path.split('/').collect::<Vec<_>>()).as_deref() {
        Some(path @ ([name] | [name, "stream", _])) if !name.is_empty() => {
            let table = DescribeTable { table_name: (*name).to_owned() };
            // Report an invalid name as not found, so that an ARN cannot reach the internal table
            // of a global index.
            table.validate().map_err(|_| not_found(arn))?;
            Ok((table.table_name, path.len() > 1))
        }
        Some([_, "index", _]) => invalid(
            "Invalid resource arn provided, only table or stream is accepted. Provided resource arn",
        ),
        _ => invalid("Provided Arn is not a DynamoDB resource arn"),
    }
}

/// The error for the ARN of a table that does not exist.
pub(super) fn not_found(arn: &str) -> Error {
    let text = format!("Requested resource not found: ResourceArn: {arn} not found");
    Error::new(ErrorKind::ResourceNotFound, text)
}
