//! The tags of a table that allow strongly consistent reads of its global indexes over HTTP.

use std::collections::BTreeMap;

/// The key of the tag for all indexes of a table.
const ALL_INDEXES: &str = "stator:consistent-read";

/// Returns the key of the tag for one index.
#[must_use]
pub fn key_of(index_name: &str) -> String {
    format!("{ALL_INDEXES}:{index_name}")
}

/// Whether an index has opted in. Its own tag overrides the tag for all indexes.
#[must_use]
pub fn has_opted_in(tags: &BTreeMap<String, String>, index_name: &str) -> bool {
    let value = tags.get(&key_of(index_name)).or_else(|| tags.get(ALL_INDEXES));
    value.is_some_and(|value| value.eq_ignore_ascii_case("true"))
}
