//! Checks that a forwarded write is never applied twice, and that each bug that can be planted in
//! routing and forwarding breaks this.
//!
//! Each bug has a scenario without random faults, so no change of the schedule can hide it:
//!
//! ```text
//!  client ──▶ follower ──▶ leader ──▶ third node     the write is committed,
//!                      ◀─╳─                          but its answer is held up; then the scenario's fault follows
//! ```

use std::time::Duration;

use stator::{Client, GrpcTransport, KeyType};
use stator_server::{PlantedBug, plant};
use tokio::time::sleep;

use crate::cluster::{NODES, address, transport_to};
use crate::machine::World;
use crate::round::{connect, within};
use crate::scenario;

pub(crate) const TABLE: &str = "counters";
/// Long enough to commit a write, and shorter than any timeout.
const COMMIT_TIME: Duration = Duration::from_millis(150);

/// What became of the write.
#[derive(Debug)]
struct Increment {
    /// The error that the client got.
    error: Option<String>,
    /// How often the write was applied.
    count: u64,
}

/// Returns whether each scenario applies the write twice with its bug. Without it, the client's retry
/// must get the first answer.
pub(crate) fn find_all() -> bool {
    PlantedBug::ALL.map(find) == [true; PlantedBug::ALL.len()]
}

fn find(bug: PlantedBug) -> bool {
    let [sound, broken] = [None, Some(bug)].map(|planted| {
        plant(planted);
        let result = run(bug);
        plant(None);
        result
    });
    let is_found = matches!(
        (&sound, &broken),
        (Ok(Increment { error: None, count: 1 }), Ok(Increment { count: 2, .. }))
    );
    println!(
        "{bug:?}: {}\n  without it: {sound:?}\n  with it: {broken:?}",
        if is_found { "found" } else { "NOT FOUND" }
    );
    is_found
}

/// Runs the scenario for `bug`.
fn run(bug: PlantedBug) -> Result<Increment, String> {
    let result = scenario::run(0, None, |world, _| async move { increment(bug, &world).await });
    result.map(|(increment, _)| increment)
}

/// Adds 1 to a counter through a follower, which does not get the leader's answer.
async fn increment(bug: PlantedBug, world: &World) -> Result<Increment, String> {
    let text = |error: stator::Error| error.to_string();
    let leader = create_table().await?;
    let (follower, third) = (leader % NODES + 1, (leader + 1) % NODES + 1);
    let client = Client::builder(transport_to(follower)).timeout(Duration::from_secs(10)).build();
    let add = |id: &'static str| {
        let update = client.update_item().table_name(TABLE).key("id", id);
        update.update_expression("ADD n :one").expression_attribute_values(":one", 1).send()
    };
    // The follower needs the table's record and a connection to the leader before the link is cut.
    add("first").await.map_err(text)?;
    world.network.cut((leader, follower), true);
    let fault = async {
        sleep(COMMIT_TIME).await;
        match bug {
            PlantedBug::LostWriteSentAgain => {
                world.network.close_all(leader);
                world.network.cut((leader, follower), false);
            }
            PlantedBug::AskedVoterConfirmsRead | PlantedBug::LateWriteServed => {
                unreachable!("it sends no write twice")
            }
            PlantedBug::WriteOfReplacedLeaderSentAgain => {
                for link in [(leader, third), (third, leader), (follower, leader)] {
                    world.network.cut(link, true);
                }
            }
        }
    };
    let (answer, ()) = futures::join!(add("counter"), fault);
    let get = client.get_item().table_name(TABLE).key("id", "counter").consistent_read(true);
    let item = get.send().await.map_err(text)?.item.unwrap_or_default();
    let count = item.get("n").and_then(|n| n.as_n()?.to_u64()).unwrap_or(0);
    Ok(Increment { error: answer.err().map(text), count })
}

/// Creates a table with one partition, and returns the node that leads it.
pub(crate) async fn create_table() -> Result<u8, String> {
    let text = |error: stator::Error| error.to_string();
    let (transport, client) = connect(&(1..=NODES).map(address).collect::<Vec<_>>())?;
    within("the table is created", async || {
        let create = client.create_table().table_name(TABLE).partition_key("id", KeyType::S);
        match create.partitions(1).send().await {
            Err(error) if !error.to_string().contains("ResourceInUse") => Err(text(error)),
            _ => client.wait_until_active(TABLE).await.map_err(text),
        }
    })
    .await?;
    find_leader(&transport).await
}

/// Returns the node that leads the table's partition.
pub(crate) async fn find_leader(transport: &GrpcTransport) -> Result<u8, String> {
    let cluster = transport.describe_cluster().await.map_err(|error| error.to_string())?;
    let leader = cluster
        .partitions
        .iter()
        .find(|it| it.table_name == TABLE)
        .and_then(|it| it.leader_node_id);
    leader.and_then(|node| u8::try_from(node).ok()).ok_or_else(|| format!("no leader: {cluster:?}"))
}
