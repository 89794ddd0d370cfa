//! Checks a request against its shape: the required members and bounds that DynamoDB's service
//! model declares.

use std::borrow::Cow;
use std::fmt;

use super::constraint::Constraint;
use super::report::{Violation, report};
use super::{Document, Field, Kind, Member, STREAMS_OPERATIONS, Shape};
use crate::error::Result;

/// The maximum number of violations that one error reports, as in DynamoDB.
pub(super) const REPORTED_MAX: usize = 10;
/// The maximum bytes of an invalid value to quote in an error message. A name that is slightly too
/// long is still quoted in full.
const SHOWN_BYTES_MAX: usize = 1024;

/// Checks the members of an operation's request.
///
/// ```
/// use stator_model::shape::{Document, check};
///
/// let error = check("DescribeTable", &[Document::text("TableName", "t")]).unwrap_err();
/// let text = "1 validation error detected: Value 't' at 'tableName' failed to satisfy constraint: \
///             Member must have length greater than or equal to 3";
/// assert_eq!(error.message(), text);
/// ```
///
/// # Errors
/// One `ValidationException` for all violations.
pub fn check(operation: &str, request: &[Field<'_>]) -> Result<()> {
    let Some(Shape { kind: Kind::Structure(members), .. }) = Shape::of_request(operation) else {
        return Ok(());
    };
    let hides_values = STREAMS_OPERATIONS.contains(&operation);
    let mut violations = Violations { found: Vec::new(), hides_values };
    violations.check_members(None, members, request);
    report(operation, violations.found)
}

/// Where a value is in the request.
struct Path<'a> {
    parent: Option<&'a Self>,
    step: Step<'a>,
}

enum Step<'a> {
    /// A structure's member.
    Member(&'static str),
    /// A map's entry with this key.
    Entry(&'a str),
    /// A list's element, counted from 1.
    Element(usize),
}

impl fmt::Display for Path<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(parent) = self.parent {
            write!(f, "{parent}.")?;
        }
        match self.step {
            Step::Member(name) => {
                let mut letters = name.chars();
                letters
                    .next()
                    .into_iter()
                    .try_for_each(|first| write!(f, "{}", first.to_ascii_lowercase()))?;
                f.write_str(letters.as_str())
            }
            Step::Entry(key) => write!(f, "{key}.member"),
            Step::Element(number) => write!(f, "{number}.member"),
        }
    }
}

impl Path<'_> {
    /// Formats the path with member names capitalized as in requests: `TableName`, not `tableName`.
    fn as_sent(&self) -> String {
        let step = match self.step {
            Step::Member(name) => name.to_owned(),
            Step::Entry(key) => format!("{key}.member"),
            Step::Element(number) => format!("{number}.member"),
        };
        self.parent.map_or_else(|| step.clone(), |parent| format!("{}.{step}", parent.as_sent()))
    }
}

/// The violations found so far.
struct Violations {
    found: Vec<Violation>,
    /// Whether to omit invalid values from error messages, as DynamoDB Streams does.
    hides_values: bool,
}

impl Violations {
    fn check_members(
        &mut self,
        parent: Option<&Path<'_>>,
        members: &'static [Member],
        fields: &[Field<'_>],
    ) {
        for member in members {
            let field = fields.iter().find(|(name, _)| name == member.name);
            let path = Path { parent, step: Step::Member(member.name) };
            match field {
                Some((_, value)) if *value != Document::Null => {
                    self.check(&path, member.shape, value);
                }
                _ if member.required => self.add(&path, "null", Constraint::Required),
                _ => {}
            }
        }
    }

    fn check(&mut self, path: &Path<'_>, shape: &'static Shape, value: &Document<'_>) {
        for constraint in shape.violated_by(value) {
            self.add(path, &shown(value), constraint);
        }
        self.check_contents(path, shape, value);
    }

    /// Checks what a structure, list or map contains.
    fn check_contents(&mut self, path: &Path<'_>, shape: &'static Shape, value: &Document<'_>) {
        match (&shape.kind, value) {
            (Kind::Structure(members), Document::Map(fields)) => {
                self.check_members(Some(path), members, fields);
            }
            (Kind::List(element), Document::List(list)) => {
                for (number, value) in (1..).zip(list) {
                    let path = Path { parent: Some(path), step: Step::Element(number) };
                    self.check(&path, element, value);
                }
            }
            (Kind::Map(key, element), Document::Map(entries)) => {
                let is_invalid = |(name, _): &Field<'_>| {
                    !key.violated_by(&Document::Text(name.as_ref().into())).is_empty()
                };
                if entries.iter().any(is_invalid) {
                    self.add(path, &shown(value), Constraint::MapKeys(key));
                }
                let by_entry = entries.iter().flat_map(|(name, value)| {
                    let path = Path { parent: Some(path), step: Step::Entry(name) };
                    let violated = element.violated_by(value).into_iter();
                    violated.map(move |constraint| newer_text(&path, constraint))
                });
                let by_entry: Vec<_> = by_entry.take(REPORTED_MAX).collect();
                if !by_entry.is_empty() {
                    self.push(path, &shown(value), Constraint::MapValues(element), by_entry);
                }
                for (name, value) in entries {
                    let path = Path { parent: Some(path), step: Step::Entry(name) };
                    self.check_contents(&path, element, value);
                }
            }
            _ => {}
        }
    }

    /// Records a violation of `constraint` at `path`. `value` must already be formatted for the
    /// message, including its quotes.
    fn add(&mut self, path: &Path<'_>, value: &str, constraint: Constraint) {
        self.push(path, value, constraint, vec![newer_text(path, constraint)]);
    }

    /// Records a violation, unless `REPORTED_MAX` are recorded already. `newer` contains its
    /// messages in DynamoDB's newer error format.
    fn push(&mut self, path: &Path<'_>, value: &str, constraint: Constraint, newer: Vec<String>) {
        if self.found.len() < REPORTED_MAX {
            let member = if let Step::Member(name) = path.step { Some(name) } else { None };
            let path = path.to_string();
            let (space, value) = if self.hides_values { ("", "") } else { (" ", value) };
            self.found.push(Violation {
                member,
                what: format!("Value{space}{value} at '{}'", shortened(&path)),
                constraint,
                newer,
            });
        }
    }
}

/// Formats a violation in DynamoDB's newer error format, which omits the value and capitalizes
/// member names as in requests.
fn newer_text(path: &Path<'_>, constraint: Constraint) -> String {
    format!("Value at '{}' failed to satisfy constraint: {constraint}", shortened(&path.as_sent()))
}

/// Truncates a text to about `SHOWN_BYTES_MAX` bytes for an error message.
fn shortened(text: &str) -> Cow<'_, str> {
    match text.char_indices().find(|(at, _)| *at >= SHOWN_BYTES_MAX) {
        Some((at, _)) => format!("{}...", &text[..at]).into(),
        None => text.into(),
    }
}

/// Formats a value for an error message, in quotes. The elements of lists and the values of maps
/// are left out.
fn shown(value: &Document<'_>) -> String {
    match value {
        Document::Text(text) => format!("'{}'", shortened(text)),
        Document::Number(number) => format!("'{number}'"),
        Document::List(list) => (if list.is_empty() { "'[]'" } else { "'[...]'" }).to_owned(),
        Document::Map(entries) => {
            let mut names = String::new();
            for (name, _) in entries.iter().take(REPORTED_MAX) {
                let separator = if names.is_empty() { "" } else { ", " };
                names.extend([separator, &shortened(name), "=..."]);
            }
            format!("'{{{names}}}'")
        }
        _ => "'...'".to_owned(),
    }
}
