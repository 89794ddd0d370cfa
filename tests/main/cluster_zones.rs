//! `stator cluster --zones --delay` with real processes.

use std::time::{Duration, Instant};

use rustix::process::Signal;
use serde_json::json;
use stator_test_support::cluster::{Cluster, cluster};
use stator_test_support::process::{CommandResult, eventually, finish, program, signal, texts};

const ROUND_TRIP: Duration = Duration::from_millis(80);

/// Runs a command beside the cluster's directory, where it finds the nodes and the certificates.
fn run(cluster: &Cluster, line: &str) -> CommandResult {
    let mut command = program(cluster.dir.path());
    command.args(line.split(' '));
    finish(command, "")
}

/// Also checks that the put has waited for another zone. A slow machine cannot fail that. The key
/// must be new, because a leader answers a put without an effect by itself.
fn put(cluster: &Cluster, key: u32) {
    let (line, begun) = (format!(r#"item put music --item {{"id":{key}}}"#), Instant::now());
    let mut last = None;
    assert!(eventually(|| last.insert(run(cluster, &line)).code == Some(0)), "{last:?}");
    assert!(begun.elapsed() >= ROUND_TRIP);
}

#[test]
fn distant_zones_outlast_a_restart_and_the_loss_of_one() {
    let first = Cluster::start(&["--zones=a,b,c", "--nodes=4", "--delay=80ms", "--secure"]);
    assert!(eventually(|| run(&first, "status -o json").json()["strict_zones"] == json!(true)));
    run(&first, "table create music --key id:N --partitions 1 --leader-zone a --wait").ok();
    (0..3).for_each(|key| put(&first, key));
    let output = first.change(&["add-node", "--zone=d"]).refused(1);
    assert!(output.contains(r#"invalid --zone "d""#), "{output}");
    let Cluster { supervisor, dir, .. } = first;
    assert_eq!(supervisor.terminate().0, Some(0));
    let output = finish(cluster(dir.path(), &["--zones=x,y"]), "").refused(2);
    assert!(output.contains("was created with a,b,c"), "{output}");

    let second = Cluster::start_in(dir, &["--no-restart"]);
    assert_eq!(texts(&second.supervisor.ready["zones"]), ["a", "b", "c", "a"]);
    (3..6).for_each(|key| put(&second, key));
    for node in [0, 3] {
        signal(second.pids()[node], Signal::KILL);
    }
    put(&second, 6);
    assert_eq!(run(&second, "scan music --count --consistent").json()["count"], json!(7));
}

#[test]
fn the_status_explains_slow_requests_with_the_distance() {
    let cluster = Cluster::start(&["--zones=a,b,c", "--delay=250ms"]);
    run(&cluster, "table create music --key id:N --partitions 1 --wait").ok();
    let (mut status, mut keys) = (String::new(), 0..);
    let is_explained = eventually(|| {
        keys.by_ref().take(5).for_each(|key| put(&cluster, key));
        status = run(&cluster, "status").out;
        status.contains("a round trip from node")
    });
    assert!(is_explained && !status.contains("hot keys"), "{status}");
}
