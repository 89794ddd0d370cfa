//! A node is paused, as by SIGSTOP. Its callers only wait longer, and the other nodes do not wait
//! for it.

use std::io::Write as _;
use std::ops::Range;
use std::process::Stdio;
use std::time::Duration;

use futures::future::join_all;
use rustix::process::Signal;
use serde_json::Value;
use stator::{Client, GrpcTransport, KeyType};
use stator_test_support::cluster::{Cluster, cluster};

use stator_test_support::process::{
    Database, Node, PATIENCE, Process, Running, directory, eventually, program, signal,
};

/// The number of cancelled requests, their callers, and their timeout. `h2` would close the
/// connection after 4,000 to 5,500.
const CANCELLED_REQUESTS: usize = 8000;
const CANCELLING_CALLERS: usize = 50;
const SHORT_TIMEOUT: Duration = Duration::from_millis(5);

async fn put(client: &Client, id: String, timeout: Duration) -> Result<(), stator::Error> {
    let put = client.put_item().table_name("music").item("id", id);
    put.timeout(timeout).send().await.map(drop)
}

#[test]
fn cancelled_requests_do_not_end_those_of_other_callers() {
    let node = Node::start();
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    runtime.block_on(async {
        let transport = GrpcTransport::builder().endpoint(node.database.endpoints());
        // Requests on lanes do not share an HTTP/2 connection.
        let client = Client::new(transport.lanes(false).build().expect("an endpoint"));
        let create = client.create_table().table_name("music").partition_key("id", KeyType::S);
        create.send().await.expect("created");
        client.wait_until_active("music").await.expect("active");

        signal(node.process.pid(), Signal::STOP);
        let long_timeout_puts = |name: &'static str| {
            let client = &client;
            join_all((0..4).map(move |n| put(client, format!("{name} {n}"), PATIENCE)))
        };
        // These are reads, because a node that has missed a request gets no further writes.
        let short_timeout_gets = join_all((0..CANCELLING_CALLERS).map(|caller| {
            let client = &client;
            async move {
                for _ in 0..CANCELLED_REQUESTS / CANCELLING_CALLERS {
                    let get = client.get_item().table_name("music").key("id", caller.to_string());
                    get.timeout(SHORT_TIMEOUT).send().await.expect_err("the node is paused");
                }
            }
        }));
        let later = async {
            short_timeout_gets.await;
            let continued = async { signal(node.process.pid(), Signal::CONT) };
            tokio::join!(long_timeout_puts("late"), continued).0
        };
        let (early, late) = tokio::join!(long_timeout_puts("early"), later);
        for written in early.into_iter().chain(late) {
            written.expect("requests with a long timeout succeed");
        }
    });
}

#[test]
fn a_new_table_is_usable_at_once_while_a_node_is_paused() {
    let dir = directory();
    let command = cluster(dir.path(), &["--base-port", "0"]);
    let cluster = Running::start(command);
    let database = Database::at(cluster.endpoints().remove(0));
    let paused = cluster.ready["pids"][2].as_u64().expect("a process id");
    signal(paused, Signal::STOP);
    let is_missed = || {
        let status = database.run(&["status", "--output", "json"]);
        let status: Value = serde_json::from_str(&status.out).unwrap_or_default();
        status["nodes"][2]["silent_ms"].as_u64() > Some(3000)
    };
    let used = std::panic::catch_unwind(|| {
        assert!(eventually(is_missed));
        let index = "by-city=city:S";
        database.run(&["table", "create", "orders", "--key", "id:S", "--global-index", index]).ok();
        database.run(&["item", "put", "orders", "--item", r#"{"id":"7","city":"Oslo"}"#]).ok();
        database.run(&["scan", "orders", "--index", "by-city", "--count"]).json()
    });
    signal(paused, Signal::CONT);
    assert_eq!(used.expect("the table was used")["count"], 1);
}

#[test]
fn a_write_and_a_load_succeed_although_a_node_is_paused() {
    let cluster = Cluster::start(&[]);
    cluster.create_table();
    let database = &cluster.database;
    let items: Vec<_> = (0..200).map(|n| format!("{{\"artist\":\"{n}\"}}\n")).collect();
    std::fs::write(database.dir().join("items.jsonl"), items.concat()).expect("written");
    let run = |line: &str| database.run(&Vec::from_iter(line.split('|')));
    let paused = cluster.pids()[0];
    signal(paused, Signal::STOP);
    let added = run(r#"item|update|music|a|--update|ADD n :one|--values|{":one":1}|--timeout|60"#);
    let loaded = run("load|music|items.jsonl|--timeout|60");
    signal(paused, Signal::CONT);
    added.ok();
    loaded.ok();
    assert_eq!(run("item|get|music|a").json()["n"], 1);
    assert_eq!(cluster.count(), 201);

    // This load has used all nodes when the pause begins.
    let mut command = program(database.dir());
    command.args(["load", "music", "--timeout", "60", "--endpoints", database.endpoints()]);
    let mut load = Process::spawn(command.stdin(Stdio::piped()).stdout(Stdio::null()));
    let mut input = load.stdin.take().expect("a pipe");
    let line = |n| format!("{{\"artist\":\"{n}\",\"text\":\"{n:0500}\"}}\n");
    let mut send =
        |numbers: Range<u32>| input.write_all(numbers.map(line).collect::<String>().as_bytes());
    send(0..3000).expect("written");
    assert!(eventually(|| cluster.count().as_u64() > Some(201)));
    let paused = cluster.pids()[1];
    signal(paused, Signal::STOP);
    let sent = send(3000..4000);
    drop(input);
    let status = load.wait();
    signal(paused, Signal::CONT);
    assert!(status.expect("ended").success() && sent.is_ok());
    assert_eq!(cluster.count(), 4001);
}
