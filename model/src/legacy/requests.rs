//! The legacy parameters of each operation.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    Condition, ConditionalOperator, LegacyParameters, conditions, invalid, refuse_mixing, updates,
};
use crate::api::validate::check_placeholders;
use crate::api::{
    DeleteItem, GetItem, KeysAndAttributes, Names, PutItem, Query, Scan, UpdateItem, Values,
};
use crate::error::{Error, Result};
use crate::expr::placeholders::Placeholders;

/// Defines the conversion for writes whose only expression is a condition.
macro_rules! conditional_writes {
    ($($write:ident)*) => {
        $(impl $write {
            /// Converts the legacy parameters `Expected` and `ConditionalOperator` to this
            /// request's condition.
            ///
            /// # Errors
            /// `ValidationException` with DynamoDB's text.
            pub fn convert_legacy(&mut self, legacy: &LegacyParameters) -> Result<()> {
                if legacy.is_empty() {
                    return Ok(());
                }
                let given = [("ConditionExpression", self.condition_expression.is_some())];
                refuse_mixing(&legacy.of_condition(), &given)?;
                let mut placeholders = placeholders(
                    self.condition_expression.is_some(),
                    false,
                    &mut self.expression_attribute_names,
                    &mut self.expression_attribute_values,
                )?;
                if let Some(condition) = legacy.condition(&mut placeholders)? {
                    self.condition_expression = Some(condition);
                }
                Ok(())
            }
        })*
    };
}

conditional_writes! { PutItem DeleteItem }

impl UpdateItem {
    /// Converts the legacy parameters `AttributeUpdates`, `Expected` and `ConditionalOperator` to
    /// this request's expressions.
    ///
    /// # Errors
    /// `ValidationException` with DynamoDB's text.
    pub fn convert_legacy(&mut self, legacy: &LegacyParameters) -> Result<()> {
        if legacy.is_empty() {
            return Ok(());
        }
        let given = [
            ("UpdateExpression", self.update_expression.is_some()),
            ("ConditionExpression", self.condition_expression.is_some()),
        ];
        let [expected, operator] = legacy.of_condition();
        let updates = ("AttributeUpdates", legacy.attribute_updates.is_some());
        refuse_mixing(&[updates, expected, operator], &given)?;
        let mut placeholders = placeholders(
            given.iter().any(|(_, given)| *given),
            false,
            &mut self.expression_attribute_names,
            &mut self.expression_attribute_values,
        )?;
        if let Some(updates) = &legacy.attribute_updates {
            updates::check(updates)?;
            if let Some(update) = updates::expression(updates, &mut placeholders)? {
                self.update_expression = Some(update);
            }
        }
        if let Some(condition) = legacy.condition(&mut placeholders)? {
            self.condition_expression = Some(condition);
        }
        Ok(())
    }
}

/// Defines the conversion for reads by key.
macro_rules! reads_by_key {
    ($($read:ident)*) => {
        $(impl $read {
            /// Converts the legacy parameter `AttributesToGet` to this request's projection.
            ///
            /// # Errors
            /// `ValidationException` with DynamoDB's text.
            pub fn convert_legacy(&mut self, legacy: &LegacyParameters) -> Result<()> {
                let Some(attributes) = &legacy.attributes_to_get else { return Ok(()) };
                refuse_mixing(
                    &[("AttributesToGet", true)],
                    &[("ProjectionExpression", self.projection_expression.is_some())],
                )?;
                let names = &mut self.expression_attribute_names;
                let mut values = Values::new();
                let mut placeholders = placeholders(false, false, names, &mut values)?;
                self.projection_expression = Some(projection(attributes, &mut placeholders)?);
                Ok(())
            }
        })*
    };
}

reads_by_key! { GetItem KeysAndAttributes }

impl Query {
    /// Converts the legacy parameters `KeyConditions`, `QueryFilter`, `ConditionalOperator` and
    /// `AttributesToGet` to this request's expressions. `KeyConditions` can be combined with a
    /// filter or projection expression.
    ///
    /// # Errors
    /// `ValidationException` with DynamoDB's text.
    pub fn convert_legacy(&mut self, legacy: &LegacyParameters) -> Result<()> {
        if legacy.is_empty() {
            return Ok(());
        }
        let has_key_condition = !self.key_condition_expression.is_empty();
        let key_conditions = legacy.key_conditions.is_some() && has_key_condition;
        let [attributes, filter, operator] = legacy.of_read("QueryFilter");
        let given = [
            ("ProjectionExpression", self.projection_expression.is_some()),
            ("FilterExpression", self.filter_expression.is_some()),
            ("KeyConditionExpression", has_key_condition),
        ];
        refuse_mixing(&[attributes, filter, operator, ("KeyConditions", key_conditions)], &given)?;
        let [projection, filter, _] = given.map(|(_, given)| given);
        let names = &mut self.expression_attribute_names;
        let values = &mut self.expression_attribute_values;
        let mut placeholders =
            placeholders(filter || has_key_condition, projection, names, values)?;
        legacy.filter_and_projection(
            &mut self.filter_expression,
            &mut self.projection_expression,
            &mut placeholders,
        )?;
        if let Some(key) = &legacy.key_conditions {
            self.key_condition_expression = legacy_key_condition(key, &mut placeholders)?;
        }
        Ok(())
    }
}

impl Scan {
    /// Converts the legacy parameters `ScanFilter`, `ConditionalOperator` and `AttributesToGet` to
    /// this request's expressions.
    ///
    /// # Errors
    /// `ValidationException` with DynamoDB's text.
    pub fn convert_legacy(&mut self, legacy: &LegacyParameters) -> Result<()> {
        if legacy.is_empty() {
            return Ok(());
        }
        let projection = ("ProjectionExpression", self.projection_expression.is_some());
        let filter = ("FilterExpression", self.filter_expression.is_some());
        refuse_mixing(&legacy.of_read("ScanFilter"), &[projection, filter])?;
        let names = &mut self.expression_attribute_names;
        let values = &mut self.expression_attribute_values;
        let mut placeholders = placeholders(filter.1, projection.1, names, values)?;
        // Scan reports duplicates in `AttributesToGet` before errors in the filter. Query uses the
        // opposite order.
        legacy.attributes_to_get.as_deref().map_or(Ok(()), refuse_duplicates)?;
        legacy.filter_and_projection(
            &mut self.filter_expression,
            &mut self.projection_expression,
            &mut placeholders,
        )?;
        Ok(())
    }
}

/// Checks the request's placeholders, and returns a builder that adds more. `expression` is true if
/// the request has an expression that can use values.
fn placeholders<'a>(
    expression: bool,
    projection: bool,
    names: &'a mut Names,
    values: &'a mut Values,
) -> Result<Placeholders<'a>> {
    check_placeholders(expression, projection, names, values)?;
    Ok(Placeholders::new(names, values))
}

impl LegacyParameters {
    /// Lists the legacy parameters of a conditional write, each with whether the request contains
    /// it.
    const fn of_condition(&self) -> [(&'static str, bool); 2] {
        [
            ("Expected", self.expected.is_some()),
            ("ConditionalOperator", self.conditional_operator.is_some()),
        ]
    }

    /// Lists the legacy parameters shared by Query and Scan, each with whether the request contains
    /// it. `filter` is `QueryFilter` or `ScanFilter`.
    const fn of_read(&self, filter: &'static str) -> [(&'static str, bool); 3] {
        [
            ("AttributesToGet", self.attributes_to_get.is_some()),
            (filter, self.filter.is_some()),
            ("ConditionalOperator", self.conditional_operator.is_some()),
        ]
    }

    /// Validates `Expected` and converts it to a condition expression.
    fn condition(&self, placeholders: &mut Placeholders<'_>) -> Result<Option<String>> {
        let expected = self.expected.iter().flatten();
        self.check_conditional_operator(expected.clone().count())?;
        let checked = conditions::expected(expected)?;
        let operator = self.conditional_operator.unwrap_or_default();
        let checked = checked.iter().map(|(name, condition)| (*name, condition));
        conditions::expression(checked, operator, placeholders)
    }

    /// Validates the legacy filter and `AttributesToGet`, and converts them to filter and
    /// projection expressions.
    fn filter_and_projection(
        &self,
        filter_text: &mut Option<String>,
        projection_text: &mut Option<String>,
        placeholders: &mut Placeholders<'_>,
    ) -> Result<()> {
        let filter = self.filter.iter().flatten();
        self.check_conditional_operator(filter.clone().count())?;
        filter.clone().try_for_each(|(_, condition)| condition.check())?;
        let operator = self.conditional_operator.unwrap_or_default();
        let filter = filter.map(|(name, condition)| (name.as_str(), condition));
        if let Some(text) = conditions::expression(filter, operator, placeholders)? {
            *filter_text = Some(text);
        }
        if let Some(attributes) = &self.attributes_to_get {
            *projection_text = Some(projection(attributes, placeholders)?);
        }
        Ok(())
    }
}

/// Validates `KeyConditions` and converts it to a key condition expression.
fn legacy_key_condition(
    key: &BTreeMap<String, Condition>,
    placeholders: &mut Placeholders<'_>,
) -> Result<String> {
    key.values().try_for_each(Condition::check)?;
    if key.values().any(|condition| !condition.operator.is_indexable()) {
        return Err(Error::validation(
            "Attempted conditional constraint is not an indexable operation",
        ));
    }
    let key = key.iter().map(|(name, condition)| (name.as_str(), condition));
    conditions::expression(key, ConditionalOperator::And, placeholders)?
        .ok_or_else(|| Error::validation("Conditions must be at least length 1"))
}

/// Validates `AttributesToGet` and converts it to a projection expression.
fn projection(attributes: &[String], placeholders: &mut Placeholders<'_>) -> Result<String> {
    refuse_duplicates(attributes)?;
    let names = attributes.iter().map(|name| placeholders.name(name));
    Ok(names.collect::<Result<Vec<_>>>()?.join(","))
}

fn refuse_duplicates(attributes: &[String]) -> Result<()> {
    let mut seen = BTreeSet::new();
    match attributes.iter().find(|name| !seen.insert(*name)) {
        Some(name) => Err(invalid(format_args!("Duplicate value in attribute name: {name}"))),
        None => Ok(()),
    }
}
