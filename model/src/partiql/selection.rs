//! Selects the parts of an item that a `SELECT` returns.
//!
//! This module post-processes items where a request cannot express the statement. It flattens
//! nested values (`SELECT a.b` returns an attribute `b`), and applies conditions on key attributes,
//! which a Query's filter does not allow.

use std::collections::BTreeMap;

use crate::codec::stored::Malformed;
use crate::codec::{EncodedItem, put_entry};
use crate::error::Result;
use crate::expr::Condition;
use crate::expr::lookup::Lookup;
use crate::expr::path::{Element, Path};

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
        if let Some(filter) = &self.filter
            && !filter.holds_stored(&item)?
        {
            return Ok(None);
        }
        if self.columns.is_empty() {
            return Ok(Some(item));
        }
        let (mut lookup, mut found) = (Lookup::new(&item), BTreeMap::new());
        for (name, path) in &self.columns {
            found.extend(lookup.get(path).map_err(Malformed::error)?.map(|value| (name, value)));
        }
        let mut out = Vec::new();
        for (name, value) in found {
            put_entry(&mut out, name.as_bytes(), |out| out.extend_from_slice(value));
        }
        Ok(Some(EncodedItem::from_bytes(out.into())))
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
