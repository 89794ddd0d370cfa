//! Measures a put and a get on a cluster of three processes on loopback. A put waits until two of
//! them have synced it. `embedded` measures the same in one process.

use criterion::Criterion;
use stator::{Client, GrpcTransport};
use tokio::runtime::Runtime;

#[allow(dead_code)]
#[path = "embedded.rs"]
mod embedded;

use stator_test_support::process::{Running, directory, program, texts};

fn main() {
    let mut criterion = Criterion::default().configure_from_args();
    let dir = directory();
    let mut command = program(dir.path());
    command.args(["cluster", "--json", "--base-port", "0", "--dir", "data"]);
    let cluster = Running::start(command);
    let runtime = Runtime::new().expect("a runtime");
    let transport = GrpcTransport::builder().endpoints(texts(&cluster.ready["endpoints"]));
    let transport = runtime.block_on(async { transport.build() }).expect("endpoints");
    embedded::measure(&mut criterion, &runtime, "cluster", &Client::new(transport));
    let (code, stderr) = cluster.terminate();
    assert_eq!(code, Some(0), "{stderr}");
    criterion.final_summary();
}
