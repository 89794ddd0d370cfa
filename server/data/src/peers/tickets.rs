//! Tickets for lanes between nodes: a node issues one when it accepts a gRPC message stream, and
//! the sender presents it to open a lane. See [`stator_proto::lane::PEER_HELLO`].

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use stator_consensus::NodeId;
use stator_machine::random;
use stator_model::sync::Mutex;
use tokio::sync::Notify;

/// The valid tickets, by their numbers.
#[derive(Debug, Default)]
pub struct Tickets(Arc<Mutex<ValidTickets>>);

type ValidTickets = BTreeMap<u64, Arc<Stream>>;

/// A stream of messages that this node has accepted.
#[derive(Debug)]
pub struct Stream {
    pub from: NodeId,
    pub incarnation: u64,
    /// Whether the lane for messages was opened.
    has_lane: AtomicBool,
    /// Notified when that lane has ended.
    pub over: Notify,
    /// Notified when the stream has ended, which also ends the lane.
    pub left: Notify,
}

/// Allows the sender of a stream to open one lane for messages, and lanes for forwarded requests.
/// Dropping the ticket revokes it, and ends the lane for messages.
#[derive(Debug)]
pub struct Ticket {
    pub name: u64,
    pub stream: Arc<Stream>,
    tickets: Arc<Mutex<ValidTickets>>,
}

impl Tickets {
    /// Creates a ticket for a stream.
    pub fn give(&self, from: NodeId, incarnation: u64) -> Ticket {
        let (has_lane, over, left) = Default::default();
        let stream = Arc::new(Stream { from, incarnation, has_lane, over, left });
        // Random, so that a node cannot use the ticket of another one by mistake. It is no secret:
        // with TLS, a lane needs a node's certificate.
        let name = random();
        let mut held = self.0.lock();
        held.insert(name, stream.clone());
        Ticket { name, stream, tickets: self.0.clone() }
    }

    /// Returns the stream of a valid ticket.
    pub fn find(&self, name: u64) -> Option<Arc<Stream>> {
        self.0.lock().get(&name).cloned()
    }

    /// Redeems a ticket for the lane for messages. Returns `None` if it is unknown or already used.
    pub fn take(&self, name: u64) -> Option<Arc<Stream>> {
        self.find(name).filter(|stream| !stream.has_lane.swap(true, Ordering::Relaxed))
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        self.tickets.lock().remove(&self.name);
        self.stream.left.notify_one();
    }
}
