//! Lets the answers of an HTTP/2 connection share their writes.
//!
//! Each call runs in a task of its own, and the runtime runs the connection's task as soon as one
//! of them has an answer. So each answer would cost a system call here, and another in the client.

use std::io;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tonic::transport::server::Connected;

/// A write of this size is worth its system call.
const ENOUGH_BYTES: usize = 1024;

/// A connection that lets the other ready tasks run before each small write.
///
/// It has no vectored writes, because with them HTTP/2 writes even a small item by itself.
pub(super) struct Gathering<C> {
    connection: C,
    has_yielded: bool,
}

impl<C> Gathering<C> {
    pub(super) const fn new(connection: C) -> Self {
        Self { connection, has_yielded: false }
    }
}

impl<C: AsyncWrite + Unpin> AsyncWrite for Gathering<C> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        if !std::mem::take(&mut self.has_yielded) && buf.len() < ENOUGH_BYTES {
            self.has_yielded = true;
            // The first poll asks the runtime to wake this task after the others.
            ready!(pin!(tokio::task::yield_now()).poll(cx));
        }
        Pin::new(&mut self.connection).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.connection).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.connection).poll_shutdown(cx)
    }
}

impl<C: AsyncRead + Unpin> AsyncRead for Gathering<C> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.connection).poll_read(cx, buf)
    }
}

impl<C: Connected> Connected for Gathering<C> {
    type ConnectInfo = C::ConnectInfo;

    fn connect_info(&self) -> C::ConnectInfo {
        self.connection.connect_info()
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use tokio::io::AsyncWriteExt as _;

    use super::*;

    #[tokio::test]
    async fn only_a_small_write_waits_and_only_once() {
        let mut connection = Gathering::new(Vec::<u8>::new());
        let write = |bytes| connection.write(&vec![0; bytes]).now_or_never().is_some();
        assert_eq!([1, 2, ENOUGH_BYTES, 4].map(write), [false, true, true, false]);
        assert_eq!(connection.connection.len(), 2 + ENOUGH_BYTES);
    }
}
