//! Parses `WHERE` clauses. `NOT` binds most tightly, then `AND`, then `OR`.

use super::{Parser, deeper, malformed};
use crate::error::{Error, Result};
use crate::limits::TOP_LEVEL;
use crate::partiql::ast::{Condition, Operand};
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
        while self.take_word("OR") {
            parts.push(self.conjunction(level)?);
        }
        Condition::any(parts).ok_or_else(|| malformed("Unexpected term"))
    }

    fn conjunction(&mut self, level: usize) -> Result<Condition> {
        let mut parts = vec![self.negation(level)?];
        while self.take_word("AND") {
            parts.push(self.negation(level)?);
        }
        Condition::all(parts).ok_or_else(|| malformed("Unexpected term"))
    }

    fn negation(&mut self, level: usize) -> Result<Condition> {
        let mut negated = false;
        while self.take_word("NOT") {
            negated = !negated;
        }
        let condition = if self.take("(") {
            let condition = self.condition(deeper(level)?)?;
            self.expect(")", "Expected RIGHT_PAREN")?;
            condition
        } else {
            self.test(level)?
        };
        Ok(negate_if(negated, condition))
    }

    fn test(&mut self, level: usize) -> Result<Condition> {
        let operand = self.operand(level)?;
        if let Some((_, operator)) = COMPARISONS.into_iter().find(|(symbol, _)| self.take(symbol)) {
            return Ok(Condition::Compare(operand, operator, self.operand(level)?));
        }
        if self.take_word("IS") {
            return self.existence(operand);
        }
        let negated = self.take_word("NOT");
        if self.take_word("BETWEEN") {
            let lower = self.operand(level)?;
            self.expect_word("AND", "Expected AND after BETWEEN")?;
            let upper = self.operand(level)?;
            return Ok(negate_if(negated, Condition::Between(operand, lower, upper)));
        }
        if self.take_word("IN") {
            let mut members = self.members(level)?;
            // `IN` with one value becomes an equality, so that it can select a key.
            let condition = match members.pop() {
                Some(only) if members.is_empty() => Condition::Compare(operand, "=", only),
                last => Condition::In(operand, members.into_iter().chain(last).collect()),
            };
            return Ok(negate_if(negated, condition));
        }
        match operand {
            Operand::Call(..) if !negated => Ok(Condition::Test(operand)),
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
            return Err(no_members());
        }
        self.list(&mut members, |parser| parser.operand(level))?;
        self.expect(close, "Expected RIGHT_BRACKET")?;
        Ok(members)
    }
}

fn negate_if(negated: bool, condition: Condition) -> Condition {
    if negated { Condition::Not(Box::new(condition)) } else { condition }
}

fn no_members() -> Error {
    Error::validation(
        "IN operator must have a left hand argument of type Variable Reference and right hand argument of type Seq \
         with at least one member",
    )
}
