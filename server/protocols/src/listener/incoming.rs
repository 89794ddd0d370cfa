//! Accepts connections.
//!
//! The first bytes show the protocol of a connection, after its TLS handshake if it has one. Lanes
//! and HTTP/1.1 are served from here, and HTTP/2 by tonic.

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use stator_machine::net::{TcpListener, TcpStream};
use stator_machine::socket::Socket;
use stator_proto::lane::{FORWARD_HELLO, HELLO, KEY_HELLO, PEER_HELLO, SNAPSHOT_HELLO};
use stator_server_base::runtime::fatal_on_panic;
use stator_server_control::parts::NodeParts;
use stator_server_data::snapshots;
use stator_server_entry::Entry;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::task::{JoinHandle, JoinSet};
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::server::Connected;

use super::connections::{ConnectionLimits, ConnectionState};
use super::peer::PeerService;
use super::{HttpOptions, lane, messages};

/// The pause after the operating system could not accept a connection, for example because too many
/// files are open.
const PAUSE: Duration = Duration::from_millis(50);

/// The start of an HTTP/2 connection. No HTTP/1.1 request starts with it.
const PREFACE: &[u8] = b"PRI";
/// How long to wait before looking for more bytes of the preface.
const PREFACE_PAUSE: Duration = Duration::from_millis(5);

/// How often to close connections that exceed a time limit.
const SWEEP_EVERY: Duration = Duration::from_secs(1);

pub(super) struct Connection {
    stream: Socket,
    pub(super) conn: Arc<ConnectionState>,
    /// Bytes that were read and put back.
    unread: Bytes,
    /// The permit for a snapshot's large window.
    _window: Option<OwnedSemaphorePermit>,
}

/// A node grants one large window for so many bytes of its memory.
const MEMORY_PER_WINDOW: u64 = 16 * super::SNAPSHOT_WINDOW as u64;

pub(super) type Connections = ReceiverStream<io::Result<Connection>>;

/// The HTTP/2 connections, by the size of their flow-control windows.
pub(super) struct Http2Connections {
    pub(super) ordinary: Connections,
    pub(super) snapshots: Connections,
}

/// The sending side of [`Http2Connections`]. A send fails only if the node is stopping.
#[derive(Clone)]
struct Http2Queues {
    ordinary: mpsc::Sender<io::Result<Connection>>,
    snapshots: mpsc::Sender<io::Result<Connection>>,
    /// Limits the connections with a large window, because each can buffer that many bytes.
    windows: Arc<Semaphore>,
}

impl Http2Queues {
    /// Grants a large window to a connection, or closes it if all are in use.
    async fn grant_window(&self, connection: Connection) {
        let Ok(permit) = self.windows.clone().try_acquire_owned() else { return };
        let mut connection = Connection { _window: Some(permit), ..connection };
        if connection.write_all(&SNAPSHOT_HELLO).await.is_ok() && connection.flush().await.is_ok() {
            let _ = self.snapshots.send(Ok(connection)).await;
        }
    }
}

/// Accepts connections until the node stops. Returns the HTTP/2 connections, for tonic, and a task
/// that ends once all lanes and HTTP/1.1 connections have ended.
pub(super) fn connections(
    node: Arc<NodeParts>,
    entry: Arc<Entry>,
    listener: TcpListener,
    limits: Arc<ConnectionLimits>,
    options: HttpOptions,
) -> (Http2Connections, JoinHandle<()>) {
    let windows = (node.config.memory.bytes() / MEMORY_PER_WINDOW) as usize;
    let windows = Arc::new(Semaphore::new(windows.clamp(1, snapshots::STREAMS_MAX)));
    let (ordinary, ordinary_receiver) = mpsc::channel(1);
    let (snapshots, snapshot_receiver) = mpsc::channel(1);
    let queues = Http2Queues { ordinary, snapshots, windows };
    let http2 = Http2Connections {
        ordinary: ReceiverStream::new(ordinary_receiver),
        snapshots: ReceiverStream::new(snapshot_receiver),
    };
    let serve = move |entry, stream, conn| {
        receive(node.clone(), entry, stream, conn, queues.clone(), options.clone())
    };
    (http2, accept(entry, listener, limits, serve))
}

/// Serves only DynamoDB's API on a listener. The returned task ends after its last connection.
pub(super) fn serve_http(
    entry: Arc<Entry>,
    listener: TcpListener,
    limits: Arc<ConnectionLimits>,
    options: HttpOptions,
) -> JoinHandle<()> {
    let is_local = listener.local_addr().is_ok_and(|it| it.ip().to_canonical().is_loopback());
    let serve = move |entry: Arc<Entry>, stream, conn: Arc<ConnectionState>| {
        let options = options.clone();
        async move {
            if let Some(Ok(socket)) =
                unless_ended(&entry, &conn, open(&entry, stream, &conn, is_local)).await
            {
                super::http::serve(entry, Connection::new(socket, conn), options).await;
            }
        }
    };
    accept(entry, listener, limits, serve)
}

/// Accepts connections until the node stops, and serves each in its own task. The returned task
/// ends once all of them have ended.
fn accept<F: Future<Output = ()> + Send + 'static>(
    entry: Arc<Entry>,
    listener: TcpListener,
    limits: Arc<ConnectionLimits>,
    serve: impl Fn(Arc<Entry>, TcpStream, Arc<ConnectionState>) -> F + Send + 'static,
) -> JoinHandle<()> {
    let fatal = entry.state().fatal();
    tokio::spawn(fatal_on_panic(fatal, "taking connections", async move {
        let mut sweep = tokio::time::interval(SWEEP_EVERY);
        // Dropping the set aborts the tasks.
        let mut conns = JoinSet::new();
        loop {
            let accepted = tokio::select! {
                biased;
                () = entry.state().stopping() => break,
                _ = sweep.tick() => {
                    limits.sweep();
                    while conns.try_join_next().is_some() {}
                    continue;
                }
                accepted = async { limits.may_accept().await; listener.accept().await } => accepted,
            };
            match accepted {
                Ok((stream, address)) => {
                    if let Err(error) = stream.set_nodelay(true) {
                        tracing::debug!(%error, "a client closed its connection at once");
                        continue;
                    }
                    let conn = limits.enter(address.ip().to_canonical());
                    conns.spawn(serve(entry.clone(), stream, conn));
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a connection");
                    tokio::time::sleep(PAUSE).await;
                }
            }
        }
        // Close the listener now: new connections must be refused instead of waiting, and a node
        // that restarts needs the port.
        drop((listener, serve, limits, entry));
        while conns.join_next().await.is_some() {}
    }))
}

/// Performs the TLS handshake, if the node has certificates and the caller begins with one.
async fn open(
    entry: &Entry,
    stream: TcpStream,
    conn: &ConnectionState,
    may_be_proxied: bool,
) -> io::Result<Socket> {
    let Some(security) = &entry.access().security else { return Ok(stream.into()) };
    // The state of a handshake is large.
    let accepted = Box::pin(security.accept(stream, may_be_proxied)).await;
    let (socket, transport) =
        accepted.inspect_err(|error| tracing::debug!(%error, "a TLS handshake failed"))?;
    conn.transport.get_or_init(|| transport);
    Ok(socket)
}

/// Waits for a step at the start of a connection. `None` if the connection or the node ends first.
pub(super) async fn unless_ended<T>(
    entry: &Entry,
    conn: &ConnectionState,
    step: impl Future<Output = T>,
) -> Option<T> {
    tokio::select! {
        biased;
        done = step => Some(done),
        () = poll_fn(|cx| conn.poll_cut(cx)) => None,
        () = entry.state().stopping() => None,
    }
}

/// Ends the output, and drains the input for at most `time`. Closing a socket with unread input
/// resets the connection, and the client could lose answers.
pub(super) async fn hang_up(mut stream: impl AsyncRead + AsyncWrite + Unpin, time: Duration) {
    let drain = async {
        stream.shutdown().await?;
        tokio::io::copy(&mut stream, &mut tokio::io::sink()).await
    };
    // Ignore errors and the timeout: the connection is closed either way.
    let _ = tokio::time::timeout(time, drain).await;
}

/// The protocol of a connection.
enum Protocol {
    Lane([u8; HELLO.len()]),
    Http2,
    Http1,
}

/// Detects the protocol of a connection. [`ConnectionLimits`] closes connections that send nothing.
async fn protocol(stream: &mut Socket) -> io::Result<Protocol> {
    let mut start = [0; HELLO.len()];
    loop {
        let read = stream.peek(&mut start).await?;
        return match &start[..read] {
            [] => Err(io::ErrorKind::UnexpectedEof.into()),
            [first, ..] if *first == HELLO[0] => {
                stream.read_exact(&mut start).await.map(|_| Protocol::Lane(start))
            }
            read if read.starts_with(PREFACE) => Ok(Protocol::Http2),
            // Too few bytes have arrived to distinguish `PRI` from `POST`. Sleep before retrying,
            // because `peek` would return the same bytes at once.
            read if PREFACE.starts_with(read) => {
                tokio::time::sleep(PREFACE_PAUSE).await;
                continue;
            }
            _ => Ok(Protocol::Http1),
        };
    }
}

/// Serves lanes and HTTP/1.1 here, and passes HTTP/2 connections on.
async fn receive(
    node: Arc<NodeParts>,
    entry: Arc<Entry>,
    stream: TcpStream,
    conn: Arc<ConnectionState>,
    queues: Http2Queues,
    options: HttpOptions,
) {
    let detect = async {
        let mut stream = open(&entry, stream, &conn, false).await?;
        Ok::<_, io::Error>((protocol(&mut stream).await?, stream))
    };
    let Some(Ok((protocol, stream))) = unless_ended(&entry, &conn, detect).await else { return };
    // Each future is boxed, so that a connection only uses the memory that its protocol needs.
    match protocol {
        Protocol::Lane(hello @ (HELLO | KEY_HELLO)) => {
            drop(node);
            Box::pin(lane::serve_client(entry, hello, stream, conn)).await;
        }
        Protocol::Lane(_) if node.access.recognize_node(conn.origin()).is_err() => {}
        Protocol::Lane(FORWARD_HELLO) => {
            Box::pin(PeerService::new(node, entry).serve_lane(stream, conn)).await;
        }
        Protocol::Lane(PEER_HELLO) => Box::pin(messages::serve(node, stream, conn)).await,
        Protocol::Lane(SNAPSHOT_HELLO) => {
            Box::pin(queues.grant_window(Connection::new(stream, conn))).await;
        }
        Protocol::Http1 => {
            drop((node, queues));
            Box::pin(super::http::serve(entry, Connection::new(stream, conn), options)).await;
        }
        Protocol::Http2 => _ = queues.ordinary.send(Ok(Connection::new(stream, conn))).await,
        Protocol::Lane(_) => {}
    }
}

impl Connected for Connection {
    type ConnectInfo = Arc<ConnectionState>;

    fn connect_info(&self) -> Arc<ConnectionState> {
        self.conn.clone()
    }
}

impl Connection {
    const fn new(stream: Socket, conn: Arc<ConnectionState>) -> Self {
        Self { stream, conn, unread: Bytes::new(), _window: None }
    }

    /// Puts back the bytes that were read last.
    pub(super) fn put_back(&mut self, unread: Bytes) {
        self.unread = if self.unread.is_empty() {
            unread
        } else {
            [unread, self.unread.clone()].concat().into()
        };
    }

    /// Waits for the next request. Returns false if the connection is closed, perhaps for a new one.
    pub(super) async fn has_bytes(&mut self) -> bool {
        if !self.unread.is_empty() {
            return true;
        }
        let _idle = self.conn.idle();
        tokio::select! {
            biased;
            read = async { self.stream.peek(&mut [0]).await } => read.is_ok_and(|bytes| bytes > 0),
            () = poll_fn(|cx| self.conn.poll_cut(cx)) => false,
        }
    }

    /// Returns the stream, or an error once `cut_off` has been called. Both reads and writes check
    /// this: HTTP/2 does not read while an answer waits to be written.
    fn stream(&mut self, cx: &mut Context<'_>) -> io::Result<Pin<&mut Socket>> {
        if self.conn.poll_cut(cx).is_ready() {
            return Err(io::ErrorKind::ConnectionAborted.into());
        }
        Ok(Pin::new(&mut self.stream))
    }
}

/// Reads all that has arrived and fits, and returns whether the input ends after it. So the node
/// knows of a closed connection before it starts the last request.
///
/// The last read costs no system call: after a short read, tokio waits for the socket's next event.
fn poll_read_all(
    mut stream: Pin<&mut impl AsyncRead>,
    cx: &mut Context<'_>,
    buf: &mut ReadBuf<'_>,
) -> Poll<io::Result<bool>> {
    let start = buf.remaining();
    while buf.remaining() > 0 {
        let before = buf.remaining();
        match stream.as_mut().poll_read(cx, buf) {
            Poll::Ready(Ok(())) if buf.remaining() < before => {}
            Poll::Ready(Err(error)) if before == start => return Poll::Ready(Err(error)),
            Poll::Ready(_) => return Poll::Ready(Ok(true)),
            Poll::Pending if before == start => return Poll::Pending,
            Poll::Pending => break,
        }
    }
    Poll::Ready(Ok(false))
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if !self.unread.is_empty() {
            let bytes = self.unread.len().min(buf.remaining());
            buf.put_slice(&self.unread.split_to(bytes));
            return Poll::Ready(Ok(()));
        }
        if self.conn.has_input_ended.load(Ordering::Relaxed) {
            return Poll::Ready(Ok(()));
        }
        let has_ended = std::task::ready!(poll_read_all(self.stream(cx)?, cx, buf))?;
        if has_ended {
            self.conn.has_input_ended.store(true, Ordering::Relaxed);
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.stream(cx)?.poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.stream(cx)?.poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.stream(cx)?.poll_shutdown(cx)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.stream(cx)?.poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use super::*;

    #[tokio::test]
    async fn a_read_reports_the_end_that_follows_its_bytes() {
        let (mut client, mut server) = tokio::io::duplex(64);
        let mut read = || {
            let mut space = [0; 8];
            let (cx, mut buf) = (&mut Context::from_waker(Waker::noop()), ReadBuf::new(&mut space));
            let polled = poll_read_all(Pin::new(&mut server), cx, &mut buf);
            polled.map(|has_ended| (buf.filled().len(), has_ended.expect("no error")))
        };
        assert_eq!(read(), Poll::Pending);
        client.write_all(b"open").await.expect("written");
        assert_eq!(read(), Poll::Ready((4, false)));
        client.write_all(b"then closed").await.expect("written");
        drop(client);
        assert_eq!([read(), read()], [(8, false), (3, true)].map(Poll::Ready));
    }
}
