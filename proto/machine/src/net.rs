//! TCP sockets, real or simulated, with an API like [`tokio::net`].

use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf, ReadHalf, WriteHalf};
use tokio::net::{TcpListener as RealListener, TcpSocket, TcpStream as RealStream, tcp};

use crate::simulated;

/// A connection of a simulated machine.
pub trait SimulatedSocket: AsyncRead + AsyncWrite + Send + Sync + Unpin {
    /// Waits for bytes to read, or for the end of the connection.
    fn poll_read_ready(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>>;

    /// Reads the bytes that have arrived, without waiting. If `is_peek` is true, the next read
    /// returns them again.
    ///
    /// # Errors
    /// `WouldBlock` if no bytes have arrived.
    fn try_read(&self, buf: &mut [u8], is_peek: bool) -> io::Result<usize>;

    /// Waits until the connection accepts bytes.
    fn poll_write_ready(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>>;

    /// Writes bytes without waiting.
    ///
    /// # Errors
    /// `WouldBlock` if the connection cannot accept any bytes now.
    fn try_write(&self, bytes: &[u8]) -> io::Result<usize>;
}

/// A listener of a simulated machine.
pub trait SimulatedListener: Send + Sync {
    /// The address of the listener.
    fn local_addr(&self) -> SocketAddr;

    /// Waits for a connection, and returns it with the address of the client.
    fn poll_accept(&self, cx: &mut Context<'_>) -> Poll<(Box<dyn SimulatedSocket>, SocketAddr)>;
}

/// A TCP connection, real or simulated.
pub struct TcpStream(Stream);

enum Stream {
    Real(RealStream),
    Simulated(Box<dyn SimulatedSocket>),
}

impl TcpStream {
    /// Connects to a host and port.
    ///
    /// # Errors
    /// The host name cannot be resolved, or the connection attempt fails.
    pub async fn connect(host: &str, port: u16) -> io::Result<Self> {
        let stream = match simulated() {
            None => Stream::Real(RealStream::connect((host, port)).await?),
            Some(machine) => Stream::Simulated(machine.connect(format!("{host}:{port}")).await?),
        };
        Ok(Self(stream))
    }

    /// Connects to an address of the form `HOST:PORT`.
    ///
    /// # Errors
    /// The address is invalid or cannot be resolved, or the connection attempt fails.
    pub async fn connect_to(address: &str) -> io::Result<Self> {
        let stream = match simulated() {
            None => Stream::Real(RealStream::connect(address).await?),
            Some(machine) => Stream::Simulated(machine.connect(address.to_owned()).await?),
        };
        Ok(Self(stream))
    }

    /// Sets `TCP_NODELAY`, which sends small writes at once. Has no effect on a simulated socket.
    ///
    /// # Errors
    /// The connection is closed.
    pub fn set_nodelay(&self, nodelay: bool) -> io::Result<()> {
        match &self.0 {
            Stream::Real(stream) => stream.set_nodelay(nodelay),
            Stream::Simulated(_) => Ok(()),
        }
    }

    /// Waits for bytes, and reads them without removing them.
    ///
    /// # Errors
    /// The connection broke.
    pub async fn peek(&self, buf: &mut [u8]) -> io::Result<usize> {
        match &self.0 {
            Stream::Real(stream) => stream.peek(buf).await,
            Stream::Simulated(socket) => {
                std::future::poll_fn(|cx| socket.poll_read_ready(cx)).await?;
                socket.try_read(buf, true)
            }
        }
    }

    /// Waits until the connection accepts bytes.
    ///
    /// # Errors
    /// The connection broke.
    pub async fn writable(&self) -> io::Result<()> {
        match &self.0 {
            Stream::Real(stream) => stream.writable().await,
            Stream::Simulated(socket) => {
                std::future::poll_fn(|cx| socket.poll_write_ready(cx)).await
            }
        }
    }

    /// Writes bytes without waiting.
    ///
    /// # Errors
    /// `WouldBlock` if the connection cannot accept any bytes now.
    pub fn try_write(&self, bytes: &[u8]) -> io::Result<usize> {
        match &self.0 {
            Stream::Real(stream) => stream.try_write(bytes),
            Stream::Simulated(socket) => socket.try_write(bytes),
        }
    }

    /// The socket of the operating system. `None` on a simulated machine.
    #[doc(hidden)]
    #[must_use]
    pub fn into_real(self) -> Option<RealStream> {
        match self.0 {
            Stream::Real(stream) => Some(stream),
            Stream::Simulated(_) => None,
        }
    }

    /// Splits the connection into its two directions.
    #[must_use]
    pub fn into_split(self) -> (OwnedReadHalf, OwnedWriteHalf) {
        match self.0 {
            Stream::Real(stream) => {
                let (read, write) = stream.into_split();
                (OwnedReadHalf(Reader::Real(read)), OwnedWriteHalf(Writer::Real(write)))
            }
            Stream::Simulated(socket) => {
                let (read, write) = tokio::io::split(socket);
                (OwnedReadHalf(Reader::Simulated(read)), OwnedWriteHalf(Writer::Simulated(write)))
            }
        }
    }
}

impl From<RealStream> for TcpStream {
    fn from(stream: RealStream) -> Self {
        Self(Stream::Real(stream))
    }
}

/// The read half of a `TcpStream`.
pub struct OwnedReadHalf(Reader);

enum Reader {
    Real(tcp::OwnedReadHalf),
    Simulated(ReadHalf<Box<dyn SimulatedSocket>>),
}

/// The write half of a `TcpStream`.
pub struct OwnedWriteHalf(Writer);

enum Writer {
    Real(tcp::OwnedWriteHalf),
    Simulated(WriteHalf<Box<dyn SimulatedSocket>>),
}

/// Implements `AsyncRead` by delegating to the variants of an enum.
macro_rules! delegate_read {
    ($type:ty, $inner:ident: $($variant:ident),+) => {
        impl AsyncRead for $type {
            fn poll_read(
                mut self: Pin<&mut Self>,
                cx: &mut Context<'_>,
                buf: &mut ReadBuf<'_>,
            ) -> Poll<io::Result<()>> {
                match &mut self.0 {
                    $($inner::$variant(it) => Pin::new(it).poll_read(cx, buf),)+
                }
            }
        }
    };
}

/// Implements `AsyncWrite` by delegating to the variants of an enum.
macro_rules! delegate_write {
    ($type:ty, $inner:ident: $($variant:ident),+) => {
        impl AsyncWrite for $type {
            fn poll_write(
                mut self: Pin<&mut Self>,
                cx: &mut Context<'_>,
                bytes: &[u8],
            ) -> Poll<io::Result<usize>> {
                match &mut self.0 {
                    $($inner::$variant(it) => Pin::new(it).poll_write(cx, bytes),)+
                }
            }

            fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
                match &mut self.0 {
                    $($inner::$variant(it) => Pin::new(it).poll_flush(cx),)+
                }
            }

            fn poll_shutdown(
                mut self: Pin<&mut Self>,
                cx: &mut Context<'_>,
            ) -> Poll<io::Result<()>> {
                match &mut self.0 {
                    $($inner::$variant(it) => Pin::new(it).poll_shutdown(cx),)+
                }
            }

            fn poll_write_vectored(
                mut self: Pin<&mut Self>,
                cx: &mut Context<'_>,
                bufs: &[IoSlice<'_>],
            ) -> Poll<io::Result<usize>> {
                // TLS writes one record at a time, and `send` costs less than `writev`.
                if let [one] = bufs {
                    return self.poll_write(cx, one);
                }
                match &mut self.0 {
                    $($inner::$variant(it) => Pin::new(it).poll_write_vectored(cx, bufs),)+
                }
            }

            fn is_write_vectored(&self) -> bool {
                match &self.0 {
                    $($inner::$variant(it) => it.is_write_vectored(),)+
                }
            }
        }
    };
}

pub(crate) use {delegate_read, delegate_write};

delegate_read!(TcpStream, Stream: Real, Simulated);
delegate_write!(TcpStream, Stream: Real, Simulated);
delegate_read!(OwnedReadHalf, Reader: Real, Simulated);
delegate_write!(OwnedWriteHalf, Writer: Real, Simulated);

/// How many connections may wait to be accepted. tokio's default of 128 is too few for the pools of
/// SDKs, which connect all at once. The operating system may allow fewer.
const BACKLOG: u32 = 4096;

fn listen(address: SocketAddr) -> io::Result<RealListener> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    // A restarted node must get its port while its old connections linger.
    socket.set_reuseaddr(cfg!(unix))?;
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

/// A socket that accepts connections.
pub struct TcpListener(Listener);

enum Listener {
    Real(RealListener),
    Simulated(Box<dyn SimulatedListener>),
}

impl TcpListener {
    /// Listens on an address.
    ///
    /// # Errors
    /// The address is in use, or does not belong to this machine.
    pub async fn bind(address: SocketAddr) -> io::Result<Self> {
        let listener = match simulated() {
            None => Listener::Real(listen(address)?),
            Some(machine) => Listener::Simulated(machine.listen(address)?),
        };
        Ok(Self(listener))
    }

    /// The address of the listener.
    ///
    /// # Errors
    /// The operating system cannot report the socket's address.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        match &self.0 {
            Listener::Real(listener) => listener.local_addr(),
            Listener::Simulated(listener) => Ok(listener.local_addr()),
        }
    }

    /// The socket of the operating system. `None` on a simulated machine.
    #[must_use]
    pub fn into_real(self) -> Option<RealListener> {
        match self.0 {
            Listener::Real(listener) => Some(listener),
            Listener::Simulated(_) => None,
        }
    }

    /// Waits for a connection, and returns it with the address of the client.
    ///
    /// # Errors
    /// The operating system cannot accept the connection, for example because too many files are
    /// open.
    pub async fn accept(&self) -> io::Result<(TcpStream, SocketAddr)> {
        match &self.0 {
            Listener::Real(listener) => {
                let (stream, address) = listener.accept().await?;
                // tokio assumes that a new socket is readable, and so reports its first bytes before
                // it knows whether the client has closed it since. Registering it again undoes that.
                let stream = tokio::net::TcpStream::from_std(stream.into_std()?)?;
                Ok((TcpStream(Stream::Real(stream)), address))
            }
            Listener::Simulated(listener) => {
                let (socket, address) = std::future::poll_fn(|cx| listener.poll_accept(cx)).await;
                Ok((TcpStream(Stream::Simulated(socket)), address))
            }
        }
    }
}
