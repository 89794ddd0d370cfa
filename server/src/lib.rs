//! A Stator node: it opens what is on disk, drives the replicas of its partitions, and answers
//! requests, its own or those that arrive at its listeners.
//!
//! # Layers
//! A module uses only those in the rows below it, and those to its right in its own row.
//! `tests/layers.rs` checks this table.
//!
//! | layer | modules |
//! |---|---|
//! | start and stop | [`node`] |
//! | protocols | `listener`, `console`, `dynamodb`, [`admin`] |
//! | the entry of requests | `entry`, `health`, `parts`, `signature`, `request_head` |
//! | background tasks | `recovery`, `controller`, `upkeep`, `feeds` |
//! | PartiQL | `statements` |
//! | access | `access`, `limits` |
//! | tables and the cluster | `activity`, `cleanup`, `imports`, `exports`, `bulk`, `restores`, `backups`, `indexes`, `insights`, `tags`, `tables`, `regions`, `jobs`, `membership`, `verify`, `status` |
//! | items | `serve`, `routing`, `admission` |
//! | knowledge of the cluster | `snapshots`, `peers`, `catalog`, `liveness`, `events`, `disk_pace`, `security`, `audit`, `context`, `wire` |
//! | the process | `runtime`, `state`, `traces`, [`telemetry`], [`metrics`], `faults`, [`clock`], [`dir`], [`config`] |
//! | definitions | `advice`, `errors`, `formats`, `planted`, [`text`] |
//!
//! # Invariants
//! - Several nodes can run in one process: there is no global state.
//! - A simulation can run them in virtual time. So the time, random numbers, sockets and threads
//!   come from [`stator_machine`], [`clock`], `runtime` and `node::loops`, and each `select!` polls
//!   its branches in order.
//! - Only `listener`, `peers::grpc`, `regions::links` and `snapshots::receive` use gRPC. Without
//!   the feature `server`, a node is a cluster of its own.
//! - Only the three top layers know the whole node (`parts`). Other modules get the parts that they
//!   need.
#![cfg_attr(
    not(feature = "server"),
    allow(dead_code, reason = "only listeners and other nodes use it")
)]

#[cfg(feature = "server")]
mod access;
#[cfg(feature = "server")]
mod activity;
#[cfg(feature = "server")]
pub mod admin;
mod admission;
#[doc(hidden)]
pub mod advice;
#[cfg(feature = "server")]
mod audit;
mod backups;
#[cfg(feature = "server")]
mod bulk;
#[cfg(not(feature = "server"))]
#[path = "bulk/no_server.rs"]
mod bulk;
mod catalog;
mod cleanup;
pub mod clock;
pub mod config;
#[cfg(feature = "server")]
mod console;
mod context;
mod controller;
pub mod dir;
mod disk_pace;
#[cfg(feature = "server")]
mod dynamodb;
mod entry;
mod errors;
mod events;
#[cfg(feature = "server")]
mod exports;
#[cfg(feature = "faults")]
mod faults;
#[cfg(not(feature = "faults"))]
#[path = "faults/no_faults.rs"]
mod faults;
mod feeds;
mod formats;
mod health;
#[cfg(feature = "server")]
mod imports;
mod indexes;
#[cfg(feature = "server")]
mod insights;
mod jobs;
#[cfg(feature = "server")]
mod limits;
#[cfg(feature = "server")]
mod listener;
mod liveness;
mod membership;
pub mod metrics;
pub mod node;
mod parts;
mod peers;
#[cfg_attr(not(feature = "faults"), allow(unreachable_pub, reason = "only test builds export it"))]
mod planted;
mod recovery;
#[cfg(feature = "server")]
mod regions;
#[cfg(not(feature = "server"))]
#[path = "regions/no_grpc.rs"]
mod regions;
#[cfg(feature = "server")]
mod request_head;
mod restores;
mod routing;
mod runtime;
#[cfg(feature = "server")]
mod security;
#[cfg(not(feature = "server"))]
#[path = "security/no_server.rs"]
mod security;
mod serve;
#[cfg(feature = "server")]
mod signature;
mod snapshots;
mod state;
#[cfg(feature = "server")]
mod statements;
mod status;
mod tables;
mod tags;
pub mod telemetry;
#[cfg(test)]
mod testing;
pub mod text;
#[cfg(feature = "otlp")]
mod traces;
#[cfg(not(feature = "otlp"))]
#[path = "traces/no_otlp.rs"]
mod traces;
mod upkeep;
mod verify;
mod wire;

/// Whether this is a test build, which supports fault injection.
pub const MADE_FOR_TESTS: bool = cfg!(feature = "faults");

#[cfg(feature = "server")]
pub use dynamodb::fuzz_request;
#[cfg(feature = "server")]
pub use listener::FuzzService;
pub use node::{FileStorage, Node, ReplicaChecksum, Sockets, StartError, Storage};
#[cfg(feature = "faults")]
pub use planted::{PlantedBug, PlantedJobBug, plant, plant_in_jobs};
pub use runtime::allow_blocking;
#[cfg(feature = "server")]
pub use signature::fuzz_signature;
pub use stator_replicas::mailbox;
