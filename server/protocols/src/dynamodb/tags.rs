//! Tags of tables, and the ARNs by which the operations on tags name a table.

use stator_model::api::tags::{check_count, check_keys, check_tag, require_tags};
use stator_model::api::{DescribeTable, ListTagsOfResource, TagResource, Tags, UntagResource};
use stator_model::{Error, Result};
use stator_server_control::tags::not_found;

use super::fields::Fields;

pub(super) fn tag_resource(mut fields: Fields<'_>) -> Result<TagResource> {
    let arn = take_arn(&mut fields)?;
    let tags = take(&mut fields)?;
    require_tags(&tags)?;
    Ok(TagResource::new(tagged_table(&arn)?, tags))
}

pub(super) fn untag_resource(mut fields: Fields<'_>) -> Result<UntagResource> {
    let arn = take_arn(&mut fields)?;
    let keys = fields.texts("TagKeys");
    check_keys(&keys)?;
    Ok(UntagResource::new(tagged_table(&arn)?, keys))
}

pub(super) fn list_tags(mut fields: Fields<'_>) -> Result<ListTagsOfResource> {
    Ok(ListTagsOfResource::new(tagged_table(&take_arn(&mut fields)?)?))
}

/// Takes the tags of a request.
///
/// # Errors
/// `ValidationException` if a tag is invalid or duplicated, or if there are too many.
pub(super) fn take(fields: &mut Fields<'_>) -> Result<Tags> {
    let mut tags = Tags::new();
    for mut tag in fields.structures("Tags") {
        let (key, value) = (tag.text("Key"), tag.text("Value"));
        check_tag(key.as_deref(), value.as_deref())?;
        let (key, value) = key.zip(value).unwrap_or_default();
        if tags.insert(key.clone(), value).is_some() {
            return Err(Error::validation(format!(
                "Duplicate Tag Keys provided as input: Duplicate Tag Key found {key}"
            )));
        }
    }
    check_count(tags.len())?;
    Ok(tags)
}

/// Takes `ResourceArn`. DynamoDB checks its form later, after the tags.
pub(super) fn take_arn(fields: &mut Fields<'_>) -> Result<String> {
    let arn = fields.text("ResourceArn").filter(|arn| !arn.is_empty());
    arn.ok_or_else(|| Error::validation("Invalid TableArn"))
}

/// `stream_tags` applies the request to the stream if the ARN names one.
fn tagged_table(arn: &str) -> Result<String> {
    table_of(arn).map(|(table_name, _)| table_name)
}

/// Returns the name of the table in an ARN, and whether the ARN is that of a stream.
///
/// # Errors
/// `ValidationException` if it is not the ARN of a table or stream, `ResourceNotFoundException` if
/// no table can have that name.
pub(super) fn table_of(arn: &str) -> Result<(String, bool)> {
    let invalid = |problem: &str| Err(super::schema::invalid(format_args!("{problem}: {arn}")));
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
