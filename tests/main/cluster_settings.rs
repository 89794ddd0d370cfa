//! The settings that `stator cluster` refuses, and those that it gives its nodes.

use std::fs;
use std::net::TcpListener;

use serde_json::json;
use stator_test_support::cluster::{Cluster, cluster};
use stator_test_support::process::{directory, finish};

#[test]
fn a_cluster_refuses_invalid_settings() {
    let dir = directory();
    let refused =
        |arguments: &[&str], code: i32| finish(cluster(dir.path(), arguments), "").refused(code);
    for (arguments, parts) in [
        (["--engine", "memory"], ["--engine", "expected fjall or sled"]),
        (["--engine", "rocks"], ["--engine", "expected fjall or sled"]),
        (["--memory", "1MiB"], ["memory = 1MiB", "128MiB"]),
        (["--nodes", "0"], ["--nodes", "0"]),
        (["--zones", "a,b,a"], ["--zones a,b,a", "each name once"]),
        (["--zones", "a,b c"], ["--zones", "expected names"]),
        (["--zones=a,b,c", "--nodes=2"], ["--zones a,b,c", "each zone needs a node"]),
        (["--zones=a,b,c", "--delay=1s"], ["--delay", "0ms to 500ms"]),
        (["--base-port=0", "--delay=80ms"], ["--delay 80ms", "--zones"]),
        (["--base-port", "65530"], ["--base-port 65530", "65535"]),
    ] {
        let output = refused(&arguments, 2);
        assert!(parts.iter().all(|part| output.contains(part)), "{output}");
    }
    let mut misspelt = cluster(dir.path(), &[]);
    misspelt.env("STATOR_LOG_BUGDET", "1GiB");
    let output = finish(misspelt, "").refused(2);
    assert!(
        output.contains("STATOR_LOG_BUGDET") && output.contains("STATOR_LOG_BUDGET"),
        "{output}"
    );
    assert!(!dir.path().join("stator-data").exists(), "nothing was touched");

    fs::create_dir(dir.path().join("mine")).expect("created");
    fs::write(dir.path().join("mine/letter.txt"), "mine").expect("written");
    let output = refused(&["--dir", "mine"], 1);
    assert!(output.contains("--dir mine") && output.contains("letter.txt"), "{output}");
    assert_eq!(fs::read_dir(dir.path().join("mine")).expect("read").count(), 1);
    fs::create_dir(dir.path().join("alone")).expect("created");
    fs::write(dir.path().join("alone/node.toml"), "").expect("written");
    let output = refused(&["--dir", "alone"], 1);
    assert!(output.contains("stator serve"), "{output}");

    // The second node's port is in use: all nodes stop, and the error names this node. The port is
    // below the range of outgoing connections, which could use its neighbours.
    let ports = (0..100).map(|n| 10_000 + (std::process::id() + 97 * n) % 20_000);
    let taken = ports.filter_map(|port| u16::try_from(port).ok()).find_map(|port| {
        let _neighbours: Vec<_> = [port - 10, port - 9]
            .map(|port| TcpListener::bind(("127.0.0.1", port)))
            .into_iter()
            .collect::<Result<_, _>>()
            .ok()?;
        TcpListener::bind(("127.0.0.1", port)).ok()
    });
    let taken = taken.expect("a port");
    let port = taken.local_addr().expect("an address").port();
    let base = (port - 10).to_string();
    let output = refused(&["--dir", "new", "--base-port", &base], 1);
    assert!(output.contains("node 2") && output.contains(&format!("127.0.0.1:{port}")), "{output}");
    assert!(output.contains("--base-port") && !dir.path().join("new").exists(), "{output}");

    // If no node has data yet, the options can override the ports, nodes and engine in
    // `cluster.json`.
    let url = |port: u16| format!("http://127.0.0.1:{port}");
    let record = json!({
        "format": 1, "engine": "sled", "base_port": port, "endpoints": [url(port)], "admin": [url(port + 1)],
        "pids": [null], "supervisor": null,
    });
    fs::create_dir(dir.path().join("new")).expect("created");
    fs::write(dir.path().join("new/cluster.json"), record.to_string()).expect("written");
    let new = Cluster::start_in(dir, &["--dir", "new", "--nodes", "2"]);
    assert_eq!(new.pids().len(), 2);
}

#[cfg(target_os = "linux")]
#[test]
fn nodes_get_the_batch_policy_unless_the_user_has_chosen_a_priority() {
    const SCHED_BATCH: &str = "3";
    // These are the fields 19 and 41.
    let nice_and_policy = |process: &str| {
        let stat = fs::read_to_string(format!("/proc/{process}/stat")).expect("it runs");
        let fields: Vec<_> = stat.rsplit_once(')').expect("a name").1.split_whitespace().collect();
        [fields[16], fields[38]].map(str::to_owned)
    };
    let own = nice_and_policy("thread-self");
    let expected = if own == ["0", "0"] { ["0", SCHED_BATCH].map(str::to_owned) } else { own };
    let cluster = Cluster::start(&["--nodes", "1"]);
    assert_eq!(nice_and_policy(&cluster.pids()[0].to_string()), expected);
}

#[cfg(target_os = "linux")]
#[test]
fn a_server_takes_a_quarter_of_the_memory_and_the_nodes_of_a_cluster_divide_it() {
    use stator_server::config::ByteSize;
    use stator_test_support::process::{Running, program};

    let mib_after = |text: &str, prefix: &str| {
        let rest = text.split_once(prefix).unwrap_or_else(|| panic!("{prefix} in {text}")).1;
        let size = rest.split(['\0', ' ', '\n']).next().expect("a word");
        size.parse::<ByteSize>().expect("a size").bytes() >> 20
    };
    let of_each = |nodes: &str| {
        let dir = directory();
        let mut command = cluster(dir.path(), &["--base-port", "0", "--nodes", nodes]);
        command.env_remove("STATOR_MEMORY");
        let cluster = Cluster::run(command, dir);
        let arguments = fs::read_to_string(format!("/proc/{}/cmdline", cluster.pids()[0]));
        mib_after(&arguments.expect("it runs"), "--memory=")
    };
    let quarter = of_each("1");
    assert_eq!(of_each("2"), (quarter / 2).max(512));

    let dir = directory();
    let mut command = program(dir.path());
    command.args(["serve", "--json", "--listen", "127.0.0.1:0", "--admin-listen", "off"]);
    command.args(["--data-dir", "data"]).env_remove("STATOR_MEMORY");
    let (_, log) = Running::start(command).terminate();
    let logged = mib_after(&log, " memory=");
    // The limit of a container comes first.
    assert!(logged == quarter || log.contains("has a memory limit"), "{quarter} MiB: {log}");
}
