//! Validation of Query and Scan.

use super::expressions::check_placeholders;
use crate::api::{Query, Scan, Segment, Select};
use crate::error::{Cause, Error, Result};
use crate::shape::{Document, check};

/// Refuses a `select` that contradicts the presence or absence of a projection.
fn check_select(select: Option<Select>, projection: bool, is_index: bool) -> Result<()> {
    let Some(select) = select else { return Ok(()) };
    let reason = match (select, projection) {
        (Select::SpecificAttributes, true) | (Select::AllAttributes | Select::Count, false) => {
            return Ok(());
        }
        (Select::AllProjectedAttributes, false) if is_index => return Ok(()),
        (Select::AllAttributes, true) => return Err(with_projection("ALL_ATTRIBUTES")),
        (Select::AllProjectedAttributes, true) => {
            return Err(with_projection("ALL_PROJECTED_ATTRIBUTES"));
        }
        (Select::Count, true) => return Err(with_projection("only the Count")),
        (Select::AllProjectedAttributes, false) => {
            "ALL_PROJECTED_ATTRIBUTES can be used only when Querying using an IndexName"
        }
        (Select::SpecificAttributes, false) => {
            "Must specify the AttributesToGet or ProjectionExpression when choosing to get SPECIFIC_ATTRIBUTES"
        }
    };
    Err(Error::validation(format!("1 validation error detected: {reason}")))
}

fn with_projection(selected: &'static str) -> Error {
    Error::validation(format!(
        "1 validation error detected: Cannot specify the ProjectionExpression when choosing to get {selected}"
    ))
    .with_cause(Cause::ProjectionWithSelect { selected })
}

/// Refuses a segment without a total, a total without a segment, and a segment that is not below
/// the total.
fn check_segment(segment: Segment) -> Result<()> {
    match (segment.segment, segment.total_segments) {
        (None, None) => Ok(()),
        (Some(_), None) => Err(Error::validation(
            "The TotalSegments parameter is required but was not present in the request when Segment parameter is \
             present",
        )),
        (None, Some(_)) => Err(Error::validation(
            "The Segment parameter is required but was not present in the request when parameter TotalSegments is \
             present",
        )),
        (Some(segment), Some(total)) if segment >= total => Err(Error::validation(format!(
            "The Segment parameter is zero-based and must be less than parameter TotalSegments: Segment: {segment} is \
             not less than TotalSegments: {total}"
        ))),
        (Some(_), Some(_)) => Ok(()),
    }
}

impl Query {
    /// Checks everything that does not depend on the table's key schema.
    ///
    /// # Errors
    /// `ValidationException` with DynamoDB's text.
    pub fn validate(&self) -> Result<()> {
        let request = [
            Document::text("TableName", &self.table_name),
            Document::optional_text("IndexName", self.index_name.as_deref()),
            Document::optional_number("Limit", self.limit),
        ];
        check("Query", &request)?;
        let has_condition = !self.key_condition_expression.is_empty();
        let projection = self.projection_expression.is_some();
        check_placeholders(
            self.filter_expression.is_some() || has_condition,
            projection,
            &self.expression_attribute_names,
            &self.expression_attribute_values,
        )?;
        if !has_condition {
            return Err(Error::validation(
                "Either the KeyConditions or KeyConditionExpression parameter must be specified in the request.",
            ));
        }
        // If `select` and an expression are both invalid, report the expression's error.
        check_select(self.select, projection, self.index_name.is_some())
            .or_else(|error| self.check_expressions().and(Err(error)))
    }
}

impl Scan {
    /// Checks everything that does not depend on the table's key schema.
    ///
    /// # Errors
    /// `ValidationException` with DynamoDB's text.
    pub fn validate(&self) -> Result<()> {
        let segment = self.segment.unwrap_or_default();
        let request = [
            Document::text("TableName", &self.table_name),
            Document::optional_text("IndexName", self.index_name.as_deref()),
            Document::optional_number("Limit", self.limit),
            Document::optional_number("TotalSegments", segment.total_segments),
            Document::optional_number("Segment", segment.segment),
        ];
        check("Scan", &request)?;
        let projection = self.projection_expression.is_some();
        check_placeholders(
            self.filter_expression.is_some(),
            projection,
            &self.expression_attribute_names,
            &self.expression_attribute_values,
        )?;
        // An invalid expression is reported in preference to an invalid `select` or segment.
        check_select(self.select, projection, self.index_name.is_some())
            .and_then(|()| check_segment(segment))
            .or_else(|error| self.check_expressions().and(Err(error)))
    }
}
