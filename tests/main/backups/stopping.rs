//! A clean stop uploads the last changes.

use rustix::process::Signal;
use stator_test_support::cluster::cluster;
use stator_test_support::process::{Running, directory, eventually, runs, serve, signal};

use super::disaster::run;

#[test]
fn a_planned_move_loses_no_item_however_the_nodes_are_stopped() {
    for (nodes, signals_nodes) in [("1", false), ("3", false), ("3", true)] {
        let dir = directory();
        let store = format!("--backup-store={}/store", dir.path().display());
        let mut command =
            cluster(dir.path(), &["--base-port", "0", "--no-restart", "--nodes", nodes, &store]);
        command.env("STATOR_BACKUP_INTERVAL", "5m");
        let cluster = Running::start(command);
        let database = cluster.database();
        for table in ["music", "notes"] {
            run(&database, &format!("table create {table} --key id:N --partitions 3 --wait"));
            run(&database, &format!("table update {table} --recovery 1"));
            run(&database, &format!("backup create {table}"));
            run(&database, &format!(r#"item put {table} --item {{"id":1}}"#));
        }
        if signals_nodes {
            let pids = || {
                cluster.ready["pids"].as_array().into_iter().flatten().filter_map(|it| it.as_u64())
            };
            pids().for_each(|pid| signal(pid, Signal::TERM));
            assert!(eventually(|| !pids().any(runs)));
        } else {
            cluster.terminate();
        }

        let mut command = serve(dir.path(), "new");
        command.arg(&store);
        let node = Running::start(command);
        let restored = run(&node.database(), "restore --all");
        assert_eq!(restored.matches(": 1 item").count(), 2, "{nodes} nodes: {restored}");
    }
}

#[test]
fn a_node_stops_without_its_store_and_says_so() {
    let dir = directory();
    let node = Running::start(serve(dir.path(), "data"));
    let database = node.database();
    run(&database, "table create music --key id:N --partitions 1 --wait");
    run(&database, "table update music --recovery 1");
    run(&database, "backup create music");
    let store = dir.path().join("data/backups");
    std::fs::rename(&store, dir.path().join("away")).expect("moved");
    std::fs::write(&store, "no folder").expect("written");
    let (code, log) = node.terminate();
    assert!(code == Some(0) && log.contains("may lack the last changes"), "{code:?}: {log}");
}
