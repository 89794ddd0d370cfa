//! Serves lanes. [`stator_proto::lane`] describes the protocol and its purpose.
//!
//! One task serves a connection: it reads calls, processes them concurrently, and writes all
//! answers that are ready at once. No other task is involved.
//!
//! # Bounds
//! A connection has a limit of concurrent calls; further calls are refused. No more calls are read
//! while a few frames of answers wait for the client. Calls larger than a frame are not allowed.
//! The other limits are those of gRPC: for connections, for the requests that the node processes,
//! for waiting answers (`answers`), and for calls that arrive slowly (`budget`).

use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Buf, BytesMut};
use futures::future::{FutureExt, poll_fn};
use futures::stream::FuturesUnordered;
use stator_machine::socket::Socket;
use stator_model::{Answer, Error, ErrorKind, Result};
use stator_proto::access::read_greeting;
use stator_proto::lane::{self, ALIVE_EVERY, CALLS_MAX, Call, KEY_HELLO, Kind, Next};
use stator_proto::operation::{Effect, decode_request};
use stator_proto::peer::v1::Operation;
use stator_server_data::context::Caller;
use stator_server_data::serve::retries::NamedAttempt;
use stator_server_data::throttling::{Limit, overloaded};
use stator_server_entry::Entry;
use tokio::io::{AsyncReadExt, AsyncWrite};
use tokio::time::{Instant, interval_at, sleep};

use super::answers::Reservation;
use super::batching::poll_next_quietly;
use super::budget::ArrivingCall;
use super::client::{processing_time, reserve_answer};
use super::connections::ConnectionState;
use super::grpc::MessageHash;
use super::incoming::{hang_up, unless_ended};

/// No more calls are read while this many bytes of answers wait.
const UNSENT_MAX: usize = lane::FRAME_BYTES_MAX;
/// The interval between liveness checks. A lane is closed if its client sent nothing during a whole
/// interval.
const SILENCE_MAX: Duration = ALIVE_EVERY.saturating_mul(3);
/// The minimum size of the read buffer, enough for several small calls. An idle connection keeps a
/// buffer of this size.
const READ_BYTES: usize = 8 << 10;
/// How long answers are collected before they are written and other tasks can run.
const TURN: Duration = Duration::from_millis(1);
/// How long calls in flight, and sending their answers, may take when the node stops.
const STOPPING_MAX: Duration = Duration::from_secs(1);
/// How long a client may take to close the connection after the node has sent `Goodbye`.
const HANG_UP_TIME: Duration = Duration::from_millis(500);

/// Answers the calls of one kind of lane.
pub(super) trait LaneService: Sync {
    /// The maximum number of concurrent calls on a connection.
    const CALLS_MAX: usize;
    /// Whether calls that are still arriving count against the limit for clients.
    const IS_OF_CLIENT: bool;
    type Answer: Send;

    fn entry(&self) -> &Entry;
    fn answer(&self, call: Call) -> impl Future<Output = Self::Answer> + Send;
    /// Appends the frame of an answer, and returns its size.
    fn put(out: &mut BytesMut, number: u32, answer: Self::Answer) -> usize;
}

/// Serves a client's connection, which has begun with `hello`.
pub(super) async fn serve_client(
    entry: Arc<Entry>,
    hello: [u8; 8],
    mut stream: Socket,
    conn: Arc<ConnectionState>,
) {
    let token = match hello {
        KEY_HELLO => unless_ended(&entry, &conn, read_greeting(&mut stream)).await,
        _ => Some(Ok(None)),
    };
    // A refused client gets no greeting. It uses gRPC instead, which tells it why.
    let (Some(Ok(token)), origin) = (token, conn.origin()) else { return };
    let Ok(identity) = entry.access().recognize(origin, token.as_ref()) else { return };
    let caller = Caller::Remote(identity, origin.address);
    if !conn.admit_as_client() {
        return Limit::Connection.count(entry.metrics());
    }
    serve(ClientLane(entry, caller), hello, stream, conn).await;
}

/// Accepts a connection with `hello`, and serves it until the caller closes it or the node stops.
pub(super) async fn serve<S: LaneService>(
    service: S,
    hello: [u8; 8],
    stream: Socket,
    conn: Arc<ConnectionState>,
) {
    let entry = service.entry();
    let mut lane_conn = LaneConnection::new::<S>(hello, stream, conn);
    let ended = tokio::select! {
        biased;
        () = async { entry.state().stopping().await; sleep(STOPPING_MAX).await } => {
            Err(io::ErrorKind::TimedOut.into())
        }
        // Poll this branch last: a busy client uses up tokio's cooperative budget, which would
        // starve later branches.
        ended = answer_all(&service, &mut lane_conn) => ended,
    };
    if let Err(error) = ended {
        tracing::debug!(%error, "a lane ended");
    }
    // Allow the node to be dropped.
    drop(service);
    if lane_conn.sent_goodbye {
        hang_up(&mut lane_conn.stream, HANG_UP_TIME).await;
    }
}

async fn answer_all<S: LaneService>(service: &S, lane_conn: &mut LaneConnection) -> io::Result<()> {
    let entry = service.entry();
    let mut calls = FuturesUnordered::new();
    let mut stopping = pin!(entry.state().stopping().fuse());
    let mut is_stopping = false;
    let mut silence = interval_at(Instant::now() + SILENCE_MAX, SILENCE_MAX);
    poll_fn(|cx| {
        loop {
            if lane_conn.conn.poll_cut(cx).is_ready() {
                return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
            }
            // Close a silent lane. Silence is the only sign of a client that has failed without
            // closing the connection.
            while silence.poll_tick(cx).is_ready() {
                if !std::mem::take(&mut lane_conn.has_received) {
                    return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
                }
            }
            is_stopping |= stopping.poll_unpin(cx).is_ready();
            let mut made_progress = false;
            while !is_stopping && lane_conn.unsent.bytes.len() < UNSENT_MAX {
                match lane_conn.poll_call(cx)? {
                    Poll::Ready(Some(call)) if call.operation == Some(Operation::Unspecified) => {
                        lane::put_word(&mut lane_conn.unsent.bytes, call.number, Kind::Pong);
                    }
                    Poll::Ready(Some(call)) if calls.len() >= S::CALLS_MAX => {
                        Limit::Connection.count(entry.metrics());
                        lane_conn.refuse(call.number);
                    }
                    Poll::Ready(Some(call)) => {
                        let number = call.number;
                        let effect = Effect::of_operation(call.operation.unwrap_or_default());
                        calls
                            .push(service.answer(call).map(move |answer| (number, effect, answer)));
                    }
                    Poll::Ready(None) => return Poll::Ready(Ok(())),
                    Poll::Pending => break,
                }
                made_progress = true;
            }
            let begun = Instant::now();
            let mut is_long = false;
            while !is_long && let Poll::Ready(Some(answered)) = poll_next_quietly(&mut calls, cx) {
                lane_conn.put::<S>(entry, answered);
                made_progress = true;
                is_long = begun.elapsed() > TURN;
            }
            if is_stopping && calls.is_empty() && !lane_conn.sent_goodbye {
                lane::put_word(&mut lane_conn.unsent.bytes, 0, Kind::Goodbye);
                lane_conn.sent_goodbye = true;
            }
            let was_full = lane_conn.unsent.bytes.len() >= UNSENT_MAX;
            let is_written = lane_conn.poll_write(cx)?.is_ready();
            if lane_conn.sent_goodbye && is_written {
                return Poll::Ready(Ok(()));
            }
            // There is space for answers again, so calls that were not read can be read now.
            made_progress |= was_full && lane_conn.unsent.bytes.len() < UNSENT_MAX;
            if is_long {
                // Let other tasks run, and send the client the answers that are ready.
                cx.waker().wake_by_ref();
            }
            if is_long || !made_progress {
                return Poll::Pending;
            }
        }
    })
    .await
}

/// The lane of a client.
struct ClientLane(Arc<Entry>, Caller);

impl LaneService for ClientLane {
    const IS_OF_CLIENT: bool = true;
    const CALLS_MAX: usize = CALLS_MAX;
    /// The answer, and whether another node has served the request.
    type Answer = (Result<Answer>, bool);

    fn entry(&self) -> &Entry {
        &self.0
    }

    async fn answer(&self, call: Call) -> Self::Answer {
        let Call { operation, left_ms, name: id, request, .. } = call;
        let name = self.0.request_ids().given_or_made(std::str::from_utf8(&id).ok());
        let time = processing_time(Duration::from_millis(left_ms.into()));
        let cx = self.0.context(self.1.clone(), name, Some(time));
        let mut cx = self.0.traced(cx, |_| None);
        let answer = async {
            let Some(operation) = operation.filter(|operation| lane::serves(*operation)) else {
                return Err(Error::new(
                    ErrorKind::UnknownOperation,
                    "This operation is not available on this connection",
                ));
            };
            let bytes = request.len();
            // A transaction has its token instead.
            let is_remembered = matches!(
                operation,
                Operation::PutItem | Operation::UpdateItem | Operation::DeleteItem
            );
            let hash = is_remembered.then(|| MessageHash::of(&request));
            let request = decode_request(operation, request)?;
            if let Some(hash) = &hash {
                // Retries use gRPC.
                let (number, operation) = (Some(1), request.operation());
                let attempt = NamedAttempt { id: &id, number, operation, request: &hash.0 };
                cx.call = self.0.identify(attempt, &cx).await?;
            }
            self.0.answer(&request, bytes, &cx).await
        };
        (answer.await, cx.served_by().is_some())
    }

    fn put(out: &mut BytesMut, number: u32, (answer, forwarded): Self::Answer) -> usize {
        lane::put_reply(out, number, forwarded, answer)
    }
}

/// Encoded answers, with their reserved space.
#[derive(Default)]
struct Outgoing {
    bytes: BytesMut,
    held: Vec<Reservation>,
}

/// The state of a connection.
struct LaneConnection {
    stream: Socket,
    conn: Arc<ConnectionState>,
    is_of_client: bool,
    /// Whether anything was received since the last check.
    has_received: bool,
    /// Received bytes that are not a complete call yet.
    input: BytesMut,
    /// The call that is being received, if it does not arrive at once.
    arriving: Option<Arc<ArrivingCall>>,
    /// How many bytes of a refused call must still be skipped.
    skipping: usize,
    /// Answers that wait until `writing` is written.
    unsent: Outgoing,
    writing: Outgoing,
    /// The size of `writing` before any of it was written.
    writing_bytes: usize,
    /// Whether `Goodbye`, which announces that the node is stopping, has been queued for the
    /// client.
    sent_goodbye: bool,
}

impl LaneConnection {
    fn new<S: LaneService>(hello: [u8; 8], stream: Socket, conn: Arc<ConnectionState>) -> Self {
        let mut unsent = Outgoing::default();
        unsent.bytes.extend_from_slice(&hello);
        Self {
            stream,
            conn,
            is_of_client: S::IS_OF_CLIENT,
            has_received: true,
            input: BytesMut::new(),
            arriving: None,
            skipping: 0,
            unsent,
            writing: Outgoing::default(),
            writing_bytes: 0,
            sent_goodbye: false,
        }
    }

    /// Refuses a call because a limit is reached.
    fn refuse(&mut self, number: u32) {
        lane::put_reply(&mut self.unsent.bytes, number, false, Err(overloaded()));
    }

    /// Reads the next call. `None` once the client has closed the connection.
    fn poll_call(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<Option<Call>>> {
        loop {
            let passed = self.skipping.min(self.input.len());
            self.input.advance(passed);
            self.skipping -= passed;
            let frame_bytes = match lane::next(&mut self.input) {
                Next::Frame(frame) => {
                    self.arriving = None;
                    let call = Call::read(frame).ok_or(io::ErrorKind::InvalidData)?;
                    return Poll::Ready(Ok(Some(call)));
                }
                Next::Part(frame_bytes) => frame_bytes,
                Next::Broken => return Poll::Ready(Err(io::ErrorKind::InvalidData.into())),
            };
            if frame_bytes > READ_BYTES
                && let Some(number) = lane::number(&self.input)
                && !self.has_capacity(cx, frame_bytes)
            {
                self.arriving = None;
                self.skipping = frame_bytes;
                self.refuse(number);
                continue;
            }
            if ready!(self.poll_read(cx, frame_bytes - self.input.len()))? == 0 {
                return Poll::Ready(Ok(None));
            }
        }
    }

    /// Whether there is space for a call of this size.
    fn has_capacity(&mut self, cx: &Context<'_>, frame_bytes: usize) -> bool {
        match &self.arriving {
            Some(arriving) => !arriving.is_ended(cx),
            None if !self.is_of_client => true,
            None => {
                self.arriving = ArrivingCall::with_length(&self.conn.budget, frame_bytes);
                self.arriving.is_some()
            }
        }
    }

    fn poll_read(&mut self, cx: &mut Context<'_>, missing: usize) -> Poll<io::Result<usize>> {
        lane::make_room(&mut self.input, missing, READ_BYTES);
        let read = ready!(pin!(self.stream.read_buf(&mut self.input)).poll(cx));
        self.has_received = true;
        Poll::Ready(read)
    }

    fn put<S: LaneService>(&mut self, entry: &Entry, answered: (u32, Effect, S::Answer)) {
        let (number, effect, answer) = answered;
        let start = self.unsent.bytes.len();
        let bytes = S::put(&mut self.unsent.bytes, number, answer);
        match reserve_answer(entry, &self.conn, effect, bytes) {
            Ok(held) => self.unsent.held.push(held),
            Err(error) => {
                self.unsent.bytes.truncate(start);
                lane::put_reply(&mut self.unsent.bytes, number, false, Err(error));
            }
        }
    }

    /// Writes the queued answers to the socket. Ready once all are written.
    fn poll_write(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        loop {
            if self.writing.bytes.is_empty() {
                self.writing.held.clear();
                // Free the buffer if large answers have made it grow.
                if std::mem::take(&mut self.writing_bytes) > 2 * UNSENT_MAX {
                    self.writing.bytes = BytesMut::new();
                }
                if self.unsent.bytes.is_empty() {
                    return Pin::new(&mut self.stream).poll_flush(cx);
                }
                std::mem::swap(&mut self.writing, &mut self.unsent);
                self.writing_bytes = self.writing.bytes.len();
            }
            let stream = Pin::new(&mut self.stream);
            let written = ready!(stream.poll_write(cx, &self.writing.bytes))?;
            self.writing.bytes.advance(written);
        }
    }
}
