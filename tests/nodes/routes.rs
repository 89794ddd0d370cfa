//! On nine nodes, under 1% of the Rust client's gets are forwarded (R79), also after leaders have
//! moved. The client asks only the founders for routes, which have few of the replicas.

use std::time::Duration;

use futures::future::join_all;
use stator::{Client, GrpcTransport, KeyType};
use stator_proto::v1::{DescribeClusterResponse, Liveness};
use stator_test_support::keys::key_per_partition;
use tokio::time::sleep;

use crate::cluster::{NODE_OF_OTHER_REGION, NODES, address};
use crate::round::{connect, within};
use crate::scenario::{self, Step, Steps};

const TABLE: &str = "music";
const PARTITIONS: u32 = 18;
/// The hosts that join the three founders.
const NEW_HOSTS: [u8; 6] = [5, 6, 7, 8, 9, 10];
const CRASHING_HOST: u8 = 10;
/// A round reads each partition once, and then pauses.
const ROUND_PAUSE: Duration = Duration::from_millis(100);
/// The rounds in which the client may learn of new leaders, and the rounds that count.
const LEARNING_ROUNDS: u32 = 15;
const COUNTED_ROUNDS: u32 = 30;

/// Runs the scenario, and returns whether it passed.
pub(crate) fn run() -> bool {
    let result = scenario::run(0, None, |_, steps| operate(steps));
    result.inspect_err(|why| println!("routes FAILED: {why}")).is_ok()
}

async fn operate(steps: Steps) -> Result<(), String> {
    let (transport, client) = connect(&(1..=NODES).map(address).collect::<Vec<_>>())?;
    let reader = Reader { transport, client };
    steps.lock().push_back(Step::Lose(NODE_OF_OTHER_REGION));
    reader.wait_for("the founders run", |cluster| alive(cluster) == 3).await?;
    steps.lock().extend(NEW_HOSTS.map(Step::Join));
    reader.wait_for("nine nodes run", |cluster| alive(cluster) == 9).await?;
    within("the table is created", || reader.create()).await?;
    reader.wait_for("the node leads", |cluster| is_led(cluster, true)).await?;
    reader.check("on nine nodes").await?;
    if reader.transport.forwarded_answers() == 0 {
        return Err("the first gets had no routes, but none counts as forwarded".to_owned());
    }

    steps.lock().push_back(Step::Crash(CRASHING_HOST));
    reader.wait_for("other nodes lead", |cluster| is_led(cluster, false)).await?;
    reader.check("after a crash").await?;

    // The founders remember leaders that keep running, but hand their partitions back.
    steps.lock().push_back(Step::Restart(CRASHING_HOST));
    reader.wait_for("the node leads again", |cluster| is_led(cluster, true)).await?;
    reader.check("after the leaders have returned").await
}

pub(crate) fn alive(cluster: &DescribeClusterResponse) -> usize {
    cluster.nodes.iter().filter(|node| node.liveness() == Liveness::Alive).count()
}

fn leaders(cluster: &DescribeClusterResponse) -> Vec<Option<u64>> {
    cluster.partitions.iter().map(|partition| partition.leader_node_id).collect()
}

/// Whether all partitions have leaders, with or without `CRASHING_HOST` among them.
fn is_led(cluster: &DescribeClusterResponse, with_host: bool) -> bool {
    let leaders = leaders(cluster);
    let host = cluster.nodes.iter().find(|it| it.endpoint.ends_with(&address(CRASHING_HOST)));
    leaders.len() > PARTITIONS as usize
        && !leaders.contains(&None)
        && host.is_some_and(|host| leaders.contains(&Some(host.node_id)) == with_host)
}

struct Reader {
    transport: GrpcTransport,
    client: Client,
}

impl Reader {
    async fn create(&self) -> Result<(), String> {
        let create = self.client.create_table().table_name(TABLE).partition_key("id", KeyType::S);
        match create.partitions(PARTITIONS).send().await {
            Err(error) if !error.is_resource_in_use() => Err(error.to_string()),
            _ => self.client.wait_until_active(TABLE).await.map_err(|error| error.to_string()),
        }
    }

    /// Checks the share of forwarded gets in the first period in which no leader moves.
    async fn check(&self, when: &str) -> Result<(), String> {
        loop {
            let earlier_leaders = leaders(&self.describe().await?);
            self.read(LEARNING_ROUNDS).await;
            let before = self.transport.forwarded_answers();
            let gets = self.read(COUNTED_ROUNDS).await;
            let forwarded = self.transport.forwarded_answers() - before;
            if leaders(&self.describe().await?) != earlier_leaders {
                continue;
            }
            let percent = 100.0 * forwarded as f64 / gets as f64;
            let line = format!("{when}: {forwarded} of {gets} gets forwarded ({percent:.2}%)");
            println!("routes {line}");
            let is_good = percent < 1.0 && gets == (COUNTED_ROUNDS * PARTITIONS) as usize;
            return if is_good { Ok(()) } else { Err(line) };
        }
    }

    /// Returns how many gets have succeeded.
    async fn read(&self, rounds: u32) -> usize {
        let keys = key_per_partition(PARTITIONS);
        let mut succeeded = 0;
        for _ in 0..rounds {
            let mut gets = Vec::new();
            for id in &keys {
                let get = self.client.get_item().table_name(TABLE).key("id", id.as_str());
                gets.push(async move { get.consistent_read(true).send().await.is_ok() });
            }
            succeeded += join_all(gets).await.into_iter().filter(|is_ok| *is_ok).count();
            sleep(ROUND_PAUSE).await;
        }
        succeeded
    }

    async fn describe(&self) -> Result<DescribeClusterResponse, String> {
        self.transport.describe_cluster().await.map_err(|error| error.to_string())
    }

    async fn wait_for(
        &self,
        what: &str,
        is: impl Fn(&DescribeClusterResponse) -> bool + Sync,
    ) -> Result<(), String> {
        within(what, || async {
            let cluster = self.describe().await?;
            if is(&cluster) { Ok(()) } else { Err(format!("{cluster:?}")) }
        })
        .await
    }
}
