//! Reads of single items: GetItem, and the part of a BatchGetItem for one table.

use super::project;
use crate::api::{GetItem, GetItemAnswer, KeysAndAttributes, Names, Values};
use crate::codec::EncodedItem;
use crate::error::Result;
use crate::expiry::Hidden;
use crate::expr::scalars::refuse_parts_of_keys;
use crate::expr::{Projection, Substitutions};
use crate::key::Key;
use crate::schema::KeySchema;
use crate::write::refuse_duplicates;

/// A GetItem that is ready to run.
#[derive(Clone, Debug, PartialEq)]
pub struct PreparedGet {
    /// The item's primary key.
    pub key: Key,
    /// The attributes to return. `None` returns all attributes.
    pub projection: Option<Projection>,
    /// Whether the read must include all earlier acknowledged writes.
    pub consistent_read: bool,
    /// If set, the read treats expired items as missing.
    pub hidden: Option<Hidden>,
}

impl GetItem {
    /// Checks the read against the table's key schema and parses its expressions.
    ///
    /// # Errors
    /// `ValidationException` with DynamoDB's text if the key or the projection is invalid.
    pub fn prepare(&self, schema: &KeySchema) -> Result<PreparedGet> {
        let projection = parse_projection(
            self.projection_expression.as_deref(),
            &self.expression_attribute_names,
        )?;
        let key = Key::of_key_attributes(schema, &self.key)?;
        refuse_parts_of_keys(projection.as_ref(), schema)?;
        Ok(PreparedGet { key, projection, consistent_read: self.consistent_read, hidden: None })
    }
}

impl PreparedGet {
    /// Creates the answer from the stored item, if any.
    ///
    /// # Errors
    /// `InternalServerError` if the item is malformed.
    pub fn answer(&self, found: Option<EncodedItem>) -> Result<GetItemAnswer> {
        let convert = |item: EncodedItem| {
            if self.projection.is_some() { item.into_stored() } else { Ok(item) }
        };
        self.answer_stored(found.map(convert).transpose()?)
    }

    /// Like [`answer`](Self::answer), for an item in canonical form.
    #[doc(hidden)]
    pub fn answer_stored(&self, found: Option<EncodedItem>) -> Result<GetItemAnswer> {
        let found = found.map_or(Ok(None), |item| unless_hidden(self.hidden.as_ref(), item))?;
        let item = found.map(|item| project(self.projection.as_ref(), item)).transpose()?;
        Ok(GetItemAnswer { item })
    }
}

/// The part of a BatchGetItem for one table, ready to run.
#[derive(Clone, Debug, PartialEq)]
pub struct PreparedGets {
    /// The primary keys, in the order of the request, without duplicates.
    pub keys: Vec<Key>,
    /// The attributes to return. `None` returns all attributes.
    pub projection: Option<Projection>,
    /// Whether the reads must include all earlier acknowledged writes.
    pub consistent_read: bool,
    /// If set, the read treats expired items as missing.
    pub hidden: Option<Hidden>,
}

impl KeysAndAttributes {
    /// Checks the keys against the table's key schema and parses the projection.
    ///
    /// # Errors
    /// `ValidationException` with DynamoDB's text if a key or the projection is invalid, or if a
    /// key is duplicate.
    pub fn prepare(&self, schema: &KeySchema) -> Result<PreparedGets> {
        let projection = parse_projection(
            self.projection_expression.as_deref(),
            &self.expression_attribute_names,
        )?;
        let keys: Vec<_> = self
            .keys
            .iter()
            .map(|key| Key::of_key_attributes(schema, key))
            .collect::<Result<_>>()?;
        refuse_parts_of_keys(projection.as_ref(), schema)?;
        refuse_duplicates(keys.iter())?;
        let consistent_read = self.consistent_read;
        Ok(PreparedGets { keys, projection, consistent_read, hidden: None })
    }
}

impl PreparedGets {
    /// Applies the projection to a stored item. Returns `None` if the item has expired and must be
    /// hidden.
    ///
    /// # Errors
    /// `InternalServerError` if the item is malformed.
    pub fn answer(&self, found: EncodedItem) -> Result<Option<EncodedItem>> {
        self.answer_stored(if self.projection.is_some() { found.into_stored()? } else { found })
    }

    /// Like [`answer`](Self::answer), for an item in canonical form.
    #[doc(hidden)]
    pub fn answer_stored(&self, found: EncodedItem) -> Result<Option<EncodedItem>> {
        let found = unless_hidden(self.hidden.as_ref(), found)?;
        found.map(|item| project(self.projection.as_ref(), item)).transpose()
    }
}

/// Returns the item, or `None` if it has expired and the read hides expired items.
fn unless_hidden(hidden: Option<&Hidden>, item: EncodedItem) -> Result<Option<EncodedItem>> {
    let is_hidden = hidden.map_or(Ok(false), |hidden| hidden.is(&item))?;
    Ok((!is_hidden).then_some(item))
}

fn parse_projection(text: Option<&str>, names: &Names) -> Result<Option<Projection>> {
    let values = Values::new();
    let mut substitutions = Substitutions::new(names, &values)?;
    let projection = text.map(|text| Projection::parse(text, &mut substitutions)).transpose()?;
    substitutions.finish()?;
    Ok(projection)
}
