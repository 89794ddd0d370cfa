//! A relay to a node, which can block bytes in each direction.
//!
//! Blocked bytes are delayed and not lost, and the connection stays open. To both ends, this looks
//! like a network that drops every packet for some time. The traffic from one node to another has
//! one [`Way`], even if it uses several connections, opened by either node.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, watch};

/// The maximum number of open connections. Further connections wait to be accepted.
const CONNECTIONS_MAX: usize = 256;

/// One direction of traffic. It is open unless it is blocked.
#[derive(Clone, Debug, Default)]
pub struct Way {
    holds: Arc<watch::Sender<usize>>,
    plain_bytes: Arc<AtomicU64>,
}

impl Way {
    /// Blocks the traffic until a matching call of `release`. Calls can be nested.
    pub fn hold(&self) {
        self.holds.send_modify(|holds| *holds += 1);
    }

    /// Undoes one `hold`. Traffic resumes when no holds remain.
    pub fn release(&self) {
        self.holds.send_modify(|holds| *holds = holds.saturating_sub(1));
    }

    /// The bytes that have passed on connections without TLS.
    pub fn plain_bytes(&self) -> u64 {
        self.plain_bytes.load(Ordering::Relaxed)
    }

    async fn open(&self) {
        // `wait_for` cannot fail, because `self` keeps the channel's sender alive.
        let _ = self.holds.subscribe().wait_for(|holds| *holds == 0).await;
    }
}

/// A TCP proxy in front of a node. Tests connect through it, so that they can block the traffic.
#[derive(Debug)]
pub struct Relay {
    /// The address to connect to.
    pub address: SocketAddr,
    listening: tokio::task::JoinHandle<()>,
}

impl Relay {
    /// Starts a relay to the address in `node`, and closes new connections while that is `None`.
    /// `there` controls the traffic to the node, and `back` the traffic from it.
    pub fn start(node: watch::Receiver<Option<SocketAddr>>, there: Way, back: Way) -> Self {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
        listener.set_nonblocking(true).expect("set");
        let address = listener.local_addr().expect("an address");
        let listener = TcpListener::from_std(listener).expect("a listener");
        let listening = tokio::spawn(async move {
            let room = Arc::new(Semaphore::new(CONNECTIONS_MAX));
            while let Ok(leave) = room.clone().acquire_owned().await {
                let Ok((from, _)) = listener.accept().await else { continue };
                let (node, there, back) = (node.clone(), there.clone(), back.clone());
                tokio::spawn(async move {
                    there.open().await;
                    let at = *node.borrow();
                    if let Some(at) = at
                        && let Ok(to) = TcpStream::connect(at).await
                    {
                        carry(from, to, there, back).await;
                    }
                    drop(leave);
                });
            }
        });
        Self { address, listening }
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.listening.abort();
    }
}

async fn carry(from: TcpStream, to: TcpStream, there: Way, back: Way) {
    // Disable Nagle's algorithm, so that the relay does not delay small messages.
    let _ = (from.set_nodelay(true), to.set_nodelay(true));
    let ((from_in, from_out), (to_in, to_out)) = (from.into_split(), to.into_split());
    tokio::join!(pass(from_in, to_out, there), pass(to_in, from_out, back));
}

/// Forwards bytes until either end is closed, and then closes the other end.
async fn pass(from: OwnedReadHalf, to: OwnedWriteHalf, way: Way) {
    let mut bytes = vec![0; 64 << 10];
    let mut is_plain = None;
    loop {
        if from.readable().await.is_err() {
            return;
        }
        way.open().await;
        let count = match from.try_read(&mut bytes) {
            Ok(0) => return,
            Ok(count) => count,
            Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => continue,
            Err(_) => return,
        };
        // Both directions of TLS begin with a record of the handshake.
        if *is_plain.get_or_insert(bytes[0] != 0x16) {
            way.plain_bytes.fetch_add(count as u64, Ordering::Relaxed);
        }
        let mut rest = &bytes[..count];
        while !rest.is_empty() {
            if to.writable().await.is_err() {
                return;
            }
            way.open().await;
            match to.try_write(rest) {
                Ok(count) => rest = &rest[count..],
                Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => {}
                Err(_) => return,
            }
        }
    }
}
