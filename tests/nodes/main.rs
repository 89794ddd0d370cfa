//! Whole nodes and real clients in virtual time, from one seed.
//!
//! ```text
//!  seed ──▶ hosts that take turns in one thread: ──▶ checks, and a hash of everything that happened
//!           three nodes, one of another region,
//!           and a host with clients
//!           └ faults: killed, paused and cut off nodes, cut links, wrong clocks, full disks, lost engines and disks, a fourth node
//! ```
//!
//! The simulator in `tests/sim` runs the replicas of nodes, and injects faults between any two
//! operations on the disk. This one also runs the server around them: listeners, admission,
//! routing, forwarding, membership, gRPC, lanes and DynamoDB's API over HTTP.
//!
//! Each scenario is a named test with a few seeds: see `-- --list`. Numbers after a scenario select
//! other seeds. [`commands`] lists these forms.
//! ```text
//! cargo test --workspace --test nodes -- zones
//! cargo test --workspace --profile sim --test nodes -- zones 0 100
//! ```
//! The profile `sim` optimizes the code, and keeps its assertions.
//!
//! # Map
//! [`machine`]: hosts and their time. [`network`]: sockets. [`storage`]: disks and engines. [`cluster`]: nodes and faults. [`process`]: one node. [`round`]: the clients, and what is
//! checked. The callers and their histories are those of the chaos tests. [`http`]: further
//! callers, which send requests as SDKs do. [`splits`]: the splits during a round or a scenario.
//! [`losses`]: scenarios in which nodes are lost for good, beside full disks and rebuilds.
//! [`jobs`]: backups, exports and other jobs, while nodes crash or the backup store fails.
//! [`mixed`]: random combinations of features, changes and faults.
//! [`routes`]: the share of forwarded gets on nine nodes.
//! [`unrecorded_split`]: requests and shards while the catalog cannot record a split.
//! [`outdated_record`]: refusals by a node that does not reach the catalog.
//! [`feeds`]: an index and a region with 64 partitions, and reads of the index while it splits.
//! [`vectors`]: searches after crashes, splits, moves and other events.
//! [`triggers`]: the delivery of changes through such events.
//! [`zones`]: distant zones, their loss, and the placement of replicas and leaders.
//! [`distant_snapshot`]: the bytes that a snapshot keeps in flight.
//! [`isolation`]: writes on a node that reaches no other one.
//! [`unreachable_leader`]: requests on nodes that do not reach their leader.
//! [`retries`]: the retries of SDKs, late writes, and strong reads while clocks stop.
//! [`mutations`]: the bugs planted in routing.
//! [`scenario`] runs these fifteen.

#![allow(clippy::print_stdout)]

mod cluster;
mod commands;
mod coverage;
mod distant_snapshot;
mod feeds;
mod http;
mod isolation;
mod jobs;
mod losses;
mod machine;
mod mixed;
mod mutations;
mod network;
mod outdated_record;
mod process;
mod retries;
mod round;
mod routes;
mod scenario;
mod splits;
mod storage;
mod triggers;
mod unreachable_leader;
mod unrecorded_split;
mod vectors;
mod zones;

use std::cell::Cell;
use std::ops::Range;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Instant;

use stator_model::sync::Mutex;

use crate::cluster::{CLIENTS, Cluster};
use crate::coverage::Coverage;
use crate::machine::{Host, World};
use crate::round::Progress;

/// The seeds that `cargo test` runs. It also runs seed `SEEDS.end` twice to check determinism.
const SEEDS: Range<u64> = 0..2;
/// How long faults are injected, in virtual time.
const FAULTS_MS: u64 = 12_000;
/// A seed fails if its run takes longer than this in virtual time.
const ROUND_MS: u64 = 300_000;

/// The system's allocator would take a quarter of a seed's time.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

thread_local! {
    /// The last panic on this thread, recorded to fail the run. tokio catches task panics, so they
    /// would otherwise look like broken connections.
    static PANIC: Cell<Option<String>> = const { Cell::new(None) };
}

/// The result of a seed.
struct Outcome {
    result: Result<usize, String>,
    hash: u64,
    trace: Vec<String>,
    ms: u64,
    coverage: Coverage,
}

/// Runs a seed.
fn run(seed: u64, keeps_trace: bool) -> Outcome {
    let dir = tempfile::tempdir().expect("a directory");
    let world = World::new(seed, keeps_trace);
    let mut cluster = Cluster::start(&world, seed, dir.path(), None, Box::new(|_, _, _| ()));
    let progress = Arc::new(Mutex::new(Progress::default()));
    let mut clients =
        Host::start(&world, CLIENTS, 0, round::run(seed, world.clone(), progress.clone()));
    let (mut ms, mut until_ms) = (0, None);
    let result = loop {
        world.tick(cluster.hosts().chain([&mut clients]));
        ms += 1;
        if let Some(why) = PANIC.take().or_else(|| cluster.failure()) {
            break Err(why);
        }
        let mut progress = progress.lock();
        if let Some(result) = progress.result.take() {
            break result;
        }
        if ms > ROUND_MS {
            break Err("the round does not end".to_owned());
        }
        if progress.has_begun && !progress.is_repaired {
            let until_ms = *until_ms.get_or_insert(ms + FAULTS_MS);
            cluster.inject_faults(ms, ms > until_ms);
            progress.is_repaired = ms > until_ms;
        }
    };
    let (hash, trace) = world.trace();
    clients.kill();
    let mut coverage = cluster.stop();
    coverage.merge(&progress.lock().coverage);
    let result = PANIC.take().map_or(result, Err);
    Outcome { result, hash, trace, ms, coverage }
}

/// Calls `run` for each value in parallel, with one thread per processor. Panics if there is no
/// value.
fn on_all_processors<T: Send>(values: impl Iterator<Item = T> + Send, run: impl Fn(T) + Sync) {
    let mut values = values.peekable();
    assert!(values.peek().is_some(), "the arguments select nothing to run");
    let values = Mutex::new(values);
    let next = || values.lock().next();
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    std::thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| {
                while let Some(value) = next() {
                    run(value);
                }
            });
        }
    });
}

/// Runs a seed and prints its result. Returns whether it passed.
fn check(seed: u64, total: &Mutex<Coverage>) -> bool {
    let begun = Instant::now();
    let Outcome { result, hash, ms, coverage, .. } = run(seed, false);
    total.lock().merge(&coverage);
    let (s, took) = (ms / 1000, begun.elapsed().as_secs_f64());
    match &result {
        Ok(calls) => {
            println!("seed {seed}: {calls} calls in {s} s, hash {hash:016x}, took {took:.1} s");
        }
        Err(why) => println!(
            "seed {seed} FAILED after {s} s: {why}\n  cargo test --workspace --profile sim --test nodes -- trace {seed} FILE"
        ),
    }
    result.is_ok()
}

/// Runs the seeds. Returns whether all passed and each coverage event occurred at least once.
fn run_seeds(seeds: Range<u64>) -> bool {
    let (failed, total) = (AtomicUsize::new(0), Mutex::default());
    on_all_processors(seeds.clone(), |seed| {
        failed.fetch_add(usize::from(!check(seed, &total)), Relaxed);
    });
    let failed = failed.into_inner();
    let has_reached_all = total.lock().report();
    println!("{} seeds, {failed} failed", seeds.count());
    failed == 0 && has_reached_all
}

/// Runs a seed twice. Returns whether it passed and both traces are identical.
fn replay(seed: u64) -> bool {
    let outcomes = Mutex::new(Vec::new());
    on_all_processors(0..2, |_| {
        let outcome = run(seed, true);
        outcomes.lock().push(outcome);
    });
    let outcomes = outcomes.lock();
    let [first, second] = &outcomes[..] else { return false };
    if first.hash == second.hash {
        println!(
            "seed {seed} did the same twice: {} events, {:?}",
            first.trace.len(),
            first.result
        );
        return first.result.is_ok();
    }
    let at = first.trace.iter().zip(&second.trace).take_while(|(one, other)| one == other).count();
    let [one, other] = [first, second].map(|it| it.trace.get(at));
    println!("seed {seed} did something else the second time, at event {at}: {one:?}, {other:?}");
    false
}

/// Runs a seed, and writes its trace to a file. Returns whether it passed.
fn write_trace(seed: u64, file: &str) -> bool {
    let outcome = run(seed, true);
    std::fs::write(file, outcome.trace.join("\n")).expect("the file is written");
    println!("{:?}", outcome.result);
    outcome.result.is_ok()
}

fn main() -> ExitCode {
    let print = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        PANIC.set(Some(panic.to_string()));
        print(panic);
    }));
    commands::run()
}
