//! The tests' client of HTTP/1.1. It sends exactly the given text, so a test can also choose headers
//! that a library would add or correct.
//!
//! | need | use |
//! |---|---|
//! | a page, such as `/metrics` | [`get`] |
//! | an operation of DynamoDB, or a request with further headers | [`call`], [`send`] |
//! | control of all headers | [`request`] and [`send_text`] |
//! | TLS, or several requests at once | [`exchange`] |
//! | a connection that stays open, or a body that is no text | [`Connection`] |
//!
//! [`Signed`](crate::secure::Signed) makes the text of a request with a signature. A `server` is
//! `HOST:PORT` or `http://HOST:PORT`.

use std::io::{self, BufRead, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use serde_json::Value;
use stator_machine::socket::Dialer;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _};

use crate::wait::PATIENCE;

const END_OF_HEAD: &str = "\r\n\r\n";
const JSON_TYPE: &str = "content-type: application/x-amz-json-1.0";

/// The answer to a request.
#[derive(Debug)]
pub struct Answer<Body = String> {
    /// The status code.
    pub status: u16,
    /// The status line and the headers.
    pub head: String,
    /// The body.
    pub body: Body,
}

impl Answer {
    /// Splits the whole text of an answer.
    #[track_caller]
    pub fn parse(text: &str) -> Self {
        let (head, body) = text.split_once(END_OF_HEAD).expect(text);
        Self { body: body.to_owned(), ..Self::without_body(head.to_owned()) }
    }
}

impl<Body: AsRef<[u8]> + Default> Answer<Body> {
    #[track_caller]
    fn without_body(head: String) -> Self {
        let status = head.split(' ').nth(1).and_then(|status| status.parse().ok()).expect(&head);
        Self { status, head, body: Body::default() }
    }

    /// The value of a header, whose name is in lower case.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.head.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
    }

    /// The body as JSON.
    #[track_caller]
    pub fn json(&self) -> Value {
        serde_json::from_slice(self.body.as_ref()).expect("JSON")
    }

    fn length(&self) -> Option<usize> {
        self.header("content-length")?.parse().ok()
    }
}

fn address_of(server: &str) -> &str {
    server.trim_start_matches("http://")
}

/// The header that selects an operation of DynamoDB or of DynamoDB Streams.
fn target_header(operation: &str) -> String {
    let of_streams = ["ListStreams", "DescribeStream", "GetShardIterator", "GetRecords"];
    let service = if of_streams.contains(&operation) { "DynamoDBStreams" } else { "DynamoDB" };
    format!("x-amz-target: {service}_20120810.{operation}")
}

/// Reads a page.
#[track_caller]
pub fn get(server: &str, path: &str) -> Answer {
    try_get(server, path).expect("answered")
}

/// Like [`get`], for a server that may not run.
///
/// # Errors
/// The server refuses the connection, or closes it without an answer.
pub fn try_get(server: &str, path: &str) -> io::Result<Answer> {
    let address = address_of(server);
    let text = format!("GET {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n");
    try_send_text(server, &text)
}

/// The text of a request after which the server closes the connection. `line` is a method and a
/// path, as in `GET /`. Each header ends with a line break, and `host` is not added.
pub fn request(line: &str, headers: &str, body: &str) -> String {
    let length = body.len();
    format!(
        "{line} HTTP/1.1\r\n{headers}connection: close\r\ncontent-length: {length}\r\n\r\n{body}"
    )
}

/// Sends the text of a [`request`], and reads until the server closes the connection.
#[track_caller]
pub fn send_text(server: &str, request: &str) -> Answer {
    try_send_text(server, request).expect("answered")
}

/// Has no timeout, because a paused node answers when it continues.
fn try_send_text(server: &str, request: &str) -> io::Result<Answer> {
    let mut stream = TcpStream::connect(address_of(server))?;
    stream.write_all(request.as_bytes())?;
    let text = io::read_to_string(stream)?;
    if text.is_empty() {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(Answer::parse(&text))
}

/// Sends a request on a new connection. `line` is a method and a path, as in `GET /`, and each
/// header is `NAME: VALUE`.
#[track_caller]
pub fn send(server: &str, line: &str, headers: &[String], body: &str) -> Answer {
    let address = address_of(server);
    let headers: String = headers.iter().flat_map(|header| [header, "\r\n"]).collect();
    let length = body.len();
    let head = format!("{line} HTTP/1.1\r\nhost: {address}\r\n{headers}content-length: {length}");
    let mut stream = TcpStream::connect(address).expect("connected");
    stream.set_read_timeout(Some(PATIENCE)).expect("set");
    stream.write_all(format!("{head}{END_OF_HEAD}{body}").as_bytes()).expect("sent");
    read_answer(&mut BufReader::new(stream))
}

/// Calls an operation of DynamoDB or of DynamoDB Streams, without a signature.
#[track_caller]
pub fn call(server: &str, operation: &str, headers: &[String], body: &str) -> Answer {
    let required = [JSON_TYPE.to_owned(), target_header(operation)];
    send(server, "POST /", &[&required, headers].concat(), body)
}

/// Reads the next answer, and leaves the connection open.
#[track_caller]
pub fn read_answer(stream: &mut impl BufRead) -> Answer {
    let mut head = String::new();
    while !head.ends_with(END_OF_HEAD) {
        assert!(stream.read_line(&mut head).expect("answered") > 0, "incomplete answer: {head}");
    }
    let mut answer: Answer = Answer::without_body(head);
    let limit = answer.length().map_or(u64::MAX, |length| length as u64);
    answer.body = io::read_to_string(stream.take(limit)).expect("a text");
    answer
}

/// Sends the texts of requests on a new connection to `HOST:PORT`, and returns all that the server
/// answers. It closes the connection for writing once the first answer begins, so only the first
/// request may be a write.
pub async fn exchange(dialer: &Dialer, address: &str, requests: &str) -> String {
    let mut socket = dialer.connect(address).await.expect("connected");
    socket.write_all(requests.as_bytes()).await.expect("written");
    // The server may have closed the connection already.
    let _ = socket.peek(&mut [0]).await;
    let _ = socket.shutdown().await;
    let mut answer = Vec::new();
    // The server may close the connection without TLS's last message.
    let _ = socket.read_to_end(&mut answer).await;
    String::from_utf8_lossy(&answer).into_owned()
}

/// A connection that stays open between requests, as that of an SDK does.
pub struct Connection {
    /// For tests that send a part of a request, or wait until the server closes the connection.
    pub stream: tokio::io::BufReader<tokio::net::TcpStream>,
    timeout: Duration,
}

impl Connection {
    /// A test fails if an answer takes longer than `timeout`.
    pub fn new(stream: tokio::net::TcpStream, timeout: Duration) -> Self {
        Self { stream: tokio::io::BufReader::new(stream), timeout }
    }

    /// Sends a request. `head` is its first line and its headers, without the last line break. This
    /// adds `host` and `content-length`, and DynamoDB's `content-type` unless `head` has one.
    pub async fn send(&mut self, head: &str, body: &[u8]) -> Answer<Vec<u8>> {
        let is_typed = head.contains("content-type: ");
        let kind = if is_typed { String::new() } else { format!("\r\n{JSON_TYPE}") };
        let length = body.len();
        let head = format!("{head}{kind}\r\nhost: node\r\ncontent-length: {length}{END_OF_HEAD}");
        self.stream.write_all(head.as_bytes()).await.expect("written");
        // The node may answer before it has read everything.
        let _ = self.stream.write_all(body).await;
        tokio::time::timeout(self.timeout, self.read()).await.expect("in time")
    }

    /// Calls an operation of DynamoDB or of DynamoDB Streams, without a signature.
    pub async fn call(&mut self, operation: &str, body: &Value) -> Answer<Vec<u8>> {
        let head = format!("POST / HTTP/1.1\r\n{}", target_header(operation));
        self.send(&head, body.to_string().as_bytes()).await
    }

    /// Reads the next answer, without a timeout.
    pub async fn read(&mut self) -> Answer<Vec<u8>> {
        let mut head = String::new();
        while !head.ends_with(END_OF_HEAD) {
            let count = self.stream.read_line(&mut head).await.expect("a line");
            assert!(count > 0, "incomplete answer: {head}");
        }
        let mut answer: Answer<Vec<u8>> = Answer::without_body(head);
        answer.body = vec![0; answer.length().expect("a length")];
        self.stream.read_exact(&mut answer.body).await.expect("a body");
        answer
    }
}
