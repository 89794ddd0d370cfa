//! JSON in arguments and files. Errors name the likely cause.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use serde_json::Value;
use stator_files::item;
use stator_proto::json;
use stator_server::text;

use super::output::Failure;

/// The maximum size of JSON read from a file or standard input. It leaves ample space for the
/// largest item.
const BYTES_MAX: u64 = 32 << 20;

/// The flag whose value is a whole item.
const ITEM: &str = "--item";

/// Reads an argument: JSON itself, `@file`, or `-` for standard input.
///
/// # Errors
/// If the input is unreadable, too long or not JSON. The message starts with `flag`.
pub(super) fn read(flag: &str, argument: &str) -> Result<Value, Failure> {
    parse(flag, argument, &read_text(flag, argument)?)
}

/// Reads the text of an argument.
pub(super) fn read_text(flag: &str, argument: &str) -> Result<String, Failure> {
    let bytes = match argument.strip_prefix('@') {
        None if argument == "-" => read_all(io::stdin().lock()),
        None => Ok(argument.as_bytes().to_vec()),
        Some(path) => File::open(path).and_then(read_all),
    };
    let bytes = bytes.map_err(|why| match why.kind() {
        io::ErrorKind::FileTooLarge => too_large(flag, &why.to_string()),
        _ => refused(flag, argument, format_args!("cannot read the file: {why}")),
    })?;
    text::decode(bytes).map_err(|why| refused(flag, argument, why))
}

/// Parses the text of an argument, or a part of it. Parsed JSON is very large, so the text may have
/// only as many values as one item.
pub(super) fn parse(flag: &str, argument: &str, text: &str) -> Result<Value, Failure> {
    if !item::may_fit(text, 1) {
        return Err(too_large(flag, "it has too many values"));
    }
    let is_text = !argument.starts_with('@') && argument != "-";
    json::parse(text.as_bytes()).map_err(|error| {
        let cause = cause(text, is_text.then_some(flag));
        let why = cause.unwrap_or_else(|| error.message().to_owned());
        if is_text {
            Failure::usage(format!("{flag}: {why}"))
        } else {
            refused(flag, argument, why)
        }
    })
}

fn refused(flag: &str, argument: &str, why: impl std::fmt::Display) -> Failure {
    let location = if argument == "-" { "standard input" } else { argument };
    Failure::usage(format!("{flag} {location}: {why}"))
}

/// The failure for JSON that cannot fit into a request. It has the exit code of a node's refusal.
pub(super) fn too_large(flag: &str, why: &str) -> Failure {
    let limit = if flag == ITEM {
        item::too_large()
    } else {
        "the size exceeds the limit of a request".to_owned()
    };
    Failure::refused(format!("{flag}: {limit}: {why}"))
}

/// Reads a whole input, and fails if it is longer than `BYTES_MAX`.
pub(super) fn read_all(from: impl Read) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    from.take(BYTES_MAX + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > BYTES_MAX {
        let why = format!("it is longer than {BYTES_MAX} bytes");
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, why));
    }
    Ok(bytes)
}

/// Finds the likely cause why a text is not JSON. `flag` is set if the text was typed on the
/// command line, where the user may have meant a file name.
pub(super) fn cause(text: &str, flag: Option<&str>) -> Option<String> {
    if !item::may_fit(text, 1) {
        return None;
    }
    let error = serde_json::from_str::<Value>(text).err()?;
    let text_of_line = text.lines().nth(error.line().saturating_sub(1)).unwrap_or("");
    // Find the character at the error. serde_json's column counts bytes from 1, and may point
    // inside a UTF-8 sequence.
    let at = (0..error.column().min(text_of_line.len()))
        .rev()
        .find(|at| text_of_line.is_char_boundary(*at));
    let found = at.and_then(|at| text_of_line[at..].chars().next());
    if text.trim().is_empty() {
        return Some(
            "it is empty; expected JSON, as in '{\"artist\": \"No One You Know\"}'".to_owned(),
        );
    }
    let is_start = !text.trim_start().starts_with(['{', '[']);
    if let Some(flag) = flag.filter(|_| is_start && Path::new(text).is_file()) {
        return Some(format!(
            "{text:?} is the name of a file. To read the file, write {flag} @{text}"
        ));
    }
    let location = format!("line {} column {}", error.line(), error.column());
    if error.is_eof() {
        return Some(format!(
            "not JSON: it ends too early, at {location}: a closing quote or bracket is missing"
        ));
    }
    match found? {
        quote @ ('\u{2018}'..='\u{201f}'
        | '\u{ab}'
        | '\u{bb}'
        | '\u{2032}'
        | '\u{2033}'
        | '\u{ff02}') => Some(format!(
            "not JSON: {quote} at {location} is a typographic quote; JSON needs the straight one, \""
        )),
        '`' => Some(format!(
            "not JSON: a code fence of Markdown (```) is at {location}. Remove the lines with it"
        )),
        '/' | '#' if error.is_syntax() && flag.is_none_or(|_| !is_start) => Some(format!(
            "not JSON: a comment starts at {location}, and JSON has no comments. Remove it"
        )),
        '{' if serde_json::Deserializer::from_str(text)
            .into_iter::<Value>()
            .take(2)
            .filter(Result::is_ok)
            .count()
            == 2 =>
        {
            Some(format!(
                "a second object starts at {location}, but only one is allowed. `stator load` writes several items"
            ))
        }
        '\'' => {
            Some(format!("not JSON: single quote at {location}; JSON needs double quotes (\")"))
        }
        letter if letter.is_alphabetic() && error.is_syntax() => Some(format!(
            "not JSON: {error}. Names and texts need double quotes; in a shell, put single quotes around all of it, as in '{{\"artist\": \"a\"}}'"
        )),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_byte_order_mark_does_not_matter() {
        let value = read("--item", "\u{feff}{\"a\": 1}").expect("JSON");
        assert_eq!(value, serde_json::json!({ "a": 1 }));
    }

    #[test]
    fn invalid_json_is_refused_with_its_cause() {
        for (text, part) in [
            ("", "it is empty"),
            ("{\u{201c}a\u{201d}: 1}", "\u{201c} at line 1 column 2 is a typographic quote"),
            ("{\"a\": \u{201c}b\u{201d}}", "typographic quote"),
            ("\u{2018}{\"a\": 1}\u{2019}", "typographic quote"),
            ("{'a': 1}", "JSON needs double quotes"),
            ("{\"a\": 'b'}", "JSON needs double quotes"),
            ("{artist: a}", "in a shell, put single quotes around all of it"),
            ("{\"artist\": a}", "in a shell, put single quotes around all of it"),
            // The typographic quote is inside a string, so it is not the cause.
            ("{\"a\": \"it\u{2019}s\" 1}", "expected `,` or `}`"),
            ("{\"a\": 1 // one\n}", "a comment starts at line 1 column 9"),
            ("{\n/* one */\"a\": 1}", "a comment starts at line 2 column 1"),
            ("```json\n{}\n```", "a code fence"),
            ("{}\n{}", "a second object starts at line 2"),
            ("{\"a\": 1,}", "trailing comma"),
            ("{\"a\": 1", "it ends too early"),
            ("{\"a\": 1, \"a\": 2}", "duplicate key"),
        ] {
            let why = read("--item", text).expect_err(text).to_string();
            assert!(why.starts_with("--item: ") && why.contains(part), "{text}: {why}");
        }
    }
}
