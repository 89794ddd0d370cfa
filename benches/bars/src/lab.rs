//! The settings of a row, its cluster, and runs of `stator bench` on that cluster.

use std::path::Path;
use std::process::Command;
use std::time::Duration;
use std::{fmt, fs};

use serde_json::Value;
use tempfile::TempDir;

use crate::Scale;
use crate::cluster::{Cluster, stator};
use crate::plot::figure;
use stator_test_support::process::{directory, finish_within};

/// How long a run may take in addition to its measured time, mostly for loading.
const RUN_EXTRA: Duration = Duration::from_secs(1800);

/// The length and the number of runs.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Lengths {
    pub(crate) seconds: u32,
    pub(crate) warmup: u32,
    pub(crate) rounds: u32,
    pub(crate) records: u64,
    /// The length of the soak test, and its operations per second.
    pub(crate) soak_minutes: u32,
    pub(crate) soak_rate: u32,
}

impl fmt::Display for Lengths {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { seconds, warmup, rounds, .. } = self;
        write!(f, "{rounds} on each, of {seconds} s after {warmup} s")
    }
}

/// The results of runs of one workload.
#[derive(Clone, Debug, Default)]
pub(crate) struct Runs(pub(super) Vec<Value>);

impl Runs {
    /// Returns a value of each run, in ascending order.
    fn sorted(&self, pointer: &str) -> Vec<f64> {
        let of = |run: &Value| run.pointer(pointer).and_then(Value::as_f64);
        let mut figures: Vec<f64> = self.0.iter().filter_map(of).collect();
        assert_eq!(figures.len(), self.0.len(), "{pointer} is missing in {:?}", self.0);
        figures.sort_by(f64::total_cmp);
        figures
    }

    /// The median of a value; the upper one of two.
    pub(crate) fn middle(&self, pointer: &str) -> f64 {
        let figures = self.sorted(pointer);
        figures[figures.len() / 2]
    }

    fn spread(&self, pointer: &str) -> (f64, f64) {
        let figures = self.sorted(pointer);
        (figures[0], figures[figures.len() - 1])
    }

    /// The median and the range, as text.
    pub(crate) fn with_range(&self, pointer: &str) -> String {
        let (low, high) = self.spread(pointer);
        format!("{} [{}, {}]", figure(self.middle(pointer)), figure(low), figure(high))
    }
}

/// The settings of a row, and a cluster that starts on first use.
pub(crate) struct Lab {
    pub(crate) scale: Scale,
    pub(crate) lengths: Lengths,
    stator: Option<Cluster>,
    is_loaded: bool,
    dir: TempDir,
}

impl Lab {
    pub(crate) fn new(settings: &Value) -> Self {
        let number = |name: &str| {
            let number = settings[name].as_u64().and_then(|number| u32::try_from(number).ok());
            number.unwrap_or_else(|| panic!("invalid {name} in {settings}"))
        };
        let lengths = Lengths {
            seconds: number("seconds"),
            warmup: number("warmup"),
            rounds: number("rounds"),
            records: number("records").into(),
            soak_minutes: number("minutes"),
            soak_rate: number("rate"),
        };
        let scale = if settings["is_quick"] == true { Scale::Small } else { Scale::Full };
        Self { scale, lengths, stator: None, is_loaded: false, dir: directory() }
    }

    /// The cluster of Stator.
    pub(crate) fn stator(&mut self) -> &Cluster {
        let (dir, scale) = (self.dir.path(), self.scale);
        self.stator.get_or_insert_with(|| Cluster::start(dir, scale, &[]))
    }

    /// Runs the benchmark once, and returns its results.
    pub(crate) fn bench(&mut self, arguments: &[&str]) -> Value {
        let command = self.command(arguments);
        self.finish(command)
    }

    /// Returns the command for a run with these arguments. It only loads records on the first run.
    pub(crate) fn command(&mut self, arguments: &[&str]) -> Command {
        let mut command = stator(self.dir.path(), self.scale);
        let Lengths { seconds, warmup, records, .. } = self.lengths;
        self.stator();
        command.args(["bench", "--json", "run.json", "--cluster", "data"]);
        let has = |flag: &str| arguments.contains(&flag);
        let lengths =
            [("--seconds", seconds.into()), ("--warmup", warmup.into()), ("--records", records)];
        for (flag, value) in lengths {
            if !has(flag) {
                command.args([flag, &value.to_string()]);
            }
        }
        // Rows with their own table load it themselves.
        if !has("--table") && std::mem::replace(&mut self.is_loaded, true) {
            command.arg("--no-load");
        }
        command.args(arguments);
        command
    }

    /// Runs a command from [`Self::command`] to its end.
    pub(crate) fn finish(&self, command: Command) -> Value {
        let printed = finish_within(
            RUN_EXTRA + Duration::from_secs(2 * u64::from(self.lengths.seconds)),
            command,
            "",
        );
        let printed = printed.ok();
        let run = read(&self.dir.path().join("run.json"));
        println!("  {}", line(&run, &printed));
        run
    }

    /// A directory for temporary files.
    pub(crate) fn dir(&self) -> &Path {
        self.dir.path()
    }
}

fn read(file: &Path) -> Value {
    let text = fs::read(file).expect("figures");
    serde_json::from_slice(&text).expect("JSON")
}

/// Formats the result of a run as one line.
fn line(run: &Value, printed: &str) -> String {
    let of = |name: &str| run[name].as_f64().map_or_else(|| printed.to_owned(), figure);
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
