//! Converts the legacy conditions in `KeyConditions`, `QueryFilter`, `ScanFilter` and `Expected` to
//! expressions.

use std::cmp::Ordering;

use super::{ConditionalOperator, invalid};
use crate::api::validate::check_value;
use crate::error::{Error, Result};
use crate::expr::condition::order;
use crate::expr::placeholders::Placeholders;
use crate::limits::IN_OPERANDS_MAX;
use crate::value::{AttributeType, AttributeValue};

/// A condition on an attribute.
#[derive(Clone, Debug, PartialEq)]
pub struct Condition {
    /// The operator that compares the attribute with `values`.
    pub operator: ComparisonOperator,
    /// The values to compare the attribute with (DynamoDB's `AttributeValueList`).
    pub values: Vec<AttributeValue>,
}

/// A condition of `Expected` on an attribute: an `operator` with its values, or a `value` that the
/// attribute must have, or `exists: false`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ExpectedValue {
    /// The value that the attribute must equal or, if `operator` is set, the single value to
    /// compare it with.
    pub value: Option<AttributeValue>,
    /// Whether the attribute must exist. Defaults to true.
    pub exists: Option<bool>,
    /// The operator that compares the attribute with `value` or `values`.
    pub operator: Option<ComparisonOperator>,
    /// The values to compare the attribute with (DynamoDB's `AttributeValueList`).
    pub values: Option<Vec<AttributeValue>>,
}

macro_rules! operators {
    ($($(#[$doc:meta])* $operator:ident = $name:literal,)*) => {
        /// How a condition compares an attribute with its values.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub enum ComparisonOperator { $($(#[$doc])* $operator,)* }

        impl ComparisonOperator {
            /// All variants.
            pub const ALL: [Self; 13] = [$(Self::$operator,)*];

            /// Returns DynamoDB's name for the operator, such as `EQ`.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self { $(Self::$operator => $name,)* }
            }
        }
    };
}

operators! {
    /// Equal to the value.
    Equal = "EQ",
    /// Not equal to the value, or missing.
    NotEqual = "NE",
    /// Less than the value, or equal.
    LessOrEqual = "LE",
    /// Less than the value.
    Less = "LT",
    /// Greater than the value, or equal.
    GreaterOrEqual = "GE",
    /// Greater than the value.
    Greater = "GT",
    /// The attribute exists.
    NotNull = "NOT_NULL",
    /// The attribute does not exist.
    Null = "NULL",
    /// The attribute contains the value: as a substring of a string or binary, or as an element of
    /// a set or list.
    Contains = "CONTAINS",
    /// The attribute exists, and does not contain the value.
    NotContains = "NOT_CONTAINS",
    /// A string or binary that begins with the value.
    BeginsWith = "BEGINS_WITH",
    /// Equal to one of the values.
    In = "IN",
    /// Between the two values, both included.
    Between = "BETWEEN",
}

impl ComparisonOperator {
    /// The operator with this name.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|operator| operator.name() == name)
    }

    const fn takes_count(self, count: usize) -> bool {
        match self {
            Self::Null | Self::NotNull => count == 0,
            Self::In => count > 0,
            Self::Between => count == 2,
            _ => count == 1,
        }
    }

    const fn takes_type(self, kind: AttributeType) -> bool {
        use AttributeType::{B, Bool, N, Null, S};
        match self {
            Self::Equal | Self::NotEqual | Self::Null | Self::NotNull => true,
            Self::Contains | Self::NotContains => matches!(kind, S | N | B | Bool | Null),
            Self::BeginsWith => matches!(kind, S | B),
            _ => matches!(kind, S | N | B),
        }
    }

    /// Whether a Query can use this operator in `KeyConditions`.
    pub(super) const fn is_indexable(self) -> bool {
        matches!(
            self,
            Self::Equal
                | Self::Less
                | Self::LessOrEqual
                | Self::Greater
                | Self::GreaterOrEqual
                | Self::BeginsWith
                | Self::Between
        )
    }

    /// Checks the number, types and order of values.
    fn check(self, values: &[AttributeValue]) -> Result<()> {
        values.iter().try_for_each(check_value)?;
        let name = self.name();
        if !self.takes_count(values.len()) {
            return Err(invalid(format_args!(
                "Invalid number of argument(s) for the {name} ComparisonOperator"
            )));
        }
        if values.windows(2).any(|pair| pair[0].attribute_type() != pair[1].attribute_type()) {
            return Err(invalid(format_args!(
                "AttributeValues inside AttributeValueList must be of same type"
            )));
        }
        if let Some(value) = values.iter().find(|value| !self.takes_type(value.attribute_type())) {
            return Err(invalid(format_args!(
                "ComparisonOperator {name} is not valid for {} AttributeValue type",
                value.type_name()
            )));
        }
        if let (Self::Between, [lower, upper]) = (self, values)
            && order(lower, upper) == Some(Ordering::Greater)
        {
            return Err(Error::validation(
                "The BETWEEN condition was provided a range where the lower bound is greater than the upper bound",
            ));
        }
        Ok(())
    }

    /// Formats the comparison as expression text. The result can be joined with `AND` or `OR`
    /// without extra parentheses.
    fn expression(
        self,
        attribute: &str,
        values: &[AttributeValue],
        placeholders: &mut Placeholders<'_>,
    ) -> Result<String> {
        let name = placeholders.name(attribute)?;
        let values: Vec<_> = values.iter().map(|value| placeholders.value(value)).collect();
        let all = values.join(",");
        Ok(match self {
            Self::Equal => format!("{name}={all}"),
            Self::NotEqual => format!("{name}<>{all}"),
            Self::LessOrEqual => format!("{name}<={all}"),
            Self::Less => format!("{name}<{all}"),
            Self::GreaterOrEqual => format!("{name}>={all}"),
            Self::Greater => format!("{name}>{all}"),
            Self::NotNull => format!("attribute_exists({name})"),
            Self::Null => format!("attribute_not_exists({name})"),
            Self::Contains => format!("contains({name},{all})"),
            Self::NotContains => {
                format!("attribute_exists({name}) AND NOT contains({name},{all})")
            }
            Self::BeginsWith => format!("begins_with({name},{all})"),
            Self::Between => format!("{name} BETWEEN {}", values.join(" AND ")),
            Self::In if values.len() <= IN_OPERANDS_MAX => format!("{name} IN ({all})"),
            Self::In => {
                let parts = values.chunks(IN_OPERANDS_MAX);
                let parts = parts.map(|part| format!("{name} IN ({})", part.join(",")));
                format!("({})", parts.collect::<Vec<_>>().join(" OR "))
            }
        })
    }
}

impl Condition {
    pub(super) fn check(&self) -> Result<()> {
        self.operator.check(&self.values)
    }
}

impl ExpectedValue {
    /// Validates this entry of `Expected`, and converts it to an operator with a list of values.
    fn to_condition(&self, attribute: &str) -> Result<Condition> {
        if self.value.is_some() && self.values.is_some() {
            return Err(invalid(format_args!(
                "Value and AttributeValueList cannot be used together for Attribute: {attribute}"
            )));
        }
        let values = self.values.clone().or_else(|| Some(vec![self.value.clone()?]));
        let condition = match self.operator {
            Some(operator) => {
                self.check_operator(operator, attribute)?;
                Condition { operator, values: values.unwrap_or_default() }
            }
            None => Condition {
                operator: self.operator_of_existence(attribute)?,
                values: values.unwrap_or_default(),
            },
        };
        condition.check()?;
        Ok(condition)
    }

    fn check_operator(&self, operator: ComparisonOperator, attribute: &str) -> Result<()> {
        if self.exists.is_some() {
            return Err(invalid(format_args!(
                "Exists and ComparisonOperator cannot be used together for Attribute: {attribute}"
            )));
        }
        if self.value.is_none() && self.values.is_none() && !operator.takes_count(0) {
            return Err(invalid(format_args!(
                "Value or AttributeValueList must be used with ComparisonOperator: {} for Attribute: {attribute}",
                operator.name()
            )));
        }
        Ok(())
    }

    /// Returns the operator that `exists` and `value` stand for.
    fn operator_of_existence(&self, attribute: &str) -> Result<ComparisonOperator> {
        if self.values.is_some() {
            return Err(invalid(format_args!(
                "AttributeValueList can only be used with a ComparisonOperator for Attribute: {attribute}"
            )));
        }
        match (self.exists, &self.value) {
            (Some(false), None) => Ok(ComparisonOperator::Null),
            (Some(false), Some(_)) => Err(invalid(format_args!(
                "Value cannot be used when Exists is false for Attribute: {attribute}"
            ))),
            (_, Some(_)) => Ok(ComparisonOperator::Equal),
            (exists, None) => {
                let exists = exists.map_or_else(|| "null".to_owned(), |exists| exists.to_string());
                Err(invalid(format_args!(
                    "Value must be provided when Exists is {exists} for Attribute: {attribute}"
                )))
            }
        }
    }
}

/// Validates the entries of `Expected`, and converts each to an attribute name and a `Condition`.
pub(super) fn expected<'a>(
    expected: impl Iterator<Item = (&'a String, &'a ExpectedValue)>,
) -> Result<Vec<(&'a str, Condition)>> {
    expected.map(|(name, expected)| Ok((name.as_str(), expected.to_condition(name)?))).collect()
}

/// Converts checked conditions to one expression. Returns `None` without conditions.
pub(super) fn expression<'a>(
    conditions: impl Iterator<Item = (&'a str, &'a Condition)>,
    operator: ConditionalOperator,
    placeholders: &mut Placeholders<'_>,
) -> Result<Option<String>> {
    let parts = conditions
        .map(|(name, condition)| {
            condition.operator.expression(name, &condition.values, placeholders)
        })
        .collect::<Result<Vec<_>>>()?;
    Ok((!parts.is_empty()).then(|| parts.join(&format!(" {} ", operator.name()))))
}
