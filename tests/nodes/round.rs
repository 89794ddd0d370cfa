//! The workload of one seed: real clients use the cluster while faults are injected. Afterwards,
//! these properties are checked:
//!
//! - The history of each item is linearizable, with the calls of Stator's client and those over
//!   HTTP.
//! - A strong read of the global index shows the write that was answered before it.
//! - Every partition serves again soon after the last fault.
//! - The global index, the other region and a stream consumer all have the same items as the table.
//! - The consumer gets each item's changes in order, also across splits. It may get some again.
//! - The ordered splits finish.
//! - Every partition has three copies.
//! - Expired items and deleted tables have been removed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::TryStreamExt as _;
use stator::consumer::Consumer;
use stator::{Client, GlobalIndex, GrpcTransport, Item, KeyType, StreamView};
use stator_model::sync::Mutex;
use stator_sim::rng::Rng;
use stator_test_support::process::PATIENCE;
use tokio::time::{Instant, sleep};

use crate::cluster::{NODE_OF_OTHER_REGION, NODES, OTHER_REGION, address};
use crate::coverage::Coverage;
use crate::http::HttpCallers;
use crate::machine::World;
use crate::splits;
use stator_test_support::keys::key_per_partition;
use stator_test_workload::call_log::CallLog;
use stator_test_workload::callers::{Caller, Callers, TABLE};
use stator_test_workload::record;

pub(crate) const INDEX: &str = "by_last";
pub(crate) const PARTITIONS: u32 = 3;
const EXPIRING: u64 = 20;
const CALLERS_PAUSE: Duration = Duration::from_millis(60);

/// The state that coordinates the clients with the loop that injects faults.
#[derive(Default)]
pub(crate) struct Progress {
    /// Whether the table is set up in both regions, so that fault injection can start.
    pub(crate) has_begun: bool,
    /// All faults are repaired.
    pub(crate) is_repaired: bool,
    /// The number of answered calls, or the failure message. `None` until the clients finish.
    pub(crate) result: Option<Result<usize, String>>,
    /// The events that the clients have counted.
    pub(crate) coverage: Coverage,
}

type Shared = Arc<Mutex<Progress>>;
/// The latest version of each item that the stream consumer has received, by key.
type ConsumedItems = Arc<Mutex<BTreeMap<String, Item>>>;

/// Runs the clients of a round.
pub(crate) async fn run(seed: u64, world: Arc<World>, progress: Shared) {
    let result = clients(seed, &world, &progress).await;
    progress.lock().result = Some(result);
}

async fn clients(seed: u64, world: &World, progress: &Shared) -> Result<usize, String> {
    let endpoints: Vec<String> = (1..=NODES).map(address).collect();
    let (transport, client) = connect(&endpoints)?;
    let (_, other_region) = connect(&[address(NODE_OF_OTHER_REGION)])?;
    within("the table is created", || create(&client)).await?;
    within("the table is in both regions", || replicate(&transport, &client, &other_region))
        .await?;
    progress.lock().has_begun = true;

    let seen = ConsumedItems::default();
    let consumer = Consumer::new(&client, TABLE, "simulation").lease(Duration::from_secs(2));
    let (stopper, seeing) = (consumer.stopper(), seen.clone());
    let arrivals = Arc::new(Mutex::new(Vec::new()));
    let arriving = arrivals.clone();
    let handler = move |changes: Vec<stator::ItemChange>| {
        let mut seen = seeing.lock();
        for change in changes {
            let key = format!("{:?}", change.keys);
            arriving.lock().push((key.clone(), change.sequence_number));
            match change.new_image {
                Some(item) => _ = seen.insert(key, item),
                None => _ = seen.remove(&key),
            }
        }
        std::future::ready(Ok::<(), ()>(()))
    };
    let seen_so_far = seen.clone();
    let consuming = tokio::spawn(async move {
        loop {
            match consumer.clone().run(handler.clone()).await {
                // A worker returns the errors of its start, and a fault can cause one.
                Err(_) if seen_so_far.lock().is_empty() => sleep(Duration::from_millis(100)).await,
                ended => return ended,
            }
        }
    });
    let is_over = Arc::new(Mutex::new(false));
    let regions = [client.clone(), other_region.clone()];
    let splitting = tokio::spawn(splits::order(seed, regions.clone()));
    let changing = tokio::spawn(change_tables(seed, client.clone(), is_over.clone()));
    let reading = tokio::spawn(read_index_strongly(client.clone(), is_over.clone()));
    let calls = CallLog::new();
    let mut rng = Rng::new(seed);
    let callers = Callers::start(&endpoints, rng.below(u64::MAX), CALLERS_PAUSE, &calls);
    let http_callers = HttpCallers::start(&endpoints, &mut rng, CALLERS_PAUSE, &calls);
    for item in 0..EXPIRING {
        let ends = stator_machine::wall_ms() / 1000 + 2;
        let client = if item % 2 == 0 { &client } else { &other_region };
        let put = client.put_item().table_name(TABLE).item("id", format!("ends-{item}"));
        // Ignore errors: injected faults make some of these puts fail.
        _ = put.item("part", "x").item("last", item).item("ends", ends).send().await;
    }
    while !progress.lock().is_repaired {
        sleep(Duration::from_millis(10)).await;
    }

    callers.are_served().await?;
    let wanted = splitting.await.map_err(|error| error.to_string())?;
    let split = splits::complete(&regions, wanted).await?;
    progress.lock().coverage.add("split tables and indexes", split);
    callers.stop().await;
    *is_over.lock() = true;
    http_callers.join().await?;
    changing.await.map_err(|error| error.to_string())??;
    let strong_reads = reading.await.map_err(|error| error.to_string())??;
    progress.lock().coverage.add("strong reads of the index", strong_reads);
    let caller = Caller::new(0, &endpoints, Duration::from_secs(5), &calls);
    caller.finish(&key_per_partition(PARTITIONS)).await?;
    if consuming.is_finished() {
        return Err(format!("the consumer has ended with {:?}", consuming.await));
    }
    within("copies are equal and items expire", || compare(&client, &other_region, &seen)).await?;
    within("every partition has three copies", || count_copies(&transport)).await?;
    world.end_trace();
    stopper.stop();
    consuming.await.map_err(|error| error.to_string())?.map_err(|error| error.to_string())?;
    let (records, wrong) = calls.close();
    progress.lock().coverage.add_http_calls(&records);
    if let Some(wrong) = wrong.into_iter().next() {
        return Err(wrong);
    }
    record::check(&records)?;
    check_order(&arrivals.lock())?;
    Ok(records.iter().filter(|record| record.returned_ns.is_some()).count())
}

/// Checks that no change first arrives after a later one of its key. Sequence numbers sort as text.
fn check_order(arrivals: &[(String, String)]) -> Result<(), String> {
    let mut by_key: BTreeMap<&String, BTreeSet<&String>> = BTreeMap::new();
    for (key, number) in arrivals {
        let numbers = by_key.entry(key).or_default();
        let latest = numbers.last().copied().unwrap_or(number);
        if numbers.insert(number) && number < latest {
            return Err(format!("the consumer gets the change {number} of {key} after {latest}"));
        }
    }
    Ok(())
}

/// Retries `attempt` until it succeeds. Fails after `PATIENCE`, with `what` in the message.
pub(crate) async fn within<F: Future<Output = Result<(), String>>>(
    what: &str,
    mut attempt: impl FnMut() -> F,
) -> Result<(), String> {
    let deadline = Instant::now() + PATIENCE;
    loop {
        let Err(why) = attempt().await else { return Ok(()) };
        if Instant::now() > deadline {
            return Err(format!("{what}: not in time: {why}"));
        }
        sleep(Duration::from_millis(100)).await;
    }
}

pub(crate) fn connect(endpoints: &[String]) -> Result<(GrpcTransport, Client), String> {
    let transport = GrpcTransport::builder().endpoints(endpoints.to_vec()).build();
    let transport = transport.map_err(|error| error.to_string())?;
    let client = Client::builder(transport.clone()).timeout(Duration::from_secs(3)).build();
    Ok((transport, client))
}

async fn create(client: &Client) -> Result<(), String> {
    let create = client.create_table().table_name(TABLE).partition_key("id", KeyType::S);
    let create = create.sort_key("part", KeyType::S).partitions(PARTITIONS);
    let create = create.global_index(GlobalIndex::new(INDEX, "last", KeyType::N));
    match create.stream(StreamView::NewImage).send().await {
        Ok(_) => {}
        Err(error) if error.to_string().contains("ResourceInUse") => {}
        Err(error) => return Err(error.to_string()),
    }
    client.wait_until_active(TABLE).await.map_err(|error| error.to_string())?;
    let expiry = client.update_time_to_live().table_name(TABLE).attribute_name("ends");
    expiry.send().await.map(drop).map_err(|error| error.to_string())
}

/// Adds the table to the other region.
pub(crate) async fn replicate(
    transport: &GrpcTransport,
    client: &Client,
    other_region: &Client,
) -> Result<(), String> {
    let text = |error: stator::Error| error.to_string();
    let endpoint = format!("http://{}", address(NODE_OF_OTHER_REGION));
    let added = transport.add_region(OTHER_REGION, &[endpoint]).await;
    added.map_err(|error| error.to_string())?;
    match client.update_table().table_name(TABLE).add_region(OTHER_REGION).send().await {
        Err(error) if !error.to_string().contains("already") => return Err(text(error)),
        _ => {}
    }
    other_region.wait_until_active(TABLE).await.map_err(text)
}

/// Repeatedly creates a table, writes to it and deletes it, until `is_over` is set.
async fn change_tables(seed: u64, client: Client, is_over: Arc<Mutex<bool>>) -> Result<(), String> {
    let text = |error: stator::Error| error.to_string();
    let mut rng = Rng::new(seed);
    for number in 0.. {
        if *is_over.lock() {
            break;
        }
        let name = format!("short-{number}");
        within("a table is created", async || {
            let create = client.create_table().table_name(&name).partition_key("id", KeyType::N);
            match create.send().await {
                Err(error) if !error.to_string().contains("ResourceInUse") => Err(text(error)),
                _ => client.wait_until_active(&name).await.map_err(text),
            }
        })
        .await?;
        within("a new table serves", async || {
            let put = client.put_item().table_name(&name).item("id", number);
            put.send().await.map(drop).map_err(text)
        })
        .await?;
        if splits::are_enabled(seed) {
            // The deletion meets a split at any of its steps.
            _ = client.split_table().table_name(&name).partitions(6).send().await;
            sleep(Duration::from_millis(rng.below(200))).await;
        }
        if splits::are_enabled(seed) && number % 2 == 1 {
            truncate(&client, &name).await?;
        }
        within("a table is deleted", async || {
            match client.delete_table().table_name(&name).send().await {
                Err(error) if !error.to_string().contains("ResourceNotFound") => Err(text(error)),
                _ => client.wait_until_deleted(&name).await.map_err(text),
            }
        })
        .await?;
    }
    Ok(())
}

/// Truncates a table, and checks that it is empty.
async fn truncate(client: &Client, name: &str) -> Result<(), String> {
    let text = |error: stator::Error| error.to_string();
    within("a table is truncated", async || {
        client.truncate_table().table_name(name).send().await.map_err(text)?;
        client.wait_until_active(name).await.map_err(text)?;
        // A delayed put can arrive after the truncation. The next attempt deletes its item.
        let page = client.scan().table_name(name).send().await.map_err(text)?;
        if page.items.is_empty() { Ok(()) } else { Err(format!("{name} still has items")) }
    })
    .await
}

/// Writes items until `is_over` is set, and checks that the first answered strong read of the index
/// shows each. Returns the number of checked items.
async fn read_index_strongly(client: Client, is_over: Arc<Mutex<bool>>) -> Result<u64, String> {
    let (mut last, mut checked) = (0_i64, 0);
    while !*is_over.lock() {
        sleep(4 * CALLERS_PAUSE).await;
        // No other item has a negative key in the index.
        last -= 1;
        let put = client.put_item().table_name(TABLE).item("id", format!("strong{last}"));
        if put.item("part", "x").item("last", last).send().await.is_err() {
            continue;
        }
        let deadline = Instant::now() + PATIENCE;
        loop {
            let query = client.query().table_name(TABLE).index_name(INDEX).consistent_read(true);
            let query = query.key_condition_expression("#l = :l");
            let query = query.expression_attribute_names("#l", "last");
            match query.expression_attribute_values(":l", last).send().await {
                Ok(page) if page.items.len() == 1 => break,
                Ok(page) => return Err(format!("the index has {:?} for {last}", page.items)),
                Err(error) if Instant::now() > deadline => {
                    return Err(format!("the index serves no strong read: {error}"));
                }
                Err(_) => {}
            }
            sleep(CALLERS_PAUSE).await;
        }
        checked += 1;
    }
    Ok(checked)
}

/// Checks that all expiring items are deleted, and that the index, the other region and the stream
/// consumer match the table.
async fn compare(
    client: &Client,
    other_region: &Client,
    seen: &ConsumedItems,
) -> Result<(), String> {
    let table = items(client, None).await?;
    if let Some(late) = table.iter().find(|item| item.contains("\"ends\"")) {
        return Err(format!("{late} has not expired"));
    }
    let mut consumed: Vec<String> = seen.lock().values().map(|item| format!("{item:?}")).collect();
    consumed.sort_unstable();
    let copies = [
        ("the index", items(client, Some(INDEX)).await?),
        ("the other region", items(other_region, None).await?),
        ("the consumer", consumed),
    ];
    copies.iter().try_for_each(|(name, copy)| compare_copy(name, copy, &table))
}

/// Checks that a copy has the table's items. Both lists are sorted.
pub(crate) fn compare_copy(name: &str, copy: &[String], table: &[String]) -> Result<(), String> {
    if copy == table {
        return Ok(());
    }
    let (has, has_not) = (differing(copy, table), differing(table, copy));
    Err(format!("{name} has {has:?} instead of {has_not:?}"))
}

/// Checks that the catalog and all tables have three copies, and no other replicas.
pub(crate) async fn count_copies(transport: &GrpcTransport) -> Result<(), String> {
    let cluster = transport.describe_cluster().await.map_err(|error| error.to_string())?;
    let copies = cluster.copies.clone().unwrap_or_default();
    let are_complete = copies.tables_known
        && copies.catalog.iter().chain(&copies.tables).all(|table| table.copies == 3);
    match are_complete && cluster.partitions.iter().all(|partition| partition.replicas.len() == 3) {
        true => Ok(()),
        false => Err(format!("{cluster:?}")),
    }
}

/// Reads all items of the table, or of its index, as sorted texts.
pub(crate) async fn items(client: &Client, index: Option<&str>) -> Result<Vec<String>, String> {
    let mut scan = client.scan().table_name(TABLE);
    if let Some(index) = index {
        scan = scan.index_name(index);
    }
    let items = scan.into_paginator().items().send().try_collect().await;
    let items: Vec<Item> = items.map_err(|error| error.to_string())?;
    let mut texts: Vec<String> = items.iter().map(|item| format!("{item:?}")).collect();
    texts.sort_unstable();
    Ok(texts)
}

/// Returns up to three of `items` that are not in `others`, for a failure message.
fn differing<'a>(items: &'a [String], others: &[String]) -> Vec<&'a String> {
    items.iter().filter(|item| !others.contains(item)).take(3).collect()
}
