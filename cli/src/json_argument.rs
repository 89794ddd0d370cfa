//! JSON in arguments and files. Errors name the likely cause.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use serde_json::Value;
use stator_files::item;
use stator_files::user_json::{self, JsonError, Mistake};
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
    user_json::read_value(text).map_err(|error| invalid(flag, argument, &error))
}

/// Reads an argument whose JSON the node parses, and checks its syntax. Invalid JSON has the exit
/// code of the node's refusal.
pub(super) fn read_checked(flag: &str, argument: &str) -> Result<String, Failure> {
    let text = read_text(flag, argument)?;
    user_json::check(&text).map_err(|error| Failure::refused(invalid(flag, argument, &error)))?;
    Ok(text)
}

/// Adds the causes that only a command line has.
fn invalid(flag: &str, argument: &str, error: &JsonError) -> Failure {
    let is_text = !argument.starts_with('@') && argument != "-";
    let why = match error.mistake {
        _ if is_text && Path::new(argument).is_file() => {
            format!(
                "{argument:?} is the name of a file. To read the file, write {flag} @{argument}"
            )
        }
        Mistake::Unquoted if is_text => format!(
            "{error}; in a shell, put single quotes around all of it, as in '{{\"artist\": \"a\"}}'"
        ),
        Mistake::SecondObject if flag == ITEM => {
            format!("{error}. `stator load` writes several items")
        }
        _ => error.to_string(),
    };
    if is_text { Failure::usage(format!("{flag}: {why}")) } else { refused(flag, argument, why) }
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
            ("{artist: a}", "in a shell, put single quotes around all of it"),
            ("{\"artist\": a}", "in a shell, put single quotes around all of it"),
            ("```json\n{}\n```", "a code fence"),
            ("{}\n{}", "`stator load` writes several items"),
            ("Cargo.toml", "write --item @Cargo.toml"),
        ] {
            let why = read("--item", text).expect_err(text).to_string();
            assert!(why.starts_with("--item: ") && why.contains(part), "{text}: {why}");
        }
    }
}
