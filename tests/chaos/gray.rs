//! Gray failures, where a node is neither healthy nor down. Each scenario runs by itself.
//!
//! A register is written repeatedly and read from a single node. A read is stale if it started
//! after a newer value was acknowledged and returns an older one.

use std::path::Path;
use std::time::Duration;

use futures::future::join_all;
use rustix::process::Signal;
use stator::{Client, GrpcTransport, KeyType, RetryPolicy};
use stator_test_support::process::PATIENCE;
use stator_test_support::wait::Wait;
use tokio::time::{Instant, sleep};

use crate::cluster::Cluster;
use crate::replicas::verify;

const TABLE: &str = "register";
/// How many reads a node gets at once.
const READS: usize = 16;
/// Long enough for several elections.
const A_WHILE: Duration = Duration::from_millis(2_500);
/// The simulated duration of a sync.
const SLOW: Duration = Duration::from_millis(200);
/// How often a scenario is repeated after a disturbance, because a busy machine can cause one, too.
const ATTEMPTS: usize = 8;

/// A cluster with a register.
struct Register {
    cluster: Cluster,
    transport: GrpcTransport,
    client: Client,
    value: u64,
}

/// Creates a client that only uses this node and never retries.
fn at(endpoint: &str, timeout: Duration) -> Client {
    let transport = GrpcTransport::builder().endpoint(endpoint).direct(false).build();
    let client = Client::builder(transport.expect("an endpoint"));
    client.retry(RetryPolicy::never()).timeout(timeout).build()
}

async fn read(client: &Client) -> Result<Option<u64>, stator::Error> {
    let found = client.get_item().table_name(TABLE).key("id", "x").send().await?.item;
    Ok(found.and_then(|item| item.get("value")?.as_n()?.to_u64()))
}

/// Writes a value unless there is a later one, because a cancelled attempt may take effect at any
/// time.
async fn write(client: &Client, value: u64) -> Result<(), stator::Error> {
    let value = stator::Number::from(value);
    let put = client.put_item().table_name(TABLE).item("id", "x").item("value", value);
    let put = put.condition_expression("attribute_not_exists(id) OR #value < :value");
    let put = put.expression_attribute_names("#value", "value");
    match put.expression_attribute_values(":value", value).send().await {
        // An earlier attempt has succeeded, because there is only one writer.
        Err(error) if error.is_conditional_check_failed() => Ok(()),
        done => done.map(drop),
    }
}

impl Register {
    async fn start(dir: &Path) -> Result<Self, String> {
        let cluster = Cluster::start(dir, 3).await?;
        let transport = GrpcTransport::builder().endpoints(cluster.endpoints()).build();
        let transport = transport.expect("endpoints");
        // Do not wait longer than this for a paused node.
        let client = Client::builder(transport.clone()).timeout(Duration::from_secs(1)).build();
        let create = client.create_table().table_name(TABLE).partition_key("id", KeyType::S);
        create.partitions(1).timeout(PATIENCE).send().await.map_err(|error| error.to_string())?;
        client.wait_until_active(TABLE).await.map_err(|error| error.to_string())?;
        let mut register = Self { cluster, transport, client, value: 0 };
        register.write().await?;
        Ok(register)
    }

    /// Writes the next value until it is acknowledged by any node.
    async fn write(&mut self) -> Result<(), String> {
        self.value += 1;
        let deadline = Instant::now() + PATIENCE;
        while let Err(error) = write(&self.client, self.value).await {
            if Instant::now() > deadline {
                return Err(format!("no node accepts the value {}: {error}", self.value));
            }
        }
        Ok(())
    }

    /// Returns the position of the node that leads the register's partition.
    async fn leader(&self) -> Result<usize, String> {
        let wait = Wait::start();
        loop {
            let report = self.transport.describe_cluster().await;
            let partitions = report.map(|report| report.partitions).unwrap_or_default();
            let own = partitions.iter().find(|partition| partition.table_name == TABLE);
            if let Some(leader) = own.and_then(|own| own.leader_node_id) {
                return Ok(usize::try_from(leader).expect("small") - 1);
            }
            wait.try_again("the register has no leader")?.await;
        }
    }

    /// Writes slowly until a node leads the register, or until it no longer does. Returns the
    /// duration of each write.
    async fn write_until(&mut self, node: usize, leads: bool) -> Result<Vec<Duration>, String> {
        let deadline = Instant::now() + PATIENCE;
        let mut took = Vec::new();
        while (self.leader().await? == node) != leads {
            if Instant::now() > deadline {
                let not = if leads { "does not lead" } else { "continues to lead" };
                return Err(format!("node {} {not}: {took:?}", node + 1));
            }
            took.push(self.timed().await?);
            sleep(Duration::from_millis(20)).await;
        }
        Ok(took)
    }

    async fn timed(&mut self) -> Result<Duration, String> {
        let begun = Instant::now();
        self.write().await?;
        Ok(begun.elapsed())
    }

    fn at(&self, node: usize, timeout: Duration) -> Client {
        at(&self.cluster.endpoints()[node], timeout)
    }

    /// Reads from a node several times at once. All answers must have the newest value. Returns the
    /// number of answers.
    async fn read_fresh(&self, client: &Client, scenario: &str) -> Result<usize, String> {
        let answers = join_all((0..READS).map(|_| read(client))).await;
        let mut answered = 0;
        for value in answers.into_iter().filter_map(Result::ok) {
            if value != Some(self.value) {
                let newest = self.value;
                return Err(format!(
                    "{scenario} answered {value:?}, and {newest} was acknowledged"
                ));
            }
            answered += 1;
        }
        Ok(answered)
    }

    /// Waits until a node returns the newest value.
    async fn wait_until_current(&self, node: usize) -> Result<(), String> {
        let client = self.at(node, Duration::from_secs(2));
        let deadline = Instant::now() + PATIENCE;
        while self.read_fresh(&client, "a node that came back").await? == 0 {
            if Instant::now() > deadline {
                return Err(format!("node {} does not answer again", node + 1));
            }
        }
        Ok(())
    }
}

/// A follower that only reaches the other follower does not disturb the leader. Before it starts a
/// term, it asks whether it would be elected, and the other follower refuses (pre-vote). It serves
/// no strongly consistent reads by itself.
pub(crate) async fn a_follower_without_its_leader(dir: &Path) -> Result<(), String> {
    let mut register = Register::start(dir).await?;
    let mut report = String::new();
    for _ in 0..ATTEMPTS {
        let leader = register.leader().await?;
        let follower = (leader + 1) % 3;
        let elections = register.cluster.elections();
        for (from, to) in [(leader, follower), (follower, leader)] {
            register.cluster.way(from, to).hold();
        }
        let disturbed = undisturbed(&mut register, leader, follower).await;
        for (from, to) in [(leader, follower), (follower, leader)] {
            register.cluster.way(from, to).release();
        }
        register.wait_until_current(follower).await?;
        // It follows the leader again. If it had started a term of its own, there would have been
        // an election.
        verify(dir, &register.cluster.endpoints(), 1)?;
        match disturbed? {
            None if register.cluster.elections() == elections => return Ok(()),
            None => "there was an election".clone_into(&mut report),
            Some(what) => report = what,
        }
    }
    Err(format!("a healthy leader was disturbed {ATTEMPTS} times in a row: {report}"))
}

/// Writes through the leader for a while. Returns the reason if a write failed or the leadership
/// changed.
async fn undisturbed(
    register: &mut Register,
    leader: usize,
    follower: usize,
) -> Result<Option<String>, String> {
    let begun = Instant::now();
    let (leading, cut) = (
        register.at(leader, Duration::from_secs(5)),
        register.at(follower, Duration::from_millis(300)),
    );
    while begun.elapsed() < A_WHILE {
        register.value += 1;
        if let Err(error) = write(&leading, register.value).await {
            // The write may have been applied, so later reads may return it. Write a newer value.
            register.write().await?;
            return Ok(Some(error.to_string()));
        }
        register.read_fresh(&cut, "a follower without its leader").await?;
    }
    let now = register.leader().await?;
    Ok((now != leader).then(|| format!("node {} leads in its place", now + 1)))
}

/// A leader that cannot reach its followers steps down, and the others elect a new one
/// (check-quorum). The old leader returns nothing stale to clients that reach it, because its lease
/// has expired. This must hold whether or not it still receives messages.
pub(crate) async fn a_leader_without_its_followers(dir: &Path) -> Result<(), String> {
    let mut register = Register::start(dir).await?;
    for is_heard in [true, false] {
        let leader = register.leader().await?;
        let client = register.at(leader, Duration::from_millis(500));
        register.read_fresh(&client, "a leader").await?;
        let others = [(leader + 1) % 3, (leader + 2) % 3];
        let ways =
            others.iter().flat_map(|other| [(*other, leader, true), (leader, *other, !is_heard)]);
        let ways: Vec<_> = ways.filter(|(_, _, is_held)| *is_held).collect();
        ways.iter().for_each(|(from, to, _)| register.cluster.way(*from, *to).hold());
        for _ in 0..3 {
            register.write().await?;
            register.read_fresh(&client, "a leader without its followers").await?;
        }
        ways.iter().for_each(|(from, to, _)| register.cluster.way(*from, *to).release());
        register.wait_until_current(leader).await?;
    }
    Ok(())
}

/// A leader that was paused during an election returns nothing stale when it continues, not even
/// for requests that arrived during the pause.
pub(crate) async fn a_paused_leader(dir: &Path) -> Result<(), String> {
    let mut register = Register::start(dir).await?;
    for _ in 0..2 {
        let leader = register.leader().await?;
        let client = register.at(leader, PATIENCE);
        register.read_fresh(&client, "a leader").await?;
        register.cluster.signal(leader, Signal::STOP);
        register.write().await?;
        // The requests wait in its sockets when it continues. The test is valid but weaker if they
        // arrive later.
        let reads = register.read_fresh(&client, "a leader that was paused");
        let goes_on = async {
            sleep(Duration::from_millis(100)).await;
            register.cluster.signal(leader, Signal::CONT);
        };
        let (answered, ()) = tokio::join!(reads, goes_on);
        answered?;
        register.wait_until_current(leader).await?;
    }
    Ok(())
}

/// A leader with a slow disk hands its leadership over, so that writes are fast again. It gets the
/// leadership back when the disk has recovered.
pub(crate) async fn a_leader_with_a_slow_disk(dir: &Path) -> Result<(), String> {
    let mut register = Register::start(dir).await?;
    let leader = register.leader().await?;
    let delay_ms = u64::try_from(SLOW.as_millis()).expect("small");
    register.cluster.set_faults(leader, |faults| faults.sync_delay_ms = delay_ms);
    register.write_until(leader, false).await?;
    // A busy machine can delay writes too, but only the slow disk delays them every time.
    let wait = Wait::start();
    while let Err(why) = check_only_slow_node(&mut register, leader).await {
        wait.try_again(why)?.await;
    }
    register.cluster.set_faults(leader, |faults| faults.sync_delay_ms = 0);
    register.write_until(leader, true).await?;
    Ok(())
}

/// Checks that most writes do not wait for the disk of `node`, and that only it is reported as slow.
async fn check_only_slow_node(register: &mut Register, node: usize) -> Result<(), String> {
    let mut took = Vec::new();
    for _ in 0..9 {
        took.push(register.timed().await?);
    }
    took.sort_unstable();
    if took[4] > SLOW / 2 {
        return Err(format!("writes are not quick again: {took:?}"));
    }
    let report = register.transport.describe_cluster().await.map_err(|error| error.to_string())?;
    let slow = (0..).zip(&report.nodes).filter(|(_, node)| node.slow_disk);
    let slow: Vec<usize> = slow.map(|(place, _)| place).collect();
    if slow != [node] {
        return Err(format!("the nodes {slow:?} are reported as slow, expected {node}"));
    }
    Ok(())
}
