//! How throughput depends on the number of items and partitions.

use std::fs::{self, File};
use std::io::{self, BufReader};
use std::path::Path;
use std::thread::sleep;
use std::time::Duration;

use serde_json::Value;

use super::judge::{Bar, judge};
use super::lab::{Lab, Runs, Target};
use crate::cluster::{disk_read_bytes, processor_time};
use crate::report::Outcome;

pub(super) const CLAIM: &str = "Throughput of puts and strongly consistent gets at 10 million items: at least 70% of that at 100,000; with 1,000 partitions: \
    at least 70% of that with 12. Each table has a cluster of its own. Its compactions get up to 30 s to end before each round, and its files are read into the page cache before each run. A cold get \
    runs before that reading. (Takes about half an hour and 30 GiB of disk; run when it is named, or with `--all`.)";

/// The runs of a round: the name, the workload, and whether the engines' files are read first.
const RUNS: [(&str, &str, bool); 3] =
    [("cold get", "get", false), ("get", "get", true), ("put", "put", true)];
/// How long a cluster gets at most to end its compactions.
const SETTLE_SECONDS: u32 = 30;

/// A table in a cluster of its own.
struct Table {
    lab: Lab,
    records: u64,
    partitions: u32,
    /// The results, in the order of `RUNS`.
    runs: [Runs; 3],
}

impl Table {
    fn load(like: &Lab, records: u64, partitions: u32) -> Self {
        let lab = Lab::new(like.scale, like.lengths);
        let mut table = Self { lab, records, partitions, runs: Default::default() };
        table.bench(&["--workload", "get", "--seconds", "1"]);
        table.settle();
        table
    }

    fn bench(&mut self, arguments: &[&str]) -> Value {
        let (records, partitions) = (self.records.to_string(), self.partitions.to_string());
        let table = ["--table", "growth", "--records", &records, "--partitions", &partitions];
        self.lab.bench(Target::Stator, &[&table, arguments].concat())
    }

    /// Waits until the nodes use less than a fifth of a core, so that their compactions do not slow
    /// down the next run.
    fn settle(&mut self) {
        let pids = self.lab.stator().pids();
        let used = || pids.iter().flatten().map(|pid| processor_time(*pid)).sum::<Duration>();
        for _ in 0..SETTLE_SECONDS {
            let before = used();
            sleep(Duration::from_secs(1));
            if used().saturating_sub(before) < Duration::from_millis(200) {
                return;
            }
        }
    }

    fn run_round(&mut self) {
        for (at, (_, workload, is_cached)) in RUNS.into_iter().enumerate() {
            if is_cached {
                self.lab.stator().dirs().iter().for_each(|dir| read_files(&dir.join("engine")));
            }
            let run = self.measure(workload);
            self.runs[at].0.push(run);
        }
        self.settle();
    }

    /// Runs a workload. Adds `read_bytes_per_op` to its figures: what the nodes have read from the
    /// disk, and not from the page cache.
    fn measure(&mut self, workload: &str) -> Value {
        let pids = self.lab.stator().pids();
        let read = || pids.iter().flatten().map(|pid| disk_read_bytes(*pid)).sum::<u64>();
        let before = read();
        let mut run = self.bench(&["--workload", workload, "--no-load"]);
        let seconds = f64::from(self.lab.lengths.seconds + self.lab.lengths.warmup);
        let operations = run["ops_per_sec"].as_f64().unwrap_or_default() * seconds;
        let bytes = read().saturating_sub(before) as f64;
        run["read_bytes_per_op"] = (bytes / operations.max(1.0)).into();
        run
    }
}

/// Reads all files below a directory. Skips those that a compaction removes meanwhile.
fn read_files(dir: &Path) {
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        let path = entry.path();
        if path.is_dir() {
            read_files(&path);
        } else if let Ok(file) = File::open(path) {
            let _ = io::copy(&mut BufReader::with_capacity(1 << 20, file), &mut io::sink());
        }
    }
}

pub(super) fn run(lab: &mut Lab) -> Outcome {
    let mut outcome = Outcome::default();
    let records = lab.lengths.records;
    let mut tables = [(records, 12), (records * 100, 12), (records, 1_000)]
        .map(|(records, partitions)| Table::load(lab, records, partitions));
    for _ in 0..lab.lengths.rounds {
        tables.iter_mut().for_each(Table::run_round);
    }
    outcome.figure("runs", lab.lengths);
    for (at, (name, _, is_cached)) in RUNS.into_iter().enumerate() {
        let rate = |table: &Table| table.runs[at].middle("/ops_per_sec");
        for (number, table) in tables.iter().enumerate() {
            let runs = &table.runs[at];
            let what = format!("{name}, {} items, {} partitions", table.records, table.partitions);
            let [cpu, read] =
                ["/pids_cpu_us_per_op", "/read_bytes_per_op"].map(|it| runs.middle(it));
            let each =
                format!("{cpu:.0} µs of the nodes' CPU time, {read:.0} bytes read from the disk");
            outcome.figure(&what, format!("{}; {each}", runs.summary()));
            if number > 0 && is_cached {
                let what = format!("{what}, of the small table's");
                let ratio = rate(table) / rate(&tables[0]).max(1e-9);
                judge(&mut outcome, lab.scale, &what, ratio, "x", Bar::AtLeast(0.7));
            }
        }
    }
    outcome
}
