//! A call over HTTP takes effect once, however many of its attempts arrive.
//!
//! In each seed, [`callers`] add to counters, put new items and transfer. Meanwhile a node crashes,
//! one pauses, one pauses with its clocks, and the table splits. These properties are checked:
//!
//! - Each counter equals its successful calls, plus at most those that failed.
//! - A retry gets the first answer. So no conditional put fails because of itself.
//! - A strong get misses no answered write.
//!
//! [`call`] sends the attempts, and [`bugs`] has the runs that find planted bugs.
//! [`truncation`] crashes the nodes during truncations.

pub(crate) mod bugs;
mod call;
mod callers;
pub(crate) mod truncation;

use std::ops::Range;
use std::time::Duration;

use stator::{Client, GrpcTransport};
use stator_sim::rng::Rng;
use tokio::time::sleep;

use self::call::{ATTEMPTS_MAX, Call, VALUE, read};
use self::callers::Callers;
use crate::cluster::{NODE_OF_OTHER_REGION, NODES, address};
use crate::mutations::{TABLE, create_table, find_leader};
use crate::round::{connect, within};
use crate::scenario::{self, Step, Steps};
use crate::splits;

/// The seeds that `cargo test` runs.
pub(crate) const SEEDS: Range<u64> = 0..2;
const KEY: &str = "counter";
/// The number of an attempt that follows all those of [`Call::complete`] from 1 on.
const RETRY: u32 = ATTEMPTS_MAX + 1;
const MINUTE: Duration = Duration::from_secs(60);
/// Longer than the interval at which leaders delete old records of calls.
const SWEEP_TIME: Duration = Duration::from_secs(6);

/// Runs the seeds, and returns whether all passed.
pub(crate) fn run_seeds(seeds: Range<u64>) -> bool {
    scenario::run_seeds("retries", seeds, operate)
}

async fn operate(seed: u64, steps: Steps) -> Result<(), String> {
    prepare(&steps).await?;
    let mut rng = Rng::new(seed);
    let callers = Callers::start(&mut rng);
    let split_after = Duration::from_millis(rng.between(500, 8_000));
    let splitting = async {
        sleep(split_after).await;
        split_table().await
    };
    let (split, ()) = futures::join!(splitting, inject_faults(&mut rng, &steps));
    callers.finish().await.and(split)
}

/// Causes each fault once, one at a time. Most of them hit a leader.
async fn inject_faults(rng: &mut Rng, steps: &Steps) {
    let mut faults: [fn(u8, bool) -> Step; 3] = [crash, Step::Pause, Step::PauseWithClocks];
    rng.shuffle(&mut faults);
    for fault in faults {
        sleep(Duration::from_millis(rng.between(500, 1_500))).await;
        let node = match current_leader().await {
            Ok(leader) if rng.chance(700) => leader,
            _ => rng.between(1, NODES.into()) as u8,
        };
        steps.lock().push_back(fault(node, true));
        sleep(Duration::from_millis(rng.between(300, 4_500))).await;
        steps.lock().push_back(fault(node, false));
    }
    sleep(Duration::from_secs(1)).await;
}

const fn crash(node: u8, is_down: bool) -> Step {
    if is_down { Step::Crash(node) } else { Step::Restart(node) }
}

/// Returns whether a call is remembered after nine minutes, and forgotten soon after ten.
pub(crate) fn check_expiry() -> bool {
    let result = scenario::run(0, None, |_, steps| outlive_call(steps));
    result.inspect_err(|why| println!("expiry of calls FAILED: {why}")).is_ok()
}

async fn outlive_call(steps: Steps) -> Result<(), String> {
    let skip = |time| steps.lock().extend((1..=NODES).map(|node| Step::SkipTime(node, time)));
    prepare(&steps).await?;
    let call = Call::add("add", KEY);
    call.succeed(1, 1).await?;
    skip(9 * MINUTE);
    expect_after_retry(&call, 1).await?;
    sleep(SWEEP_TIME).await;
    expect_after_retry(&call, 1).await?;
    skip(MINUTE);
    within("the call is forgotten", || expect_after_retry(&call, 2)).await
}

async fn expect_after_retry(call: &Call, expected: u64) -> Result<(), String> {
    call.succeed(2, RETRY).await?;
    let count = read(3, KEY, VALUE).await?;
    if count == expected { Ok(()) } else { Err(format!("the counter is {count}, not {expected}")) }
}

/// Creates the table, and waits until each node serves it.
async fn prepare(steps: &Steps) -> Result<(), String> {
    steps.lock().push_back(Step::Lose(NODE_OF_OTHER_REGION));
    create_table().await?;
    for node in 1..=NODES {
        Call::put(&format!("first-{node}"), "first", 0).succeed(node, 1).await?;
    }
    Ok(())
}

fn connect_to_all() -> Result<(GrpcTransport, Client), String> {
    connect(&(1..=NODES).map(address).collect::<Vec<_>>())
}

/// The node that leads one of the table's partitions.
async fn current_leader() -> Result<u8, String> {
    let (transport, _) = connect_to_all()?;
    find_leader(&transport).await
}

/// Halves the table's partition, and waits for that.
async fn split_table() -> Result<(), String> {
    let (_, client) = connect_to_all()?;
    within("the table splits", || splits::split(TABLE, (&client, None), 2)).await
}
