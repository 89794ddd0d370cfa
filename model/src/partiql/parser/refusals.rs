//! Chooses DynamoDB's text for a statement that the parser refuses.

use std::fmt::Display;

use super::Parser;
use crate::error::{Error, Result};
use crate::partiql::lexer::{Token, TokenKind};

pub(super) const AFTER_EXPRESSION: &str = "Unexpected token after expression";
const NO_RIGHT_SIDE: &str = "Missing right-hand side expression of infix operator";

const OPERATORS: &str = "AND OR NOT IS IN LIKE BETWEEN = <> != < <= > >= + - / % || @";
/// Keywords that Stator accepts as names, but that are never an alias.
const CLAUSES: &str = "LIMIT OFFSET GROUP HAVING REMOVE JOIN INNER LEFT RIGHT CROSS UNION";

/// Creates the syntax error for a malformed statement.
pub(super) fn malformed(why: &str) -> Error {
    Error::validation(format!("Statement wasn't well formed, can't be processed: {why}"))
}

impl Parser<'_> {
    /// Reads a name or path in a place where DynamoDB's grammar has any expression.
    pub(super) fn term<T>(&mut self, read: fn(&mut Self) -> Result<T>) -> Result<T> {
        if self.is_at_name() { read(self) } else { Err(self.unexpected_term()) }
    }

    /// The error for a next token that cannot start an expression.
    pub(super) fn unexpected_term(&self) -> Error {
        malformed(match self.peek() {
            token if token.is_any(OPERATORS) => "Unexpected operator",
            token if token.kind == TokenKind::Word && !self.is_at_name() => "Unexpected keyword",
            _ => "Unexpected term",
        })
    }

    /// Takes the next token if it is this infix operator, which must not end the statement.
    pub(super) fn take_infix(&mut self, operator: &str) -> Result<bool> {
        let found = self.take(operator) || self.take_word(operator);
        if found && self.peek().kind == TokenKind::End {
            return Err(malformed(NO_RIGHT_SIDE));
        }
        Ok(found)
    }

    /// The error for a text whose first word starts no statement. DynamoDB reads it as an
    /// expression.
    pub(super) fn unknown_statement(&self) -> Error {
        let [first, second, third] = [0, 1, 2].map(|at| self.token(at));
        let is_keyword = first.kind == TokenKind::Word && !self.is_at_name();
        if is_keyword && !first.is_any("NOT SET") || first.is_any("; , ) ] } * = < >") {
            return self.unexpected_term();
        }
        let is_infix = second.is_any(OPERATORS) || second.is_symbol("*");
        malformed(match second.kind {
            _ if is_infix && third.kind == TokenKind::End => NO_RIGHT_SIDE,
            TokenKind::Symbol | TokenKind::End if !second.is_symbol(",") => {
                "Expected data manipulation"
            }
            _ => AFTER_EXPRESSION,
        })
    }

    /// Skips an alias, with or without `AS`. The statement is then refused at its end.
    pub(super) fn refuse_alias(&mut self) -> Result<()> {
        if self.is_at_name() && !self.peek().is_any(CLAUSES) {
            self.defer(Error::validation("Aliasing is not supported"));
            self.take_word("AS");
            self.name().map_err(|_| malformed("Expected identifier for alias"))?;
        }
        Ok(())
    }

    /// Reports an error of the next token, unless the statement also has a syntax error.
    pub(super) fn defer(&mut self, error: Error) {
        self.deferred.get_or_insert((error, self.at));
    }

    /// Returns to a token, and creates an error that ends with its line, column and length.
    pub(super) fn error_at(&mut self, token: Token<'_>, what: impl Display) -> Error {
        self.at = self.tokens.partition_point(|it| it.start < token.start);
        let (line, column) = token.position(self.text);
        Error::validation(format!("{what} at {line}:{column}:{}", token.text.chars().count()))
    }

    pub(super) fn unexpected_component(&mut self, token: Token<'_>) -> Error {
        self.error_at(token, "Unexpected path component")
    }
}
