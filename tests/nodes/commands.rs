//! The named tests, and the commands that run a scenario with other seeds.

use std::ops::Range;
use std::process::ExitCode;
use std::thread;

use stator_storage::mutation::Mutation;
use stator_test_workload::runner::{Runner, Trial, verdict};

use crate::{
    SEEDS, distant_snapshot, feeds, isolation, jobs, losses, mixed, mutations, outdated_record,
    replay, retries, routes, run_seeds, triggers, unreachable_leader, unrecorded_split, vectors,
    write_trace, zones,
};

const USAGE: &str = "\
expected parts of the names that --list shows, or one of these commands:
  SCENARIO FROM TO         the seeds from FROM to below TO of seeds, losses, jobs, feeds, vectors,
                           triggers, zones, retries or mixed; jobs and losses split their table
                           from 1000000 on
  jobs schedules FROM TO   the same for scheduled backups
  jobs calls [NUMBER]      each call of the store, or this one, fails in a run of its own
  jobs splits              a short run of jobs with splits
  jobs mutations           the runs that find the bugs planted in jobs
  mixed mutations FROM TO  the first of these seeds that finds each bug planted in whole nodes
  mixed BUG FROM TO        the same for one of them, such as ClosingForgotten
  steps [CHANGE FROM TO]   stop the controller after each step of each change, or after these
  mutations                the runs that find all planted bugs
  replay SEED              run a seed twice, and compare the traces
  trace SEED FILE          write the trace of a seed";

/// The stack size of a main thread on Linux. Unoptimized nodes have large futures.
const STACK_BYTES: usize = 8 << 20;

/// Returns whether the scenario has passed.
type Scenario = Box<dyn FnOnce() -> bool + Send>;

fn tests() -> Vec<Trial> {
    vec![
        test("seeds", || run_seeds(SEEDS)),
        test("replay", || replay(SEEDS.end)),
        test("losses", || losses::run_seeds(losses::SEEDS.chain([losses::SEED_WITH_SPLITS]))),
        test("jobs::faults", || jobs::run_seeds(jobs::SEEDS)),
        test("jobs::splits", jobs::run_split_archive),
        test("jobs::dropped_archive", jobs::dropped_archive::run),
        test("jobs::ended_backup", jobs::ended_backup::run),
        test("jobs::schedules", || jobs::run_schedules(jobs::SEEDS)),
        test("jobs::calls", || jobs::fail_each_call(0..usize::MAX)).with_ignored_flag(true),
        test("mixed::seeds", || mixed::run_seeds(mixed::SEEDS)),
        test("routes", routes::run),
        test("isolation", isolation::run),
        test("unreachable_leader::reads", || unreachable_leader::run(unreachable_leader::reads)),
        test("unreachable_leader::writes", || unreachable_leader::run(unreachable_leader::writes)),
        test("unreachable_leader::partial_partition", || {
            unreachable_leader::run(unreachable_leader::partial_partition)
        }),
        test("outdated_record", outdated_record::run),
        test("feeds", || feeds::run_seeds(feeds::SEEDS)),
        test("vectors", || vectors::run_seeds(vectors::SEEDS)),
        test("triggers", || triggers::run_seeds(triggers::SEEDS)),
        test("zones", || zones::run_seeds(zones::SEEDS)),
        test("retries::seeds", || retries::run_seeds(retries::SEEDS)),
        test("retries::expiry", retries::check_expiry),
        test("retries::truncation", retries::truncation::run),
        test("distant_snapshot", distant_snapshot::run),
        // It also checks the scenario without its planted bug, so it is not ignored.
        test("mutations::unrecorded_split", unrecorded_split::run),
        test("mutations::routing", mutations::find_all).with_ignored_flag(true),
        test("mutations::all_are_tried", retries::bugs::all_are_tried),
        test("mutations::retries", retries::bugs::find_all).with_ignored_flag(true),
        test("mutations::jobs", jobs::find_bugs).with_ignored_flag(true),
    ]
}

/// Runs the tests or the command that the program's arguments name.
pub(crate) fn run() -> ExitCode {
    let mut runner = Runner::from_args();
    let words = runner.words();
    let name = words.join(" ");
    match parse(&words) {
        Ok(Some(scenario)) => runner.run_one(test(&name, scenario)),
        Ok(None) => {
            if name == "mutations" {
                runner.include_ignored();
            }
            runner.run(tests())
        }
        Err(why) => {
            println!("error: invalid arguments {name:?}: {why}");
            ExitCode::FAILURE
        }
    }
}

/// Returns the scenario of a command, or `None` if the words are filters for the names of tests.
fn parse(words: &[&str]) -> Result<Option<Scenario>, String> {
    let with_seeds =
        |run: fn(Range<u64>) -> bool, from: &str, to: &str| -> Result<Scenario, String> {
            let seeds = seeds(from, to)?;
            Ok(Box::new(move || run(seeds)))
        };
    let scenario: Scenario = match *words {
        ["jobs", "splits"] => Box::new(jobs::run_split_archive),
        ["jobs", "mutations"] => Box::new(jobs::find_bugs),
        ["jobs", "calls"] => Box::new(|| jobs::fail_each_call(0..usize::MAX)),
        ["jobs", "calls", call] => {
            let call = number(call)? as usize;
            Box::new(move || jobs::fail_each_call(call..call + 1))
        }
        ["jobs", "schedules", from, to] => with_seeds(jobs::run_schedules, from, to)?,
        ["mixed", bug, from, to] => {
            let (bugs, seeds) = (bugs_named(bug)?, seeds(from, to)?);
            Box::new(move || mixed::find_bugs(bugs, seeds))
        }
        ["steps"] => Box::new(|| mixed::stop_at_steps("", 1..usize::MAX)),
        ["steps", change, from, to] => {
            let (change, steps) = (change.to_owned(), number(from)? as usize..number(to)? as usize);
            Box::new(move || mixed::stop_at_steps(&change, steps))
        }
        ["trace", seed, file] => {
            let (seed, file) = (number(seed)?, file.to_owned());
            Box::new(move || write_trace(seed, &file))
        }
        ["jobs", from, to] => with_seeds(jobs::run_seeds, from, to)?,
        ["trace" | "jobs", _, ..] => return Err(USAGE.to_owned()),
        // Any other command has a number.
        _ if !words.iter().skip(1).any(|word| word.starts_with(|it: char| it.is_ascii_digit())) => {
            return Ok(None);
        }
        ["replay", seed] => {
            let seed = number(seed)?;
            Box::new(move || replay(seed))
        }
        ["seeds", from, to] => with_seeds(run_seeds, from, to)?,
        ["losses", from, to] => with_seeds(losses::run_seeds, from, to)?,
        ["feeds", from, to] => with_seeds(feeds::run_seeds, from, to)?,
        ["vectors", from, to] => with_seeds(vectors::run_seeds, from, to)?,
        ["triggers", from, to] => with_seeds(triggers::run_seeds, from, to)?,
        ["mixed", from, to] => with_seeds(mixed::run_seeds, from, to)?,
        ["retries", from, to] => with_seeds(retries::run_seeds, from, to)?,
        ["zones", from, to] => with_seeds(zones::run_seeds, from, to)?,
        _ => return Err(USAGE.to_owned()),
    };
    Ok(Some(scenario))
}

fn bugs_named(name: &str) -> Result<&'static [Mutation], String> {
    let all = Mutation::IN_WHOLE_NODES;
    match all.iter().position(|bug| format!("{bug:?}") == name) {
        Some(at) => Ok(&all[at..=at]),
        None if name == "mutations" => Ok(all),
        None => Err(format!("expected mutations or one of {all:?}")),
    }
}

fn seeds(from: &str, to: &str) -> Result<Range<u64>, String> {
    let seeds = Some(number(from)?..number(to)?).filter(|it| !it.is_empty());
    seeds.ok_or_else(|| format!("there is no seed from {from} to below {to}"))
}

fn number(text: &str) -> Result<u64, String> {
    text.parse().map_err(|_| format!("{text:?} is not a number"))
}

/// Makes a test that runs on a new thread, so that it sees no planted bug or panic of another test.
fn test(name: &str, scenario: impl FnOnce() -> bool + Send + 'static) -> Trial {
    let thread = thread::Builder::new().name(name.to_owned()).stack_size(STACK_BYTES);
    Trial::test(name, move || {
        // End the line with the test's name.
        println!();
        verdict(thread.spawn(scenario)?.join().unwrap_or(false))
    })
}
