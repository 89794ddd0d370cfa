//! Parses the statements that write: `INSERT`, `UPDATE` and `DELETE`.

use super::{AFTER_EXPRESSION, Parser, malformed};
use crate::api::ReturnValues;
use crate::error::{Error, Result};
use crate::limits::TOP_LEVEL;
use crate::partiql::ast::{Change, Delete, Insert, Operand, Update};
use crate::partiql::lexer::TokenKind;
use crate::value::AttributeValue;

impl Parser<'_> {
    pub(super) fn insert(&mut self) -> Result<Insert> {
        self.expect_word("INTO", "Unexpected keyword")?;
        let table = self.name()?;
        if self.peek().is("VALUES") {
            return Err(malformed("Expected LEFT_PAREN for row value constructor"));
        }
        if !self.take_word("VALUE") {
            return Err(match self.peek() {
                token if token.is("AS") => malformed("Unexpected keyword"),
                token if token.is_symbol("(") || self.is_at_name() => malformed(AFTER_EXPRESSION),
                token if token.is_any("{ [ << ? .") => malformed("Expected VALUE"),
                _ => self.unexpected_term(),
            });
        }
        let first = self.peek();
        match self.value(TOP_LEVEL - 1)? {
            _ if self.peek().is("RETURNING") => {
                Err(Error::validation("RETURNING is not supported in INSERT"))
            }
            Some(AttributeValue::M(item)) => Ok(Insert { table, item }),
            None if first.kind == TokenKind::End => Err(self.unexpected_term()),
            _ => Err(self.error_at(
                first,
                "Unsupported format in item expression. Please use struct format {...} to express item values for \
                 insert statement.",
            )),
        }
    }

    /// Reads `UPDATE table changes WHERE condition`, after its first word.
    pub(super) fn update(&mut self) -> Result<Update> {
        let table = self.table_to_change()?;
        let changes = self.changes()?;
        let condition = self.where_clause()?;
        let returning = self.returning()?.unwrap_or_default();
        Ok(Update { table, changes, condition, returning })
    }

    /// Reads an update of the form `FROM table WHERE condition changes`, after its first word.
    pub(super) fn update_from(&mut self) -> Result<Update> {
        let table = self.table_to_change()?;
        let condition = self.where_clause()?;
        let changes = self.changes()?;
        let returning = self.returning()?.unwrap_or_default();
        Ok(Update { table, changes, condition, returning })
    }

    /// Reads one or more clauses with `SET` or `REMOVE`.
    fn changes(&mut self) -> Result<Vec<Change>> {
        let mut changes = Vec::new();
        loop {
            if self.take_word("SET") {
                self.list(&mut changes, Self::set)?;
            } else if self.take_word("REMOVE") {
                self.list(&mut changes, |parser| parser.path().map(Change::Remove))?;
            } else if changes.is_empty() {
                return Err(malformed("Expected data manipulation"));
            } else {
                return Ok(changes);
            }
        }
    }

    fn set(&mut self) -> Result<Change> {
        let path = self.path()?;
        self.expect("=", "Expected EQ")?;
        let start = self.peek();
        let first = self.operand(TOP_LEVEL)?;
        if let Operand::Call(name, operands) = &first
            && ["set_add", "set_delete"].contains(&name.as_str())
            && !matches!(operands.first(), Some(Operand::Path(source)) if *source == path)
        {
            let name = name.to_ascii_uppercase();
            let what = format!("The first argument to {name} must equal the assignment value");
            return Err(self.error_at(start, what));
        }
        let sign =
            if self.take_infix("+")? { Some('+') } else { self.take_infix("-")?.then_some('-') };
        let second = sign.map(|sign| Ok((sign, self.operand(TOP_LEVEL)?))).transpose()?;
        Ok(Change::Set(path, first, second))
    }

    pub(super) fn delete(&mut self) -> Result<Delete> {
        self.expect_word("FROM", "Expected FROM after DELETE")?;
        let table = self.table_to_change()?;
        let condition = self.where_clause()?;
        let start = self.peek().start;
        let returning = self.returning()?.unwrap_or_default();
        if matches!(returning, ReturnValues::None | ReturnValues::AllOld) {
            return Ok(Delete { table, condition, returning });
        }
        let clause = self.text.get(start..self.peek().start).unwrap_or_default().trim_end();
        Err(Error::validation(format!(
            "Invalid returning clause: {clause}. Only RETURNING ALL OLD * is allowed in DELETE statements."
        )))
    }

    fn returning(&mut self) -> Result<Option<ReturnValues>> {
        if !self.take_word("RETURNING") {
            return Ok(None);
        }
        let (at, which, image) = (self.at, self.next(), self.next());
        let star = self.take("*");
        let returned =
            match (which.is("ALL"), which.is("MODIFIED"), image.is("OLD"), image.is("NEW")) {
                (true, _, true, _) => ReturnValues::AllOld,
                (true, _, _, true) => ReturnValues::AllNew,
                (_, true, true, _) => ReturnValues::UpdatedOld,
                (_, true, _, true) => ReturnValues::UpdatedNew,
                _ => {
                    self.at = at;
                    return Err(malformed(
                        "Expected ALL or MODIFIED, and OLD or NEW, after RETURNING",
                    ));
                }
            };
        if star { Ok(Some(returned)) } else { Err(malformed("Expected * in RETURNING")) }
    }

    /// Reads the table of an `UPDATE` or `DELETE`, which cannot name an index.
    fn table_to_change(&mut self) -> Result<String> {
        let table = self.name()?;
        if self.peek().is_symbol(".") {
            return Err(Error::validation("This operation is not supported on an index"));
        }
        self.refuse_alias()?;
        Ok(table)
    }
}
