//! `--hold-format` and `stator admin release-format`. `released::upgrade` goes back to older programs.

use std::fs;
use std::path::Path;

use serde_json::json;
use stator_test_support::process::{Running, directory, eventually, serve};

use crate::retries::{Call, count};

fn start(dir: &Path, data: &str, flags: &[&str]) -> Running {
    let mut command = serve(dir, data);
    command.args(flags);
    Running::start(command)
}

#[test]
fn a_hold_keeps_the_format_until_it_is_released() {
    let dir = directory();
    let held = start(dir.path(), "held", &["--hold-format=8"]);
    let join = ["--join", held.endpoint().trim_start_matches("http://")];
    let free = start(dir.path(), "free", &join);
    let database = free.database();
    let status = || database.run_until_ok(&["status", "--output", "json"]).json();
    let directory_has = |format: &str| {
        let read =
            |data| fs::read_to_string(dir.path().join(data).join("node.toml")).expect("read");
        ["held", "free"].map(read).iter().all(|text| text.contains(format))
    };

    assert!(eventually(|| status()["upgrade_waits_for"] == json!([1])));
    assert!(eventually(|| status()["format_version"] == 8 && directory_has("format = 5")));
    database.run(&["table", "create", "music", "--key", "id:S", "--wait"]).ok();
    database.wait_until_healthy();
    let text = database.run(&["status"]).ok();
    assert!(
        text.contains("format 8 is held by node 1") && text.contains("release-format"),
        "{text}"
    );
    assert_eq!(status()["nodes"][0]["hold_format"], 8);
    // Format 8 cannot store the ids of calls.
    let add_and_retry = |key: &str| {
        let call = Call::add(key);
        [count(&call.attempt(free.endpoint(), 1)), count(&call.retry(free.endpoint()))]
    };
    assert_eq!(add_and_retry("held"), [1, 2]);

    // A node that is down may return with an older program.
    let mut gone = start(dir.path(), "gone", &join);
    gone.kill();
    let refused = database.run_when_available(&["admin", "release-format"]).refused(1);
    assert!(refused.contains("start or upgrade node 3"), "{refused}");
    assert_eq!(status()["format_version"], 8);
    database.run_until_ok(&["node", "remove", "3"]);

    let released = database.run_until_ok(&["admin", "release-format"]).out;
    assert_eq!(released, "the cluster writes format 9\n");
    assert!(directory_has("format = 6"));
    assert_eq!(add_and_retry("released"), [1, 1]);
    let text = database.run(&["status"]).ok();
    assert!(
        text.contains("--hold-format of node 1 is below") && !text.contains("held by"),
        "{text}"
    );
}

#[test]
fn a_hold_below_the_format_of_the_cluster_only_warns() {
    let dir = directory();
    let node = start(dir.path(), "data", &[]);
    node.database().run_until_ok(&["admin", "release-format"]);
    assert_eq!(node.terminate().0, Some(0));

    let node = start(dir.path(), "data", &["--hold-format=8"]);
    assert!(eventually(|| node.has_printed("hold_format is below the cluster's format")));
    node.database().run(&["table", "create", "music", "--key", "id:S", "--wait"]).ok();
    assert_eq!(node.database().run(&["status", "--output", "json"]).json()["format_version"], 9);
}
