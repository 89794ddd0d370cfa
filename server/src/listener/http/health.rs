//! `GET /` and `HEAD /`, which load balancers and scripts poll. They need no access key.
//!
//! Unlike `/readyz`, the answer does not depend on single partitions. One without a leader affects
//! all of its nodes, and a load balancer would then stop the requests for all other tables too.

use tonic::codegen::http::StatusCode;

use super::TEXT;
use super::call::{Answer, JSON};
use crate::listener::HttpOptions;
use crate::state::NodeState;

/// DynamoDB Local's answer to a request without a signature.
const UNSIGNED: &str = concat!(
    r#"{"__type":"com.amazonaws.dynamodb.v20120810#MissingAuthenticationToken","#,
    r#""Message":"Request must contain either a valid (registered) AWS access key ID or X.509 certificate."}"#
);

/// Answers a health check. `host` is the address that the client used.
pub(super) fn answer(state: &NodeState, options: HttpOptions, host: &str) -> Answer {
    match why_unavailable(state) {
        Some(why) => Answer {
            status: StatusCode::SERVICE_UNAVAILABLE,
            ..Answer::ok(TEXT, format!("unavailable: {why}\n"))
        },
        None if options.answers_as_dynamodb_local => {
            Answer { status: StatusCode::BAD_REQUEST, ..Answer::ok(JSON, UNSIGNED) }
        }
        // DynamoDB's answer also ends with a space.
        None => Answer::ok(TEXT, format!("healthy: {host} ")),
    }
}

/// Why the node cannot serve. The text has no details, because the caller may have no key.
fn why_unavailable(state: &NodeState) -> Option<&'static str> {
    if state.has_failed() {
        Some("the node has failed")
    } else if state.is_stopping() {
        Some("the node is stopping")
    } else {
        (!state.has_joined()).then_some("the node has not joined its cluster yet")
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use stator_machine::net::TcpListener;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpStream;

    use super::*;
    use crate::config::NodeConfig;
    use crate::node::Node;

    #[tokio::test]
    async fn the_status_depends_on_the_options_and_the_state_of_the_node() {
        let node = Node::embedded(NodeConfig::default(), true).await.expect("a node in memory");
        node.wait_ready(Duration::from_secs(60)).await.expect("ready");
        let listener = TcpListener::bind(([127, 0, 0, 1], 0).into()).await.expect("a free port");
        let address = listener.local_addr().expect("an address");
        let options = HttpOptions { answers_as_dynamodb_local: true };
        let served = tokio::spawn(crate::listener::serve(
            node.inner.clone(),
            node.entry.clone(),
            listener,
            None,
            options,
        ));
        let ask = async |request: &str| {
            let mut stream = TcpStream::connect(address).await.expect("connected");
            let request = format!("{request} HTTP/1.1\r\nhost: node\r\nconnection: close\r\n\r\n");
            stream.write_all(request.as_bytes()).await.expect("written");
            let mut answer = String::new();
            stream.read_to_string(&mut answer).await.expect("read");
            let (head, body) = answer.split_once("\r\n\r\n").expect("a head");
            (head.split(' ').nth(1).expect("a status").to_owned(), body.to_owned())
        };
        for (request, body) in [("GET /", UNSIGNED), ("GET /shell/", UNSIGNED), ("HEAD /", "")] {
            assert_eq!(ask(request).await, ("400".to_owned(), body.to_owned()), "{request}");
        }
        let state = node.inner.state.clone();
        let usual = || answer(&state, HttpOptions::default(), "node");
        assert_eq!(usual().status, 200);

        node.shutdown().await;
        served.await.expect("no panic");
        assert_eq!(usual().body, "unavailable: the node is stopping\n");
        state.fail("a test");
        assert_eq!(usual().body, "unavailable: the node has failed\n");
        assert_eq!(answer(&state, options, "node").status, 503);
    }
}
