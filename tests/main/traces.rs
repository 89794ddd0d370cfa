//! Traces, as a collector receives them over OTLP.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpListener;
use std::sync::mpsc::{Receiver, channel};

use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::trace::v1::Span;
use prost::Message as _;
use serde_json::json;
use stator_test_support::process::{PATIENCE, Running, directory, eventually, serve};

use crate::console::Port;
use crate::logs::three_nodes;

/// Starts a collector. Returns its URL, and each span with the description of its node.
fn collector() -> (String, Receiver<(String, Span)>) {
    let (listener, (sender, spans)) =
        (TcpListener::bind("127.0.0.1:0").expect("a port"), channel());
    let url = format!("http://{}", listener.local_addr().expect("an address"));
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let mut reader = BufReader::new(&stream);
            let head: Vec<_> = reader
                .by_ref()
                .lines()
                .map_while(Result::ok)
                .take_while(|it| !it.is_empty())
                .collect();
            let length =
                head.iter().find_map(|it| it.strip_prefix("content-length: ")?.parse().ok());
            let mut body = vec![0; length.unwrap_or(0)];
            if reader.read_exact(&mut body).is_err()
                || !head.concat().starts_with("POST /v1/traces ")
            {
                continue;
            }
            for node in ExportTraceServiceRequest::decode(&body[..]).expect("OTLP").resource_spans {
                let mut attributes = node.resource.expect("a node").attributes.into_iter();
                let id = format!("{:?}", attributes.find(|it| it.key == "service.instance.id"));
                for span in node.scope_spans.into_iter().flat_map(|scope| scope.spans) {
                    let _ = sender.send((id.clone(), span));
                }
            }
            let _ = stream
                .write_all(b"HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: 0\r\n\r\n");
        }
    });
    (url, spans)
}

#[test]
fn a_forwarded_put_continues_the_callers_trace_on_two_nodes() {
    let (dir, (url, received)) = (directory(), collector());
    let (nodes, _) = three_nodes(dir.path(), |_, command| {
        command.args(["--otlp-endpoint", &url]).env("OTEL_BSP_SCHEDULE_DELAY", "50");
        command.env("OTEL_TRACES_SAMPLER", "parentbased_always_off").env("NO_PROXY", "127.0.0.1");
    });
    // Two of the three nodes forward the put.
    for (number, node) in (1..).zip(&nodes) {
        // A put that changes nothing has no stages of a write.
        let item = json!({"id": {"S": "private"}, "n": {"N": format!("{number}")}});
        let put = json!({"TableName": "songs", "Item": item});
        let header = format!("traceparent: 00-{number:032x}-00000000000000ff-01\r\n");
        assert_eq!(Port::of(node, "endpoint").call("PutItem", &header, &put), json!({}));
    }
    let mut spans = Vec::new();
    let path = |spans: &[(String, Span)], to: &str| {
        spans.iter().filter(|(_, span)| span.name == to).find_map(|last| {
            let parent = |child: &&(String, Span)| {
                spans.iter().find(|it| it.1.span_id == child.1.parent_span_id)
            };
            let path: Vec<_> = std::iter::successors(Some(last), parent).cloned().collect();
            let names: Vec<_> = path.iter().map(|(_, span)| &*span.name).collect();
            (names == [to, "PutItem", "forward", "PutItem"]).then_some(path)
        })
    };
    let stages = ["admission", "queue", "log sync", "quorum", "apply"];
    while stages.iter().any(|stage| path(&spans, stage).is_none()) {
        spans.push(received.recv_timeout(PATIENCE).unwrap_or_else(|_| panic!("{spans:#?}")));
    }
    let [(leader, quorum), (_, served), _, (called, root)] =
        &path(&spans, "quorum").expect("found")[..]
    else {
        unreachable!("a path has four spans")
    };
    assert_ne!(leader, called);
    assert_eq!(root.parent_span_id, 0xff_u64.to_be_bytes());
    let times =
        [served.start_time_unix_nano, quorum.start_time_unix_nano, quorum.end_time_unix_nano];
    assert!(times[0] < times[1] && times[1] < times[2] && times[2] < served.end_time_unix_nano);
    assert!(spans.iter().all(|(_, span)| span.trace_id[..15] == [0; 15]), "only sampled requests");
    assert!(!format!("{spans:?}").contains("private"));
}

#[test]
fn a_missing_collector_is_reported_and_delays_no_request() {
    let (dir, unused) = (directory(), TcpListener::bind("127.0.0.1:0").expect("a port"));
    let mut command = serve(dir.path(), "data");
    command.arg(format!("--otlp-endpoint=http://{}", unused.local_addr().expect("an address")));
    command
        .env("OTEL_BSP_SCHEDULE_DELAY", "50")
        .env("OTEL_EXPORTER_OTLP_TIMEOUT", "100")
        .env("NO_PROXY", "127.0.0.1");
    let node = Running::start(command);
    let database = node.database();
    assert!(eventually(|| database
        .run(&["status"])
        .ok()
        .contains("WARNING: node 1 cannot send traces")));
    assert!(
        !Port::of(&node, "admin").get("/metrics").body.contains("spans_total{result=\"lost\"} 0\n")
    );
}
