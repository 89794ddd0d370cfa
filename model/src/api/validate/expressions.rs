//! Checks shared by all operations with expressions.

use super::check_value;
use crate::api::{Names, Values};
use crate::error::{Error, Result};

/// Refuses placeholders that no expression can use, and invalid values.
///
/// `expression` says whether there is an expression that can use names and values, `projection`
/// whether there is a projection, which can use names only.
///
/// # Errors
/// `ValidationException` if a value is invalid, or if the request has placeholders but no
/// expression that could use them.
pub(crate) fn check_placeholders(
    expression: bool,
    projection: bool,
    names: &Names,
    values: &Values,
) -> Result<()> {
    values.values().try_for_each(check_value)?;
    refuse_useless((!names.is_empty(), expression || projection), (!values.is_empty(), expression))
}

/// Refuses placeholders that no expression can use. Each argument is a pair: whether the request
/// has such placeholders, and whether an expression can use them. DynamoDB also refuses an empty
/// map, which [`api`](crate::api) cannot distinguish from a missing one.
///
/// ```
/// use stator_model::api::refuse_useless_placeholders;
///
/// assert!(refuse_useless_placeholders((true, true), (false, false)).is_ok());
/// assert!(refuse_useless_placeholders((true, true), (true, false)).is_err());
/// ```
///
/// # Errors
/// `ValidationException` with DynamoDB's text.
pub fn refuse_useless(names: (bool, bool), values: (bool, bool)) -> Result<()> {
    let given = [("ExpressionAttributeNames", names), ("ExpressionAttributeValues", values)];
    match given.into_iter().find(|(_, (given, usable))| *given && !usable) {
        Some((parameter, _)) => Err(Error::parameter(format!(
            "{parameter} can only be specified when using expressions"
        ))),
        None => Ok(()),
    }
}
