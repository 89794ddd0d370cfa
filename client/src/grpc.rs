//! The transport over gRPC. It sends a request to the node that leads the item's partition, or to
//! any other node if necessary.
//!
//! Every node accepts every request, so routes only save a hop. The transport requests the routes
//! of a table in the background after the first answer from that table. It updates them when an
//! answer says that it was forwarded, when an error contains a newer route, when a node or the
//! table is missing, and every 30 seconds while they are in use.
//!
//! Small requests for one item use a [lane](stator_proto::lane), a plain connection to the same
//! node, if there is one. So do small transactions, which are routed by their first item.
//!
//! # Which node receives a request
//! First the leader of the item's partition (for an eventually consistent read, any of its
//! replicas), then the partition's other replicas, then the configured nodes in turn, then all
//! other nodes that the routes name. So a client outlives the nodes that it started with. Nodes
//! that were recently unreachable come last. The next node is tried only if the request
//! **certainly** did not reach the previous one, because no connection was made. While a
//! connection is still being opened, the nodes are tried again until the deadline. For all other
//! errors the [retry policy](crate::retry) decides.
//!
//! # Frozen nodes
//! A node gets its first write only after it has answered a *probe*, a health check that also asks
//! whether it remembers calls. While a write is pending, further probes show whether the node still
//! runs. If it is silent for about three seconds, a write that the client may repeat is abandoned,
//! and its retry goes to another node.

mod any_node;
mod builder;
mod cluster;
mod method;
mod nodes;
mod plan;
mod regions;
mod routes;
mod security;
mod send;
mod statements;

#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::future::{BoxFuture, FutureExt as _, TryFutureExt as _};
use stator_model::api::{
    AnswerDetails, ConsumedCapacity, RequestOptions, ReturnConsumedCapacity, WriteAttempt,
};
use stator_model::error::{Applied, Cause, Error, ErrorKind, Result, Retry};
use stator_model::{Answer, Request};
use stator_proto::operation::Effect;
use stator_proto::status::Received;
use stator_proto::v1;
use tokio::time::Instant;

use self::any_node::Rpc;
pub use self::builder::GrpcTransportBuilder;
use self::nodes::{Node, Nodes};
use self::plan::Plan;
use self::routes::{Preference, RouteCache};
use self::send::{NodeResponse, send};
use crate::retry::attempts::reads_backup_store;
use crate::transport::{CallOptions, Transport};

/// Sends requests over gRPC, see [the module](self). Clones share connections and routes.
#[derive(Clone, Debug)]
pub struct GrpcTransport {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    nodes: Nodes,
    routes: RouteCache,
    direct: bool,
    allows_stale: bool,
    forwarded: AtomicU64,
    /// How long a call about the cluster waits for connections. The default is its timeout.
    connecting_max: Option<Duration>,
}

impl GrpcTransport {
    /// Loads the routes of a table before its first request.
    ///
    /// # Errors
    /// `ResourceNotFoundException` if the table does not exist, `UnavailableException` if no node
    /// is reachable.
    pub async fn load_routes(&self, table_name: &str) -> Result<()> {
        self.shared.load_routes(table_name).await
    }

    /// How many answers came from a node that had forwarded the request. The nodes' metric also
    /// counts their own requests to the catalog.
    #[doc(hidden)]
    pub fn forwarded_answers(&self) -> u64 {
        self.shared.forwarded.load(Ordering::Relaxed)
    }

    /// Describes the state of the cluster, as one of its nodes knows it.
    ///
    /// # Errors
    /// `UnavailableException` if no node is reachable, `DeadlineExceededException` if the nodes do
    /// not answer in time.
    pub async fn describe_cluster(&self) -> Result<v1::DescribeClusterResponse> {
        self.describe_cluster_within(Duration::from_secs(3)).await
    }

    /// The Raft group ids of a table's partitions, in the order of their ranges.
    ///
    /// # Errors
    /// `ResourceNotFoundException` if the table does not exist, `UnavailableException` if no node
    /// is reachable.
    pub async fn partitions(&self, table_name: &str) -> Result<Vec<u64>> {
        let routes = self.shared.request_routes(table_name, Duration::from_secs(3)).await?;
        Ok(routes.partitions.iter().map(|partition| partition.group).collect())
    }

    /// Compares the replicas of a partition, given by its Raft group id, item by item. This reads
    /// the whole partition, and may take up to `timeout`, ten minutes at most.
    ///
    /// # Errors
    /// `ResourceNotFoundException` if the partition does not exist, `UnavailableException` if no
    /// node is reachable or the partition has no leader.
    pub async fn verify_partition(
        &self,
        group: u64,
        timeout: Duration,
    ) -> Result<v1::VerifyPartitionResponse> {
        let request = v1::VerifyPartitionRequest { group };
        self.shared.rpc(timeout).send(request).await
    }
}

impl Transport for GrpcTransport {
    fn call<'a>(
        &'a self,
        request: &'a Request,
        options: CallOptions,
    ) -> BoxFuture<'a, Result<Answer>> {
        let answered = self.call_with(request, options, RequestOptions::new());
        answered.map_ok(|(answer, _)| answer).boxed()
    }

    fn call_with_capacity<'a>(
        &'a self,
        request: &'a Request,
        options: CallOptions,
        level: ReturnConsumedCapacity,
    ) -> BoxFuture<'a, Result<(Answer, Vec<ConsumedCapacity>)>> {
        let wanted = RequestOptions::new().with_consumed_capacity(level);
        let answered = self.call_with(request, options, wanted);
        answered.map_ok(|(answer, details)| (answer, details.consumed_capacity)).boxed()
    }

    fn call_with<'a>(
        &'a self,
        request: &'a Request,
        options: CallOptions,
        mut wanted: RequestOptions,
    ) -> BoxFuture<'a, Result<Answered>> {
        let shared = Arc::clone(&self.shared);
        // A transport in front of this one may have replaced the id.
        let attempt = wanted.attempt.take().filter(|it| it.id == options.request_id);
        async move { shared.call(request, options, &wanted, attempt.as_ref()).await }.boxed()
    }
}

type Answered = (Answer, AnswerDetails);

/// A node could not be reached: the request certainly did not arrive.
#[derive(Clone, Debug, Default)]
struct Unreachable {
    reason: String,
    /// The node is connected, but does not answer.
    is_silent: bool,
    /// The connection is not open yet, or its probe is not answered. It may still succeed.
    is_connecting: bool,
    has_failed_tls: bool,
    /// The TLS handshake has failed, and the node seems to use no TLS.
    is_server_plain: bool,
}

impl Unreachable {
    fn because(reason: impl Into<String>) -> Self {
        Self { reason: reason.into(), ..Self::default() }
    }
}

impl Shared {
    async fn call(
        self: Arc<Self>,
        request: &Request,
        options: CallOptions,
        wanted: &RequestOptions,
        attempt: Option<&WriteAttempt>,
    ) -> Result<Answered> {
        let effect = Effect::of(request);
        // The client abandons other reads after a short time.
        let needs_probe = effect == Effect::Write || reads_backup_store(request);
        let preference = self.routes.preference(request);
        let deadline = Instant::from_std(options.deadline);
        let mut reasons = Reasons::default();
        let mut silent = None;
        loop {
            let mut is_any_connecting = false;
            // Try each candidate in order. If none is reached, try the last node that did not answer
            // on its lane once more over gRPC, which waits until the deadline.
            let candidates = self.nodes.candidates(preference.endpoints());
            let mut candidates = candidates.map(|node| (node, true));
            while let Some((node, by_lane)) = candidates.next().or_else(|| silent.take()) {
                if deadline <= Instant::now() {
                    return Err(reasons.deadline_passed());
                }
                let planned = if needs_probe {
                    Plan::new(&self.nodes, &node, attempt, Some(deadline)).await
                } else {
                    Ok(Plan::default())
                };
                let plan = planned.as_ref().copied().unwrap_or_default();
                let stale = self.allows_stale;
                let sent = match planned {
                    Ok(_) => send(&node, request, &options, wanted, plan, by_lane, stale).await,
                    Err(why) => Err(why),
                };
                match sent {
                    Ok(Some(response)) => {
                        let received = self.received(response, &preference, &node);
                        return received.map_err(|error| plan.mark(error));
                    }
                    Err(why) => {
                        is_any_connecting |= why.is_connecting;
                        node.report_failure();
                        reasons.add(&node, &why);
                        // The node may have left the cluster.
                        let is_routed =
                            preference.endpoints().iter().any(|it| **it == *node.endpoint());
                        if let Some(table_name) = preference.table_name().filter(|_| is_routed) {
                            self.refresh(table_name);
                        }
                        if why.is_silent {
                            silent = Some((node, false));
                        }
                    }
                    Ok(None) => {
                        node.report_failure();
                        return Err(plan.mark(no_answer(effect, node.url())));
                    }
                }
            }
            if !is_any_connecting {
                return Err(reasons.no_node_reached());
            }
        }
    }

    /// Updates the node's health and the cached routes from a response, and returns the response's
    /// answer or error.
    fn received(
        self: &Arc<Self>,
        response: NodeResponse,
        preference: &Preference<'_>,
        node: &Node,
    ) -> Result<Answered> {
        if response.forwarded {
            self.forwarded.fetch_add(1, Ordering::Relaxed);
        }
        match response.result {
            Ok(answer) => {
                node.report_success();
                if let Some(table_name) = preference.table_name()
                    && (response.forwarded || !self.routes.knows(table_name))
                {
                    self.refresh(table_name);
                }
                answer
            }
            Err(received) => {
                if received.from_stator && received.error.applied() == Applied::No {
                    node.report_success();
                } else {
                    // Avoid this node for a while: the connection broke, a proxy sent the error, or
                    // the node reported an uncertain write, which suggests that it cannot reach the
                    // other nodes.
                    node.report_failure();
                }
                if let Some(table_name) = preference.table_name() {
                    self.update_routes(table_name, preference, node, &received);
                }
                Err(received.error)
            }
        }
    }

    /// Corrects the cached routes if an error shows that the table does not exist or that the
    /// leader has changed.
    fn update_routes(
        self: &Arc<Self>,
        table_name: &str,
        preference: &Preference<'_>,
        node: &Node,
        received: &Received,
    ) {
        if received.error.kind() == ErrorKind::ResourceNotFound {
            self.routes.forget(table_name);
        } else if let Some(hint) = &received.route {
            if !self.routes.update_leader(table_name, hint) {
                self.refresh(table_name);
            }
        } else if received.error.retry() == Retry::Elsewhere && preference.leads(node.endpoint()) {
            self.routes.remove_leader(table_name, preference, node.endpoint());
            self.refresh(table_name);
        }
    }

    /// Requests a table's routes in the background, unless that is in progress or was just done.
    fn refresh(self: &Arc<Self>, table_name: &str) {
        if !self.direct || !self.routes.begin_refresh(table_name) {
            return;
        }
        let guard = RefreshGuard { shared: Arc::clone(self), table_name: table_name.to_owned() };
        tokio::spawn(async move {
            // If this fails, requests still work, and a later one requests the routes again.
            let _ = guard.shared.load_routes(&guard.table_name).await;
        });
    }

    async fn load_routes(&self, table_name: &str) -> Result<()> {
        match self.request_routes(table_name, Duration::from_secs(1)).await {
            Ok(response) => self.install_routes(table_name, response),
            Err(error) => {
                if error.kind() == ErrorKind::ResourceNotFound {
                    self.routes.forget(table_name);
                }
                Err(error)
            }
        }
    }

    fn install_routes(&self, table_name: &str, routes: v1::DescribeRoutesResponse) -> Result<()> {
        self.routes.install(table_name, routes)?;
        self.nodes.set_discovered(&self.routes.endpoints());
        Ok(())
    }

    async fn request_routes(
        &self,
        table_name: &str,
        node_timeout: Duration,
    ) -> Result<v1::DescribeRoutesResponse> {
        let request = v1::DescribeRoutesRequest { table_name: table_name.to_owned() };
        Rpc { request_timeout: None, ..self.rpc(node_timeout) }.send(request).await
    }
}

/// Clears a table's `refreshing` flag on drop. Otherwise the flag would stay set forever if the
/// tokio runtime shut down while the routes were being loaded.
struct RefreshGuard {
    shared: Arc<Shared>,
    table_name: String,
}

impl Drop for RefreshGuard {
    fn drop(&mut self) {
        self.shared.routes.end_refresh(&self.table_name);
    }
}

fn no_answer(effect: Effect, endpoint: &str) -> Error {
    let text = format!("{endpoint} did not answer in time");
    match effect {
        Effect::Read => Error::new(ErrorKind::DeadlineExceeded, text),
        Effect::Write => Error::uncertain(text),
    }
}

/// Why the nodes of a call were not reached.
#[derive(Default)]
struct Reasons {
    lines: Vec<String>,
    has_failed_tls: bool,
    is_server_plain: bool,
}

impl Reasons {
    /// Lists why a node was not reached, once for all attempts.
    fn add(&mut self, node: &Node, why: &Unreachable) {
        self.has_failed_tls |= why.has_failed_tls;
        self.is_server_plain |= why.is_server_plain;
        let line = format!("{}: {}", node.url(), why.reason);
        if !self.lines.contains(&line) {
            self.lines.push(line);
        }
    }

    /// The error after all nodes were tried and none was reached.
    fn no_node_reached(&self) -> Error {
        self.error(ErrorKind::Unavailable, "No node can be reached")
    }

    /// The error if the deadline passed before a node was reached.
    fn deadline_passed(&self) -> Error {
        let kind = ErrorKind::DeadlineExceeded;
        if self.lines.is_empty() {
            return Error::new(kind, "The deadline passed before the request was sent");
        }
        self.error(kind, "No node can be reached before the deadline")
    }

    fn error(&self, kind: ErrorKind, what: &str) -> Error {
        let cause = if self.has_failed_tls {
            Cause::TlsHandshake { is_server_plain: self.is_server_plain }
        } else {
            Cause::NoNodeReached
        };
        Error::new(kind, format!("{what}: {}", self.lines.join("; "))).with_cause(cause)
    }
}

/// The error for an answer that cannot be decoded. The request may have been applied.
fn undecodable_answer(error: Error) -> Error {
    error.with_applied(Applied::Unknown)
}
