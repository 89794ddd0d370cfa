//! Converts the statements of a transaction to reads and actions.

use super::{Substitutions, check_scalar, without_expression, writes};
use crate::api::{ConditionCheck, DeleteItem, GetItem, ReturnValues, UpdateItem};
use crate::error::{Cause, Error, Result};
use crate::key::key_mismatch;
use crate::partiql::ast::{Condition, Delete, Select, Statement, Update};
use crate::partiql::parser::Parsed;
use crate::partiql::{TransactPlan, TransactStatement, expressions};
use crate::schema::KeySchema;
use crate::value::Item;

impl TransactStatement {
    /// Plans the statement for a table with this key schema. `returns_old` says whether the reason
    /// for a false condition includes the item.
    ///
    /// # Errors
    /// - `ValidationException` with DynamoDB's text if the statement is invalid, for example
    ///   because it has `RETURNING` or names an index.
    /// - `TransactionCanceledException` with one reason if its key or item does not fit the table.
    pub fn plan(&self, schema: &KeySchema, returns_old: bool) -> Result<TransactPlan> {
        self.refuse_unsupported()?;
        let cancel = |error: Error| Error::transaction_canceled(vec![error.into()]);
        let plan = self.convert(schema, returns_old).map_err(|error| match error.reason() {
            Some(Cause::PartialKey) => cancel(key_mismatch()),
            _ => without_expression(error),
        })?;
        let (validated, prepared) = match &plan {
            TransactPlan::Read(get) => (get.validate_projection(), get.prepare(schema).map(drop)),
            TransactPlan::Write(it) => (it.validate().map(drop), it.prepare(schema).map(drop)),
        };
        validated.map_err(without_expression)?;
        prepared.map(|()| plan).map_err(|error| match error.reason() {
            Some(Cause::KeyUpdated { .. }) => cancel(error),
            _ => cancel(without_expression(error)),
        })
    }

    /// Refuses `RETURNING` and indexes. DynamoDB does this only after it has found the table.
    fn refuse_unsupported(&self) -> Result<()> {
        Err(Error::validation(match &self.0 {
            Parsed::Plain(Statement::Select(Select { index: Some(_), .. })) => {
                "Reads on indices are not supported within transactions."
            }
            Parsed::Exists(Select { index: Some(_), .. }) => {
                "Operations on indices are not supported in transactions"
            }
            Parsed::Plain(
                Statement::Update(Update { returning, .. })
                | Statement::Delete(Delete { returning, .. }),
            ) if *returning != ReturnValues::None => {
                "RETURNING clause is not supported in ExecuteTransaction."
            }
            _ => return Ok(()),
        }))
    }

    /// Converts the statement without comparing the types of its keys with the schema.
    fn convert(&self, schema: &KeySchema, returns_old: bool) -> Result<TransactPlan> {
        let return_old_on_condition_failure = returns_old;
        Ok(TransactPlan::Write(match &self.0 {
            Parsed::Plain(Statement::Select(select)) => {
                return get(select, schema).map(TransactPlan::Read);
            }
            Parsed::Plain(Statement::Insert(insert)) => writes::put(insert, schema)?.into(),
            Parsed::Plain(Statement::Update(update)) => {
                let update = writes::update(update, schema, check_scalar)?;
                UpdateItem { return_old_on_condition_failure, ..update }.into()
            }
            Parsed::Plain(Statement::Delete(delete)) => {
                let delete = writes::delete(delete, schema, check_scalar)?;
                DeleteItem { return_old_on_condition_failure, ..delete }.into()
            }
            Parsed::Exists(select) => {
                ConditionCheck { return_old_on_condition_failure, ..check(select, schema)? }.into()
            }
        }))
    }
}

/// Converts a `SELECT`, whose `WHERE` clause must consist of the key. Unlike outside a transaction,
/// selected paths keep their nesting.
fn get(select: &Select, schema: &KeySchema) -> Result<GetItem> {
    let Some((key, _)) = key_and_rest(select, schema).filter(|(_, rest)| rest.is_empty()) else {
        return Err(Error::validation(
            "Select statements within ExecuteTransaction must specify the primary key in the where clause.",
        ));
    };
    let mut with = Substitutions::default();
    let mut placeholders = with.placeholders();
    let paths = select.paths.iter().map(|path| expressions::path(path, &mut placeholders));
    let paths = paths.collect::<Result<Vec<_>>>()?;
    Ok(GetItem {
        table_name: select.table.clone(),
        key,
        projection_expression: (!paths.is_empty()).then(|| paths.join(",")),
        expression_attribute_names: with.names,
        consistent_read: true,
    })
}

/// Converts `EXISTS(select)`. Only its condition counts, which can also hold for a missing item.
fn check(select: &Select, schema: &KeySchema) -> Result<ConditionCheck> {
    let Some((key, rest)) = key_and_rest(select, schema).filter(|(_, rest)| !rest.is_empty())
    else {
        return Err(Error::validation(
            "EXISTS() must contain a single item read with additional condition",
        ));
    };
    let mut with = Substitutions::default();
    let condition = with.condition(rest)?.unwrap_or_default();
    Ok(ConditionCheck {
        expression_attribute_names: with.names,
        expression_attribute_values: with.values,
        ..ConditionCheck::new(&select.table, key, condition)
    })
}

/// Splits the `WHERE` clause into a key and other conditions. `None` unless it names one whole key.
fn key_and_rest(select: &Select, schema: &KeySchema) -> Option<(Item, Vec<Condition>)> {
    writes::key_and_rest(select.condition.as_ref(), schema, |_, _| Ok(())).ok()
}
