//! Literals and parameters.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Write as _};

use super::{Parser, malformed};
use crate::error::{Error, Result};
use crate::limits::{TOP_LEVEL, deeper};
use crate::partiql::lexer::TokenKind;
use crate::value::AttributeValue;

impl Parser<'_> {
    /// Reads a value at this nesting level. Returns `None` and consumes nothing if the next token
    /// does not start a value.
    pub(super) fn value(&mut self, level: usize) -> Result<Option<AttributeValue>> {
        let token = self.peek();
        let value = match token.kind {
            TokenKind::Text => AttributeValue::S(token.unquoted()),
            TokenKind::Number => self.number(token.text),
            TokenKind::Word if token.is("TRUE") => true.into(),
            TokenKind::Word if token.is("FALSE") => false.into(),
            TokenKind::Word if token.is("NULL") => AttributeValue::Null,
            TokenKind::Symbol => return self.value_by_symbol(token.text, level),
            _ => return Ok(None),
        };
        self.next();
        Ok(Some(value))
    }

    fn value_by_symbol(&mut self, symbol: &str, level: usize) -> Result<Option<AttributeValue>> {
        if !["?", "+", "-", "[", "{", "<<"].contains(&symbol) {
            return Ok(None);
        }
        self.next();
        let value = match symbol {
            "?" => self.parameter(),
            "[" => {
                let level = deeper(level)?;
                let mut count = 0;
                let elements = self.until("]", |parser| {
                    count += 1;
                    parser.member(format_args!("[{}]", count - 1), level)
                })?;
                AttributeValue::L(elements)
            }
            "{" => AttributeValue::M(self.map(deeper(level)?)?),
            "<<" => {
                let level = deeper(level)?;
                let elements = self.until(">>", |parser| parser.expect_value(level))?;
                set(elements).unwrap_or_else(|error| {
                    self.defer(error);
                    AttributeValue::Null
                })
            }
            sign => self.signed(sign == "-")?,
        };
        Ok(Some(value))
    }

    /// Returns the value for the next `?`. If no parameter is left, it returns null, and `parse`
    /// reports the error at the end.
    fn parameter(&mut self) -> AttributeValue {
        let parameter = self.parameters.get(self.parameters_used);
        self.parameters_used += 1;
        parameter.cloned().unwrap_or(AttributeValue::Null)
    }

    /// Parses a number whose first sign has been consumed. More signs may follow, as in `- -1`.
    fn signed(&mut self, mut negative: bool) -> Result<AttributeValue> {
        loop {
            if self.take("-") {
                negative = !negative;
            } else if !self.take("+") {
                break;
            }
        }
        let token = self.peek();
        if token.kind != TokenKind::Number {
            let is_end = token.kind == TokenKind::End;
            return Err(malformed(if is_end { "Unexpected term" } else { "Unexpected operator" }));
        }
        let sign = if negative { "-" } else { "" };
        let number = self.number(&format!("{sign}{}", token.text));
        self.next();
        Ok(number)
    }

    /// Converts the number of the next token. An invalid one fails the statement at its end.
    fn number(&mut self, text: &str) -> AttributeValue {
        text.parse().map(AttributeValue::N).unwrap_or_else(|error: Error| {
            let message = format!("{} under root{}", error.message(), self.literal_path);
            self.defer(error.with_message(message));
            AttributeValue::Null
        })
    }

    /// Reads a value in a list or map. Each attribute of an item is a root of its own.
    fn member(&mut self, step: fmt::Arguments<'_>, level: usize) -> Result<AttributeValue> {
        let length = self.literal_path.len();
        if level > TOP_LEVEL {
            let _ = self.literal_path.write_fmt(step);
        }
        let value = self.expect_value(level);
        self.literal_path.truncate(length);
        value
    }

    fn expect_value(&mut self, level: usize) -> Result<AttributeValue> {
        self.value(level)?.ok_or_else(|| self.unexpected_term())
    }

    /// Reads elements with commas between them up to the closing symbol.
    fn until<T>(
        &mut self,
        close: &str,
        element: impl FnMut(&mut Self) -> Result<T>,
    ) -> Result<Vec<T>> {
        let mut elements = Vec::new();
        if !self.take(close) {
            self.list(&mut elements, element)?;
            self.expect(close, "Unexpected term")?;
        }
        Ok(elements)
    }

    fn map(&mut self, level: usize) -> Result<BTreeMap<String, AttributeValue>> {
        let entries = self.until("}", |parser| {
            let name = parser.peek();
            if matches!(name.kind, TokenKind::End) || name.is_any(", }") {
                return Err(parser.unexpected_term());
            }
            if parser.next().kind != TokenKind::Text {
                let what = "Tuple keys must be of type String. Actual type: Id under root";
                return Err(parser.error_at(name, what));
            }
            parser.expect(":", "Expected COLON")?;
            let name = name.unquoted();
            let value = parser.member(format_args!(".{name}"), level)?;
            Ok((name, value))
        })?;
        Ok(entries.into_iter().collect())
    }
}

/// Builds the set for a `<<…>>` literal.
fn set(elements: Vec<AttributeValue>) -> Result<AttributeValue> {
    let count = elements.len();
    if count == 0 {
        return Err(Error::validation("Empty bags are not supported"));
    }
    let (mut texts, mut numbers) = (BTreeSet::new(), BTreeSet::new());
    for element in elements {
        match element {
            AttributeValue::S(text) => drop(texts.insert(text)),
            AttributeValue::N(number) => drop(numbers.insert(number)),
            _ => return Err(mixed_set()),
        }
    }
    if !texts.is_empty() && !numbers.is_empty() {
        return Err(mixed_set());
    }
    if texts.len() + numbers.len() < count {
        return Err(Error::validation(
            "One or more parameter values were invalid: Input collection contains duplicates.",
        ));
    }
    Ok(if numbers.is_empty() { AttributeValue::Ss(texts) } else { AttributeValue::Ns(numbers) })
}

fn mixed_set() -> Error {
    Error::validation(
        "Unsupported data type in Bag. DynamoDB only supports either numbers or strings in bags",
    )
}
