//! A trigger delivers every change, in order for each key, to a receiver that fails at random.
//!
//! Each write increments a counter, so a change may repeat an earlier value but never skip one. The
//! receiver is down during some events, so that they meet undelivered changes.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures::TryStreamExt as _;
use stator::api::{CreateTrigger, ListTriggers, TriggerOptions};
use stator::{Client, Item, KeyType, StreamView};
use stator_model::sync::Mutex;
use stator_sim::rng::Rng;
use stator_test_support::receiver::{Call, Reply, listen};
use tokio::time::sleep;

use crate::cluster::{CLIENTS, JOINING_NODE, NODE_OF_OTHER_REGION, address};
use crate::round::{connect, count_copies, within};
use crate::scenario::{self, Step, Steps};
use crate::splits::split;
use crate::unrecorded_split::client_of;
use crate::vectors::{drain, text};

/// The seeds that `cargo test` runs.
pub(crate) const SEEDS: Range<u64> = 0..1;
const TABLE: &str = "counters";
const KEYS: u64 = 12;
/// The node that gets the writes, and no faults.
const WRITER: u8 = 1;

#[derive(Clone, Copy, Debug)]
enum Event {
    Crash,
    LostEngine,
    Split,
    Move,
}

struct Receiver {
    rng: Rng,
    is_down: bool,
    /// The highest value that was processed, by key.
    counters: BTreeMap<u64, u64>,
}

impl Receiver {
    fn handle(&mut self, Call { records, .. }: &Call) -> Reply {
        let at = self.rng.index(records.len());
        let (processed, reply) = match self.rng.below(12) {
            _ if self.is_down => (0, Reply::Error),
            0 => (0, Reply::Error),
            1 => (at, Reply::FailedAt(at)),
            2 => (at, Reply::Close),
            3 => (0, Reply::Silence),
            _ => (records.len(), Reply::Success),
        };
        for record in &records[..processed] {
            let [id, value] = ["id", "n"].map(|name| {
                let number = record["dynamodb"]["NewImage"][name]["N"].as_str();
                number.and_then(|it| it.parse::<u64>().ok()).expect("a number")
            });
            let highest = self.counters.entry(id).or_default();
            assert!(value <= *highest + 1, "key {id}: {value} follows {highest}");
            *highest = value.max(*highest);
        }
        reply
    }
}

/// Runs the seeds, and returns whether all passed.
pub(crate) fn run_seeds(seeds: Range<u64>) -> bool {
    scenario::run_seeds("triggers", seeds, operate)
}

async fn operate(seed: u64, steps: Steps) -> Result<(), String> {
    let step = move |step: Step| steps.lock().push_back(step);
    step(Step::Lose(NODE_OF_OTHER_REGION));
    let (client, mut rng) = (&client_of(WRITER), Rng::new(seed));
    let (transport, _) = connect(&[address(WRITER)])?;
    let receiver = Receiver { rng: rng.fork(), is_down: false, counters: BTreeMap::new() };
    let receiver = Arc::new(Mutex::new(receiver));
    let shared = receiver.clone();
    let url = listen(([10, 0, 0, CLIENTS], 80).into(), move |it| shared.lock().handle(it)).await;
    let bisects = rng.chance(500);
    within("the trigger is created", || create(client, &url, bisects)).await?;

    let (mut events, mut partitions) = ([Event::Crash, Event::LostEngine, Event::Split], 3);
    rng.shuffle(&mut events);
    for event in events.into_iter().chain([Event::Move, Event::Split]) {
        let node = rng.pick(&[2_u8, 3]);
        receiver.lock().is_down = rng.chance(700);
        write(client, &mut rng).await?;
        match event {
            Event::Crash | Event::LostEngine => {
                step(Step::Crash(node));
                write(client, &mut rng).await?;
                let keeps_engine = matches!(event, Event::Crash);
                step(if keeps_engine { Step::Restart(node) } else { Step::Rebuild(node) });
            }
            Event::Split => {
                partitions += 2;
                within("the table splits", || split(TABLE, (client, None), partitions)).await?;
            }
            Event::Move => {
                step(Step::Join(JOINING_NODE));
                within("the node is drained", || drain(&transport, node.into())).await?;
            }
        }
        receiver.lock().is_down = false;
        write(client, &mut rng).await?;
        within(&format!("delivery after {event:?}"), || compare(client, &receiver)).await?;
        within("every partition has three copies", || count_copies(&transport)).await?;
    }
    Ok(())
}

async fn create(client: &Client, url: &str, bisects: bool) -> Result<(), String> {
    let create = client.create_table().table_name(TABLE).partition_key("id", KeyType::N);
    match create.partitions(3).stream(StreamView::NewImage).send().await {
        Err(error) if !error.is_resource_in_use() => return Err(text(error)),
        _ => client.wait_until_active(TABLE).await.map_err(text)?,
    }
    let mut options = TriggerOptions::default();
    options.url = Some(url.to_owned());
    options.batch_size = Some(5);
    options.timeout_ms = Some(1000);
    options.reports_item_failures = Some(true);
    options.bisects = Some(bisects);
    let created = client.execute(CreateTrigger::new(TABLE, "count", options)).await;
    let listed = client.execute(ListTriggers::new(TABLE)).await.map_err(text)?.triggers;
    if listed.is_empty() { Err(format!("{created:?}")) } else { Ok(()) }
}

async fn write(client: &Client, rng: &mut Rng) -> Result<(), String> {
    for _ in 0..20 {
        let update = client.update_item().table_name(TABLE).key("id", rng.below(KEYS));
        let update = update.update_expression("ADD n :n").expression_attribute_values(":n", 1_u64);
        within("a counter grows", move || {
            let attempt = update.clone();
            async move { attempt.send().await.map(drop).map_err(text) }
        })
        .await?;
        sleep(Duration::from_millis(10)).await;
    }
    Ok(())
}

async fn compare(client: &Client, receiver: &Mutex<Receiver>) -> Result<(), String> {
    let items = client.scan().table_name(TABLE).into_paginator().items().send().try_collect().await;
    let items: Vec<Item> = items.map_err(text)?;
    let number = |item: &Item, name: &str| item.get(name)?.as_n()?.to_u64();
    let stored: BTreeMap<u64, u64> =
        items.iter().filter_map(|it| number(it, "id").zip(number(it, "n"))).collect();
    let received = &receiver.lock().counters;
    if *received == stored { Ok(()) } else { Err(format!("{received:?} instead of {stored:?}")) }
}
