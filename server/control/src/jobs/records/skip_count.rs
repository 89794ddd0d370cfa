//! The number of items that an index skips. It is a field in the options of the index's entries.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use stator_catalog::records::TableRecord;

const FIELD: &str = "skipped_items";

/// The result of the last scan for the skipped items of an index.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct SkipCount {
    pub(crate) items: u64,
    /// Why the first of them is skipped.
    pub(crate) reason: String,
    /// Whether any item has an invalid value, so that the count can change.
    pub(crate) has_invalid_values: bool,
}

fn options(entries: &TableRecord) -> Map<String, Value> {
    entries.options.as_deref().and_then(|it| serde_json::from_str(it).ok()).unwrap_or_default()
}

impl SkipCount {
    /// `None` before the first scan has ended.
    pub(crate) fn of(entries: &TableRecord) -> Option<Self> {
        serde_json::from_value(options(entries).remove(FIELD)?).ok()
    }

    /// Returns the record of an index's entries with this count.
    pub(crate) fn stored_in(&self, entries: &TableRecord) -> TableRecord {
        let mut options = options(entries);
        options.insert(FIELD.to_owned(), json!(self));
        TableRecord { options: Some(Value::Object(options).to_string()), ..entries.clone() }
    }
}
