//! Selects and replaces top-level attributes of a stored item. The others are not decoded.

use std::collections::BTreeSet;

use super::EncodedItem;
use super::encode::{put_entry, put_value};
use super::stored::Malformed;
use crate::error::Result;
use crate::value::Item;

impl EncodedItem {
    /// Returns the attributes of a stored item that have these names.
    pub(crate) fn select(&self, names: &BTreeSet<&str>) -> Result<Self> {
        let (mut out, mut entries) = (Vec::new(), self.as_stored().entries());
        for name in names {
            if let Some(value) = entries.seek(name.as_bytes()).map_err(Malformed::error)? {
                put_entry(&mut out, name.as_bytes(), |out| out.extend_from_slice(value));
            }
        }
        Ok(Self(out.into()))
    }

    /// Returns a stored item in which the attributes with these names are those of `new`. A name
    /// that `new` lacks is removed.
    pub(crate) fn replace(&self, names: &BTreeSet<&str>, new: &Item) -> Result<Self> {
        let mut out = Vec::with_capacity(self.0.len() + Self::estimate(new));
        let put_new = |out: &mut Vec<u8>, name: &str| {
            if let Some(value) = new.get(name) {
                put_entry(out, name.as_bytes(), |out| put_value(out, value));
            }
        };
        let mut names = names.iter().peekable();
        for entry in self.as_stored().entries() {
            let (old_name, value) = entry.map_err(Malformed::error)?;
            let mut is_replaced = false;
            while let Some(name) = names.next_if(|name| name.as_bytes() <= old_name) {
                put_new(&mut out, name);
                is_replaced = name.as_bytes() == old_name;
            }
            if !is_replaced {
                put_entry(&mut out, old_name, |out| out.extend_from_slice(value));
            }
        }
        names.for_each(|name| put_new(&mut out, name));
        // Caches count the length of an item, not its capacity.
        Ok(Self(out.into_boxed_slice().into()))
    }
}
