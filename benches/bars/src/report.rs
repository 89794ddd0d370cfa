//! Prints results to the terminal, and writes them to a page.
//!
//! The page starts with a table of its sections. It has a section for each bar, so that one bar can
//! be run again and replace only its own section.

use std::fmt::{self, Display};
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use crate::Scale;
use stator_test_support::process::{directory, finish, program};

/// The result of a bar.
#[derive(Debug, Default)]
pub(crate) struct Outcome {
    figures: Vec<(String, String)>,
    /// Charts, with their file names.
    plots: Vec<(String, String)>,
    /// For each result with a target: its name, value, target and verdict, as cells of a table.
    pub(crate) verdicts: Vec<String>,
    /// The requirements that were not met.
    pub(crate) misses: Vec<String>,
}

impl Outcome {
    /// The result of a bar that panicked.
    pub(crate) fn panicked() -> Self {
        let misses = vec!["the run panicked; see above".to_owned()];
        Self { misses, ..Self::default() }
    }

    /// Adds a value to report.
    pub(crate) fn figure(&mut self, name: impl Into<String>, value: impl Display) {
        let (name, value) = (name.into(), value.to_string());
        println!("  {name}: {value}");
        self.figures.push((name, value));
    }

    /// Adds a chart, as SVG.
    pub(crate) fn plot(&mut self, name: impl Into<String>, svg: String) {
        self.plots.push((name.into(), svg));
    }

    /// Adds a requirement for every scale and machine.
    pub(crate) fn require(&mut self, holds: bool, what: impl Into<String>) {
        if !holds {
            self.misses.push(what.into());
        }
    }

    /// Adds a requirement for the full scale, which needs an optimized build and an idle machine.
    pub(crate) fn require_in_full(&mut self, scale: Scale, holds: bool, what: impl Into<String>) {
        self.require(holds || scale == Scale::Small, what);
    }
}

/// A bar that was run.
pub(crate) struct Ran {
    pub(crate) name: &'static str,
    pub(crate) claim: &'static str,
    pub(crate) outcome: Outcome,
    pub(crate) took: Duration,
}

impl Display for Ran {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = self.took.as_secs();
        match self.outcome.misses.as_slice() {
            [] => write!(f, "PASS {} ({seconds} s)", self.name),
            misses => write!(f, "FAIL {} ({seconds} s): {}", self.name, misses.join("; ")),
        }
    }
}

/// Formats seconds with milliseconds.
pub(crate) fn seconds(time: Duration) -> String {
    format!("{:.3} s", time.as_secs_f64())
}

/// Formats bytes as MiB.
pub(crate) fn mib(bytes: u64) -> String {
    #[allow(clippy::cast_precision_loss)]
    let mib = bytes as f64 / f64::from(1 << 20);
    format!("{mib:.0} MiB")
}

/// The median; the upper one of two.
pub(crate) fn median<T: Ord + Copy>(values: &[T]) -> Option<T> {
    let mut sorted = values.to_vec();
    sorted.sort_unstable();
    sorted.get(sorted.len() / 2).copied()
}

/// The median. For an even count, returns the upper middle value. Panics without figures.
pub(crate) fn float_median(mut figures: Vec<f64>) -> f64 {
    figures.sort_by(f64::total_cmp);
    figures[figures.len() / 2]
}

/// The start of the page.
const HEAD: &str = "# Benchmarks\n\nThe project's targets, each with its method and its latest result. [Performance](../performance.md) has the figures for users. `scripts/compare.sh` measures Stator beside etcd and beside bare parts of itself; \
`scripts/bars.sh` measures recovery, start and resources. Unless a section says otherwise, both use the release build, and the nodes of both databases run with the scheduling policy `SCHED_BATCH`. Each script writes the sections that it ran. \
Figures are medians, with the lowest and the highest in brackets. The load generator shares the machine's cores with what it measures.\n";

/// A page of results.
pub(crate) struct Page {
    /// The file of the page. Charts are in a directory next to it, with the same name.
    pub(crate) file: PathBuf,
}

impl Page {
    /// Writes the sections of the bars that ran, in this order, and keeps the others.
    pub(crate) fn keep(&self, order: &[&str], ran: &[Ran]) {
        let before = fs::read_to_string(&self.file).unwrap_or_default();
        let (mut results, mut sections) = (String::new(), String::new());
        for name in order {
            let kept =
                || before.split("\n## ").find(|section| section.starts_with(&format!("{name}\n")));
            let section = match ran.iter().find(|ran| ran.name == *name) {
                Some(ran) => self.section(ran),
                None => kept().map(|kept| kept.trim_end().to_owned()).unwrap_or_default(),
            };
            // The bold line of a section starts with PASS or FAIL.
            if let Some(result) = section.lines().find_map(|line| line.strip_prefix("**")) {
                let result = if result.starts_with("PASS") { "reached" } else { "missed" };
                results += &format!("| [{name}](#{name}) | {result} |\n");
                sections += &format!("\n## {section}\n");
            } else {
                results += &format!("| {name} | not run yet |\n");
            }
        }
        let page = format!("{HEAD}\n| section | targets |\n|---|---|\n{results}{sections}");
        fs::create_dir_all(self.file.parent().expect("a directory")).expect("it is there");
        fs::write(&self.file, page).expect("the page is written");
    }

    fn section(&self, ran: &Ran) -> String {
        let mut text = format!("{}\n{}\n\n", ran.name, ran.claim);
        text += &format!("**{ran}**, {}\n", machine());
        if !ran.outcome.figures.is_empty() {
            text += "\n| figure | value |\n|---|---|\n";
            for (name, value) in &ran.outcome.figures {
                text += &format!("| {name} | {value} |\n");
            }
        }
        let pictures = self.file.with_extension("");
        for (name, svg) in &ran.outcome.plots {
            fs::create_dir_all(&pictures).expect("a directory for pictures");
            fs::write(pictures.join(format!("{name}.svg")), svg).expect("the picture is written");
            let dir = pictures.file_name().unwrap_or_default().display();
            text += &format!("\n![{name}]({dir}/{name}.svg)\n");
        }
        text.trim_end().to_owned()
    }
}

/// Describes the machine and the program.
fn machine() -> String {
    let cores = std::thread::available_parallelism().map_or(0, usize::from);
    let cpu = fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    let model = cpu.lines().find_map(|line| line.strip_prefix("model name")?.split_once(": "));
    let dir = directory();
    let mut version = program(dir.path());
    version.arg("--version");
    let version = finish(version, "").ok();
    format!("{}, {cores} cores, {}", version.trim(), model.map_or("", |model| model.1))
}
