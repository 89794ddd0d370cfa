use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::Connection;
use crate::rng::Rng;

const PLAIN: &str = "HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nhello";
const CHUNKED: &str =
    "HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n2\r\nhe\r\n3\r\nllo\r\n0\r\na: b\r\n\r\n";

/// Receives an answer in two parts, after which the server closes the connection.
async fn receive(first: &[u8], second: &[u8]) -> Option<(u16, Vec<u8>)> {
    let socket = tokio::io::join(first.chain(second), tokio::io::sink());
    let (status, body) = Connection::new(socket).exchange(b"request").await.ok()?;
    Some((status, body.to_vec()))
}

#[tokio::test]
async fn an_answer_may_arrive_in_any_parts() {
    for answer in [PLAIN, CHUNKED, "HTTP/1.0 200 OK\r\n\r\nhello"] {
        for at in 0..answer.len() {
            let (first, second) = answer.as_bytes().split_at(at);
            assert_eq!(receive(first, second).await, Some((200, b"hello".to_vec())), "{at}");
        }
    }
}

#[tokio::test]
async fn only_a_node_is_taken_for_stator() {
    for (header, is_stator) in [("server: Stator", true), ("Server: Jetty", false), ("a: b", false)]
    {
        let answer = format!("HTTP/1.1 200 OK\r\n{header}\r\n\r\n");
        let mut connection = Connection::new(tokio::io::join(answer.as_bytes(), tokio::io::sink()));
        connection.exchange(b"request").await.expect("an answer");
        assert_eq!(connection.is_stator(), is_stator, "{header}");
    }
}

#[tokio::test]
async fn a_truncated_answer_fails_and_a_damaged_one_does_not_panic() {
    let mut rng = Rng::new(1, 0);
    for answer in [PLAIN, CHUNKED].map(str::as_bytes) {
        for at in 0..answer.len() {
            assert_eq!(receive(&answer[..at], b"").await, None, "{at}");
            let mut damaged = answer.to_vec();
            for _ in 0..20 {
                damaged[at] = rng.below(128) as u8;
                receive(&damaged, b"").await;
            }
        }
    }
}

#[tokio::test]
async fn a_connection_is_reused_until_the_server_closes_it() {
    let closing = "HTTP/1.1 400 Bad Request\r\nConnection: close\r\nContent-Length: 0\r\n\r\n";
    for (answer, status, ends) in [(PLAIN, 200, false), (CHUNKED, 200, false), (closing, 400, true)]
    {
        let (client, mut server) = tokio::io::duplex(1024);
        let mut connection = Connection::new(client);
        server.write_all(answer.as_bytes()).await.unwrap();
        assert_eq!(connection.exchange(b"request").await.unwrap().0, status);
        assert_eq!(connection.has_ended(), ends);
        drop(server);
        assert!(connection.has_ended());
    }
}
