//! Validation of TransactWriteItems and TransactGetItems.
//!
//! Unlike other requests, a transaction has its expressions and items checked here: DynamoDB checks
//! each action completely before the next one, and before it looks up any table.

use super::expressions::check_placeholders;
use super::first_error::parse;
use crate::api::{
    GetItem, ReturnValues, TransactAction, TransactGetItems, TransactWriteItems, Values,
};
use crate::error::{Error, Result};
use crate::expr::ExpressionKind;
use crate::limits::TRANSACTION_BYTES_MAX;
use crate::shape::{Document, Field, check};
use crate::size::item_size;
use crate::write::canonical_item;

impl TransactWriteItems {
    /// Checks everything that does not depend on the tables' key schemas.
    ///
    /// # Errors
    /// `ValidationException` with DynamoDB's text.
    pub fn validate(&self) -> Result<()> {
        let token = self.client_request_token.as_deref();
        let items = transact_items(self.actions.iter().map(TransactAction::document));
        check(
            "TransactWriteItems",
            &[Document::optional_text("ClientRequestToken", token), items],
        )?;
        let mut bytes = 0;
        for action in &self.actions {
            bytes += action.validate()?;
        }
        if bytes > TRANSACTION_BYTES_MAX {
            return Err(Error::validation(format!(
                "Transaction payload size cannot exceed 4MB. Payload Size: {bytes}"
            )));
        }
        Ok(())
    }
}

impl TransactAction {
    /// Checks the action's item, expressions and placeholders. Returns the size that counts towards
    /// the limit of a transaction, in bytes.
    ///
    /// # Errors
    /// `ValidationException` with DynamoDB's text.
    #[doc(hidden)]
    pub fn validate(&self) -> Result<usize> {
        let parts = self.parts();
        let has_expression = parts.update.is_some() || parts.condition.is_some();
        check_placeholders(has_expression, false, parts.names, parts.values)?;
        let (target_bytes, return_values) = match self {
            Self::Put(it) => (canonical_item(&it.item)?.1, it.return_values),
            Self::Update(it) => (item_size(&it.key), it.return_values),
            Self::Delete(it) => (item_size(&it.key), it.return_values),
            Self::Check(it) => (item_size(&it.key), ReturnValues::None),
        };
        if return_values != ReturnValues::None {
            return Err(Error::parameter(format!(
                "ReturnValues can only be NONE in a transaction, not {}",
                return_values.name()
            )));
        }
        let expressions =
            [(ExpressionKind::Update, parts.update), (ExpressionKind::Condition, parts.condition)];
        // Without an expression, `check_placeholders` has refused all placeholders.
        if has_expression {
            parse(parts.names, parts.values, &expressions)?;
        }
        let texts = [parts.update, parts.condition].into_iter().flatten().map(str::len);
        let names = parts.names.iter().map(|(placeholder, name)| placeholder.len() + name.len());
        Ok(target_bytes + texts.chain(names).sum::<usize>() + item_size(parts.values))
    }

    /// The members that the service model constrains.
    fn document(&self) -> Field<'_> {
        let (member, target) = match self {
            Self::Put(_) => ("Put", "Item"),
            Self::Update(_) => ("Update", "Key"),
            Self::Delete(_) => ("Delete", "Key"),
            Self::Check(_) => ("ConditionCheck", "Key"),
        };
        let parts = self.parts();
        let members = vec![
            Document::text("TableName", parts.table_name),
            Document::present(target),
            Document::optional_text("UpdateExpression", parts.update),
            Document::optional_text("ConditionExpression", parts.condition),
        ];
        (member.into(), Document::Map(members))
    }
}

impl TransactGetItems {
    /// Checks everything that does not depend on the tables' key schemas.
    ///
    /// # Errors
    /// `ValidationException` with DynamoDB's text.
    pub fn validate(&self) -> Result<()> {
        let gets = self.gets.iter().map(|get| {
            let table = Document::text("TableName", &get.table_name);
            ("Get".into(), Document::Map(vec![table, Document::present("Key")]))
        });
        check("TransactGetItems", &[transact_items(gets)])?;
        self.gets.iter().try_for_each(GetItem::validate_projection)
    }
}

impl GetItem {
    /// Checks the projection and its placeholders.
    ///
    /// # Errors
    /// `ValidationException` with DynamoDB's text.
    #[doc(hidden)]
    pub fn validate_projection(&self) -> Result<()> {
        let (names, text) = (&self.expression_attribute_names, &self.projection_expression);
        check_placeholders(false, text.is_some(), names, &Values::new())?;
        parse(names, &Values::new(), &[(ExpressionKind::Projection, text.as_deref())])
    }
}

fn transact_items<'a>(elements: impl Iterator<Item = Field<'a>>) -> Field<'a> {
    let elements = elements.map(|element| Document::Map(vec![element]));
    ("TransactItems".into(), Document::List(elements.collect()))
}
