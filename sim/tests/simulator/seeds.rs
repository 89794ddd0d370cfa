//! Runs many seeds. All must pass, and together they must reach the required coverage.

use stator_sim::{Coverage, all_cores, run_many};

/// How many seeds are run unless `STATOR_SIM_SEEDS` says otherwise.
const SEEDS: u64 = 300;

#[test]
fn seeds_pass_and_reach_everything() {
    let count = std::env::var("STATOR_SIM_SEEDS").ok().and_then(|count| count.parse().ok());
    let count = count.unwrap_or(SEEDS);
    let mut coverage = Coverage::default();
    let mut failures = Vec::new();
    run_many(0..count, all_cores(), |outcome| {
        let seed = outcome.seed;
        coverage.merge(&outcome.coverage);
        if let Some(failure) = outcome.failure {
            let again = format!("cargo run -p stator-sim -- --seed {seed} --trace");
            failures.push(format!("seed {seed} failed {failure}\n  {again}\n"));
        } else if !has_minimum_coverage(&outcome.coverage) {
            failures.push(format!("seed {seed} has too little coverage:\n{}", outcome.coverage));
        }
        true
    });
    assert!(failures.is_empty(), "{}", failures.concat());
    assert_eq!(coverage.missing(), [""; 0], "never reached in {count} seeds:\n{coverage}");
    println!("coverage of {count} seeds:\n{coverage}");
}

fn has_minimum_coverage(coverage: &Coverage) -> bool {
    coverage.count("operations") >= 1000
        && coverage.count("crashes") >= 5
        && coverage.count("network faults") >= 5
}
