//! The catalog: the records of a cluster's tables, partitions, replicas, nodes and regions, and the
//! decisions of its controller.
//!
//! Nothing here does IO. A node and the simulator each provide a transport, and both run this code.
//!
//! # Layers
//! A module uses only those in the rows below it, and those to its right in its own row.
//! `server/tests/layers.rs` checks this table.
//!
//! | layer | modules |
//! |---|---|
//! | the controller's passes | `splits`, `moves`, `reconcile` |
//! | copies of the catalog | `follow`, `mirror`, `saved` |
//! | plans | `placement`, `rules`, `schedules`, `reports` |
//! | operations of features | `truncation`, `sweep`, `remnants`, `security`, `index_updates`, `options`, `calls` |
//! | reads and writes | `client`, `requests` |
//! | records | `partitions`, `nodes`, `records` |
//! | parts of records | `stored_options`, `labels`, `settings`, `archives`, `indexes`, `regions`, `triggers` |
//! | attributes | `fields` |
//!
//! Start with [`records`], which lists what the catalog stores. [`requests`] are the conditional
//! writes that change records, and [`client`] sends them. [`reconcile`] makes the cluster match the
//! records, [`moves`] replaces, adds and moves replicas, and `splits` splits partitions.

#![allow(missing_docs, reason = "most of its names say it all")]

pub mod archives;
#[doc(hidden)]
pub mod calls;
pub mod client;
mod fields;
#[doc(hidden)]
pub mod follow;
#[doc(hidden)]
pub mod index_updates;
pub mod indexes;
#[doc(hidden)]
pub mod labels;
pub mod mirror;
pub mod moves;
pub mod nodes;
#[doc(hidden)]
pub mod options;
#[doc(hidden)]
pub mod partitions;
pub mod placement;
pub mod reconcile;
pub mod records;
pub mod regions;
pub mod remnants;
pub mod reports;
pub mod requests;
#[doc(hidden)]
pub mod rules;
#[doc(hidden)]
pub mod saved;
#[doc(hidden)]
pub mod schedules;
pub mod security;
pub mod settings;
#[doc(hidden)]
pub mod splits;
mod stored_options;
#[doc(hidden)]
pub mod sweep;
#[cfg(test)]
mod testing;
#[doc(hidden)]
pub mod triggers;
#[doc(hidden)]
pub mod truncation;
