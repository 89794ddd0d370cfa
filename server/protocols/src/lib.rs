//! A part of a Stator node: listeners, DynamoDB's JSON and the admin port.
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
//! | protocols | `listener`, `browsers`, `dynamodb`, `admin` |
//! | HTTP requests | `signature`, `request_head`, `databases` |
#![allow(missing_docs, rustdoc::private_intra_doc_links, reason = "the crate is internal")]

pub mod admin;
pub mod browsers;
pub mod databases;
pub mod dynamodb;
pub mod listener;
pub mod request_head;
pub mod signature;
