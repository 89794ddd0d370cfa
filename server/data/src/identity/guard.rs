//! Ends an open connection once the node would no longer accept it.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};

use stator_machine::socket::Socket;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::Security;

/// A socket whose reads and writes fail once `is_allowed` is false. It costs one comparison each,
/// until the node's rules change.
pub(super) struct Guard<F> {
    socket: Socket,
    security: Arc<Security>,
    is_allowed: F,
    /// The epoch in which the connection was last found to be allowed.
    checked: Option<u64>,
}

impl<F: Fn(&Security) -> bool + Send + Sync + Unpin + 'static> Guard<F> {
    pub(super) fn socket(socket: Socket, security: &Arc<Security>, is_allowed: F) -> Socket {
        Socket::layered(Self { socket, security: security.clone(), is_allowed, checked: None })
    }

    fn allowed(&mut self) -> io::Result<Pin<&mut Socket>> {
        let epoch = Some(self.security.epoch.load(Ordering::Acquire));
        if self.checked != epoch {
            if !(self.is_allowed)(&self.security) {
                let why = "the connection is no longer allowed";
                return Err(io::Error::new(io::ErrorKind::ConnectionAborted, why));
            }
            self.checked = epoch;
        }
        Ok(Pin::new(&mut self.socket))
    }
}

impl<F: Fn(&Security) -> bool + Send + Sync + Unpin + 'static> AsyncRead for Guard<F> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.allowed()?.poll_read(cx, buf)
    }
}

impl<F: Fn(&Security) -> bool + Send + Sync + Unpin + 'static> AsyncWrite for Guard<F> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.allowed()?.poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.allowed()?.poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}
