//! Sends the calls that have no route and no retry policy, such as those about the cluster.

use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, FutureExt as _};
use stator_model::api::WriteAttempt;
use stator_model::error::{Applied, ErrorKind, Result};
use stator_proto::channel::Channel;
use stator_proto::metadata::ALLOWS_STALE;
use stator_proto::operation::Effect;
use stator_proto::rpc;
use stator_proto::status::{from_status, is_unanswered, never_served};
use tokio::time::{Instant, sleep, timeout};
use tonic::metadata::MetadataValue;

use super::method::{self, MethodRequest};
use super::nodes::{Node, Nodes};
use super::plan::Plan;
use super::{Reasons, Shared, Unreachable, no_answer};

/// How often all nodes are tried if each connection fails, and the pause in between.
const ROUNDS: u32 = 3;
const PAUSE: Duration = Duration::from_millis(50);
/// A read that would wait longer than this for a frozen node probes it first.
const UNPROBED_MAX: Duration = Duration::from_secs(5);

/// The answer of a node. `None` if it has not come in time.
type NodeAnswer = Option<Result<tonic::Response<Bytes>, tonic::Status>>;

/// A call that any node can serve.
pub(super) struct Rpc<'a> {
    pub(super) nodes: &'a Nodes,
    /// `Write` marks a call that cannot be repeated. Others go to the next node after a timeout.
    pub(super) effect: Effect,
    /// How long to wait for each node's answer.
    pub(super) node_timeout: Duration,
    /// The timeout that is sent to the node.
    pub(super) request_timeout: Option<Duration>,
    /// How long to wait for all connections together. The default is `node_timeout`.
    pub(super) connecting_max: Option<Duration>,
    /// Whether a node without the catalog may answer, as with the routes for a stale read.
    pub(super) allows_stale: bool,
    /// The attempt of a write that the caller may repeat.
    pub(super) attempt: Option<&'a WriteAttempt>,
}

impl Shared {
    /// Prepares a call that can be repeated.
    pub(super) fn rpc(&self, timeout: Duration) -> Rpc<'_> {
        Rpc {
            nodes: &self.nodes,
            effect: Effect::Read,
            node_timeout: timeout,
            request_timeout: Some(timeout),
            connecting_max: self.connecting_max,
            allows_stale: self.allows_stale,
            attempt: None,
        }
    }
}

impl Rpc<'_> {
    /// Sends the request to one node after another until one answers, but does not repeat a write
    /// that may have been applied.
    pub(super) async fn send<R: MethodRequest>(self, request: R) -> Result<R::Response> {
        let response = self.boxed_response(R::METHOD, request.encode_to_vec().into()).await?;
        rpc::decode(response).map_err(|status| from_status(&status, self.effect).error)
    }

    /// Without the box, each crate that sends a call would compile the future again.
    fn boxed_response(&self, name: &'static str, message: Bytes) -> BoxFuture<'_, Result<Bytes>> {
        self.response(name, message).boxed()
    }

    async fn response(&self, name: &'static str, message: Bytes) -> Result<Bytes> {
        let Self { effect, node_timeout, connecting_max, .. } = *self;
        let needs_probe =
            effect == Effect::Write || (node_timeout > UNPROBED_MAX && self.nodes.has_several());
        let (mut reasons, mut answered) = (Reasons::default(), None);
        let mut left = connecting_max.unwrap_or(node_timeout);
        for round in 1.. {
            let mut tries_again = round < ROUNDS;
            for node in self.nodes.candidates(&[]) {
                let begun = Instant::now();
                // However short its timeout, a read tries each node.
                let deadline =
                    begun.checked_add(left).filter(|_| effect == Effect::Write || round > 1);
                let planned = if needs_probe {
                    Plan::new(self.nodes, &node, self.attempt, deadline).await
                } else {
                    Ok(Plan::default())
                };
                let plan = planned.as_ref().copied().unwrap_or_default();
                let send = |channel| self.send_to(&node, channel, plan, name, message.clone());
                let sent = match planned {
                    Ok(_) => node.with_channel(deadline, send).await,
                    Err(why) => Err(why),
                };
                let error = match sent {
                    Ok(Some(Ok(response))) => return Ok(response.into_inner()),
                    Ok(Some(Err(status))) => {
                        let error = from_status(&status, effect).error;
                        // During an upgrade, another node may know the method.
                        if ![ErrorKind::Unavailable, ErrorKind::UnknownOperation]
                            .contains(&error.kind())
                        {
                            return Err(plan.mark(error));
                        }
                        error
                    }
                    Ok(None) => {
                        node.report_failure();
                        no_answer(effect, node.url())
                    }
                    Err(why) => {
                        node.report_failure();
                        reasons.add(&node, &why);
                        tries_again |= why.is_connecting;
                        left = left.saturating_sub(begun.elapsed());
                        continue;
                    }
                };
                if effect == Effect::Write && error.applied() != Applied::No {
                    return Err(plan.mark(error));
                }
                answered = Some(error);
            }
            if !tries_again || answered.is_some() || left <= PAUSE {
                break;
            }
            let begun = Instant::now();
            sleep(PAUSE).await;
            left = left.saturating_sub(begun.elapsed());
        }
        Err(answered.unwrap_or_else(|| reasons.no_node_reached()))
    }

    async fn send_to(
        &self,
        node: &Node,
        channel: Channel,
        plan: Plan<'_>,
        name: &'static str,
        message: Bytes,
    ) -> Result<NodeAnswer, Unreachable> {
        let mut request = tonic::Request::new(message);
        if let Some(timeout) = self.request_timeout {
            request.set_timeout(timeout);
        }
        if self.allows_stale {
            request.metadata_mut().insert(ALLOWS_STALE, MetadataValue::from_static("1"));
        }
        plan.add_to(request.metadata_mut());
        let answering = method::call(channel.clone(), name, request);
        let watched = node.watch(channel, plan.patience, answering);
        match timeout(self.node_timeout, watched).await.ok().flatten() {
            Some(Err(status)) if never_served(&status) => {
                Err(Unreachable::because(status.message()))
            }
            Some(Err(status)) if has_timed_out(&status) => Ok(None),
            answer => Ok(answer),
        }
    }
}

/// Whether the request's own timeout has ended the call.
fn has_timed_out(status: &tonic::Status) -> bool {
    status.code() == tonic::Code::Cancelled && is_unanswered(status)
}
