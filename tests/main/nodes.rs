//! `stator node`, the number of copies, and local clusters that gain and lose nodes.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::spawn;

use rustix::process::Signal;
use serde_json::{Value, json};
use stator_test_support::cluster::Cluster;
use stator_test_support::process::{
    Database, Node, PATIENCE, eventually, lines, runs, signal, texts,
};

/// One field of all nodes in `stator node list`.
fn listed(database: &Database, field: &str) -> Value {
    let nodes = database.run(&["node", "list", "--output", "json"]).json();
    nodes.as_array().expect("a list").iter().map(|node| node[field].clone()).collect()
}

/// A table's copies, the copies that it should have, and its own setting.
fn copies(database: &Database, table: &str) -> Value {
    let table = database.run(&["table", "describe", table, "--output", "json"]).json();
    json!([table["copies"], table["copies_wanted"], table["copies_setting"]])
}

fn create(database: &Database, table: &str, more: &[&str]) {
    let create = ["table", "create", table, "--key", "artist:S", "--partitions", "1", "--wait"];
    database.run(&[&create, more].concat()).ok();
}

#[test]
fn invalid_requests_about_nodes_and_copies_are_refused() {
    let node = Node::start();
    let database = &node.database;
    // The setting waits until the new cluster has raised its format.
    create(database, "music", &["--copies", "5"]);
    assert_eq!(copies(database, "music"), json!([1, 1, 5]));
    assert_eq!(database.run(&["admin", "copies"]).ok(), "3\n");
    for (arguments, code, part) in [
        ("node drain 1", 1, "only active node"),
        ("node remove 1", 1, "only active node"),
        ("node remove 1 --lost --yes", 1, "not lost"),
        ("node drain 7", 1, "no node 7"),
        ("node remove 127.0.0.1:1", 1, "no node 127.0.0.1:1"),
        ("node remove 1 2", 2, "one node at a time"),
        ("admin copies 2", 2, "expected 1, 3 or 5"),
        ("table update music --copies 0", 2, "expected 1, 3, 5 or default"),
        ("table update films --copies 1", 1, "no table films"),
        ("cluster add-node", 3, "no cluster runs"),
    ] {
        let error = database.run(&arguments.split(' ').collect::<Vec<_>>()).refused(code);
        assert!(error.contains(part), "{arguments}: {error}");
    }
}

#[test]
fn copies_follow_their_settings_and_a_drain_says_what_blocks_it() {
    let cluster = Cluster::start(&[]);
    let database = &cluster.database;
    create(database, "music", &["--copies", "1", "--global-index", "by-n=n:N"]);
    let status = database.run(&["status", "--output", "json"]).json();
    let partitions = status["partitions"].as_array().expect("partitions").iter();
    let replicas: Vec<_> = partitions.map(|it| it["replicas"].as_array().map(Vec::len)).collect();
    assert_eq!(replicas, [3, 1, 1].map(Some), "the catalog, the table and its index");
    cluster.put("a");
    database.run(&["table", "update", "music", "--copies", "default", "--wait"]).ok();
    assert!(eventually(|| copies(database, "music") == json!([3, 3, null])));

    // Three copies need all three nodes.
    let address = listed(database, "address")[2].as_str().expect("an address").to_owned();
    let mut drain = database.start(&["node", "drain", &address]);
    let notes = lines(drain.stderr.take().expect("a pipe"));
    let wait_for = |part: &str| {
        let mut notes = std::iter::from_fn(|| notes.recv_timeout(PATIENCE).ok());
        notes.find(|note| note.contains(part)).unwrap_or_else(|| panic!("no note with {part}"))
    };
    let blocked = wait_for("no other node can take a replica");
    assert!(blocked.contains("music") && blocked.contains("stator admin copies"), "{blocked}");
    signal(drain.id().into(), Signal::INT);
    wait_for("the drain of node 3 continues");
    assert_eq!(drain.wait().expect("it ends").code(), Some(130));
    assert_eq!(listed(database, "state"), json!(["active", "active", "draining"]));
    assert!(database.run(&["status", "--check"]).ok().contains("drain of node 3 is blocked"));
    database.run(&["node", "drain", "3", "--cancel"]).ok();
    assert_eq!(listed(database, "state")[2], "active");

    database.run(&["node", "drain", "3", "--no-wait"]).ok();
    create(database, "films", &[]);
    assert_eq!(copies(database, "films"), json!([2, 2, null]), "a draining node gets no replicas");
    database.run(&["admin", "copies", "1"]).ok();
    database.run(&["node", "remove", "3"]).ok();
    assert_eq!(listed(database, "node"), json!([1, 2]));
    assert!(eventually(|| cluster.record()["numbers"] == json!([1, 2])), "it is not restarted");
    assert_eq!(cluster.count(), json!(1));
}

/// Relays connections to a node, and returns its own address. Bytes that contain `message` wait
/// until the caller drops the sender that it receives for them.
fn delay_message(node: &str, message: &'static [u8]) -> (String, Receiver<Sender<()>>) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("an address").to_string();
    let (node, (announce, delayed)) = (node.to_owned(), channel());
    spawn(move || {
        for mut caller in listener.incoming().flatten() {
            let mut node = TcpStream::connect(&node).expect("the node listens");
            let [mut from, mut to] = [&node, &caller].map(|it| it.try_clone().expect("a copy"));
            spawn(move || std::io::copy(&mut from, &mut to));
            let announce = announce.clone();
            spawn(move || {
                let mut bytes = [0; 4096];
                while let Ok(count @ 1..) = caller.read(&mut bytes) {
                    if bytes[..count].windows(message.len()).any(|it| it == message) {
                        let (release, released) = channel();
                        drop(announce.send(release));
                        let _ = released.recv();
                    }
                    node.write_all(&bytes[..count])?;
                }
                std::io::Result::Ok(())
            });
        }
    });
    (address, delayed)
}

/// Runs `stator node remove 3`, and holds its first request for the removal during `meanwhile`. That
/// must leave the node with a replica of `music`, which the command must then drain.
fn remove_third_node(database: &Database, first_address: &str, meanwhile: impl FnOnce()) {
    /// A gRPC frame of four bytes: `SetNodeStateRequest` with node 3 and `NODE_STATE_REMOVED`.
    const REMOVAL: &[u8] = &[0, 0, 0, 0, 4, 0x08, 3, 0x10, 3];
    let (relay, delayed) = delay_message(first_address, REMOVAL);
    let relayed = Database::at(relay);
    let mut removal = relayed.start(&["node", "remove", "3"]);
    let notes = lines(removal.stderr.take().expect("a pipe"));
    let request = delayed.recv_timeout(PATIENCE).expect("the request for the removal");
    meanwhile();
    drop((delayed, request));

    let mut notes = std::iter::from_fn(|| notes.recv_timeout(PATIENCE).ok());
    let note = notes.find(|note| note.contains("music") || note.contains("error"));
    assert!(note.as_ref().is_some_and(|note| note.starts_with("blocked: ")), "{note:?}");
    database.run(&["admin", "copies", "1"]).ok();
    database.run_until_ok(&["table", "update", "music", "--copies", "1"]);
    assert!(eventually(|| removal.try_wait().expect("a state").is_some()));
    assert_eq!(removal.wait().expect("it has ended").code(), Some(0));
    assert_eq!(listed(database, "node"), json!([1, 2]));
}

#[test]
fn a_removal_drains_a_replica_that_arrives_after_the_drain() {
    let cluster = Cluster::start(&[]);
    let database = &cluster.database;
    database.run(&["admin", "copies", "1"]).ok();
    let addresses = texts(&listed(database, "address"));
    // The same state as after a move that was planned before the drain.
    remove_third_node(database, &addresses[0], || {
        database.run(&["node", "drain", "3", "--cancel"]).ok();
        let create = "table create music --key artist:S --partitions 1 --copies 3";
        database.run(&Vec::from_iter(create.split(' '))).ok();
        database.run(&["node", "drain", "3", "--no-wait"]).ok();
    });
}

#[test]
fn a_removal_drains_a_node_that_answers_again() {
    let cluster = Cluster::start(&[]);
    let database = &cluster.database;
    create(database, "music", &[]);
    let addresses = texts(&listed(database, "address"));
    let first = Database::at(&addresses[0]);
    signal(cluster.pids()[2], Signal::STOP);
    assert!(eventually(|| listed(&first, "liveness")[2] != "alive"));
    remove_third_node(database, &addresses[0], || {
        signal(cluster.pids()[2], Signal::CONT);
        assert!(eventually(|| listed(&first, "liveness")[2] == "alive"));
    });
}

#[test]
fn a_local_cluster_grows_and_loses_its_founder() {
    let mut cluster = Cluster::start(&["--nodes", "1", "--no-restart"]);
    create(&cluster.database, "music", &[]);
    cluster.put("a");
    for number in 2..=4 {
        assert!(cluster.change(&["add-node"]).ok().contains(&format!("node {number} is ready")));
    }
    let founder = cluster.pids()[0];
    cluster.change(&["remove-node", "1"]).ok();
    assert!(!runs(founder));
    assert!(cluster.change(&["remove-node", "1"]).refused(2).contains("has nodes 2, 3, 4"));

    let Cluster { supervisor, dir, .. } = cluster;
    assert_eq!(supervisor.terminate().0, Some(0));
    cluster = Cluster::start_in(dir, &["--nodes", "1", "--no-restart"]);
    assert_eq!(listed(&cluster.database, "node"), json!([2, 3, 4]));
    cluster.database.wait_until_healthy();
    assert_eq!(copies(&cluster.database, "music"), json!([3, 3, null]));

    // A dead node is removed at once. Its replicas need a new node.
    signal(cluster.pids()[0], Signal::KILL);
    assert!(eventually(|| {
        let status = cluster.database.run(&["status", "--check"]);
        status.code == Some(5) && status.out.contains("stator node remove 2")
    }));
    let removed = cluster.change(&["remove-node", "2"]).ok();
    assert!(removed.contains("2 replicas of node 2 are replaced as soon as you add"), "{removed}");
    assert_eq!(listed(&cluster.database, "state"), json!(["removed", "active", "active"]));
    cluster.change(&["add-node"]).ok();
    cluster.use_current_nodes();
    cluster.database.run(&["node", "remove", "2"]).ok();
    cluster.database.wait_until_healthy();
    assert_eq!(listed(&cluster.database, "node"), json!([3, 4, 5]));
    assert_eq!(cluster.count(), json!(1));

    // A node that is removed without the supervisor reports that to it.
    cluster.change(&["add-node"]).ok();
    cluster.database.run(&["node", "remove", "6"]).ok();
    assert!(eventually(|| cluster.record()["pids"].as_array().is_some_and(|pids| pids.len() == 3)));
}

#[test]
fn nodes_whose_loss_costs_a_quorum_are_removed_only_as_lost() {
    let cluster = Cluster::start(&["--no-restart"]);
    let database = &cluster.database;
    create(database, "music", &["--copies", "3"]);
    cluster.put("a");
    database.run(&["admin", "verify"]).ok();
    let third = listed(database, "address")[2].as_str().expect("an address").to_owned();
    cluster.pids()[1..].iter().for_each(|pid| signal(*pid, Signal::KILL));
    assert!(eventually(|| cluster.record()["pids"] == json!([cluster.pids()[0], null, null])));

    let error = database.run(&["node", "remove", "2"]).refused(1);
    assert!(error.contains("the catalog") && error.contains("node remove 2 3 --lost"), "{error}");
    let asked = database.run(&["node", "remove", "2", &third, "--lost"]);
    assert!(asked.out.contains("table music: the latest writes"), "{asked:?}");
    assert!(asked.refused(2).contains("--yes"));
    database.run(&["node", "remove", "2", &third, "--lost", "--yes"]).ok();
    cluster.put("b");
    assert_eq!((cluster.count(), listed(database, "node")), (json!(2), json!([1])));
}
