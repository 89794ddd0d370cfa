//! PartiQL, DynamoDB's SQL: statements become requests of [`api`](crate::api).
//!
//! [`Statement::parse`] reads the text and replaces each `?` by its parameter. [`Statement::plan`]
//! turns it into one request, given the table's keys and indexes. [`Plan::answer`] converts the
//! request's answer to the statement's.
//!
//! | statement | request |
//! |---|---|
//! | `SELECT`, each key attribute equal to a value | GetItem |
//! | `SELECT`, each partition key attribute equal to a value | Query, with conditions on the sort key where it can use them |
//! | `SELECT`, up to 100 keys or ranges: `key IN […]`, `key = … AND (sort = … OR sort > …)` | one of these for each |
//! | any other `SELECT` | Scan |
//! | `INSERT` | PutItem, if the item does not exist |
//! | `UPDATE`, `DELETE`, each key attribute equal to a value | UpdateItem, if the item exists; DeleteItem |
//!
//! ```
//! use stator_model::api::Request;
//! use stator_model::partiql::{ReadOptions, Statement};
//! use stator_model::schema::{KeyAttribute, KeySchema, KeyType};
//!
//! let text = r#"SELECT title FROM "books" WHERE isbn = ?"#;
//! let statement = Statement::parse(text, &["978-1".into()])?;
//! let key = KeyAttribute { name: "isbn".into(), key_type: KeyType::S };
//! let plan = statement.plan(&KeySchema::new(key, None), &[], ReadOptions::default())?;
//! assert!(matches!(plan.request, Request::GetItem(_)));
//! # Ok::<(), stator_model::Error>(())
//! ```
//!
//! - `lexer`: text to tokens. `parser`: tokens to the tree in `ast`.
//! - `expressions`: conditions and changes to the texts that requests contain. `plan`: the tree to
//!   a request.
//! - `selection`: what a `SELECT` returns of an item. `diagnosis`: advice about syntax errors.
//! - `transaction`: a [`TransactStatement`] can also be `EXISTS(SELECT …)`, and becomes an
//!   element of a transaction.
//!
//! # Invariants
//! - The parser recurses [`NESTING_LEVELS_MAX`](crate::limits::NESTING_LEVELS_MAX) levels at most.
//! - A statement has [`STATEMENT_CHARS_MAX`](crate::limits::STATEMENT_CHARS_MAX) characters at
//!   most.
//!
//! # Caveats
//! - A value of `SET` is the sum or difference of two operands at most.
//! - Joins, aggregates and aliases are refused.

mod ast;
mod diagnosis;
mod expressions;
mod lexer;
mod parser;
mod plan;
mod selection;
#[cfg(test)]
mod tests;
mod transaction;

#[doc(hidden)]
pub use diagnosis::Diagnosis;
pub use plan::{Plan, ReadOptions, StatementAnswer};
pub use transaction::{TransactPlan, TransactStatement};

use crate::error::{Error, Result};
use crate::policy::{Keys, Need};
use crate::value::AttributeValue;

/// A parsed statement.
#[derive(Clone, Debug, PartialEq)]
pub struct Statement(ast::Statement);

impl Statement {
    /// Parses a statement. Each `?` stands for the next parameter.
    ///
    /// # Errors
    /// `ValidationException` with DynamoDB's text if the statement is invalid or too long, if there
    /// are too few parameters, or for `EXISTS`, which needs a [`TransactStatement`].
    pub fn parse(text: &str, parameters: &[AttributeValue]) -> Result<Self> {
        match parser::parse(text, parameters)? {
            parser::Parsed::Plain(statement) => Ok(Self(statement)),
            parser::Parsed::Exists(_) => Err(Error::validation(
                "EXISTS can only be used in ExecuteTransaction write requests.",
            )),
        }
    }

    /// Returns the name of the table that the statement reads or writes.
    #[must_use]
    pub fn table_name(&self) -> &str {
        self.0.table()
    }

    /// Whether the statement is a `SELECT`.
    #[must_use]
    pub const fn is_read(&self) -> bool {
        matches!(self.0, ast::Statement::Select(_))
    }

    /// The permission that the statement needs.
    #[doc(hidden)]
    #[must_use]
    pub fn need(&self) -> Need<'_> {
        self.0.need(Keys::InStatement(self))
    }
}
