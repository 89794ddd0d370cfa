//! An HTTP endpoint for triggers, on real or simulated sockets.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use serde_json::{Value, json};
use stator_machine::net::{TcpListener, TcpStream};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};

/// A request of a trigger.
#[derive(Clone, Debug)]
pub struct Call {
    /// The request line and the headers.
    pub head: String,
    /// The `Records` of the body.
    pub records: Vec<Value>,
}

/// How the endpoint ends a call.
#[derive(Clone, Copy, Debug)]
pub enum Reply {
    /// Status 200. For Kinesis, the answer accepts each record.
    Success,
    /// Status 200, with the record at this index in `batchItemFailures`.
    FailedAt(usize),
    /// Status 500.
    Error,
    /// Status 503, with `Retry-After: 2`.
    Busy,
    /// The connection closes without an answer.
    Close,
    /// The connection stays open without an answer.
    Silence,
}

type Handler = Arc<dyn Fn(&Call) -> Reply + Send + Sync>;

/// Serves until the runtime ends. Returns the endpoint's URL.
pub async fn listen(
    address: SocketAddr,
    handler: impl Fn(&Call) -> Reply + Send + Sync + 'static,
) -> String {
    let listener = TcpListener::bind(address).await.expect("a free port");
    let url = format!("http://{}", listener.local_addr().expect("an address"));
    let handler: Handler = Arc::new(handler);
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(serve(BufReader::new(stream), handler.clone()));
        }
    });
    url
}

async fn serve(mut stream: BufReader<TcpStream>, handler: Handler) -> io::Result<()> {
    loop {
        let call = read_call(&mut stream).await?;
        let (status, body) = match handler(&call) {
            Reply::Success if call.head.contains(".PutRecords") => {
                let stored =
                    vec![json!({"SequenceNumber": "1", "ShardId": "1"}); call.records.len()];
                ("200 OK", json!({"Records": stored}).to_string())
            }
            Reply::Success => ("200 OK", "null".to_owned()),
            Reply::FailedAt(at) => {
                let id = &call.records[at]["dynamodb"]["SequenceNumber"];
                ("200 OK", json!({"batchItemFailures": [{"itemIdentifier": id}]}).to_string())
            }
            Reply::Error => ("500 Internal Server Error", String::new()),
            Reply::Busy => ("503 Service Unavailable\r\nretry-after: 2", String::new()),
            Reply::Close => return Ok(()),
            Reply::Silence => continue,
        };
        let answer = format!("HTTP/1.1 {status}\r\ncontent-length: {}\r\n\r\n{body}", body.len());
        stream.write_all(answer.as_bytes()).await?;
    }
}

async fn read_call(stream: &mut BufReader<TcpStream>) -> io::Result<Call> {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        if stream.read_line(&mut head).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    let length = head.lines().find_map(|line| {
        line.to_ascii_lowercase().strip_prefix("content-length: ")?.parse::<usize>().ok()
    });
    let mut body = vec![0_u8; length.expect("a content-length")];
    stream.read_exact(&mut body).await?;
    let event: Value = serde_json::from_slice(&body).expect("JSON");
    Ok(Call { head, records: event["Records"].as_array().expect("records").clone() })
}
