//! Writes that were checked against a table's key schema and are ready to run.
//!
//! `PutItem`, `UpdateItem`, `DeleteItem` and the writes of batches and transactions all become a
//! [`PreparedWrite`]: the key, the condition and the action. Preparation parses the expressions
//! once, on the caller's task. The leader of the partition then evaluates one write after the
//! other: from the old item it computes a [`Decision`]. Neither step does IO.
//!
//! - `prepare`: prepares requests. `evaluate`: computes decisions. `index_key`: error messages for
//!   invalid index keys.
//!
//! # Invariants
//! - A put without a condition decodes neither the old item nor the new one, if the new one is
//!   canonical.
//! - The evaluation always receives the old item, because a write that does not change the item
//!   must not appear in a stream. So even an unconditional put reads the old item, unless the
//!   caller knows that the items differ: see [`PreparedWrite::leaves`].
//! - An item in a decision is canonical, is within the size limit, and has the key of the write.
//!   Items are stored in this form, so comparing bytes is enough to compare items.

mod evaluate;
mod index_key;
mod prepare;
#[cfg(test)]
mod tests;

use crate::api::ReturnValues;
use crate::codec::EncodedItem;
use crate::expr::{Condition, Update};
use crate::key::Key;

pub use prepare::prepare_batch;
pub(crate) use prepare::{canonical_item, check_size, duplicate_keys, refuse_duplicates};

/// A write that is ready to be evaluated against the existing item.
#[derive(Clone, Debug, PartialEq)]
pub struct PreparedWrite {
    /// The item's primary key.
    pub key: Key,
    /// Whether to put, update or delete the item.
    pub action: Action,
    /// The condition, which the existing item must meet.
    pub condition: Option<Condition>,
    /// Which attributes to return.
    pub return_values: ReturnValues,
    /// Whether to include the existing item in the error if the condition is false.
    pub return_old_on_condition_failure: bool,
    /// Whether to return the size of the item collection.
    pub return_item_collection_metrics: bool,
}

/// The action of a write.
#[derive(Clone, Debug, PartialEq)]
pub enum Action {
    /// Replaces the item with this one, which is in canonical form.
    Put(EncodedItem),
    /// Applies an update expression. With `None`, an existing item stays unchanged, and a missing
    /// item is created with only its key.
    Update(Option<Update>),
    /// Deletes the item.
    Delete,
}

/// The result of evaluating a write.
#[derive(Clone, Debug, PartialEq)]
pub enum Decision {
    /// The item is replaced.
    Put {
        /// The item after the write.
        image: EncodedItem,
        /// The attributes that `return_values` selects.
        attributes: Option<EncodedItem>,
    },
    /// The item is deleted.
    Delete {
        /// The attributes that `return_values` selects.
        attributes: Option<EncodedItem>,
    },
    /// Nothing changes: the item does not exist, or it is already equal to the new one.
    Unchanged {
        /// The attributes that `return_values` selects.
        attributes: Option<EncodedItem>,
    },
    /// The condition is false, and nothing changes.
    ConditionFailed {
        /// The item that did not meet the condition, if it exists and the request asks for it.
        item: Option<EncodedItem>,
    },
}
