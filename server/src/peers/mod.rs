//! The other nodes: their addresses, identities and connections.
//!
//! Raft messages to each node use one stream ([`link`]) with a bounded queue. Messages that do not fit are dropped and
//! reported (R9). All other traffic uses gRPC calls ([`calls`]), which name their sender and receiver
//! ([`introduction`]).

mod calls;
mod full_nodes;
#[cfg(feature = "grpc")]
pub(crate) mod grpc;
#[cfg(not(feature = "grpc"))]
#[path = "no_grpc.rs"]
pub(crate) mod grpc;
pub(crate) mod introduction;
mod lane;
mod link;
mod peer;
pub(crate) mod probe;
mod queue;
pub(crate) mod runs;
pub(crate) mod tickets;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError, RwLock};
use std::time::Duration;

use stator_consensus::{NodeId, PeerMessage};
use stator_replicas::snapshots::outgoing::{Order, Orders};
use tokio::sync::Notify;

pub(crate) use self::calls::{CallFailure, Failed};
#[cfg(feature = "grpc")]
pub(crate) use self::link::PEER_FORMAT;

use self::full_nodes::FullNodes;
use self::grpc::{Channel, Client, Credentials};
use self::introduction::{
    CallerIdentity, OTHER_DIRECTORY, OTHER_NODE, OwnIdentity, REMOVED, Rejection, STALE,
    same_founders,
};
use self::peer::Peer;
use self::queue::{Pool, Pushed, Queue};
use self::runs::{Phase, Runs};
use self::tickets::Tickets;
use crate::clock::cluster::ClusterClock;
use crate::metrics::Metrics;
use crate::runtime::fatal_on_panic;
use stator_replicas::Fatal;
use stator_replicas::disk_space::DiskSpace;
use stator_replicas::host::Outbound;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

pub(crate) struct Peers {
    own: OwnIdentity,
    cluster_id: RwLock<Option<String>>,
    /// The headers that identify this node in every call.
    credentials: RwLock<Credentials>,
    nodes: RwLock<BTreeMap<NodeId, Arc<Peer>>>,
    /// Addresses from the configuration that replace those that the nodes advertise.
    address_overrides: BTreeMap<NodeId, String>,
    /// Limits the bytes that wait in all queues together.
    queues: Arc<Pool>,
    /// The incarnations of the nodes' data directories, from the catalog or from `node.toml`.
    expected: RwLock<BTreeMap<NodeId, u64>>,
    /// The incarnation that each founding node has presented, used until `expected` has one. A new value replaces the
    /// old one until `founders_fixed` is set.
    founders_seen: Mutex<BTreeMap<NodeId, u64>>,
    /// Set once this node may have counted a Raft vote. After that, a founding node is rejected if its data directory changes (R8).
    founders_fixed: AtomicBool,
    /// The connected nodes that accept this node's identity.
    connected: Mutex<BTreeSet<NodeId>>,
    /// Nodes that reject this node's identity, or whose addresses belong to another server, with the last error of
    /// each.
    identity_errors: Mutex<BTreeMap<NodeId, String>>,
    /// Whether another node has rejected this one because this node's id belongs to a different data directory.
    id_taken: AtomicBool,
    /// The nodes that were removed from the cluster. It includes this one once another node has rejected it for that.
    removed: RwLock<BTreeSet<NodeId>>,
    /// Notified when an unknown node calls, so that the list of nodes is read from the catalog again.
    pub(crate) unknown_callers: Notify,
    /// Reports to the hosts that the connection to a node has failed.
    unreachable: Box<dyn Fn(NodeId) + Send + Sync>,
    pub(crate) runs: Arc<Runs>,
    /// Tickets for lanes, for the streams that this node has accepted.
    pub(crate) tickets: Tickets,
    /// Queues requests for the task that sends snapshots.
    snapshots: Orders,
    /// Whether this node's disk or log is full. Each batch of messages reports this to its receiver.
    disk_space: Arc<DiskSpace>,
    /// The nodes that have no space for entries.
    pub(crate) full: FullNodes,
    pub(crate) clock: Arc<ClusterClock>,
    metrics: Arc<Metrics>,
    runtime: tokio::runtime::Handle,
    fatal: Fatal,
}

/// The parts of the node that its connections to peers need.
pub(crate) struct PeerContext {
    /// Reports that the connection to a node has failed: messages on it may be lost.
    pub(crate) unreachable: Box<dyn Fn(NodeId) + Send + Sync>,
    pub(crate) runs: Arc<Runs>,
    pub(crate) snapshots: Orders,
    pub(crate) disk_space: Arc<DiskSpace>,
    pub(crate) clock: Arc<ClusterClock>,
    /// Addresses from the configuration that replace those that the nodes advertise.
    pub(crate) address_overrides: BTreeMap<NodeId, String>,
    /// The maximum bytes of Raft entries in the send queues of all peers together.
    pub(crate) queue_bytes_max: usize,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) runtime: tokio::runtime::Handle,
    /// Called with an error after which the node cannot continue.
    pub(crate) fatal: Fatal,
}

impl Peers {
    pub(crate) fn new(
        own: OwnIdentity,
        cluster_id: Option<String>,
        context: PeerContext,
    ) -> Arc<Self> {
        let PeerContext {
            unreachable,
            runs,
            snapshots,
            disk_space,
            clock,
            address_overrides,
            queue_bytes_max,
            metrics,
            runtime,
            fatal,
        } = context;
        Arc::new(Self {
            queues: Pool::new(queue_bytes_max),
            credentials: RwLock::new(Credentials::new(&own, cluster_id.as_deref())),
            own,
            cluster_id: RwLock::new(cluster_id),
            connected: Mutex::default(),
            identity_errors: Mutex::default(),
            id_taken: AtomicBool::new(false),
            removed: RwLock::default(),
            unknown_callers: Notify::new(),
            nodes: RwLock::default(),
            address_overrides,
            expected: RwLock::default(),
            founders_seen: Mutex::default(),
            founders_fixed: AtomicBool::new(false),
            unreachable,
            runs,
            tickets: Tickets::default(),
            snapshots,
            disk_space,
            full: FullNodes::default(),
            clock,
            metrics,
            runtime,
            fatal,
        })
    }

    pub(crate) fn identity(&self) -> &OwnIdentity {
        &self.own
    }

    /// The cluster's id, once it is known.
    pub(crate) fn cluster_id(&self) -> Option<String> {
        self.cluster_id.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(crate) fn set_cluster_id(&self, id: &str) {
        let credentials = Credentials::new(&self.own, Some(id));
        *self.credentials.write().unwrap_or_else(PoisonError::into_inner) = credentials;
        *self.cluster_id.write().unwrap_or_else(PoisonError::into_inner) = Some(id.to_owned());
    }

    /// Stores the error of a failed call if it is an identity rejection, and otherwise clears the node's stored
    /// identity error. Returns the text to report.
    fn record_failure(&self, node: NodeId, failed: &Failed) -> String {
        let why = &failed.message;
        let identity_errors = failed.refusal.as_deref().map(|reason| match reason {
            OTHER_NODE => format!("the address of node {node} belongs to another node: {why}"),
            _ => format!("node {node} refuses this node: {why}"),
        });
        match failed.refusal.as_deref() {
            Some(OTHER_DIRECTORY) => self.id_taken.store(true, Ordering::Release),
            Some(STALE) => self.runs.enter(Phase::Refused(node)),
            Some(REMOVED) => self.revoke(self.own.node),
            _ => {}
        }
        self.set_identity_error(node, identity_errors.clone());
        identity_errors.unwrap_or_else(|| why.clone())
    }

    /// Sets or clears the current identity error at a node's address.
    fn set_identity_error(&self, node: NodeId, why: Option<String>) {
        let mut identity_errors =
            self.identity_errors.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(why) = why else {
            identity_errors.remove(&node);
            return;
        };
        if identity_errors.get(&node) != Some(&why) {
            tracing::warn!("{why}");
            identity_errors.insert(node, why);
        }
    }

    /// Checks that the server that accepted a stream is `node`. If so, marks the node as connected and returns true.
    ///
    /// The address may lead to a different node, whose incarnation must not be stored for this id. Such a node usually
    /// rejects the stream itself, but it cannot if it has the same id and the call names no incarnation.
    fn check_acceptor(&self, node: NodeId, address: &str, from: Option<(NodeId, u64)>) -> bool {
        let acceptor = match from {
            Some((other, _)) if other != node => format!("node {other}"),
            Some((_, incarnation)) if !self.has_directory(node, incarnation) => {
                "a node with another data directory".to_owned()
            }
            Some(_) => {
                self.set_identity_error(node, None);
                self.connected.lock().unwrap_or_else(PoisonError::into_inner).insert(node);
                return true;
            }
            None => "a server that does not identify itself as a node".to_owned(),
        };
        let why = format!("the address {address} of node {node} leads to {acceptor}");
        self.set_identity_error(node, Some(why));
        false
    }

    /// Whether `incarnation` identifies the data directory of `node`. If no incarnation is expected yet, `accept_founder` decides.
    fn has_directory(&self, node: NodeId, incarnation: u64) -> bool {
        match self.expected(node) {
            Some(known) => known == incarnation,
            None => self.accept_founder(node, incarnation),
        }
    }

    /// Marks a node as disconnected, until a new connection passes `check_acceptor`.
    fn mark_disconnected(&self, node: NodeId) {
        self.connected.lock().unwrap_or_else(PoisonError::into_inner).remove(&node);
    }

    /// Whether a node is connected and accepts this node's identity.
    pub(crate) fn is_connected(&self, node: NodeId) -> bool {
        self.connected.lock().unwrap_or_else(PoisonError::into_inner).contains(&node)
    }

    /// Pins each founding node to the incarnation that it last presented, so that a different one is rejected.
    pub(crate) fn fix_founders(&self) {
        // Hold the lock, so that a concurrent `accept_founder` cannot replace an incarnation after this returns.
        let _guard = self.founders_seen.lock().unwrap_or_else(PoisonError::into_inner);
        self.founders_fixed.store(true, Ordering::Release);
    }

    /// Whether another node has rejected this one because this node's id belongs to a different data directory.
    pub(crate) fn is_id_taken(&self) -> bool {
        self.id_taken.load(Ordering::Acquire)
    }

    /// The errors of nodes that reject this node's identity or are not at their addresses.
    pub(crate) fn identity_errors(&self) -> Vec<String> {
        let identity_errors = self.identity_errors.lock().unwrap_or_else(PoisonError::into_inner);
        identity_errors.values().cloned().collect()
    }

    /// Returns a client for calls to a node. If the connection leads to another node, that node rejects them.
    pub(crate) fn client_on(&self, node: NodeId, channel: Channel) -> Client {
        let credentials = self.credentials.read().unwrap_or_else(PoisonError::into_inner).clone();
        Client::new(channel, credentials.to(node, self.expected(node)))
    }

    /// Sets the address of a node, and connects to it if it is new.
    pub(crate) fn set_address(self: &Arc<Self>, node: NodeId, address: &str) {
        let mut nodes = self.nodes.write().unwrap_or_else(PoisonError::into_inner);
        if node == self.own.node || self.is_removed(node) {
            return;
        }
        if let Some(peer) = nodes.get(&node) {
            address.clone_into(&mut peer.address.lock().unwrap_or_else(PoisonError::into_inner));
            return;
        }
        let peer = Arc::new(Peer::new(address, Queue::new(&self.queues)));
        nodes.insert(node, peer.clone());
        let link = link::Link { node, peers: Arc::downgrade(self), peer };
        let link = fatal_on_panic(self.fatal.clone(), "the stream to a node", link.run());
        self.runtime.spawn(link);
    }

    /// Refuses a node for good, and ends the streams to and from it.
    pub(crate) fn revoke(&self, node: NodeId) {
        self.removed.write().unwrap_or_else(PoisonError::into_inner).insert(node);
        self.nodes.write().unwrap_or_else(PoisonError::into_inner).remove(&node);
        self.set_identity_error(node, None);
        self.runs.forget(node);
    }

    /// Whether a node was removed from the cluster.
    pub(crate) fn is_removed(&self, node: NodeId) -> bool {
        self.removed.read().unwrap_or_else(PoisonError::into_inner).contains(&node)
    }

    /// Sets the incarnation of a node's data directory, as the catalog or `node.toml` knows it.
    pub(crate) fn set_incarnation(&self, node: NodeId, incarnation: u64) {
        self.expected.write().unwrap_or_else(PoisonError::into_inner).insert(node, incarnation);
    }

    /// Returns the incarnation of a node's data directory as recorded in the catalog or `node.toml`.
    fn expected(&self, node: NodeId) -> Option<u64> {
        self.expected.read().unwrap_or_else(PoisonError::into_inner).get(&node).copied()
    }

    /// Checks the identity of a node that calls, and whether the call is for this node.
    ///
    /// # Errors
    /// The caller is not a known member, its identity does not match, or the call is for another node.
    pub(crate) fn admit(&self, caller: &CallerIdentity<'_>) -> Result<NodeId, Rejection> {
        let node = caller.node;
        let theirs = caller.cluster_id;
        match self.cluster_id().filter(|_| !theirs.is_empty()) {
            Some(ours) if ours == theirs => {}
            Some(ours) => return Err(Rejection::OtherCluster { theirs: theirs.to_owned(), ours }),
            // The caller or this node does not know the cluster's id yet, so compare their lists of founding nodes.
            None if same_founders(self.own.founders_text(), caller.founders) => {}
            None => {
                return Err(Rejection::OtherFounders {
                    theirs: caller.founders.to_owned(),
                    ours: self.own.founders_text().to_owned(),
                });
            }
        }
        if let Some((meant, directory)) = caller.to
            && (meant != self.own.node || directory.is_some_and(|it| it != self.own.incarnation))
        {
            return Err(Rejection::OtherNode { meant, own: self.own.node });
        }
        if node.0 == 0 || node == self.own.node {
            return Err(Rejection::NotAMember(node));
        }
        if self.is_removed(node) {
            return Err(Rejection::Removed(node));
        }
        let is_founder =
            usize::try_from(node.0).is_ok_and(|number| number <= self.own.founders().count());
        match self.expected(node) {
            Some(known) if known == caller.incarnation => Ok(node),
            Some(_) => Err(Rejection::OtherDirectory(node)),
            None if !is_founder => Err(Rejection::NotAMember(node)),
            None if self.accept_founder(node, caller.incarnation) => Ok(node),
            None => Err(Rejection::Twin(node)),
        }
    }

    /// Records a founding node's incarnation, and returns whether it is accepted. After `fix_founders`, it must match
    /// the one already recorded.
    fn accept_founder(&self, node: NodeId, incarnation: u64) -> bool {
        let mut founders_seen = self.founders_seen.lock().unwrap_or_else(PoisonError::into_inner);
        let known = founders_seen.entry(node).or_insert(incarnation);
        if !self.founders_fixed.load(Ordering::Acquire) {
            *known = incarnation;
        }
        *known == incarnation
    }

    /// The incarnation of a node's data directory, if any is known.
    pub(crate) fn incarnation(&self, node: NodeId) -> Option<u64> {
        let founders_seen = || {
            self.founders_seen.lock().unwrap_or_else(PoisonError::into_inner).get(&node).copied()
        };
        self.expected(node).or_else(founders_seen)
    }

    /// The address that a node advertises, which is also sent to other nodes.
    pub(crate) fn address(&self, node: NodeId) -> Option<String> {
        let peer = self.peer(node)?;
        Some(peer.address.lock().unwrap_or_else(PoisonError::into_inner).clone())
    }

    /// The address at which this node connects to another one.
    pub(crate) fn connect_address(&self, node: NodeId) -> Option<String> {
        let advertised = self.address(node)?;
        Some(self.address_overrides.get(&node).cloned().unwrap_or(advertised))
    }

    /// Lists all other nodes that are known.
    pub(crate) fn nodes(&self) -> Vec<NodeId> {
        self.nodes.read().unwrap_or_else(PoisonError::into_inner).keys().copied().collect()
    }

    fn peer(&self, node: NodeId) -> Option<Arc<Peer>> {
        self.nodes.read().unwrap_or_else(PoisonError::into_inner).get(&node).cloned()
    }
}

/// Sends the hosts' Raft messages to other nodes.
impl Outbound for Peers {
    fn send(&self, node: NodeId, message: PeerMessage) -> bool {
        let pushed = self.peer(node).map_or(Pushed::Closed, |peer| peer.queue.push(message));
        if pushed == Pushed::Full {
            self.metrics.peer_dropped();
        }
        pushed == Pushed::Queued
    }

    fn ping(&self, node: NodeId) {
        if let Some(peer) = self.peer(node) {
            peer.queue.ping();
        }
    }

    fn flush_messages(&self) {
        for peer in self.nodes.read().unwrap_or_else(PoisonError::into_inner).values() {
            peer.flush_messages(self);
        }
    }

    fn order_snapshot(&self, order: Order) {
        // This fails only while the node is stopping.
        let _ = self.snapshots.send(order);
    }
}

#[cfg(test)]
mod tests;
