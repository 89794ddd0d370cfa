//! Encodes the actions of a transaction for its fingerprint, which distinguishes a retry from a
//! different request with the same token. Partitions store fingerprints, so this must not change.

use xxhash_rust::xxh3::xxh3_128;

use super::TransactAction;
use crate::codec::put_entries;
use crate::error::Result;

impl TransactAction {
    /// Appends bytes that differ for different actions. The order of attributes does not matter.
    ///
    /// # Errors
    /// `ValidationException` if an item is malformed.
    #[doc(hidden)]
    pub fn put_identity(&self, out: &mut Vec<u8>) -> Result<()> {
        let parts = self.parts();
        let put_key = |out: &mut Vec<u8>, kind, key| {
            out.push(kind);
            put_field(out, |out| put_entries(out, key));
        };
        match self {
            Self::Put(it) => {
                let (item, _) = it.item.clone().canonicalize()?;
                out.push(0);
                out.extend(xxh3_128(item.as_bytes()).to_le_bytes());
            }
            Self::Update(it) => put_key(out, 1, &it.key),
            Self::Delete(it) => put_key(out, 2, &it.key),
            Self::Check(it) => put_key(out, 3, &it.key),
        }
        out.push(parts.returns_old.into());
        for text in [Some(parts.table_name), parts.update, parts.condition] {
            put_text(out, text.unwrap_or_default());
        }
        put_field(out, |out| {
            parts.names.iter().flat_map(<[_; 2]>::from).for_each(|text| put_text(out, text));
        });
        put_field(out, |out| put_entries(out, parts.values));
        Ok(())
    }
}

fn put_text(out: &mut Vec<u8>, text: &str) {
    put_field(out, |out| out.extend_from_slice(text.as_bytes()));
}

/// Appends a length, and then what `put` appends.
fn put_field(out: &mut Vec<u8>, put: impl FnOnce(&mut Vec<u8>)) {
    let start = out.len() + size_of::<u32>();
    out.resize(start, 0);
    put(out);
    let length = (out.len() - start) as u32;
    out[start - size_of::<u32>()..start].copy_from_slice(&length.to_le_bytes());
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::api::{ConditionCheck, DeleteItem, PutItem, UpdateItem};
    use crate::{EncodedItem, Item};

    #[test]
    fn each_member_changes_the_identity_which_is_stable() {
        let item = |value: i32| Item::from([("a".into(), value.into())]);
        let put = |value| PutItem { item: EncodedItem::encode(&item(value)), ..PutItem::default() };
        let update = || UpdateItem { key: item(1), ..UpdateItem::default() };
        let names = |name: &str, text: &str| [(name.into(), text.into())].into();
        let actions: [TransactAction; 14] = [
            put(1).into(),
            put(2).into(),
            DeleteItem { key: item(1), ..DeleteItem::default() }.into(),
            ConditionCheck::new("", item(1), "").into(),
            update().into(),
            UpdateItem { key: item(2), ..update() }.into(),
            UpdateItem { table_name: "x".into(), ..update() }.into(),
            UpdateItem { update_expression: Some("x".into()), ..update() }.into(),
            UpdateItem { condition_expression: Some("x".into()), ..update() }.into(),
            UpdateItem { expression_attribute_names: names("#a", "bc"), ..update() }.into(),
            UpdateItem { expression_attribute_names: names("#ab", "c"), ..update() }.into(),
            UpdateItem { expression_attribute_values: item(1), ..update() }.into(),
            UpdateItem { expression_attribute_values: item(2), ..update() }.into(),
            UpdateItem { return_old_on_condition_failure: true, ..update() }.into(),
        ];
        let mut all = Vec::new();
        actions.iter().for_each(|action| action.put_identity(&mut all).expect("valid"));
        assert_eq!(
            xxh3_128(&all),
            86_003_233_328_163_121_306_020_413_746_878_405_794,
            "partitions store such hashes"
        );
        let identities = actions.iter().map(|action| {
            let mut bytes = Vec::new();
            action.put_identity(&mut bytes).expect("valid");
            bytes
        });
        assert_eq!(identities.collect::<BTreeSet<_>>().len(), actions.len());
    }
}
