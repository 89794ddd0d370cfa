//! Transactions, keys, backups and local servers that version 0.1.2 stored keep working.

use std::fs;
use std::time::UNIX_EPOCH;

use serde_json::{Value, json};
use stator_test_support::cluster::Cluster;
use stator_test_support::process::{eventually, program, serve};

use super::V0_1_2;
use super::data::{
    archives, assert_has_all_data, assert_has_tables, call, contains, dump, items, start,
    stored_items, stored_json, unpack,
};
use super::ports::RecordedPorts;

const BANK: [&str; 2] = ["savings", "current"];

/// Starts a cluster whose clocks show the time at which its tokens were used.
fn start_in_the_past(release: &str, archive: &str) -> Cluster {
    let dir = unpack(release, archive);
    let used = fs::metadata(dir.path().join("tokens.txt")).and_then(|it| it.modified());
    let ms = |time: std::time::Duration| time.as_millis().cast_signed();
    let used_ms = ms(used.expect("a time").duration_since(UNIX_EPOCH).expect("a time"));
    let offset_ms = used_ms + 120_000 - ms(UNIX_EPOCH.elapsed().expect("a time"));
    let faults = dir.path().join("faults.toml");
    fs::write(&faults, format!("wall_clock_offset_ms = {offset_ms}")).expect("written");
    let mut command = program(dir.path());
    command.args(["cluster", "--json", "--dir", "data"]).env("STATOR_FAULTS", faults);
    Cluster::run(command, dir)
}

fn check_transactions(release: &str, archive: &str) {
    let cluster = start_in_the_past(release, archive);
    let database = &cluster.database;
    for request in stored_items(&cluster, "tokens.txt") {
        database.run(&["transact", &request, "--timeout", "60"]).ok();
    }
    assert_has_tables(&cluster, "", &BANK);
    // No lock is left.
    let delete = |table, id: u8| json!({"Delete": {"TableName": table, "Key": {"id": {"N": id.to_string()}}}});
    let all: Value = (0..20).flat_map(|id| BANK.map(|table| delete(table, id))).collect();
    database.run(&["transact", &all.to_string(), "--timeout", "60"]).ok();
    cluster.end();
}

fn check_access(release: &str, archive: &str) {
    let cluster = start(release, archive, &["--secure"]);
    let database = &cluster.database;
    let path = |name: &str| cluster.dir.path().join(name).display().to_string();
    let run = |command: &str, identity: &[&str]| {
        database.run(&[&command.split(' ').collect::<Vec<_>>(), identity].concat())
    };
    let admin = ["--certs-dir", &path("data/certs")];
    let keys = run("key list --output json", &admin).json();
    assert!(contains(&keys, &stored_json(&cluster, "keys.json")), "{keys}");
    assert_eq!(items(&run("dump music", &admin).ok()), stored_items(&cluster, "music.jsonl"));
    let refusal = run("table list --timeout 2", &["--certs-dir", &path("revoked")]);
    assert!(refusal.code != Some(0) && refusal.err.contains("revoked"), "{refusal:?}");
    fs::copy(path("data/certs/ca.crt"), path("keys/ca.crt")).expect("copied");
    for line in stored_items(&cluster, "access.txt") {
        let [key, result, command] = line.split('|').collect::<Vec<_>>()[..] else {
            panic!("{line}")
        };
        let (key, authority) = (path(&format!("keys/{key}")), path("keys"));
        let ended = run(command, &["--key-file", &key, "--certs-dir", &authority]);
        let is_right =
            if result == "allowed" { ended.code == Some(0) } else { ended.err.contains(result) };
        assert!(is_right, "{line}: {ended:?}");
    }
    cluster.end();
}

fn assert_restores_backup(cluster: &Cluster, table: &str) {
    let (database, name) = (&cluster.database, format!("{table}-kept"));
    database.run(&["backup", "verify", &name]).ok();
    database.run(&["restore", "--backup", &name, "--as", &name]).ok();
    assert_eq!(dump(database, &name), stored_items(cluster, &format!("kept/{table}.jsonl")));
}

fn check_backups(release: &str, archive: &str) {
    let cluster = start(release, archive, &[]);
    assert_has_all_data(&cluster);
    assert_restores_backup(&cluster, "music");
    assert_restores_backup(&cluster, "blobs");
    // A new backup continues the released archive.
    let database = &cluster.database;
    database.run(&["backup", "create", "music", "--name", "today"]).ok();
    database.run(&["restore", "--backup", "today", "--as", "today"]).ok();
    assert_eq!(dump(database, "today"), stored_items(&cluster, "music.jsonl"));
    cluster.end();
}

#[test]
fn v0_1_2_store_restores_each_moment() {
    let moments = [("1798669917", 5), ("1798669924", 4), ("1798669929", 4)];
    for (second, count) in moments {
        let dir = unpack(V0_1_2, "backups");
        let store = dir.path().join("data/backups").display().to_string();
        let mut command = serve(dir.path(), "new");
        command.args(["--backup-store", &store]);
        let cluster = Cluster::run(command, dir);
        let time = jiff::Timestamp::from_second(second.parse().expect("a number")).expect("a time");
        let database = &cluster.database;
        let ended =
            database.run(&["restore", "--all", "--from", &store, "--to", &time.to_string()]);
        // The only backup of `blobs` is later than the first moment.
        assert!(
            if count == 5 { ended.err.contains("blobs") } else { ended.code == Some(0) },
            "{ended:?}"
        );
        let tables = ["music", "sessions", "savings", "current", "gone"];
        assert_has_tables(&cluster, &format!("moments/{second}/"), &tables[..count]);
    }
}

fn check_local(release: &str, archive: &str) {
    let dir = unpack(release, archive);
    let mut command = program(dir.path());
    command.args(["local", "--json", "-port", "7600", "-dbPath", "data", "-sharedDb"]);
    let server = Cluster::run(command, dir);
    let tables = ["music", "sessions", "blobs", "savings", "current"];
    assert_has_tables(&server, "", &tables);
    let describe = || call("DescribeTable", &json!({"TableName": "sessions"}));
    let released = stored_json(&server, "describe-sessions.json");
    assert!(eventually(|| contains(&describe(), &released)), "{}\n{released}", describe());
    assert_restores_backup(&server, "music");
    server.end();
}

#[test]
fn v0_1_2_embedded_benchmark() {
    let dir = unpack(V0_1_2, "embedded-bench");
    fs::rename(dir.path().join("data"), dir.path().join("stator-local")).expect("renamed");
    let mut command = program(dir.path());
    command.args(["local", "--json", "--port", "0", "--dir", "."]);
    let server = Cluster::run(command, dir);
    assert_has_tables(&server, "", &["bench"]);
    server.end();
}

#[test]
fn v0_1_2_killed_in_a_gap_of_the_journal() {
    let mut dir = unpack(V0_1_2, "journal-gap-killed");
    // The second start finds a journal with batches from before and after the gap.
    for _ in 0..2 {
        let mut node = Cluster::run(serve(dir.path(), "data"), dir);
        assert_has_tables(&node, "", &["rounds"]);
        node.supervisor.kill();
        dir = node.dir;
    }
}

archives! {
    v0_1_2_with_transactions: check_transactions(V0_1_2, "transactions");
    v0_1_2_killed_with_locks: check_transactions(V0_1_2, "transactions-killed");
    v0_1_2_with_keys_and_a_revocation: check_access(V0_1_2, "secure");
    v0_1_2_with_backups: check_backups(V0_1_2, "backups");
    v0_1_2_local: check_local(V0_1_2, "local");
    v0_1_2_local_killed: check_local(V0_1_2, "local-killed");
}
