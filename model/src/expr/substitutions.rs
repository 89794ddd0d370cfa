//! Placeholders (`#name` and `:value`) of a request, and which of them its expressions use.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::constant::Constant;
use super::lexer::is_name_byte;
use crate::api::{Names, Values};
use crate::codec::check_name_length;
use crate::error::{Error, Result};
use crate::limits::{PLACEHOLDER_BYTES_MAX, SUBSTITUTIONS_BYTES_MAX};
use crate::value::AttributeValue;

/// The placeholders of a request, and which of them its expressions have used.
///
/// All expressions of a request are parsed with the same `Substitutions`. Then
/// [`finish`](Self::finish) refuses unused placeholders. A name or value is copied at its first
/// use, and later uses share the copy.
///
/// ```
/// use stator_model::api::{Names, Values};
/// use stator_model::expr::{Condition, ExpressionKind, Substitutions};
///
/// let names = Names::from([("#y".to_owned(), "year".to_owned())]);
/// let values = Values::new();
/// let mut substitutions = Substitutions::new(&names, &values)?;
/// Condition::parse(ExpressionKind::Filter, "attribute_exists(#y)", &mut substitutions)?;
/// substitutions.finish()?;
/// # Ok::<(), stator_model::Error>(())
/// ```
#[derive(Debug)]
pub struct Substitutions<'a> {
    names: BTreeMap<&'a str, Slot<&'a str, Arc<str>>>,
    values: BTreeMap<&'a str, Slot<&'a AttributeValue, Constant>>,
}

/// The name or value of a placeholder, and its shared copy after the first use.
#[derive(Debug)]
struct Slot<T, S> {
    given: T,
    used: Option<S>,
}

impl<'a> Substitutions<'a> {
    /// Checks the syntax and the sizes of a request's placeholders.
    ///
    /// # Errors
    /// `ValidationException` if a placeholder is malformed or too long, if a name is empty, or if
    /// names and values exceed 2 MB in total.
    pub fn new(names: &'a Names, values: &'a Values) -> Result<Self> {
        let mut bytes_left = SUBSTITUTIONS_BYTES_MAX;
        for (key, name) in names {
            check_key("ExpressionAttributeNames", '#', key)?;
            if name.is_empty() {
                return Err(Error::parameter(format!(
                    "ExpressionAttributeNames contains invalid value: Empty attribute name for key {key}"
                )));
            }
            check_name_length(name).map_err(|error| {
                let message = format!("{} for key {key}", error.message());
                error.with_message(message)
            })?;
            spend(&mut bytes_left, key.len() + name.len())?;
        }
        for (key, value) in values {
            check_key("ExpressionAttributeValues", ':', key)?;
            spend(&mut bytes_left, key.len())?;
            spend_value(&mut bytes_left, value)?;
        }
        Ok(Self {
            names: names.iter().map(|(key, name)| (&**key, Slot::new(&**name))).collect(),
            values: values.iter().map(|(key, value)| (&**key, Slot::new(value))).collect(),
        })
    }

    /// Refuses unused placeholders. Call this after parsing the last expression.
    ///
    /// # Errors
    /// `ValidationException` with the unused placeholders.
    pub fn finish(self) -> Result<()> {
        refuse_unused("ExpressionAttributeNames", &self.names)?;
        refuse_unused("ExpressionAttributeValues", &self.values)
    }

    /// Returns the name for `#name`, and marks the placeholder as used.
    pub(super) fn name(&mut self, key: &str) -> Option<Arc<str>> {
        let slot = self.names.get_mut(key)?;
        Some(Arc::clone(slot.used.get_or_insert_with(|| Arc::from(slot.given))))
    }

    /// Returns the value for `:value`, and marks the placeholder as used.
    pub(super) fn value(&mut self, key: &str) -> Option<Constant> {
        let slot = self.values.get_mut(key)?;
        Some(slot.used.get_or_insert_with(|| Constant::new(slot.given.clone())).clone())
    }
}

impl<T, S> Slot<T, S> {
    const fn new(given: T) -> Self {
        Self { given, used: None }
    }
}

/// Checks that a placeholder is not too long, and consists of `sigil` (`#` or `:`) followed by
/// letters, digits and underscores.
fn check_key(parameter: &str, sigil: char, key: &str) -> Result<()> {
    if key.len() > PLACEHOLDER_BYTES_MAX {
        return Err(Error::parameter(format!(
            "{parameter} contains invalid key: The expression attribute map contains a key that is too long; \
             size of key: {}",
            key.len()
        )));
    }
    match key.strip_prefix(sigil) {
        Some(name) if !name.is_empty() && name.bytes().all(is_name_byte) => Ok(()),
        _ => Err(Error::parameter(format!(
            "{parameter} contains invalid key: Syntax error; key: \"{key}\""
        ))),
    }
}

fn refuse_unused<T, S>(parameter: &str, slots: &BTreeMap<&str, Slot<T, S>>) -> Result<()> {
    let unused: Vec<&str> =
        slots.iter().filter(|(_, slot)| slot.used.is_none()).map(|(key, _)| *key).collect();
    if unused.is_empty() {
        return Ok(());
    }
    Err(Error::parameter(format!(
        "Value provided in {parameter} unused in expressions: keys: {{{}}}",
        unused.join(", ")
    )))
}

/// Subtracts the size of a value from `bytes_left`. It uses a loop instead of recursion, because
/// the value could be nested to any depth.
fn spend_value(bytes_left: &mut usize, value: &AttributeValue) -> Result<()> {
    let mut pending = vec![value];
    while let Some(value) = pending.pop() {
        // Every value costs at least one byte, so the budget also limits the stack.
        spend(bytes_left, 1)?;
        match value {
            AttributeValue::S(text) => spend(bytes_left, text.len())?,
            AttributeValue::B(bytes) => spend(bytes_left, bytes.len())?,
            AttributeValue::N(_) | AttributeValue::Bool(_) | AttributeValue::Null => {}
            AttributeValue::Ss(set) => spend(bytes_left, set.iter().map(String::len).sum())?,
            AttributeValue::Bs(set) => spend(bytes_left, set.iter().map(bytes::Bytes::len).sum())?,
            AttributeValue::Ns(set) => spend(bytes_left, set.len())?,
            AttributeValue::L(list) => pending.extend(list),
            AttributeValue::M(map) => {
                spend(bytes_left, map.keys().map(String::len).sum())?;
                pending.extend(map.values());
            }
        }
    }
    Ok(())
}

fn spend(bytes_left: &mut usize, bytes: usize) -> Result<()> {
    *bytes_left = bytes_left
        .checked_sub(bytes)
        .ok_or_else(|| Error::parameter("ExpressionAttributeValues exceeds max size"))?;
    Ok(())
}
