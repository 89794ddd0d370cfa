//! Measures a put and a get on a cluster of three processes on loopback. A put waits until two of
//! them have synced it. `embedded` measures the same in one process. Also measures the item cache.

use std::time::{Duration, Instant};

use criterion::Criterion;
use stator::{Client, GrpcTransport, ItemCache, KeyType, StreamView};
use stator_test_support::cluster::Cluster;
use tokio::runtime::Runtime;

use crate::{Measure as _, embedded};

/// Measures a hit, and the time from the start of another client's put until the cache shows it.
/// Each put directly follows a poll, which is the worst case on a table that is not idle.
fn measure_cache(criterion: &mut Criterion, runtime: &Runtime, client: &Client) {
    const TABLE: &str = "cached";
    let put = |text: &str| client.put_item().table_name(TABLE).item("id", "a").item("text", text);
    let cached = runtime.block_on(async {
        let create = client.create_table().table_name(TABLE).partition_key("id", KeyType::S);
        create.stream(StreamView::KeysOnly).send().await.expect("the table is created");
        client.wait_until_active(TABLE).await.expect("the table becomes active");
        put(&"0".repeat(400)).send().await.expect("the put succeeds");
        ItemCache::builder(TABLE, client.clone()).start().await.expect("a cache").client()
    });
    let get = async || {
        let get = cached.get_item().table_name(TABLE).key("id", "a").consistent_read(false);
        get.send().await.expect("the get succeeds").item.expect("the item exists")
    };
    let mut group = criterion.benchmark_group("cache");
    group.measure("hit", |b| {
        b.iter_custom(|count| {
            runtime.block_on(async {
                let begun = Instant::now();
                for _ in 0..count {
                    std::hint::black_box(get().await);
                }
                begun.elapsed()
            })
        });
    });
    let mut number = 0_u64;
    group.measure("freshness", |b| {
        b.iter(|| {
            number += 1;
            let text = format!("{number:0400}");
            runtime.block_on(async {
                put(&text).send().await.expect("the put succeeds");
                while get().await["text"].as_s() != Some(text.as_str()) {
                    tokio::time::sleep(Duration::from_millis(1)).await;
                }
            });
        });
    });
    group.finish();
}

fn with_cluster(measure: impl FnOnce(&Runtime, &Client)) {
    let cluster = Cluster::start(&["--dir", "data"]);
    let runtime = Runtime::new().expect("a runtime");
    let transport = GrpcTransport::builder().endpoints(cluster.supervisor.endpoints());
    let transport = runtime.block_on(async { transport.build() }).expect("endpoints");
    let client = Client::new(transport);
    measure(&runtime, &client);
    cluster.end();
}

pub(crate) fn run(criterion: &mut Criterion) {
    with_cluster(|runtime, client| embedded::measure(criterion, runtime, "cluster", client));
}

pub(crate) fn run_cache(criterion: &mut Criterion) {
    with_cluster(|runtime, client| measure_cache(criterion, runtime, client));
}
