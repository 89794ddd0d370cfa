//! `stator serve`, and how commands find a node.

use std::fs;
use std::net::TcpListener;

use serde_json::{Value, json};

use stator_test_support::process::{
    Database, Node, Running, directory, finish, program, runs, serve,
};

#[test]
fn using_the_admin_port_as_endpoint_is_explained() {
    let dir = directory();
    let mut command = serve(dir.path(), "data");
    command.args(["--admin-listen", "127.0.0.1:0"]);
    let node = Running::start(command);
    let admin = node.ready["admin"].as_str().expect("an admin port");
    for arguments in [&["status"][..], &["table", "list"]] {
        let message = Database::at(admin).run(arguments).refused(1);
        assert!(message.contains("admin port"), "{message}");
    }
}

#[test]
fn endpoints_come_from_the_flag_or_the_cluster_in_the_directory() {
    let node = Node::start();
    let endpoint = node.process.endpoint();
    let dir = directory();
    let list = |arguments: &[&str]| {
        let mut command = program(dir.path());
        command.args(["table", "list"]).args(arguments);
        finish(command, "")
    };
    // An endpoint without `http://`. Nobody listens on the first one of two.
    let bare = endpoint.trim_start_matches("http://");
    list(&["--endpoints", &format!("127.0.0.1:1,{bare}")]).ok();
    let record = json!({
        "format": 1, "engine": "fjall", "base_port": 1, "endpoints": [endpoint], "admin": ["x"], "pids": [null],
        "supervisor": null,
    });
    fs::create_dir(dir.path().join("stator-data")).expect("created");
    fs::write(dir.path().join("stator-data/cluster.json"), record.to_string()).expect("written");
    list(&[]).ok();
}

#[test]
fn a_node_refuses_invalid_settings_and_directories() {
    let dir = directory();
    let refused = |arguments: &[&str], code: i32| {
        let mut command = program(dir.path());
        command.args(["serve", "--listen", "127.0.0.1:0", "--data-dir", "data"]).args(arguments);
        finish(command, "").refused(code)
    };
    // Invalid settings are reported in one line with the setting, the value and what is allowed.
    for (arguments, parts) in [
        (&["--memory", "1KiB"][..], &["memory", "1KiB", "128MiB"][..]),
        (&["--memory", "much"], &["--memory", "much", "512MiB"]),
        (&["--engine", "rocks"], &["--engine", "rocks", "fjall"]),
        (&["--log-filter", "=="], &["log_filter", "=="]),
    ] {
        let message = refused(arguments, 2);
        assert!(parts.iter().all(|part| message.contains(part)), "{message}");
        assert_eq!(message.lines().count(), 1, "{message}");
    }
    assert!(!dir.path().join("data").exists(), "nothing was touched");

    let taken = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = taken.local_addr().expect("an address").to_string();
    let mut command = program(dir.path());
    command.args(["serve", "--data-dir", "data", "--admin-listen", "off", "--listen", &address]);
    let message = finish(command, "").refused(1);
    assert!(message.contains("listen") && message.contains(&address), "{message}");
    assert!(!dir.path().join("data").exists(), "nothing was touched");

    fs::create_dir(dir.path().join("data")).expect("created");
    fs::write(dir.path().join("data/letter.txt"), "mine").expect("written");
    let message = refused(&[], 1);
    assert!(
        message.contains("not created by Stator") && message.contains("letter.txt"),
        "{message}"
    );
    fs::remove_dir_all(dir.path().join("data")).expect("removed");

    let node = Running::start(serve(dir.path(), "data"));
    let message = refused(&[], 1);
    assert!(message.contains("in use by process"), "{message}");
    assert_eq!(node.terminate().0, Some(0));
    let message = refused(&["--engine", "sled"], 1);
    assert!(message.contains("--engine fjall") && message.contains("--engine sled"), "{message}");
}

#[test]
fn a_node_stops_gracefully_with_its_supervisor() {
    let mut node = Node::start();
    let pid = node.process.pid();
    assert!(runs(pid));
    drop(node.process.pipe.take());
    let (code, stderr) = node.process.wait();
    assert_eq!(code, Some(0), "{stderr}");
    assert!(!runs(pid));
}

#[test]
fn a_node_logs_json_on_request() {
    // The format is set by a flag, then by a variable.
    for by_flag in [true, false] {
        let dir = directory();
        let mut command = serve(dir.path(), "data");
        command.args(["--slow-request", "1ms"]);
        if by_flag {
            command.args(["--log-format", "json"]);
        } else {
            command.env("STATOR_LOG_FORMAT", "json");
        }
        let node = Running::start(command);
        let database = node.database();
        database.run(&["table", "create", "music", "--key", "artist:S", "--wait"]).ok();
        // The item is so large that one of the writes takes a millisecond on any machine.
        let item = json!({ "artist": "a", "notes": "x".repeat(390_000) }).to_string();
        for _ in 0..20 {
            database.run_with(&["item", "put", "music", "--item", "-"], &item).ok();
        }
        let (code, stderr) = node.terminate();
        assert_eq!(code, Some(0), "{stderr}");
        let line = |line| -> Value { serde_json::from_str(line).expect("a line of JSON") };
        let lines: Vec<Value> = stderr.lines().map(line).collect();
        assert!(
            lines.iter().all(|line| line["level"].is_string() && line["timestamp"].is_string())
        );
        let slow = lines.iter().find(|line| line["operation"] == "PutItem");
        let slow = slow.unwrap_or_else(|| panic!("{stderr}"));
        assert_eq!((&slow["message"], &slow["table"]), (&json!("slow request"), &json!("music")));
        assert!(slow["request_id"].is_string() && slow["took_ms"].is_number(), "{slow}");
        assert!(
            lines.iter().any(|line| line["message"] == "stopping: requested by SIGTERM"),
            "{stderr}"
        );
    }
}
