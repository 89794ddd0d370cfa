//! Prepares writes: checks keys, parses expressions, and converts items to canonical form.

use std::collections::BTreeSet;

use super::{Action, PreparedWrite};
use crate::api::{
    DeleteItem, Names, PutItem, ReturnValues, TransactAction, UpdateItem, Values, WriteRequest,
};
use crate::codec::{EncodedItem, key_attributes_of_encoded, key_of_encoded};
use crate::error::{Cause, Error, ErrorCode, Result};
use crate::expr::scalars::refuse_parts_of_keys;
use crate::expr::{Condition, ExpressionKind, Substitutions, Update};
use crate::key::{Key, LocalIndexKey};
use crate::limits::{ITEM_BYTES_MAX, LOGGED_WRITE_BYTES_MAX};
use crate::schema::KeySchema;
use crate::size::item_size;

impl PutItem {
    /// Checks the write against the table's key schema and parses its expressions.
    ///
    /// # Errors
    /// `ValidationException` with DynamoDB's text if the item is invalid or too large, a key
    /// attribute is missing or invalid, the condition is invalid, or a placeholder is unused.
    pub fn prepare(&self, schema: &KeySchema) -> Result<PreparedWrite> {
        let condition = parse_condition(
            self.condition_expression.as_deref(),
            &self.expression_attribute_names,
            &self.expression_attribute_values,
        )?;
        Ok(PreparedWrite {
            condition,
            return_values: self.return_values,
            return_old_on_condition_failure: self.return_old_on_condition_failure,
            return_item_collection_metrics: self.return_item_collection_metrics,
            ..prepare_put(&self.item, schema, key_of_encoded)?
        })
    }
}

impl UpdateItem {
    /// Checks the write against the table's key schema and parses its expressions.
    ///
    /// # Errors
    /// `ValidationException` with DynamoDB's text if the key is invalid, an expression is invalid
    /// or changes a key attribute, or a placeholder is unused.
    pub fn prepare(&self, schema: &KeySchema) -> Result<PreparedWrite> {
        let mut substitutions = Substitutions::new(
            &self.expression_attribute_names,
            &self.expression_attribute_values,
        )?;
        let update = self
            .update_expression
            .as_deref()
            .map(|text| Update::parse(text, &mut substitutions))
            .transpose()?;
        let condition = self
            .condition_expression
            .as_deref()
            .map(|text| Condition::parse(ExpressionKind::Condition, text, &mut substitutions))
            .transpose()?;
        substitutions.finish()?;
        let key = Key::of_key_attributes(schema, &self.key)?;
        if let Some(update) = &update {
            refuse_key_changes(update, schema)?;
            refuse_parts_of_keys(Some(update), schema)?;
        }
        Ok(PreparedWrite {
            key,
            action: Action::Update(update),
            condition,
            return_values: self.return_values,
            return_old_on_condition_failure: self.return_old_on_condition_failure,
            return_item_collection_metrics: self.return_item_collection_metrics,
        })
    }
}

impl DeleteItem {
    /// Checks the write against the table's key schema and parses its expressions.
    ///
    /// # Errors
    /// `ValidationException` with DynamoDB's text if the key or the condition is invalid, or a
    /// placeholder is unused.
    pub fn prepare(&self, schema: &KeySchema) -> Result<PreparedWrite> {
        let condition = parse_condition(
            self.condition_expression.as_deref(),
            &self.expression_attribute_names,
            &self.expression_attribute_values,
        )?;
        Ok(PreparedWrite {
            condition,
            return_values: self.return_values,
            return_old_on_condition_failure: self.return_old_on_condition_failure,
            return_item_collection_metrics: self.return_item_collection_metrics,
            ..PreparedWrite::unconditional(
                Key::of_key_attributes(schema, &self.key)?,
                Action::Delete,
            )
        })
    }
}

impl WriteRequest {
    /// Prepares a write of a batch.
    ///
    /// # Errors
    /// `ValidationException` with DynamoDB's text if the item or the key is invalid, or the item is
    /// too large.
    pub fn prepare(&self, schema: &KeySchema) -> Result<PreparedWrite> {
        match self {
            Self::Put(item) => prepare_put(item, schema, |schema, item| {
                // In a batch, DynamoDB reports an invalid key with another message than in PutItem.
                key_of_encoded(schema, item).or_else(|_| {
                    Key::of_key_attributes(schema, &key_attributes_of_encoded(schema, item)?)
                })
            }),
            Self::Delete(key) => Ok(PreparedWrite::unconditional(
                Key::of_key_attributes(schema, key)?,
                Action::Delete,
            )),
        }
    }
}

impl TransactAction {
    /// Checks the action against the table's key schema and parses its expressions. A check becomes
    /// an update without an expression: only its condition counts, not its [`Decision`].
    ///
    /// # Errors
    /// The errors of the same write outside a transaction.
    ///
    /// [`Decision`]: super::Decision
    pub fn prepare(&self, schema: &KeySchema) -> Result<PreparedWrite> {
        let write = match self {
            Self::Put(it) => it.prepare(schema)?,
            Self::Update(it) => it.prepare(schema)?,
            Self::Delete(it) => it.prepare(schema)?,
            Self::Check(it) => PreparedWrite {
                condition: parse_condition(
                    Some(&it.condition_expression),
                    &it.expression_attribute_names,
                    &it.expression_attribute_values,
                )?,
                return_old_on_condition_failure: it.return_old_on_condition_failure,
                ..PreparedWrite::unconditional(
                    Key::of_key_attributes(schema, &it.key)?,
                    Action::Update(None),
                )
            },
        };
        Ok(PreparedWrite { return_item_collection_metrics: false, ..write })
    }
}

/// Prepares the writes of a batch to one table.
///
/// # Errors
/// The errors of [`WriteRequest::prepare`], and `Provided list of item keys contains duplicates`.
pub fn prepare_batch(writes: &[WriteRequest], schema: &KeySchema) -> Result<Vec<PreparedWrite>> {
    let prepared: Vec<_> =
        writes.iter().map(|write| write.prepare(schema)).collect::<Result<_>>()?;
    refuse_duplicates(prepared.iter().map(|write| &write.key))?;
    Ok(prepared)
}

/// Refuses a batch that contains the same key twice.
pub(crate) fn refuse_duplicates<'a>(keys: impl Iterator<Item = &'a Key>) -> Result<()> {
    let mut seen = BTreeSet::new();
    for key in keys {
        if !seen.insert(key.bytes()) {
            return Err(duplicate_keys());
        }
    }
    Ok(())
}

/// The error of a batch that contains the same key twice.
pub(crate) fn duplicate_keys() -> Error {
    Error::validation("Provided list of item keys contains duplicates")
}

impl PreparedWrite {
    /// Checks the size of a put in a transaction.
    ///
    /// # Errors
    /// `ValidationException` if the item and its entries in local indexes are too large together.
    #[doc(hidden)]
    pub fn check_size_with_local_indexes(&self, schema: &KeySchema) -> Result<()> {
        let (Action::Put(item), [_, ..]) = (&self.action, &schema.local_indexes[..]) else {
            return Ok(());
        };
        let size = item.check()?.size;
        let mut total = size;
        for index in &schema.local_indexes {
            if LocalIndexKey::of_item(index, &self.key, item)?.is_some() {
                total += index.attributes_of(schema, item)?.as_ref().map_or(size, item_size);
            }
        }
        if total > ITEM_BYTES_MAX { Err(too_large()) } else { Ok(()) }
    }

    const fn unconditional(key: Key, action: Action) -> Self {
        Self {
            key,
            action,
            condition: None,
            return_values: ReturnValues::None,
            return_old_on_condition_failure: false,
            return_item_collection_metrics: false,
        }
    }
}

/// Returns an item in canonical form, unless it is invalid or too large.
pub(crate) fn check_size(item: &EncodedItem) -> Result<EncodedItem> {
    canonical_item(item).map(|(item, _)| item)
}

/// Like [`check_size`], and also returns the item's size in bytes.
pub(crate) fn canonical_item(item: &EncodedItem) -> Result<(EncodedItem, usize)> {
    let (item, size) = item.clone().canonicalize()?;
    if size > ITEM_BYTES_MAX || item.as_bytes().len() > LOGGED_WRITE_BYTES_MAX {
        return Err(too_large());
    }
    Ok((item, size))
}

fn too_large() -> Error {
    let error = Error::validation("Item size has exceeded the maximum allowed size");
    error.with_code(ErrorCode::ItemTooLarge)
}

fn prepare_put(
    item: &EncodedItem,
    schema: &KeySchema,
    key_of: fn(&KeySchema, &EncodedItem) -> Result<Key>,
) -> Result<PreparedWrite> {
    let item = check_size(item)?;
    let key = key_of(schema, &item)?;
    for index in &schema.local_indexes {
        LocalIndexKey::of_item(index, &key, &item)?;
    }
    Ok(PreparedWrite::unconditional(key, Action::Put(item)))
}

fn parse_condition(
    text: Option<&str>,
    names: &Names,
    values: &Values,
) -> Result<Option<Condition>> {
    if text.is_none() && names.is_empty() && values.is_empty() {
        return Ok(None);
    }
    let mut substitutions = Substitutions::new(names, values)?;
    let condition = text
        .map(|text| Condition::parse(ExpressionKind::Condition, text, &mut substitutions))
        .transpose()?;
    substitutions.finish()?;
    Ok(condition)
}

fn refuse_key_changes(update: &Update, schema: &KeySchema) -> Result<()> {
    let key_attributes = std::iter::once(&schema.partition).chain(&schema.sort);
    for attribute in key_attributes {
        if update.names_attribute(&attribute.name) {
            return Err(Error::validation(format!(
                "One or more parameter values were invalid: Cannot update attribute {}. This attribute is part of the key",
                attribute.name
            )).with_cause(Cause::KeyUpdated { attribute: attribute.name.clone() }));
        }
    }
    Ok(())
}
