//! The known nodes: their connections, and whether they were reachable recently.

mod channels;
mod probes;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use stator_model::backoff::Backoff;
use stator_model::error::{Cause, Error, Result};
use stator_model::sync::Mutex;
use stator_proto::access::Access;
use stator_proto::lane::caller::Lane;
use tokio::time::{Instant, timeout};
use tonic::transport::Endpoint;

use self::channels::ChannelSlot;
use self::probes::ProbeSlot;

/// The maximum length of an error detail, in bytes. The largest item fits.
pub(super) const DETAIL_BYTES_MAX: usize = 1024 * 1024;
/// The maximum size of headers, in bytes. Base64 makes the error detail a third longer.
const HEADERS_BYTES_MAX: u32 = 2 * 1024 * 1024;
/// The maximum time for which an unreachable node is avoided.
const AVOIDED_MAX: Duration = Duration::from_secs(30);
/// The pauses between attempts to open a lane.
const LANE_BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(64));
/// The number of pending calls on a lane at which the next lane is used.
const CALLS_PER_LANE: usize = 16;
/// The maximum number of discovered nodes, in case a faulty node sends endless routes.
const NODES_MAX: usize = 4096;

/// All known nodes, by endpoint.
#[derive(Debug)]
pub(super) struct Nodes {
    /// The nodes whose endpoints the user configured. They are tried after the nodes that the
    /// routes suggest.
    seeds: Vec<Arc<Node>>,
    /// The other nodes that the cached routes name.
    discovered: Mutex<BTreeMap<String, Arc<Node>>>,
    turn: AtomicUsize,
    connections: Connections,
}

/// Settings for the connections to each node.
#[derive(Debug)]
pub(super) struct Connections {
    pub(super) channels: usize,
    pub(super) lanes: usize,
    /// The timeout for connecting.
    pub(super) timeout: Duration,
    pub(super) access: Access,
}

impl Nodes {
    pub(super) fn new(endpoints: &[String], connections: Connections) -> Result<Self> {
        if endpoints.is_empty() {
            let error = Error::validation("no endpoint given: expected HOST:PORT");
            return Err(error.with_cause(Cause::Endpoint));
        }
        let seeds = endpoints
            .iter()
            .map(|endpoint| Node::new(endpoint, &connections).map(Arc::new))
            .collect::<Result<_>>()?;
        Ok(Self { seeds, discovered: Mutex::default(), turn: AtomicUsize::new(0), connections })
    }

    /// Returns the nodes to try, in order: the preferred ones, the configured ones in rotation, and
    /// then all others that are known. Nodes to avoid come last.
    pub(super) fn candidates<'a>(&'a self, preferred: &'a [Arc<str>]) -> Candidates<'a> {
        let mut nodes: Vec<_> = preferred.iter().filter_map(|name| self.node(name)).collect();
        let turn = self.turn.fetch_add(1, Ordering::Relaxed) % self.seeds.len();
        let (before, after) = self.seeds.split_at(turn);
        for seed in after.iter().chain(before) {
            if !nodes.iter().any(|node| node.endpoint == seed.endpoint) {
                nodes.push(Arc::clone(seed));
            }
        }
        let now = Instant::now();
        let avoided = nodes.extract_if(.., |node| node.is_avoided(now)).collect();
        Candidates { nodes: self, preferred, next: nodes.into_iter(), avoided: Some(avoided) }
    }

    /// Whether a request could go to another node.
    pub(super) fn has_several(&self) -> bool {
        self.seeds.len() > 1 || !self.discovered.lock().is_empty()
    }

    /// The timeout for connecting.
    pub(super) const fn timeout(&self) -> Duration {
        self.connections.timeout
    }

    /// Makes `endpoints` the discovered nodes, which closes the connections to nodes that have
    /// left.
    pub(super) fn set_discovered(&self, endpoints: &BTreeSet<String>) {
        self.discovered.lock().retain(|endpoint, _| endpoints.contains(endpoint));
        endpoints.iter().for_each(|endpoint| drop(self.node(endpoint)));
    }

    /// Returns the node with this endpoint. `None` if the endpoint is invalid.
    fn node(&self, endpoint: &str) -> Option<Arc<Node>> {
        if let Some(seed) = self.seeds.iter().find(|seed| seed.endpoint == endpoint) {
            return Some(Arc::clone(seed));
        }
        let mut discovered = self.discovered.lock();
        if let Some(node) = discovered.get(endpoint) {
            return Some(Arc::clone(node));
        }
        let node = Node::new(endpoint, &self.connections).ok()?;
        let node = Arc::new(node);
        if discovered.len() >= NODES_MAX {
            discovered.clear();
        }
        discovered.insert(endpoint.to_owned(), Arc::clone(&node));
        Some(node)
    }
}

/// The nodes to try for a request. Most requests need only the first, so the discovered nodes are
/// listed on demand.
pub(super) struct Candidates<'a> {
    nodes: &'a Nodes,
    preferred: &'a [Arc<str>],
    next: std::vec::IntoIter<Arc<Node>>,
    /// The preferred and configured nodes to avoid. `None` once they are in `next`.
    avoided: Option<Vec<Arc<Node>>>,
}

impl Iterator for Candidates<'_> {
    type Item = Arc<Node>;

    fn next(&mut self) -> Option<Arc<Node>> {
        if let Some(node) = self.next.next() {
            return Some(node);
        }
        let mut rest = self.avoided.take()?;
        let is_other = |node: &&Arc<Node>| self.preferred.iter().all(|it| **it != *node.endpoint);
        rest.extend(self.nodes.discovered.lock().values().filter(is_other).cloned());
        let now = Instant::now();
        rest.sort_by_cached_key(|node| node.is_avoided(now));
        self.next = rest.into_iter();
        self.next.next()
    }
}

/// A node and its connections, which are opened on demand.
#[derive(Debug)]
pub(super) struct Node {
    /// The endpoint as routes have it.
    endpoint: String,
    /// The endpoint for messages, which has `https://` with TLS.
    url: String,
    address: Endpoint,
    access: Access,
    connect_timeout: Duration,
    channels: Vec<ChannelSlot>,
    lanes: Vec<Mutex<LaneSlot>>,
    turn: AtomicUsize,
    health: Mutex<Health>,
    probes: Mutex<ProbeSlot>,
    /// The number of calls that the node has answered.
    answers: AtomicU64,
}

/// A lane, or the time of the next attempt to open one.
#[derive(Debug, Default)]
struct LaneSlot {
    lane: Option<Arc<Lane>>,
    /// Whether the last lane closed with an unanswered ping, and the node has not responded since.
    is_silent: bool,
    is_opening: bool,
    failures: u32,
    retry_at: Option<Instant>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Health {
    failures: u32,
    avoided_until: Option<Instant>,
}

impl Node {
    fn new(endpoint: &str, connections: &Connections) -> Result<Self> {
        let Connections { channels, lanes, timeout, ref access } = *connections;
        let invalid = |why: &str| {
            Error::validation(format!("invalid endpoint {endpoint:?}: {why}"))
                .with_cause(Cause::Endpoint)
        };
        let address =
            Endpoint::from_shared(endpoint.to_owned()).map_err(|it| invalid(&it.to_string()))?;
        if address.uri().scheme_str() != Some("http")
            || address.uri().host().is_none_or(str::is_empty)
        {
            return Err(invalid("expected http://HOST:PORT"));
        }
        let is_plain = access.dialer.is_bare();
        if is_plain && access.token.is_some() && !address.uri().host().is_some_and(is_loopback) {
            return Err(Error::validation(format!(
                "the access key is not sent to {endpoint} without TLS: use https://, or give the cluster's certificates"
            )));
        }
        let address = address
            .http2_keep_alive_interval(Duration::from_secs(10))
            .keep_alive_timeout(Duration::from_secs(5))
            // Ping idle connections too. Otherwise, keep-alive pings may never start for a call
            // that begins on an idle connection.
            .keep_alive_while_idle(true)
            .http2_max_header_list_size(HEADERS_BYTES_MAX);
        Ok(Self {
            endpoint: endpoint.to_owned(),
            url: endpoint.replacen("http", if is_plain { "http" } else { "https" }, 1),
            address,
            access: access.clone(),
            connect_timeout: timeout,
            channels: (0..channels).map(|_| Mutex::new(None)).collect(),
            lanes: (0..lanes).map(|_| Mutex::default()).collect(),
            turn: AtomicUsize::new(0),
            health: Mutex::default(),
            probes: Mutex::default(),
            answers: AtomicU64::new(0),
        })
    }

    pub(super) fn endpoint(&self) -> &str {
        &self.endpoint
    }

    pub(super) fn url(&self) -> &str {
        &self.url
    }

    /// Returns the first lane with spare capacity, or else the last open one, so that calls share
    /// socket writes. If no lane is open, opens one in the background and returns `None`, and the
    /// caller uses gRPC.
    pub(super) fn lane(self: &Arc<Self>) -> Option<Arc<Lane>> {
        let mut last = None;
        for number in 0..self.lanes.len() {
            match self.open_lane(number) {
                Some((lane, calls)) if calls < CALLS_PER_LANE => return Some(lane),
                Some((lane, _)) => last = Some(lane),
                None => break,
            }
        }
        last
    }

    /// Whether the node's first lane closed with an unanswered ping, and the node has not responded
    /// since.
    pub(super) fn is_silent(&self) -> bool {
        !self.lanes.is_empty() && self.lanes[0].lock().is_silent
    }

    /// Returns the lane with this number and its number of pending calls. If it is not open, this
    /// starts to open it.
    fn open_lane(self: &Arc<Self>, number: usize) -> Option<(Arc<Lane>, usize)> {
        let mut slot = self.lanes[number].lock();
        if let Some(lane) = &slot.lane
            && let Some(calls) = lane.pending_calls()
        {
            return Some((Arc::clone(lane), calls));
        }
        if let Some(ended) = slot.lane.take() {
            slot.is_silent = ended.is_silent();
        }
        if !slot.is_opening && slot.retry_at.is_none_or(|then| then <= Instant::now()) {
            slot.is_opening = true;
            // Unlock before spawning, to avoid a deadlock: a runtime that is shutting down drops
            // the task at once, and the task's destructor locks the slot.
            drop(slot);
            let task = OpenLaneTask { node: Arc::clone(self), turn: number };
            tokio::spawn(task.run());
        }
        None
    }

    /// Records that the node answered.
    pub(super) fn report_success(&self) {
        *self.health.lock() = Health::default();
        self.answers.fetch_add(1, Ordering::Relaxed);
    }

    /// Records that the node was unreachable or did not answer. It is avoided for a second, and
    /// after each further failure for twice as long. It gets no write before it has answered a
    /// probe.
    pub(super) fn report_failure(&self) {
        self.probes.lock().answer = None;
        let mut health = self.health.lock();
        // Ignore failures while the node is already avoided, so that concurrent calls count one
        // outage only once.
        if health.avoided_until.is_some_and(|until| Instant::now() < until) {
            return;
        }
        let avoided =
            Backoff::new(Duration::from_secs(1), AVOIDED_MAX).pause_after(health.failures);
        health.failures = health.failures.saturating_add(1);
        health.avoided_until = Some(Instant::now() + avoided);
    }

    fn is_avoided(&self, now: Instant) -> bool {
        let health = self.health.lock();
        health.avoided_until.is_some_and(|until| now < until)
    }
}

fn is_loopback(host: &str) -> bool {
    let address = host.trim_matches(['[', ']']).parse::<std::net::IpAddr>();
    host == "localhost" || address.is_ok_and(|address| address.to_canonical().is_loopback())
}

/// A task that opens a lane. If the task fails or is cancelled, its destructor sets the time of the
/// next attempt.
struct OpenLaneTask {
    node: Arc<Node>,
    turn: usize,
}

impl OpenLaneTask {
    async fn run(self) {
        let uri = self.node.address.uri();
        let address =
            format!("{}:{}", uri.host().unwrap_or_default(), uri.port_u16().unwrap_or(80));
        let opened =
            timeout(2 * self.node.connect_timeout, Lane::open_with(&address, &self.node.access))
                .await;
        let mut slot = self.node.lanes[self.turn].lock();
        match opened {
            Ok(Ok(lane)) => *slot = LaneSlot { lane: Some(Arc::new(lane)), ..LaneSlot::default() },
            // The attempt failed without a timeout: the node is down or does not support lanes.
            // Clear the flag, so that requests try gRPC.
            Ok(Err(_)) => slot.is_silent = false,
            Err(_) => {}
        }
    }
}

impl Drop for OpenLaneTask {
    fn drop(&mut self) {
        let mut slot = self.node.lanes[self.turn].lock();
        if std::mem::take(&mut slot.is_opening) {
            let pause = LANE_BACKOFF.pause_after(slot.failures);
            slot.failures += 1;
            slot.retry_at = Some(Instant::now() + pause);
        }
    }
}
