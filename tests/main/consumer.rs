//! Consumers: workers that share the changes of a table.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use stator::consumer::{Consumer, Stopper};
use stator_model::sync::Mutex;
use stator_test_support::wait::Wait;

use stator::{AttributeValue, Client, ItemChange, KeyType, StreamView};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

const ITEMS: i64 = 20;
const TIMEOUT: Duration = Duration::from_secs(30);

/// The values of each item in order, with the worker that got them.
type Values = BTreeMap<i64, Vec<(i64, &'static str)>>;

/// The changes that handlers have received.
#[derive(Clone, Default)]
struct ReceivedChanges(Arc<Mutex<Values>>);

impl ReceivedChanges {
    fn record(&self, worker: &'static str, changes: &[ItemChange]) {
        let mut received = self.0.lock();
        let number =
            |value: &AttributeValue| value.as_n().and_then(|n| n.to_i64()).expect("an integer");
        for change in changes {
            let image = change.new_image.as_ref().expect("an image");
            received.entry(number(&image["id"])).or_default().push((number(&image["n"]), worker));
        }
    }

    /// Waits until every item has had this value.
    async fn wait(&self, value: i64) {
        let wait = Wait::start();
        loop {
            let all = {
                let received = self.0.lock();
                let has =
                    |values: &Vec<(i64, _)>| values.iter().any(|(received, _)| *received == value);
                received.len() as i64 == ITEMS && received.values().all(has)
            };
            if all {
                return;
            }
            let why = format!("{value}: {:?}", self.0.lock());
            wait.again(why).await;
        }
    }

    /// Counts the items for which each worker received this value.
    fn workers_at(&self, value: i64) -> BTreeMap<&'static str, usize> {
        let received = self.0.lock();
        let mut workers = BTreeMap::new();
        for (_, worker) in received.values().flatten().filter(|(received, _)| *received == value) {
            *workers.entry(*worker).or_default() += 1;
        }
        workers
    }
}

async fn orders() -> (stator::Database, Client) {
    let database = stator::in_memory().await.expect("opens");
    let client = database.client();
    let create = client.create_table().table_name("orders").partition_key("id", KeyType::N);
    create.partitions(6).stream(StreamView::NewImage).send().await.expect("created");
    client.wait_until_active("orders").await.expect("active");
    (database, client)
}

async fn put_all(client: &Client, values: std::ops::Range<i64>) {
    for n in values {
        for id in 0..ITEMS {
            let put = client.put_item().table_name("orders").item("id", id).item("n", n);
            put.send().await.expect("put");
        }
    }
}

fn consumer(client: &Client) -> Consumer {
    Consumer::new(client, "orders", "inventory").lease(Duration::from_millis(600))
}

type Worker = JoinHandle<stator::Result<()>>;

#[expect(
    clippy::print_stdout,
    reason = "without this line, a test that waits for changes would not show why"
)]
fn start(consumer: Consumer, name: &'static str, received: &ReceivedChanges) -> (Stopper, Worker) {
    let (stopper, received) = (consumer.stopper(), received.clone());
    let running = consumer.run(move |changes: Vec<ItemChange>| {
        received.record(name, &changes);
        async { Ok::<_, ()>(()) }
    });
    let worker = tokio::spawn(async move {
        let ended = running.await;
        println!("{name} has ended: {ended:?}");
        ended
    });
    (stopper, worker)
}

#[tokio::test(flavor = "multi_thread")]
async fn workers_share_shards_and_hand_them_over_without_duplicates() {
    let (_database, client) = orders().await;
    let received = ReceivedChanges::default();
    put_all(&client, 0..5).await;
    let (first_stop, first) = start(consumer(&client), "first", &received);
    received.wait(4).await;
    let (second_stop, second) = start(consumer(&client), "second", &received);
    // Wait until both have some shards: the first one must give some away.
    let deadline = Instant::now() + TIMEOUT;
    let mut value = 5;
    loop {
        put_all(&client, value..value + 1).await;
        received.wait(value).await;
        if received.workers_at(value).len() == 2 {
            break;
        }
        assert!(Instant::now() < deadline, "the second worker gets no shard");
        value += 1;
        sleep(Duration::from_millis(100)).await;
    }
    first_stop.stop();
    first.await.expect("no panic").expect("stopped");
    put_all(&client, value + 1..value + 4).await;
    received.wait(value + 3).await;
    assert_eq!(received.workers_at(value + 3).keys().collect::<Vec<_>>(), [&"second"]);
    second_stop.stop();
    second.await.expect("no panic").expect("stopped");
    for (item, values) in received.0.lock().iter() {
        let values: Vec<i64> = values.iter().map(|(value, _)| *value).collect();
        assert_eq!(values, (0..value + 4).collect::<Vec<_>>(), "{item}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn unfinished_changes_are_passed_to_other_workers() {
    let (_database, client) = orders().await;
    let received = ReceivedChanges::default();
    put_all(&client, 0..3).await;
    // This worker never finishes with its changes, and then disappears without releasing its
    // leases.
    let stuck = consumer(&client);
    let stuck =
        tokio::spawn(stuck.run(|_| async { std::future::pending::<Result<(), ()>>().await }));
    sleep(Duration::from_millis(300)).await;
    let (stop, worker) = start(consumer(&client), "other", &received);
    stuck.abort();
    received.wait(2).await;
    // This worker's handler fails at first.
    let fails = Arc::new(Mutex::new(3));
    let (again, failures_left) = (ReceivedChanges::default(), fails.clone());
    let mailer = Consumer::new(&client, "orders", "mailer");
    let other_stop = mailer.stopper();
    let recorder = again.clone();
    let other = tokio::spawn(mailer.run(move |changes: Vec<ItemChange>| {
        let mut left = failures_left.lock();
        let fails = *left > 0;
        if fails {
            *left -= 1;
        } else {
            recorder.record("mailer", &changes);
        }
        async move { if fails { Err("a test") } else { Ok(()) } }
    }));
    again.wait(2).await;
    assert_eq!(*fails.lock(), 0);
    for received in [&received, &again] {
        for (item, values) in received.0.lock().iter() {
            let values: Vec<i64> = values.iter().map(|(value, _)| *value).collect();
            assert_eq!(values, [0, 1, 2], "{item}");
        }
    }
    stop.stop();
    other_stop.stop();
    worker.await.expect("no panic").expect("stopped");
    other.await.expect("no panic").expect("stopped");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_ends_with_the_stream() {
    let (_database, client) = orders().await;
    let received = ReceivedChanges::default();
    put_all(&client, 0..2).await;
    let (_, worker) = start(consumer(&client), "only", &received);
    received.wait(1).await;
    client.update_table().table_name("orders").stop_stream().send().await.expect("stream disabled");
    let ended = tokio::time::timeout(TIMEOUT, worker).await.expect("in time");
    ended.expect("no panic").expect("the end");
    // The leases of ended shards expire.
    let leases = client.scan().table_name("stator-consumers").send().await.expect("read").items;
    assert!(!leases.is_empty() && leases.iter().all(|lease| lease.contains_key("expires")));
    let expiry = client.describe_time_to_live().table_name("stator-consumers").send().await;
    assert_eq!(expiry.expect("described").attribute_name.as_deref(), Some("expires"));
    client
        .create_table()
        .table_name("plain")
        .partition_key("id", KeyType::N)
        .send()
        .await
        .expect("created");
    client.wait_until_active("plain").await.expect("active");
    let refused = Consumer::new(&client, "plain", "x").run(|_| async { Ok::<_, ()>(()) }).await;
    assert!(refused.expect_err("it has no stream").is_resource_not_found());
}
