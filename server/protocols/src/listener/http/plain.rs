//! Serves the usual requests of SDKs straight from the bytes of a connection.
//!
//! A request is *plain* if it is `POST /` over HTTP/1.1, has a JSON body of a stated, moderate
//! length, and arrives promptly. It needs no header map, no body stream and no timer of its own.
//!
//! This module refuses nothing for its form. At the first request that is not plain, it puts the
//! bytes back and leaves the connection to hyper. So the rules of HTTP for everything unusual,
//! malformed or slow are hyper's alone.

use std::future::poll_fn;
use std::io;
use std::mem::MaybeUninit;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use httparse::Header;
use stator_server_entry::Entry;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::{Instant, Sleep, sleep, timeout_at};

use super::QUICK_MAX;
use super::call::{Answer, Exchange, json_type};
use super::connection::IDLE_AFTER;
use super::other_services::OtherService;
use super::signer::{LastSigner, is_open};
use crate::listener::batching::yield_if;
use crate::listener::budget::ArrivingCall;
use crate::listener::connections::ConnectionState;
use crate::listener::date::DateCache;
use crate::listener::incoming::Connection;
use crate::request_head::RequestHead;

pub const HEADERS_MAX: usize = 32;
/// The size of the buffer for requests, and so the limit of a head. A longer request counts against
/// the node's limit for bytes being received.
pub const BUFFER_BYTES: usize = 8 << 10;
/// How long the rest of a request may take after its first bytes.
pub const REST_TIME: Duration = Duration::from_millis(500);
/// So many bytes of a body are copied behind the head, so that a short answer is one write.
const COPIED_MAX: usize = 8 << 10;
/// A request with one of these headers is not plain.
const UNUSUAL: [&str; 5] = ["transfer-encoding", "content-encoding", "expect", "origin", "upgrade"];

/// Why serving a connection has stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stop {
    Idle,
    /// The next request is for hyper. Its bytes were put back.
    NotPlain,
    Ended,
}

/// What the bytes at the start of a buffer are.
pub enum Parsed<'a> {
    /// The head is not complete.
    Partial,
    Plain(Plain<'a>),
    Other,
}

/// The head of a plain request.
pub struct Plain<'a> {
    head: RequestHead<'a>,
    json: &'static str,
    /// Where the body begins and ends in the buffer. It may not have arrived yet.
    pub body: std::ops::Range<usize>,
}

pub type HeaderSpace<'a> = [MaybeUninit<Header<'a>>; HEADERS_MAX];

pub fn parse<'a>(input: &'a [u8], space: &'a mut HeaderSpace<'a>) -> Parsed<'a> {
    let mut request = httparse::Request::new(&mut []);
    let start = match request.parse_with_uninit_headers(input, space) {
        Ok(httparse::Status::Complete(start)) => start,
        Ok(httparse::Status::Partial) if input.len() < BUFFER_BYTES => return Parsed::Partial,
        _ => return Parsed::Other,
    };
    let line = (request.method, request.path, request.version);
    if start > BUFFER_BYTES || line != (Some("POST"), Some("/"), Some(1)) {
        return Parsed::Other;
    }
    let length = body_length(request.headers);
    let head = RequestHead::post(request.headers);
    match (length, json_type(&head)) {
        (Some(length), Some(json)) => {
            Parsed::Plain(Plain { head, json, body: start..start + length })
        }
        _ => Parsed::Other,
    }
}

/// The length of the body. `None` if the headers are not those of a plain request.
fn body_length(headers: &[Header<'_>]) -> Option<usize> {
    let mut length = None;
    for Header { name, value } in headers {
        let is = |wanted: &str| name.eq_ignore_ascii_case(wanted);
        if is("content-length") {
            if length.is_some() || !value.iter().all(u8::is_ascii_digit) {
                return None;
            }
            length = Some(str::from_utf8(value).ok()?.parse().ok()?);
        } else if UNUSUAL.into_iter().any(is)
            || (is("connection") && !value.eq_ignore_ascii_case(b"keep-alive"))
        {
            return None;
        }
    }
    length.filter(|length| *length <= QUICK_MAX)
}

/// Serves plain requests. The caller must wake the task when the node begins to stop.
pub(super) async fn serve(entry: &Entry, connection: &mut Connection) -> Stop {
    let mut input = Vec::with_capacity(BUFFER_BYTES);
    let conn = connection.conn.clone();
    let (output, date, signer) = Default::default();
    let mut served = Served { entry, connection, conn, output, date, signer };
    let stop = served.requests(&mut input).await.unwrap_or_else(|error| {
        tracing::debug!(%error, "an HTTP connection ended");
        Stop::Ended
    });
    if stop == Stop::NotPlain {
        connection.put_back(input.into());
    }
    stop
}

/// A connection, while it has plain requests.
struct Served<'a> {
    entry: &'a Entry,
    connection: &'a mut Connection,
    conn: Arc<ConnectionState>,
    output: Vec<u8>,
    date: DateCache,
    signer: LastSigner,
}

impl Served<'_> {
    async fn requests(&mut self, input: &mut Vec<u8>) -> io::Result<Stop> {
        let mut idle = pin!(sleep(IDLE_AFTER));
        // Both belong to the request that is arriving.
        let (mut deadline, mut reserved) = (None, None);
        loop {
            if input.is_empty()
                && let Some(stop) = self.first_bytes(input, idle.as_mut()).await?
            {
                return Ok(stop);
            }
            let mut space = [const { MaybeUninit::uninit() }; HEADERS_MAX];
            let needed = match parse(input, &mut space) {
                Parsed::Other => return Ok(Stop::NotPlain),
                Parsed::Partial => BUFFER_BYTES,
                Parsed::Plain(_) if is_open(self.entry) && !self.conn.admit_as_client() => {
                    return Ok(Stop::NotPlain);
                }
                // A long body takes memory, so hyper first looks up a stranger's key.
                Parsed::Plain(plain) if plain.body.end > BUFFER_BYTES && self.is_stranger() => {
                    return Ok(Stop::NotPlain);
                }
                Parsed::Plain(plain) if plain.body.end > input.len() => plain.body.end,
                Parsed::Plain(plain) => {
                    let is_busy = self.conn.arrivals().record(self.entry.clock().monotonic_ns());
                    yield_if(is_busy).await;
                    (deadline, reserved) = (None, None);
                    let mut answer = self.answer(&plain, &input[plain.body.clone()]).await;
                    let end = plain.body.end;
                    input.drain(..end);
                    input.shrink_to(BUFFER_BYTES);
                    yield_if(is_busy).await;
                    let is_last = self.entry.state().is_stopped();
                    self.write(&mut answer, is_last).await?;
                    if is_last {
                        return Ok(Stop::Ended);
                    }
                    continue;
                }
            };
            if input.len() == input.capacity() {
                // Grow by what has arrived at most, so that a stated length alone reserves nothing.
                let more = input.len().min(needed - input.len());
                let call =
                    reserved.get_or_insert_with(|| ArrivingCall::begin(self.conn.budget.clone()));
                if !call.take(more) {
                    return Ok(Stop::NotPlain);
                }
                // The spare byte lets the last read find the end of the input.
                input.reserve_exact(more + 1);
            }
            let deadline = *deadline.get_or_insert_with(|| Instant::now() + REST_TIME);
            match timeout_at(deadline, self.connection.read_buf(input)).await {
                Ok(Ok(0)) | Err(_) => return Ok(Stop::NotPlain),
                Ok(read) => _ = read?,
            }
        }
    }

    fn is_stranger(&self) -> bool {
        self.entry.access().is_required() && self.conn.waits()
    }

    /// Reads the start of the next request. Returns a [`Stop`] if the connection is idle or closed,
    /// or the node is shutting down.
    ///
    /// The timer is not moved for each request. So a connection is idle after one or two intervals.
    async fn first_bytes(
        &mut self,
        input: &mut Vec<u8>,
        mut idle: Pin<&mut Sleep>,
    ) -> io::Result<Option<Stop>> {
        let mut read = pin!(self.connection.read_buf(input));
        let mut has_waited = false;
        poll_fn(|cx| {
            if let Poll::Ready(read) = read.as_mut().poll(cx) {
                return Poll::Ready(read.map(|bytes| (bytes == 0).then_some(Stop::Ended)));
            }
            if self.entry.state().is_stopped() {
                return Poll::Ready(Ok(Some(Stop::Ended)));
            }
            while idle.as_mut().poll(cx).is_ready() {
                if std::mem::replace(&mut has_waited, true) {
                    return Poll::Ready(Ok(Some(Stop::Idle)));
                }
                idle.as_mut().reset(Instant::now() + IDLE_AFTER);
            }
            Poll::Pending
        })
        .await
    }

    /// Runs a request. The head of the answer is in `output` afterwards, except for its end.
    async fn answer(&mut self, plain: &Plain<'_>, body: &[u8]) -> Answer {
        let (entry, conn, head) = (self.entry, &self.conn, &plain.head);
        let (id, now_ms) = (entry.request_ids().make_long(), entry.clock().wall_ms());
        let exchange = Exchange { entry, conn, head, id: &id, json: Some(plain.json) };
        let decoded = self
            .signer
            .verify(entry, conn, head, body)
            .and_then(|it| exchange.decode(it.caller, it.joined.as_deref().unwrap_or(body)));
        let mut answer = match &decoded {
            Ok(decoded) => exchange.run(decoded).await.unwrap_or_else(|it| exchange.refused(&it)),
            Err(refusal) => match OtherService::of(head) {
                Some(service) => service.refuse(&exchange),
                None => exchange.refused(refusal),
            },
        };
        answer.compress_for(head).await;
        write_head(&mut self.output, &answer, &id, self.date.at(now_ms));
        answer
    }

    async fn write(&mut self, answer: &mut Answer, is_last: bool) -> io::Result<()> {
        let (first, mut rest) = answer.body.split_at(answer.body.len().min(COPIED_MAX));
        let end = if is_last { "connection: close\r\n\r\n" } else { "\r\n" };
        self.output.extend_from_slice(end.as_bytes());
        self.output.extend_from_slice(first);
        self.connection.write_all(&self.output).await?;
        while !rest.is_empty() {
            let written = self.connection.write_buf(&mut rest).await?;
            if written == 0 {
                return Err(io::ErrorKind::WriteZero.into());
            }
            // This also shows that the client is still reading.
            drop(answer.held.as_mut().map(|held| held.split(written)));
        }
        self.connection.flush().await
    }
}

/// Replaces `output` with the status line and the headers of an answer.
fn write_head(output: &mut Vec<u8>, answer: &Answer, id: &str, date: &str) {
    output.clear();
    let mut add = |texts: &[&str]| {
        for text in texts {
            output.extend_from_slice(text.as_bytes());
        }
    };
    let reason = answer.status.canonical_reason().unwrap_or_default();
    add(&["HTTP/1.1 ", answer.status.as_str(), " ", reason]);
    add(&["\r\ncontent-type: ", answer.content_type, "\r\nserver: Stator"]);
    if let Some(coding) = answer.coding {
        add(&["\r\ncontent-encoding: ", coding.name()]);
    }
    let mut number = itoa::Buffer::new();
    add(&["\r\ncontent-length: ", number.format(answer.body.len())]);
    add(&["\r\nx-amz-crc32: ", number.format(crc32fast::hash(&answer.body))]);
    add(&["\r\nx-amzn-requestid: ", id, "\r\ndate: ", date, "\r\n"]);
}
