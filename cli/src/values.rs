//! Items, keys and values on the command line, and as they are printed.

use std::io::{self, IsTerminal as _};

use serde_json::Value;
use stator_client::Item;
use stator_files::item::{from_dynamodb_json, from_plain_json, is_plain};
use stator_proto::json;

use super::json_argument;
use super::output::{Failure, note};

/// The dialect of JSON that items are read and printed in.
#[derive(Clone, Copy, Debug, clap::Args)]
pub(crate) struct Dialect {
    /// Read and print items as DynamoDB's JSON, which names types, as in {"year": {"N": "1971"}}
    ///
    /// Without it items are plain JSON, as in {"year": 1971}. Plain JSON has no sets and binaries:
    /// it shows them as lists and as base64 text.
    #[arg(long)]
    ddb_json: bool,
}

impl Dialect {
    /// Reads the item in an argument: text, `@file`, or `-` for standard input.
    pub(crate) fn item(self, flag: &str, argument: &str) -> Result<Item, Failure> {
        let value = json_argument::read(flag, argument)?;
        if !self.ddb_json && looks_typed(&value) {
            note(format_args!(
                "{flag} looks like DynamoDB's JSON, but is read as plain JSON. Give --ddb-json if the types (S, N, ...) are not part of the data."
            ));
        }
        self.item_of_json(&value).map_err(|why| {
            let hint = if self.ddb_json && json::item_from_plain_json(&value).is_ok() {
                ". --ddb-json reads DynamoDB's JSON; without --ddb-json this is valid plain JSON"
            } else {
                ""
            };
            Failure::usage(format!("{flag}: {why}{hint}"))
        })
    }

    fn item_of_json(self, value: &Value) -> Result<Item, String> {
        if self.ddb_json { from_dynamodb_json(value) } else { from_plain_json(value) }
    }

    /// Warns if the item has sets or binaries, whose types plain JSON loses. Only warns when the
    /// output is piped or redirected.
    pub(crate) fn note_loss(self, item: &Item) {
        if !self.ddb_json && !item.values().all(is_plain) && !io::stdout().is_terminal() {
            note(
                "The item has sets or binaries, which plain JSON shows as lists and text. --ddb-json keeps their types.",
            );
        }
    }

    /// Converts an item to the JSON that is printed.
    pub(crate) fn json(self, item: &Item) -> Value {
        if self.ddb_json {
            json::item_to_dynamodb_json(item)
        } else {
            json::item_to_plain_json(item)
        }
    }
}

/// Whether this may be DynamoDB's JSON, which is always valid plain JSON as well.
fn looks_typed(value: &Value) -> bool {
    let some = value.as_object().is_some_and(|members| !members.is_empty());
    some && json::item_from_dynamodb_json(value).is_ok()
}

/// The `#names` and `:values` of expressions.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Substitutions {
    /// Define the #names in expressions, as in '{"#y": "year"}'
    #[arg(long, value_name = "JSON")]
    names: Option<String>,

    /// Define the :values in expressions, as in '{":y": 1971}'
    #[arg(long, value_name = "JSON")]
    values: Option<String>,
}

impl Substitutions {
    /// Creates placeholders with names and no values.
    pub(crate) const fn of_names(names: Option<String>) -> Self {
        Self { names, values: None }
    }

    /// Parses `--names`. Returns an empty map if the flag is absent.
    ///
    /// # Errors
    /// If `--names` is unreadable, or not a JSON object with string values.
    pub(crate) fn names(&self) -> Result<std::collections::BTreeMap<String, String>, Failure> {
        let Some(argument) = &self.names else { return Ok(Default::default()) };
        serde_json::from_value(json_argument::read("--names", argument)?).map_err(|error| {
            Failure::usage(format!(
                "--names: expected an object with a text for each name, as in '{{\"#y\": \"year\"}}': {error}"
            ))
        })
    }

    /// Parses `--values`. Returns an empty map if the flag is absent.
    ///
    /// # Errors
    /// If `--values` is unreadable, or not a valid item in the given JSON dialect.
    pub(crate) fn values(&self, dialect: Dialect) -> Result<Item, Failure> {
        self.values
            .as_ref()
            .map_or_else(|| Ok(Item::new()), |argument| dialect.item("--values", argument))
    }
}
