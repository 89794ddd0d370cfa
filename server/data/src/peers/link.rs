//! The stream of messages to one node. It is opened again whenever it breaks. If the node supports
//! lanes, the messages use a [`lane`](super::lane) instead, and the stream stays open beside it.

use std::pin::pin;
use std::sync::{Arc, Weak};
use std::time::Duration;

use stator_consensus::{Class, NodeId, PeerMessage};
use stator_model::backoff::Backoff;
use stator_proto::peer::v1 as wire;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::grpc::{Channel, Client, connect};
use super::lane::Lane;
use super::runs::Phase;
use super::{Peer, Peers};
use stator_replicas::disk_space::Full;

/// The version of the format between nodes.
pub const PEER_FORMAT: u32 = 1;

/// The first pause before reconnecting. It doubles after each failed attempt.
const PAUSE_MIN: Duration = Duration::from_millis(20);
/// The longest pause between attempts to connect.
const PAUSE_MAX: Duration = Duration::from_millis(500);
/// How long the node may take to accept the stream. A proxy can accept the connection of a node
/// that is down.
const ACCEPT_TIMEOUT: Duration = Duration::from_secs(5);
/// How often an idle connection sends a ping and checks whether it is still needed.
const PING_EVERY: Duration = Duration::from_secs(1);
/// The maximum number of frames queued for the gRPC stream.
const FRAMES_MAX: usize = 4;

/// The task that keeps a stream to a node open. It ends when `peers` is dropped, or the node is
/// removed.
pub(crate) struct Link {
    pub(crate) node: NodeId,
    pub(crate) peers: Weak<Peers>,
    pub(super) peer: Arc<Peer>,
}

impl Link {
    pub(crate) async fn run(self) {
        let mut backoff = Backoff::new(PAUSE_MIN, PAUSE_MAX);
        while let Some(peers) = self.peers.upgrade() {
            let Some(address) = peers.connect_address(self.node) else { return };
            let is_recovering = peers.runs.phase() == Phase::Recovering;
            drop(peers);
            if is_recovering {
                tokio::time::sleep(PAUSE_MIN).await;
                continue;
            }
            let connected = self.stream(&address).await;
            if let Some(peers) = self.peers.upgrade() {
                peers.runs.mark_asked(self.node);
                peers.mark_disconnected(self.node);
            }
            // Remove the lane, so that hosts stop writing to it.
            self.peer.set_lane(None);
            if self.peer.queue.close() || connected {
                let Some(peers) = self.peers.upgrade() else { return };
                (peers.unreachable)(self.node);
            }
            if connected {
                backoff.reset();
            }
            tokio::time::sleep(backoff.next_pause()).await;
        }
    }

    /// Returns a client on a connection, and the frame that identifies this node.
    fn client_and_hello(&self, channel: Channel) -> Option<(Client, wire::PeerFrame)> {
        let peers = self.peers.upgrade()?;
        Some((peers.client_on(self.node, channel), hello(&peers)))
    }

    /// Connects, and sends messages until the stream breaks. Returns whether the node had accepted
    /// it.
    async fn stream(&self, address: &str) -> bool {
        let Some(dialer) = self.peers.upgrade().map(|peers| peers.dialer.clone()) else {
            return false;
        };
        let Ok(channel) = connect(address, &dialer).await else {
            if let Some(peers) = self.peers.upgrade() {
                peers.set_identity_error(self.node, None);
            }
            return false;
        };
        let Some((client, hello)) = self.client_and_hello(channel) else { return false };
        let (frames, outgoing) = mpsc::channel(FRAMES_MAX);
        if frames.send(hello).await.is_err() {
            return false;
        }
        let known_run = self.peers.upgrade().and_then(|peers| peers.runs.of(self.node));
        let opening = client.messages(ReceiverStream::new(outgoing), known_run);
        let Ok(answer) = tokio::time::timeout(ACCEPT_TIMEOUT, opening).await else {
            tracing::warn!(
                node = self.node.0,
                address,
                "a node did not accept this node's messages in time"
            );
            return false;
        };
        let Some(peers) = self.peers.upgrade() else { return false };
        let mut incoming = match answer {
            Ok(incoming) if peers.check_acceptor(self.node, address, incoming.from) => incoming,
            Ok(_) => return false,
            Err(failed) => {
                peers.record_failure(self.node, &failed);
                tracing::warn!(node = self.node.0, address, status = %failed, "a node refused this node's messages");
                return false;
            }
        };
        peers.runs.mark_asked(self.node);
        peers.clock.hear(self.node, incoming.wall_ms);
        drop(peers);
        let forward_ticket = incoming.forward_ticket;
        let lane = match incoming.ticket {
            Some(ticket) => Lane::open(address, ticket, &dialer).await.ok().map(Arc::new),
            None => None,
        };
        self.peer.set_lane(lane.clone());
        let sink = BatchSink { lane, frames };
        let queue = &self.peer.queue;
        queue.open();
        // A batch announces this node's run (R34).
        queue.ping();
        let mut forwards = pin!(async {
            if let Some(ticket) = forward_ticket {
                self.peer.forwards.keep_open(address, ticket, &dialer).await;
            }
            std::future::pending::<()>().await;
        });
        loop {
            tokio::select! {
                biased;
                () = &mut forwards => {}
                () = queue.wait() => {
                    let next = || {
                        let peers = self.peers.upgrade()?;
                        self.peer.next(&peers)
                    };
                    // When the stream ends, the lane ends too, even if batches are still to be
                    // written.
                    let sent = tokio::select! {
                        biased;
                        sent = sink.send(next) => sent,
                        () = incoming.end() => false,
                    };
                    if !sent {
                        return true;
                    }
                }
                // The other node has closed the stream, or the connection has failed.
                () = incoming.end() => return true,
                // Check regularly whether this link is still needed, and show that this node is
                // alive.
                () = tokio::time::sleep(PING_EVERY) => queue.ping(),
            }
            if self.peers.upgrade().is_none_or(|peers| peers.is_removed(self.node)) {
                return true;
            }
        }
    }
}

/// Where batches are sent.
struct BatchSink {
    lane: Option<Arc<Lane>>,
    /// The stream, which must stay open beside a lane.
    frames: mpsc::Sender<wire::PeerFrame>,
}

impl BatchSink {
    /// Sends all pending batches. Returns false if the connection has failed.
    async fn send(&self, mut next: impl FnMut() -> Option<wire::MessageBatch>) -> bool {
        if let Some(lane) = &self.lane {
            return lane.write_all(next).await.is_ok();
        }
        while let Some(batch) = next() {
            let frame = wire::peer_frame::Frame::Batch(batch);
            if self.frames.send(wire::PeerFrame { frame: Some(frame) }).await.is_err() {
                return false;
            }
        }
        true
    }
}

/// The first frame of a stream, which identifies this node.
pub(crate) fn hello(peers: &Peers) -> wire::PeerFrame {
    let own = peers.identity();
    let listeners = peers.listeners.read().get(&own.node).cloned().unwrap_or_default();
    wire::PeerFrame {
        frame: Some(wire::peer_frame::Frame::Hello(wire::Hello {
            format_version: PEER_FORMAT,
            cluster_id: peers.cluster_id().unwrap_or_default(),
            node_id: own.node.0,
            incarnation: own.incarnation,
            founders: own.founders_text().to_owned(),
            runs: peers.runs.own().into_iter().map(Into::into).collect(),
            listeners: listeners.iter().map(ToString::to_string).collect(),
        })),
    }
}

/// Builds a batch of messages. It also carries this node's wall clock, run and write limit, and
/// whether its disk or log is full.
pub(super) fn batch(messages: Vec<PeerMessage>, peers: &Peers) -> wire::MessageBatch {
    let full = peers.disk_space.full();
    let messages = messages.into_iter().map(|message| wire::GroupMessage {
        group: message.group.0,
        from_replica: message.from.0,
        to_replica: message.to.0,
        message: message.payload,
        message_class: match message.class {
            Class::Control | Class::Snapshot => wire::MessageClass::Control,
            Class::Entries => wire::MessageClass::Entries,
            Class::Rest => wire::MessageClass::Rest,
        }
        .into(),
    });
    wire::MessageBatch {
        messages: messages.collect(),
        refuses_entries: full.is_some(),
        log_full: full == Some(Full::Log),
        write_limit: peers.write_limits.own(),
        wall_ms: peers.clock.machine_ms(),
        run: peers.runs.announced().map(Into::into),
    }
}
