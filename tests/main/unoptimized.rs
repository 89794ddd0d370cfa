//! An unoptimized build warns once, with the remedy. An optimized one does not warn.

use stator_test_support::cluster::cluster;
use stator_test_support::process::{Running, directory, finish, program, serve};

/// Checks that `text` has one warning for each subject, or none if the build is optimized.
#[track_caller]
fn assert_warns_of(text: &str, subjects: &[&str]) {
    let subjects = if ["0", "1"].contains(&env!("BUILD_OPT_LEVEL")) { subjects } else { &[] };
    let warnings = Vec::from_iter(text.lines().filter(|line| line.contains("unoptimized")));
    assert_eq!(warnings.len(), subjects.len(), "{text}");
    for (line, subject) in warnings.iter().zip(subjects) {
        assert!(line.contains(subject) && line.contains("--release"), "{line}");
    }
}

#[test]
fn a_node_logs_it_under_its_released_target() {
    let dir = directory();
    let mut command = serve(dir.path(), "data");
    command.args(["--log-filter", "off,stator::cli::serve=warn"]);
    assert_warns_of(&Running::start(command).terminate().1, &["this node"]);
}

#[test]
fn a_cluster_warns_once_for_all_nodes_and_regions() {
    for flags in [&["--nodes=2"][..], &["--nodes=1", "--regions=eu,us"]] {
        let dir = directory();
        let mut command = cluster(dir.path(), flags);
        command.arg("--base-port=0");
        assert_warns_of(&Running::start(command).terminate().1, &["this program"]);
    }
}

#[test]
fn a_server_for_tests_warns_and_the_benchmark_names_each_side() {
    let dir = directory();
    let server = Running::start(crate::local::local(dir.path(), &[]));
    let both = ["this program", "the measured node"];
    for (target, subjects) in
        [("grpc", &both[..]), ("dynamodb", &both[..]), ("echo-http", &both[..1])]
    {
        let mut command = program(dir.path());
        command.args(["bench", "--target", target, "--endpoints", server.endpoint()]);
        command.args([
            "--workload=put",
            "--records=10",
            "--clients=1",
            "--seconds=1",
            "--warmup=0",
        ]);
        let ended = finish(command, "");
        assert_warns_of(&ended.err, subjects);
        assert_warns_of(&ended.ok(), &[]);
    }
    assert_warns_of(&server.terminate().1, &["this program"]);
}
