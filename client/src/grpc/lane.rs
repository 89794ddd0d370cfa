//! The client side of a lane. [`stator_proto::lane`] describes the protocol.
//!
//! Callers append their calls to a shared buffer and wait. One task owns the connection: it writes the whole buffer
//! at once, and distributes the answers. Before each write, it yields to callers that have just received an answer,
//! so that their next calls are sent together.
//!
//! When the connection ends, some calls were certainly not processed: those that were never written, and those without an answer when the
//! node closes the lane with a `Goodbye` frame.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::BytesMut;
use stator_machine::net::{OwnedReadHalf, OwnedWriteHalf, TcpStream};
use stator_model::Request;
use stator_model::error::Result;
use stator_proto::lane::{self, ALIVE_EVERY, CALLS_MAX, HELLO, Kind, Next, Reply};
use stator_proto::operation::Effect;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::{Notify, oneshot};
use tokio::task::yield_now;
use tokio::time::{Instant, sleep};

/// If calls are pending and the node sends nothing for this long, the client pings it. After twice this time, reads and
/// new calls go to other nodes until it answers. A slow handshake extends the time.
const PING_AFTER: Duration = Duration::from_millis(100);
/// How long the client waits for the answer to a ping before it closes the lane, which makes pending writes uncertain.
/// It is several times as long as a leader election, so that a node that is only busy keeps its lanes.
const PING_TIMEOUT: Duration = Duration::from_secs(3);
/// The maximum number of bytes in the write buffer. Further calls use gRPC.
const UNSENT_MAX: usize = 1 << 20;
/// A write buffer that has grown beyond this many bytes is freed instead of reused.
const BUFFER_KEPT: usize = 128 << 10;
/// The buffer space that is reserved before each read from the socket, in bytes.
const READ_BYTES: usize = 16 << 10;

/// A connection to a node, for small requests for single items.
#[derive(Debug)]
pub(super) struct Lane {
    shared: Arc<Shared>,
}

/// Why a call has no answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CallFailure {
    /// The node has certainly not processed the call.
    Unsent,
    /// The node did not answer a ping in time. The call is safe to retry elsewhere, because it is a read or was never sent.
    Silent,
    /// The connection broke. The node may have processed the call.
    Broken,
}

/// A call that waits for its answer.
#[derive(Debug)]
struct PendingCall {
    answer: oneshot::Sender<Result<Reply, CallFailure>>,
    reads: bool,
}

impl PendingCall {
    fn complete(self, answer: Result<Reply, CallFailure>) {
        let _ = self.answer.send(answer);
    }
}

#[derive(Debug, Default)]
struct Shared {
    state: Mutex<LaneState>,
    /// Notified when the buffer has calls to write.
    write_ready: Notify,
    /// Notified when the first call becomes pending.
    call_pending: Notify,
}

#[derive(Debug, Default)]
struct LaneState {
    /// The calls to write.
    unsent: BytesMut,
    /// The number of the first call in `unsent`.
    first_unsent: u32,
    next: u32,
    pending: BTreeMap<u32, PendingCall>,
    /// Whether the node did not answer a ping in time.
    is_silent: bool,
    /// Whether the lane accepts no more calls.
    is_closed: bool,
    /// Whether the [`Lane`] was dropped.
    is_dropped: bool,
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, LaneState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds a call and returns its number. `None` if the call is too large, or if too many are pending.
    fn enqueue(
        &self,
        request: Request,
        left: Duration,
        name: &str,
        call: PendingCall,
    ) -> Result<Option<u32>, CallFailure> {
        let left_ms = u32::try_from(left.as_millis()).unwrap_or(u32::MAX).max(1);
        let mut state = self.lock();
        // Close the lane before call numbers wrap around: `close` relies on their order to find the calls that were never sent.
        state.is_closed |= state.next == u32::MAX;
        if state.is_closed {
            return Err(CallFailure::Unsent);
        }
        if state.is_silent {
            return Err(CallFailure::Silent);
        }
        // Limit the buffer size as well as the number of calls: a cancelled call leaves `pending`, but its bytes stay in `unsent`.
        if state.pending.len() >= CALLS_MAX || state.unsent.len() > UNSENT_MAX {
            return Ok(None);
        }
        let number = state.next;
        // If the request is too large or cannot be encoded, return `None`. The caller falls back to gRPC, which reports any error.
        if !matches!(lane::put_call(&mut state.unsent, number, left_ms, name, request), Ok(true)) {
            return Ok(None);
        }
        state.next = number + 1;
        if state.pending.is_empty() {
            self.call_pending.notify_one();
        }
        state.pending.insert(number, call);
        Ok(Some(number))
    }

    /// Swaps the calls to write with `calls`, which must be empty. Returns false if the lane was dropped.
    fn take_unsent(&self, calls: &mut BytesMut) -> bool {
        let mut state = self.lock();
        std::mem::swap(&mut state.unsent, calls);
        state.first_unsent = state.next;
        !state.is_dropped
    }

    /// Passes each complete answer in `input` to the caller that waits for it. Returns true if the node sent `Goodbye`.
    fn distribute_answers(&self, input: &mut BytesMut) -> io::Result<bool> {
        let mut state = self.lock();
        state.is_silent = false;
        loop {
            let frame = match lane::next(input) {
                Next::Frame(frame) => frame,
                Next::Part(_) => return Ok(false),
                Next::Broken => return Err(io::ErrorKind::InvalidData.into()),
            };
            let reply = Reply::read(frame).ok_or(io::ErrorKind::InvalidData)?;
            match reply.kind {
                Kind::Goodbye => return Ok(true),
                Kind::Pong => {}
                Kind::Answer | Kind::Error | Kind::TooLarge => {
                    if let Some(call) = state.pending.remove(&reply.number) {
                        call.complete(Ok(reply));
                    }
                }
            }
        }
    }

    /// Sends a ping.
    fn ping(&self) {
        lane::put_ping(&mut self.lock().unsent, 0);
        self.write_ready.notify_one();
    }

    /// Marks the node as silent, and fails the pending reads, so that other nodes can serve them.
    fn fail_reads(&self) {
        let mut state = self.lock();
        state.is_silent = true;
        let all = std::mem::take(&mut state.pending).into_iter();
        let (reads, writes): (Vec<_>, _) = all.partition(|(_, call)| call.reads);
        state.pending = writes.into_iter().collect();
        drop(state);
        for (_, call) in reads {
            call.complete(Err(CallFailure::Silent));
        }
    }

    /// Closes the lane, and fails the pending calls.
    fn close(&self, received_goodbye: bool) {
        let mut state = self.lock();
        state.is_closed = true;
        let first_unsent = state.first_unsent;
        let pending = std::mem::take(&mut state.pending);
        drop(state);
        for (number, call) in pending {
            let is_unsent = received_goodbye || number >= first_unsent;
            call.complete(Err(if is_unsent { CallFailure::Unsent } else { CallFailure::Broken }));
        }
    }
}

/// Closes the lane when its task is dropped, for example because the tokio runtime shuts down.
struct CloseOnDrop(Arc<Shared>);

impl Drop for CloseOnDrop {
    fn drop(&mut self) {
        self.0.close(false);
    }
}

/// Removes a pending call when its caller stops waiting.
struct PendingCallGuard<'a> {
    shared: &'a Shared,
    number: u32,
}

impl Drop for PendingCallGuard<'_> {
    fn drop(&mut self) {
        self.shared.lock().pending.remove(&self.number);
    }
}

impl Lane {
    /// Opens a lane to a node.
    ///
    /// # Errors
    /// The connection attempt fails, or the server does not support lanes.
    pub(super) async fn open(host: &str, port: u16) -> io::Result<Self> {
        let mut stream = TcpStream::connect(host, port).await?;
        stream.set_nodelay(true)?;
        let started = Instant::now();
        stream.write_all(&HELLO).await?;
        let mut hello = [0; HELLO.len()];
        stream.read_exact(&mut hello).await?;
        // Wait for at least three handshake round trips before pinging, so that a distant node does not count as unresponsive.
        let silence = PING_AFTER.max(started.elapsed() * 3);
        if hello != HELLO {
            return Err(io::ErrorKind::InvalidData.into());
        }
        let shared = Arc::new(Shared::default());
        let close_on_drop = CloseOnDrop(shared.clone());
        let (read, write) = stream.into_split();
        tokio::spawn(async move {
            let shared = &close_on_drop.0;
            let received_goodbye = tokio::select! {
                biased;
                // Poll the reader first, so that a failed write does not hide answers or a `Goodbye` that have already arrived.
                ended = receive(shared, read, silence) => ended.unwrap_or(false),
                // Exempt the writer from tokio's cooperative budget, which a busy reader could use up. The writer still
                // yields before each write.
                _ = tokio::task::unconstrained(send(shared, write)) => false,
            };
            shared.close(received_goodbye);
        });
        Ok(Self { shared })
    }

    /// Whether the node has missed a ping and sent nothing since. A closed lane keeps the last value.
    pub(super) fn is_silent(&self) -> bool {
        self.shared.lock().is_silent
    }

    /// The number of pending calls. `None` if the lane is closed.
    pub(super) fn pending_calls(&self) -> Option<usize> {
        let state = self.shared.lock();
        (!state.is_closed).then_some(state.pending.len())
    }

    /// Sends a request and waits for the answer. `None` if the request is too large, or if too many are pending.
    pub(super) async fn call(
        &self,
        request: Request,
        left: Duration,
        name: &str,
    ) -> Result<Option<Reply>, CallFailure> {
        let (answer, answered) = oneshot::channel();
        let call = PendingCall { answer, reads: Effect::of(&request) == Effect::Read };
        let Some(number) = self.shared.enqueue(request, left, name, call)? else { return Ok(None) };
        let _guard = PendingCallGuard { shared: &self.shared, number };
        self.shared.write_ready.notify_one();
        answered.await.unwrap_or(Err(CallFailure::Broken)).map(Some)
    }
}

impl Drop for Lane {
    fn drop(&mut self) {
        self.shared.lock().is_dropped = true;
        self.shared.write_ready.notify_one();
    }
}

/// Writes calls until the connection breaks or the lane is dropped.
async fn send(shared: &Shared, mut stream: OwnedWriteHalf) -> io::Result<()> {
    let mut calls = BytesMut::new();
    loop {
        shared.write_ready.notified().await;
        yield_now().await;
        if !shared.take_unsent(&mut calls) {
            return Ok(());
        }
        stream.write_all(&calls).await?;
        // Release the memory after many large calls.
        if calls.len() > BUFFER_KEPT {
            calls = BytesMut::new();
        }
        calls.clear();
    }
}

/// Distributes answers until the connection ends. Returns true if the node sent `Goodbye`. Fails if the node is silent for too long after a
/// ping.
async fn receive(
    shared: &Shared,
    mut stream: OwnedReadHalf,
    silence: Duration,
) -> io::Result<bool> {
    let mut input = BytesMut::new();
    // When the last unanswered ping was sent.
    let mut silent: Option<Instant> = None;
    loop {
        lane::make_room(&mut input, 0, READ_BYTES);
        let is_idle = silent.is_none() && shared.lock().pending.is_empty();
        let read = tokio::select! {
            // Read before checking the timeouts, in case this task was delayed.
            biased;
            read = stream.read_buf(&mut input) => read?,
            () = shared.call_pending.notified(), if is_idle => continue,
            () = sleep(if is_idle { ALIVE_EVERY } else { silence }) => {
                match silent.map(|since| since.elapsed()) {
                    None => {
                        shared.ping();
                        silent = Some(Instant::now());
                    }
                    Some(long) if long > PING_TIMEOUT => return Err(io::ErrorKind::TimedOut.into()),
                    Some(_) => shared.fail_reads(),
                }
                continue;
            }
        };
        silent = None;
        if read == 0 {
            return Ok(false);
        }
        if shared.distribute_answers(&mut input)? {
            return Ok(true);
        }
    }
}

#[cfg(test)]
mod tests;
