//! How throughput depends on the number of items and partitions.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, BufReader};
use std::path::Path;

use serde_json::Value;

use super::judge::{Bar, judge};
use super::lab::{Lab, Runs, Target};
use crate::cluster::disk_read_bytes;
use crate::report::Outcome;

pub(super) const CLAIM: &str = "Throughput of puts and strongly consistent gets at 10 million items: at least 70% of that at 100,000; with 1,000 partitions: \
    at least 70% of that with 12. Before each run on the large table, the engines' files are read once, so that the \
    system's page cache has them. (Takes about half an hour and 30 GiB of disk; run when it is named, or with `--all`.)";

struct Table {
    name: &'static str,
    records: u64,
    partitions: u32,
}

impl Table {
    /// Runs the benchmark on this table. Without `--no-load`, it creates and fills the table first.
    fn bench(&self, lab: &mut Lab, arguments: &[&str]) -> Value {
        let (records, partitions) = (self.records.to_string(), self.partitions.to_string());
        let table = ["--table", self.name, "--records", &records, "--partitions", &partitions];
        lab.bench(Target::Stator, &[&table, arguments].concat())
    }

    /// Runs a workload. Adds `read_bytes_per_op` to its figures: what the nodes have read from the disk, and not from the page cache.
    fn measure(&self, lab: &mut Lab, workload: &str) -> Value {
        let pids = lab.stator().pids();
        let read = || pids.iter().flatten().map(|pid| disk_read_bytes(*pid)).sum::<u64>();
        let before = read();
        let mut run = self.bench(lab, &["--workload", workload, "--no-load"]);
        let seconds = f64::from(lab.lengths.seconds + lab.lengths.warmup);
        let operations = run["ops_per_sec"].as_f64().unwrap_or_default() * seconds;
        run["read_bytes_per_op"] =
            (read().saturating_sub(before) as f64 / operations.max(1.0)).into();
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
    let tables = [
        Table { name: "small", records, partitions: 12 },
        Table { name: "many-items", records: records * 100, partitions: 12 },
        Table { name: "many-partitions", records, partitions: 1_000 },
    ];
    let mut ran: BTreeMap<(&str, &str), Runs> = BTreeMap::new();
    for table in &tables {
        table.bench(lab, &["--workload", "get", "--seconds", "1"]);
    }
    for _ in 0..lab.lengths.rounds {
        for table in &tables {
            for workload in ["put", "get"] {
                if table.records > lab.lengths.records {
                    lab.stator().dirs().iter().for_each(|dir| read_files(&dir.join("engine")));
                }
                let run = table.measure(lab, workload);
                ran.entry((table.name, workload)).or_default().0.push(run);
            }
        }
    }
    for workload in ["put", "get"] {
        let small = &ran[&("small", workload)];
        for table in &tables {
            let runs = &ran[&(table.name, workload)];
            let what =
                format!("{workload}, {} items, {} partitions", table.records, table.partitions);
            let (cpu, read) =
                (runs.middle("/pids_cpu_us_per_op"), runs.middle("/read_bytes_per_op"));
            let each = format!(
                "each takes {cpu:.0} µs of the nodes' CPU time and reads {read:.0} bytes from the disk"
            );
            outcome.figure(&what, format!("{}; {each}", runs.summary()));
            if table.name != "small" {
                let ratio = runs.middle("/ops_per_sec") / small.middle("/ops_per_sec").max(1e-9);
                judge(
                    &mut outcome,
                    lab.scale,
                    &format!("{what}, of the small table's"),
                    ratio,
                    "x",
                    Bar::AtLeast(0.7),
                );
            }
        }
    }
    outcome
}
