//! Splits a text at the semicolons that are outside quotes and comments.

/// A statement, and where it is in its script.
#[derive(Debug)]
pub(super) struct ScriptStatement<'a> {
    /// The statement without its comments and its semicolon.
    pub(super) text: String,
    /// The statement as it is written, from its first word on.
    pub(super) source: &'a str,
    /// Where `source` starts. Both are counted from 1.
    pub(super) line: usize,
    pub(super) column: usize,
    pub(super) has_semicolon: bool,
}

/// Iterates over the statements of a text. A comment without an end counts as one.
#[derive(Clone)]
pub(super) struct Script<'a> {
    rest: &'a str,
    line: usize,
    column: usize,
}

impl<'a> Script<'a> {
    pub(super) const fn new(text: &'a str) -> Self {
        Self { rest: text, line: 1, column: 1 }
    }

    /// Whether the text ends inside a comment, or inside a statement that has no semicolon yet.
    pub(super) fn is_open(&self) -> bool {
        self.clone().any(|statement| !statement.has_semicolon)
    }

    /// Takes a character, a quoted text, or a comment, which it returns as a space.
    fn token(&mut self) -> Option<&'a str> {
        let text = self.rest;
        let until =
            |start: usize, end: &str| text[start..].find(end).map(|at| start + at + end.len());
        let (length, is_comment) = match text.chars().next()? {
            // A doubled quote inside a string ends it and begins the next one, which is the same.
            '\'' | '"' | '`' => (until(1, &text[..1]), false),
            '-' if text.starts_with("--") => (text.find(['\n', '\r']), true),
            '/' if text.starts_with("/*") => {
                until(2, "*/").map_or((None, false), |end| (Some(end), true))
            }
            first => (Some(first.len_utf8()), false),
        };
        let token;
        (token, self.rest) = text.split_at(length.unwrap_or(text.len()));
        for letter in token.chars() {
            self.line += usize::from(letter == '\n');
            self.column = if letter == '\n' { 1 } else { self.column + 1 };
        }
        Some(if is_comment { " " } else { token })
    }
}

impl<'a> Iterator for Script<'a> {
    type Item = ScriptStatement<'a>;

    fn next(&mut self) -> Option<Self::Item> {
        let (Self { rest, line, column }, mut text) = loop {
            let (start, token) = (self.clone(), self.token()?);
            if !matches!(token.trim(), "" | ";") {
                break (start, token.to_owned());
            }
        };
        let has_semicolon = loop {
            match self.token() {
                Some(token) if token != ";" => text.push_str(token),
                end => break end.is_some(),
            }
        };
        text.truncate(text.trim_end().len());
        let source = &rest[..rest.len() - self.rest.len() - usize::from(has_semicolon)];
        Some(ScriptStatement { text, source, line, column, has_semicolon })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn split(text: &str) -> Vec<String> {
        Script::new(text).map(|statement| statement.text).collect()
    }

    #[test]
    fn only_plain_semicolons_end_a_statement() {
        for (text, statements, is_open) in [
            ("a; b;;", &["a", "b"][..], false),
            ("a 'it''s; -- é' \";\"; b", &["a 'it''s; -- é' \";\"", "b"], true),
            ("a -- b; it's\n c; -- d", &["a  \n c"], false),
            ("-- a\rb;\r", &["b"], false),
            ("a/* ; */b; /* c", &["a b", "/* c"], true),
            ("a ';", &["a ';"], true),
            (" ", &[], false),
        ] {
            assert_eq!(split(text), statements, "{text}");
            assert_eq!(Script::new(text).is_open(), is_open, "{text}");
        }
    }

    /// All texts of up to five characters that matter.
    #[test]
    fn a_complete_statement_is_split_off_whatever_follows() {
        const LETTERS: [char; 8] = [';', '\'', '"', '-', '/', '*', '\n', 'é'];
        for number in 0..8_usize.pow(5) {
            let text: String = (0..5).map(|at| LETTERS[number >> (3 * at) & 7]).collect();
            assert_eq!(
                split(&format!("a';';{text}")),
                [vec!["a';'".to_owned()], split(&text)].concat()
            );
            for ScriptStatement { source, line, column, .. } in Script::new(&text) {
                let from_line = text.split_inclusive('\n').skip(line - 1).flat_map(str::chars);
                assert!(
                    String::from_iter(from_line.skip(column - 1)).starts_with(source),
                    "{text}"
                );
            }
        }
    }
}
