//! Whole nodes and real clients in virtual time, from one seed.
//!
//! ```text
//!  seed ──▶ hosts that take turns in one thread: ──▶ checks, and a hash of everything that happened
//!           three nodes, one of another region,
//!           and a host with clients
//!           └ faults: killed, paused and cut off nodes, cut links, wrong clocks, full disks, lost engines and disks, a fourth node
//! ```
//!
//! The simulator in `sim/` runs the replicas of nodes, and injects faults between any two
//! operations on the disk. This one also runs the server around them: listeners, admission,
//! routing, forwarding, membership, gRPC, lanes and DynamoDB's API over HTTP.
//!
//! `cargo test --workspace --test nodes` runs a few seeds. To run many, to see what one does, or to
//! find [planted bugs](mutations):
//! ```text
//! cargo test --workspace --profile sim --test nodes -- seeds 100 1100
//! cargo test --workspace --profile sim --test nodes -- trace 7 FILE
//! cargo test --workspace --profile sim --test nodes -- mutations
//! cargo test --workspace --profile sim --test nodes -- losses 0 300
//! cargo test --workspace --profile sim --test nodes -- routes
//! cargo test --workspace --profile sim --test nodes -- feeds 0 100
//! cargo test --workspace --profile sim --test nodes -- vectors 0 100
//! cargo test --workspace --profile sim --test nodes -- triggers 0 100
//! cargo test --workspace --profile sim --test nodes -- zones 0 100
//! cargo test --workspace --profile sim --test nodes -- jobs [FROM TO]
//! cargo test --workspace --profile sim --test nodes -- jobs calls [NUMBER]   # each store call fails in a run of its own
//! cargo test --workspace --profile sim --test nodes -- jobs mutations
//! cargo test --workspace --profile sim --test nodes -- jobs splits
//! cargo test --workspace --profile sim --test nodes -- jobs schedules 0 20
//! ```
//! The profile `sim` optimizes the code, and keeps its assertions. `jobs` and `losses` split their
//! table from seed 1000000 on.
//!
//! # Map
//! [`machine`]: hosts and their time. [`network`]: sockets. [`storage`]: disks and engines. [`cluster`]: nodes and faults. [`process`]: one node. [`round`]: the clients, and what is
//! checked. The callers and their histories are those of the chaos tests. [`http`]: further
//! callers, which send requests as SDKs do. [`splits`]: the splits during a round or a scenario.
//! [`losses`]: scenarios in which nodes are lost for good, beside full disks and rebuilds.
//! [`jobs`]: backups, exports and other jobs, while nodes crash or the backup store fails.
//! [`routes`]: the share of forwarded gets on nine nodes.
//! [`unrecorded_split`]: requests and shards while the catalog cannot record a split.
//! [`outdated_record`]: refusals by a node that does not reach the catalog.
//! [`feeds`]: an index and a region with 64 partitions, and reads of the index while it splits.
//! [`vectors`]: searches after crashes, splits, moves and other events.
//! [`triggers`]: the delivery of changes through such events.
//! [`zones`]: distant zones, their loss, and the placement of replicas and leaders.
//! [`scenario`] runs these nine.

#![allow(clippy::print_stdout)]

mod cluster;
mod coverage;
mod feeds;
mod http;
mod jobs;
mod losses;
mod machine;
mod mutations;
mod network;
mod outdated_record;
mod process;
mod round;
mod routes;
mod scenario;
mod splits;
mod storage;
mod triggers;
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
    let mut cluster = Cluster::start(&world, seed, dir.path(), None, Box::new(|_, _, _, _| ()));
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

/// Calls `run` for each value in parallel, with one thread per processor.
fn on_all_processors<T: Send>(values: impl Iterator<Item = T> + Send, run: impl Fn(T) + Sync) {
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

fn main() -> ExitCode {
    let print = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        PANIC.set(Some(panic.to_string()));
        print(panic);
    }));
    // Ignore flags such as `--nocapture`, which `cargo test` passes to all test programs.
    let arguments: Vec<String> =
        std::env::args().skip(1).filter(|word| !word.starts_with('-')).collect();
    let words: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let number = |text: &str| text.parse().expect("a seed is a number");
    let is_good = match words[..] {
        [] => {
            run_seeds(SEEDS)
                & replay(SEEDS.end)
                & losses::run_seeds(losses::SEEDS.chain([losses::SEED_WITH_SPLITS]))
                & jobs::run_seeds(jobs::SEEDS)
                & jobs::run_split_archive()
                & jobs::run_schedules(jobs::SEEDS)
                & routes::run()
                & unrecorded_split::run()
                & outdated_record::run()
                & feeds::run_seeds(feeds::SEEDS)
                & vectors::run_seeds(vectors::SEEDS)
                & triggers::run_seeds(triggers::SEEDS)
                & zones::run_seeds(zones::SEEDS)
        }
        ["routes"] => routes::run(),
        ["outdated_record"] => outdated_record::run(),
        ["jobs"] => jobs::run_seeds(jobs::SEEDS),
        ["jobs", "splits"] => jobs::run_split_archive(),
        ["jobs", "schedules", from, to] => jobs::run_schedules(number(from)..number(to)),
        ["jobs", "mutations"] => jobs::find_bugs(),
        ["jobs", "calls"] => jobs::fail_each_call(0..usize::MAX),
        ["jobs", "calls", call] => {
            let call: usize = call.parse().expect("the number of a call");
            jobs::fail_each_call(call..call + 1)
        }
        ["jobs", from, to] => jobs::run_seeds(number(from)..number(to)),
        ["losses", from, to] => losses::run_seeds(number(from)..number(to)),
        ["feeds", from, to] => feeds::run_seeds(number(from)..number(to)),
        ["vectors", from, to] => vectors::run_seeds(number(from)..number(to)),
        ["triggers", from, to] => triggers::run_seeds(number(from)..number(to)),
        ["zones", from, to] => zones::run_seeds(number(from)..number(to)),
        ["seeds", from, to] => run_seeds(number(from)..number(to)),
        ["replay", seed] => replay(number(seed)),
        ["trace", seed, file] => {
            let outcome = run(number(seed), true);
            std::fs::write(file, outcome.trace.join("\n")).expect("the file is written");
            println!("{:?}", outcome.result);
            outcome.result.is_ok()
        }
        ["mutations"] => mutations::find_all() & unrecorded_split::run() & jobs::find_bugs(),
        // Treat other arguments as a name filter for another test program, and run nothing.
        _ => true,
    };
    if is_good { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
