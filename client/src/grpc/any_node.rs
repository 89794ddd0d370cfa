//! Sends the calls that have no route and no retry policy, such as those about the cluster.

use std::time::Duration;

use stator_model::error::{Applied, ErrorKind, Result};
use stator_proto::channel::Channel;
use stator_proto::operation::Effect;
use stator_proto::status::{from_status, is_unanswered, never_served};
use stator_proto::v1::stator_client::StatorClient;
use tokio::time::{Instant, sleep, timeout};

use super::{Shared, Unreachable, add_reason, no_answer, no_node_reached};

pub(super) type NodeClient = StatorClient<Channel>;

/// How often all nodes are tried if each connection fails, and the pause in between.
const ROUNDS: u32 = 3;
const PAUSE: Duration = Duration::from_millis(50);

impl Shared {
    /// Sends a request to one node after another until one answers, but does not repeat a write
    /// that may have been applied. Waits up to `node_timeout` for each answer, and for all
    /// connections together as long, or else `connecting_max`.
    pub(super) async fn call_nodes<T, F>(
        &self,
        effect: Effect,
        node_timeout: Duration,
        connecting_max: Option<Duration>,
        call: impl Fn(NodeClient) -> F,
    ) -> Result<T>
    where
        F: Future<Output = Result<tonic::Response<T>, tonic::Status>>,
    {
        let send = |client| {
            let answer = timeout(node_timeout, call(client));
            async move {
                match answer.await {
                    Ok(Err(status)) if never_served(&status) => {
                        Err(Unreachable::because(status.message()))
                    }
                    Ok(Err(status)) if has_timed_out(&status) => Ok(None),
                    answer => Ok(answer.ok()),
                }
            }
        };
        let (mut reasons, mut answered) = (Vec::new(), None);
        let mut left = connecting_max.unwrap_or(node_timeout);
        for round in 1.. {
            let mut tries_again = round < ROUNDS;
            for node in self.nodes.candidates(&[]) {
                let begun = Instant::now();
                // However short its timeout, a read tries each node.
                let deadline =
                    begun.checked_add(left).filter(|_| effect == Effect::Write || round > 1);
                let error = match node.with_client(deadline, &send).await {
                    Ok(Some(Ok(response))) => return Ok(response.into_inner()),
                    Ok(Some(Err(status))) => {
                        let error = from_status(&status, effect).error;
                        // During an upgrade, another node may know the method.
                        if ![ErrorKind::Unavailable, ErrorKind::UnknownOperation]
                            .contains(&error.kind())
                        {
                            return Err(error);
                        }
                        error
                    }
                    Ok(None) => {
                        node.report_failure();
                        no_answer(effect, node.url())
                    }
                    Err(Unreachable { reason, is_connecting, .. }) => {
                        node.report_failure();
                        add_reason(&mut reasons, &node, &reason);
                        tries_again |= is_connecting;
                        left = left.saturating_sub(begun.elapsed());
                        continue;
                    }
                };
                if effect == Effect::Write && error.applied() != Applied::No {
                    return Err(error);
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
        Err(answered.unwrap_or_else(|| no_node_reached(&reasons)))
    }
}

/// Whether the request's own timeout has ended the call.
fn has_timed_out(status: &tonic::Status) -> bool {
    status.code() == tonic::Code::Cancelled && is_unanswered(status)
}
