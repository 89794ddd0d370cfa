//! DynamoDB's legacy parameters, which expressions replaced: `AttributeUpdates`, `Expected`,
//! `ConditionalOperator`, `KeyConditions`, `QueryFilter`, `ScanFilter` and `AttributesToGet`.
//!
//! Old SDK code and object mappers still send them. `convert_legacy` of each request type checks
//! them as DynamoDB does and adds the same meaning to the request as expressions with placeholders,
//! so that only expressions are evaluated. The result is text, because requests are forwarded
//! between nodes as text.
//!
//! ```
//! use stator_model::api::PutItem;
//! use stator_model::legacy::{ExpectedValue, LegacyParameters};
//!
//! let absent = ExpectedValue { exists: Some(false), ..ExpectedValue::default() };
//! let parameters = LegacyParameters {
//!     expected: Some([("sku".to_owned(), absent)].into()),
//!     ..LegacyParameters::default()
//! };
//! let mut put = PutItem::default();
//! put.convert_legacy(&parameters)?;
//! assert_eq!(put.condition_expression.as_deref(), Some("attribute_not_exists(#0)"));
//! assert_eq!(put.expression_attribute_names["#0"], "sku");
//! # Ok::<(), stator_model::Error>(())
//! ```
//!
//! # Caveats
//! - The limits of expressions apply: one request can update about 500 attributes, or have about
//!   150 conditions.
//! - Some errors appear only when the converted request runs, and name expressions.
//!   [`LegacyParameters::reword`] gives them DynamoDB's words for legacy parameters.

mod conditions;
mod requests;
#[cfg(test)]
mod tests;
mod updates;

use std::collections::BTreeMap;

use crate::error::{Cause, Error, ErrorCode, Result, invalid_parameter as invalid};

pub use conditions::{ComparisonOperator, Condition, ExpectedValue};
pub use updates::{AttributeUpdate, UpdateAction};

/// The legacy parameters of a request. Each operation takes some of them and ignores the others.
///
/// An empty map or list still counts as a parameter that was sent, so it cannot be combined with
/// expressions.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct LegacyParameters {
    /// `AttributesToGet`: the top-level attributes to return.
    pub attributes_to_get: Option<Vec<String>>,
    /// `AttributeUpdates`: the changes of UpdateItem, by attribute.
    pub attribute_updates: Option<BTreeMap<String, AttributeUpdate>>,
    /// `Expected`: the conditions of a write, by attribute.
    pub expected: Option<BTreeMap<String, ExpectedValue>>,
    /// `QueryFilter` or `ScanFilter`: the filter, by attribute.
    pub filter: Option<BTreeMap<String, Condition>>,
    /// `KeyConditions`: which items a Query reads, by key attribute.
    pub key_conditions: Option<BTreeMap<String, Condition>>,
    /// `ConditionalOperator`: how the conditions of `expected` or `filter` are combined. `None` is
    /// `And`.
    pub conditional_operator: Option<ConditionalOperator>,
}

/// How several conditions are combined.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum ConditionalOperator {
    /// All conditions must be true.
    #[default]
    And,
    /// One true condition is enough.
    Or,
}

impl ConditionalOperator {
    /// DynamoDB's name: `AND` or `OR`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::And => "AND",
            Self::Or => "OR",
        }
    }

    /// The operator with this name.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        [Self::And, Self::Or].into_iter().find(|operator| operator.name() == name)
    }
}

impl LegacyParameters {
    /// Whether the request has no legacy parameters.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Rewrites an error of the converted request with DynamoDB's message for legacy parameters, if
    /// that differs.
    #[must_use]
    pub fn reword(&self, error: Error) -> Error {
        let message = match (error.code(), error.reason()) {
            (Some(ErrorCode::OperandTypeMismatch), _) if self.attribute_updates.is_some() => {
                "Type mismatch for attribute to update".to_owned()
            }
            (_, Some(Cause::FilterOnKey { attribute })) if self.filter.is_some() => format!(
                "QueryFilter can only contain non-primary key attributes: Primary key attribute: {attribute}"
            ),
            (_, Some(Cause::ProjectionWithSelect { selected }))
                if self.attributes_to_get.is_some() =>
            {
                format!(
                    "1 validation error detected: Cannot specify the AttributesToGet when choosing to get {selected}"
                )
            }
            _ => return error,
        };
        error.with_message(message)
    }

    /// Refuses a `ConditionalOperator` that has fewer than two conditions to combine.
    fn check_conditional_operator(&self, conditions: usize) -> Result<()> {
        match conditions {
            _ if self.conditional_operator.is_none() => Ok(()),
            0 => Err(Error::validation(
                "ConditionalOperator cannot be used without Filter or Expected",
            )),
            1 => Err(Error::validation(
                "ConditionalOperator can only be used when Filter or Expected has two or more elements",
            )),
            _ => Ok(()),
        }
    }
}

/// Pairs of a DynamoDB parameter name and whether the request contains that parameter.
type Given<'a> = [(&'a str, bool)];

/// Refuses a request that has both legacy parameters and expressions. `convert_legacy` includes
/// this check; call it directly to report this error before errors about invalid values.
///
/// ```
/// use stator_model::legacy::refuse_mixing;
///
/// let expressions = [("ConditionExpression", true)];
/// assert!(refuse_mixing(&[("Expected", false)], &expressions).is_ok());
/// assert!(refuse_mixing(&[("Expected", true)], &expressions).is_err());
/// ```
///
/// # Errors
/// `ValidationException` with DynamoDB's text.
pub fn refuse_mixing(legacy: &[(&str, bool)], expressions: &[(&str, bool)]) -> Result<()> {
    let given = |parameters: &Given<'_>| {
        let names = parameters.iter().filter(|(_, given)| *given).map(|(name, _)| *name);
        names.collect::<Vec<_>>().join(", ")
    };
    let (legacy, expressions) = (given(legacy), given(expressions));
    if legacy.is_empty() || expressions.is_empty() {
        return Ok(());
    }
    Err(Error::validation(format!(
        "Can not use both expression and non-expression parameters in the same request: \
         Non-expression parameters: {{{legacy}}} Expression parameters: {{{expressions}}}"
    )))
}
