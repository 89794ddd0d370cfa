//! The sizes of items, as DynamoDB counts them. Limits, pages and capacity use these sizes, not the
//! length of an encoding.
//!
//! | value           | size in bytes                                                |
//! |-----------------|--------------------------------------------------------------|
//! | string          | length in UTF-8                                              |
//! | binary          | length                                                       |
//! | number          | about one per two digits, plus one: see [`Number::size`]     |
//! | boolean, null   | 1                                                            |
//! | set             | sum of the elements                                          |
//! | list            | 3, plus 1 and the value for each element                     |
//! | map             | 3, plus 1, the name and the value for each entry             |
//!
//! The size of an item is the sum of its attribute names and values. DynamoDB adds 100 bytes per
//! item to the billed storage, but limits do not include them.
//!
//! [`Number::size`]: crate::number::Number::size

#[cfg(test)]
mod tests;

use crate::value::{AttributeValue, Item};

/// The size of a list or map without its elements, in bytes.
pub(crate) const CONTAINER_BYTES: usize = 3;
/// The additional size of each element of a list or map, in bytes.
pub(crate) const ELEMENT_BYTES: usize = 1;
/// The size of a boolean or null, in bytes.
pub(crate) const SCALAR_BYTES: usize = 1;

/// Returns the size of an item in bytes: the sum of its attribute names and values.
#[must_use]
pub fn item_size(item: &Item) -> usize {
    item.iter().map(|(name, value)| name.len() + value_size(value)).sum()
}

/// Returns the size of a value in bytes, without the attribute name. The value can be nested to any
/// depth.
#[must_use]
pub fn value_size(value: &AttributeValue) -> usize {
    // Values can be nested deeper than the limit, so this uses an explicit stack instead of
    // recursion.
    let mut pending = Vec::new();
    let mut next = Some(value);
    let mut size = 0;
    while let Some(value) = next {
        size += own_size(value);
        match value {
            AttributeValue::L(list) => pending.extend(list),
            AttributeValue::M(map) => pending.extend(map.values()),
            _ => {}
        }
        next = pending.pop();
    }
    size
}

/// Returns the size of a value without its elements.
fn own_size(value: &AttributeValue) -> usize {
    match value {
        AttributeValue::S(text) => text.len(),
        AttributeValue::N(number) => number.size(),
        AttributeValue::B(bytes) => bytes.len(),
        AttributeValue::Bool(_) | AttributeValue::Null => SCALAR_BYTES,
        AttributeValue::Ss(set) => set.iter().map(String::len).sum(),
        AttributeValue::Ns(set) => set.iter().map(|number| number.size()).sum(),
        AttributeValue::Bs(set) => set.iter().map(bytes::Bytes::len).sum(),
        AttributeValue::L(list) => CONTAINER_BYTES + ELEMENT_BYTES * list.len(),
        AttributeValue::M(map) => {
            let names: usize = map.keys().map(String::len).sum();
            CONTAINER_BYTES + ELEMENT_BYTES * map.len() + names
        }
    }
}
