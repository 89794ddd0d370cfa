//! Splits the table, its index and its copy in the other region, at random moments of a round.

use std::time::Duration;

use stator::Client;
use stator_sim::rng::Rng;
use stator_test_support::workload::callers::TABLE;
use tokio::time::sleep;

use crate::FAULTS_MS;
use crate::round::{INDEX, within};

const ORDERS: u64 = 6;

/// A region, and the index or else the table.
type Target<'a> = (&'a Client, Option<&'static str>);

/// Whether a round has splits.
pub(crate) const fn are_enabled(seed: u64) -> bool {
    !seed.is_multiple_of(4)
}

const fn targets(regions: &[Client; 2]) -> [Target<'_>; 3] {
    [(&regions[0], None), (&regions[0], Some(INDEX)), (&regions[1], None)]
}

/// Orders splits while faults are injected. Returns how many partitions each target must get.
pub(crate) async fn order(seed: u64, regions: [Client; 2]) -> [u32; 3] {
    let (mut rng, mut wanted) = (Rng::new(!seed), [0; 3]);
    for _ in 0..if are_enabled(seed) { ORDERS } else { 0 } {
        sleep(Duration::from_millis(rng.below(2 * FAULTS_MS / ORDERS))).await;
        // Half of the orders are for the table.
        let at = rng.below(4) as usize % wanted.len();
        wanted[at] = wanted[at].max(crate::round::PARTITIONS) + 1 + rng.below(2) as u32;
        // `complete` repeats the orders that a fault has prevented.
        _ = split(targets(&regions)[at], wanted[at]).await;
    }
    wanted
}

/// Waits for the ordered splits. Returns the number of targets that had any.
pub(crate) async fn complete(regions: &[Client; 2], wanted: [u32; 3]) -> Result<u64, String> {
    let mut count = 0;
    for (target, partitions) in targets(regions).into_iter().zip(wanted) {
        if partitions > 0 {
            within("the ordered splits finish", || split(target, partitions)).await?;
            count += 1;
        }
    }
    Ok(count)
}

/// Asks for a number of partitions. Fails until the target has them.
async fn split((client, index): Target<'_>, partitions: u32) -> Result<(), String> {
    let mut request = client.split_table().table_name(TABLE).partitions(partitions);
    if let Some(index) = index {
        request = request.index_name(index);
    }
    // A stream that began before the cluster reached its newest format is fixed.
    let state = client.describe_splits().table_name(TABLE).send().await;
    if state.is_ok_and(|state| state.has_fixed_stream) {
        _ = client.update_splits().table_name(TABLE).release_streams(true).send().await;
    }
    match request.send().await {
        Ok(state) if state.partitions >= partitions => Ok(()),
        other => Err(format!("{partitions} partitions, index {index:?}: {other:?}")),
    }
}
