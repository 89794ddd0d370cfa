//! Checks a request against its shape: the required members and bounds that DynamoDB's service
//! model declares.

use std::borrow::Cow;
use std::fmt;

use super::report::{MISSING, Violation, report};
use super::{Document, Field, Kind, Member, STREAMS_OPERATIONS, Shape};
use crate::error::Result;
use crate::limits::{TABLE_NAME_BYTES_MAX, TABLE_NAME_BYTES_MIN};

/// The maximum number of violations that one error reports, as in DynamoDB.
pub(super) const REPORTED_MAX: usize = 10;
/// The maximum bytes of an invalid value to quote in an error message. A name that is slightly too
/// long is still quoted in full.
const SHOWN_BYTES_MAX: usize = 1024;
const PATTERN: &str = "Member must satisfy regular expression pattern: [a-zA-Z0-9_.-]+";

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
                _ if member.required => self.add(&path, "null", MISSING),
                _ => {}
            }
        }
    }

    fn check(&mut self, path: &Path<'_>, shape: &'static Shape, value: &Document<'_>) {
        for constraint in shape.violated_by(value) {
            self.add(path, &shown(value), &constraint);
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
                    let constraints =
                        format!("Map keys must satisfy constraint: [{}]", key.constraints());
                    self.add(path, &shown(value), &constraints);
                }
                let by_entry = entries.iter().flat_map(|(name, value)| {
                    let path = Path { parent: Some(path), step: Step::Entry(name) };
                    let violated = element.violated_by(value).into_iter();
                    violated.map(move |constraint| newer_text(&path, &constraint))
                });
                let by_entry: Vec<_> = by_entry.take(REPORTED_MAX).collect();
                if !by_entry.is_empty() {
                    let constraints = element.constraints();
                    let constraints = format!("Map value must satisfy constraint: [{constraints}]");
                    self.push(path, &shown(value), &constraints, by_entry);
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
    fn add(&mut self, path: &Path<'_>, value: &str, constraint: &str) {
        self.push(path, value, constraint, vec![newer_text(path, constraint)]);
    }

    /// Records a violation, unless `REPORTED_MAX` are recorded already. `newer` contains its
    /// messages in DynamoDB's newer error format.
    fn push(&mut self, path: &Path<'_>, value: &str, constraint: &str, newer: Vec<String>) {
        if self.found.len() < REPORTED_MAX {
            let member = if let Step::Member(name) = path.step { Some(name) } else { None };
            let path = path.to_string();
            let (space, value) = if self.hides_values { ("", "") } else { (" ", value) };
            self.found.push(Violation {
                member,
                what: format!("Value{space}{value} at '{}'", shortened(&path)),
                constraint: constraint.to_owned(),
                newer,
            });
        }
    }
}

/// Formats a violation in DynamoDB's newer error format, which omits the value and capitalizes
/// member names as in requests.
fn newer_text(path: &Path<'_>, constraint: &str) -> String {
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

fn at_least(what: &str, min: i64) -> String {
    format!("Member must have {what} greater than or equal to {min}")
}

fn at_most(what: &str, max: i64) -> String {
    format!("Member must have {what} less than or equal to {max}")
}

/// The constraints on a plain table name. DynamoDB's service model declares only looser ones,
/// because it also allows ARNs.
const TABLE_NAME: Shape =
    Shape { kind: Kind::Name, min: TABLE_NAME_BYTES_MIN as i64, max: TABLE_NAME_BYTES_MAX as i64 };

impl Shape {
    /// Returns the constraints that a value violates, in DynamoDB's order. Nested values are not
    /// checked.
    fn violated_by(&self, value: &Document<'_>) -> Vec<String> {
        let mut violated = Vec::new();
        let (what, size) = match (&self.kind, value) {
            (Kind::Enum(values), Document::Text(text)) => {
                if !values.contains(&text.as_ref()) {
                    let values = values.join(", ");
                    violated.push(format!("Member must satisfy enum value set: [{values}]"));
                }
                return violated;
            }
            (Kind::TableName, Document::Text(text)) if !text.is_empty() => {
                return TABLE_NAME.violated_by(value);
            }
            (Kind::Name, Document::Text(text)) => {
                let in_name = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '.' | '-');
                if text.is_empty() || !text.chars().all(in_name) {
                    violated.push(PATTERN.to_owned());
                }
                ("length", text.chars().count())
            }
            (_, Document::Text(text)) => ("length", text.chars().count()),
            (_, Document::List(list)) => ("length", list.len()),
            (_, Document::Map(entries)) => ("length", entries.len()),
            (_, Document::Number(number)) => {
                self.check_size("value", *number, &mut violated);
                return violated;
            }
            _ => return violated,
        };
        self.check_size(what, i64::try_from(size).unwrap_or(i64::MAX), &mut violated);
        violated
    }

    fn check_size(&self, what: &str, size: i64, violated: &mut Vec<String>) {
        if size < self.min {
            violated.push(at_least(what, self.min));
        }
        if size > self.max {
            violated.push(at_most(what, self.max));
        }
    }

    /// Lists all constraints of this shape, for the error message about an invalid map key or map
    /// value.
    fn constraints(&self) -> String {
        match &self.kind {
            Kind::TableName => TABLE_NAME.constraints(),
            Kind::Name => format!(
                "{}, {}, {PATTERN}",
                at_most("length", self.max),
                at_least("length", self.min)
            ),
            _ => {
                format!("{}, {}", at_most("length", self.max), at_least("length", self.min.max(0)))
            }
        }
    }
}
