//! The current program opens directories that a released version wrote, with all of their data, and can write to them.
//!
//! Each archive contains a directory, and what the released version answered about it. The clusters in the archives use fixed ports, so only one can
//! run at a time.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};

use flate2::read::GzDecoder;
use serde_json::{Value, json};
use stator::Client;
use tempfile::TempDir;

use stator_test_support::process::{Database, Running, directory, eventually, program, texts};

const ARCHIVES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/released/497485c/data");

/// Locked while a cluster uses the recorded ports, 7600 to 7820.
static PORTS: Mutex<()> = Mutex::new(());

/// Reserves the recorded ports until it is dropped.
pub(super) struct RecordedPorts {
    _guard: MutexGuard<'static, ()>,
}

impl RecordedPorts {
    /// Waits until no other test uses the ports.
    pub(super) fn take() -> Self {
        Self { _guard: PORTS.lock().unwrap_or_else(PoisonError::into_inner) }
    }
}

/// The contents of an archive, in a new directory.
pub(super) fn unpack(name: &str) -> TempDir {
    let dir = directory();
    let archive = File::open(Path::new(ARCHIVES).join(name)).expect("the archive is there");
    // Preallocated files consist mostly of zeros, which are not stored in the archive or on disk.
    tar::Archive::new(GzDecoder::new(archive)).unpack(dir.path()).expect("unpacked");
    dir
}

/// A stored cluster that was started again.
struct Cluster {
    supervisor: Running,
    dir: TempDir,
    _ports: RecordedPorts,
}

impl Cluster {
    #[track_caller]
    fn start(archive: &str, arguments: &[&str]) -> Self {
        let ports = RecordedPorts::take();
        let dir = unpack(archive);
        let mut command = program(dir.path());
        command.args(["cluster", "--json", "--dir", "data"]).args(arguments);
        // The stored changes are older than the default retention.
        command.env("STATOR_STREAM_RETENTION", "876000h");
        Self { supervisor: Running::start(command), dir, _ports: ports }
    }

    /// Reads the recorded output of the released version.
    fn stored(&self, name: &str) -> BTreeSet<String> {
        items(&fs::read_to_string(self.dir.path().join(name)).expect("a file of the archive"))
    }

    /// Stops the cluster gracefully, so that the next start also reads its last writes.
    fn end(self) {
        let (code, stderr) = self.supervisor.terminate();
        assert_eq!(code, Some(0), "{stderr}");
    }
}

/// The items of a table, without the first and the last line of the dump.
fn dump(database: &Database, table: &str) -> BTreeSet<String> {
    items(&database.run(&["dump", table]).ok())
}

fn items(dump: &str) -> BTreeSet<String> {
    let is_item = |line: &&str| !line.starts_with("{\"stator_dump");
    dump.lines().filter(is_item).map(ToOwned::to_owned).collect()
}

fn by_label(database: &Database) -> BTreeSet<String> {
    let query = ["query", "music", "--index", "by-label", "--key-condition", "label = :l"];
    let rest = ["--values", r#"{":l":"label 1"}"#, "--output", "json"];
    database.run(&[&query[..], &rest].concat()).ok().lines().map(ToOwned::to_owned).collect()
}

async fn assert_opens_with_all_data(archive: &str) {
    let cluster = Cluster::start(archive, &[]);
    let endpoints = texts(&cluster.supervisor.ready["endpoints"]);
    let database = Database::at(endpoints.join(","));
    for table in ["music", "sessions", "blobs"] {
        let stored = cluster.stored(&format!("{table}.jsonl"));
        assert!(stored.len() >= 39 && dump(&database, table) == stored, "{table} has changed");
    }
    assert_eq!(by_label(&database), cluster.stored("by-label.json"));
    let artist = ["query", "music", "--key-condition", "artist = :a", "--values"];
    let artist = [&artist[..], &[r#"{":a":"artist 3"}"#, "--output", "json"]].concat();
    let sorted = |arguments: &[&str]| {
        let mut items = database.run(arguments).lines();
        items.sort_by_key(|item| item["year"].as_u64());
        items
    };
    let by_year = database.run(&[&artist[..], &["--index", "by-year"]].concat()).lines();
    assert_eq!((by_year.len(), &by_year), (6, &sorted(&artist)));
    let changes = cluster.stored("changes.txt");
    let count = changes.len().to_string();
    let output = database.run(&["changes", "music", "--output", "json", "--limit", &count]).ok();
    assert_eq!(output.lines().map(ToOwned::to_owned).collect::<BTreeSet<_>>(), changes);
    let ttl = database.run(&["table", "ttl", "sessions", "--output", "json"]).json();
    assert_eq!((&ttl["status"], &ttl["attribute"]), (&json!("ENABLED"), &json!("ends")));

    // The cluster accepts writes, and its indexes are updated.
    let item = r#"{"artist":"artist 3","song":"new","year":1,"label":"label 1"}"#;
    database.run(&["item", "put", "music", "--item", item]).ok();
    let stored = cluster.stored("by-label.json").len();
    assert!(eventually(|| by_label(&database).len() == stored + 1));
    let client = Client::connect(endpoints).expect("endpoints");
    let rebuild = client.update_table().table_name("music").rebuild_global_index("by-label");
    rebuild.send().await.expect("rebuild started");
    client.wait_until_indexed("music", "by-label").await.expect("rebuild finished");
    assert_eq!(by_label(&database).len(), stored + 1);
    cluster.end();
}

#[tokio::test]
async fn a_cluster_on_fjall() {
    assert_opens_with_all_data("fjall.tar.gz").await;
}

#[tokio::test]
async fn a_cluster_that_was_killed() {
    assert_opens_with_all_data("fjall-killed.tar.gz").await;
}

#[tokio::test]
async fn a_cluster_on_sled() {
    assert_opens_with_all_data("sled.tar.gz").await;
}

#[test]
fn two_regions_that_share_a_table() {
    let cluster = Cluster::start("regions.tar.gz", &["--regions", "eu,us", "--base-port", "7600"]);
    let regions = cluster.supervisor.ready["regions"].as_array().expect("a list");
    let region = |region: &Value| Database::at(texts(&region["endpoints"]).join(","));
    let [eu, us] = [region(&regions[0]), region(&regions[1])];
    assert_eq!(dump(&eu, "albums"), cluster.stored("eu.jsonl"));
    assert_eq!(dump(&us, "albums"), cluster.stored("us.jsonl"));
    for (from, to) in [(&eu, &us), (&us, &eu)] {
        let item = json!({"artist": "new", "title": from.endpoints()}).to_string();
        from.run(&["item", "put", "albums", "--item", &item]).ok();
        let arrived = || to.run(&["item", "get", "albums", "--key", &item]).ok().trim() != "null";
        assert!(eventually(arrived), "{item}");
    }
    cluster.end();
}
