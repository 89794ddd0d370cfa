//! Lists, filters and counts named tests, as Rust's own test runner does.

use std::process::ExitCode;

use clap::Parser;
use libtest_mimic::Arguments;
pub use libtest_mimic::{Completion, Failed, Trial};

/// The arguments of a test program.
#[derive(Debug, Parser)]
pub struct Runner {
    #[command(flatten)]
    arguments: Arguments,

    /// Also run the tests whose names contain one of these words
    // `cargo test` passes its arguments to all programs, and `libtest-mimic` accepts only one filter.
    more_filters: Vec<String>,

    /// Change nothing, because the output is never captured
    #[arg(long = "no-capture")]
    _no_capture: bool,
}

impl Runner {
    /// Parses the program's arguments, and exits if they are invalid.
    pub fn from_args() -> Self {
        Self::parse()
    }

    /// The arguments that are not flags.
    pub fn words(&self) -> Vec<&str> {
        self.arguments.filter.iter().chain(&self.more_filters).map(String::as_str).collect()
    }

    /// Also runs the selected tests that are ignored by default.
    pub const fn include_ignored(&mut self) {
        self.arguments.include_ignored = true;
    }

    /// Runs the tests that the arguments select. They run one at a time, because each can fill the
    /// machine.
    pub fn run(mut self, tests: Vec<Trial>) -> ExitCode {
        if !self.more_filters.is_empty() {
            // Filter by exclusion, which takes any number of names.
            self.more_filters.extend(self.arguments.filter.take());
            let is_selected = |test: &Trial| {
                self.more_filters.iter().any(|filter| {
                    let filter = Some(filter.clone());
                    !Arguments { filter, ..self.arguments.clone() }.is_filtered_out(test)
                })
            };
            let others = tests.iter().filter(|test| !is_selected(test));
            self.arguments.skip = others.map(|test| test.name().to_owned()).collect();
            self.arguments.exact = true;
        }
        self.arguments.test_threads = Some(1);
        libtest_mimic::run(&self.arguments, tests).exit_code()
    }

    /// Runs a test that was made from the [`words`](Self::words), so they do not filter it.
    pub fn run_one(mut self, test: Trial) -> ExitCode {
        self.arguments.filter = None;
        self.arguments.include_ignored |= std::mem::take(&mut self.arguments.ignored);
        self.more_filters.clear();
        self.run(vec![test])
    }
}

/// Converts the result of a scenario, which has printed its own details.
///
/// # Errors
/// The scenario has not passed.
pub fn verdict(has_passed: bool) -> Result<(), Failed> {
    if has_passed { Ok(()) } else { Err("see the output of the test above".into()) }
}
