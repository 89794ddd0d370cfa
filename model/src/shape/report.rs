//! Formats the error message for the violations of a request's shape.
//!
//! DynamoDB has two message formats. The older one quotes each invalid value. The newer one omits
//! values, and capitalizes member names as in requests. Item operations, Query and Scan use the
//! newer format if all violations are in certain members (see `newer_members`). They check
//! `ConditionalOperator` and `Select` later, when the request is converted.

use super::check::REPORTED_MAX;
use super::constraint::Constraint;
use crate::error::{Error, Result};

/// A violated constraint.
pub(super) struct Violation {
    /// The name of the request member that violates the constraint. `None` for an element of a
    /// list.
    pub(super) member: Option<&'static str>,
    /// The start of the message, with the invalid value and its path, such as
    /// `Value 'a' at 'tableName'`.
    pub(super) what: String,
    pub(super) constraint: Constraint,
    /// The messages in DynamoDB's newer error format. A map has one message for each invalid value.
    pub(super) newer: Vec<String>,
}

impl Violation {
    fn is_of(&self, member: &str) -> bool {
        self.member == Some(member)
    }

    fn is_empty_value(&self) -> bool {
        matches!(self.constraint, Constraint::AtLeast(_, 1))
    }

    /// Whether the operation reports this violation in the newer format.
    fn is_newer(&self, operation: &str) -> bool {
        let Some(member) = self.member else { return false };
        let is_checked = match member {
            // Only an empty table name is reported in the newer format. Other invalid names use the
            // older format.
            "TableName" => self.is_empty_value(),
            _ => !matches!(self.constraint, Constraint::Required | Constraint::MapKeys(_)),
        };
        is_checked && newer_members(operation).contains(&member)
    }

    fn text(&self) -> String {
        format!("{} failed to satisfy constraint: {}", self.what, self.constraint)
    }

    /// Returns the violation's messages in DynamoDB's newer error format.
    fn newer_texts(&self) -> Vec<String> {
        match self.member {
            Some("ReturnValues") => vec![RETURN_VALUES.to_owned()],
            Some(CAPACITY | METRICS) => vec![self.text()],
            _ => self.newer.clone(),
        }
    }
}

const CAPACITY: &str = "ReturnConsumedCapacity";
const METRICS: &str = "ReturnItemCollectionMetrics";
/// DynamoDB's message has the same typo, `UPDATE_NEW`.
const RETURN_VALUES: &str = "Failed to satisfy constraint: Member must satisfy enum value set: \
                             [ALL_OLD, UPDATED_OLD, ALL_NEW, UPDATE_NEW, NONE]";
/// Enum members that DynamoDB's newer error format does not report. They are checked later, when
/// the request is converted.
const LATE: [&str; 2] = ["ConditionalOperator", "Select"];

/// Returns the request members whose violations this operation reports in DynamoDB's newer error
/// format.
fn newer_members(operation: &str) -> &'static [&'static str] {
    match operation {
        "Query" => &["TableName", CAPACITY, "AttributesToGet", "Limit"],
        "Scan" => &["TableName", CAPACITY, "AttributesToGet", "Limit", "Segment", "TotalSegments"],
        "GetItem" => &["TableName"],
        "PutItem" | "UpdateItem" | "DeleteItem" => {
            &["TableName", CAPACITY, METRICS, "ReturnValues"]
        }
        "BatchGetItem" => &["RequestItems", "Keys"],
        "BatchWriteItem" => &["RequestItems"],
        _ => &[],
    }
}

/// The error for these violations, if there are any.
pub(super) fn report(operation: &str, violations: Vec<Violation>) -> Result<()> {
    let is_late = |violation: &Violation| violation.member.is_some_and(|name| LATE.contains(&name));
    let is_newer = |violation: &Violation| violation.is_newer(operation) || is_late(violation);
    if newer_members(operation).is_empty() || !violations.iter().all(is_newer) {
        return together(violations.iter().map(Violation::text));
    }
    let mut violations = violations;
    violations.retain(|violation| !is_late(violation));
    if operation == "UpdateItem" {
        // UpdateItem reports an invalid `ReturnValues` alone. Otherwise it reports an invalid
        // `ReturnConsumedCapacity` alone, without the prefix "1 validation error detected".
        if let Some(at) = violations.iter().position(|violation| violation.is_of("ReturnValues")) {
            violations = vec![violations.swap_remove(at)];
        } else if let Some(violation) = violations.iter().find(|it| it.is_of(CAPACITY)) {
            return Err(Error::validation(violation.text()));
        }
    }
    if operation == "BatchWriteItem" && violations.iter().any(Violation::is_empty_value) {
        return Err(Error::validation("The requestItems parameter is required for BatchWriteItem"));
    }
    together(violations.iter().flat_map(Violation::newer_texts).take(REPORTED_MAX))
}

fn together(texts: impl Iterator<Item = String>) -> Result<()> {
    let texts: Vec<String> = texts.collect();
    let errors = match texts.len() {
        0 => return Ok(()),
        1 => "1 validation error".to_owned(),
        count => format!("{count} validation errors"),
    };
    Err(Error::validation(format!("{errors} detected: {}", texts.join("; "))))
}
