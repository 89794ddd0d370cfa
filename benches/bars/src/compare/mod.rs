//! Compares Stator with etcd and with bare parts of itself, in one run on one machine.
//!
//! `scripts/compare.sh` runs all rows on a release build, and writes
//! `docs/development/benchmarks.md` and its plots. `scripts/compare.sh put get` runs some rows,
//! `--puts` those about the cost of puts, `--all` includes the slow ones, and `--quick` tries
//! everything in minutes and writes its page under `target/`. `scripts/bars.sh --small` runs the
//! rows at a small scale, to check that they work.
//!
//! # Map
//! - [`lab`]: the clusters, and runs of the benchmark, which rows share.
//! - [`etcd`]: the etcd members. [`judge`]: compares results with targets. [`levels`]: decides
//!   whether a value stops growing.
//! - Each other module has one or two rows.
//!
//! # Noise
//! Runs alternate between the databases. Results are medians with the lowest and the highest value.
//! All clusters run the whole time; an idle one uses about 1% of a core.

mod building;
mod callers;
mod cost;
mod embedded;
mod etcd;
mod eventual;
mod followed;
mod growth;
mod judge;
mod lab;
mod latency;
mod levels;
mod log;
mod one_writer;
#[allow(dead_code, unused_imports)]
#[path = "../../../../src/bench/plot/mod.rs"]
mod plot;
mod query;
mod soak;
mod throughput;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Instant;

use self::lab::{Lab, Lengths};
use crate::report::{Outcome, Page, Ran};
use crate::{Scale, root};

/// The modes in which a row runs by default, without being named on the command line.
#[derive(Clone, Copy, PartialEq, Eq)]
enum When {
    /// Always, also at the small scale.
    Always,
    /// In the comparison.
    Compared,
    /// In the comparison with `--all`.
    Asked,
    /// At the small scale. Otherwise only if it is named, as in `scripts/soak.sh`.
    Named,
}

/// A row of the comparison.
struct Row {
    name: &'static str,
    /// The target.
    claim: &'static str,
    run: fn(&mut Lab) -> Outcome,
    when: When,
}

const ROWS: [Row; 14] = [
    Row { name: "put", claim: throughput::PUT, run: throughput::put, when: When::Always },
    Row { name: "callers", claim: callers::CLAIM, run: callers::run, when: When::Compared },
    Row { name: "get", claim: throughput::GET, run: throughput::get, when: When::Always },
    Row { name: "get-eventual", claim: eventual::CLAIM, run: eventual::run, when: When::Always },
    Row { name: "latency", claim: latency::CLAIM, run: latency::run, when: When::Compared },
    Row { name: "embedded", claim: embedded::CLAIM, run: embedded::run, when: When::Always },
    Row { name: "one-writer", claim: one_writer::CLAIM, run: one_writer::run, when: When::Always },
    Row { name: "growth", claim: growth::CLAIM, run: growth::run, when: When::Asked },
    Row { name: "cost", claim: cost::CLAIM, run: cost::run, when: When::Always },
    Row { name: "query", claim: query::CLAIM, run: query::run, when: When::Always },
    Row { name: "followed", claim: followed::CLAIM, run: followed::run, when: When::Always },
    Row { name: "building", claim: building::CLAIM, run: building::run, when: When::Asked },
    Row { name: "log", claim: log::CLAIM, run: log::run, when: When::Asked },
    Row { name: "soak", claim: soak::CLAIM, run: soak::run, when: When::Named },
];

/// The rows that `--puts` selects.
const PUT_ROWS: [&str; 7] =
    ["put", "callers", "embedded", "one-writer", "growth", "cost", "followed"];

/// The sections of the page that this module writes.
pub(crate) fn names() -> impl Iterator<Item = &'static str> {
    ROWS.iter().map(|row| row.name)
}

/// Runs rows as requested on the command line. Returns whether all targets were reached.
pub(crate) fn main(mut arguments: Vec<String>) -> Result<bool, String> {
    let mut flag = |name: &str| {
        let before = arguments.len();
        arguments.retain(|argument| argument != name);
        arguments.len() < before
    };
    let (is_quick, is_all, is_puts) = (flag("--quick"), flag("--all"), flag("--puts"));
    let mut lengths = if is_quick { Lengths::QUICK } else { Lengths::FULL };
    let mut names = if is_puts { PUT_ROWS.map(String::from).to_vec() } else { Vec::new() };
    let mut arguments = arguments.into_iter();
    while let Some(argument) = arguments.next() {
        let length = match argument.as_str() {
            "--seconds" => &mut lengths.seconds,
            "--warmup" => &mut lengths.warmup,
            "--rounds" => &mut lengths.rounds,
            "--minutes" => &mut lengths.soak_minutes,
            "--rate" => &mut lengths.soak_rate,
            name if ROWS.iter().any(|row| row.name == name) => {
                names.push(argument);
                continue;
            }
            other => return Err(format!("{other} is no row and no option: {}", usage())),
        };
        let given = arguments.next().and_then(|text| text.parse().ok()).filter(|given| *given > 0);
        *length = given.ok_or_else(|| format!("{argument} wants a number: {}", usage()))?;
    }
    let is_wanted = |row: &&Row| match names.as_slice() {
        [] => row.when != When::Named && (is_all || row.when != When::Asked),
        names => names.iter().any(|name| name == row.name),
    };
    let ran = run(Scale::Full, lengths, is_wanted);
    let file = root().join(if is_quick {
        "target/compare/benchmarks.md"
    } else {
        "docs/development/benchmarks.md"
    });
    let page = Page { file };
    page.keep(&crate::sections(), &ran);
    println!("| row | result | value | target | |\n|---|---|---|---|---|");
    for ran in &ran {
        ran.outcome.verdicts.iter().for_each(|cells| println!("| {} | {cells} |", ran.name));
    }
    println!("see {}", page.file.display());
    Ok(ran.iter().all(|ran| ran.outcome.misses.is_empty()))
}

/// Runs rows at the small scale: the named ones, or all that support this scale.
pub(crate) fn small(names: &[&String]) -> Vec<Ran> {
    let is_named = |row: &Row| names.is_empty() || names.iter().any(|name| *name == row.name);
    let has_small_scale = |row: &Row| matches!(row.when, When::Always | When::Named);
    run(Scale::Small, Lengths::SMALL, |row| has_small_scale(row) && is_named(row))
}

/// Creates an SVG file from a chart, with its colours and a background.
fn picture(chart: &str) -> String {
    let paper = "<rect width=\"100%\" height=\"100%\" fill=\"var(--paper)\"/>";
    // The first element is the SVG element itself.
    chart.replacen(">\n", &format!(">\n<style>{}</style>\n{paper}\n", plot::STYLE), 1)
}

fn usage() -> String {
    let rows = ROWS.map(|row| row.name).join("|");
    format!(
        "scripts/compare.sh [--quick] [--all] [--puts] [--seconds N] [--warmup N] [--rounds N] [{rows}]...; scripts/soak.sh [--minutes N] [--rate N]"
    )
}

fn run(scale: Scale, lengths: Lengths, is_wanted: impl Fn(&&Row) -> bool) -> Vec<Ran> {
    let mut lab = Lab::new(scale, lengths);
    let run = |row: &Row| {
        println!("{}: {}", row.name, row.claim);
        let begun = Instant::now();
        // An error in a row is a panic, which has been printed. Continue with the next row.
        let outcome = catch_unwind(AssertUnwindSafe(|| (row.run)(&mut lab)));
        let outcome = outcome.unwrap_or_else(|_| Outcome::panicked());
        let ran = Ran { name: row.name, claim: row.claim, outcome, took: begun.elapsed() };
        println!("{ran}\n");
        ran
    };
    ROWS.iter().filter(is_wanted).map(run).collect()
}
