//! Scenarios in which nodes are lost for good, beside full disks and rebuilds. The cluster must
//! leave each state with only the documented commands, and keep the acknowledged writes.
//!
//! The seed chooses the scenario, the roles of the nodes, the free space, and the pauses.
//! From [`FIRST_SCENARIO_SEED`] on, the table also splits shortly before the faults and joins.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use stator::{Applied, Client, GrpcTransport, KeyType};
use stator_proto::v1::{DescribeClusterResponse, NodeState};
use stator_sim::rng::Rng;
use stator_test_support::keys::key_per_partition;
use tokio::time::{sleep, timeout};

use crate::cluster::{NODES, address};
use crate::on_all_processors;
use crate::round::{connect, within};
use crate::scenario::{self, Step, Steps};
use crate::splits::{FIRST_SCENARIO_SEED, Splitter};

/// The seeds that `cargo test` runs: one for each scenario.
pub(crate) const SEEDS: Range<u64> = 0..3;
/// `cargo test` also runs this seed, which loses a quorum.
pub(crate) const SEED_WITH_SPLITS: u64 = FIRST_SCENARIO_SEED + 1;
const TABLE: &str = "music";
const PARTITIONS: u32 = 3;
/// Free bytes with a `min_free` of 1 MiB: below half of it, below a quarter, and below all of it.
const FREE_BYTES: [u64; 3] = [400 << 10, 100 << 10, 900 << 10];
/// The hosts of the nodes that join.
const NEW_HOSTS: [u8; 3] = [5, 6, 7];

/// Runs the seeds, and returns whether all passed.
pub(crate) fn run_seeds(seeds: impl Iterator<Item = u64> + Send) -> bool {
    let has_failed = AtomicBool::new(false);
    on_all_processors(seeds, |seed| {
        let begun = Instant::now();
        match scenario::run(seed, None, |_, steps| operate(seed, steps)) {
            Ok(((), ms)) => println!(
                "loss {seed}: {} s, took {:.1} s",
                ms / 1000,
                begun.elapsed().as_secs_f64()
            ),
            Err(why) => {
                println!("loss {seed} FAILED: {why}");
                has_failed.store(true, Relaxed);
            }
        }
    });
    !has_failed.into_inner()
}

async fn operate(seed: u64, steps: Steps) -> Result<(), String> {
    let (transport, client) = connect(&(1..=NODES).map(address).collect::<Vec<_>>())?;
    let splitter = Splitter::for_seed(seed, &client, TABLE, PARTITIONS);
    let mut operator =
        Operator { transport, client, steps, splitter, rng: Rng::new(seed), round: 0 };
    let mut nodes = [1, 2, 3];
    operator.rng.shuffle(&mut nodes);
    let free_bytes = FREE_BYTES[(seed / 3 % 3) as usize];
    operator.create(TABLE, PARTITIONS).await?;
    operator.write_all().await?;
    // The faults meet at least one finished split.
    operator.order_split().await;
    operator.complete_splits().await?;
    match seed % 3 {
        0 => lose_node_beside_full_disk(&mut operator, nodes, free_bytes).await?,
        1 => leave_full_disks(&mut operator, nodes, free_bytes).await?,
        _ => lose_quorum_during_rebuild(&mut operator, nodes).await?,
    }
    operator.complete_splits().await?;
    operator.wait_for("all tables have three copies", |cluster| has_copies(cluster, |_| 3)).await?;
    operator.read_all().await?;
    operator.write_all().await
}

async fn lose_node_beside_full_disk(
    operator: &mut Operator,
    [full, lost, _]: [u8; 3],
    free_bytes: u64,
) -> Result<(), String> {
    operator.step(Step::LeaveFree(full, free_bytes)).await;
    let leads_nothing = |cluster: &DescribeClusterResponse| {
        cluster
            .nodes
            .iter()
            .any(|it| it.node_id == u64::from(full) && it.disk_full && it.partitions_led == 0)
    };
    operator.wait_for("the full node leads nothing", leads_nothing).await?;
    operator.write_all().await?;

    operator.step(Step::Lose(lost)).await;
    let has_leaders = |cluster: &DescribeClusterResponse| {
        has_copies(cluster, |_| 2)
            && cluster.partitions.iter().all(|it| it.leader_node_id.is_some())
    };
    operator.wait_for("the others lead", has_leaders).await?;
    for id in key_per_partition(PARTITIONS) {
        let put = operator.client.put_item().table_name(TABLE).item("id", id).send().await;
        match put.map_err(stator::Error::into_inner) {
            Err(error) if error.applied() == Applied::No => {}
            other => return Err(format!("a put without a majority is not refused: {other:?}")),
        }
    }
    operator.step(Step::Join(NEW_HOSTS[0])).await;
    operator.remove(lost).await?;
    operator.write_all().await?;
    operator.step(Step::Join(NEW_HOSTS[1])).await;
    operator.wait_until_empty(&[full]).await
}

async fn leave_full_disks(
    operator: &mut Operator,
    nodes: [u8; 3],
    free_bytes: u64,
) -> Result<(), String> {
    for node in nodes {
        operator.step(Step::LeaveFree(node, free_bytes)).await;
    }
    for host in NEW_HOSTS {
        operator.step(Step::Join(host)).await;
    }
    operator.step(Step::Lose(nodes[0])).await;
    operator.remove(nodes[0]).await?;
    operator.wait_until_empty(&nodes[1..]).await
}

async fn lose_quorum_during_rebuild(
    operator: &mut Operator,
    [rebuilt, one, other]: [u8; 3],
) -> Result<(), String> {
    // Its snapshot takes some seconds, and its log is truncated.
    operator.create("big", 1).await?;
    for id in 0..40 {
        let put = operator.client.put_item().table_name("big").item("id", id.to_string());
        put.item("text", "x".repeat(100_000)).send().await.map_err(|error| error.to_string())?;
    }
    sleep(Duration::from_secs(6)).await;
    rebuild_all_but_big(operator, rebuilt).await?;
    operator.order_split().await;
    operator.steps.lock().extend([one, other].map(Step::Lose));
    sleep(Duration::from_secs(1)).await;

    let (lost, transport) = ([one, other].map(u64::from), &operator.transport);
    let shown =
        transport.remove_lost_nodes(&lost, None).await.map_err(|error| error.to_string())?;
    let emptied = shown.iter().filter(|partition| partition.survivor_node_id.is_none());
    if !emptied.map(|partition| partition.table_name.as_str()).eq(["big"]) {
        return Err(format!("only the big table should lose its items: {shown:?}"));
    }
    transport.remove_lost_nodes(&lost, Some(&shown)).await.map_err(|error| error.to_string())?;
    let wants_three = |cluster: &DescribeClusterResponse| {
        let mut tables = cluster.copies.iter().flat_map(|copies| &copies.tables);
        has_copies(cluster, |_| 1) && tables.all(|table| table.copies_wanted == 3)
    };
    operator.wait_for("one copy of three is left", wants_three).await?;
    operator.step(Step::Join(NEW_HOSTS[0])).await;
    operator.step(Step::Join(NEW_HOSTS[1])).await;
    Ok(())
}

/// Begins a rebuild, and returns while the snapshot of the big table still needs more than a second.
/// Starts again if a small snapshot waits behind that one.
async fn rebuild_all_but_big(operator: &mut Operator, node: u8) -> Result<(), String> {
    let lacks_big = |cluster: &DescribeClusterResponse| {
        has_copies(cluster, |name| if name == "big" { 2 } else { 3 })
    };
    for _ in 0..10 {
        operator.step(Step::Rebuild(node)).await;
        let wait = operator.wait_for("only the big table lacks a copy", lacks_big);
        if let Ok(waited) = timeout(Duration::from_millis(2500), wait).await {
            return waited;
        }
        operator.wait_for("the rebuild ends", |cluster| has_copies(cluster, |_| 3)).await?;
    }
    Err("no rebuild has copied the big table last".to_owned())
}

/// Whether the catalog and each table have the copies that `expected` returns for their names.
fn has_copies(cluster: &DescribeClusterResponse, expected: impl Fn(&str) -> u32) -> bool {
    cluster.copies.as_ref().filter(|copies| copies.tables_known).is_some_and(|copies| {
        copies.catalog.iter().chain(&copies.tables).all(|it| it.copies == expected(&it.table_name))
    })
}

/// Runs the commands of an operator, and the requests of an application.
struct Operator {
    transport: GrpcTransport,
    client: Client,
    steps: Steps,
    splitter: Option<Splitter>,
    rng: Rng,
    /// The value of the last acknowledged writes.
    round: u64,
}

impl Operator {
    /// Takes a step, and pauses for a random time.
    async fn step(&mut self, step: Step) {
        // A rebuild must copy the big table last, and a new child could wait behind it.
        if !matches!(step, Step::Rebuild(_)) {
            self.order_split().await;
        }
        self.steps.lock().push_back(step);
        sleep(Duration::from_millis(self.rng.between(10, 500))).await;
    }

    /// If the seed has splits, orders one and lets it run for a random time.
    async fn order_split(&mut self) {
        if let Some(splitter) = &mut self.splitter {
            splitter.order().await;
            sleep(splitter.random_pause()).await;
        }
    }

    async fn complete_splits(&self) -> Result<(), String> {
        let Some(splitter) = &self.splitter else { return Ok(()) };
        within("the ordered splits finish", || splitter.try_complete()).await
    }

    /// A key for each partition that the table can get. No range is halved more than twice.
    fn keys(&self) -> Vec<String> {
        key_per_partition(if self.splitter.is_some() { 4 * PARTITIONS } else { PARTITIONS })
    }

    async fn create(&self, name: &str, partitions: u32) -> Result<(), String> {
        within("a table is created", || async {
            let create =
                self.client.create_table().table_name(name).partition_key("id", KeyType::S);
            match create.partitions(partitions).send().await {
                Err(error) if !error.is_resource_in_use() => Err(error.to_string()),
                _ => self.client.wait_until_active(name).await.map_err(|error| error.to_string()),
            }
        })
        .await
    }

    /// Writes an item to each partition.
    async fn write_all(&mut self) -> Result<(), String> {
        self.round += 1;
        for id in self.keys() {
            within("a partition takes writes", || async {
                let put = self.client.put_item().table_name(TABLE).item("id", id.as_str());
                put.item("round", self.round)
                    .send()
                    .await
                    .map(drop)
                    .map_err(|error| error.to_string())
            })
            .await?;
        }
        Ok(())
    }

    /// Checks that each partition has its last acknowledged write.
    async fn read_all(&self) -> Result<(), String> {
        for id in self.keys() {
            let get = self.client.get_item().table_name(TABLE).key("id", id).consistent_read(true);
            let item = get.send().await.map_err(|error| error.to_string())?.item;
            if item.as_ref().and_then(|item| item.get("round")?.as_n()?.to_u64())
                != Some(self.round)
            {
                return Err(format!("round {} is lost: {item:?}", self.round));
            }
        }
        Ok(())
    }

    /// Removes a lost node, and waits until its replicas are replaced.
    async fn remove(&self, node: u8) -> Result<(), String> {
        within("a lost node is removed", || async {
            let removed = self.transport.set_node_state(node.into(), NodeState::Removed).await;
            removed.map_err(|error| error.to_string())
        })
        .await?;
        self.wait_until_empty(&[node]).await
    }

    /// Waits until no partition has a voter on these founders.
    async fn wait_until_empty(&self, nodes: &[u8]) -> Result<(), String> {
        let are_empty = |cluster: &DescribeClusterResponse| {
            let mut replicas = cluster.partitions.iter().flat_map(|partition| &partition.replicas);
            cluster.partitions.len() > 1
                && replicas
                    .all(|replica| nodes.iter().all(|node| u64::from(*node) != replica.node_id))
        };
        self.wait_for(&format!("the replicas leave the nodes {nodes:?}"), are_empty).await
    }

    async fn wait_for(
        &self,
        what: &str,
        is: impl Fn(&DescribeClusterResponse) -> bool + Sync,
    ) -> Result<(), String> {
        within(what, || async {
            let cluster =
                self.transport.describe_cluster().await.map_err(|error| error.to_string())?;
            if is(&cluster) { Ok(()) } else { Err(format!("{cluster:?}")) }
        })
        .await
    }
}
