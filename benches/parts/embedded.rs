//! Measures a put and a get on an embedded database, including all steps of a request. In memory,
//! nothing waits for a disk. With an engine, a put waits for a sync of the log, which concurrent
//! callers share.

use std::sync::atomic::{AtomicU64, Ordering};

use criterion::{Criterion, Throughput};
use futures::future::join_all;
use stator::{AttributeValue, Client, Database, KeyType};
use tokio::runtime::Runtime;

use crate::Measure as _;

const TABLE: &str = "bench";
const ITEMS: u64 = 1000;
/// The number of concurrent callers.
const CALLERS: u64 = 32;

static NEXT: AtomicU64 = AtomicU64::new(0);

fn key(number: u64) -> String {
    format!("user{:016}", number % ITEMS)
}

async fn put(client: &Client) {
    let number = NEXT.fetch_add(1, Ordering::Relaxed);
    let put = client.put_item().table_name(TABLE).item("pk", AttributeValue::from(key(number)));
    // Each text is different, because a put without an effect is not written.
    put.item("field0", format!("{number:0400}")).send().await.expect("the put succeeds");
}

async fn get(client: &Client) {
    let number = NEXT.fetch_add(1, Ordering::Relaxed);
    let get = client.get_item().table_name(TABLE).key("pk", AttributeValue::from(key(number)));
    assert!(get.send().await.expect("the get succeeds").item.is_some(), "an item is missing");
}

async fn prepare(client: &Client) {
    let create = client.create_table().table_name(TABLE).partition_key("pk", KeyType::S);
    create.send().await.expect("the table is created");
    client.wait_until_active(TABLE).await.expect("the table becomes active");
    for _ in 0..ITEMS / CALLERS + 1 {
        join_all((0..CALLERS).map(|_| put(client))).await;
    }
}

/// Measures the database of this client.
pub(crate) fn measure(criterion: &mut Criterion, runtime: &Runtime, name: &str, client: &Client) {
    runtime.block_on(prepare(client));
    let mut group = criterion.benchmark_group(name);
    group.measure("get", |b| b.iter(|| runtime.block_on(get(client))));
    group.measure("put", |b| b.iter(|| runtime.block_on(put(client))));
    group.throughput(Throughput::Elements(CALLERS));
    group.measure(&format!("put_by_{CALLERS}"), |b| {
        b.iter(|| runtime.block_on(join_all((0..CALLERS).map(|_| put(client)))));
    });
    group.finish();
}

fn measure_and_close(criterion: &mut Criterion, runtime: &Runtime, name: &str, database: Database) {
    measure(criterion, runtime, name, &database.client());
    runtime.block_on(database.close());
}

pub(crate) fn run(criterion: &mut Criterion) {
    let runtime = Runtime::new().expect("a runtime");
    let in_memory = runtime.block_on(stator::in_memory()).expect("a database in memory");
    measure_and_close(criterion, &runtime, "embedded/memory", in_memory);
    if cfg!(feature = "engine-fjall") {
        let dir = tempfile::tempdir().expect("a directory");
        let database = runtime.block_on(stator::open(dir.path())).expect("a database");
        measure_and_close(criterion, &runtime, "embedded/fjall", database);
    }
}
