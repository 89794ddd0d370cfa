//! Each kind of background worker hangs without an error, and `stator status --check` names it.

use std::fs;
use std::path::Path;

use serde_json::{Value, json};
use stator::AttributeValue;
use stator_test_support::cluster::cluster;
use stator_test_support::faults::FaultFile;
use stator_test_support::process::{Database, Running, directory, eventually, serve, texts};
use tempfile::TempDir;

use crate::console::Port;
use crate::in_process::connect_patiently;
use crate::logs::three_nodes;
use crate::triggers::Endpoint;

/// Each minute of patience lasts a second.
const SHORT_PATIENCE: &str = "patience_divisor = 60";

/// The faults of all nodes of a test.
struct Faults {
    file: FaultFile,
    dir: TempDir,
}

impl Faults {
    fn new() -> Self {
        let dir = directory();
        Self { file: FaultFile::in_dir(dir.path(), SHORT_PATIENCE), dir }
    }

    fn dir(&self) -> &Path {
        self.dir.path()
    }

    fn serve(&self, flags: &[&str]) -> (Running, Database) {
        let mut command = serve(self.dir(), "data");
        self.file.add_to(command.args(flags));
        let node = Running::start(command);
        let database = node.database();
        run(&database, "table create music --key id:S --partitions 1 --wait");
        (node, database)
    }

    /// Stops the tasks of this name, and lets all others continue.
    fn stop(&self, task: &str) {
        self.set(&format!("stopped_task = '{task}'"));
    }

    /// Replaces all faults with this one.
    fn set(&self, fault: &str) {
        self.file.set(&format!("{SHORT_PATIENCE}\n{fault}"));
    }

    /// Stops a task, and repeats `cause` until the check names the work. Then the work must recover.
    #[track_caller]
    fn check(&self, database: &Database, task: &str, mut cause: impl FnMut(usize), work: &str) {
        self.stop(task);
        let mut attempts = 0..;
        let is_named = eventually(|| {
            cause(attempts.next().expect("endless"));
            has_alarm(database, &format!("{work} is stuck"))
        });
        assert!(is_named, "{work}: {:?}", database.run(&["status"]));
        self.stop("");
        database.wait_until_healthy();
    }
}

#[track_caller]
fn run(database: &Database, line: &str) -> String {
    database.run(&Vec::from_iter(line.split_whitespace())).ok()
}

fn put(database: &Database, number: usize) {
    let item = json!({"id": number.to_string(), "year": number, "v": [number, 1]});
    database.run(&["item", "put", "music", "--item", &item.to_string()]).ok();
}

fn has_alarm(database: &Database, text: &str) -> bool {
    let checked = database.run(&["status", "--check"]);
    let is_alarm = |line: &str| line.starts_with("ALARM: ") && line.contains(text);
    checked.code == Some(5) && checked.out.lines().any(is_alarm)
}

#[test]
fn a_stuck_index_shows_everywhere_but_stops_no_upgrade() {
    let faults = Faults::new();
    let (node, database) = faults.serve(&[]);
    run(&database, "table update music --add-index by-year=year:N --wait");
    faults.stop("index");
    let (admin, mut numbers) = (Port::of(&node, "admin"), 0..);
    let stuck = "the index by-year of music is stuck";
    assert!(eventually(|| {
        put(&database, numbers.next().expect("endless"));
        has_alarm(&database, stuck)
    }));
    admin.wait_for("/", &[stuck]);
    let series =
        r#"stator_work_lag_seconds{kind="index",table="music",name="by-year",state="stuck"}"#;
    assert!(eventually(|| admin.get("/metrics").body.contains(series)));
    let status = database.run(&["status", "--output", "json"]).json();
    let work = status["work"].as_array().expect("a list");
    assert!(work.iter().any(|it| it["name"] == "by-year" && it["state"] == "stuck"), "{status}");
    assert_eq!(admin.get("/readyz").status, 200);
    assert!(!admin.get("/may-stop").body.contains("stuck"));
    // A split needs the index to catch up.
    run(&database, "table split music");
    faults.check(&database, "index", |_| (), "the split of music");
    assert!(node.has_printed("background work is stuck"));
}

#[test]
fn stopped_rounds_and_a_stopped_supervisor_are_named() {
    let faults = Faults::new();
    let (node, database) = faults.serve(&[]);
    for round in ["the expiry of items", "the removal of tombstones", "the release of old locks"] {
        faults.check(&database, round, |_| (), round);
    }
    faults.stop("the supervisor of leaders");
    assert!(eventually(|| node.has_printed("the supervisor of leaders")));
    run(&database, "table update music --add-index late=year:N");
    faults.check(&database, "the supervisor of leaders", |_| (), "the index late of music");
}

#[test]
fn stopped_jobs_and_their_tables_are_named() {
    let faults = Faults::new();
    let (_node, database) = faults.serve(&[]);
    for job in ["the moves of replicas", "the control of splits", "the schedules of backups"] {
        faults.check(&database, job, |_| (), job);
    }
    let job = "the control of replicas";
    faults.stop(job);
    assert!(eventually(|| has_alarm(&database, job)));
    let mut deletion = database.start(&["table", "delete", "music", "--yes"]);
    faults.check(&database, job, |_| (), "the deletion of the table music");
    deletion.wait().expect("it ends");
}

#[test]
fn a_stopped_graph_is_named() {
    let faults = Faults::new();
    let (_node, database) = faults.serve(&[]);
    run(&database, "table update music --add-vector-index near=v:2,EUCLIDEAN --wait");
    let write = |number| put(&database, number);
    faults.check(&database, "the building of graphs", write, "the graph of music:near");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn vectors_beyond_their_memory_are_an_alarm() {
    let faults = Faults::new();
    let (_node, database) = faults.serve(&["--vector-memory=1MiB"]);
    run(&database, "table update music --add-vector-index near=v:1024,EUCLIDEAN --wait");
    let client = connect_patiently(database.endpoints());
    for first in (0..400_u64).step_by(50) {
        let mut transaction = client.transact_write_items();
        for id in first..first + 50 {
            let put = client.put_item().table_name("music").item("id", id.to_string());
            transaction = transaction.put(put.item("v", AttributeValue::L(vec![id.into(); 1024])));
        }
        transaction.send().await.expect("written");
    }
    assert!(eventually(|| has_alarm(&database, "(its vectors exceed --vector-memory)")));
}

#[test]
fn an_import_that_never_starts_is_named() {
    let (faults, job) = (Faults::new(), "the control of exports and imports");
    let (_node, database) = faults.serve(&["--backup-store=store"]);
    let lake = faults.dir().join("store/lake");
    fs::create_dir_all(&lake).expect("created");
    fs::write(lake.join("items.json"), r#"{"Item": {"id": {"S": "a"}}}"#).expect("written");
    faults.stop(job);
    assert!(eventually(|| has_alarm(&database, job)));
    run(&database, "import copy --from lake --key id:S");
    assert!(eventually(|| has_alarm(&database, "ALARM: the import ")));
    faults.stop("");
    database.wait_until_healthy();
}

#[test]
fn a_jump_of_the_clocks_that_the_store_refuses_is_an_alarm() {
    let faults = Faults::new();
    faults.set("wall_clock_offset_ms = -1000000");
    let (_node, database) = faults.serve(&["--backup-store=store", "--backup-interval=1s"]);
    run(&database, "table update music --recovery 1");
    let status = database.run(&["status", "--output", "json"]).json();
    let cluster = stator_backup::names::cluster(status["cluster_id"].as_str().expect("an id"));
    // A file cannot replace a folder.
    let copy = faults.dir().join("store").join(cluster).join("clock-jumps.json");
    fs::create_dir_all(&copy).expect("created");
    faults.set("");
    let is_named = || has_alarm(&database, "a step of the jumps of the clocks is stuck");
    assert!(eventually(is_named), "{:?}", database.run(&["status"]));
    fs::remove_dir(&copy).expect("removed");
    assert!(eventually(|| copy.is_file() && !is_named()), "{:?}", database.run(&["status"]));
}

#[test]
fn stopped_uploads_restores_and_exports_are_named() {
    let faults = Faults::new();
    let (_node, database) = faults.serve(&["--backup-store=store", "--backup-interval=1s"]);
    put(&database, 0);
    run(&database, "table update music --recovery 7");
    run(&database, "backup create music --name first");
    faults.stop("archive");
    assert!(eventually(|| has_alarm(&database, "the upload of music is stuck")));
    let mut restore = database.start(&["restore", "--backup", "first", "--as", "copy"]);
    faults.check(&database, "archive", |_| (), "the restore of copy");
    assert!(restore.wait().expect("it ends").success());
    faults.stop("archive");
    assert!(eventually(|| has_alarm(&database, "the upload of music is stuck")));
    let mut export = database.start(&["export", "music", "--to", "lake"]);
    assert!(eventually(|| has_alarm(&database, "ALARM: the export ")));
    faults.stop("");
    export.wait().expect("it ends");
    database.wait_until_healthy();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_stopped_trigger_is_named() {
    let (faults, endpoint) = (Faults::new(), Endpoint::start().await);
    let (url, mut command) = (&endpoint.url, serve(faults.dir(), "data"));
    faults.file.add_to(command.args(["--trigger-hosts=127.0.0.1", "--kinesis-endpoint", url]));
    command.env("AWS_ACCESS_KEY_ID", "any").env("AWS_SECRET_ACCESS_KEY", "any");
    command.env("AWS_EC2_METADATA_DISABLED", "true").env_remove("AWS_SESSION_TOKEN");
    let node = Running::start(command);
    let database = node.database();
    run(&database, "table create music --key id:S --partitions 1 --wait");
    run(&database, &format!("trigger create music ship --url {url}/ship --call-timeout 1s"));
    let arn = "arn:aws:kinesis:us-east-1:123456789012:stream/s";
    let body = json!({"TableName": "music", "StreamArn": arn});
    Port::of(&node, "endpoint").call("EnableKinesisStreamingDestination", "", &body);
    run(&database, "trigger update music kinesis --call-timeout 1s");
    let show = |name: &str| database.run(&["trigger", "show", "music", name, "-o", "json"]).json();
    assert!(eventually(|| show("ship")["lag_ms"] == 0 && show("kinesis")["lag_ms"] == 0));
    faults.stop("trigger");
    let mut numbers = 0..;
    for name in ["ship", "kinesis"] {
        let is_named = eventually(|| {
            put(&database, numbers.next().expect("endless"));
            has_alarm(&database, &format!("the trigger {name} of music is stuck"))
                && show(name)["lag_ms"].as_u64() > Some(1000)
        });
        assert!(is_named, "{name}: {:?}", database.run(&["status"]));
    }
    faults.stop("");
    database.wait_until_healthy();
}

#[test]
fn a_paused_trigger_is_an_alarm_only_near_a_loss() {
    let start = |faults: &Faults, limit: &str| {
        let (node, database) = faults.serve(&["--trigger-hosts=127.0.0.1", limit]);
        run(&database, "trigger create music ship --url http://127.0.0.1:9/ --paused");
        (node, database)
    };
    let report = |database: &Database, state: &str| {
        let status = database.run(&["status", "--output", "json"]).json();
        let mut work = status["work"].as_array().expect("a list").iter();
        work.find(|it| it["name"] == "ship" && it["state"] == state).cloned()
    };
    let faults = Faults::new();
    let (_node, database) = start(&faults, "--change-log-budget=1MiB");
    for number in 1..=9 {
        let item = json!({"id": number.to_string(), "text": "x".repeat(100_000)});
        database.run(&["item", "put", "music", "--item", &item.to_string()]).ok();
        if number == 7 {
            let is_old = |it: Value| it["workers"] == 1 && it["lag_ms"].as_u64() > Some(5000);
            assert!(eventually(|| report(&database, "paused").is_some_and(is_old)));
        }
    }
    assert!(eventually(|| has_alarm(&database, "the trigger ship of music lags by")));

    // Without trimming, the state before the loss lasts.
    let faults = Faults::new();
    faults.stop("the trimming of changes");
    let (_node, database) = start(&faults, "--stream-retention=8s");
    put(&database, 0);
    assert!(eventually(|| report(&database, "near_loss").is_some()));
    assert!(report(&database, "near_loss").is_some_and(|it| it["lag_ms"].as_u64() >= Some(6000)));
    assert!(eventually(|| has_alarm(&database, "the trimming of changes is stuck")));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn an_abandoned_batch_and_an_ended_trigger_are_alarms_until_they_are_resolved() {
    let (faults, endpoint) = (Faults::new(), Endpoint::start().await);
    let (_node, database) = faults.serve(&["--trigger-hosts=127.0.0.1"]);
    let url = &endpoint.url;
    run(&database, &format!("trigger create music ship --url {url}/picky --max-retries 0"));
    run(&database, r#"item put music --item {"id":"bad"}"#);
    let is_lost = || has_alarm(&database, "ship of music has lost changes (1 batch abandoned)");
    assert!(eventually(is_lost));
    run(&database, "table split music --wait");
    assert!(eventually(is_lost));
    run(&database, "trigger resend music ship --discard --yes");
    database.wait_until_healthy();

    run(&database, "table update music --stream off");
    assert!(eventually(|| has_alarm(&database, "ship of music gets no changes")));
    run(&database, "trigger delete music ship --yes");
    database.wait_until_healthy();
}

#[test]
fn a_stopped_feed_to_a_region_is_named() {
    let faults = Faults::new();
    let mut command = cluster(faults.dir(), &["--base-port=0", "--nodes=1", "--regions=eu,us"]);
    faults.file.add_to(&mut command);
    let running = Running::start(command);
    let eu = Database::at(texts(&running.ready["regions"][0]["endpoints"]).join(","));
    run(&eu, "table create music --key id:S --partitions 1 --wait");
    run(&eu, "table update music --add-region us --wait");
    faults.check(&eu, "region", |number| put(&eu, number), "the replication of music to region us");
}

#[test]
fn a_stopped_snapshot_and_a_stopped_move_are_named() {
    let faults = Faults::new();
    let (first, database) = faults.serve(&[]);
    faults.stop("the sending of snapshots");
    assert!(eventually(|| first.has_printed("the sending of snapshots")));
    let _others = ["second", "third"].map(|data| {
        let mut command = serve(faults.dir(), data);
        command.arg(format!("--join={}", Port::of(&first, "endpoint").0));
        Running::start(command)
    });
    assert!(eventually(|| has_alarm(&database, "a snapshot of music is stuck")));
    faults.check(&database, "the moves of replicas", |_| (), "a move of a replica of music");
}

#[test]
fn a_new_leader_continues_the_stall() {
    let faults = Faults::new();
    let (mut nodes, database) = three_nodes(faults.dir(), |_, command| faults.file.add_to(command));
    run(
        &database,
        "table create music --key id:S --partitions 1 --global-index by-year=year:N --wait",
    );
    faults.stop("index");
    let all = Database::at(Vec::from_iter(nodes.iter().map(Running::endpoint)).join(","));
    let stall = || {
        let status = all.run(&["status", "--output", "json"]);
        let status = (status.code == Some(0)).then(|| status.json())?;
        let feed = status["work"].as_array()?.iter().find(|it| it["name"] == "by-year")?;
        Some((feed["node"].as_u64()?, feed["stalled_ms"].as_u64()?))
    };
    let (mut numbers, mut old) = (0.., None);
    assert!(eventually(|| {
        put(&database, numbers.next().expect("endless"));
        stall().is_some_and(|(_, ms)| ms > 3000)
    }));
    // Meanwhile, each node names the refusal that only the catalog's leader has seen.
    run(&database, "table split music");
    for node in &nodes {
        let splits = || node.database().run(&["table", "splits", "music", "-o", "json"]).json();
        assert!(eventually(|| splits()["obstacle"] == "a global index lags"), "{}", splits());
    }
    run(&database, "table splits music --cancel");
    // The record is written every ten seconds.
    assert!(eventually(|| {
        put(&database, numbers.next().expect("endless"));
        old = stall().filter(|(_, ms)| *ms > 14_000);
        old.is_some()
    }));
    let (leader, _) = old.expect("a stall");
    nodes[leader as usize - 1].kill();
    let killed = std::time::Instant::now();
    let is_continued = eventually(|| {
        stall().is_some_and(|(_, ms)| u128::from(ms) > killed.elapsed().as_millis() + 2000)
    });
    assert!(is_continued, "{:?}", stall());
}
