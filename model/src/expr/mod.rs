//! The expression language: conditions and filters, updates, projections and key conditions.
//!
//! An expression is a text with placeholders ([`Substitutions`]). It is parsed once, on the
//! caller's task, and can be evaluated repeatedly. A parsed expression owns its data. Names and
//! values of placeholders are shared ([`Arc`](std::sync::Arc)), not copied, so a text of 4 KB that
//! contains `:v` 500 times does not hold 500 values.
//!
//! An expression is processed in four stages:
//!
//! - `lexer`: converts the text to tokens, and creates all syntax errors.
//! - `syntax` and the `parse` module of each expression type: convert tokens to a *raw* form, which
//!   still contains the placeholders.
//! - `words` checks the parts of the raw form that need no placeholders: reserved words and list
//!   indexes. `resolve` replaces the placeholders, and checks the operands and functions.
//! - `eval`, `apply` and `project`: evaluate the expression on the bytes of a stored item, in which
//!   `lookup` finds the paths. An update decodes only the attributes that it names.
//!
//! # Order of errors
//! If a text has several errors, DynamoDB always reports the same one. It checks in this order: too
//! long, empty, syntax, redundant parentheses, then reserved words, then placeholders, operands and
//! functions from left to right, where an operator or function comes after its operands. The number
//! of operators comes last. The stages above have the same order.
//!
//! # Invariants
//! - No stage recurses over the text. Parentheses and nested calls are on explicit stacks, and a
//!   parsed condition is a flat program with jumps ([`condition`]). So a text of 4,096 parentheses
//!   cannot overflow the call stack.
//! - Recursion over paths and values is at most [`NESTING_LEVELS_MAX`] deep.
//! - The time of every stage is linear in the length of the text. For paths there is an additional
//!   logarithmic factor.
//!
//! [`NESTING_LEVELS_MAX`]: crate::limits::NESTING_LEVELS_MAX

pub mod condition;
pub mod key_condition;
pub mod path;
pub(crate) mod placeholders;
pub mod projection;
pub mod substitutions;
pub mod update;

mod constant;
mod lexer;
pub(crate) mod lookup;
mod reserved;
mod resolve;
pub(crate) mod scalars;
pub(crate) mod search_condition;
mod syntax;
mod tree;
mod words;

#[cfg(test)]
pub(crate) mod tests;

pub use condition::Condition;
pub use key_condition::{KeyCondition, SortCondition};
#[doc(hidden)]
pub use lexer::is_syntax_error_at_literal;
pub use projection::Projection;
pub use substitutions::Substitutions;
pub use update::Update;

use crate::error::{Cause, Error};

/// The kind of an expression, which error texts mention.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ExpressionKind {
    /// The condition of a write.
    Condition,
    /// The filter of a Query or Scan.
    Filter,
    /// The changes of UpdateItem.
    Update,
    /// The attributes that a read returns.
    Projection,
    /// The keys that a Query reads.
    KeyCondition,
}

impl ExpressionKind {
    /// The name of the request parameter, as DynamoDB spells it.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Condition => "ConditionExpression",
            Self::Filter => "FilterExpression",
            Self::Update => "UpdateExpression",
            Self::Projection => "ProjectionExpression",
            Self::KeyCondition => "KeyConditionExpression",
        }
    }

    /// Creates the error for an invalid expression of this kind.
    fn invalid(self, why: impl std::fmt::Display) -> Error {
        let problem = why.to_string();
        Error::validation(format!("Invalid {}: {problem}", self.name()))
            .with_cause(Cause::Expression { kind: self, problem })
    }
}
