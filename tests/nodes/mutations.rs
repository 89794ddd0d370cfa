//! Checks that ordinary seeds find the bugs that can be planted in routing and forwarding.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use stator_server::{PlantedBug, plant};

use crate::{SEEDS, on_all_processors, run};

/// How many seeds are tried for a bug.
const TRIES: u64 = 100;

/// Returns the first seed to try for `bug`. If only a later seed finds the bug, put that seed here to keep the test quick.
const fn first_seed(bug: PlantedBug) -> u64 {
    match bug {
        PlantedBug::LostWriteSentAgain => 2,
        PlantedBug::WriteOfReplacedLeaderSentAgain => 50,
    }
}

/// Returns whether every planted bug is found. The search starts at `from`, or else at the stored seed.
pub(crate) fn find_all(from: Option<u64>) -> bool {
    let are_found = AtomicBool::new(true);
    on_all_processors(PlantedBug::ALL.into_iter(), |bug| {
        are_found.fetch_and(find(bug, from.unwrap_or(first_seed(bug))), Relaxed);
    });
    are_found.into_inner()
}

fn find(bug: PlantedBug, from: u64) -> bool {
    for seed in from..from + TRIES {
        plant(Some(bug));
        let result = run(seed, false).result;
        plant(None);
        // A failure counts only if the seed passes without the bug. Skip that rerun for `SEEDS`, which `cargo test` already checks.
        if let Err(why) = result
            && (SEEDS.contains(&seed) || run(seed, false).result.is_ok())
        {
            println!("{bug:?}: found by seed {seed}: {}", why.lines().next().unwrap_or_default());
            return true;
        }
    }
    println!("{bug:?}: NOT FOUND by {TRIES} seeds");
    false
}
