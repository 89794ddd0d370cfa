//! Nodes with wrong wall clocks must not delete items too early.

use std::time::{SystemTime, UNIX_EPOCH};

use stator::{Client, GrpcTransport, KeyType, Number};
use stator_test_support::faults::FaultFile;
use stator_test_support::wait::Wait;

use super::deployments::{self, TIMEOUT};
use super::items::get;

const HOURS_MS: i64 = 3600 * 1000;

fn seconds() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970").as_secs()
}

async fn put(client: &Client, id: &str, ends: u64) {
    let put = client.put_item().table_name("music").item("id", id);
    put.item("ends", Number::from(ends)).timeout(TIMEOUT).send().await.expect("put");
}

async fn wait_deleted(client: &Client, id: &str) {
    let wait = Wait::start().every_ms(50);
    while get(client, "music", id).await.is_some() {
        wait.again(format!("{id} does not expire")).await;
    }
}

#[test]
fn the_wrong_clock_of_a_leader_deletes_nothing() {
    deployments::run(async {
        let dir = tempfile::tempdir().expect("a directory");
        let faults = ["0", "1", "2"].map(|node| FaultFile::write(dir.path().join(node), ""));
        let nodes = deployments::start_with("clocks", 3, |node, config| {
            config.faults = Some(faults[node].path());
        });
        let nodes = nodes.await;
        let client = nodes.client();
        let create = client.create_table().table_name("music").partition_key("id", KeyType::S);
        create.partitions(1).timeout(TIMEOUT).send().await.expect("created");
        client.wait_until_active("music").await.expect("active");
        let ttl = client.update_time_to_live().table_name("music").attribute_name("ends");
        ttl.send().await.expect("expiry enabled");
        put(&client, "in an hour", seconds() + 3600).await;

        let transport = GrpcTransport::builder().endpoint(nodes.endpoint(0)).build();
        let transport = transport.expect("an endpoint");
        let described = async || transport.describe_cluster().await.expect("described");
        for ahead_ms in [8 * HOURS_MS, -8 * HOURS_MS] {
            let partitions = described().await.partitions;
            let partition = partitions.iter().find(|partition| partition.table_name == "music");
            let leader = partition.and_then(|it| it.leader_node_id).expect("a leader");
            let number = usize::try_from(leader).expect("a number") - 1;
            faults[number].set(&format!("wall_clock_offset_ms = {ahead_ms}"));
            let wait = Wait::start().every_ms(50);
            loop {
                let cluster = described().await;
                assert!(!cluster.clocks_disagree, "two clocks agree");
                let wrong = cluster.nodes.iter().filter(|node| node.clock_ahead_ms != 0);
                let wrong: Vec<_> =
                    wrong.map(|node| (node.node_id, node.clock_ahead_ms / HOURS_MS)).collect();
                let hours = if ahead_ms > 0 { 7..=8 } else { -8..=-7 };
                // The clock that was wrong before may still be reported.
                if matches!(wrong[..], [(node, ahead)] if node == leader && hours.contains(&ahead))
                {
                    break;
                }
                wait.again(format!("the clock of {leader} is not noticed: {wrong:?}")).await;
            }
            // The deletion of this item shows that the leader has looked for expired items after
            // the clock changed.
            put(&client, "now", seconds()).await;
            wait_deleted(&client, "now").await;
            assert!(get(&client, "music", "in an hour").await.is_some(), "deleted too early");
            faults[number].set("");
        }
    });
}
