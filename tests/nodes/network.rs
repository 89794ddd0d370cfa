//! Simulated TCP: bytes arrive in order, after a delay. A cut link holds them until it is repaired,
//! which models retransmission.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::hash::{DefaultHasher, Hasher as _};
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use bytes::{Buf as _, Bytes};
use stator_machine::net::{SimulatedListener, SimulatedSocket};
use stator_model::sync::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Sleep, sleep};

use crate::machine::World;

/// How many bytes can be in flight in one direction of a connection.
const CAPACITY: usize = 1 << 20;
/// The same on a link with a delay, where TCP grows its window.
const DISTANT_CAPACITY: usize = 16 << 20;
/// The timeout for connecting over a cut link.
const CONNECT_MAX: Duration = Duration::from_secs(20);

/// The number of the sending host, and that of the receiving one.
type Link = (u8, u8);

#[derive(Default)]
pub(crate) struct Network(Mutex<State>);

#[derive(Default)]
struct State {
    listeners: BTreeMap<SocketAddr, Arc<Mutex<Queue>>>,
    cut: BTreeSet<Link>,
    delays_ms: BTreeMap<Link, u64>,
    pipes: Vec<Weak<Pipe>>,
}

/// Connections that wait to be accepted.
#[derive(Default)]
struct Queue {
    waiting: VecDeque<Socket>,
    acceptor: Option<Waker>,
}

impl Network {
    /// Adds a fixed delay to the new connections of a link, in one direction.
    pub(crate) fn set_delay(&self, link: Link, ms: u64) {
        self.0.lock().delays_ms.insert(link, ms);
    }

    fn delay_ms(&self, link: Link) -> u64 {
        self.0.lock().delays_ms.get(&link).copied().unwrap_or(0)
    }

    /// The most bytes that one connection has in flight to a host.
    pub(crate) fn most_in_flight_to(&self, host: u8) -> usize {
        let pipes = self.0.lock().pipes.clone();
        let to_host = pipes.iter().filter_map(Weak::upgrade).filter(|pipe| pipe.link.1 == host);
        to_host.map(|pipe| pipe.state.lock().bytes).max().unwrap_or(0)
    }

    /// Cuts the links between a host and the others in both directions, or repairs them.
    pub(crate) fn cut_off(&self, host: u8, others: impl IntoIterator<Item = u8>, is_cut: bool) {
        for other in others.into_iter().filter(|other| *other != host) {
            self.cut((host, other), is_cut);
            self.cut((other, host), is_cut);
        }
    }

    /// Cuts a link in one direction, or repairs it.
    pub(crate) fn cut(&self, link: Link, is_cut: bool) {
        let mut state = self.0.lock();
        if is_cut {
            state.cut.insert(link)
        } else {
            state.cut.remove(&link)
        };
        state.pipes.retain(|pipe| pipe.strong_count() > 0);
        let pipes = state.pipes.clone();
        drop(state);
        let of_link = pipes.iter().filter_map(Weak::upgrade).filter(|pipe| pipe.link == link);
        of_link.for_each(|pipe| wake(&mut pipe.state.lock().reader));
    }

    /// Closes all connections of a killed host, oldest first. Leaving this to tokio would close
    /// them in a nondeterministic order.
    pub(crate) fn close_all(&self, host: u8) {
        let pipes = self.0.lock().pipes.clone();
        for pipe in pipes.iter().filter_map(Weak::upgrade) {
            if pipe.link.0 == host {
                if self.is_cut(pipe.link) {
                    // A dead process does not retransmit. The empty chunk that marks the end stays.
                    pipe.state.lock().chunks.retain(|(_, chunk)| chunk.is_empty());
                }
                pipe.end();
            }
            if pipe.link.1 == host {
                pipe.lose_reader();
            }
        }
    }

    fn is_cut(&self, link: Link) -> bool {
        self.0.lock().cut.contains(&link)
    }

    /// Connects host `own` to `address`. The last octet of the IPv4 address is the number of the
    /// target host.
    pub(crate) async fn connect(
        world: Arc<World>,
        own: u8,
        address: String,
    ) -> io::Result<Box<dyn SimulatedSocket>> {
        let address: SocketAddr =
            address.parse().map_err(|_| io::Error::from(ErrorKind::InvalidInput))?;
        let SocketAddr::V4(v4) = address else { return Err(ErrorKind::AddrNotAvailable.into()) };
        let other = v4.ip().octets()[3];
        sleep(Duration::from_millis(1 + 2 * world.network.delay_ms((own, other)))).await;
        let is_cut = || [(own, other), (other, own)].iter().any(|link| world.network.is_cut(*link));
        let mut waited = Duration::ZERO;
        while is_cut() {
            let pause = Duration::from_millis(50);
            waited += pause;
            if waited > CONNECT_MAX {
                return Err(ErrorKind::TimedOut.into());
            }
            sleep(pause).await;
        }
        let mut state = world.network.0.lock();
        let Some(queue) = state.listeners.get(&address).cloned() else {
            return Err(ErrorKind::ConnectionRefused.into());
        };
        let pipe = |link: Link| {
            let delay_ms = state.delays_ms.get(&link).copied().unwrap_or(0);
            Arc::new(Pipe { link, delay_ms, world: world.clone(), state: Mutex::default() })
        };
        let (to, back) = (pipe((own, other)), pipe((other, own)));
        state.pipes.extend([Arc::downgrade(&to), Arc::downgrade(&back)]);
        drop(state);
        let mut queue = queue.lock();
        queue.waiting.push_back(Socket::new(to.clone(), back.clone()));
        wake(&mut queue.acceptor);
        Ok(Box::new(Socket::new(back, to)))
    }

    pub(crate) fn listen(
        world: &Arc<World>,
        address: SocketAddr,
    ) -> io::Result<Box<dyn SimulatedListener>> {
        let queue = Arc::new(Mutex::new(Queue::default()));
        let mut state = world.network.0.lock();
        if state.listeners.contains_key(&address) {
            return Err(ErrorKind::AddrInUse.into());
        }
        state.listeners.insert(address, queue.clone());
        drop(state);
        Ok(Box::new(Listener { address, world: world.clone(), queue }))
    }
}

fn wake(waker: &mut Option<Waker>) {
    if let Some(waker) = waker.take() {
        waker.wake();
    }
}

struct Listener {
    address: SocketAddr,
    world: Arc<World>,
    queue: Arc<Mutex<Queue>>,
}

impl SimulatedListener for Listener {
    fn local_addr(&self) -> SocketAddr {
        self.address
    }

    fn poll_accept(&self, cx: &mut Context<'_>) -> Poll<(Box<dyn SimulatedSocket>, SocketAddr)> {
        let mut queue = self.queue.lock();
        match queue.waiting.pop_front() {
            Some(socket) => Poll::Ready((Box::new(socket), self.address)),
            None => {
                queue.acceptor = Some(cx.waker().clone());
                Poll::Pending
            }
        }
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        self.world.network.0.lock().listeners.remove(&self.address);
    }
}

/// One direction of a connection.
struct Pipe {
    link: Link,
    delay_ms: u64,
    world: Arc<World>,
    state: Mutex<PipeState>,
}

#[derive(Default)]
struct PipeState {
    /// The bytes in flight, with their arrival times. An empty chunk marks the end of the stream.
    chunks: VecDeque<(u64, Bytes)>,
    bytes: usize,
    last_due_ns: u64,
    has_ended: bool,
    is_reader_gone: bool,
    reader: Option<Waker>,
    writer: Option<Waker>,
}

impl Pipe {
    fn send(&self, bytes: &[u8]) {
        let world = &self.world;
        let due_ns = world.network_ns() + (1 + world.below(3) + self.delay_ms) * 1_000_000;
        let mut state = self.state.lock();
        state.last_due_ns = state.last_due_ns.max(due_ns);
        let due_ns = state.last_due_ns;
        state.bytes += bytes.len();
        state.chunks.push_back((due_ns, Bytes::copy_from_slice(bytes)));
        wake(&mut state.reader);
        drop(state);
        let (from, to) = self.link;
        world.note(&format!("{from}>{to} {} {:x}", bytes.len(), hash_for_trace(bytes)));
    }

    fn end(&self) {
        if !std::mem::replace(&mut self.state.lock().has_ended, true) {
            self.send(&[]);
        }
    }

    fn lose_reader(&self) {
        let mut state = self.state.lock();
        state.is_reader_gone = true;
        wake(&mut state.writer);
    }
}

fn hash_for_trace(bytes: &[u8]) -> u64 {
    let mut hash = DefaultHasher::new();
    hash.write(bytes);
    hash.finish()
}

/// One end of a connection.
struct Socket {
    input: Arc<Pipe>,
    output: Arc<Pipe>,
    /// The timer that wakes the reader when the next chunk arrives.
    arrival: Mutex<Option<Pin<Box<Sleep>>>>,
}

impl Socket {
    fn new(input: Arc<Pipe>, output: Arc<Pipe>) -> Self {
        Self { input, output, arrival: Mutex::new(None) }
    }
}

impl SimulatedSocket for Socket {
    fn poll_read_ready(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let is_cut = self.input.world.network.is_cut(self.input.link);
        let mut state = self.input.state.lock();
        let now_ns = self.input.world.network_ns();
        match state.chunks.front() {
            Some((due_ns, _)) if !is_cut && *due_ns <= now_ns => Poll::Ready(Ok(())),
            Some((due_ns, _)) if !is_cut => {
                let mut arrival = Box::pin(sleep(Duration::from_nanos(due_ns - now_ns)));
                drop(state);
                let is_ready = arrival.as_mut().poll(cx);
                *self.arrival.lock() = Some(arrival);
                is_ready.map(Ok)
            }
            _ => {
                state.reader = Some(cx.waker().clone());
                Poll::Pending
            }
        }
    }

    fn try_read(&self, buf: &mut [u8], is_peek: bool) -> io::Result<usize> {
        let is_cut = self.input.world.network.is_cut(self.input.link);
        let mut state = self.input.state.lock();
        let now_ns = self.input.world.network_ns();
        let Some((due_ns, chunk)) = state.chunks.front_mut() else {
            return Err(ErrorKind::WouldBlock.into());
        };
        if is_cut || *due_ns > now_ns {
            return Err(ErrorKind::WouldBlock.into());
        }
        let read = chunk.len().min(buf.len());
        buf[..read].copy_from_slice(&chunk[..read]);
        if is_peek {
            return Ok(read);
        }
        chunk.advance(read);
        // Remove a fully read chunk, but keep the empty end-of-stream marker, so that later reads
        // also return 0.
        if read > 0 && chunk.is_empty() {
            state.chunks.pop_front();
        }
        state.bytes -= read;
        wake(&mut state.writer);
        Ok(read)
    }

    fn poll_write_ready(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut state = self.output.state.lock();
        if state.is_reader_gone {
            return Poll::Ready(Err(ErrorKind::ConnectionReset.into()));
        }
        let capacity = if self.output.delay_ms == 0 { CAPACITY } else { DISTANT_CAPACITY };
        if state.bytes < capacity {
            return Poll::Ready(Ok(()));
        }
        state.writer = Some(cx.waker().clone());
        Poll::Pending
    }

    fn try_write(&self, bytes: &[u8]) -> io::Result<usize> {
        match self.poll_write_ready(&mut Context::from_waker(Waker::noop())) {
            Poll::Pending => Err(ErrorKind::WouldBlock.into()),
            Poll::Ready(ready) => {
                ready?;
                if !bytes.is_empty() {
                    self.output.send(bytes);
                }
                Ok(bytes.len())
            }
        }
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        ready!(self.poll_read_ready(cx))?;
        let read = self.try_read(buf.initialize_unfilled(), false)?;
        buf.advance(read);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_write_ready(cx))?;
        Poll::Ready(self.try_write(bytes))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.output.end();
        Poll::Ready(Ok(()))
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        self.output.end();
        self.input.lose_reader();
    }
}
