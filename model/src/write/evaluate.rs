//! Evaluates a write against the existing item.

use super::{Action, Decision, PreparedWrite};
use crate::api::ReturnValues;
use crate::codec::EncodedItem;
use crate::error::{Error, ErrorCode, Result};
use crate::expr::Update;
use crate::limits::{ITEM_BYTES_MAX, LOGGED_WRITE_BYTES_MAX};
use crate::schema::KeySchema;

impl PreparedWrite {
    /// Decides how the write changes its item. `old` is the stored item. If it is absent,
    /// conditions see an item without attributes. `schema` is the key schema with which the write
    /// was prepared.
    ///
    /// # Errors
    /// `ValidationException` with DynamoDB's text if an expression does not fit the item, or if the
    /// new item would be too large or nested too deeply. Nothing changes then.
    /// `InternalServerError` if `old` is malformed.
    pub fn evaluate(&self, schema: &KeySchema, old: Option<&EncodedItem>) -> Result<Decision> {
        if self.condition.is_none() && !matches!(self.action, Action::Update(Some(_))) {
            return self.evaluate_stored(schema, old);
        }
        self.evaluate_stored(
            schema,
            old.cloned().map(EncodedItem::into_stored).transpose()?.as_ref(),
        )
    }

    /// Like [`evaluate`](Self::evaluate), for an item in canonical form.
    #[doc(hidden)]
    pub fn evaluate_stored(
        &self,
        schema: &KeySchema,
        old: Option<&EncodedItem>,
    ) -> Result<Decision> {
        if let Some(condition) = &self.condition
            && !condition.holds_stored(old.unwrap_or(&EncodedItem::default()))?
        {
            let item = if self.return_old_on_condition_failure { old.cloned() } else { None };
            return Ok(Decision::ConditionFailed { item });
        }
        match &self.action {
            Action::Put(image) => Ok(self.put(old, image)),
            Action::Delete => Ok(self.delete(old)),
            Action::Update(update) => self.update(schema, old, update.as_ref()),
        }
    }

    /// The result of the write, if it does not depend on the old item: `Some(Some(item))` for a
    /// put, and `Some(None)` for a delete. `None` if the write has a condition, returns attributes,
    /// or is an update.
    #[must_use]
    pub fn leaves(&self) -> Option<Option<&EncodedItem>> {
        if self.condition.is_some() || self.return_values != ReturnValues::None {
            return None;
        }
        match &self.action {
            Action::Put(image) => Some(Some(image)),
            Action::Delete => Some(None),
            Action::Update(_) => None,
        }
    }

    /// The attributes that the write returns if it leaves `image`, as far as they depend on that alone.
    ///
    /// # Errors
    /// `InternalServerError` if `image` is malformed.
    #[doc(hidden)]
    pub fn returned_of_new(&self, image: &EncodedItem) -> Result<Option<EncodedItem>> {
        match (self.return_values, &self.action) {
            (ReturnValues::AllNew, _) => Ok(Some(image.clone())),
            (ReturnValues::UpdatedNew, Action::Update(Some(update))) => {
                update.touched_stored(image)
            }
            _ => Ok(None),
        }
    }

    fn put(&self, old: Option<&EncodedItem>, image: &EncodedItem) -> Decision {
        let attributes = self.returned_old_item(old);
        if old == Some(image) {
            return Decision::Unchanged { attributes };
        }
        Decision::Put { image: image.clone(), attributes }
    }

    fn delete(&self, old: Option<&EncodedItem>) -> Decision {
        let attributes = self.returned_old_item(old);
        match old {
            Some(_) => Decision::Delete { attributes },
            None => Decision::Unchanged { attributes },
        }
    }

    fn returned_old_item(&self, old: Option<&EncodedItem>) -> Option<EncodedItem> {
        match self.return_values {
            ReturnValues::AllOld => old.cloned(),
            _ => None,
        }
    }

    /// Evaluates an UpdateItem. A missing item is created, unless the expression has only `REMOVE`
    /// and `DELETE` actions.
    fn update(
        &self,
        schema: &KeySchema,
        old: Option<&EncodedItem>,
        update: Option<&Update>,
    ) -> Result<Decision> {
        let only_key = || EncodedItem::encode(&self.key.to_attributes(schema));
        let (image, touched) = match (update, old) {
            (None, Some(old)) => (old.clone(), None),
            (None, None) => (only_key(), None),
            (Some(update), None) if !update.makes_item() => {
                return Ok(Decision::Unchanged { attributes: None });
            }
            (Some(update), _) => {
                let before = old.cloned().unwrap_or_else(only_key);
                let after = update.apply_stored(&before)?;
                let touched = match self.return_values {
                    // For a new item, `before` has only key attributes. An update cannot change
                    // them, so no attributes are returned.
                    ReturnValues::UpdatedOld => update.touched_stored(&before)?,
                    ReturnValues::UpdatedNew => update.touched_stored(&after)?,
                    _ => None,
                };
                (after, touched)
            }
        };
        let is_too_long = image.as_bytes().len() > LOGGED_WRITE_BYTES_MAX;
        if is_too_long || image.check()?.size > ITEM_BYTES_MAX {
            let error =
                Error::validation("Item size to update has exceeded the maximum allowed size");
            return Err(error.with_code(ErrorCode::ItemTooLarge));
        }
        let attributes = match self.return_values {
            ReturnValues::None => None,
            ReturnValues::AllOld => old.cloned(),
            ReturnValues::AllNew => Some(image.clone()),
            ReturnValues::UpdatedOld | ReturnValues::UpdatedNew => touched,
        };
        if old == Some(&image) {
            return Ok(Decision::Unchanged { attributes });
        }
        Ok(Decision::Put { image, attributes })
    }
}
