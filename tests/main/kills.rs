//! `kill -9` of a node on sled under load loses no acknowledged write. `tests/chaos` does the same
//! to clusters on the default engine.

use std::collections::BTreeSet;
use std::sync::Arc;

use stator::{Client, KeyType};
use stator_model::sync::Mutex;
use stator_test_support::wait::Wait;
use tempfile::TempDir;

use stator_test_support::process::{PATIENCE, Running, directory, serve};

const ROUNDS: i64 = 3;
/// The writes of a round that are acknowledged before the kill.
const WRITES: usize = 40;

fn start(dir: &TempDir) -> (Running, Client) {
    let mut command = serve(dir.path(), "data");
    command.args(["--engine", "sled"]);
    let node = Running::start(command);
    let client = Client::connect(node.endpoint());
    (node, client.expect("a client"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_killed_node_on_sled_keeps_every_acknowledged_write() {
    let dir = directory();
    let (mut node, mut client) = start(&dir);
    let create = client.create_table().table_name("kept").partition_key("id", KeyType::N);
    create.partitions(3).timeout(PATIENCE).send().await.expect("created");
    client.wait_until_active("kept").await.expect("active");
    let acknowledged = Arc::new(Mutex::new(BTreeSet::new()));
    for round in 0..ROUNDS {
        let writers = (0..4_i64).map(|writer| {
            let (client, acknowledged) = (client.clone(), Arc::clone(&acknowledged));
            tokio::spawn(async move {
                for n in 0..i64::MAX {
                    let id = (round * 4 + writer) * 1_000_000 + n;
                    let put = client.put_item().table_name("kept").item("id", id);
                    if put.send().await.is_ok() {
                        acknowledged.lock().insert(id);
                    }
                }
            })
        });
        let writers: Vec<_> = writers.collect();
        let wanted = acknowledged.lock().len() + WRITES;
        let wait = Wait::start();
        while acknowledged.lock().len() < wanted {
            wait.again(format!("fewer than {WRITES} writes were acknowledged")).await;
        }
        node.kill();
        for writer in writers {
            writer.abort();
        }
        (node, client) = start(&dir);
        let written = acknowledged.lock().clone();
        for id in written {
            let get = client.get_item().table_name("kept").key("id", id).timeout(PATIENCE);
            let found = get.send().await.expect("read").item;
            assert!(found.is_some(), "round {round} lost the acknowledged item {id}");
        }
    }
}
