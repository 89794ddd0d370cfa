//! A part of a Stator node: settings, the data directory, clocks, metrics and logs.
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
//! | the process | `runtime`, `state`, `pauses`, `traces`, `telemetry`, `metrics`, `faults`, `clock`, `dir`, `config` |
//! | definitions | `errors`, `formats`, `join`, `planted`, `text`, `wording` |
#![allow(missing_docs, rustdoc::private_intra_doc_links, reason = "the crate is internal")]
#![cfg_attr(
    not(feature = "server"),
    allow(dead_code, unreachable_pub, reason = "only listeners and other nodes use it")
)]

pub mod clock;
pub mod config;
pub mod dir;
pub mod errors;
#[cfg(feature = "faults")]
pub mod faults;
#[cfg(not(feature = "faults"))]
#[path = "faults/no_faults.rs"]
pub mod faults;
pub mod formats;
pub mod join;
pub mod metrics;
pub mod pauses;
pub mod planted;
pub mod runtime;
pub mod state;
pub mod telemetry;
pub mod text;
#[cfg(feature = "otlp")]
pub mod traces;
#[cfg(not(feature = "otlp"))]
#[path = "traces/no_otlp.rs"]
pub mod traces;
pub mod wording;
