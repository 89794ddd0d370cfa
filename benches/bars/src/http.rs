//! DynamoDB's HTTP API compared with gRPC, and with other implementations of the API.
//!
//! The other implementations are only measured if `scripts/check/differential.sh` has installed them.
//! Each runs alone, with its data on disk if possible.

use std::fs;
use std::net::TcpStream;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use serde_json::Value;

use crate::cluster::{Cluster, free_ports, stator};
use crate::report::{Outcome, float_median};
use crate::{Scale, root};
use stator_test_support::process::{directory, eventually, finish_within};

pub(crate) const CLAIM: &str = "One node: a GetItem over HTTP takes at most 1.7 times the processor time of one over gRPC, and a PutItem no more \
    extra time than that. Reads and writes are faster than in every other implementation of DynamoDB's API that is installed here.";

/// The extra processor time that a GetItem over HTTP may take, as a fraction of the time over gRPC.
const EXTRA_MAX: f64 = 0.7;
const WORKLOADS: [&str; 2] = ["get", "put"];
const GRPC: [&str; 1] = ["--grpc-only"];
const HTTP: [&str; 2] = ["--target", "dynamodb"];
/// The timeout of a run. Other implementations may load data slowly.
const PATIENCE: Duration = Duration::from_secs(300);

pub(crate) fn run(scale: Scale) -> Outcome {
    let mut outcome = Outcome::default();
    let dir = directory();
    let cluster = Cluster::start(dir.path(), scale, &["--nodes", "1"]);
    let mut extra_max = 0.0;
    for workload in WORKLOADS {
        let (mut grpc, mut http) = (Vec::new(), Vec::new());
        for _ in 0..scale.of(3, 1) {
            for (options, runs) in [(&GRPC[..], &mut grpc), (&HTTP[..], &mut http)] {
                let run = bench(
                    dir.path(),
                    scale,
                    &["--workload", workload, "--cluster", "data"],
                    options,
                );
                runs.push(run.expect("the node is measured"));
            }
        }
        let [grpc, http] = [grpc, http].map(|runs| middle(&runs, "pids_cpu_us_per_op"));
        outcome
            .figure(format!("processor time of a {workload} over gRPC"), format!("{grpc:.1} µs"));
        outcome.figure("the same over HTTP", format!("{http:.1} µs, {:.2}x", http / grpc));
        if workload == "get" {
            extra_max = EXTRA_MAX * grpc;
        }
        let is_cheap = http - grpc <= extra_max;
        outcome.require_in_full(scale, is_cheap, format!("a {workload} over HTTP costs too much"));
    }

    let own = ["--endpoints", &cluster.endpoints[0]];
    let own = WORKLOADS.map(|workload| speed(dir.path(), scale, workload, &own));
    outcome.figure("Stator, 16 callers", shown(own));
    drop(cluster);
    for name in ["dynoxide", "dynalite", "moto"] {
        let [port] = free_ports();
        let Some(_emulator) = Emulator::start(name, port, dir.path()) else { continue };
        let endpoint = format!("http://127.0.0.1:{port}");
        let options = ["--endpoints", &endpoint];
        let speeds = WORKLOADS.map(|workload| speed(dir.path(), scale, workload, &options));
        outcome.figure(format!("{name}, 16 callers"), shown(speeds));
        let is_ahead = own.iter().zip(&speeds).all(|(own, other)| own > other);
        outcome.require_in_full(scale, is_ahead, format!("{name} is faster"));
    }
    outcome
}

/// Measures the operations per second over HTTP. `None` if the benchmark fails.
fn speed(dir: &Path, scale: Scale, workload: &str, options: &[&str]) -> Option<f64> {
    let workload = ["--workload", workload, "--target", "dynamodb", "--clients", "16"];
    bench(dir, scale, &workload, options)?["ops_per_sec"].as_f64()
}

fn shown(speeds: [Option<f64>; 2]) -> String {
    let [get, put] =
        speeds.map(|speed| speed.map_or("failed".to_owned(), |speed| format!("{speed:.0}/s")));
    format!("get {get}, put {put}")
}

/// Runs the benchmark, and returns its results.
fn bench(dir: &Path, scale: Scale, what: &[&str], options: &[&str]) -> Option<Value> {
    let mut command = stator(dir, scale);
    let (seconds, records) = scale.of(("8", "2000"), ("1", "100"));
    command.args(["bench", "--json", "run.json", "--warmup", "1", "--seconds", seconds]);
    command.args(["--records", records]).args(what).args(options);
    let ended = finish_within(PATIENCE, command, "");
    if ended.code != Some(0) {
        println!("  {}", ended.err.trim());
        return None;
    }
    serde_json::from_slice(&fs::read(dir.join("run.json")).ok()?).ok()
}

/// The median of a value.
fn middle(runs: &[Value], name: &str) -> f64 {
    float_median(runs.iter().filter_map(|run| run[name].as_f64()).collect())
}

/// Another implementation of DynamoDB's API. Its process ends when this is dropped.
struct Emulator(Child);

impl Emulator {
    /// Starts the implementation, if it is installed.
    fn start(name: &str, port: u16, dir: &Path) -> Option<Self> {
        let peers = root().join("target/differential");
        let (program, more): (_, &[&str]) = match name {
            "dynoxide" => {
                ("dynoxide/bin/dynoxide", &["--host", "127.0.0.1", "--db-path", "dynoxide.db"])
            }
            "dynalite" => {
                let more = &["--host", "127.0.0.1", "--path", "dynalite", "--createTableMs", "0"];
                ("dynalite/node_modules/.bin/dynalite", more)
            }
            _ => ("moto/bin/moto_server", &["-H", "127.0.0.1"]),
        };
        let program = peers.join(program);
        if !program.exists() {
            println!("  {name} is not installed");
            return None;
        }
        let flag = if name == "moto" { "-p" } else { "--port" };
        let mut command = Command::new(program);
        command.args(more).arg(flag).arg(port.to_string()).current_dir(dir);
        command.stdout(Stdio::null()).stderr(Stdio::null());
        let emulator = Self(command.spawn().expect("it starts"));
        assert!(
            eventually(|| TcpStream::connect(("127.0.0.1", port)).is_ok()),
            "{name} does not listen"
        );
        Some(emulator)
    }
}

impl Drop for Emulator {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
