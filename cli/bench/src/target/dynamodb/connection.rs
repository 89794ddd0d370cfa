//! An HTTP/1.1 connection with one request at a time.
//!
//! A general client has a second task for each connection, and builds maps of headers. A database
//! on the same machine would lack that CPU time.

use std::io;

use bytes::{Buf as _, Bytes, BytesMut};
use futures::FutureExt as _;
use httparse::Status;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

#[cfg(test)]
mod tests;

const READ_BYTES: usize = 32 << 10;
const HEADERS_MAX: usize = 64;
/// DynamoDB's largest answer has 16 MiB of items.
const ANSWER_BYTES_MAX: usize = 64 << 20;

pub(super) struct Connection<S> {
    socket: S,
    received: BytesMut,
    /// Whether the last answer was complete, and the server keeps the connection open.
    is_reusable: bool,
    is_stator: bool,
}

/// The status line and the headers of an answer.
#[derive(Default)]
struct Head {
    bytes: usize,
    status: u16,
    content_length: Option<usize>,
    is_chunked: bool,
    closes: bool,
    is_stator: bool,
}

impl<S: AsyncRead + AsyncWrite + Unpin> Connection<S> {
    pub(super) fn new(socket: S) -> Self {
        Self { socket, received: BytesMut::new(), is_reusable: true, is_stator: false }
    }

    /// Whether the last answer named Stator as its server.
    pub(super) const fn is_stator(&self) -> bool {
        self.is_stator
    }

    /// Whether the next request needs a new connection. A server may close an idle one at any time.
    pub(super) fn has_ended(&mut self) -> bool {
        !self.is_reusable || self.socket.read(&mut [0]).now_or_never().is_some()
    }

    /// Sends a request with its head. Returns the status and the body of the answer.
    pub(super) async fn exchange(&mut self, request: &[u8]) -> io::Result<(u16, Bytes)> {
        self.is_reusable = false;
        self.socket.write_all(request).await?;
        self.socket.flush().await?;
        let head = loop {
            self.receive_more().await?;
            if let Some(head) = parse_head(&self.received)? {
                break head;
            }
        };
        self.received.advance(head.bytes);
        self.is_stator = head.is_stator;
        let body = match head.content_length {
            _ if head.is_chunked => self.take_chunks().await?,
            Some(length) => self.take(length).await?,
            None => {
                while self.receive().await? > 0 {}
                self.received.split().freeze()
            }
        };
        self.is_reusable = !head.closes && self.received.is_empty();
        Ok((head.status, body))
    }

    async fn take_chunks(&mut self) -> io::Result<Bytes> {
        let mut body: Vec<u8> = Vec::new();
        loop {
            let line = self.take_line().await?;
            match httparse::parse_chunk_size(&line) {
                Ok(Status::Complete((_, 0))) => break,
                Ok(Status::Complete((_, size)))
                    if size <= (ANSWER_BYTES_MAX - body.len()) as u64 =>
                {
                    body.extend_from_slice(&self.take(size as usize).await?);
                    self.take_line().await?;
                }
                _ => return Err(io::Error::other("the answer has an invalid chunk size")),
            }
        }
        // An empty line ends the trailers.
        while !self.take_line().await?.trim_ascii().is_empty() {}
        Ok(body.into())
    }

    async fn take_line(&mut self) -> io::Result<Bytes> {
        loop {
            match memchr::memchr(b'\n', &self.received) {
                Some(end) => return self.take(end + 1).await,
                None => self.receive_more().await?,
            }
        }
    }

    async fn take(&mut self, bytes: usize) -> io::Result<Bytes> {
        while self.received.len() < bytes {
            self.receive_more().await?;
        }
        Ok(self.received.split_to(bytes).freeze())
    }

    async fn receive_more(&mut self) -> io::Result<()> {
        match self.receive().await? {
            0 => Err(io::Error::other("the connection closed before the answer was complete")),
            _ => Ok(()),
        }
    }

    async fn receive(&mut self) -> io::Result<usize> {
        if self.received.len() > ANSWER_BYTES_MAX {
            return Err(io::Error::other("the answer is too large"));
        }
        self.received.reserve(READ_BYTES);
        self.socket.read_buf(&mut self.received).await
    }
}

/// Returns `None` if the head is not complete yet.
fn parse_head(received: &[u8]) -> io::Result<Option<Head>> {
    let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
    let mut response = httparse::Response::new(&mut headers);
    let Status::Complete(bytes) = response.parse(received).map_err(io::Error::other)? else {
        return Ok(None);
    };
    let (status, closes) = (response.code.unwrap_or_default(), response.version == Some(0));
    let mut head = Head { bytes, status, closes, ..Head::default() };
    for header in &*response.headers {
        let (name, value) = (header.name, header.value.trim_ascii());
        if name.eq_ignore_ascii_case("content-length") {
            let length = String::from_utf8_lossy(value).parse::<usize>();
            head.content_length = Some(length.map_err(io::Error::other)?);
        } else if name.eq_ignore_ascii_case("transfer-encoding") {
            head.is_chunked = value.eq_ignore_ascii_case(b"chunked");
        } else if name.eq_ignore_ascii_case("connection") {
            head.closes |= value.eq_ignore_ascii_case(b"close");
        } else if name.eq_ignore_ascii_case("server") {
            head.is_stator = value == b"Stator";
        }
    }
    Ok(Some(head))
}
