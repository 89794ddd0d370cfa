//! Runs many seeds. All must pass, and together they must reach the required coverage.

use stator_sim::{
    Coverage, FIRST_LARGE_INDEX_SEED, FIRST_SPLIT_SEED, FIRST_TRIGGER_SEED, FIRST_ZONE_SEED,
    REQUIRED_WITH_ZONES, all_cores, has_zones, run_many,
};

/// The number of seeds with splits, unless `STATOR_SIM_SEEDS` gives one. Half as many have none.
/// `cargo test` runs a tenth of those with splits, and the long tier the others.
const SEEDS: u64 = 300;

#[test]
fn seeds_pass_and_reach_everything() {
    let with_splits = FIRST_SPLIT_SEED..FIRST_SPLIT_SEED + count() / 10;
    let coverage = run_all((count() / 2..count()).chain(with_splits));
    assert_eq!(coverage.missing(), [""; 0], "never reached:\n{coverage}");
    println!("coverage:\n{coverage}");
}

#[test]
#[ignore = "takes many minutes; it is one of the long checks"]
fn long_tier_of_seeds_with_splits_passes() {
    // Half of them have transactions.
    let coverage = run_all((count() / 10..count()).map(|offset| FIRST_SPLIT_SEED + offset));
    assert!(coverage.count("transactions committed") > 0);
}

#[test]
fn seeds_with_triggers_pass() {
    let coverage = run_all(FIRST_TRIGGER_SEED..FIRST_TRIGGER_SEED + 8);
    assert!(coverage.count("splits with a trigger") > 0, "{coverage}");
    for what in ["delivered", "repeated", "abandoned"] {
        assert!(coverage.count(&format!("records of a trigger {what}")) > 0, "{what}\n{coverage}");
    }
}

#[test]
fn a_seed_with_an_index_of_64_partitions_passes() {
    // The first seed has a vector index, and the second one transactions.
    let coverage = run_all(std::iter::once(FIRST_LARGE_INDEX_SEED + 2));
    for what in ["deliveries to an index", "deliveries to a large index lost"] {
        assert!(coverage.count(what) > 0, "{what}\n{coverage}");
    }
}

#[test]
fn seeds_with_zones_80_ms_apart_pass() {
    run_with_zones(&[0, 1, 4, 5]);
}

#[test]
fn seeds_with_zones_250_ms_apart_pass() {
    run_with_zones(&[2, 3, 6, 7, 10]);
}

fn run_with_zones(offsets: &[u64]) {
    let coverage = run_all(offsets.iter().map(|offset| FIRST_ZONE_SEED + offset));
    let missing: Vec<_> = REQUIRED_WITH_ZONES.iter().filter(|it| coverage.count(it) == 0).collect();
    assert!(missing.is_empty(), "never reached: {missing:?}\n{coverage}");
}

#[test]
fn a_long_last_cleanup_may_finish() {
    run_all(std::iter::once(10_505));
}

fn count() -> u64 {
    let count = std::env::var("STATOR_SIM_SEEDS");
    count.map_or(SEEDS, |count| count.parse().expect("STATOR_SIM_SEEDS is a number"))
}

/// Checks that all seeds pass. Returns their coverage.
fn run_all(seeds: impl Iterator<Item = u64> + Send) -> Coverage {
    let mut coverage = Coverage::default();
    let mut failures = Vec::new();
    run_many(seeds, all_cores(), |outcome| {
        let seed = outcome.seed;
        coverage.merge(&outcome.coverage);
        if let Some(failure) = outcome.failure {
            let again = format!("cargo run -p stator-sim -- --seed {seed} --trace");
            failures.push(format!("seed {seed} failed {failure}\n  {again}\n"));
        } else if !has_minimum_coverage(seed, &outcome.coverage) {
            failures.push(format!("seed {seed} has too little coverage:\n{}", outcome.coverage));
        }
        true
    });
    assert!(failures.is_empty(), "{}", failures.concat());
    coverage
}

fn has_minimum_coverage(seed: u64, coverage: &Coverage) -> bool {
    if has_zones(seed) {
        return coverage.count("operations") >= 100 && coverage.count("zones lost") >= 3;
    }
    coverage.count("operations") >= 1000
        && coverage.count("crashes") >= 5
        && coverage.count("network faults") >= 5
}
