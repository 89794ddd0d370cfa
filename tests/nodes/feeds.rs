//! A global index splits to its limit of partitions during writes, and then nodes crash.
//!
//! Until the crashes, each read of the index must show the write that its node has just answered.
//! Before and after them, the index must equal its table. In odd seeds, the table's copy in the
//! other region splits as far, and must equal it too.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use stator::{Client, GlobalIndex, KeyType};
use stator_test_workload::callers::TABLE;
use tokio::time::sleep;

use crate::cluster::{NODE_OF_OTHER_REGION, NODES, address};
use crate::round::{INDEX, compare_copy, connect, items, replicate, within};
use crate::scenario::{self, Step, Steps};
use crate::splits::split;
use crate::unrecorded_split::client_of;
use crate::vectors::text;

/// The seeds that `cargo test` runs.
pub(crate) const SEEDS: Range<u64> = 0..1;
/// The limit of an index.
const PARTITIONS: u32 = 64;
const IDS: u64 = 50;
const WRITE_PAUSE: Duration = Duration::from_millis(40);
/// The writes that follow the last split, a crash, or a restart.
const WRITES_PER_EVENT: u64 = 15;
/// The node that gets the writes during the crashes, and does not crash.
const WRITER: u8 = 1;

/// Runs the seeds, and returns whether all passed.
pub(crate) fn run_seeds(seeds: Range<u64>) -> bool {
    scenario::run_seeds("feeds", seeds, operate)
}

async fn operate(seed: u64, steps: Steps) -> Result<(), String> {
    let (client, other_region) = (&client_of(WRITER), client_of(NODE_OF_OTHER_REGION));
    let other_region = (seed % 2 == 1).then_some(&other_region);
    if other_region.is_none() {
        steps.lock().push_back(Step::Lose(NODE_OF_OTHER_REGION));
    }
    within("the table is created", || create(client)).await?;
    if let Some(other) = other_region {
        let (transport, _) = connect(&[address(WRITER)])?;
        within("the table is in both regions", || replicate(&transport, client, other)).await?;
    }

    let has_split = AtomicBool::new(false);
    let splits = async {
        within("the index splits", || split(TABLE, (client, Some(INDEX)), PARTITIONS)).await?;
        if let Some(other) = other_region {
            within("the other region splits", || split(TABLE, (other, None), PARTITIONS)).await?;
        }
        has_split.store(true, Relaxed);
        Ok::<(), String>(())
    };
    let ((), mut written) = futures::future::try_join(splits, read_own_writes(&has_split)).await?;
    // A crash restarts the feeds, which would hide one that has stopped.
    within("copies are equal after the splits", || compare(client, other_region)).await?;

    for step in [Step::Crash(2), Step::Restart(2), Step::Crash(3), Step::Restart(3)] {
        steps.lock().push_back(step);
        for _ in 0..WRITES_PER_EVENT {
            written += 1;
            within("a write succeeds", move || write(client, written)).await?;
            sleep(WRITE_PAUSE).await;
        }
    }
    within("copies are equal after the crashes", || compare(client, other_region)).await
}

async fn create(client: &Client) -> Result<(), String> {
    let create = client.create_table().table_name(TABLE).partition_key("id", KeyType::N);
    let create = create.partitions(1).global_index(GlobalIndex::new(INDEX, "last", KeyType::N));
    match create.send().await {
        Err(error) if !error.is_resource_in_use() => return Err(text(error)),
        _ => client.wait_until_active(TABLE).await.map_err(text)?,
    }
    client.wait_until_indexed(TABLE, INDEX).await.map(drop).map_err(text)
}

/// Gives an item the key `number` in the index, which moves its entry to another partition.
async fn write(client: &Client, number: u64) -> Result<(), String> {
    let put = client.put_item().table_name(TABLE).item("id", number % IDS).item("last", number);
    put.send().await.map(drop).map_err(text)
}

/// Writes and reads through each node in turn. Returns the number of writes.
async fn read_own_writes(has_split: &AtomicBool) -> Result<u64, String> {
    let clients: Vec<_> = (1..=NODES).map(client_of).collect();
    let (mut number, mut after_splits) = (0_u64, 0);
    // Leaders move for a while after the last split.
    while after_splits < WRITES_PER_EVENT {
        after_splits += u64::from(has_split.load(Relaxed));
        number += 1;
        let client = &clients[number as usize % clients.len()];
        write(client, number).await?;
        let query = client.query().table_name(TABLE).index_name(INDEX).consistent_read(false);
        let query = query.key_condition_expression("#l = :l");
        let query = query.expression_attribute_names("#l", "last");
        let page = query.expression_attribute_values(":l", number).send().await.map_err(text)?;
        if page.items.len() != 1 {
            return Err(format!("after write {number}, the index has {:?}", page.items));
        }
        sleep(WRITE_PAUSE).await;
    }
    Ok(number)
}

async fn compare(client: &Client, other_region: Option<&Client>) -> Result<(), String> {
    let table = items(client, None).await?;
    compare_copy("the index", &items(client, Some(INDEX)).await?, &table)?;
    match other_region {
        Some(other) => compare_copy("the other region", &items(other, None).await?, &table),
        None => Ok(()),
    }
}
