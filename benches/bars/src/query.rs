//! Queries while their items are overwritten. An engine that keeps old versions must not read all
//! of them.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use stator::{AttributeValue, Client, KeyType, Number};
use tokio::runtime::Runtime;
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval, sleep_until};

use crate::judge::{Bar, judge};
use crate::lab::Lab;
use crate::plot::figure;
use crate::report::Outcome;
use stator_test_support::process::PATIENCE;

pub(crate) const CLAIM: &str = "Strongly consistent queries that answer 100 items of 400 bytes, by 4 callers without pauses, while the same items are put 1,000 \
    times a second in turn: p99 under 10 ms.";

const TABLE: &str = "overwritten";
const ITEMS: u64 = 100;
const READERS: usize = 4;
const WRITERS: u64 = 10;
/// The pause of each writer. Together they write a thousand times per second.
const PAUSE: Duration = Duration::from_millis(10);

pub(crate) fn run(lab: &mut Lab) -> Outcome {
    let mut outcome = Outcome::default();
    let (client, _) = lab.stator().client();
    let warmup = Duration::from_secs(lab.lengths.warmup.into());
    let time = Duration::from_secs(lab.lengths.seconds.into());
    let runtime = Runtime::new().expect("a runtime");
    let (mut latencies, written) = runtime.block_on(async {
        prepare(&client).await;
        let start = Instant::now() + warmup;
        measure(&client, start, start + time).await
    });
    latencies.sort_unstable();
    let ms = |share: f64| {
        let at = (latencies.len() as f64 * share) as usize;
        latencies
            .get(at.min(latencies.len().saturating_sub(1)))
            .map_or(0.0, |took| took.as_secs_f64() * 1e3)
    };
    outcome.figure("queries", latencies.len());
    outcome.figure("puts of the same items meanwhile", written);
    outcome.figure("p50, p99.9", format!("{} ms, {} ms", figure(ms(0.5)), figure(ms(0.999))));
    outcome.require(!latencies.is_empty() && written > 0, "nothing was done");
    judge(&mut outcome, lab.scale, "p99", ms(0.99), " ms", Bar::AtMost(10.0));
    outcome
}

async fn prepare(client: &Client) {
    let create = client.create_table().table_name(TABLE).partition_key("pk", KeyType::S);
    create.sort_key("sk", KeyType::N).timeout(PATIENCE).send().await.expect("the table is made");
    client.wait_until_active(TABLE).await.expect("and becomes active");
    for n in 0..ITEMS {
        put(client, n, 0).await;
    }
}

async fn put(client: &Client, n: u64, round: u64) {
    let put = client.put_item().table_name(TABLE).item("pk", AttributeValue::from("all"));
    let value = Bytes::from(vec![(n + round) as u8; 400]);
    let put = put.item("sk", Number::from(n)).item("field0", value);
    let (put, deadline) = (put.timeout(PATIENCE), Instant::now() + PATIENCE);
    // The put can be repeated if a leader has changed.
    while let Err(error) = put.clone().send().await {
        let is_passing = error.is_uncertain() || error.is_unavailable();
        assert!(is_passing && Instant::now() < deadline, "{error}");
    }
}

/// Runs queries and puts until `end`. Returns the durations of the queries that started after
/// `start`, and the number of puts.
async fn measure(client: &Client, start: Instant, end: Instant) -> (Vec<Duration>, u64) {
    let mut writers = JoinSet::new();
    for writer in 0..WRITERS {
        let client = client.clone();
        writers.spawn(async move {
            let mut due = interval(PAUSE);
            due.set_missed_tick_behavior(MissedTickBehavior::Burst);
            let mut round = 0;
            while Instant::now() < end {
                due.tick().await;
                put(&client, (round * WRITERS + writer) % ITEMS, round).await;
                round += 1;
            }
            round
        });
    }
    let client = Arc::new(client.clone());
    let mut readers = JoinSet::new();
    for _ in 0..READERS {
        let client = client.clone();
        readers.spawn(async move {
            let mut latencies = Vec::new();
            sleep_until(start.into()).await;
            while Instant::now() < end {
                let begun = Instant::now();
                let query = client.query().table_name(TABLE).key_condition_expression("pk = :all");
                let query = query.expression_attribute_values(":all", "all").consistent_read(true);
                let found = query.timeout(PATIENCE).send().await.expect("queried");
                latencies.push(begun.elapsed());
                assert_eq!(found.items.len() as u64, ITEMS);
            }
            latencies
        });
    }
    let latencies = readers.join_all().await.concat();
    (latencies, writers.join_all().await.into_iter().sum())
}
