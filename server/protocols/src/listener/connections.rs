//! Limits the number of connections. Clients and nodes have separate limits, so that many clients
//! cannot disconnect the cluster's nodes.
//!
//! Clients and nodes use the same port, and only the first call shows which has connected. Until
//! then, a connection counts as waiting. So does one in its TLS handshake, and one whose caller is
//! not recognized (S4). If too many are waiting, the address with the most of them loses its oldest.
//! So strangers cannot keep out new clients. In a burst, each connection first gets a second for its
//! call, while new ones stay in the queue of the operating system. That ends if one stays silent.
//!
//! A client over the limit takes the place of the HTTP/1.1 connection that has been idle for the
//! longest time. Without one, its call is refused, and its connection still counts as waiting.

use std::collections::{BTreeMap, VecDeque};
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::task::{Context, Poll};
use std::time::Duration;

use futures::task::AtomicWaker;
use stator_model::arrivals::Arrivals;
use stator_model::sync::Mutex;
use stator_server_base::config::waiting_connections_max;
use stator_server_base::metrics::Metrics;
use stator_server_control::membership::joining::NODES_MAX;
use stator_server_data::identity::{Origin, Transport};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;
use tonic::{Extensions, Status};

use super::answers::{AnswerBudget, ConnectionAnswers};
use super::budget::{ConnectionBudget, RequestBudget};

/// The maximum number of connections of other nodes. Each node has one for its stream of messages,
/// two for lanes, one for calls, and one for each snapshot.
const PEERS_MAX: usize = 5 * NODES_MAX;
/// A waiting connection is not closed for a new one before it has this age.
const GRACE_TIME: Duration = Duration::from_secs(1);
/// How often to check whether a new connection may be accepted, while too many are waiting.
const FULL_PAUSE: Duration = Duration::from_millis(10);
/// How long a connection may wait for its first call.
const WAITING_TIME: Duration = Duration::from_secs(10);

/// The maximum number of concurrent streams of pages on one connection. It keeps one client from
/// taking all of the node's stream permits.
const PAGE_STREAMS_MAX: usize = 64;
/// The maximum number of concurrent streams of the standard gRPC services on one connection. A
/// client watches one or two services, and can start again before its old stream has ended.
const STANDARD_STREAMS_MAX: usize = 4;

/// The connections of a node.
pub struct ConnectionLimits {
    clients: Arc<Semaphore>,
    peers: Arc<Semaphore>,
    /// Connections without a call, oldest first. Some may have ended or made their first call.
    waiting: Mutex<VecDeque<Weak<ConnectionState>>>,
    waiting_max: usize,
    /// When a connection that had used up its [`GRACE_TIME`] was last in the way of a new one.
    silent_at: Mutex<Option<Instant>>,
    idle: Mutex<IdleConnections>,
    requests: Arc<RequestBudget>,
    answers: Arc<AnswerBudget>,
    /// The plain HTTP requests of all connections.
    arrivals: Arrivals,
    metrics: Arc<Metrics>,
}

/// The connections of clients that wait for their next request, in the order in which they began to.
#[derive(Default)]
struct IdleConnections {
    by_turn: BTreeMap<u64, Weak<ConnectionState>>,
    next_turn: u64,
}

/// A connection may be closed for a new one until this is dropped.
pub(super) struct Idle {
    limits: Arc<ConnectionLimits>,
    turn: u64,
}

impl Drop for Idle {
    fn drop(&mut self) {
        self.limits.idle.lock().by_turn.remove(&self.turn);
    }
}

/// The limits and the state of one connection.
pub struct ConnectionState {
    limits: Arc<ConnectionLimits>,
    address: IpAddr,
    /// Set once the node knows it, if the node has certificates.
    pub(super) transport: OnceLock<Transport>,
    started: Instant,
    /// One of the permits for clients, or of those for nodes.
    permit: Mutex<Option<OwnedSemaphorePermit>>,
    cut: AtomicBool,
    /// Whether the node has read the end of the client's input.
    pub(super) has_input_ended: AtomicBool,
    /// Wakes the task that reads from and writes to the connection when it is closed.
    driver: AtomicWaker,
    /// The bytes of requests that are being received.
    pub(super) budget: Arc<ConnectionBudget>,
    /// The answers that the client has to read.
    pub(super) answers: Arc<ConnectionAnswers>,
    /// Permits for streams of pages.
    pub(super) page_streams: Arc<Semaphore>,
    /// Permits for streams of reflection and health.
    pub(super) standard_streams: Arc<Semaphore>,
}

impl ConnectionLimits {
    pub fn new(
        clients_max: usize,
        requests: Arc<RequestBudget>,
        answers: Arc<AnswerBudget>,
    ) -> Arc<Self> {
        Arc::new(Self {
            clients: Arc::new(Semaphore::new(clients_max)),
            peers: Arc::new(Semaphore::new(PEERS_MAX)),
            waiting: Mutex::default(),
            waiting_max: waiting_connections_max(clients_max),
            silent_at: Mutex::default(),
            idle: Mutex::default(),
            metrics: requests.metrics.clone(),
            requests,
            answers,
            arrivals: Arrivals::default(),
        })
    }

    /// Adds a connection. If too many are waiting, one is closed.
    pub fn enter(self: &Arc<Self>, address: IpAddr) -> Arc<ConnectionState> {
        let conn = Arc::new(ConnectionState {
            limits: self.clone(),
            address,
            transport: OnceLock::new(),
            started: Instant::now(),
            permit: Mutex::new(None),
            cut: AtomicBool::new(false),
            has_input_ended: AtomicBool::new(false),
            driver: AtomicWaker::new(),
            budget: Arc::new(ConnectionBudget::of_connection(&self.requests)),
            answers: ConnectionAnswers::of_connection(&self.answers),
            page_streams: Arc::new(Semaphore::new(PAGE_STREAMS_MAX)),
            standard_streams: Arc::new(Semaphore::new(STANDARD_STREAMS_MAX)),
        });
        self.answers.enter(&conn);
        self.metrics.connection_opened();
        let mut waiting = self.waiting.lock();
        if let Some(oldest) = self.to_displace(&mut waiting) {
            oldest.cut_off();
        }
        waiting.push_back(Arc::downgrade(&conn));
        conn
    }

    /// The waiting connection that has to be closed for a new one, if there are too many.
    fn to_displace(
        &self,
        waiting: &mut VecDeque<Weak<ConnectionState>>,
    ) -> Option<Arc<ConnectionState>> {
        if waiting.len() >= self.waiting_max {
            waiting.retain(|conn| conn.upgrade().is_some_and(|conn| conn.waits()));
        }
        if waiting.len() < self.waiting_max {
            return None;
        }
        let conns: Vec<_> = waiting.iter().filter_map(Weak::upgrade).collect();
        let mut counts = BTreeMap::<_, usize>::new();
        conns.iter().for_each(|conn| *counts.entry(conn.address).or_default() += 1);
        // Of equal elements, `max_by_key` returns the last.
        conns.into_iter().rev().max_by_key(|conn| counts[&conn.address])
    }

    /// Resolves when a new connection would displace none of a burst.
    pub(super) async fn may_accept(&self) {
        let is_full = || {
            let Some(oldest) = self.to_displace(&mut self.waiting.lock()) else { return false };
            // Otherwise silent connections could limit the rate of all new ones.
            let mut silent_at = self.silent_at.lock();
            if oldest.started.elapsed() >= GRACE_TIME {
                *silent_at = Some(Instant::now());
            }
            silent_at.is_none_or(|at| at.elapsed() >= WAITING_TIME)
        };
        while is_full() {
            tokio::time::sleep(FULL_PAUSE).await;
        }
    }

    /// Closes the connection that has been idle for the longest time, and returns its permit.
    fn close_longest_idle(&self) -> Option<OwnedSemaphorePermit> {
        // The lock is held to the end, so a connection is never closed after its request has begun.
        let mut idle = self.idle.lock();
        let conn = std::iter::from_fn(|| idle.by_turn.pop_first()).find_map(|it| it.1.upgrade())?;
        conn.cut_off();
        conn.permit.lock().take()
    }

    /// Closes connections that have waited too long, or whose clients do not read their answers.
    pub(super) fn sweep(&self) {
        self.answers.sweep();
        let mut waiting = self.waiting.lock();
        while let Some(next) = waiting.front() {
            match next.upgrade().filter(|conn| conn.waits()) {
                Some(conn) if conn.started.elapsed() < WAITING_TIME => return,
                Some(conn) => conn.cut_off(),
                None => {}
            }
            waiting.pop_front();
        }
    }
}

impl ConnectionState {
    pub(super) fn arrivals(&self) -> &Arrivals {
        &self.limits.arrivals
    }

    /// The connection on which a call has arrived.
    pub(super) fn of_call(extensions: &Extensions) -> Result<&Arc<Self>, Status> {
        extensions.get().ok_or_else(|| Status::internal("the request belongs to no connection"))
    }

    pub(super) fn origin(&self) -> Origin<'_> {
        Origin::new(self.address, self.transport.get().unwrap_or(&Transport::Plain))
    }

    /// Counts this as a client's connection. Returns false if there are too many.
    pub(super) fn admit_as_client(&self) -> bool {
        if self.acquire(&self.limits.clients) {
            return true;
        }
        let Some(permit) = self.limits.close_longest_idle() else { return false };
        self.permit.lock().get_or_insert(permit);
        true
    }

    /// Marks a client's connection as idle. `None` if it has no permit that another could use.
    pub(super) fn idle(self: &Arc<Self>) -> Option<Idle> {
        if self.permit.lock().is_none() {
            return None;
        }
        let mut idle = self.limits.idle.lock();
        let turn = idle.next_turn;
        idle.next_turn += 1;
        idle.by_turn.insert(turn, Arc::downgrade(self));
        Some(Idle { limits: self.limits.clone(), turn })
    }

    /// Counts the connection as another node's, and releases its client permit if it has one.
    /// Returns false if nodes have too many connections; the connection then counts as waiting.
    pub(super) fn admit_as_peer(self: &Arc<Self>) -> bool {
        let is_client =
            |it: &mut OwnedSemaphorePermit| Arc::ptr_eq(it.semaphore(), &self.limits.clients);
        let was_client = self.permit.lock().take_if(is_client).is_some();
        let has_capacity = self.acquire(&self.limits.peers);
        if was_client && !has_capacity {
            self.limits.waiting.lock().push_back(Arc::downgrade(self));
        }
        has_capacity
    }

    fn acquire(&self, permits: &Arc<Semaphore>) -> bool {
        let mut own = self.permit.lock();
        if own.is_none() {
            *own = permits.clone().try_acquire_owned().ok();
        }
        own.is_some()
    }

    /// Whether the connection is open, and has no permit.
    pub(super) fn waits(&self) -> bool {
        self.permit.lock().is_none() && !self.is_cut()
    }

    pub(super) fn cut_off(&self) {
        self.cut.store(true, Ordering::Release);
        self.driver.wake();
    }

    pub(super) fn is_cut(&self) -> bool {
        self.cut.load(Ordering::Acquire)
    }

    /// Ready once the connection is closed.
    pub(super) fn poll_cut(&self, cx: &mut Context<'_>) -> Poll<()> {
        if self.is_cut() {
            return Poll::Ready(());
        }
        self.driver.register(cx.waker());
        if self.is_cut() { Poll::Ready(()) } else { Poll::Pending }
    }
}

impl Drop for ConnectionState {
    fn drop(&mut self) {
        self.limits.metrics.connection_closed();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WAITING_MAX: usize = 256;

    fn limits(clients_max: usize) -> Arc<ConnectionLimits> {
        let metrics = Arc::new(Metrics::new(1, 0));
        let answers = AnswerBudget::new(0, metrics.clone());
        ConnectionLimits::new(clients_max, RequestBudget::new(0, metrics), answers)
    }

    fn enter(limits: &Arc<ConnectionLimits>) -> Arc<ConnectionState> {
        limits.enter([10, 0, 0, 1].into())
    }

    #[test]
    fn clients_do_not_use_the_connections_of_nodes() {
        let limits = limits(2);
        let clients: Vec<_> = (0..3).map(|_| enter(&limits)).collect();
        assert_eq!([0, 1, 2].map(|n| clients[n].admit_as_client()), [true, true, false]);
        let node = enter(&limits);
        assert!(node.admit_as_peer());
        drop(clients);
        let late = enter(&limits);
        assert!(late.admit_as_client(), "permits are released");
        assert!(late.admit_as_peer(), "a health check came first");
        assert!(enter(&limits).admit_as_client() && enter(&limits).admit_as_client());
    }

    #[test]
    fn a_client_that_is_refused_as_a_node_waits_again() {
        let limits = limits(1);
        let peers: Vec<_> = (0..PEERS_MAX).map(|_| enter(&limits)).collect();
        assert!(peers.iter().all(ConnectionState::admit_as_peer));
        let conn = enter(&limits);
        assert!(conn.admit_as_client());
        // A sweep removes the admitted connections from the waiting list.
        limits.sweep();
        assert!(!conn.admit_as_peer());
        let silent: Vec<_> = (0..WAITING_MAX).map(|_| enter(&limits)).collect();
        assert!(conn.cut.load(Ordering::Acquire), "it is closed when others arrive");
        drop(silent);
    }

    #[test]
    fn silent_connections_are_closed_when_others_arrive() {
        let limits = limits(1);
        let client = enter(&limits);
        assert!(client.admit_as_client());
        let silent: Vec<_> = (0..WAITING_MAX).map(|_| enter(&limits)).collect();
        assert!(silent.iter().all(|conn| conn.waits()));
        let next = enter(&limits);
        assert!(!silent[0].waits() && silent[1].waits() && next.waits());
        assert!(!client.cut.load(Ordering::Acquire), "an active connection stays");
        let open = || {
            let text = limits.metrics.encode();
            let line = text.lines().find_map(|line| line.strip_prefix("stator_connections "));
            line.and_then(|count| count.parse().ok())
        };
        assert_eq!(open(), Some(WAITING_MAX + 2));
        drop((client, silent, next));
        assert_eq!(open(), Some(0));
        limits.sweep();
        assert!(limits.waiting.lock().is_empty());
    }

    #[test]
    fn the_longest_idle_client_is_closed_for_a_new_one() {
        let limits = limits(3);
        let clients = [(); 3].map(|()| enter(&limits));
        assert!(clients.iter().all(|conn| conn.admit_as_client()));
        let [woken, _second, _first] = [2, 1, 0].map(|at| clients[at].idle());
        drop(woken);
        let new = [(); 3].map(|()| enter(&limits));
        assert!(new[0].admit_as_client());
        assert_eq!(clients.each_ref().map(|conn| conn.is_cut()), [false, true, false]);
        assert!(new[1].admit_as_client() && !new[2].admit_as_client());
    }

    #[tokio::test(start_paused = true)]
    async fn a_burst_waits_until_the_earlier_connections_have_had_their_time() {
        let (limits, begun) = (limits(1), Instant::now());
        let burst: Vec<_> = (0..WAITING_MAX).map(|_| enter(&limits)).collect();
        limits.may_accept().await;
        assert!(begun.elapsed() >= GRACE_TIME && burst.iter().all(|conn| conn.waits()));
    }

    #[tokio::test]
    async fn a_flood_from_one_address_closes_only_its_own_connections() {
        let limits = limits(1);
        let other = limits.enter([10, 0, 0, 2].into());
        let flood: Vec<_> = (0..3 * WAITING_MAX).map(|_| enter(&limits)).collect();
        assert!(!other.is_cut());
        assert_eq!(flood.iter().filter(|conn| !conn.is_cut()).count(), WAITING_MAX - 1);
    }
}
