//! A part of a Stator node: items, routing, peers, settings and metrics.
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
//! | items | `permissions`, `serve`, `routing`, `throttling`, `local_faults` |
//! | knowledge of the cluster | `snapshots`, `peers`, `catalog`, `liveness`, `events`, `disk_pace`, `identity`, `audit`, `context`, `wire` |
//! | the process | `runtime`, `state`, `traces`, `telemetry`, `metrics`, `faults`, `clock`, `dir`, `config` |
//! | definitions | `advice`, `errors`, `formats`, `planted`, `text` |
#![allow(missing_docs, rustdoc::private_intra_doc_links, reason = "the crate is internal")]
#![cfg_attr(
    not(feature = "server"),
    allow(dead_code, unreachable_pub, reason = "only listeners and other nodes use it")
)]

#[doc(hidden)]
pub mod advice;
#[cfg(feature = "server")]
pub mod audit;
pub mod catalog;
pub mod clock;
pub mod config;
pub mod context;
pub mod dir;
pub mod disk_pace;
pub mod errors;
pub mod events;
#[cfg(feature = "faults")]
pub mod faults;
#[cfg(not(feature = "faults"))]
#[path = "faults/no_faults.rs"]
pub mod faults;
pub mod formats;
#[cfg(feature = "server")]
pub mod identity;
#[cfg(not(feature = "server"))]
#[path = "identity/no_server.rs"]
pub mod identity;
pub mod liveness;
#[cfg(feature = "server")]
pub mod local_faults;
pub mod metrics;
pub mod peers;
#[cfg(feature = "server")]
pub mod permissions;
pub mod planted;
pub mod routing;
pub mod runtime;
pub mod serve;
pub mod snapshots;
pub mod state;
pub mod telemetry;
pub mod text;
pub mod throttling;
#[cfg(feature = "otlp")]
pub mod traces;
#[cfg(not(feature = "otlp"))]
#[path = "traces/no_otlp.rs"]
pub mod traces;
pub mod wire;
