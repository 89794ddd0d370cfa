//! The statements of a transaction. Each reads, writes or checks one item.

use super::ast;
use super::parser::{self, Parsed};
use crate::api::validate::check_value;
use crate::api::{GetItem, TransactAction};
use crate::error::{CancellationCode, CancellationReason, Result};
use crate::policy::{Keys, Need};
use crate::value::AttributeValue;

/// A parsed statement of `ExecuteTransaction`.
///
/// ```
/// use stator_model::api::TransactAction;
/// use stator_model::partiql::{TransactPlan, TransactStatement};
/// use stator_model::schema::{KeyAttribute, KeySchema, KeyType};
///
/// let text = "EXISTS(SELECT * FROM books WHERE isbn = ? AND stock > 0)";
/// let statement = TransactStatement::parse(text, &["978-1".into()])?;
/// let key = KeyAttribute { name: "isbn".into(), key_type: KeyType::S };
/// let plan = statement.plan(&KeySchema::new(key, None), false)?;
/// assert!(matches!(plan, TransactPlan::Write(TransactAction::Check(_))));
/// # Ok::<(), stator_model::Error>(())
/// ```
#[derive(Clone, Debug, PartialEq)]
pub struct TransactStatement(pub(super) Parsed);

/// The element of a typed transaction that executes a statement.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum TransactPlan {
    /// A read of TransactGetItems, for `SELECT`.
    Read(GetItem),
    /// An action of TransactWriteItems, for all other statements.
    Write(TransactAction),
}

impl TransactStatement {
    /// Parses a statement. Each `?` stands for the next parameter.
    ///
    /// # Errors
    /// The errors of [`Statement::parse`](super::Statement::parse), except that `EXISTS` is valid.
    pub fn parse(text: &str, parameters: &[AttributeValue]) -> Result<Self> {
        parser::parse(text, parameters).map(Self)
    }

    /// Checks the parameters of a statement, whether it uses them or not.
    ///
    /// # Errors
    /// `ValidationException` for a value that no item can contain.
    pub fn check_parameters(parameters: &[AttributeValue]) -> Result<()> {
        parameters.iter().try_for_each(check_value)
    }

    /// Returns the name of the table that the statement reads or writes.
    #[must_use]
    pub fn table_name(&self) -> &str {
        match &self.0 {
            Parsed::Plain(statement) => statement.table(),
            Parsed::Exists(select) => &select.table,
        }
    }

    /// Whether the statement is a `SELECT`. `EXISTS` belongs to transactions that write.
    #[must_use]
    pub const fn is_read(&self) -> bool {
        matches!(self.0, Parsed::Plain(ast::Statement::Select(_)))
    }

    /// The permission that the statement needs.
    #[doc(hidden)]
    #[must_use]
    pub fn need(&self) -> Need<'_> {
        let keys = Keys::InTransaction(self);
        match &self.0 {
            Parsed::Plain(statement) => statement.need(keys),
            Parsed::Exists(select) => select.need(keys),
        }
    }

    /// Converts the cancellation reason of the planned action to the statement's.
    #[must_use]
    pub fn reword(&self, reason: CancellationReason) -> CancellationReason {
        let is_insert = matches!(self.0, Parsed::Plain(ast::Statement::Insert(_)));
        if is_insert && reason.code == CancellationCode::ConditionalCheckFailed {
            return super::plan::duplicate_item().into();
        }
        reason
    }
}
