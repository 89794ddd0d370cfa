//! An HTTP/1.1 connection to one node, which stays open between requests.

use std::io;
use std::time::Duration;

use serde_json::Value;
use stator_machine::net::TcpStream;
use stator_model::shape::STREAMS_OPERATIONS;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::time::{Instant, timeout_at};

pub struct Connection {
    address: String,
    timeout: Duration,
    /// `None` before the first request, and after a request without a valid response.
    stream: Option<BufReader<TcpStream>>,
}

pub struct Response {
    pub status: u16,
    pub body: Value,
}

/// Why a request has no response.
pub enum Failure {
    /// Connecting failed, so no node has received the request.
    NotSent,
    /// The connection broke, or the timeout passed. The request may have been applied.
    NoAnswer,
    /// The response is malformed, which no injected fault can explain.
    Invalid(String),
}

impl From<io::Error> for Failure {
    fn from(_: io::Error) -> Self {
        Self::NoAnswer
    }
}

impl Connection {
    pub const fn new(address: String, timeout: Duration) -> Self {
        Self { address, timeout, stream: None }
    }

    /// Sends a request once, and reads its response. Connects first if necessary.
    pub async fn post(&mut self, operation: &str, body: &Value) -> Result<Response, Failure> {
        self.post_with(operation, "", body).await
    }

    /// Like [`Connection::post`], with further lines of headers. Each ends with CRLF.
    pub async fn post_with(
        &mut self,
        operation: &str,
        headers: &str,
        body: &Value,
    ) -> Result<Response, Failure> {
        let deadline = Instant::now() + self.timeout;
        let mut stream = if let Some(stream) = self.stream.take() {
            stream
        } else {
            let connected = timeout_at(deadline, TcpStream::connect_to(&self.address)).await;
            BufReader::new(connected.ok().and_then(Result::ok).ok_or(Failure::NotSent)?)
        };
        let body = body.to_string();
        let service = if STREAMS_OPERATIONS.contains(&operation) { "Streams" } else { "" };
        let request = format!(
            "POST / HTTP/1.1\r\nHost: {}\r\nContent-Type: application/x-amz-json-1.0\r\n\
             X-Amz-Target: DynamoDB{service}_20120810.{operation}\r\n\
             {headers}Content-Length: {}\r\n\r\n{body}",
            self.address,
            body.len()
        );
        let answered = timeout_at(deadline, exchange(&mut stream, &request)).await;
        let response = answered.map_err(|_| Failure::NoAnswer)??;
        self.stream = Some(stream);
        Ok(response)
    }
}

async fn exchange(stream: &mut BufReader<TcpStream>, request: &str) -> Result<Response, Failure> {
    stream.write_all(request.as_bytes()).await?;
    let first = read_line(stream).await?;
    let invalid = |what: &str| Failure::Invalid(format!("the response {first:?} has {what}"));
    let status = first.split(' ').nth(1).and_then(|status| status.parse::<u16>().ok());
    let status = status.ok_or_else(|| invalid("no status"))?;
    let mut length = None;
    // An empty line ends the headers.
    while let Some((name, value)) = read_line(stream).await?.split_once(':') {
        if name.eq_ignore_ascii_case("content-length") {
            length = value.trim().parse::<usize>().ok();
        }
    }
    let mut bytes = vec![0_u8; length.ok_or_else(|| invalid("no content-length"))?];
    stream.read_exact(&mut bytes).await?;
    // TagResource has no answer.
    let json = if bytes.is_empty() && status == 200 { &b"{}"[..] } else { &bytes };
    let body = serde_json::from_slice(json).map_err(|_| invalid("no JSON body"))?;
    Ok(Response { status, body })
}

/// Reads a line, and returns it without its end.
async fn read_line(stream: &mut BufReader<TcpStream>) -> Result<String, Failure> {
    let mut line = String::new();
    stream.read_line(&mut line).await?;
    line.strip_suffix("\r\n").map(str::to_owned).ok_or(Failure::NoAnswer)
}
