//! The one way into a node, for every operation of clients and other regions.
//!
//! ```text
//! listener decodes ──▶ Entry::enter: authorize ─▶ admit ─▶ run ─▶ record ──▶ listener encodes
//! ```
//! The listeners for clients have only an [`Entry`], which gives them the node's parts inside
//! [`Entry::enter`] and nowhere else. So they cannot look up a table before the request is allowed.
//! The service for other nodes checks their identity, and enters here for forwarded requests.
//!
//! A request reaches the handler that its row names: through [`serve`] if it is a typed one, and
//! through `ServerOperation::serve` otherwise. Both are derived from the tables of operations.
//!
//! `passage` has the steps for callers on the network: their permissions (`permissions`,
//! `regions`), their limits, and the audit log. `late` refuses writes whose callers may have given up.
//!
//! This crate is internal to `stator-server`, whose invariants it follows. Its API can change in
//! any release.
//!
//! # Layers
//! A module uses only those in the rows below it, and those to its right in its own row.
//! `server/tests/layers.rs` checks this table.
//!
//! | layer | modules |
//! |---|---|
//! | the entry | `entry`, `operations` |
//! | callers on the network | `passage`, `permissions`, `regions` |
//! | requests | `dispatch`, `late`, `action` |
#![allow(missing_docs, rustdoc::private_intra_doc_links, reason = "the crate is internal")]
#![cfg_attr(
    not(feature = "server"),
    allow(dead_code, unreachable_pub, reason = "only listeners and other nodes use it")
)]

mod action;
mod dispatch;
mod entry;
mod late;
#[cfg(feature = "server")]
mod operations;
#[cfg(feature = "server")]
mod passage;
#[cfg(feature = "server")]
mod permissions;
#[cfg(feature = "server")]
mod regions;

pub use self::action::Action;
pub use self::dispatch::serve;
#[cfg(feature = "server")]
pub use self::dispatch::serve_as_dynamodb;
pub use self::entry::{Entry, Failure};
pub use self::late::LateWrites;
#[cfg(feature = "server")]
pub use self::operations::ServerOperation;
