//! The typed API: a request type and an answer type for each operation.
//!
//! A request contains what the caller wrote: names, expression texts and values. It is checked in
//! two steps. The method `validate` checks what does not depend on the table (see [`validate`]).
//! The method `prepare` checks the request against the table's key schema and returns an executable
//! form, such as [`crate::write::PreparedWrite`]. Calls over the network and within a process take
//! the same two steps.
//!
//! Items are [`EncodedItem`](crate::EncodedItem)s: bytes that a node stores and returns without
//! decoding them.

mod backups;
mod batches;
mod bulk;
mod capacity;
mod definition;
pub mod expiry;
mod identity;
mod items;
mod operations;
mod options;
mod placement;
mod reads;
pub mod regions;
mod schedules;
mod search;
mod short_forms;
mod splits;
mod stored;
pub mod streams;
#[doc(hidden)]
pub mod table_options;
mod tables;
pub mod tags;
mod transactions;
mod triggers;
mod truncation;
pub mod validate;
mod vector_indexes;

pub use validate::{check_copies, check_global_indexes, refuse_useless_placeholders};
pub(crate) use validate::{check_included_count, check_projection};

use std::collections::BTreeMap;

use crate::value::AttributeValue;

pub use backups::*;
pub use batches::*;
pub use bulk::*;
pub use capacity::{ConsumedCapacity, ReturnConsumedCapacity};
pub use definition::*;
pub use expiry::*;
pub use items::*;
pub(crate) use operations::OWN_ACTIONS;
#[doc(hidden)]
pub use operations::{Access, Memory, OperationKind, TypedRow};
pub use operations::{Answer, Operation, Request};
#[doc(hidden)]
pub use options::WriteAttempt;
pub use options::{AnswerDetails, RequestOptions};
pub use placement::*;
pub use reads::*;
pub use regions::{ItemVersion, MergeItems, MergeItemsAnswer, ReplicaUpdate, SourceState};
pub use schedules::*;
pub use search::*;
#[doc(hidden)]
pub use short_forms::ShortForm;
pub use splits::*;
pub use stored::*;
pub use streams::*;
#[doc(hidden)]
pub use table_options::OptionsChange;
pub use tables::*;
pub use tags::{
    ListTagsOfResource, ListTagsOfResourceAnswer, TagResource, TagResourceAnswer, Tags,
    UntagResource, UntagResourceAnswer,
};
pub use transactions::*;
pub use triggers::*;
pub use truncation::*;
pub use vector_indexes::*;

/// The attribute names that `#name` placeholders stand for. The keys include the `#`.
pub type Names = BTreeMap<String, String>;
/// The values that `:value` placeholders stand for. The keys include the `:`.
pub type Values = BTreeMap<String, AttributeValue>;
