//! Defines the functions of the expression language and where each is allowed. Also checks paths
//! for reserved words and out-of-range list indexes.

use super::ExpressionKind;
use super::reserved::is_reserved;
use super::syntax::{CallContext, RawCall, RawElement, RawPath, Term};
use crate::error::{ErrorCode, Result};

/// A function of the expression language. Names are case-sensitive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Function {
    AttributeExists,
    AttributeNotExists,
    AttributeType,
    BeginsWith,
    Contains,
    Size,
    IfNotExists,
    ListAppend,
}

impl Function {
    const ALL: [Self; 8] = [
        Self::AttributeExists,
        Self::AttributeNotExists,
        Self::AttributeType,
        Self::BeginsWith,
        Self::Contains,
        Self::Size,
        Self::IfNotExists,
        Self::ListAppend,
    ];

    fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|function| function.name() == name)
    }

    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::AttributeExists => "attribute_exists",
            Self::AttributeNotExists => "attribute_not_exists",
            Self::AttributeType => "attribute_type",
            Self::BeginsWith => "begins_with",
            Self::Contains => "contains",
            Self::Size => "size",
            Self::IfNotExists => "if_not_exists",
            Self::ListAppend => "list_append",
        }
    }

    /// The number of operands.
    pub(super) const fn arity(self) -> usize {
        match self {
            Self::AttributeExists | Self::AttributeNotExists | Self::Size => 1,
            _ => 2,
        }
    }

    const fn is_for_updates(self) -> bool {
        matches!(self, Self::IfNotExists | Self::ListAppend)
    }

    /// Whether the function is allowed in this context.
    fn is_allowed_in(self, context: CallContext) -> bool {
        match context {
            CallContext::Condition => self != Self::Size,
            CallContext::Value => true,
            // Allow `list_append` as an operand of `+` and `-` here; the later type check refuses
            // it.
            CallContext::Operand => {
                matches!(self, Self::Size | Self::IfNotExists | Self::ListAppend)
            }
            CallContext::Argument => matches!(self, Self::Size | Self::IfNotExists),
        }
    }
}

/// Checks the document paths among these terms, from left to right.
pub(super) fn check_terms(kind: ExpressionKind, terms: &[Term<'_>]) -> Result<()> {
    terms.iter().try_for_each(|term| match term {
        Term::Path(path) => check_path(kind, path),
        Term::Value(_) | Term::Call(_) => Ok(()),
    })
}

/// Checks the names and indexes of a path.
pub(super) fn check_path(kind: ExpressionKind, path: &RawPath<'_>) -> Result<()> {
    path.elements.iter().try_for_each(|element| match *element {
        RawElement::Name(name) if is_reserved(name) => Err(kind
            .invalid(format_args!("Attribute name is a reserved keyword; reserved keyword: {name}"))
            .with_code(ErrorCode::ReservedWord)),
        RawElement::Index(digits) if index(digits).is_none() => Err(kind.invalid(format_args!(
            "List index is not within the allowable range; index: [{digits}]"
        ))),
        _ => Ok(()),
    })
}

/// Parses a list index. DynamoDB allows values up to 2^31 - 1.
pub(super) fn index(digits: &str) -> Option<u32> {
    digits.parse().ok().filter(|index| i32::try_from(*index).is_ok())
}

/// Returns the function of a call, which must be allowed in its context.
pub(super) fn function(kind: ExpressionKind, call: &RawCall<'_>) -> Result<Function> {
    let name = call.name;
    let Some(function) = Function::from_name(name) else {
        return Err(kind.invalid(format_args!("Invalid function name; function: {name}")));
    };
    let in_update = kind == ExpressionKind::Update;
    let problem = if in_update != function.is_for_updates() {
        if in_update {
            "The function is not allowed in an update expression"
        } else {
            "The function is not allowed in a condition expression"
        }
    } else if !function.is_allowed_in(call.context) {
        "The function is not allowed to be used this way in an expression"
    } else {
        return Ok(function);
    };
    Err(kind.invalid(format_args!("{problem}; function: {name}")))
}
