//! Finds the values of document paths in a stored item.
//!
//! A search reads a map or list from its start. One expression can have two thousand paths, and one
//! map tens of thousands of entries. So after some searches, large maps and lists get an index.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use super::path::{Element, Path};
use crate::codec::EncodedItem;
use crate::codec::stored::{Malformed, StoredValue};
use crate::value::AttributeType;

/// A map or list of more bytes is large.
const LARGE_BYTES: usize = 256;
/// So many searches in large maps and lists use no index.
const SEARCHES_MAX: usize = 16;

/// The names and encoded values of a map. The elements of a list have empty names.
type Index<'a> = Vec<(&'a [u8], &'a [u8])>;

/// Searches one item.
pub(crate) struct Lookup<'a> {
    item: StoredValue<'a>,
    searches: usize,
    /// By the address of the map or list.
    indexes: BTreeMap<*const u8, Index<'a>>,
}

impl<'a> Lookup<'a> {
    pub(crate) fn new(item: &'a EncodedItem) -> Self {
        Self { item: item.as_stored(), searches: 0, indexes: BTreeMap::new() }
    }

    /// Returns the encoded value at a path, if any.
    pub(crate) fn get(&mut self, path: &Path) -> Result<Option<&'a [u8]>, Malformed> {
        let mut found = self.entry(self.item, path.root().as_bytes())?;
        for element in path.rest() {
            let Some(parent) = found.map(StoredValue::parse).transpose()? else { break };
            found = match (element, parent.kind) {
                (Element::Name(name), AttributeType::M) => self.entry(parent, name.as_bytes())?,
                (Element::Index(at), AttributeType::L) => self.element(parent, *at as usize)?,
                _ => None,
            };
        }
        Ok(found)
    }

    fn entry(&mut self, map: StoredValue<'a>, name: &[u8]) -> Result<Option<&'a [u8]>, Malformed> {
        let Some(index) = self.index(map, || map.entries().collect())? else {
            return map.find(name);
        };
        Ok(index.binary_search_by_key(&name, |(name, _)| name).ok().map(|at| index[at].1))
    }

    fn element(&mut self, list: StoredValue<'a>, at: usize) -> Result<Option<&'a [u8]>, Malformed> {
        match self.index(list, || list.elements().map(|it| Ok((&[][..], it?))).collect())? {
            Some(index) => Ok(index.get(at).map(|(_, value)| *value)),
            None => list.elements().nth(at).transpose(),
        }
    }

    /// Counts a search in a map or list. Returns its index, if one is worth building.
    fn index(
        &mut self,
        of: StoredValue<'a>,
        build: impl FnOnce() -> Result<Index<'a>, Malformed>,
    ) -> Result<Option<&Index<'a>>, Malformed> {
        let is_large = of.bytes.len() > LARGE_BYTES;
        self.searches += usize::from(is_large);
        if !is_large || self.searches <= SEARCHES_MAX {
            return Ok(None);
        }
        Ok(Some(match self.indexes.entry(of.bytes.as_ptr()) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => entry.insert(build()?),
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::value_to_bytes;
    use crate::value::{AttributeValue, Item};

    #[test]
    fn many_searches_share_one_index_for_each_large_value() {
        let mut item: Item = (0..200).map(|n| (format!("a{n}"), n.into())).collect();
        item.insert("l".into(), AttributeValue::L((200..400).map(Into::into).collect()));
        let encoded = EncodedItem::encode(&item);
        let mut lookup = Lookup::new(&encoded);
        for n in 0..210 {
            let element = Path::new("l".into(), vec![Element::Index(n)]);
            for path in [Path::new(format!("a{n}").into(), Vec::new()), element] {
                let expected = path.get(&item).map(value_to_bytes);
                assert_eq!(lookup.get(&path), Ok(expected.as_deref()), "{path}");
            }
            assert_eq!(lookup.indexes.len(), if n < 5 { 0 } else { 2 });
        }
    }
}
