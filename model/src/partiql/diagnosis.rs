//! The position of a syntax error and its remedy, for people. The API's errors keep DynamoDB's
//! texts, which have neither.

use std::fmt;

use super::lexer::{Token, TokenKind};
use super::parser::{FUNCTIONS, KEYWORDS, find_error};

/// An excerpt has at most this many characters before the error, and as many from it on.
const CONTEXT_CHARS: usize = 48;

/// Remedies by the first word of a statement that PartiQL does not have.
const STATEMENTS: [(&str, &str); 8] = [
    ("SHOW LIST", "`stator table list` lists the tables, as does \\d in the shell."),
    ("DESCRIBE DESC", "`stator table describe` describes a table, as does \\d TABLE in the shell."),
    (
        "CREATE",
        "Use `stator table create` for a table, and `stator table update --add-index` for an index.",
    ),
    ("ALTER", "Use `stator table update`. A new attribute needs no change of the table."),
    ("DROP TRUNCATE", "`stator table delete` deletes a table with its items."),
    (
        "UPSERT REPLACE MERGE",
        "Use INSERT for a new item, or UPDATE. `stator item put` does either.",
    ),
    (
        "BEGIN START COMMIT END ROLLBACK ABORT",
        "In `stator sql`, a transaction starts with BEGIN; and ends with COMMIT; or ROLLBACK;",
    ),
    ("SAVEPOINT RELEASE", "Transactions have no savepoints."),
];

/// Remedies by the token at the error.
const TOKENS: [(&str, &str); 8] = [
    (
        "LIMIT OFFSET",
        "PartiQL has no LIMIT or OFFSET. `stator query` and `stator scan` have --limit.",
    ),
    ("GROUP HAVING", NO_AGGREGATES),
    ("JOIN INNER LEFT RIGHT CROSS UNION", "A statement reads one table: run one for each."),
    ("LIKE ILIKE", "Use begins_with(name, 'text') or contains(name, 'text')."),
    ("AS", "Remove the alias."),
    ("VALUES", ITEM),
    ("?", "Write the value in place of the question mark."),
    ("||", "Join conditions with AND and OR."),
];

const NO_AGGREGATES: &str = "PartiQL has no aggregates. `stator scan TABLE --count` counts items.";
const ITEM: &str = "Write one item, with names and strings in single quotes: INSERT INTO music VALUE {'artist': 'Acme', 'year': 1994}";

/// Where a statement is wrong, and how to correct it. `Display` writes all of it on several lines.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Diagnosis {
    /// The line of the error, counted from 1.
    pub line: usize,
    /// The column of the error in characters, counted from 1.
    pub column: usize,
    /// Two lines for a font of fixed width: the text around the error, and a mark below the error.
    pub excerpt: String,
    /// What to do, if that is known.
    pub remedy: Option<String>,
    /// The keyword that the statement's first word resembles, if that word is misspelt.
    pub first_keyword: Option<&'static str>,
}

impl Diagnosis {
    /// Examines a statement without parameters. `None` if it parses, or is too long.
    #[must_use]
    pub fn of(text: &str) -> Option<Self> {
        let (tokens, at) = find_error(text)?;
        let (at, remedy) = remedy(text, &tokens, at).map_or((at, None), |it| (it.0, Some(it.1)));
        let mut token = tokens[at];
        if let (TokenKind::End, Some(last)) = (token.kind, tokens[..at].last()) {
            token.start = last.start + last.text.len();
        }
        let (line, column) = token.position(text);
        let skipped = (column - 1).saturating_sub(CONTEXT_CHARS);
        let indent = column - 1 - skipped;
        let shown = text.lines().nth(line - 1).unwrap_or_default().chars().skip(skipped);
        // A terminal would obey control characters.
        let shown = shown.map(|it| if it.is_control() { ' ' } else { it });
        let shown: String = shown.take(indent + CONTEXT_CHARS).collect();
        let mark = "^".repeat(token.text.chars().count().clamp(1, CONTEXT_CHARS));
        Some(Self {
            line,
            column,
            excerpt: format!("  {shown}\n  {:indent$}{mark}", ""),
            remedy,
            first_keyword: similar_word(tokens[0]),
        })
    }
}

impl fmt::Display for Diagnosis {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "At line {}, column {}:\n{}", self.line, self.column, self.excerpt)?;
        self.remedy.iter().try_for_each(|remedy| write!(f, "\n{remedy}"))
    }
}

/// Finds the remedy for an error at the token `at`, and the token to which it applies.
fn remedy(text: &str, tokens: &[Token<'_>], at: usize) -> Option<(usize, String)> {
    let earlier = at.saturating_sub(1);
    let (token, before) = (tokens[at], tokens[earlier]);
    let listed = |list: &[(&str, &str)], at: usize| {
        let (_, remedy) = list.iter().find(|(words, _)| tokens[at].is_any(words))?;
        Some((at, (*remedy).to_owned()))
    };
    let misspelt = |at: usize| Some((at, format!("Did you mean {}?", similar_word(tokens[at])?)));
    let here = |remedy: &str| Some((at, remedy.to_owned()));
    let is_call = token.kind == TokenKind::Word && tokens[at + 1].is_symbol("(");
    // The parser takes a misspelt keyword after a name for an alias, and fails one token later.
    let found = (listed(&STATEMENTS, 0).or_else(|| listed(&TOKENS, at)))
        .or_else(|| unquoted_name(text, tokens, at))
        .or_else(|| misspelt(at))
        .or_else(|| misspelt(earlier).filter(|_| token.kind != TokenKind::Invalid));
    found.or_else(|| match token.kind {
        TokenKind::Invalid | TokenKind::Symbol
            if token.text.starts_with(['`', '‘', '’', '“', '”']) =>
        {
            here("Use straight quotes: 'single' ones for strings, \"double\" ones for names.")
        }
        TokenKind::Invalid => here(match token.text {
            "'" | "\"" => "Close this quote. A quote inside a string is doubled, as in 'it''s'.",
            "/*" => "Close this comment with */.",
            "#" => "A comment starts with --. A name with # needs double quotes.",
            "&" | "|" | "!" => "Write conditions with AND, OR and NOT.",
            _ => "Remove this character, or put it in quotes.",
        }),
        _ if at == 0 => here("A statement starts with SELECT, INSERT, UPDATE or DELETE."),
        TokenKind::End => here("The statement is incomplete."),
        _ if before.is_symbol(";") => here("Run one statement at a time."),
        _ if is_call && token.is_any("COUNT SUM AVG MIN MAX") => here(NO_AGGREGATES),
        _ if is_call => {
            here(&format!("WHERE and SET have these functions: {}.", FUNCTIONS.join(", ")))
        }
        _ if tokens[1].is_any("DISTINCT TOP") => {
            Some((1, "PartiQL has no DISTINCT or TOP.".to_owned()))
        }
        _ if token.is_symbol("=") && before.is_symbol("=") => here("Compare with a single =."),
        _ if token.is_any("SELECT INSERT UPDATE DELETE COMMIT ROLLBACK") => {
            here("End the statement before this one with a semicolon.")
        }
        _ if tokens[0].is("INSERT") && token.kind != TokenKind::Number => here(ITEM),
        _ if KEYWORDS.iter().any(|keyword| token.is(keyword)) => {
            here(&format!("If {0} is a name here, write \"{0}\".", token.text))
        }
        _ => None,
    })
}

/// Recognizes a name such as `music-copy` or `2024_logs`, which is several tokens without quotes.
fn unquoted_name(text: &str, tokens: &[Token<'_>], at: usize) -> Option<(usize, String)> {
    let in_name = |it: char| it.is_alphanumeric() || "_-".contains(it);
    let (before, rest) = text.split_at_checked(tokens[at].start)?;
    let start = before.trim_end_matches(in_name).len();
    let name = text[start..].split(|it| !in_name(it)).next()?;
    let needs_quotes = name.contains('-') || name.starts_with(|it: char| it.is_ascii_digit());
    let is_name = name.contains(char::is_alphabetic) && name.parse::<f64>().is_err();
    (rest.starts_with(in_name) && needs_quotes && is_name).then(|| {
        let remedy = format!("Write \"{name}\" for a name, or '{name}' for a string.");
        (tokens.partition_point(|it| it.start < start), remedy)
    })
}

/// Finds the keyword or function from which a word differs by one letter, or by two swapped ones.
fn similar_word(token: Token<'_>) -> Option<&'static str> {
    let others = ["VALUE", "REMOVE", "MISSING", "BEGIN", "START", "COMMIT", "ROLLBACK"];
    let mut known = KEYWORDS.into_iter().chain(others).chain(FUNCTIONS);
    if token.kind != TokenKind::Word || known.clone().any(|word| token.is(word)) {
        return None;
    }
    let typed = token.text.to_ascii_uppercase();
    known.find(|word| {
        let word = word.to_ascii_uppercase();
        let same = typed.bytes().zip(word.bytes()).take_while(|(a, b)| a == b).count();
        let (a, b) = (&typed.as_bytes()[same..], &word.as_bytes()[same..]);
        let is_swap = matches!((a, b), ([p, q, a @ ..], [r, s, b @ ..]) if (p, q, a) == (s, r, b));
        let is_edit = [(1, 0), (0, 1), (1, 1)].into_iter().any(|(i, j)| a.get(i..) == b.get(j..));
        word.len() > 2 && (is_swap || is_edit)
    })
}
