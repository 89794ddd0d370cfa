//! Selects the parts of an item that a `SELECT` returns.
//!
//! This module post-processes items where a request cannot express the statement. It flattens
//! nested values (`SELECT a.b` returns an attribute `b`), and applies conditions on key attributes,
//! which a Query's filter does not allow.

use crate::codec::EncodedItem;
use crate::error::Result;
use crate::expr::Condition;
use crate::expr::path::{Element, Path};
use crate::value::Item;

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Selection {
    /// The paths to return, each with its name in the answer. Empty for whole items.
    pub(super) columns: Vec<(String, Path)>,
    /// The condition that an item must meet to be returned. It is evaluated after the read.
    pub(super) filter: Option<Condition>,
}

impl Selection {
    /// Returns the selected parts of an item. `None` if the item does not meet the condition.
    pub(super) fn apply(&self, item: EncodedItem) -> Result<Option<EncodedItem>> {
        if self.columns.is_empty() && self.filter.is_none() {
            return Ok(Some(item));
        }
        let decoded = item.decode_stored()?;
        if self.filter.as_ref().is_some_and(|filter| !filter.holds(&decoded)) {
            return Ok(None);
        }
        if self.columns.is_empty() {
            return Ok(Some(item));
        }
        let columns = self.columns.iter();
        let found = columns.filter_map(|(name, path)| Some((name.clone(), path.get(&decoded)?)));
        let found: Item = found.map(|(name, value)| (name, value.clone())).collect();
        Ok(Some(EncodedItem::encode(&found)))
    }
}

/// Returns the attribute name for a selected path in the result: `a.b` becomes `b`, and `a.l[2]`
/// becomes `l[2]`.
pub(super) fn column(path: &Path) -> String {
    let mut name = path.root().to_string();
    for element in path.rest() {
        match element {
            Element::Name(inner) => name = inner.to_string(),
            Element::Index(index) => name.push_str(&format!("[{index}]")),
        }
    }
    name
}
