//! Parses `WHERE` clauses. `NOT` binds most tightly, then `AND`, then `OR`.

use super::booleans::{compare, member_of, negate_if};
use super::{AFTER_EXPRESSION, Parser, deeper, malformed};
use crate::error::{Error, Result};
use crate::limits::TOP_LEVEL;
use crate::partiql::ast::{Condition, Operand};
use crate::partiql::lexer::TokenKind;
use crate::value::AttributeValue;

/// Maps each PartiQL comparison operator to its equivalent in DynamoDB expressions.
const COMPARISONS: [(&str, &str); 7] =
    [("=", "="), ("<>", "<>"), ("!=", "<>"), ("<=", "<="), (">=", ">="), ("<", "<"), (">", ">")];

/// Maps each type name allowed after `IS` to the DynamoDB type name that `attribute_type` expects.
const TYPES: [(&str, &str); 9] = [
    ("NULL", "NULL"),
    ("BOOL", "BOOL"),
    ("BOOLEAN", "BOOL"),
    ("BLOB", "B"),
    ("STRING", "S"),
    ("NUMERIC", "N"),
    ("STRUCT", "M"),
    ("TUPLE", "M"),
    ("LIST", "L"),
];

impl Parser<'_> {
    pub(super) fn where_clause(&mut self) -> Result<Option<Condition>> {
        if self.take_word("WHERE") { self.condition(TOP_LEVEL).map(Some) } else { Ok(None) }
    }

    fn condition(&mut self, level: usize) -> Result<Condition> {
        let mut parts = vec![self.conjunction(level)?];
        while self.take_infix("OR")? {
            parts.push(self.conjunction(level)?);
        }
        Condition::any(parts).ok_or_else(|| malformed("Unexpected term"))
    }

    fn conjunction(&mut self, level: usize) -> Result<Condition> {
        let mut parts = vec![self.negation(level)?];
        while self.take_infix("AND")? {
            parts.push(self.negation(level)?);
        }
        Condition::all(parts).ok_or_else(|| malformed("Unexpected term"))
    }

    fn negation(&mut self, level: usize) -> Result<Condition> {
        let mut negated = false;
        while self.take_word("NOT") {
            negated = !negated;
        }
        let condition = if self.take("(") { self.group(level)? } else { self.test(level)? };
        // Any condition can be compared with `true` or `false`.
        loop {
            let at = self.at;
            let Some(operator) = self.comparison()? else {
                return Ok(negate_if(negated, condition));
            };
            let Some(negates) = negates(operator, &self.operand(level)?) else {
                self.at = at;
                return Err(malformed(AFTER_EXPRESSION));
            };
            negated ^= negates;
        }
    }

    /// Reads a condition in parentheses, after the opening one.
    fn group(&mut self, level: usize) -> Result<Condition> {
        let condition = self.condition(deeper(level)?)?;
        self.expect(")", "Expected RIGHT_PAREN")?;
        Ok(condition)
    }

    /// Takes the next token if it is a comparison operator.
    fn comparison(&mut self) -> Result<Option<&'static str>> {
        for (symbol, operator) in COMPARISONS {
            if self.take_infix(symbol)? {
                return Ok(Some(operator));
            }
        }
        Ok(None)
    }

    fn test(&mut self, level: usize) -> Result<Condition> {
        let operand = self.operand(level)?;
        if let Some(operator) = self.comparison()? {
            return Ok(match negates(operator, &operand) {
                Some(negated) if self.take("(") => negate_if(negated, self.group(level)?),
                _ => compare(operand, operator, self.operand(level)?),
            });
        }
        if self.take_infix("IS")? {
            return self.existence(operand);
        }
        let negated = self.take_word("NOT");
        if self.take_infix("BETWEEN")? {
            let lower = self.operand(level)?;
            self.expect_word("AND", "Expected AND keyword")?;
            if self.peek().kind == TokenKind::End {
                return Err(malformed("Expected expression after AND"));
            }
            let upper = self.operand(level)?;
            return Ok(negate_if(negated, Condition::Between(operand, lower, upper)));
        }
        if self.take_infix("IN")? {
            return Ok(negate_if(negated, member_of(operand, self.members(level)?)));
        }
        let is_at_literal = matches!(self.peek().kind, TokenKind::Text | TokenKind::Number);
        match operand {
            _ if self.peek().is("LIKE") => Err(Error::validation(
                "Unsupported operator in Condition Expression. Operator: like",
            )),
            Operand::Call(..) if !negated => Ok(Condition::Test(operand)),
            _ if negated || is_at_literal || self.is_at_name() => Err(malformed(AFTER_EXPRESSION)),
            _ => Err(malformed("Unexpected term")),
        }
    }

    /// Parses the rest of an `IS` test: an optional `NOT`, then `MISSING` or a type name.
    fn existence(&mut self, operand: Operand) -> Result<Condition> {
        let negated = self.take_word("NOT");
        if !matches!(operand, Operand::Path(_)) {
            return Err(malformed("Expected a path before IS"));
        }
        if self.take_word("MISSING") {
            let name = if negated { "attribute_exists" } else { "attribute_not_exists" };
            return Ok(Condition::Test(Operand::Call(name.to_owned(), vec![operand])));
        }
        let kind = TYPES.into_iter().find(|(name, _)| self.take_word(name));
        let (_, kind) = kind.ok_or_else(|| malformed("Expected type name"))?;
        let kind = Operand::Value(AttributeValue::from(kind));
        let test = Operand::Call("attribute_type".to_owned(), vec![operand, kind]);
        Ok(negate_if(negated, Condition::Test(test)))
    }

    /// Reads the list of `IN`, in brackets or parentheses.
    fn members(&mut self, level: usize) -> Result<Vec<Operand>> {
        let close = if self.take("[") {
            "]"
        } else if self.take("(") {
            ")"
        } else {
            return Err(no_members());
        };
        let mut members = Vec::new();
        if self.take(close) {
            return Err(if close == ")" { malformed("Unexpected term") } else { no_members() });
        }
        self.list(&mut members, |parser| parser.operand(level))?;
        let why = if close == ")" { "Expected RIGHT_PAREN" } else { "Expected RIGHT_BRACKET" };
        self.expect(close, why)?;
        Ok(members)
    }
}

/// Whether the comparison of a condition with `other` negates it. `None` unless this is `=` or `<>`
/// with a Boolean.
fn negates(operator: &str, other: &Operand) -> Option<bool> {
    let Operand::Value(AttributeValue::Bool(value)) = other else { return None };
    matches!(operator, "=" | "<>").then(|| *value == (operator == "<>"))
}

fn no_members() -> Error {
    Error::validation(
        "IN operator must have a left hand argument of type Variable Reference and right hand argument of type Seq \
         with at least one member",
    )
}
