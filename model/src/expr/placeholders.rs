//! Generates `#name` and `:value` placeholders for the expressions to which legacy parameters and
//! PartiQL statements are converted.

use crate::api::{Names, Values};
use crate::error::{Error, Result};
use crate::value::AttributeValue;

/// Adds placeholders to a request that may already have some, because `KeyConditions` can be
/// combined with a `FilterExpression`.
pub(crate) struct Placeholders<'a> {
    names: &'a mut Names,
    values: &'a mut Values,
    next_name: usize,
    next_value: usize,
}

impl<'a> Placeholders<'a> {
    pub(crate) const fn new(names: &'a mut Names, values: &'a mut Values) -> Self {
        Self { names, values, next_name: 0, next_value: 0 }
    }

    /// Adds an attribute name and returns its placeholder.
    pub(crate) fn name(&mut self, name: &str) -> Result<String> {
        if name.is_empty() {
            return Err(Error::parameter("Empty attribute name"));
        }
        let key = unused('#', &mut self.next_name, |key| self.names.contains_key(key));
        self.names.insert(key.clone(), name.to_owned());
        Ok(key)
    }

    /// Adds a value and returns its placeholder.
    pub(crate) fn value(&mut self, value: &AttributeValue) -> String {
        let key = unused(':', &mut self.next_value, |key| self.values.contains_key(key));
        self.values.insert(key.clone(), value.clone());
        key
    }
}

/// The next placeholder that the request does not use.
fn unused(sigil: char, next: &mut usize, is_used: impl Fn(&str) -> bool) -> String {
    loop {
        let key = format!("{sigil}{}", short(*next));
        *next += 1;
        if !is_used(&key) {
            return key;
        }
    }
}

/// Formats a number in base 62. Placeholders must be short, because an expression is limited to 4
/// KB.
fn short(mut number: usize) -> String {
    const DIGITS: &[u8] = b"0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ";
    let mut text = String::new();
    loop {
        text.push(char::from(DIGITS[number % DIGITS.len()]));
        number /= DIGITS.len();
        if number == 0 {
            return text;
        }
        // Subtract one so that names ending in "0", such as "00", are used too.
        number -= 1;
    }
}
