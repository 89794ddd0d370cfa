//! Checks of requests that need no key schema.
//!
//! Like DynamoDB, this module checks a request in two rounds. The first round is
//! [`shape::check`](crate::shape::check()): it compares every field with the limits that DynamoDB's
//! service model declares, and reports up to ten violations together. The second round checks
//! combinations of fields, such as values without an expression that could use them. It stops at
//! the first error.
//!
//! - `tables`: operations on tables. `items`: operations on one item. `reads`: Query and Scan.
//!   `batches`: BatchGetItem and BatchWriteItem. `streams`: operations on streams.
//!   `transactions`: TransactWriteItems and TransactGetItems. `backups`: backups and restores.
//!   `bulk`: exports and imports. `search`: SearchVectors.
//! - `expressions`: checks shared by all operations with expressions. `values`: checks of attribute
//!   values.
//! - `first_error`: reports invalid expressions before errors about the table or the keys.
//!
//! # Caveats
//! - The `prepare` methods check what needs the key schema, such as keys and duplicate items in a
//!   batch. They also check the expressions.

mod backups;
mod batches;
mod bulk;
mod expressions;
mod first_error;
mod items;
mod placement;
mod reads;
mod search;
mod splits;
mod streams;
mod tables;
#[cfg(test)]
mod tests;
mod transactions;
mod triggers;
mod truncation;
mod values;
mod vector_indexes;

#[doc(hidden)]
pub use bulk::{check_bucket, csv_separator};
pub(crate) use expressions::check_placeholders;
pub use expressions::refuse_useless as refuse_useless_placeholders;
pub use tables::{check_copies, check_global_indexes};
pub(crate) use tables::{check_included_count, check_projection};
pub(crate) use values::check as check_value;
