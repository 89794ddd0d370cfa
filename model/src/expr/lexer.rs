//! Tokens, a cursor over them, and the texts of all syntax errors.

use super::ExpressionKind;
use super::condition::Comparator;
use crate::error::{Error, Result};
use crate::limits::EXPRESSION_BYTES_MAX;

const SYNTAX_ERROR: &str = "Syntax error";

/// Whether an expression has a syntax error at or next to a single quote. This reads the text,
/// because the cause of an error does not travel from a node to its client.
#[doc(hidden)]
#[must_use]
pub fn is_syntax_error_at_literal(error: &Error) -> bool {
    let text = error.message();
    text.contains(&format!("Expression: {SYNTAX_ERROR}")) && text.contains('\'')
}

/// The kind of a token. Keywords are [`Word`](Self::Word)s, because they depend on the kind of
/// expression.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TokenKind {
    /// A letter, followed by letters, digits and underscores.
    Word,
    /// `#` followed by a name.
    NameRef,
    /// `:` followed by a name.
    ValueRef,
    /// Digits without leading zeros.
    Integer,
    Compare(Comparator),
    Open,
    Close,
    OpenBracket,
    CloseBracket,
    Comma,
    Dot,
    Plus,
    Minus,
    /// An invalid character, which is always a syntax error.
    Unknown,
    /// The end of the text.
    End,
}

/// A token and its position.
#[derive(Clone, Copy, Debug)]
pub(super) struct Token<'a> {
    pub(super) kind: TokenKind,
    pub(super) text: &'a str,
    /// The byte offset at which the token starts in the expression.
    start: usize,
}

impl Token<'_> {
    /// Whether the token is the given keyword, ignoring case.
    pub(super) fn is(&self, keyword: &str) -> bool {
        self.kind == TokenKind::Word && self.text.eq_ignore_ascii_case(keyword)
    }

    fn end(&self) -> usize {
        self.start + self.text.len()
    }
}

/// The tokens of a text, and the current position.
#[derive(Debug)]
pub(super) struct Cursor<'a> {
    kind: ExpressionKind,
    text: &'a str,
    /// Never empty: the last token is [`TokenKind::End`].
    tokens: Vec<Token<'a>>,
    at: usize,
}

impl<'a> Cursor<'a> {
    /// Splits a text into tokens. Refuses a text that is empty or too long, or only has blanks.
    pub(super) fn new(kind: ExpressionKind, text: &'a str) -> Result<Self> {
        if text.len() > EXPRESSION_BYTES_MAX {
            let size = match kind {
                ExpressionKind::Condition | ExpressionKind::Filter => {
                    format!(" expression size: {}", text.len())
                }
                _ => String::new(),
            };
            return Err(kind.invalid(format_args!(
                "Expression size has exceeded the maximum allowed size;{size}"
            )));
        }
        if text.is_empty() {
            return Err(kind.invalid("The expression can not be empty;"));
        }
        let cursor = Self { kind, text, tokens: tokens(text), at: 0 };
        if cursor.tokens.len() == 1 { Err(cursor.syntax_error()) } else { Ok(cursor) }
    }

    /// Returns the next token without consuming it.
    pub(super) fn peek(&self) -> Token<'a> {
        self.token(self.at)
    }

    /// Returns the token after the next one without consuming it.
    pub(super) fn peek_second(&self) -> Token<'a> {
        self.token(self.at + 1)
    }

    /// Consumes the next token.
    pub(super) fn next(&mut self) -> Token<'a> {
        let token = self.peek();
        if token.kind != TokenKind::End {
            self.at += 1;
        }
        token
    }

    /// Consumes the next token if it is of this kind.
    pub(super) fn take(&mut self, kind: TokenKind) -> bool {
        let found = self.peek().kind == kind;
        if found {
            self.at += 1;
        }
        found
    }

    /// Consumes the next token if it is this keyword.
    pub(super) fn take_keyword(&mut self, keyword: &str) -> bool {
        let found = self.peek().is(keyword);
        if found {
            self.at += 1;
        }
        found
    }

    /// Consumes the next token, which must be of this kind.
    pub(super) fn expect(&mut self, kind: TokenKind) -> Result<Token<'a>> {
        if self.peek().kind == kind { Ok(self.next()) } else { Err(self.syntax_error()) }
    }

    /// Creates the error for an unexpected next token. The message quotes the token and its
    /// neighbours. At the start or end of the expression, the quote includes the whitespace there.
    pub(super) fn syntax_error(&self) -> Error {
        let token = self.peek();
        let start = self.at.checked_sub(1).map_or(0, |at| self.token(at).start);
        let after = self.token(self.at + 1);
        let last = if after.kind == TokenKind::End { token } else { after };
        let near = self.text.get(start..last.end()).unwrap_or_default();
        let shown = if token.kind == TokenKind::End { "<EOF>" } else { token.text };
        self.kind.invalid(format_args!("{SYNTAX_ERROR}; token: \"{shown}\", near: \"{near}\""))
    }

    fn token(&self, at: usize) -> Token<'a> {
        let end = Token { kind: TokenKind::End, text: "", start: self.text.len() };
        self.tokens.get(at).copied().unwrap_or(end)
    }
}

fn tokens(text: &str) -> Vec<Token<'_>> {
    let mut tokens = Vec::new();
    let mut start = 0;
    while let Some(rest) = text.get(start..).filter(|rest| !rest.is_empty()) {
        let blank = rest.len() - rest.trim_start_matches([' ', '\t', '\r', '\n']).len();
        if blank > 0 {
            start += blank;
            continue;
        }
        let (kind, len) = first_token(rest);
        let token = rest.get(..len).unwrap_or(rest);
        tokens.push(Token { kind, text: token, start });
        start += token.len();
    }
    tokens.push(Token { kind: TokenKind::End, text: "", start: text.len() });
    tokens
}

/// Returns the kind and the length in bytes of the first token. The text must not start with
/// blanks.
fn first_token(text: &str) -> (TokenKind, usize) {
    use TokenKind::*;
    let bytes = text.as_bytes();
    let name_from =
        |at: usize| at + bytes.iter().skip(at).take_while(|byte| is_name_byte(**byte)).count();
    match (bytes.first().copied().unwrap_or_default(), bytes.get(1).copied()) {
        (b'#', Some(next)) if is_name_byte(next) => (NameRef, name_from(1)),
        (b':', Some(next)) if is_name_byte(next) => (ValueRef, name_from(1)),
        (b'<', Some(b'>')) => (Compare(Comparator::NotEqual), 2),
        (b'<', Some(b'=')) => (Compare(Comparator::LessOrEqual), 2),
        (b'>', Some(b'=')) => (Compare(Comparator::GreaterOrEqual), 2),
        (b'<', _) => (Compare(Comparator::Less), 1),
        (b'>', _) => (Compare(Comparator::Greater), 1),
        (b'=', _) => (Compare(Comparator::Equal), 1),
        (b'(', _) => (Open, 1),
        (b')', _) => (Close, 1),
        (b'[', _) => (OpenBracket, 1),
        (b']', _) => (CloseBracket, 1),
        (b',', _) => (Comma, 1),
        (b'.', _) => (Dot, 1),
        (b'+', _) => (Plus, 1),
        (b'-', _) => (Minus, 1),
        (b'0', _) => (Integer, 1),
        (b'1'..=b'9', _) => {
            (Integer, bytes.iter().take_while(|byte| byte.is_ascii_digit()).count())
        }
        (first, _) if first.is_ascii_alphabetic() => (Word, name_from(0)),
        _ => (Unknown, text.chars().next().map_or(1, char::len_utf8)),
    }
}

/// Whether a byte is allowed in a name after its first letter, and in a placeholder after `#` or
/// `:`.
pub(super) fn is_name_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_'
}
