//! Literals and parameters.

use std::collections::{BTreeMap, BTreeSet};

use super::{Parser, malformed};
use crate::error::{Error, Result};
use crate::limits::deeper;
use crate::number::Number;
use crate::partiql::lexer::TokenKind;
use crate::value::AttributeValue;

impl Parser<'_> {
    /// Reads a value at this nesting level. Returns `None` and consumes nothing if the next token
    /// does not start a value.
    pub(super) fn value(&mut self, level: usize) -> Result<Option<AttributeValue>> {
        let token = self.peek();
        let value = match token.kind {
            TokenKind::Text => AttributeValue::S(token.unquoted()),
            TokenKind::Number => AttributeValue::N(token.text.parse()?),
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
                let elements = self.until("]", |parser| parser.expect_value(level))?;
                AttributeValue::L(elements)
            }
            "{" => AttributeValue::M(self.map(deeper(level)?)?),
            "<<" => {
                let level = deeper(level)?;
                set(self.until(">>", |parser| parser.expect_value(level))?)?
            }
            sign => AttributeValue::N(self.signed(sign == "-")?),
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
    fn signed(&mut self, mut negative: bool) -> Result<Number> {
        loop {
            if self.take("-") {
                negative = !negative;
            } else if !self.take("+") {
                break;
            }
        }
        let token = self.next();
        if token.kind != TokenKind::Number {
            return Err(malformed("Unexpected operator"));
        }
        let sign = if negative { "-" } else { "" };
        format!("{sign}{}", token.text).parse()
    }

    fn expect_value(&mut self, level: usize) -> Result<AttributeValue> {
        self.value(level)?.ok_or_else(|| malformed("Unexpected term"))
    }

    /// Reads elements with commas between them up to the closing symbol.
    fn until<T>(
        &mut self,
        close: &str,
        element: impl Fn(&mut Self) -> Result<T>,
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
            let name = parser.next();
            if name.kind != TokenKind::Text {
                return Err(Error::validation(format!(
                    "Tuple keys must be of type String. Actual type: Id under root at {}",
                    parser.location(name)
                )));
            }
            parser.expect(":", "Expected COLON")?;
            Ok((name.unquoted(), parser.expect_value(level)?))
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
