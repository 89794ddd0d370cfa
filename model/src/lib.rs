//! The data model of Stator, which follows DynamoDB's: values, items, keys, expressions and
//! requests.
//!
//! Everything here is pure: there is no IO, clock, randomness or async code. So nodes, clients and
//! tests share one definition.
//!
//! - [`value`]: the ten attribute types, and items. [`number`]: exact decimal numbers of 38 digits.
//! - [`api`]: a request type and an answer type for each operation. [`error`]: the error type of
//!   all operations.
//! - [`shape`]: the shapes of DynamoDB's requests, and their check.
//! - [`schema`]: key schemas, indexes and table descriptions. [`key`]: the encoding of keys, which
//!   preserves their order. [`index`]: the kinds of indexes. [`vector`]: vector indexes.
//! - [`expr`]: the expression language. [`write`](mod@write) and [`read`]: requests that were
//!   checked against a key schema.
//! - [`legacy`]: DynamoDB's parameters from before expressions. [`partiql`]: its SQL. Both become
//!   requests with expressions.
//! - [`capacity`]: counts the capacity that requests consume.
//! - [`codec`]: encoded items. [`size`] and [`limits`]: the size of items, and all limits.
//!   [`stream`]: the names of streams, shards and positions. [`expiry`]: when items expire.
//!
//! # Invariants
//! - An [`AttributeValue`] may exceed the bounds in [`limits`]. The checks of [`api`] enforce them
//!   for everything that comes from outside.
//! - No function recurses deeper than [`limits::NESTING_LEVELS_MAX`] on input from outside.
//! - Error texts are DynamoDB's wherever DynamoDB has one, because programs match on them.

pub mod api;
#[doc(hidden)]
pub mod arrivals;
#[doc(hidden)]
pub mod backoff;
#[doc(hidden)]
pub mod call;
pub mod capacity;
pub mod codec;
pub mod error;
pub mod expiry;
pub mod expr;
pub mod index;
#[doc(hidden)]
pub mod index_tags;
pub mod key;
pub mod legacy;
pub mod limits;
pub mod number;
pub mod partiql;
#[doc(hidden)]
pub mod policy;
pub mod read;
pub mod schema;
#[doc(hidden)]
pub mod search;
#[doc(hidden)]
pub mod setting_tags;
pub mod shape;
pub mod size;
#[doc(hidden)]
pub mod spelling;
pub mod stream;
#[doc(hidden)]
pub mod sync;
pub mod value;
pub mod vector;
pub mod write;

pub use api::{Answer, Request};
pub use codec::EncodedItem;
pub use error::{Error, ErrorKind, Result};
pub use number::Number;
pub use value::{AttributeValue, Item};
