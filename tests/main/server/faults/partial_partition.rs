//! A partial network partition: a follower cannot reach the leader, but a third node reaches both.

use std::collections::BTreeMap;
use std::time::Duration;

use stator_model::Answer;
use stator_model::api::{GetItem, PutItem};
use stator_model::sync::Mutex;
use stator_model::{AttributeValue, EncodedItem, Item, Request};
use stator_server::config::{NodeConfig, PeerAddress};
use stator_test_support::wait::Wait;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::in_process::{Cluster, TEST_TIMEOUT, get, put};
use crate::server::membership::joining::describe_cluster;
use stator_test_support::relay::{Relay, Way};

/// The timeout of each request.
const CALL_TIMEOUT: Duration = Duration::from_secs(9);

/// The link between each pair of nodes, with a relay in each direction.
#[derive(Default)]
struct Links {
    links: BTreeMap<(usize, usize), Way>,
    relays: Vec<Relay>,
}

impl Links {
    fn between(&mut self, one: usize, other: usize) -> Way {
        self.links.entry((one.min(other), one.max(other))).or_default().clone()
    }
}

async fn start_with_links() -> (Cluster, Links) {
    let links: Mutex<Links> = Mutex::default();
    let set_up = |config: &mut NodeConfig| {
        let mut links = links.lock();
        let own = config.listen.to_string();
        let own = config.initial_nodes.iter().position(|node| *node == own).expect("a founder");
        for (other, address) in config.initial_nodes.iter().enumerate() {
            if other != own {
                let at = watch::channel(Some(address.parse().expect("an address"))).1;
                let link = links.between(own, other);
                let relay = Relay::start(at, link.clone(), link);
                let address = relay.address.to_string();
                config.peer_address.push(PeerAddress { node: other as u64 + 1, address });
                links.relays.push(relay);
            }
        }
    };
    let cluster = Cluster::start(3, set_up).await;
    (cluster, links.into_inner())
}

/// The index of the node that leads the table, according to node `asked`.
async fn leader(cluster: &Cluster, asked: usize) -> usize {
    let wait = Wait::at_most(TEST_TIMEOUT).every_ms(50);
    loop {
        let partitions = describe_cluster(cluster, asked).await.partitions;
        let partition = partitions.iter().find(|partition| partition.table_name == "music");
        if let Some(leader) = partition.and_then(|partition| partition.leader_node_id) {
            return usize::try_from(leader).expect("a number") - 1;
        }
        wait.again("there is no leader").await;
    }
}

fn requests() -> [Request; 2] {
    let key = Item::from([("id".to_owned(), AttributeValue::from("late"))]);
    let item = EncodedItem::encode(&key);
    let write = PutItem { table_name: "music".into(), item, ..PutItem::default() };
    let read =
        GetItem { table_name: "music".into(), key, consistent_read: true, ..GetItem::default() };
    [write.into(), read.into()]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_third_node_forwards_requests_to_an_unreachable_leader() {
    let (cluster, mut links) = start_with_links().await;
    cluster.create_table("music").await;
    put(&cluster.node(0), "music", "song", "old").await;
    let deadline = Instant::now() + 2 * TEST_TIMEOUT;
    loop {
        let leader_before = leader(&cluster, 0).await;
        let (follower, third) = ((leader_before + 1) % 3, (leader_before + 2) % 3);
        let node = cluster.node(follower);
        let link = links.between(leader_before, follower);
        link.hold();
        while !node.unready().iter().any(|why| why.contains("no leader")) {
            assert!(Instant::now() < deadline, "the node did not notice the loss of its leader");
            sleep(Duration::from_millis(20)).await;
        }
        let mut answers = Vec::new();
        for request in requests() {
            answers.push(node.call(&request, "test".into(), Some(CALL_TIMEOUT)).await);
        }
        let leader_after = leader(&cluster, third).await;
        link.release();
        // On a busy machine, leadership may have moved to a node that the follower reaches
        // directly. Then repeat the test.
        if leader_after == leader_before {
            let read = answers.pop().expect("two").expect("the third node forwards it");
            answers.pop().expect("two").expect("the third node forwards it");
            assert!(matches!(read, Answer::GetItem(found) if found.item.is_some()));
            break;
        }
        assert!(Instant::now() < deadline, "the leader changes over and over");
    }
    assert_eq!(get(&cluster.node(0), "music", "song").await.as_deref(), Some("old"));
    cluster.wait_equal().await;
}
