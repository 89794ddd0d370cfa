//! Reports invalid expressions before errors about the table or the keys.
//!
//! DynamoDB checks expressions and item sizes before it looks up the table, but Stator checks them
//! afterwards. To report the same error as DynamoDB, this module repeats these checks for requests
//! that have failed.

use crate::api::{BatchGetItem, Names, Query, Request, Scan, Values, WriteRequest};
use crate::error::{Error, ErrorKind, Result};
use crate::expr::{Condition, ExpressionKind, KeyCondition, Projection, Substitutions, Update};
use crate::write::{check_size, duplicate_keys};

impl Request {
    /// Returns the error that DynamoDB would report for a request that failed with `error`. An
    /// invalid expression or item takes precedence over an error about the table or the keys.
    #[must_use]
    pub fn first_error(&self, error: Error) -> Error {
        let is_late = matches!(error.kind(), ErrorKind::Validation | ErrorKind::ResourceNotFound);
        if !is_late || self.validate().is_err() {
            return error;
        }
        self.check_contents().err().unwrap_or(error)
    }

    /// Checks the sizes of new items, and parses all expressions in the same order as DynamoDB.
    fn check_contents(&self) -> Result<()> {
        use ExpressionKind::{Condition, Projection, Update};
        match self {
            Self::PutItem(it) => {
                check_size(&it.item)?;
                parse(
                    &it.expression_attribute_names,
                    &it.expression_attribute_values,
                    &[(Condition, it.condition_expression.as_deref())],
                )
            }
            Self::DeleteItem(it) => parse(
                &it.expression_attribute_names,
                &it.expression_attribute_values,
                &[(Condition, it.condition_expression.as_deref())],
            ),
            Self::UpdateItem(it) => parse(
                &it.expression_attribute_names,
                &it.expression_attribute_values,
                &[
                    (Update, it.update_expression.as_deref()),
                    (Condition, it.condition_expression.as_deref()),
                ],
            ),
            Self::GetItem(it) => parse(
                &it.expression_attribute_names,
                &Values::new(),
                &[(Projection, it.projection_expression.as_deref())],
            ),
            Self::Query(it) => it.check_expressions(),
            Self::Scan(it) => it.check_expressions(),
            Self::SearchVectors(it) => it.parse_expressions().map(drop),
            Self::BatchGetItem(it) => it.check_expressions(),
            Self::BatchWriteItem(it) => {
                it.request_items.values().flatten().try_for_each(|write| match write {
                    WriteRequest::Put(item) => check_size(item).map(drop),
                    WriteRequest::Delete(_) => Ok(()),
                })
            }
            _ => Ok(()),
        }
    }
}

impl Query {
    /// Parses the expressions.
    pub(super) fn check_expressions(&self) -> Result<()> {
        use ExpressionKind::{Filter, KeyCondition, Projection};
        parse(
            &self.expression_attribute_names,
            &self.expression_attribute_values,
            &[
                (Filter, self.filter_expression.as_deref()),
                (KeyCondition, Some(&self.key_condition_expression)),
                (Projection, self.projection_expression.as_deref()),
            ],
        )
    }
}

impl Scan {
    /// Parses the expressions.
    pub(super) fn check_expressions(&self) -> Result<()> {
        use ExpressionKind::{Filter, Projection};
        parse(
            &self.expression_attribute_names,
            &self.expression_attribute_values,
            &[
                (Filter, self.filter_expression.as_deref()),
                (Projection, self.projection_expression.as_deref()),
            ],
        )
    }
}

impl BatchGetItem {
    /// Parses the expressions, and looks for duplicate keys.
    fn check_expressions(&self) -> Result<()> {
        self.request_items.values().try_for_each(|get| {
            let projection = (ExpressionKind::Projection, get.projection_expression.as_deref());
            parse(&get.expression_attribute_names, &Values::new(), &[projection])?;
            let mut keys = get.keys.iter().enumerate();
            if keys.any(|(at, key)| get.keys[..at].contains(key)) {
                return Err(duplicate_keys());
            }
            Ok(())
        })
    }
}

/// Parses expressions in this order, and refuses unused placeholders.
pub(super) fn parse(
    names: &Names,
    values: &Values,
    expressions: &[(ExpressionKind, Option<&str>)],
) -> Result<()> {
    let mut substitutions = Substitutions::new(names, values)?;
    let mut key_condition = None;
    for (kind, text) in expressions {
        let Some(text) = text else { continue };
        match kind {
            ExpressionKind::Update => drop(Update::parse(text, &mut substitutions)?),
            ExpressionKind::Projection => drop(Projection::parse(text, &mut substitutions)?),
            _ => {
                let condition = Condition::parse(*kind, text, &mut substitutions)?;
                if *kind == ExpressionKind::KeyCondition {
                    key_condition = Some(condition);
                }
            }
        }
    }
    substitutions.finish()?;
    key_condition.map_or(Ok(()), |condition| KeyCondition::check_form(&condition))
}
