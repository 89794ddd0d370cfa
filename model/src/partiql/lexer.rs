//! Splits a PartiQL statement into tokens.

/// The kind of a token. Keywords are [`Word`](Self::Word)s.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TokenKind {
    /// A letter, `_` or `$`, then letters, digits, `_` and `$`.
    Word,
    /// An identifier in double quotes. The token includes the quotes.
    Name,
    /// A string literal in single quotes. The token includes the quotes.
    Text,
    /// A number without its sign.
    Number,
    /// An operator or punctuation of one or two characters, such as `,` or `<=`.
    Symbol,
    /// A character that PartiQL does not have, or the start of a quote or comment without an end.
    Invalid,
    /// The end of the statement.
    End,
}

/// A token and where it begins, in bytes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Token<'a> {
    pub(super) kind: TokenKind,
    pub(super) text: &'a str,
    pub(super) start: usize,
}

impl Token<'_> {
    /// Whether the token is the given keyword, ignoring case.
    pub(super) fn is(&self, keyword: &str) -> bool {
        self.kind == TokenKind::Word && self.text.eq_ignore_ascii_case(keyword)
    }

    /// Whether the token is one of these keywords or symbols, which spaces separate.
    pub(super) fn is_any(&self, list: &str) -> bool {
        matches!(self.kind, TokenKind::Word | TokenKind::Symbol)
            && list.split(' ').any(|it| self.text.eq_ignore_ascii_case(it))
    }

    /// The line and the column of the token in its statement, counted from 1.
    pub(super) fn position(&self, statement: &str) -> (usize, usize) {
        let before = statement.get(..self.start).unwrap_or_default();
        let column = before.rsplit('\n').next().unwrap_or_default().chars().count() + 1;
        (before.matches('\n').count() + 1, column)
    }

    pub(super) fn is_symbol(&self, symbol: &str) -> bool {
        self.kind == TokenKind::Symbol && self.text == symbol
    }

    /// Returns the token's text without the enclosing quotes. Each doubled quote inside becomes a
    /// single one.
    pub(super) fn unquoted(&self) -> String {
        let quote = if self.kind == TokenKind::Name { "\"" } else { "'" };
        let inner = self.text.get(1..self.text.len().saturating_sub(1)).unwrap_or_default();
        inner.replace(&quote.repeat(2), quote)
    }
}

/// Symbols of two characters.
const PAIRS: [&str; 7] = ["<<", ">>", "<=", ">=", "<>", "!=", "||"];
/// Symbols of one character.
const SYMBOLS: &str = "()[]{},.:;?*+-/%<>=@";

/// Reads a statement into tokens; the last is [`TokenKind::End`].
pub(super) fn tokens(text: &str) -> Vec<Token<'_>> {
    let mut tokens = Vec::new();
    let mut start = 0;
    while let Some(rest) = text.get(start..).filter(|rest| !rest.is_empty()) {
        let blank = rest.len() - rest.trim_start().len();
        if blank > 0 {
            start += blank;
        } else if rest.starts_with("--") {
            start += rest.find('\n').unwrap_or(rest.len());
        } else if let Some(comment) = rest.strip_prefix("/*")
            && let Some(end) = comment.find("*/")
        {
            start += end + 4;
        } else {
            let (kind, len) = first_token(rest);
            tokens.push(Token { kind, text: rest.get(..len).unwrap_or(rest), start });
            start += len;
        }
    }
    tokens.push(Token { kind: TokenKind::End, text: "", start: text.len() });
    tokens
}

/// The kind and the length in bytes of the token that a text begins with.
fn first_token(text: &str) -> (TokenKind, usize) {
    let first = text.chars().next().unwrap_or_default();
    let second = text[first.len_utf8()..].chars().next().unwrap_or_default();
    let in_word = |c: char| c.is_alphanumeric() || matches!(c, '_' | '$');
    match first {
        '"' | '\'' | '`' => match quoted(text, first) {
            Some(len) if first == '"' => (TokenKind::Name, len),
            // A literal of Ion, which no rule of the parser accepts.
            Some(len) if first == '`' => (TokenKind::Symbol, len),
            Some(len) => (TokenKind::Text, len),
            None => (TokenKind::Invalid, 1),
        },
        '/' if second == '*' => (TokenKind::Invalid, 2),
        _ if first.is_ascii_digit() || (first == '.' && second.is_ascii_digit()) => {
            (TokenKind::Number, number(text))
        }
        _ if in_word(first) => (TokenKind::Word, text.find(|c| !in_word(c)).unwrap_or(text.len())),
        _ if PAIRS.iter().any(|pair| text.starts_with(pair)) => (TokenKind::Symbol, 2),
        _ if SYMBOLS.contains(first) => (TokenKind::Symbol, 1),
        _ => (TokenKind::Invalid, first.len_utf8()),
    }
}

/// Returns the length of the quoted token at the start of `text`, including the quotes. `None` if
/// the closing quote is missing.
fn quoted(text: &str, quote: char) -> Option<usize> {
    let mut at = 1;
    loop {
        at += text.get(at..)?.find(quote)? + 1;
        if !text.get(at..)?.starts_with(quote) {
            return Some(at);
        }
        at += 1;
    }
}

/// The length of a number: digits, a fraction, an exponent.
fn number(text: &str) -> usize {
    let bytes = text.as_bytes();
    let digits_from =
        |at: usize| at + bytes.iter().skip(at).take_while(|byte| byte.is_ascii_digit()).count();
    let mut end = digits_from(0);
    if bytes.get(end) == Some(&b'.') {
        end = digits_from(end + 1);
    }
    if matches!(bytes.get(end), Some(b'e' | b'E')) {
        let sign = usize::from(matches!(bytes.get(end + 1), Some(b'+' | b'-')));
        let digits = end + 1 + sign;
        if digits_from(digits) > digits {
            end = digits_from(digits);
        }
    }
    end
}
