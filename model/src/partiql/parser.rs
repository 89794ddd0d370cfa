//! Parses tokens to the syntax tree of a statement.
//!
//! - `conditions`: `WHERE`. `values`: literals and parameters. `writes`: statements that write.
//! - `booleans`: conditions that are compared like values. `refusals`: DynamoDB's texts of errors.
//!
//! After an error, the parser's next token is the one that caused it.

mod booleans;
mod conditions;
mod refusals;
mod values;
mod writes;

use std::collections::BTreeSet;
use std::sync::Arc;

use self::refusals::{AFTER_EXPRESSION, malformed};
use super::ast::{Operand, Order, Select, Statement};
use super::lexer::{Token, TokenKind, tokens};
use super::selection::column;
use crate::error::{Error, Result};
use crate::expr::path::{Element, Path};
use crate::limits::{STATEMENT_CHARS_MAX, TOP_LEVEL};
use crate::value::AttributeValue;

/// Words that cannot be a name unless they are in quotes.
pub(super) const KEYWORDS: [&str; 17] = [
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
pub(super) const FUNCTIONS: [&str; 10] = [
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
    /// The path inside the literal that is being read, such as `.a[0]`.
    literal_path: String,
    /// The first error that DynamoDB reports only if the syntax is valid, with its token's index.
    deferred: Option<(Error, usize)>,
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
    Parser::new(text, parameters).whole()
}

/// Returns the tokens of a statement that does not parse, and the index of the first wrong one.
pub(super) fn find_error(text: &str) -> Option<(Vec<Token<'_>>, usize)> {
    if text.chars().nth(STATEMENT_CHARS_MAX).is_some() {
        return None;
    }
    let mut parser = Parser::new(text, &[]);
    parser.whole().err()?;
    let at = parser.at.min(parser.tokens.len() - 1);
    Some((parser.tokens, at))
}

impl<'a> Parser<'a> {
    fn new(text: &'a str, parameters: &'a [AttributeValue]) -> Self {
        let (tokens, literal_path) = (tokens(text), String::new());
        Self { text, tokens, at: 0, parameters, parameters_used: 0, literal_path, deferred: None }
    }

    fn whole(&mut self) -> Result<Parsed> {
        if let Some(at) = self.tokens.iter().position(|token| token.kind == TokenKind::Invalid) {
            self.at = at;
            return Err(malformed(""));
        }
        let statement = if self.peek().is("EXISTS") && self.peek_second().is_symbol("(") {
            Parsed::Exists(self.exists()?)
        } else {
            Parsed::Plain(self.statement()?)
        };
        self.finish()?;
        if let Some((error, at)) = self.deferred.take() {
            self.at = at;
            return Err(error);
        }
        // Too few parameters are an error, but extra parameters are ignored.
        if self.parameters_used > self.parameters.len() {
            self.at = self.tokens.iter().rposition(|it| it.is_symbol("?")).unwrap_or_default();
            return Err(Error::validation(
                "Number of parameters in request and statement don't match.",
            ));
        }
        Ok(statement)
    }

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
        } else {
            self.at = 0;
            Err(self.unknown_statement())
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
                Err(self.error_at(token, format_args!("Unsupported clause: {clause}")))
            }
            _ => Err(malformed(AFTER_EXPRESSION)),
        }
    }

    fn select(&mut self) -> Result<Select> {
        let mut paths = Vec::new();
        if !self.take("*") {
            loop {
                let first = self.peek();
                paths.push(self.term(Self::path)?);
                if self.peek().is_symbol("(") {
                    return Err(self.unexpected_component(first));
                }
                self.refuse_alias()?;
                if !self.take(",") {
                    break;
                }
            }
        } else if self.peek().is("AS") {
            self.refuse_alias()?;
        }
        let mut columns = BTreeSet::new();
        if let Some(twice) = paths.iter().map(column).find(|name| !columns.insert(name.clone())) {
            let what = format!("Duplicate identifiers in select clause: {twice}");
            return Err(Error::validation(what));
        }
        self.expect_word("FROM", "Expected FROM after SELECT list")?;
        let table = self.term(Self::name)?;
        let index = if self.take(".") { Some(self.name_after_dot()?) } else { None };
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

    fn order(&mut self) -> Result<Order> {
        let first = self.peek();
        let path = self.term(Self::path)?;
        if path.levels() > 1 {
            let what = "Argument to ORDER BY must be of type VariableReference. Type: PATH";
            return Err(self.error_at(first, what));
        }
        let descending = self.take_word("DESC");
        if !descending {
            self.take_word("ASC");
        }
        Ok(Order { attribute: path.root().to_string(), descending })
    }

    fn list<T>(
        &mut self,
        out: &mut Vec<T>,
        mut item: impl FnMut(&mut Self) -> Result<T>,
    ) -> Result<()> {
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
                rest.push(Element::Name(Arc::from(self.name_after_dot()?)));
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
            let what = "List index is not within the allowable range";
            self.error_at(token, format_args!("{what}; index: [{}]", token.text))
        })
    }

    /// Reads the name of a table, index or attribute.
    fn name(&mut self) -> Result<String> {
        match self.peek().kind {
            TokenKind::Name => Ok(self.next().unquoted()),
            TokenKind::Word if self.is_at_name() => Ok(self.next().text.to_owned()),
            TokenKind::Word => Err(malformed("Unexpected keyword")),
            _ => Err(malformed("Expected identifier for simple path")),
        }
    }

    fn name_after_dot(&mut self) -> Result<String> {
        self.name().map_err(|_| malformed("Invalid path dot component"))
    }

    fn is_at_name(&self) -> bool {
        let token = self.peek();
        matches!(token.kind, TokenKind::Name | TokenKind::Word)
            && !KEYWORDS.iter().any(|keyword| token.is(keyword))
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
            let name = self.term(Self::name)?.to_ascii_lowercase();
            if !FUNCTIONS.contains(&name.as_str()) {
                return Err(self.error_at(token, format_args!("Unrecognized function: {name}")));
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
            None => self.term(Self::path).map(Operand::Path),
        }
    }
}
