//! A partition splits while the catalog cannot record that. Requests must still succeed, and the
//! parent's shard must not end before its children are listed (R69).

use std::time::Duration;

use stator::Client;
use stator_model::api::Shard;
use stator_server::{SplitFaults, plant_in_splits};
use tokio::time::sleep;

use crate::cluster::{JOINING_NODE, NODE_OF_OTHER_REGION, NODES, transport_to};
use crate::round::within;
use crate::scenario::{self, Step, Steps};

const TABLE: &str = "music";
const KEYS: usize = 8;
/// Each node gets the requests of one round. The joining node has no replica of the table, and its
/// last round comes after it has forgotten the split.
const ROUNDS: [u8; 5] = [JOINING_NODE, 1, 2, 3, JOINING_NODE];
const ROUND_PAUSE: Duration = Duration::from_secs(3);
const EARLY_END: &str = "the shard ends before its children are listed";

/// Returns whether the scenario passes, and finds the planted early end of a shard.
pub(crate) fn run() -> bool {
    let [sound, broken] = [false, true].map(|ends_shards_early| {
        plant_in_splits(SplitFaults { delays_records: true, ends_shards_early });
        let result = scenario::run(0, None, |_, steps| operate(steps));
        plant_in_splits(SplitFaults::default());
        result
    });
    let is_found = sound.is_ok() && broken.as_ref().is_err_and(|why| why == EARLY_END);
    let verdict = if is_found { "found" } else { "NOT FOUND" };
    println!("an early end of a shard: {verdict}\n  without it: {sound:?}\n  with it: {broken:?}");
    is_found
}

async fn operate(steps: Steps) -> Result<(), String> {
    steps.lock().push_back(Step::Lose(NODE_OF_OTHER_REGION));
    let client = client_of(1);
    scenario::create_with_stream(&client, TABLE).await?;
    write_and_read(&client, 0).await?;
    within("the split is reserved", || reserve(&client)).await?;
    sleep(ROUND_PAUSE).await;
    check_stream(&client, 1, KEYS).await?;

    // A reserved partition does not move to the new node.
    steps.lock().push_back(Step::Join(JOINING_NODE));
    let joined = client_of(JOINING_NODE);
    within("the new node serves", || check_stream(&joined, 1, KEYS)).await?;
    for (round, node) in (1..).zip(ROUNDS) {
        let client = client_of(node);
        write_and_read(&client, round).await.map_err(|why| format!("round {round}: {why}"))?;
        // The parent gets no more changes, which proves that it has split.
        check_stream(&client, 1, KEYS).await?;
        sleep(ROUND_PAUSE).await;
    }

    plant_in_splits(SplitFaults::default());
    let (client, changes) = (client_of(NODES), KEYS * (1 + ROUNDS.len()));
    within("the split is recorded", || check_stream(&client, 3, changes)).await
}

/// A client that uses only this node.
pub(crate) fn client_of(node: u8) -> Client {
    Client::builder(transport_to(node)).timeout(Duration::from_secs(5)).build()
}

/// Orders the split. Fails until it is in progress.
async fn reserve(client: &Client) -> Result<(), String> {
    let text = |error: stator::Error| error.to_string();
    let state = client.describe_splits().table_name(TABLE).send().await.map_err(text)?;
    if state.wanted_partitions.is_none() {
        scenario::order_split(client, TABLE).await.map_err(text)?;
    }
    if state.splitting == 1 { Ok(()) } else { Err(format!("{state:?}")) }
}

/// Writes each key once, and reads it with a get and a scan.
async fn write_and_read(client: &Client, round: u64) -> Result<(), String> {
    let text = |error: stator::Error| error.to_string();
    let mut items = Vec::new();
    for id in 0..KEYS {
        let put = client.put_item().table_name(TABLE).item("id", id.to_string());
        put.item("round", round).send().await.map_err(text)?;
        let get = client.get_item().table_name(TABLE).key("id", id.to_string());
        items.extend(get.consistent_read(true).send().await.map_err(text)?.item);
    }
    let scan = client.scan().table_name(TABLE).consistent_read(true);
    items.extend(scan.send().await.map_err(text)?.items);
    let rounds: Vec<_> = items.iter().map(|it| it.get("round")?.as_n()?.to_u64()).collect();
    if rounds == [Some(round); 2 * KEYS] { Ok(()) } else { Err(format!("read {items:?}")) }
}

/// Reads all listed shards, and checks their number and that of their changes.
async fn check_stream(client: &Client, shards: usize, changes: usize) -> Result<(), String> {
    let text = |error: stator::Error| error.to_string();
    let mut streams = client.list_streams().table_name(TABLE).send().await.map_err(text)?.streams;
    let arn = streams.pop().ok_or("the table has no stream")?.stream_arn;
    let described = client.describe_stream().stream_arn(&arn).send().await.map_err(text)?;
    let (listed, mut count) = (described.stream.shards, 0);
    for shard in &listed {
        let (read, has_ended) = read_shard(client, &arn, shard).await.map_err(text)?;
        let is_parent =
            listed.iter().any(|it| it.parent_shard_id.as_ref() == Some(&shard.shard_id));
        match (has_ended, is_parent) {
            (true, false) => return Err(EARLY_END.to_owned()),
            (false, true) => return Err(format!("{shard:?} does not end")),
            _ => count += read,
        }
    }
    let is_expected = (listed.len(), count) == (shards, changes);
    if is_expected { Ok(()) } else { Err(format!("{count} changes in {listed:?}")) }
}

/// Returns the number of a shard's changes, and whether it has ended.
async fn read_shard(
    client: &Client,
    arn: &str,
    shard: &Shard,
) -> Result<(usize, bool), stator::Error> {
    let first = client.get_shard_iterator().stream_arn(arn).shard_id(&shard.shard_id);
    let (mut iterator, mut count) = (first.send().await?.shard_iterator, 0);
    loop {
        let page = client.get_records().shard_iterator(iterator).send().await?;
        count += page.records.len();
        match page.next_shard_iterator {
            Some(next) if !page.records.is_empty() => iterator = next,
            next => return Ok((count, next.is_none())),
        }
    }
}
