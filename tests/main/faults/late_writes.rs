//! Writes that have waited for a paused node do not replace newer data.

use std::io::{BufReader, Write as _};
use std::net::{Shutdown, TcpStream};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::{Duration, Instant};

use rustix::process::Signal;
use serde_json::{Value, json};
use stator_test_support::cluster::Cluster;
use stator_test_support::http::{call, read_answer};
use stator_test_support::process::{Database, PATIENCE, eventually, signal};

/// A node detects every pause of four seconds.
const PAUSE: Duration = Duration::from_millis(4500);

fn put(version: &str) -> String {
    let item = json!({"artist": {"S": "a"}, "version": {"S": version}});
    json!({"TableName": "music", "Item": item}).to_string()
}

/// Sends a request on a new connection, and does not wait for its answer.
fn send(endpoint: &str, operation: &str, headers: &str, body: &str) -> TcpStream {
    let mut stream = TcpStream::connect(endpoint.trim_start_matches("http://")).expect("connected");
    stream.set_read_timeout(Some(PATIENCE)).expect("set");
    let length = body.len();
    let text = format!(
        "POST / HTTP/1.1\r\nhost: node\r\ncontent-type: application/x-amz-json-1.0\r\n{headers}\
         x-amz-target: DynamoDB_20120810.{operation}\r\ncontent-length: {length}\r\n\r\n{body}"
    );
    stream.write_all(text.as_bytes()).expect("sent");
    stream
}

/// Sends a put and a deletion in each way. Returns the connections, with the causes to expect.
fn send_old_writes(endpoint: &str) -> Vec<(TcpStream, &'static str)> {
    let (old, mut waiting) = (put("old"), Vec::new());
    for (operation, body) in [("PutItem", &*old), ("DeleteTable", r#"{"TableName":"music"}"#)] {
        // With the header, hyper serves the request.
        for headers in ["", "connection: close\r\n"] {
            let [closed, half_closed, open] =
                [(); 3].map(|()| send(endpoint, operation, headers, body));
            drop(closed);
            half_closed.shutdown(Shutdown::Write).expect("closed for writing");
            waiting.extend([(half_closed, "connection was closed"), (open, "node was paused")]);
        }
    }
    waiting
}

#[test]
fn a_paused_node_refuses_the_writes_that_have_waited() {
    let cluster = Cluster::start(&[]);
    cluster.create_table();
    let (endpoints, pid) = (cluster.supervisor.endpoints(), cluster.pids()[2]);
    let (other, paused) = (endpoints[0].as_str(), endpoints[2].as_str());
    let database = Database::at(other);
    signal(pid, Signal::STOP);
    let stopped = Instant::now();
    let waiting = catch_unwind(AssertUnwindSafe(|| {
        // The signal takes effect a little later.
        assert!(eventually(|| {
            let status = database.run(&["status", "--output", "json"]);
            let status: Value = serde_json::from_str(&status.out).unwrap_or_default();
            status["nodes"][2]["silent_ms"].as_u64() > Some(3000)
        }));
        let waiting = send_old_writes(paused);
        assert!(eventually(|| call(other, "PutItem", &[], &put("new")).status == 200));
        std::thread::sleep(PAUSE.saturating_sub(stopped.elapsed()));
        waiting
    }));
    signal(pid, Signal::CONT);
    for (stream, cause) in waiting.expect("the other nodes have served") {
        let answer = read_answer(&mut BufReader::new(stream));
        assert!(answer.status == 503 && answer.body.contains(cause), "{cause}: {answer:?}");
    }
    let get = r#"{"TableName":"music","Key":{"artist":{"S":"a"}},"ConsistentRead":true}"#;
    assert!(eventually(|| call(paused, "GetItem", &[], get).body.contains(r#""new""#)));
    assert!(eventually(|| call(paused, "PutItem", &[], &put("newest")).status == 200));
}
