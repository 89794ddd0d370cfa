//! Directed runs that find the bugs planted in retries, tokens, late writes and strong reads.
//!
//! No run has random faults, so no change of the schedule can hide its bug. Each ends with the read
//! of one number, which the bug changes.

use std::sync::Arc;
use std::time::Duration;

use stator_server::config::ReadMode;
use stator_server::{PlantedBug, plant};
use stator_storage::mutation::{self, Mutation};
use stator_test_support::keys::key_per_partition;
use tokio::time::sleep;

use super::call::{Call, Reply, SENT, TIMEOUT, VALUE, number_in, read};
use super::{KEY, RETRY, current_leader, prepare, split_table};
use crate::cluster::{NODES, Prepare};
use crate::machine::World;
use crate::scenario::{self, Step, Steps};

/// Long enough for a node to refuse the writes that have waited for it.
const LONG_PAUSE: Duration = Duration::from_millis(4_500);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Bug {
    InStorage(Mutation),
    InServer(PlantedBug),
    /// `--reads lease` trusts the clock, so its stale read proves that the clocks stop.
    LeaseReads,
}

#[derive(Clone, Copy)]
enum Script {
    Retry,
    RetryAfterSplit,
    FirstAttemptAfterRetry,
    ReversedTransfer,
    WriteToPausedNode,
    ReadOfStoppedLeader,
}

/// Each bug, its script, and the script's result without the bug and with it.
const RUNS: [(Bug, Script, [u64; 2]); 7] = [
    (Bug::InStorage(Mutation::CallNotRecorded), Script::Retry, [1, 2]),
    (Bug::InStorage(Mutation::CallsNotCopied), Script::RetryAfterSplit, [1, 2]),
    (Bug::InStorage(Mutation::FenceIgnored), Script::FirstAttemptAfterRetry, [1, 2]),
    (Bug::InStorage(Mutation::PrepareIgnoresToken), Script::ReversedTransfer, [1, 2]),
    (Bug::InServer(PlantedBug::LateWriteServed), Script::WriteToPausedNode, [2, 1]),
    (Bug::InServer(PlantedBug::AskedVoterConfirmsRead), Script::ReadOfStoppedLeader, [2, 1]),
    (Bug::LeaseReads, Script::ReadOfStoppedLeader, [2, 1]),
];

/// Returns whether each bug that needs a directed run has one.
pub(crate) fn all_are_tried() -> bool {
    let is_tried = |it: &Mutation| RUNS.iter().any(|(bug, ..)| *bug == Bug::InStorage(*it));
    Mutation::IN_DIRECTED_RUNS.iter().all(is_tried)
}

/// Returns whether each script has the right result without its bug, and the wrong one with it.
pub(crate) fn find_all() -> bool {
    let found = RUNS.map(|(bug, script, expected)| {
        let [sound, broken] = [None, Some(bug)].map(|planted| run(script, planted));
        let is_found = sound == Ok(expected[0]) && broken == Ok(expected[1]);
        let verdict = if is_found { "found" } else { "NOT FOUND" };
        println!("{bug:?}: {verdict}\n  without it: {sound:?}\n  with it: {broken:?}");
        is_found
    });
    !found.contains(&false)
}

/// All nodes run on this thread, so they all have the bug.
fn run(script: Script, bug: Option<Bug>) -> Result<u64, String> {
    let mut configure: Prepare = Box::new(|_, _, _| ());
    match bug {
        Some(Bug::InStorage(bug)) => mutation::plant(Some(bug)),
        Some(Bug::InServer(bug)) => plant(Some(bug)),
        Some(Bug::LeaseReads) => configure = Box::new(|_, it, _| it.reads = ReadMode::Lease),
        None => {}
    }
    let result =
        scenario::run_prepared(0, None, configure, |world, steps| operate(script, world, steps));
    mutation::plant(None);
    plant(None);
    result.map(|(number, _)| number)
}

async fn operate(script: Script, world: Arc<World>, steps: Steps) -> Result<u64, String> {
    prepare(&steps).await?;
    match script {
        Script::Retry => retry(false).await,
        Script::RetryAfterSplit => retry(true).await,
        Script::FirstAttemptAfterRetry => first_attempt_after_retry().await,
        Script::ReversedTransfer => reversed_transfer().await,
        Script::WriteToPausedNode => write_to_paused_node(&steps).await,
        Script::ReadOfStoppedLeader => read_of_stopped_leader(&world, &steps).await,
    }
}

/// Adds 1 to an item in the upper half of the hashes, and retries that through another node.
async fn retry(splits: bool) -> Result<u64, String> {
    let keys = key_per_partition(2);
    let call = Call::add("add", &keys[1]);
    call.succeed(1, 1).await?;
    if splits {
        split_table().await?;
    }
    call.succeed(2, RETRY).await?;
    read(3, &keys[1], VALUE).await
}

async fn first_attempt_after_retry() -> Result<u64, String> {
    let call = Call::add("add", KEY);
    call.succeed(2, RETRY).await?;
    call.send(1, 1, TIMEOUT).await;
    read(3, KEY, VALUE).await
}

/// The second transaction has another home, and its node has not seen the token.
async fn reversed_transfer() -> Result<u64, String> {
    split_table().await?;
    let keys = key_per_partition(2);
    let call = Call::transfer("token", &keys[0], &keys[1]);
    call.succeed(1, 1).await?;
    match call.reversed().complete(2, 1).await {
        Reply::Success(_) => {}
        Reply::Refused(exception) if exception == "IdempotentParameterMismatchException" => {}
        reply => return Err(format!("the reversed transfer ends with {reply:?}")),
    }
    read(3, &keys[0], SENT).await
}

/// A put of 1 waits in a paused follower, on an open connection, while the leader writes 2.
async fn write_to_paused_node(steps: &Steps) -> Result<u64, String> {
    let leader = current_leader().await?;
    let follower = leader % NODES + 1;
    steps.lock().push_back(Step::Pause(follower, true));
    sleep(Duration::from_millis(5)).await;
    let (older, newer) = (Call::put("older", KEY, 1), Call::put("newer", KEY, 2));
    let overtake = async {
        sleep(LONG_PAUSE).await;
        let written = newer.succeed(leader, 1).await;
        steps.lock().push_back(Step::Pause(follower, false));
        written
    };
    let (_, written) = futures::join!(older.send(follower, 1, 4 * LONG_PAUSE), overtake);
    written?;
    read(leader, KEY, VALUE).await
}

/// A leader has 1 when it stops with its clocks. It resumes, cut off, after the next one wrote 2.
async fn read_of_stopped_leader(world: &World, steps: &Steps) -> Result<u64, String> {
    Call::put("older", KEY, 1).succeed(1, 1).await?;
    let leader = current_leader().await?;
    // The leader has a lease after this read.
    read(leader, KEY, VALUE).await?;
    world.network.cut_off(leader, 1..=NODES, true);
    steps.lock().push_back(Step::PauseWithClocks(leader, true));
    Call::put("newer", KEY, 2).succeed(leader % NODES + 1, 1).await?;
    steps.lock().push_back(Step::PauseWithClocks(leader, false));
    if let Reply::Success(answer) = Call::get(KEY).send(leader, 1, TIMEOUT).await {
        return Ok(number_in(&answer, VALUE));
    }
    world.network.cut_off(leader, 1..=NODES, false);
    read(leader, KEY, VALUE).await
}
