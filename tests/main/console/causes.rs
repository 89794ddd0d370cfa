//! The start page names the causes of trouble.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use serde_json::json;
use stator_test_support::process::directory;

use super::Port;
use crate::logs::three_nodes;

#[test]
fn a_lost_node_a_slow_disk_and_a_hot_key_are_shown_together() {
    let dir = directory();
    let faults = dir.path().join("faults.toml");
    std::fs::write(&faults, "").expect("written");
    let (mut nodes, _database) = three_nodes(dir.path(), |node, command| {
        command.envs((node == 2).then_some(("STATOR_FAULTS", &faults)));
    });
    let (console, api) = (Port::of(&nodes[0], "admin"), Port::of(&nodes[1], "endpoint"));
    console.wait_for("/", &["3 nodes · 1 table"]);

    nodes[2].kill();
    std::fs::write(dir.path().join("slow.toml"), "sync_delay_ms = 400").expect("written");
    std::fs::rename(dir.path().join("slow.toml"), &faults).expect("renamed");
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
