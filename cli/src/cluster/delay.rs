//! `stator cluster --delay`: a distant network between the nodes of one machine.
//!
//! The node that opens a connection passes it through a relay in its own process, below TLS. The
//! relay holds the bytes of each direction for half a round trip, and keeps reading meanwhile.
//! Listeners take no part, so clients are never delayed.

use std::io;
use std::net::Ipv4Addr;
use std::pin::pin;
use std::time::{Duration, Instant};

use stator_machine::socket::{Dialer, Handshake, Socket};
use stator_machine::{MachineFuture, net};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, mpsc};

/// The bytes in flight in one direction. Like TCP's window, it blocks a faster sender.
const WINDOW_BYTES: usize = 4 << 20;
const CHUNK_BYTES: usize = 64 << 10;
/// The share of the window that each chunk takes besides its bytes.
const CHUNK_OVERHEAD: usize = 64;
/// How long one direction may outlast the other. A paused node never closes its side.
const HALF_OPEN_TIMEOUT: Duration = Duration::from_secs(10);
/// How late tokio's timer can fire on an idle machine.
const TIMER_ERROR: Duration = Duration::from_millis(2);

/// Delays the connections of a dialer.
pub(super) struct Delayed<F> {
    pub(super) dialer: Dialer,
    /// Returns the round trip to the node with a port.
    pub(super) round_trip: F,
}

impl<F: Fn(u16) -> io::Result<Duration> + Clone + Send + Sync + 'static> Handshake for Delayed<F> {
    fn perform(&self, host: &str, stream: net::TcpStream) -> MachineFuture<io::Result<Socket>> {
        let (dialer, round_trip) = (self.dialer.clone(), self.round_trip.clone());
        let host = host.to_owned();
        Box::pin(async move {
            let mut stream = stream.into_real().ok_or(io::ErrorKind::Unsupported)?;
            let port = stream.peer_addr()?.port();
            let round_trip = round_trip(port)?;
            if !round_trip.is_zero() {
                // TCP's handshake takes a round trip, too.
                tokio::time::sleep(round_trip).await;
                let (own, relayed) = socket_pair().await?;
                tokio::spawn(relay(relayed, stream, round_trip / 2));
                stream = own;
            }
            dialer.prepare(&format!("{host}:{port}"), stream.into()).await
        })
    }
}

async fn socket_pair() -> io::Result<(TcpStream, TcpStream)> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
    let connected = TcpStream::connect(listener.local_addr()?).await?;
    let (accepted, from) = listener.accept().await?;
    if from != connected.local_addr()? {
        return Err(io::Error::other("another program has connected to the relay of --delay"));
    }
    accepted.set_nodelay(true)?;
    Ok((connected, accepted))
}

async fn relay(near: TcpStream, far: TcpStream, one_way: Duration) {
    let ((from_near, to_near), (from_far, to_far)) = (near.into_split(), far.into_split());
    let outward = pin!(copy_delayed(from_near, to_far, one_way));
    let inward = pin!(copy_delayed(from_far, to_near, one_way));
    let (_, other) = futures::future::select(outward, inward).await.into_inner();
    let _ = tokio::time::timeout(HALF_OPEN_TIMEOUT, other).await;
}

/// Writes each byte `delay` after it was read, and returns `delay` after `from` has ended.
async fn copy_delayed(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    delay: Duration,
) -> io::Result<()> {
    let window = Semaphore::new(WINDOW_BYTES);
    let (queue, mut queued) = mpsc::unbounded_channel();
    let read = async {
        let mut buffer = vec![0; CHUNK_BYTES];
        loop {
            // An empty chunk marks the end, also of a broken connection.
            let length = from.read(&mut buffer).await.unwrap_or(0);
            let permit = window.acquire_many((length + CHUNK_OVERHEAD) as u32).await;
            let _ = queue.send((Instant::now() + delay, buffer[..length].to_vec(), permit));
            if length == 0 {
                return Ok(());
            }
        }
    };
    let write = async {
        while let Some((due, chunk, _permit)) = queued.recv().await {
            sleep_until(due).await;
            if chunk.is_empty() {
                break;
            }
            to.write_all(&chunk).await?;
        }
        to.shutdown().await
    };
    tokio::try_join!(read, write).map(drop)
}

/// A thread sleeps for the last part, because tokio's timer would double a round trip of 2 ms.
async fn sleep_until(due: Instant) {
    let left = move || due.saturating_duration_since(Instant::now());
    if let Some(coarse) = left().checked_sub(TIMER_ERROR) {
        tokio::time::sleep(coarse).await;
    }
    if !left().is_zero() {
        let _ = tokio::task::spawn_blocking(move || std::thread::sleep(left())).await;
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn a_whole_window_is_in_flight_and_no_more() {
        let mut source = tokio::io::repeat(1).take(2 * WINDOW_BYTES as u64);
        let mut arrived = Vec::new();
        let copy = copy_delayed(&mut source, &mut arrived, Duration::from_secs(3600));
        assert!(tokio::task::unconstrained(copy).now_or_never().is_none());
        assert_eq!((source.limit(), arrived.len()), (WINDOW_BYTES as u64, 0));
    }

    #[tokio::test]
    async fn bytes_and_the_end_arrive_in_order_and_never_early() -> io::Result<()> {
        const ROUND_TRIP: Duration = Duration::from_millis(20);
        let (stream, mut echo) = socket_pair().await?;
        tokio::spawn(async move {
            let (mut from, mut to) = echo.split();
            tokio::io::copy(&mut from, &mut to).await
        });
        let delayed = Delayed { dialer: Dialer::default(), round_trip: |_| Ok(ROUND_TRIP) };
        let (mut from, mut to) = delayed.perform("127.0.0.1", stream.into()).await?.into_split();
        let begun = Instant::now();
        to.write_u8(7).await?;
        assert_eq!(from.read_u8().await?, 7);
        assert!(begun.elapsed() >= ROUND_TRIP);

        let sent = Vec::from_iter(0..251_u8).repeat(WINDOW_BYTES / 200);
        let mut received = Vec::new();
        let send = async {
            to.write_all(&sent).await?;
            to.shutdown().await
        };
        tokio::try_join!(send, from.read_to_end(&mut received))?;
        assert!(received == sent);
        Ok(())
    }
}
