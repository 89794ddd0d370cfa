//! The deterministic simulator: three nodes in one thread, in virtual time, from one seed.
//!
//! It runs the loops of real nodes step by step (`stator_replicas`): hosts, log writers, appliers and flushers, and what opens, restores, creates and removes replicas. Their
//! disks lose what was not synced, and their engines, in memory, lose what was not flushed. The nodes have a catalog, a table with four partitions, and tables that come and
//! go. Callers ask the partitions' replicas directly, without a server's routing and endpoints.
//!
//! ```text
//!  seed ──▶ plan (sizes, limits, clocks, faults)
//!           queue of events ──▶ World::act ──▶ steps of components · reads · messages · callers · faults
//!                 ▲                  │
//!                 └── what follows ──┴──▶ invariants after each · trace and its hash · what was reached
//! ```
//!
//! # A run
//! There are faults for sixty virtual seconds: crashes, power cuts, cut links, pauses, slow and full disks, failing engines, clocks that drift and jump. Then everything is
//! mended. Each partition has to serve again within a time limit, each item is read once more, and the replicas must become equal. Then the history of each item is checked for
//! linearizability.
//!
//! # Map
//! - `world`: the loop. `time`, `rng`, `plan`, `trace`, [`Reached`]: what a run consists of, and its result.
//! - `node`, `boot`, `rebuild`: what a node keeps, how it starts, dies and returns.
//! - `drive`: calls the components' steps. `observed`, `outbox`, `answers`: what they report, send and answer.
//! - `reads`, `eventual`, `snapshots`: reads, and snapshots that are sent. `network`, `callers`, `calling`: messages and requests.
//! - `faults`, `fault_plan`, `aimed`, `blackout`: what goes wrong, and when.
//! - `catalog`: tables that are created and deleted. `following`: streams of changes. `regions`, `indexes`: other readers of changes.
//! - `invariants`: one file each. `checks`: those that involve several nodes. `comparison`: of replicas.
//! - [`run_many`]: many seeds at once.
//! - [`history`]: what callers saw, and the checker. [`requests`]: how they ask. The tests of real processes use both as well.
//!
//! # Replay
//! With the same code and toolchain, a seed gives the same run, event by event. All random values come from the seed, and election timeouts in raft-rs are constant, because each
//! replica's range is one tick wide. raft-rs iterates over maps with a constant hasher, so a failing seed is noted with its toolchain. A test runs a seed twice and compares the
//! hashes of the traces.
//!
//! # Blind spots
//! - The threads of fjall and sled are outside. They have crash tests of their own.
//! - Clocks run at most 10% too fast or too slow.
//! - What the server does with a request before a replica gets it, and the tasks that send changes to indexes and regions, are simulated by
//!   code of the simulator's own.

mod aimed;
mod blackout;
mod boot;
mod callers;
mod calling;
mod catalog;
mod checks;
mod comparison;
mod crash;
mod drive;
mod endpoint;
mod engine;
mod fault_plan;
mod faults;
mod following;
pub mod history;
mod indexes;
mod invariants;
mod items;
mod many;
mod network;
mod node;
mod observed;
mod outbox;
mod plan;
mod reached;
mod reads;
mod rebuild;
mod regions;
pub mod requests;
pub mod rng;
mod snapshots;
mod tables;
mod tasks;
mod time;
mod trace;
mod upkeep;
mod world;

pub use invariants::Violation;
pub use many::{all_cores, run_many};
pub use reached::{REQUIRED, Reached};
pub use stator_storage::mutation;
pub use trace::Sink;

use std::panic::{AssertUnwindSafe, catch_unwind};

use trace::Trace;
use world::World;

/// What came of a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outcome {
    /// Its seed.
    pub seed: u64,
    /// The hash of its whole trace.
    pub hash: u64,
    /// How many events the trace has.
    pub events: u64,
    /// What was reached.
    pub reached: Reached,
    /// What failed, if something did.
    pub failure: Option<Violation>,
}

/// Runs a seed. Each line of the trace goes to `sink`, if there is one.
#[must_use]
pub fn run(seed: u64, sink: Option<Sink>) -> Outcome {
    let mut world = World::new(seed, Trace::new(sink));
    // Hosts keep panics of their groups to themselves; what gets here comes from the log, the engine or the simulator.
    if let Err(panic) = catch_unwind(AssertUnwindSafe(|| world.run())) {
        let text = panic.downcast_ref::<&str>().copied();
        let text = text.or_else(|| panic.downcast_ref::<String>().map(String::as_str));
        world.fail(format!("it panicked: {}", text.unwrap_or("without a message")));
    }
    Outcome {
        seed,
        hash: world.trace.hash(),
        events: world.trace.lines(),
        reached: world.reached,
        failure: world.failure,
    }
}
