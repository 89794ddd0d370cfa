//! How fast a lost node is replaced, what that costs the writers, and how replicas spread after a
//! join.

use std::path::Path;
use std::time::{Duration, Instant};

use stator::{AttributeValue, Client};
use stator_proto::v1::DescribeClusterResponse;
use stator_test_support::process::{PATIENCE, Running, directory, finish};
use tokio::task::JoinSet;

use crate::Scale;
use crate::cluster::{connect, create, stator, wait_for};
use crate::load::{id, load, value};
use crate::report::{Outcome, median, seconds};

pub(crate) const CLAIM: &str = "With 1M items of 400 B in 64 partitions, the replacement of a lost node has everything within 20 s while 1,000 puts a second go on, \
    with a median at most 1.5 times and a p99 at most 4 times as long as just before (medians of three rounds). After a join, each of four nodes \
    has its share of replicas and leaders within 25% of the mean.";

const TABLE: &str = "bars";
const PARTITIONS: u32 = 64;
const PUT_EVERY: Duration = Duration::from_millis(1);
/// How long leaders and replicas may take to spread.
const SPREAD_PATIENCE: Duration = Duration::from_secs(180);

pub(crate) async fn run(scale: Scale) -> Outcome {
    let mut outcome = Outcome::default();
    let dir = directory();
    let mut nodes: Vec<Running> = Vec::new();
    for number in 0..3 {
        nodes.push(start(dir.path(), scale, number, nodes.first()));
    }
    let items = scale.of(1_000_000, 10_000);
    // The first two nodes stay, so that the client measures the cluster and not its own search for
    // a node.
    let (client, transport) = connect(&nodes[..2].iter().map(endpoint).collect::<Vec<_>>());
    create(&client, TABLE, PARTITIONS).await;
    load(&client, TABLE, 0..items).await;
    let mut rounds = Vec::new();
    for round in 0..scale.of(3, 1) {
        wait_for(&transport, SPREAD_PATIENCE, |cluster| is_spread(cluster, 3)).await;
        let before =
            put_until(&client, items, tokio::time::sleep(Duration::from_secs(scale.of(10, 1))))
                .await;
        let lost = nodes.pop().expect("three nodes").ready["node"].to_string();
        // The failover has a bar of its own.
        wait_for(&transport, PATIENCE, |it| {
            it.partitions.iter().all(|it| it.leader_node_id.is_some())
        })
        .await;
        let mut remove = stator(dir.path(), scale);
        remove.args(["node", "remove", &lost, "--endpoints", &endpoint(&nodes[0])]);
        finish(remove, "").ok();
        let (begun, mut took) = (Instant::now(), Duration::ZERO);
        nodes.push(start(dir.path(), scale, 3 + round, nodes.first()));
        let healed = async {
            while !transport
                .describe_cluster()
                .await
                .is_ok_and(|cluster| has_three_copies(&cluster))
            {
                assert!(begun.elapsed() < SPREAD_PATIENCE, "the node is not replaced");
                tokio::time::sleep(Duration::from_millis(250)).await;
            }
            took = begun.elapsed();
        };
        let during = put_until(&client, items, healed).await;
        let shown = |[p50, p99]: [Duration; 2]| format!("median {p50:.1?}, p99 {p99:.1?}");
        let figure = format!(
            "{}; puts before: {}; meanwhile: {}",
            seconds(took),
            shown(before),
            shown(during)
        );
        outcome.figure(format!("round {}", round + 1), figure);
        rounds.push((
            took,
            [0, 1].map(|at| during[at].as_nanos() * 100 / before[at].as_nanos().max(1)),
        ));
    }
    let took = median(&rounds.iter().map(|(took, _)| *took).collect::<Vec<_>>()).expect("rounds");
    outcome.figure("replacement", seconds(took));
    outcome.require_in_full(
        scale,
        took <= Duration::from_secs(20),
        "the replacement took over 20 s",
    );
    for (at, name, percent_max) in [(0, "median", 150), (1, "p99", 400)] {
        let percent = median(&rounds.iter().map(|(_, ratios)| ratios[at]).collect::<Vec<_>>())
            .expect("rounds");
        outcome.figure(
            format!("{name} of puts meanwhile"),
            format!("{}.{:02}x", percent / 100, percent % 100),
        );
        outcome.require_in_full(
            scale,
            percent <= percent_max,
            format!("the {name} of puts grew too much"),
        );
    }

    let begun = Instant::now();
    nodes.push(start(dir.path(), scale, 9, nodes.first()));
    wait_for(&transport, SPREAD_PATIENCE, |cluster| is_spread(cluster, 4)).await;
    let cluster = transport.describe_cluster().await.expect("the cluster answers");
    let shares: Vec<_> =
        cluster.nodes.iter().map(|it| format!("{}/{}", it.replicas, it.partitions_led)).collect();
    outcome.figure(
        "replicas/leaders of four nodes",
        format!("{} after {}", shares.join(", "), seconds(begun.elapsed())),
    );
    outcome
}

fn start(dir: &Path, scale: Scale, number: usize, member: Option<&Running>) -> Running {
    let mut command = stator(dir, scale);
    command.args(["serve", "--json", "--parent-pipe", "--listen", "127.0.0.1:0", "--data-dir"]);
    command.arg(format!("node-{number}"));
    if let Some(member) = member {
        command.args(["--join", endpoint(member).trim_start_matches("http://")]);
    }
    tokio::task::block_in_place(|| Running::start(command))
}

fn endpoint(node: &Running) -> String {
    node.ready["endpoint"].as_str().expect("an endpoint").to_owned()
}

/// Puts items at a fixed rate until `end`. Returns the median and the p99 of their latencies.
async fn put_until(client: &Client, items: u64, end: impl Future<Output = ()>) -> [Duration; 2] {
    let (mut puts, mut ticks) = (JoinSet::new(), tokio::time::interval(PUT_EVERY));
    let mut end = std::pin::pin!(end);
    let first =
        u64::from(std::time::SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().subsec_nanos());
    for number in first.. {
        tokio::select! {
            () = &mut end => break,
            _ = ticks.tick() => {}
        }
        let put =
            client.put_item().table_name(TABLE).item("id", id(number.wrapping_mul(7919) % items));
        let (put, begun) = (put.item("v", AttributeValue::B(value(number).into())), Instant::now());
        puts.spawn(async move { put.send().await.map(|_| begun.elapsed()) });
    }
    let mut times: Vec<_> =
        puts.join_all().await.into_iter().map(|time| time.expect("the put succeeds")).collect();
    times.sort_unstable();
    [50, 99].map(|percent| times.get(times.len() * percent / 100).copied().unwrap_or_default())
}

fn has_three_copies(cluster: &DescribeClusterResponse) -> bool {
    let copies = cluster.copies.iter().flat_map(|all| all.catalog.iter().chain(&all.tables));
    copies.filter(|table| table.copies == 3).count() == 2
}

/// Whether each of `count` nodes has its share of replicas and leaders, within 25% of the mean.
fn is_spread(cluster: &DescribeClusterResponse, count: u32) -> bool {
    let is_share = |own: u32, all: u32| (own * count).abs_diff(all) * 4 <= all;
    let has_share = |it: &&stator_proto::v1::NodeDescription| {
        is_share(it.replicas, 3 * (PARTITIONS + 1)) && is_share(it.partitions_led, PARTITIONS + 1)
    };
    has_three_copies(cluster) && cluster.nodes.iter().filter(has_share).count() == count as usize
}
