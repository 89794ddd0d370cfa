//! Bugs that are planted in routing, forwarding and feeds: ordinary seeds, which know nothing of them, have to find each one. A simulation that finds nothing
//! may only be blind.

use stator_server::{PlantedBug, plant};

use crate::run;

/// The seeds that are searched for one that finds a bug.
const SEEDS: u64 = 100;

/// Finds every planted bug. Returns false if no seed finds one.
pub(crate) fn find_all() -> bool {
    // Search for all of them, even if one is not found.
    PlantedBug::ALL.into_iter().filter(|bug| !find(*bug)).count() == 0
}

fn find(bug: PlantedBug) -> bool {
    let found = (0..SEEDS).find_map(|seed| {
        plant(Some(bug));
        let result = run(seed, false).result;
        plant(None);
        Some((seed, result.err()?))
    });
    match &found {
        Some((seed, why)) => {
            let why = why.lines().next().unwrap_or_default();
            println!("{bug:?}: found by seed {seed}: {why}");
        }
        None => println!("{bug:?}: NOT FOUND by {SEEDS} seeds"),
    }
    found.is_some()
}
