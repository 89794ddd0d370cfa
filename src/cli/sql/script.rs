//! Splits a text at the semicolons that are outside quotes and comments.

/// The statements of a text, without their comments.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Script {
    pub(super) statements: Vec<String>,
    /// Whether the text ends inside a comment, or inside a statement that has no semicolon yet.
    pub(super) is_open: bool,
}

impl Script {
    pub(super) fn split(mut text: &str) -> Self {
        let (mut script, mut current) = (Self::default(), String::new());
        while let Some(first) = text.chars().next() {
            // A doubled quote inside a string ends it and begins the next one, which is the same.
            let (start, end) = match first {
                '\'' | '"' | '`' => (1, &text[..1]),
                '-' if text.starts_with("--") => (2, "\n"),
                '/' if text.starts_with("/*") => (2, "*/"),
                _ => (first.len_utf8(), ""),
            };
            let length = text[start..].find(end).map(|at| start + at + end.len());
            let (token, rest) = text.split_at(length.unwrap_or(text.len()));
            match (first, end) {
                (';', _) => script.push(&std::mem::take(&mut current)),
                (_, "\n") => current.push('\n'),
                (_, "*/") if length.is_some() => current.push(' '),
                _ => current.push_str(token),
            }
            text = rest;
        }
        script.is_open = !current.trim().is_empty();
        script.push(&current);
        script
    }

    fn push(&mut self, statement: &str) {
        self.statements.extend(Some(statement.trim().to_owned()).filter(|it| !it.is_empty()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_plain_semicolons_end_a_statement() {
        for (text, statements, is_open) in [
            ("a; b;;", &["a", "b"][..], false),
            ("a 'it''s; -- é' \";\"; b", &["a 'it''s; -- é' \";\"", "b"], true),
            ("a -- b; it's\n c; -- d", &["a \n c"], false),
            ("a/* ; */b; /* c", &["a b", "/* c"], true),
            ("a ';", &["a ';"], true),
            (" ", &[], false),
        ] {
            let statements = statements.iter().map(|it| (*it).to_owned()).collect();
            assert_eq!(Script::split(text), Script { statements, is_open }, "{text}");
        }
    }

    /// All texts of up to five characters that matter.
    #[test]
    fn a_complete_statement_is_split_off_whatever_follows() {
        const LETTERS: [char; 8] = [';', '\'', '"', '-', '/', '*', '\n', 'é'];
        for number in 0..8_usize.pow(5) {
            let text: String = (0..5).map(|at| LETTERS[number >> (3 * at) & 7]).collect();
            let (alone, behind) = (Script::split(&text), Script::split(&format!("a';';{text}")));
            assert_eq!(behind.statements, [&["a';'".to_owned()], &alone.statements[..]].concat());
        }
    }
}
