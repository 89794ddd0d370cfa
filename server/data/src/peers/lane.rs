//! A lane: a connection without HTTP/2 that carries Raft messages to another node. See
//! [`PEER_HELLO`].
//!
//! A host writes its messages itself if the connection accepts them at once, because waking a task
//! costs more than the write. After a partial write, the `Link` task writes the rest, and hosts do
//! not write until it has finished.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker, ready};

use bytes::{Buf, BytesMut};
use stator_machine::socket::{Dialer, Socket};
use stator_model::sync::Mutex;
use stator_proto::lane::{PEER_HELLO, put_batch};
use stator_proto::peer::v1::MessageBatch;
use tokio::io::{AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::Notify;

use super::CONNECT_TIMEOUT;

/// The buffer capacity that is kept for the next batch.
const BUFFER_KEPT: usize = 256 << 10;

/// A connection for batches of messages.
pub(super) struct Lane {
    writer: Mutex<Writer>,
    writable: Arc<Writable>,
    /// Every write uses this waker, so that a host's write cannot replace the waker of the task.
    waker: Waker,
}

struct Writer {
    socket: Socket,
    /// The unwritten part of the last batch.
    unsent: BytesMut,
    /// Whether the last batch has left the socket's own buffer, too.
    is_flushed: bool,
}

/// Notified when the connection accepts bytes again.
#[derive(Default)]
struct Writable(Notify);

impl Wake for Writable {
    fn wake(self: Arc<Self>) {
        self.0.notify_one();
    }
}

impl Lane {
    /// Opens a lane, presenting the ticket that the other node issued when it accepted the gRPC
    /// stream.
    pub(super) async fn open(address: &str, ticket: u64, dialer: &Dialer) -> io::Result<Self> {
        let opening = async {
            let mut socket = dialer.connect(address).await?;
            socket.write_all(&PEER_HELLO).await?;
            socket.write_u64_le(ticket).await?;
            socket.flush().await?;
            let mut hello = [0; PEER_HELLO.len()];
            socket.read_exact(&mut hello).await?;
            if hello != PEER_HELLO {
                return Err(io::ErrorKind::InvalidData.into());
            }
            let writer = Mutex::new(Writer { socket, unsent: BytesMut::new(), is_flushed: true });
            let writable = Arc::<Writable>::default();
            Ok(Self { writer, waker: writable.clone().into(), writable })
        };
        tokio::time::timeout(CONNECT_TIMEOUT, opening).await?
    }

    /// Writes a batch, unless another thread is writing or an earlier batch is not complete.
    /// Returns false if the connection did not accept everything, and [`Lane::write_all`] must
    /// continue.
    pub(super) fn write_now(&self, next: impl FnOnce() -> Option<MessageBatch>) -> bool {
        let Some(mut writer) = self.writer.try_lock() else { return false };
        // Ignore a write error here: the `Link` task retries the write and handles the error.
        writer.is_flushed
            && (!writer.put(next().as_ref())
                || matches!(writer.flush(&self.waker), Poll::Ready(Ok(()))))
    }

    /// Writes the rest of the last batch and all further batches, waiting for the connection when
    /// necessary.
    pub(super) async fn write_all(
        &self,
        mut next: impl FnMut() -> Option<MessageBatch>,
    ) -> io::Result<()> {
        loop {
            let is_written = {
                let mut writer = self.writer.lock();
                let is_written = writer.flush(&self.waker)?.is_ready();
                if is_written && !writer.put(next().as_ref()) {
                    return Ok(());
                }
                is_written
            };
            if !is_written {
                self.writable.0.notified().await;
            }
        }
    }
}

impl Writer {
    /// Encodes a batch into the write buffer. Returns false if `batch` is `None`.
    fn put(&mut self, batch: Option<&MessageBatch>) -> bool {
        // Free the memory of a large batch.
        if self.unsent.capacity() > BUFFER_KEPT {
            self.unsent = BytesMut::new();
        }
        let Some(batch) = batch else { return false };
        put_batch(&mut self.unsent, batch);
        self.is_flushed = false;
        true
    }

    /// Writes as much as possible without waiting. Ready once everything is written.
    fn flush(&mut self, waker: &Waker) -> Poll<io::Result<()>> {
        let cx = &mut Context::from_waker(waker);
        while !self.unsent.is_empty() {
            match ready!(Pin::new(&mut self.socket).poll_write(cx, &self.unsent))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => self.unsent.advance(written),
            }
        }
        if !self.is_flushed {
            ready!(Pin::new(&mut self.socket).poll_flush(cx))?;
            self.is_flushed = true;
        }
        Poll::Ready(Ok(()))
    }
}
