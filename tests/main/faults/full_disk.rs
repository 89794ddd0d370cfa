//! A full disk: writes are refused, reads continue, no acknowledged write is lost, and writes
//! continue when there is space again.
//!
//! Some tests fill the disk until a node refuses writes by itself. Others fill it completely during
//! writes, so that the engine fails. The process survives both, and reopens the engine in place.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use serde_json::json;
use stator::{Client, GrpcTransport};
use stator_test_support::cluster::cluster;
use stator_test_support::http;
use tokio::runtime::Runtime;
use tokio::task::JoinHandle;

use stator_test_support::process::{CommandResult, Database, PATIENCE, Running, eventually, serve};
use stator_test_support::small_disk::SmallDisk;

/// The reserve (`min-free`) of the tests' nodes.
const MIN_FREE: u64 = 16 << 20;

/// A node with a small disk of its own.
struct Node {
    process: Running,
    database: Database,
    disk: SmallDisk,
}

impl Node {
    /// Starts a node, and creates a table.
    fn start(mib: u64, configure: impl Fn(&mut Command)) -> Option<Self> {
        let disk = SmallDisk::mount(mib)?;
        let process = Running::start(command(&disk, configure));
        let node = Self { database: process.database(), process, disk };
        node.database.run(&["table", "create", "music", "--key", "id:S", "--wait"]).ok();
        Some(node)
    }

    fn client(&self) -> Client {
        let transport = GrpcTransport::builder().endpoint(self.process.endpoint()).build();
        Client::new(transport.expect("an endpoint"))
    }

    fn put(&self, id: &str) -> CommandResult {
        let item = json!({ "id": id, "value": "x".repeat(1000) }).to_string();
        self.database.run(&["item", "put", "music", "--item", &item])
    }

    #[track_caller]
    fn assert_reads(&self, id: &str) {
        let key = json!({ "id": id }).to_string();
        assert_eq!(self.database.run(&["item", "get", "music", "--key", &key]).json()["id"], id);
    }

    /// Writes until the node refuses because the disk is full. Returns the ids of the acknowledged
    /// writes.
    #[track_caller]
    fn await_refusal(&self) -> Vec<String> {
        let (mut acknowledged, mut message) = (Vec::new(), String::new());
        let refused = eventually(|| {
            let id = format!("late {}", acknowledged.len());
            let ended = self.put(&id);
            if ended.code == Some(0) {
                acknowledged.push(id);
                return false;
            }
            // The outcome of a write that waits for the disk is unknown.
            assert!(matches!(ended.code, Some(1 | 4)), "{ended:?}");
            message = ended.err;
            message.contains("disk is nearly full")
        });
        assert!(refused, "{message}");
        assert!(message.contains("MiB must stay free"), "{message}");
        acknowledged
    }
}

fn command(disk: &SmallDisk, configure: impl Fn(&mut Command)) -> Command {
    let mut command = serve(disk.path(), "data");
    command.env("STATOR_LOG_BUDGET", "32MiB");
    configure(&mut command);
    command
}

#[test]
fn writes_are_refused_at_the_reserve_and_reads_continue() {
    let Some(node) = Node::start(128, |_| {}) else { return };
    node.put("early").ok();
    node.disk.fill_to(MIN_FREE - (2 << 20));
    let acknowledged = node.await_refusal();
    node.assert_reads("early");
    assert_eq!(
        node.database.run(&["scan", "music", "--count"]).json()["count"],
        json!(1 + acknowledged.len())
    );
    // Operations that free space are allowed: a table can be deleted, although this writes to the
    // catalog.
    node.database.run(&["table", "create", "other", "--key", "id:S"]);
    node.database.run(&["table", "delete", "other", "--yes"]);
    node.disk.free_space();
    assert!(eventually(|| node.put("after").code == Some(0)));
    for id in acknowledged.iter().map(String::as_str).chain(["early", "after"]) {
        node.assert_reads(id);
    }
    let (code, stderr) = node.process.terminate();
    assert_eq!(code, Some(0), "{stderr}");
    assert!(!stderr.contains("the engine failed") && !stderr.contains("panicked"), "{stderr}");
}

#[test]
fn refusals_name_their_cause_and_advise_no_retry() {
    let Some(node) = Node::start(128, |_| {}) else { return };
    let run = |line: &str| node.database.run(&Vec::from_iter(line.split(' ')));
    let assert_lasting = |refused: CommandResult, cause| {
        assert!(refused.err.contains(cause) && !refused.err.contains("Try again"), "{refused:?}");
    };
    assert_lasting(run("table create other --key id:S --label eu"), "no node has the label eu");
    run("table create small --key id:S --partitions 1 --wait").ok();
    node.disk.fill_to(MIN_FREE - (2 << 20));
    node.await_refusal();
    assert_lasting(node.put("refused"), "disk is nearly full");

    run("table split small").ok();
    let splits = || run("table splits small --output json").json();
    let cause = "the disk is full on node 1";
    assert!(splits()["obstacle"].as_str().is_some_and(|it| it.contains(cause)), "{}", splits());
    assert!(eventually(|| run("status").out.contains(cause)), "{:?}", run("status"));
    assert!(eventually(|| splits()["splitting"] == 0), "the order keeps its node's slot");
}

/// Puts items of 64 KB until the disk is nearly full. Returns how many.
fn fill_with_items(node: &Node, runtime: &Runtime) -> usize {
    let client = node.client();
    let value = stator_test_support::noise(64_000);
    for n in 0..10_000 {
        let put = client.put_item().table_name("music").item("id", format!("large {n}"));
        let put = put.item("value", &*value).timeout(PATIENCE);
        match runtime.block_on(put.send()) {
            Ok(_) => {}
            Err(error) => {
                assert!(error.to_string().contains("disk is nearly full"), "{error}");
                return n;
            }
        }
    }
    panic!("the disk does not fill up");
}

/// On a busy machine, merges can fill the disk before the deletes have freed space. Then the engine
/// fails and is reopened.
#[test]
fn deleting_items_and_tables_frees_a_full_disk() {
    let Some(node) = Node::start(400, |command| {
        command.args(["--memory", "128MiB"]);
    }) else {
        return;
    };
    let runtime = Runtime::new().expect("a runtime");
    for is_table in [false, true] {
        let count = fill_with_items(&node, &runtime);
        assert!(count > 500, "{count} items of 64 KB");
        if is_table {
            node.database.run(&["table", "delete", "music", "--yes"]).ok();
            node.database.run(&["table", "create", "music", "--key", "id:S", "--wait"]).ok();
        } else {
            let client = node.client();
            for n in 0..count {
                let delete =
                    client.delete_item().table_name("music").key("id", format!("large {n}"));
                let deleted = runtime.block_on(delete.timeout(PATIENCE).send());
                if let Err(error) = deleted {
                    let disk = node.disk.describe();
                    let (_, stderr) = node.process.terminate();
                    panic!("{error}; {disk}\n{stderr}");
                }
            }
        }
        let resumes = eventually(|| node.put("after").code == Some(0));
        if !resumes {
            let disk = node.disk.describe();
            let (_, stderr) = node.process.terminate();
            panic!("{disk}\n{stderr}");
        }
    }
}

/// How many items each writer overwrites repeatedly. They must not fill the disk; the tests do
/// that.
const ITEMS: usize = 40;

struct Writers {
    stop: Arc<AtomicBool>,
    tasks: Vec<JoinHandle<BTreeSet<String>>>,
}

impl Writers {
    fn start(runtime: &Runtime, client: &Client) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let task = |writer| runtime.spawn(write_until(client.clone(), writer, stop.clone()));
        Self { tasks: (0..8).map(task).collect(), stop: stop.clone() }
    }

    /// Stops the writers. Returns the ids of the acknowledged writes.
    fn stop(self, runtime: &Runtime) -> BTreeSet<String> {
        self.stop.store(true, Ordering::Relaxed);
        let ended = self.tasks.into_iter().map(|task| runtime.block_on(task).expect("no panic"));
        ended.flatten().collect()
    }
}

/// Puts items until it is stopped. Returns the ids of the acknowledged writes.
async fn write_until(client: Client, writer: usize, stop: Arc<AtomicBool>) -> BTreeSet<String> {
    let mut acknowledged = BTreeSet::new();
    for n in 0.. {
        if stop.load(Ordering::Relaxed) {
            break;
        }
        let id = format!("{writer}-{}", n % ITEMS);
        let put = client.put_item().table_name("music").item("id", id.clone());
        // The value changes each time, because a write without an effect is not stored.
        let value = format!("{n:y>20000}");
        let put = put.item("value", value).timeout(Duration::from_secs(1));
        match put.send().await {
            Ok(_) => drop(acknowledged.insert(id)),
            // The write was refused or failed.
            Err(_) => tokio::time::sleep(Duration::from_millis(5)).await,
        }
    }
    acknowledged
}

/// Checks that all items exist, with strongly consistent reads.
async fn assert_all_exist(client: &Client, ids: &BTreeSet<String>) {
    for id in ids {
        let get = client.get_item().table_name("music").key("id", id.clone()).timeout(PATIENCE);
        let found = get.consistent_read(true).send().await.expect("answered").item;
        assert!(found.is_some(), "{id} was acknowledged, and is lost");
    }
}

/// Checks on a completely full disk that no item is missing. Reads that need the latest writes may
/// be refused until there is space.
async fn assert_none_missing(client: &Client, ids: &BTreeSet<String>) {
    let mut refusals = 0;
    for id in ids {
        let get = client.get_item().table_name("music").key("id", id.clone());
        match get.timeout(Duration::from_secs(1)).consistent_read(true).send().await {
            Ok(found) => assert!(found.item.is_some(), "{id} was acknowledged, and is missing"),
            Err(error) => {
                assert!(error.is_unavailable(), "{error:?}");
                // Each refused read takes until its timeout.
                refusals += 1;
                if refusals == 3 {
                    break;
                }
            }
        }
    }
}

pub(crate) fn metric(node: &Running, name: &str) -> u64 {
    let admin = node.ready["admin"].as_str().expect("an admin port");
    let text = http::get(admin, "/metrics").body;
    let line = text.lines().find(|line| line.starts_with(&format!("{name} ")));
    line.and_then(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).expect("a number") as u64
}

/// A node whose engine has failed because the disk was full during writes.
struct FullDiskNode {
    node: Node,
    runtime: Runtime,
    client: Client,
    acknowledged: BTreeSet<String>,
}

impl FullDiskNode {
    fn start_and_fill() -> Option<Self> {
        let node = Node::start(160, |_| {})?;
        let runtime = Runtime::new().expect("a runtime");
        let client = node.client();
        let mut acknowledged = BTreeSet::new();
        let has_failed = (0..100).any(|_| {
            let writers = Writers::start(&runtime, &client);
            let syncs = || metric(&node.process, "stator_log_syncs_total");
            let before = syncs();
            assert!(eventually(|| syncs() > before + 100), "the writers make no progress");
            node.disk.fill_at_once(MIN_FREE);
            acknowledged.extend(node.await_refusal());
            acknowledged.extend(writers.stop(&runtime));
            let has_failed = metric(&node.process, "stator_engine_failures_total") > 0;
            if !has_failed {
                // The node noticed in time and refused writes. Try again.
                node.disk.free_space();
                assert!(eventually(|| node.put("between").code == Some(0)));
            }
            has_failed
        });
        assert!(has_failed, "the engine did not fail on the full disk");
        Some(Self { node, runtime, client, acknowledged })
    }

    fn assert_recovers(&self) {
        self.node.disk.free_space();
        assert!(eventually(|| self.node.put("after").code == Some(0)));
        self.runtime.block_on(assert_all_exist(&self.client, &self.acknowledged));
    }
}

#[test]
fn a_node_recovers_in_place_from_a_completely_full_disk() {
    let Some(full) = FullDiskNode::start_and_fill() else { return };
    full.runtime.block_on(assert_none_missing(&full.client, &full.acknowledged));
    full.assert_recovers();
    let FullDiskNode { mut node, runtime, acknowledged, .. } = full;
    let (code, stderr) = node.process.terminate();
    assert_eq!(code, Some(0), "{stderr}");
    assert!(!stderr.contains("panicked"), "{stderr}");

    node.process = Running::start(command(&node.disk, |_| {}));
    runtime.block_on(assert_all_exist(&node.client(), &acknowledged));
}

#[test]
fn a_node_starts_and_ends_on_a_full_disk() {
    let Some(mut node) = Node::start(128, |_| {}) else { return };
    assert!(node.disk.path().join("data/spare").exists(), "a ready node has its spare file");
    node.put("early").ok();
    node.disk.fill();
    let acknowledged = node.await_refusal();
    node.process.kill();
    for _ in 0..2 {
        let process = Running::start(command(&node.disk, |_| {}));
        node.database = process.database();
        node.process = process;
        assert!(node.disk.free() < 4 << 20);
        for id in acknowledged.iter().map(String::as_str).chain(["early"]) {
            node.assert_reads(id);
        }
        assert!(node.await_refusal().is_empty());
        signal_and_wait(&mut node.process);
    }
    node.disk.free_space();
    node.process = Running::start(command(&node.disk, |_| {}));
    node.database = node.process.database();
    assert!(eventually(|| node.put("after").code == Some(0)));
}

#[test]
fn an_older_directory_is_upgraded_on_a_full_disk() {
    let Some(mut node) = Node::start(128, |_| {}) else { return };
    node.put("early").ok();
    node.process.kill();
    let identity = node.disk.path().join("data/node.toml");
    let read = || std::fs::read_to_string(&identity).expect("read");
    std::fs::write(&identity, read().replace("format = 6", "format = 4")).expect("written");
    assert!(read().contains("format = 4"));
    node.disk.fill();
    node.process = Running::start(command(&node.disk, |_| {}));
    node.database = node.process.database();
    node.assert_reads("early");
}

/// Another program has also taken the space of the spare file. Each start has a new address.
#[test]
fn a_node_starts_and_serves_reads_without_one_free_byte() {
    let Some(mut node) = Node::start(128, |_| {}) else { return };
    // Their first entries need more than the rest of the journal's last page, and the pages of the
    // old files that the engine deletes as it opens.
    let many = ["table", "create", "many", "--key", "id:S", "--partitions", "250", "--wait"];
    node.database.run(&many).ok();
    node.put("early").ok();
    let format =
        || node.database.run(&["status", "--output", "json"]).json()["format_version"].take();
    assert!(eventually(|| format() == stator_server::config::NodeConfig::default().newest_format));
    for _ in 0..2 {
        signal_and_wait(&mut node.process);
        drop(std::fs::remove_file(node.disk.path().join("data/spare")));
        node.disk.fill();
        node.process = Running::start(command(&node.disk, |_| {}));
        node.database = node.process.database();
        node.assert_reads("early");
        assert!(node.await_refusal().is_empty());
        // In the log, this write would keep the next start from reading the catalog.
        let refused = node.database.run(&["table", "ttl", "music", "--by", "ends"]);
        assert!(refused.err.contains("disk is nearly full"), "{refused:?}");
        assert!(metric(&node.process, "stator_engine_failures_total") > 0);
        node.assert_reads("early");
    }
    node.disk.free_space();
    assert!(eventually(|| node.put("after").code == Some(0)));
    node.assert_reads("early");
}

/// Stops a node gracefully.
fn signal_and_wait(process: &mut Running) {
    stator_test_support::process::signal(process.pid(), rustix::process::Signal::TERM);
    let (code, stderr) = process.wait();
    assert_eq!(code, Some(0), "{stderr}");
    assert!(!stderr.contains("panicked"), "{stderr}");
}

/// A cluster of three nodes that share one small disk.
struct SharedDisk {
    cluster: Running,
    client: Client,
    database: Database,
    runtime: Runtime,
    disk: SmallDisk,
}

impl SharedDisk {
    fn start() -> Option<Self> {
        let disk = SmallDisk::mount(320)?;
        let mut command = cluster(disk.path(), &["--base-port", "0", "--dir", "data"]);
        command.env("STATOR_LOG_BUDGET", "32MiB");
        let cluster = Running::start(command);
        let database = cluster.database();
        database.run(&["table", "create", "music", "--key", "id:S", "--wait"]).ok();
        let transport = GrpcTransport::builder().endpoints(cluster.endpoints()).build();
        let client = Client::new(transport.expect("endpoints"));
        let runtime = Runtime::new().expect("a runtime");
        Some(Self { cluster, client, database, runtime, disk })
    }

    fn dir(&self, node: usize) -> PathBuf {
        self.disk.path().join(format!("data/node-{node}"))
    }

    fn put(&self, id: &str) -> CommandResult {
        self.database.run(&["item", "put", "music", "--item", &json!({ "id": id }).to_string()])
    }

    /// Fills the disk during writes, until a write is refused. Returns the ids of the acknowledged
    /// writes.
    fn fill_under_writes(&self) -> BTreeSet<String> {
        let writers = Writers::start(&self.runtime, &self.client);
        std::thread::sleep(Duration::from_millis(500));
        self.disk.fill_at_once(MIN_FREE);
        assert!(eventually(|| self.put("a").err.contains("disk is nearly full")));
        writers.stop(&self.runtime)
    }

    fn assert_recovers(self, acknowledged: &BTreeSet<String>) {
        self.disk.free_space();
        assert!(eventually(|| self.put("b").code == Some(0)));
        self.runtime.block_on(assert_all_exist(&self.client, acknowledged));
        let log_paths: Vec<PathBuf> = (1..=3).map(|node| self.dir(node).join("node.log")).collect();
        let (code, stderr) = self.cluster.terminate();
        assert_eq!(code, Some(0), "{stderr}");
        for log in log_paths {
            let text = std::fs::read_to_string(log).expect("a log");
            assert!(!text.contains("panicked") && !text.contains("cannot go on"), "{text}");
        }
    }
}

#[test]
fn a_cluster_recovers_from_a_full_disk() {
    let Some(shared) = SharedDisk::start() else { return };
    let acknowledged = shared.fill_under_writes();
    shared.runtime.block_on(assert_none_missing(&shared.client, &acknowledged));
    shared.assert_recovers(&acknowledged);
}
