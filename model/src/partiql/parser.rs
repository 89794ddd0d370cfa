//! Parses tokens to the syntax tree of a statement.
//!
//! - `conditions`: `WHERE`. `values`: literals and parameters. `writes`: statements that write.

mod conditions;
mod values;
mod writes;

use std::collections::BTreeSet;
use std::sync::Arc;

use super::ast::{Operand, Order, Select, Statement};
use super::lexer::{Token, TokenKind, tokens};
use super::selection::column;
use crate::error::{Error, Result};
use crate::expr::path::{Element, Path};
use crate::limits::{STATEMENT_CHARS_MAX, TOP_LEVEL};
use crate::value::AttributeValue;

/// Words that cannot be a name unless they are in quotes.
const KEYWORDS: [&str; 17] = [
    "SELECT",
    "FROM",
    "WHERE",
    "ORDER",
    "BY",
    "AND",
    "OR",
    "NOT",
    "IN",
    "IS",
    "BETWEEN",
    "SET",
    "INSERT",
    "INTO",
    "UPDATE",
    "DELETE",
    "RETURNING",
];

/// The functions that a statement can call in `WHERE` or `SET`.
const FUNCTIONS: [&str; 10] = [
    "attribute_exists",
    "attribute_not_exists",
    "attribute_type",
    "begins_with",
    "contains",
    "size",
    "if_not_exists",
    "list_append",
    "set_add",
    "set_delete",
];

struct Parser<'a> {
    text: &'a str,
    /// Never empty: the last is [`TokenKind::End`].
    tokens: Vec<Token<'a>>,
    at: usize,
    parameters: &'a [AttributeValue],
    parameters_used: usize,
}

/// A statement of any kind.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Parsed {
    Plain(Statement),
    /// `EXISTS(SELECT …)`, which only transactions accept.
    Exists(Select),
}

/// Reads a whole statement.
pub(super) fn parse(text: &str, parameters: &[AttributeValue]) -> Result<Parsed> {
    if text.chars().nth(STATEMENT_CHARS_MAX).is_some() {
        let shown: String = text.chars().take(STATEMENT_CHARS_MAX).collect();
        return Err(Error::validation(format!(
            "1 validation error detected: Value '{shown}...' at 'statement' failed to satisfy constraint: \
             Member must have length less than or equal to {STATEMENT_CHARS_MAX}"
        )));
    }
    let tokens = tokens(text);
    let mut parser = Parser { text, tokens, at: 0, parameters, parameters_used: 0 };
    let statement = if parser.peek().is("EXISTS") && parser.peek_second().is_symbol("(") {
        Parsed::Exists(parser.exists()?)
    } else {
        Parsed::Plain(parser.statement()?)
    };
    parser.finish()?;
    // Too few parameters are an error, but extra parameters are ignored.
    if parser.parameters_used > parameters.len() {
        return Err(Error::validation(
            "Number of parameters in request and statement don't match.",
        ));
    }
    Ok(statement)
}

/// Creates the syntax error for a malformed statement.
fn malformed(why: &str) -> Error {
    Error::validation(format!("Statement wasn't well formed, can't be processed: {why}"))
}

impl<'a> Parser<'a> {
    fn statement(&mut self) -> Result<Statement> {
        let token = self.next();
        if token.is("SELECT") {
            self.select().map(Statement::Select)
        } else if token.is("INSERT") {
            self.insert().map(Statement::Insert)
        } else if token.is("UPDATE") {
            self.update().map(Statement::Update)
        } else if token.is("FROM") {
            self.update_from().map(Statement::Update)
        } else if token.is("DELETE") {
            self.delete().map(Statement::Delete)
        } else if matches!(self.peek().kind, TokenKind::Word | TokenKind::Name) {
            Err(malformed("Unexpected token after expression"))
        } else {
            Err(malformed("Expected data manipulation"))
        }
    }

    /// Reads `EXISTS(SELECT …)`, whose first two tokens the caller has seen.
    fn exists(&mut self) -> Result<Select> {
        self.at += 2;
        self.expect_word("SELECT", "Expected SELECT after EXISTS")?;
        let select = self.select()?;
        self.expect(")", "Expected RIGHT_PAREN")?;
        Ok(select)
    }

    fn finish(&mut self) -> Result<()> {
        let ended = self.take(";");
        let token = self.peek();
        match token.kind {
            TokenKind::End => Ok(()),
            _ if ended => {
                Err(malformed("Unexpected token after semicolon. (Only one query is allowed.)"))
            }
            _ if ["LIMIT", "OFFSET", "GROUP", "HAVING"].iter().any(|word| token.is(word)) => {
                let clause = token.text.to_ascii_uppercase();
                Err(Error::validation(format!(
                    "Unsupported clause: {clause} at {}",
                    self.location(token)
                )))
            }
            _ => Err(malformed("Unexpected token after expression")),
        }
    }

    fn select(&mut self) -> Result<Select> {
        let mut paths = Vec::new();
        if !self.take("*") {
            loop {
                let first = self.peek();
                paths.push(self.path()?);
                if self.peek().is_symbol("(") {
                    return Err(self.unexpected_component(first));
                }
                if !self.take(",") {
                    break;
                }
            }
        }
        self.refuse_alias()?;
        let mut columns = BTreeSet::new();
        if let Some(twice) = paths.iter().map(column).find(|name| !columns.insert(name.clone())) {
            let what = format!("Duplicate identifiers in select clause: {twice}");
            return Err(Error::validation(what));
        }
        self.expect_word("FROM", "Expected FROM after SELECT list")?;
        let table = self.name()?;
        let index = if self.take(".") { Some(self.name()?) } else { None };
        self.refuse_alias()?;
        let condition = self.where_clause()?;
        let mut order = Vec::new();
        if self.take_word("ORDER") {
            self.expect_word("BY", "Expected BY after ORDER")?;
            loop {
                order.push(self.order()?);
                if !self.take(",") {
                    break;
                }
            }
        }
        Ok(Select { paths, table, index, condition, order })
    }

    fn refuse_alias(&self) -> Result<()> {
        if self.peek().is("AS") {
            return Err(Error::validation("Aliasing is not supported"));
        }
        Ok(())
    }

    fn order(&mut self) -> Result<Order> {
        let first = self.peek();
        let path = self.path()?;
        if path.levels() > 1 {
            return Err(Error::validation(format!(
                "Argument to ORDER BY must be of type VariableReference. Type: PATH at {}",
                self.location(first)
            )));
        }
        let descending = self.take_word("DESC");
        if !descending {
            self.take_word("ASC");
        }
        Ok(Order { attribute: path.root().to_string(), descending })
    }

    fn list<T>(&mut self, out: &mut Vec<T>, item: impl Fn(&mut Self) -> Result<T>) -> Result<()> {
        loop {
            out.push(item(self)?);
            if !self.take(",") {
                return Ok(());
            }
        }
    }

    /// Reads a document path.
    fn path(&mut self) -> Result<Path> {
        let root = Arc::from(self.name()?);
        let mut rest = Vec::new();
        loop {
            if self.take(".") {
                rest.push(Element::Name(Arc::from(self.name()?)));
            } else if self.take("[") {
                rest.push(Element::Index(self.index()?));
                self.expect("]", "Expected RIGHT_BRACKET")?;
            } else {
                return Ok(Path::new(root, rest));
            }
        }
    }

    fn index(&mut self) -> Result<u32> {
        let token = self.next();
        if token.kind != TokenKind::Number || !token.text.bytes().all(|byte| byte.is_ascii_digit())
        {
            return Err(self.unexpected_component(token));
        }
        let index = token.text.parse().ok().filter(|index| i32::try_from(*index).is_ok());
        index.ok_or_else(|| {
            Error::validation(format!(
                "List index is not within the allowable range; index: [{}] at {}",
                token.text,
                self.location(token)
            ))
        })
    }

    /// Reads the name of a table, index or attribute.
    fn name(&mut self) -> Result<String> {
        let token = self.next();
        match token.kind {
            TokenKind::Name => Ok(token.unquoted()),
            TokenKind::Word if KEYWORDS.iter().any(|keyword| token.is(keyword)) => {
                Err(malformed("Unexpected keyword"))
            }
            TokenKind::Word => Ok(token.text.to_owned()),
            _ => Err(malformed("Expected identifier for simple path")),
        }
    }

    fn peek(&self) -> Token<'a> {
        self.token(self.at)
    }

    fn peek_second(&self) -> Token<'a> {
        self.token(self.at + 1)
    }

    fn token(&self, at: usize) -> Token<'a> {
        self.tokens[at.min(self.tokens.len() - 1)]
    }

    fn next(&mut self) -> Token<'a> {
        let token = self.peek();
        self.at += 1;
        token
    }

    /// Takes the next token if it is this symbol.
    fn take(&mut self, symbol: &str) -> bool {
        let found = self.peek().is_symbol(symbol);
        self.at += usize::from(found);
        found
    }

    /// Takes the next token if it is this keyword.
    fn take_word(&mut self, keyword: &str) -> bool {
        let found = self.peek().is(keyword);
        self.at += usize::from(found);
        found
    }

    fn expect(&mut self, symbol: &str, why: &str) -> Result<()> {
        if self.take(symbol) { Ok(()) } else { Err(malformed(why)) }
    }

    fn expect_word(&mut self, keyword: &str, why: &str) -> Result<()> {
        if self.take_word(keyword) { Ok(()) } else { Err(malformed(why)) }
    }

    /// The position of a token in error texts: line, column and length.
    fn location(&self, token: Token<'_>) -> String {
        let before = self.text.get(..token.start).unwrap_or_default();
        let line = before.matches('\n').count() + 1;
        let column = before.rsplit('\n').next().unwrap_or_default().chars().count() + 1;
        format!("{line}:{column}:{}", token.text.chars().count())
    }

    fn unexpected_component(&self, token: Token<'_>) -> Error {
        Error::validation(format!("Unexpected path component at {}", self.location(token)))
    }
}

/// Returns the next nesting level of parentheses or calls.
fn deeper(level: usize) -> Result<usize> {
    crate::limits::deeper(level).map_err(|_| malformed("The statement is nested too deeply"))
}

impl Parser<'_> {
    /// Parses a path, a value or a function call. `level` is the current nesting depth, which
    /// limits recursion.
    fn operand(&mut self, level: usize) -> Result<Operand> {
        if self.peek().kind == TokenKind::Word && self.peek_second().is_symbol("(") {
            let token = self.peek();
            let name = self.name()?.to_ascii_lowercase();
            if !FUNCTIONS.contains(&name.as_str()) {
                let what = format!("Unrecognized function: {name} at {}", self.location(token));
                return Err(Error::validation(what));
            }
            self.next();
            let level = deeper(level)?;
            let mut operands = Vec::new();
            if !self.take(")") {
                self.list(&mut operands, |parser| parser.operand(level))?;
                self.expect(")", "Expected RIGHT_PAREN")?;
            }
            return Ok(Operand::Call(name, operands));
        }
        match self.value(TOP_LEVEL)? {
            Some(value) => Ok(Operand::Value(value)),
            None => self.path().map(Operand::Path),
        }
    }
}
