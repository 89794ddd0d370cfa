//! The connections and the queue of one other node.

use std::sync::Arc;

use stator_model::sync::{Mutex, RwLock};
use stator_proto::peer::v1 as wire;

use super::calls::Connection;
use super::lane::Lane;
use super::queue::Queue;
use super::round_trips::CallTimes;
use super::{ForwardLane, Peers, link};

pub struct Peer {
    pub(super) address: Mutex<String>,
    pub queue: Queue,
    /// The lane to the node, while there is one.
    lane: RwLock<Option<Arc<Lane>>>,
    pub(super) forwards: ForwardLane,
    pub(super) connection: Mutex<Connection>,
    pub(super) call_times: Mutex<CallTimes>,
}

impl Peer {
    /// Creates the state for a peer at `address`, without connecting.
    pub(super) fn new(address: &str, queue: Queue) -> Self {
        let (lane, forwards, connection, call_times) = Default::default();
        let address = Mutex::new(address.to_owned());
        Self { address, queue, lane, forwards, connection, call_times }
    }

    pub(super) fn set_lane(&self, lane: Option<Arc<Lane>>) {
        *self.lane.write() = lane;
    }

    /// Takes the next batch from the queue.
    pub(super) fn next(&self, peers: &Peers) -> Option<wire::MessageBatch> {
        self.queue.take().map(|messages| link::batch(messages, peers))
    }

    /// Sends the waiting messages: at once if there is a lane that accepts them, otherwise by the
    /// link's task.
    pub(super) fn flush_messages(&self, peers: &Peers) {
        if !self.queue.take_needs_send() {
            return;
        }
        let lane = self.lane.read();
        let next = || self.next(peers);
        let is_sent = lane.as_ref().is_some_and(|lane| lane.write_now(next));
        // Leave the remaining messages to the `Link` task, so that the host does not wait.
        if !is_sent || !self.queue.is_empty() {
            self.queue.wake();
        }
    }
}
