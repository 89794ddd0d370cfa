//! Answers that clients do not read use a bounded share of the node's memory.

use std::time::Duration;

use h2::RecvStream;
use prost::Message;
use stator_model::api::Scan;
use stator_model::{Answer, ErrorKind, Request};
use stator_proto::v1;
use stator_server::Node;
use stator_server::config::NodeConfig;
use stator_test_support::wait::Wait;
use tokio::time::{sleep, timeout};
use tonic::codegen::http::Response;

use crate::in_process::{TEST_TIMEOUT, put};
use crate::server::hostile::calls::one_node;
use crate::server::support::baseline::{Baseline, metric};
use crate::server::support::raw_client::{RawClient, grpc_frame, status};

const SCAN: &str = "/stator.v1.Stator/Scan";
const SCAN_PAGES: &str = "/stator.v1.Stator/ScanPages";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unread_answers_use_bounded_memory() {
    let cluster = one_node(|_| {}).await;
    let node = cluster.node(0);
    leave_unread(&node, RawClient::to(&node).await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn partly_read_answers_use_bounded_memory() {
    let cluster = one_node(|_| {}).await;
    let node = cluster.node(0);
    leave_unread(&node, RawClient::with_window(&node, 1).await).await;
}

fn is_refused(answer: &Response<RecvStream>) -> bool {
    answer.headers().get("grpc-status").is_some_and(|status| status == "8")
}

async fn leave_unread(node: &Node, raw_client: RawClient) {
    for n in 0..3 {
        put(node, "music", &format!("large-{n}"), &"x".repeat(390_000)).await;
    }
    let baseline = Baseline::of(node);
    let waiting = || metric(node, "stator_waiting_answers_bytes");
    let scan = Scan { table_name: "music".into(), ..Scan::default() };
    let scan = grpc_frame(&v1::ScanRequest::from(scan).encode_to_vec());
    // Keep the answers open without reading them.
    let begin = async |raw_client: &RawClient, path: &str| {
        let (answer, mut stream) = raw_client.open(path).await.expect("open");
        let _ = stream.send_data(scan.clone(), true);
        timeout(TEST_TIMEOUT, answer).await.expect("an answer in time").expect("an answer")
    };
    let mut held = futures::future::join_all((0..400).map(|_| begin(&raw_client, SCAN))).await;
    for _ in 0..50 {
        held.push(begin(&raw_client, SCAN).await);
    }
    assert!(held.iter().any(is_refused), "no request was refused");
    for _ in 0..50 {
        held.push(begin(&raw_client, SCAN_PAGES).await);
    }
    let share = 17 << 20;
    assert!(waiting() > share / 2 && waiting() <= share, "{}", waiting());
    // Other clients are still served, and their answers release their memory once they are read.
    let other = RawClient::to(node).await;
    for _ in 0..40 {
        assert_eq!(other.call(SCAN, scan.clone()).await.as_deref(), Some("0"));
    }
    assert!(waiting() <= share);
    drop(held);
    raw_client.disconnect().await;
    other.disconnect().await;
    let wait = Wait::at_most(TEST_TIMEOUT);
    while waiting() > 0 {
        wait.again(format!("{} bytes were not released", waiting())).await;
    }
    baseline.assert_restored(node).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn partly_built_pages_use_bounded_memory() {
    let set_up = |config: &mut NodeConfig| {
        config.table_partitions = 4;
        config.query_threads = 1;
    };
    let cluster = one_node(set_up).await;
    let node = cluster.node(0);
    // Less than one page of data, spread over four partitions, so that each scan reads all four.
    for n in 0..15 {
        put(&node, "music", &format!("large-{n}"), &"x".repeat(60_000)).await;
    }
    let scan = Request::from(Scan { table_name: "music".into(), ..Scan::default() });
    let pages = (0..100).map(|_| node.call(&scan, "scan".into(), None));
    let pages = futures::future::join_all(pages).await;
    let refused: Vec<_> = pages.iter().filter_map(|page| page.as_ref().err()).collect();
    assert!(refused.iter().all(|error| error.kind() == ErrorKind::Throttling), "{refused:?}");
    assert!(refused.len() < 90, "{} refused", refused.len());
    // A page ends early if there is no memory to continue it in the next partition.
    let read = pages.iter().filter_map(|page| match page.as_ref().ok()? {
        Answer::Scan(page) => Some(page),
        other => panic!("{other:?}"),
    });
    let (complete, short): (Vec<_>, Vec<_>) =
        read.partition(|page| page.last_evaluated_key.is_none());
    assert!(complete.iter().all(|page| page.items.len() == 16));
    assert!(!short.is_empty() && short.iter().all(|page| (1..16).contains(&page.items.len())));
}

/// Starts `count` `ScanPages` streams without reading them. Returns those that were accepted.
async fn begin_streams(
    raw_client: &RawClient,
    count: usize,
    scan: &Scan,
) -> Vec<Response<RecvStream>> {
    let scan = grpc_frame(&v1::ScanRequest::from(scan.clone()).encode_to_vec());
    let mut begun = Vec::new();
    for _ in 0..count {
        let (answer, mut stream) = raw_client.open(SCAN_PAGES).await.expect("open");
        let _ = stream.send_data(scan.clone(), true);
        let answer = timeout(TEST_TIMEOUT, answer).await.expect("an answer in time");
        begun.push(answer.expect("an answer"));
    }
    begun.retain(|answer| !is_refused(answer));
    begun
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_connection_cannot_take_all_streams() {
    let cluster = one_node(|_| {}).await;
    let node = cluster.node(0);
    let baseline = Baseline::of(&node);
    let scan = Scan { table_name: "music".into(), ..Scan::default() };
    // The pages are small, and no more than a byte of each is read.
    let raw_client = RawClient::with_window(&node, 1).await;
    let held = begin_streams(&raw_client, 300, &scan).await;
    assert_eq!(held.len(), 64);
    let other = RawClient::to(&node).await;
    let request = grpc_frame(&v1::ScanRequest::from(scan.clone()).encode_to_vec());
    assert_eq!(other.call(SCAN_PAGES, request).await.as_deref(), Some("0"));
    // A client that ends some of its streams may start new ones.
    drop(held);
    let wait = Wait::at_most(TEST_TIMEOUT);
    while begin_streams(&raw_client, 1, &scan).await.is_empty() {
        wait.again("the streams were not released").await;
    }
    raw_client.disconnect().await;
    other.disconnect().await;
    baseline.assert_restored(&node).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unread_streams_do_not_block_other_readers() {
    let cluster = one_node(|config| {
        config.query_threads = 1;
        config.request_timeout = LONG_TIMEOUT;
    })
    .await;
    let node = cluster.node(0);
    for n in 0..20 {
        put(&node, "music", &format!("small-{n}"), "x").await;
    }
    // Each stream has one page in flight and prefetches the next.
    let raw_client = RawClient::with_window(&node, 1).await;
    let scan = Scan { table_name: "music".into(), limit: Some(1), ..Scan::default() };
    let held = begin_streams(&raw_client, 8, &scan).await;
    assert_eq!(held.len(), 8);
    let other = RawClient::to(&node).await;
    let request = grpc_frame(&v1::ScanRequest::from(scan).encode_to_vec());
    for path in [SCAN, SCAN_PAGES] {
        let answer = timeout(TEST_TIMEOUT, other.call(path, request.clone())).await;
        assert_eq!(answer.expect("in time").as_deref(), Some("0"), "{path}");
    }
    raw_client.disconnect().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_request_of_an_open_stream_counts_against_the_budget() {
    let cluster = one_node(|_| {}).await;
    let node = cluster.node(0);
    let scan = Scan {
        table_name: "music".into(),
        filter_expression: Some("id = :large".into()),
        expression_attribute_values: [(":large".into(), "x".repeat(1 << 20).into())].into(),
        ..Scan::default()
    };
    let raw_client = RawClient::with_window(&node, 1).await;
    let held = begin_streams(&raw_client, 30, &scan).await;
    assert_eq!(held.len(), 8, "half of a connection's budget of 17 MB");
    raw_client.disconnect().await;
}

/// Leaves answers unread until the node refuses another page.
async fn exhaust_answer_budget(node: &Node, raw_client: &RawClient) -> Vec<Response<RecvStream>> {
    for n in 0..3 {
        put(node, "music", &format!("large-{n}"), &"x".repeat(390_000)).await;
    }
    let scan = Scan { table_name: "music".into(), ..Scan::default() };
    let scan = grpc_frame(&v1::ScanRequest::from(scan).encode_to_vec());
    let mut held = Vec::new();
    loop {
        let (answer, mut stream) = raw_client.open(SCAN).await.expect("open");
        let _ = stream.send_data(scan.clone(), true);
        let answer = timeout(TEST_TIMEOUT, answer).await.expect("an answer in time");
        let answer = answer.expect("an answer");
        if is_refused(&answer) {
            return held;
        }
        held.push(answer);
    }
}

/// A timeout that no test reaches.
const LONG_TIMEOUT: Duration = Duration::from_secs(600);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_waits_for_memory_for_its_pages() {
    let cluster = one_node(|config| config.request_timeout = LONG_TIMEOUT).await;
    let node = cluster.node(0);
    // The window is smaller than one chunk of an answer.
    let raw_client = RawClient::with_window(&node, 4096).await;
    let mut held = exhaust_answer_budget(&node, &raw_client).await;
    let scan = Scan { table_name: "music".into(), limit: Some(1), ..Scan::default() };
    let mut streams = begin_streams(&raw_client, 3, &scan).await;
    assert_eq!(streams.len(), 3, "the streams start despite the full budget");
    // Give the streams time to block on the memory budget. The assertions do not depend on this
    // delay.
    sleep(Duration::from_millis(100)).await;
    held.truncate(held.len() / 2);
    for stream in streams.drain(..) {
        let status = timeout(TEST_TIMEOUT, status(stream)).await.expect("the stream ends in time");
        assert_eq!(status.as_deref(), Some("0"));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_does_not_wait_for_a_client_that_reads_nothing() {
    let cluster = one_node(|config| config.request_timeout = LONG_TIMEOUT).await;
    let node = cluster.node(0);
    let raw_client = RawClient::with_window(&node, 4096).await;
    let held = exhaust_answer_budget(&node, &raw_client).await;
    let scan = Scan { table_name: "music".into(), ..Scan::default() };
    let mut streams = begin_streams(&raw_client, 1, &scan).await;
    let stream = streams.pop().expect("begun");
    let status = timeout(TEST_TIMEOUT, status(stream)).await.expect("it fails before its deadline");
    assert_eq!(status.as_deref(), Some("8"));
    drop(held);
}
