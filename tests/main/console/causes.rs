//! The start page names the causes of trouble.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use serde_json::json;
use stator_test_support::faults::FaultFile;
use stator_test_support::process::directory;

use super::Port;
use crate::logs::three_nodes;

#[test]
fn a_lost_node_a_slow_disk_and_a_hot_key_are_shown_together() {
    let dir = directory();
    let faults = FaultFile::in_dir(dir.path(), "");
    let (mut nodes, _database) = three_nodes(dir.path(), |node, command| {
        if node == 2 {
            faults.add_to(command);
        }
    });
    let (console, api) = (Port::of(&nodes[0], "admin"), Port::of(&nodes[1], "endpoint"));
    console.wait_for("/", &["3 nodes · 1 table"]);

    nodes[2].kill();
    faults.set("sync_delay_ms = 400");
    let is_done = AtomicBool::new(false);
    std::thread::scope(|threads| {
        let item = json!({"id": {"S": "chart-topper"}});
        for (operation, field) in [("PutItem", "Item"), ("GetItem", "Key")] {
            let (body, api, is_done) = (json!({"TableName": "songs", field: item}), &api, &is_done);
            threads.spawn(move || {
                while !is_done.load(Relaxed) {
                    api.call(operation, "", &body);
                    std::thread::sleep(std::time::Duration::from_millis(10));
                }
            });
        }
        let shown = threads.spawn(|| {
            let lost = ["start node 3", "stator node remove 3", "node 3 is lost"];
            let slow = ["the disk of node 2 is slow", "stator node drain 2"];
            console.wait_for("/", &[&lost[..], &slow, &["the key chart-topper is hot"]].concat());
            assert!(console.get("/tables/songs").shows(200, "no answer").body.contains("heat-4"));
        });
        let result = shown.join();
        is_done.store(true, Relaxed);
        result.expect("all causes are shown");
    });
}

#[test]
fn a_lost_quorum_has_one_banner_and_a_short_status() {
    let dir = directory();
    let (mut nodes, database) = three_nodes(dir.path(), |_, _| {});
    let create = "table create single --key id:S --copies 1 --partitions 90 --wait";
    database.run(&Vec::from_iter(create.split(' '))).ok();
    nodes[2].kill();
    let console = Port::of(&nodes[0], "admin");
    let page = console.wait_for("/", &["A node is down", "start node 3", "no leader", "--lost"]);
    assert!(!page.text().contains("A partition is unavailable"), "{}", page.text());
    let shown = page.body.split("<details id=\"more-A-node").next().unwrap_or_default();
    assert!(shown.contains("start node 3") && !shown.contains("--lost"), "{shown}");

    let status = database.run(&["status"]).out;
    assert!(status.contains("\nA node is down: see https://"), "{status}");
    let rows = status.lines().skip_while(|line| !line.starts_with("PARTITION")).skip(1);
    assert_eq!(rows.take_while(|line| !line.starts_with("and ")).count(), 20, "{status}");
    assert!(status.contains(" more, which `stator status --output json` lists"), "{status}");
}
