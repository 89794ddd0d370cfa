//! A Stator node: it opens what is on disk, drives the replicas of its partitions, and answers requests, its own or those that
//! arrive at its listeners.
//!
//! # Map
//! | question | module |
//! |---|---|
//! | How does a node start and stop? | [`node`]; its settings: [`config`]; its data directory: [`dir`] |
//! | How does a request arrive? | `listener` (gRPC and lanes), `dynamodb` and `signature` (HTTP), [`admin`] (operators) |
//! | Why was it throttled? | `admission` |
//! | How is it answered? | `serve`; its deadline and consumed capacity: `context` |
//! | Which node serves it? | `routing` |
//! | Where are tables and nodes recorded? | `catalog` |
//! | Who creates, starts and removes replicas? | `catalog::replicas` decides, [`stator_replicas::lifecycle`] does it |
//! | How are global indexes and other regions filled? | [`stator_replicas::feeds`]; their tables and connections: `feeds` |
//! | Which nodes belong to the cluster? | `membership`; connections to them: `peers` |
//! | What happens in the background? | `upkeep`; comparing replicas: `verify`; sending partitions: `snapshots` |
//! | What can be observed? | `status`, [`metrics`], [`telemetry`] |
//!
//! # Invariants
//! - Several nodes can run in one process: there is no global state.
//! - A simulation can run them in virtual time. So the time, random numbers, sockets and threads come from [`stator_machine`], [`clock`], `runtime` and
//!   `node::loops`, and each `select!` polls its branches in order.
//! - Only `listener`, `peers::grpc`, `feeds::links` and `snapshots::receive` use gRPC. Without the feature `grpc`, a node is a cluster of its own.
//! - Only `node`, `listener`, `dynamodb` and the dispatch in `serve` know the whole node. Other modules get the parts that they need.
#![cfg_attr(
    not(feature = "grpc"),
    allow(dead_code, reason = "only listeners and other nodes use it")
)]

#[cfg(feature = "server")]
pub mod admin;
mod admission;
mod catalog;
pub mod clock;
pub mod config;
mod context;
pub mod dir;
#[cfg(feature = "server")]
mod dynamodb;
#[cfg(feature = "faults")]
mod faults;
#[cfg(not(feature = "faults"))]
#[path = "faults/no_faults.rs"]
mod faults;
mod feeds;
#[cfg(feature = "grpc")]
mod listener;
mod membership;
pub mod metrics;
pub mod node;
mod peers;
#[cfg_attr(not(feature = "faults"), allow(unreachable_pub, reason = "only test builds export it"))]
mod planted;
mod routing;
mod runtime;
mod serve;
#[cfg(feature = "server")]
mod signature;
mod snapshots;
mod status;
pub mod telemetry;
#[cfg(test)]
mod testing;
pub mod text;
mod upkeep;
mod verify;
mod wire;

/// Whether this is a test build, which supports fault injection.
pub const MADE_FOR_TESTS: bool = cfg!(feature = "faults");

#[cfg(feature = "server")]
pub use dynamodb::fuzz_request;
#[cfg(feature = "grpc")]
pub use listener::FuzzService;
pub use node::{FileStorage, Node, ReplicaChecksum, Sockets, StartError, Storage};
#[cfg(feature = "faults")]
pub use planted::{PlantedBug, plant};
pub use runtime::allow_blocking;
#[cfg(feature = "server")]
pub use signature::fuzz_signature;
pub use stator_replicas::mailbox;
