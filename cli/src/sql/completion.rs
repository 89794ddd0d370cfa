//! Completes keywords, tables and attributes.

use std::collections::BTreeSet;
use std::time::Duration;

use rustyline::completion::Completer;
use rustyline::highlight::Highlighter;
use rustyline::hint::Hinter;
use rustyline::validate::Validator;
use rustyline::{Context, Helper};
use tokio::runtime::Handle;

use crate::endpoints::Connection;
use crate::{keys, table};

const KEYWORDS: &str = "AND BEGIN BETWEEN BY COMMIT DELETE DESC EXISTS FROM IN INSERT INTO IS MISSING NOT OR \
                        ORDER REMOVE RETURNING ROLLBACK SELECT SET UPDATE VALUE WHERE";
const FUNCTIONS: [&str; 5] =
    ["attribute_type(", "begins_with(", "contains(", "list_append(", "size("];
/// The name of a table follows these words.
const BEFORE_TABLES: [&str; 4] = ["FROM", "INTO", "UPDATE", "\\D"];
/// Tables have no list of attributes, so the names come from so many items.
const SAMPLED_ITEMS: u32 = 25;
/// The terminal waits at most this long for names.
const TIMEOUT: Duration = Duration::from_secs(2);

pub(super) struct Completion<'a> {
    pub(super) connection: &'a Connection,
    /// The lines of the statement before the one that is being edited.
    pub(super) earlier_lines: String,
}

impl Completion<'_> {
    /// The names that may follow `before` in `line`.
    async fn names(&self, line: &str, before: &str) -> BTreeSet<String> {
        if before.split_whitespace().next_back().is_some_and(is_before_table) {
            return table::names(self.connection).await.unwrap_or_default().into_iter().collect();
        }
        let Some(table) = table_in(line) else { return BTreeSet::new() };
        let page =
            self.connection.client.scan().table_name(table).limit(SAMPLED_ITEMS).send().await;
        let items = page.map(|page| page.items).unwrap_or_default();
        items
            .into_iter()
            .flat_map(|item| item.into_keys())
            .chain(keys::names(self.connection, table).await)
            .collect()
    }
}

fn is_before_table(word: &str) -> bool {
    BEFORE_TABLES.iter().any(|keyword| word.eq_ignore_ascii_case(keyword))
}

/// The table that a statement names, without its index.
fn table_in(line: &str) -> Option<&str> {
    let word = line.split_whitespace().skip_while(|word| !is_before_table(word)).nth(1)?;
    match word.strip_prefix('"') {
        Some(quoted) => quoted.split('"').next(),
        None => word.split(['.', ';']).next(),
    }
}

/// A name as a statement writes it.
fn quoted(name: &str, has_quote: bool) -> String {
    let is_plain = name.starts_with(|it: char| it.is_ascii_alphabetic())
        && name.chars().all(|it| it.is_ascii_alphanumeric() || it == '_')
        && !KEYWORDS.split(' ').any(|keyword| name.eq_ignore_ascii_case(keyword));
    if is_plain && !has_quote {
        name.to_owned()
    } else {
        format!("\"{}\"", name.replace('"', "\"\""))
    }
}

impl Completer for Completion<'_> {
    type Candidate = String;

    fn complete(
        &self,
        line: &str,
        at: usize,
        _: &Context<'_>,
    ) -> rustyline::Result<(usize, Vec<String>)> {
        let before =
            line[..at].trim_end_matches(|it: char| it.is_alphanumeric() || "_-\"".contains(it));
        let word = &line[before.len()..at];
        let start = before.len();
        let [line, before] = &[line, before].map(|it| format!("{}{it}", self.earlier_lines));
        let names = async { tokio::time::timeout(TIMEOUT, self.names(line, before)).await };
        let names = Handle::current().block_on(names).unwrap_or_default();
        // A terminal would obey the control characters in a name.
        let names = names
            .iter()
            .filter(|it| it.starts_with(word.trim_matches('"')) && !it.contains(char::is_control));
        let mut found: Vec<_> = names.map(|name| quoted(name, word.starts_with('"'))).collect();
        if !word.is_empty() && !before.split_whitespace().next_back().is_some_and(is_before_table) {
            let keywords = KEYWORDS
                .split(' ')
                .filter(|it| found.is_empty() && it.starts_with(&word.to_uppercase()));
            let words: Vec<_> =
                keywords.chain(FUNCTIONS.into_iter().filter(|it| it.starts_with(word))).collect();
            found.extend(words.into_iter().map(str::to_owned));
        }
        Ok((start, found))
    }
}

impl Validator for Completion<'_> {}

impl Hinter for Completion<'_> {
    type Hint = String;
}

impl Highlighter for Completion<'_> {}

impl Helper for Completion<'_> {}
