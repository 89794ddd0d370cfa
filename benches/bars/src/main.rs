//! Measures on real processes whether Stator reaches its targets, called bars.
//!
//! `scripts/bars.sh` runs all bars on a release build and writes `docs/development/benchmarks.md`,
//! and `scripts/bars.sh kills idle` runs some. `scripts/bars.sh --small` runs them at a small
//! scale. The results must still be correct then, but times are only printed. `cargo test` does not
//! run them, because other tests check the same guarantees.
//!
//! [`compare`] compares Stator with other databases. `scripts/compare.sh` runs it and writes its
//! sections of the same page.
//!
//! A bar is a function that starts processes and returns an [`Outcome`]: results, and missed
//! targets. Bars run one after another, because each needs the whole machine.

mod catch_up;
mod clone;
mod cluster;
mod compare;
mod engines;
mod failover;
mod healing;
mod http;
mod idle;
mod kills;
mod load;
mod memory;
mod report;
mod seeds;
mod start;

use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::process::ExitCode;
use std::time::Instant;

use report::{Outcome, Page, Ran};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scale {
    /// The scale that the bar describes.
    Full,
    /// A small scale that takes seconds, also on a build without optimizations.
    Small,
}

impl Scale {
    /// Returns one of two values, depending on the scale.
    pub(crate) fn of<T>(self, full: T, small: T) -> T {
        match self {
            Self::Full => full,
            Self::Small => small,
        }
    }
}

type Running = Pin<Box<dyn Future<Output = Outcome> + Send>>;

struct Bar {
    name: &'static str,
    /// The target.
    claim: &'static str,
    run: fn(Scale) -> Running,
    /// Whether `--small` includes it without naming it.
    has_small_scale: bool,
}

const BARS: [Bar; 12] = [
    Bar {
        name: "clone",
        claim: clone::CLAIM,
        run: |s| Box::pin(clone::run(s)),
        has_small_scale: true,
    },
    Bar {
        name: "start",
        claim: start::CLAIM,
        run: |s| Box::pin(start::run(s)),
        has_small_scale: true,
    },
    Bar {
        name: "kills",
        claim: kills::CLAIM,
        run: |s| Box::pin(kills::run(s)),
        has_small_scale: true,
    },
    Bar {
        name: "kills-sled",
        claim: kills::SLED_CLAIM,
        run: |s| Box::pin(kills::run_on_sled(s)),
        has_small_scale: true,
    },
    Bar {
        name: "failover",
        claim: failover::CLAIM,
        run: |s| Box::pin(failover::run(s)),
        has_small_scale: true,
    },
    // The simulator's own tests also run seeds.
    Bar {
        name: "seeds",
        claim: seeds::CLAIM,
        run: |s| Box::pin(seeds::run(s)),
        has_small_scale: false,
    },
    Bar {
        name: "catch-up",
        claim: catch_up::CLAIM,
        run: |s| Box::pin(catch_up::run(s)),
        has_small_scale: true,
    },
    Bar {
        name: "healing",
        claim: healing::CLAIM,
        run: |s| Box::pin(healing::run(s)),
        has_small_scale: true,
    },
    Bar {
        name: "memory",
        claim: memory::CLAIM,
        run: |s| Box::pin(memory::run(s)),
        has_small_scale: true,
    },
    Bar {
        name: "idle",
        claim: idle::CLAIM,
        run: |s| Box::pin(idle::run(s)),
        has_small_scale: true,
    },
    Bar {
        name: "http",
        claim: http::CLAIM,
        run: |s| Box::pin(async move { http::run(s) }),
        has_small_scale: true,
    },
    Bar {
        name: "engines",
        claim: engines::CLAIM,
        run: |s| Box::pin(engines::run(s)),
        has_small_scale: true,
    },
];

/// The root of the repository.
pub(crate) fn root() -> PathBuf {
    let own = Path::new(env!("CARGO_MANIFEST_DIR"));
    own.ancestors().nth(2).expect("benches/bars is two levels below").to_owned()
}

/// All sections of `docs/development/benchmarks.md`, in order.
fn sections() -> Vec<&'static str> {
    compare::names().chain(BARS.iter().map(|bar| bar.name)).collect()
}

fn main() -> ExitCode {
    let mut arguments: Vec<String> = std::env::args().skip(1).collect();
    if arguments.first().is_some_and(|first| first == "--compare") {
        return match compare::main(arguments.split_off(1)) {
            Ok(true) => ExitCode::SUCCESS,
            Ok(false) => ExitCode::FAILURE,
            Err(why) => {
                println!("error: {why}");
                ExitCode::from(2)
            }
        };
    }
    let scale = match arguments.first().map(String::as_str) {
        Some("--full") => Scale::Full,
        Some("--small") => Scale::Small,
        _ => {
            println!("error: expected --full, --small or --compare first");
            return ExitCode::from(2);
        }
    };
    arguments.remove(0);
    let known = match scale {
        Scale::Full => BARS.map(|bar| bar.name).to_vec(),
        Scale::Small => sections(),
    };
    if let Some(other) = arguments.iter().find(|name| !known.contains(&name.as_str())) {
        println!("error: unknown bar {other}: expected one of {}", known.join(", "));
        return ExitCode::from(2);
    }
    let names: Vec<_> = arguments.iter().collect();
    let wanted = |bar: &&Bar| {
        let is_named = names.iter().any(|name| *name == bar.name);
        is_named || names.is_empty() && (scale == Scale::Full || bar.has_small_scale)
    };
    let mut ran: Vec<Ran> = BARS.iter().filter(wanted).map(|bar| run(bar, scale)).collect();
    if scale == Scale::Full {
        let file = root().join("docs/development/benchmarks.md");
        Page { file }.keep(&sections(), &ran);
    } else {
        ran.extend(compare::small(&names));
    }
    if ran.iter().all(|ran| ran.outcome.misses.is_empty()) {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}

/// Runs a bar, and prints the result.
fn run(bar: &Bar, scale: Scale) -> Ran {
    println!("{}: {}", bar.name, bar.claim);
    let begun = Instant::now();
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let task = runtime.spawn((bar.run)(scale));
    // An error in a bar is a panic, which has been printed.
    let outcome = runtime.block_on(task).unwrap_or_else(|_| Outcome::panicked());
    let ran = Ran { name: bar.name, claim: bar.claim, outcome, took: begun.elapsed() };
    println!("{ran}\n");
    ran
}
