//! Validation of the operations on one item.

use super::expressions::check_placeholders;
use crate::api::{DeleteItem, GetItem, PutItem, ReturnValues, UpdateItem, Values};
use crate::error::{Error, Result};
use crate::shape::{Document, check};

/// Refuses return values that only UpdateItem supports.
fn check_return_values(return_values: ReturnValues) -> Result<()> {
    match return_values {
        ReturnValues::None | ReturnValues::AllOld => Ok(()),
        ReturnValues::UpdatedOld | ReturnValues::AllNew | ReturnValues::UpdatedNew => {
            Err(Error::parameter("ReturnValues can only be ALL_OLD or NONE"))
        }
    }
}

impl PutItem {
    /// Checks everything that does not depend on the table's key schema, except the item, which
    /// [`prepare`](Self::prepare) checks.
    ///
    /// # Errors
    /// `ValidationException` with DynamoDB's text.
    pub fn validate(&self) -> Result<()> {
        check(
            "PutItem",
            &[Document::text("TableName", &self.table_name), Document::present("Item")],
        )?;
        check_placeholders(
            self.condition_expression.is_some(),
            false,
            &self.expression_attribute_names,
            &self.expression_attribute_values,
        )?;
        check_return_values(self.return_values)
    }
}

impl GetItem {
    /// Checks everything that does not depend on the table's key schema.
    ///
    /// # Errors
    /// `ValidationException` with DynamoDB's text.
    pub fn validate(&self) -> Result<()> {
        check(
            "GetItem",
            &[Document::text("TableName", &self.table_name), Document::present("Key")],
        )?;
        let projection = self.projection_expression.is_some();
        check_placeholders(false, projection, &self.expression_attribute_names, &Values::new())
    }
}

impl UpdateItem {
    /// Checks everything that does not depend on the table's key schema.
    ///
    /// # Errors
    /// `ValidationException` with DynamoDB's text.
    pub fn validate(&self) -> Result<()> {
        check(
            "UpdateItem",
            &[Document::text("TableName", &self.table_name), Document::present("Key")],
        )?;
        check_placeholders(
            self.update_expression.is_some() || self.condition_expression.is_some(),
            false,
            &self.expression_attribute_names,
            &self.expression_attribute_values,
        )
    }
}

impl DeleteItem {
    /// Checks everything that does not depend on the table's key schema.
    ///
    /// # Errors
    /// `ValidationException` with DynamoDB's text.
    pub fn validate(&self) -> Result<()> {
        check(
            "DeleteItem",
            &[Document::text("TableName", &self.table_name), Document::present("Key")],
        )?;
        check_placeholders(
            self.condition_expression.is_some(),
            false,
            &self.expression_attribute_names,
            &self.expression_attribute_values,
        )?;
        check_return_values(self.return_values)
    }
}
