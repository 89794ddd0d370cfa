//! The databases that are compared, and runs of `stator bench` on them. Rows that need the same
//! runs share them.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use std::{fmt, fs};

use serde_json::Value;
use tempfile::TempDir;

use super::etcd::Etcd;
use super::plot::figure;
use crate::Scale;
use crate::cluster::{Cluster, stator};
use stator_test_support::process::{directory, finish_within};

/// How long a run may take in addition to its measured time, mostly for loading.
const RUN_EXTRA: Duration = Duration::from_secs(1800);

/// The length and the number of runs.
#[derive(Clone, Copy, Debug)]
pub(super) struct Lengths {
    pub(super) seconds: u32,
    pub(super) warmup: u32,
    pub(super) rounds: u32,
    pub(super) records: u64,
    /// The length of the soak test, and its operations per second.
    pub(super) soak_minutes: u32,
    pub(super) soak_rate: u32,
}

impl Lengths {
    pub(super) const FULL: Self = Self {
        seconds: 30,
        warmup: 10,
        rounds: 3,
        records: 100_000,
        soak_minutes: 60,
        soak_rate: 500,
    };
    pub(super) const QUICK: Self =
        Self { seconds: 3, warmup: 1, rounds: 1, records: 10_000, soak_minutes: 1, ..Self::FULL };
    pub(super) const SMALL: Self =
        Self { seconds: 1, warmup: 0, rounds: 1, records: 500, ..Self::FULL };
}

impl fmt::Display for Lengths {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { seconds, warmup, rounds, .. } = self;
        write!(f, "{rounds} on each, of {seconds} s after {warmup} s")
    }
}

/// The databases.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Target {
    Stator,
    Etcd,
    Echo,
}

impl Target {
    pub(super) const ALL: [Self; 3] = [Self::Stator, Self::Etcd, Self::Echo];

    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Stator => "Stator",
            Self::Etcd => "etcd",
            Self::Echo => "bare gRPC echo",
        }
    }
}

/// The results of runs of one workload on one database.
#[derive(Clone, Debug, Default)]
pub(super) struct Runs(pub(super) Vec<Value>);

impl Runs {
    /// Returns a value of each run, in ascending order.
    fn sorted(&self, pointer: &str) -> Vec<f64> {
        let of = |run: &Value| run.pointer(pointer).and_then(Value::as_f64);
        let mut figures: Vec<f64> = self.0.iter().filter_map(of).collect();
        assert_eq!(figures.len(), self.0.len(), "{pointer} is missing in {:?}", self.0);
        figures.sort_by(f64::total_cmp);
        figures
    }

    /// Whether every run has this value.
    pub(super) fn all_have(&self, pointer: &str) -> bool {
        self.0.iter().all(|run| run.pointer(pointer).is_some_and(Value::is_number))
    }

    /// The median of a value; the upper one of two.
    pub(super) fn middle(&self, pointer: &str) -> f64 {
        let figures = self.sorted(pointer);
        figures[figures.len() / 2]
    }

    pub(super) fn spread(&self, pointer: &str) -> (f64, f64) {
        let figures = self.sorted(pointer);
        (figures[0], figures[figures.len() - 1])
    }

    /// The median and the range, as text.
    pub(super) fn with_range(&self, pointer: &str) -> String {
        let (low, high) = self.spread(pointer);
        format!("{} [{}, {}]", figure(self.middle(pointer)), figure(low), figure(high))
    }

    /// The throughput and the p99, as text.
    pub(super) fn summary(&self) -> String {
        format!("{}/s, p99 {} ms", self.with_range("/ops_per_sec"), self.with_range("/p99_ms"))
    }

    /// The run with the median throughput.
    pub(super) fn typical(&self) -> &Value {
        let middle = self.middle("/ops_per_sec");
        let is = |run: &&Value| run["ops_per_sec"].as_f64() == Some(middle);
        self.0.iter().find(is).expect("it is one of them")
    }
}

/// The clusters. They are started on first use.
pub(super) struct Lab {
    pub(super) scale: Scale,
    pub(super) lengths: Lengths,
    stator: Option<Cluster>,
    etcd: Option<Option<Etcd>>,
    loaded: Vec<Target>,
    ran: BTreeMap<String, BTreeMap<Target, Runs>>,
    dir: TempDir,
}

impl Lab {
    pub(super) fn new(scale: Scale, lengths: Lengths) -> Self {
        let (ran, dir) = (BTreeMap::new(), directory());
        Self { scale, lengths, stator: None, etcd: None, loaded: Vec::new(), ran, dir }
    }

    /// The cluster of Stator.
    pub(super) fn stator(&mut self) -> &Cluster {
        let (dir, scale) = (self.dir.path(), self.scale);
        self.stator.get_or_insert_with(|| Cluster::start(dir, scale, &[]))
    }

    /// The etcd cluster. Tests do not use it, because their results must not depend on installed
    /// software.
    fn etcd(&mut self) -> Option<&Etcd> {
        let (dir, scale) = (self.dir.path(), self.scale);
        let start = || if scale == Scale::Full { Etcd::start(dir) } else { None };
        self.etcd.get_or_insert_with(start).as_ref()
    }

    /// The available databases.
    pub(super) fn targets(&mut self) -> Vec<Target> {
        let has_etcd = self.etcd().is_some();
        Target::ALL.into_iter().filter(|target| *target != Target::Etcd || has_etcd).collect()
    }

    /// Runs a workload with the default number of clients on all databases in turn.
    pub(super) fn runs(&mut self, workload: &str) -> BTreeMap<Target, Runs> {
        if let Some(ran) = self.ran.get(workload) {
            return ran.clone();
        }
        let targets = self.targets();
        let ran = self.in_turns(&targets, &["--workload", workload]);
        self.ran.insert(workload.to_owned(), ran.clone());
        ran
    }

    /// Runs all rounds of a benchmark. The databases take turns.
    pub(super) fn in_turns(
        &mut self,
        targets: &[Target],
        arguments: &[&str],
    ) -> BTreeMap<Target, Runs> {
        let mut ran: BTreeMap<Target, Runs> = BTreeMap::new();
        for _ in 0..self.lengths.rounds {
            for target in targets {
                ran.entry(*target).or_default().0.push(self.bench(*target, arguments));
            }
        }
        ran
    }

    /// Runs the benchmark once, and returns its results.
    pub(super) fn bench(&mut self, target: Target, arguments: &[&str]) -> Value {
        let command = self.command(target, arguments);
        self.finish(command)
    }

    /// Returns the command for a run with these arguments. It only loads records on the first run
    /// for a database.
    pub(super) fn command(&mut self, target: Target, arguments: &[&str]) -> Command {
        let mut command = stator(self.dir.path(), self.scale);
        let Lengths { seconds, warmup, records, .. } = self.lengths;
        command.args(["bench", "--json", "run.json"]);
        match target {
            Target::Stator => {
                self.stator();
                command.args(["--cluster", "data"]);
            }
            Target::Etcd => {
                let etcd = self.etcd().expect("etcd is installed");
                command.args(["--target", "etcd", "--endpoints", &etcd.endpoints.join(",")]);
                command.args(["--pids", &etcd.pids().join(",")]);
            }
            Target::Echo => {
                command.args(["--target", "echo"]);
            }
        }
        let has = |flag: &str| arguments.contains(&flag);
        let lengths =
            [("--seconds", seconds.into()), ("--warmup", warmup.into()), ("--records", records)];
        for (flag, value) in lengths {
            if !has(flag) {
                command.args([flag, &value.to_string()]);
            }
        }
        // Rows with their own table load it themselves.
        if !has("--table") {
            if self.loaded.contains(&target) {
                command.arg("--no-load");
            }
            self.loaded.push(target);
        }
        command.args(arguments);
        command
    }

    /// Runs a command from [`Self::command`] to its end.
    pub(super) fn finish(&self, command: Command) -> Value {
        let told = finish_within(
            RUN_EXTRA + Duration::from_secs(2 * u64::from(self.lengths.seconds)),
            command,
            "",
        );
        let told = told.ok();
        let run = read(&self.dir.path().join("run.json"));
        println!("  {}", line(&run, &told));
        run
    }

    /// A directory for temporary files.
    pub(super) fn dir(&self) -> &Path {
        self.dir.path()
    }
}

fn read(file: &Path) -> Value {
    let text = fs::read(file).expect("figures");
    serde_json::from_slice(&text).expect("JSON")
}

/// Formats the result of a run as one line.
fn line(run: &Value, told: &str) -> String {
    let of = |name: &str| run[name].as_f64().map_or_else(|| told.to_owned(), figure);
    format!(
        "{} {}: {}/s, p50 {} ms, p99 {} ms, errors {}",
        run["target"].as_str().unwrap_or_default(),
        run["workload"].as_str().unwrap_or_default(),
        of("ops_per_sec"),
        of("p50_ms"),
        of("p99_ms"),
        of("errors"),
    )
}
