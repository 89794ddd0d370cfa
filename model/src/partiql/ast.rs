//! The syntax tree of a PartiQL statement. Each `?` is already replaced by the value of its
//! parameter.

use crate::api::{OperationKind, ReturnValues};
use crate::expr::path::Path;
use crate::policy::{Keys, Need};
use crate::value::{AttributeValue, Item};

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Statement {
    Select(Select),
    Insert(Insert),
    Update(Update),
    Delete(Delete),
}

impl Select {
    pub(super) fn need<'a>(&'a self, keys: Keys<'a>) -> Need<'a> {
        Need::of_statement(OperationKind::Query, &self.table, self.index.as_deref(), keys)
    }
}

impl Statement {
    pub(super) fn need<'a>(&'a self, keys: Keys<'a>) -> Need<'a> {
        let kind = match self {
            Self::Select(select) => return select.need(keys),
            Self::Insert(_) => OperationKind::PutItem,
            Self::Update(_) => OperationKind::UpdateItem,
            Self::Delete(_) => OperationKind::DeleteItem,
        };
        Need::of_statement(kind, self.table(), None, keys)
    }

    pub(super) fn table(&self) -> &str {
        match self {
            Self::Select(select) => &select.table,
            Self::Insert(insert) => &insert.table,
            Self::Update(update) => &update.table,
            Self::Delete(delete) => &delete.table,
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Select {
    /// The paths to return. Empty for `*`.
    pub(super) paths: Vec<Path>,
    pub(super) table: String,
    pub(super) index: Option<String>,
    pub(super) condition: Option<Condition>,
    pub(super) order: Vec<Order>,
}

/// An attribute of `ORDER BY`.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Order {
    pub(super) attribute: String,
    pub(super) descending: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Insert {
    pub(super) table: String,
    pub(super) item: Item,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Update {
    pub(super) table: String,
    pub(super) changes: Vec<Change>,
    pub(super) condition: Option<Condition>,
    pub(super) returning: ReturnValues,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Change {
    /// `SET path = operand`, perhaps with `+` or `-` and a second operand.
    Set(Path, Operand, Option<(char, Operand)>),
    Remove(Path),
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Delete {
    pub(super) table: String,
    pub(super) condition: Option<Condition>,
    pub(super) returning: ReturnValues,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Condition {
    /// Two or more conditions joined by `AND`. Nested `AND`s are flattened into one list.
    All(Vec<Condition>),
    /// Two or more conditions joined by `OR`. Nested `OR`s are flattened into one list.
    Any(Vec<Condition>),
    Not(Box<Condition>),
    /// A comparison. The operator uses the syntax of DynamoDB expressions, so `!=` is stored as
    /// `<>`.
    Compare(Operand, &'static str, Operand),
    Between(Operand, Operand, Operand),
    In(Operand, Vec<Operand>),
    /// A call of a boolean function, such as `begins_with`.
    Test(Operand),
}

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Operand {
    Path(Path),
    Value(AttributeValue),
    /// A function call: the function's name in lower case, and its arguments.
    Call(String, Vec<Operand>),
}

impl Condition {
    /// Joins the conditions with `AND`. Returns `None` for an empty list.
    pub(super) fn all(conditions: Vec<Self>) -> Option<Self> {
        let flat = conditions.into_iter().flat_map(Self::into_conjuncts);
        join(flat.collect(), Self::All)
    }

    /// Joins the conditions with `OR`. Returns `None` for an empty list.
    pub(super) fn any(conditions: Vec<Self>) -> Option<Self> {
        let flat = conditions.into_iter().flat_map(|condition| match condition {
            Self::Any(parts) => parts,
            other => vec![other],
        });
        join(flat.collect(), Self::Any)
    }

    /// Builds the condition `function(attribute)`, such as `attribute_exists(id)`.
    pub(super) fn test(function: &str, attribute: &str) -> Self {
        let path = Operand::Path(Path::new(attribute.into(), Vec::new()));
        Self::Test(Operand::Call(function.to_owned(), vec![path]))
    }

    /// Splits the condition at its top-level `AND`s.
    pub(super) fn into_conjuncts(self) -> Vec<Self> {
        match self {
            Self::All(parts) => parts,
            other => vec![other],
        }
    }

    /// Returns the operands of a top-level `AND`, or just the condition itself if it is not an
    /// `AND`.
    pub(super) fn conjuncts(&self) -> &[Self] {
        match self {
            Self::All(parts) => parts,
            other => std::slice::from_ref(other),
        }
    }

    /// Returns the top-level attribute of each path in the condition, from left to right.
    pub(super) fn attributes(&self) -> Vec<&str> {
        match self {
            Self::All(parts) | Self::Any(parts) => {
                parts.iter().flat_map(Self::attributes).collect()
            }
            Self::Not(condition) => condition.attributes(),
            Self::Compare(a, _, b) => Operand::attributes([a, b]),
            Self::Between(a, b, c) => Operand::attributes([a, b, c]),
            Self::In(operand, others) => {
                Operand::attributes(std::iter::once(operand).chain(others))
            }
            Self::Test(operand) => Operand::attributes([operand]),
        }
    }

    /// Returns `value` if the condition is `attribute = value` or `value = attribute`.
    pub(super) fn value_of(&self, attribute: &str) -> Option<&AttributeValue> {
        self.comparison_of(attribute)
            .and_then(|(operator, value)| (operator == "=").then_some(value))
    }

    /// If the condition compares `attribute` with a value, returns the operator and the value.
    /// `1 < a` is treated as `a > 1`.
    pub(super) fn comparison_of(&self, attribute: &str) -> Option<(&'static str, &AttributeValue)> {
        match self {
            Self::Compare(a, operator, Operand::Value(value)) if a.is_attribute(attribute) => {
                Some((*operator, value))
            }
            Self::Compare(Operand::Value(value), operator, b) if b.is_attribute(attribute) => {
                let turned = match *operator {
                    "<" => ">",
                    "<=" => ">=",
                    ">" => "<",
                    ">=" => "<=",
                    either => either,
                };
                Some((turned, value))
            }
            _ => None,
        }
    }

    /// Whether the condition selects one contiguous range of the attribute's values, so that a
    /// Query can use it as a sort key condition.
    pub(super) fn is_range_of(&self, attribute: &str) -> bool {
        let is_value = |operand: &Operand| matches!(operand, Operand::Value(_));
        match self {
            Self::Compare(..) => {
                self.comparison_of(attribute).is_some_and(|(operator, _)| operator != "<>")
            }
            Self::Between(a, lower, upper) => {
                a.is_attribute(attribute) && is_value(lower) && is_value(upper)
            }
            Self::Test(Operand::Call(name, operands)) if name == "begins_with" => {
                matches!(&operands[..], [a, prefix] if a.is_attribute(attribute) && is_value(prefix))
            }
            _ => false,
        }
    }
}

fn join(
    mut conditions: Vec<Condition>,
    joined: fn(Vec<Condition>) -> Condition,
) -> Option<Condition> {
    if conditions.len() > 1 { Some(joined(conditions)) } else { conditions.pop() }
}

impl Operand {
    /// Whether the operand is exactly the top-level attribute `name`.
    pub(super) fn is_attribute(&self, name: &str) -> bool {
        matches!(self, Self::Path(path) if path.levels() == 1 && **path.root() == *name)
    }

    fn attributes<'a>(operands: impl IntoIterator<Item = &'a Self>) -> Vec<&'a str> {
        let of_operand = |operand: &'a Self| match operand {
            Self::Path(path) => vec![&**path.root()],
            Self::Value(_) => Vec::new(),
            Self::Call(_, operands) => Self::attributes(operands),
        };
        operands.into_iter().flat_map(of_operand).collect()
    }
}
