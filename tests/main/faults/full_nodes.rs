//! A cluster in which some nodes have nearly full disks goes on with the other nodes.

use serde_json::{Value, json};
use stator_test_support::process::{CommandResult, Database, Running, eventually, serve};
use stator_test_support::small_disk::SmallDisk;

/// With this much free space, a node refuses writes. Its reserve is 16 MiB.
const REFUSES_WRITES: u64 = 14 << 20;
/// With less than half of the reserve, it also refuses log entries.
const REFUSES_ENTRIES: u64 = 6 << 20;
const KEYS: usize = 8;

/// Nodes that each have a small disk, and the table `music`. Node `n` is at index `n - 1`.
#[derive(Default)]
struct Cluster {
    nodes: Vec<(Running, SmallDisk)>,
}

impl Cluster {
    /// Starts three nodes. Returns `None` if disks cannot be mounted.
    fn start() -> Option<Self> {
        let mut cluster = Self::default();
        (0..3).try_for_each(|_| cluster.add_node())?;
        let database = cluster.newest();
        database.run(&["table", "create", "music", "--key", "id:S", "--partitions", "3"]).ok();
        database.wait_until_healthy();
        cluster.assert_writes("before");
        Some(cluster)
    }

    fn add_node(&mut self) -> Option<()> {
        let disk = SmallDisk::mount(200)?;
        let mut command = serve(disk.path(), "data");
        if let Some((newest, _)) = self.nodes.last() {
            command.args(["--join", newest.endpoint().trim_start_matches("http://")]);
        }
        self.nodes.push((Running::start(command), disk));
        Some(())
    }

    /// The newest node, which the tests never stop.
    fn newest(&self) -> Database {
        self.nodes.last().expect("a node").0.database()
    }

    fn status(&self, node: usize) -> Value {
        // The command fails for a moment while a full node hands over the catalog's leadership.
        self.newest().run_until_ok(&["status", "--output", "json"]).json()["nodes"][node - 1].take()
    }

    /// Fills a node's disk, and waits until `stator status` reports it.
    #[track_caller]
    fn fill(&self, node: usize, free: u64) {
        let is_reported = eventually(|| {
            self.nodes[node - 1].1.fill_to(free);
            self.status(node)["disk_full"] == true
        });
        assert!(is_reported, "{}", self.status(node));
    }

    /// Checks that keys of all partitions can be written.
    #[track_caller]
    fn assert_writes(&self, prefix: &str) {
        let database = self.newest();
        for key in 0..KEYS {
            let item = json!({ "id": format!("{prefix} {key}") }).to_string();
            let put = || database.run(&["item", "put", "music", "--item", &item]);
            assert!(eventually(|| put().code == Some(0)), "{:?}", put());
        }
    }

    #[track_caller]
    fn assert_items(&self, count: usize) {
        assert_eq!(self.newest().run(&["scan", "music", "--count"]).json()["count"], count);
    }
}

#[test]
fn one_full_disk_of_three_stops_no_writes() {
    let Some(cluster) = Cluster::start() else { return };
    // Every node leads a partition once the leaders are balanced.
    assert!(eventually(|| cluster.status(2)["partitions_led"] != 0));
    cluster.fill(2, REFUSES_WRITES);
    assert!(eventually(|| cluster.status(2)["partitions_led"] == 0), "{}", cluster.status(2));
    cluster.assert_writes("after");
    let status = cluster.newest().run(&["status"]).out;
    assert!(status.contains("the disk is nearly full on node 2"), "{status}");
}

#[test]
fn a_lost_node_is_replaced_beside_a_full_disk() {
    let Some(mut cluster) = Cluster::start() else { return };
    cluster.fill(1, REFUSES_ENTRIES);
    cluster.nodes[1].0.kill();
    // Otherwise the new node might replace the full one, and be no target for the lost one.
    let database = cluster.newest();
    std::thread::scope(|scope| {
        scope.spawn(|| database.run(&["node", "remove", "2"]).ok());
        let status = || database.run(&["status", "--output", "json"]);
        let is_removed =
            |it: CommandResult| it.code == Some(0) && it.json()["removed_nodes"][0] == 2;
        assert!(eventually(|| is_removed(status())), "{:?}", status());
        cluster.add_node().expect("a disk");
    });
    cluster.assert_writes("after");
    cluster.assert_items(2 * KEYS);
}

#[test]
fn new_nodes_relieve_full_disks() {
    let Some(mut cluster) = Cluster::start() else { return };
    for node in 1..=3 {
        cluster.fill(node, REFUSES_WRITES);
    }
    let put = cluster.newest().run(&["item", "put", "music", "--item", r#"{"id":"refused"}"#]);
    assert!(put.refused(1).contains("disk is nearly full"));
    for _ in 0..3 {
        cluster.add_node().expect("a disk");
    }
    cluster.assert_writes("after");
    cluster.newest().run(&["node", "drain", "1"]).ok();
    cluster.assert_items(2 * KEYS);
}
