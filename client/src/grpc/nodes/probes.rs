//! Probes: health checks that find out whether a node runs, and whether it remembers calls.
//!
//! The system accepts connections for a frozen process, so a connection proves nothing. A probe
//! precedes the first write to a node, and the first one after a failure. A write whose probe is not
//! answered was certainly not sent.

use std::pin::pin;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, Either, FutureExt as _, Shared, select};
use stator_proto::channel::Channel;
use stator_proto::metadata::REMEMBERS_CALLS;
use stator_proto::rpc::{self, MessageOptions, Outbound};
use stator_proto::status::is_unanswered;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tonic::metadata::MetadataValue;

use super::Node;
use crate::grpc::Unreachable;

const PATH: &str = "/grpc.health.v1.Health/Check";
/// A node that remembers no calls is asked again after this time, because its cluster's format can
/// rise.
const ASKED_AGAIN_AFTER: Duration = Duration::from_secs(5);
/// The pause before each probe of a node that has not answered a write yet.
const WATCH_INTERVAL: Duration = Duration::from_millis(500);

/// The probes of one node.
#[derive(Debug, Default)]
pub(super) struct ProbeSlot {
    /// All requests wait for the same probe. It outlives them, so a slow answer counts, too.
    pending: Option<Shared<BoxFuture<'static, Result<bool, Unreachable>>>>,
    /// Whether the node remembers calls, and when it has said so.
    pub(super) answer: Option<(bool, Instant)>,
}

impl Node {
    /// Whether the node remembers calls. If that is not known, waits for a probe during the timeout
    /// for connecting, but not beyond `deadline`.
    pub(in crate::grpc) async fn remembers_calls(
        &self,
        deadline: Option<Instant>,
    ) -> Result<bool, Unreachable> {
        let known = self.probes.lock().answer;
        if let Some((remembers, at)) = known
            && (remembers || at.elapsed() < ASKED_AGAIN_AFTER)
        {
            return Ok(remembers);
        }
        // The box keeps the futures of all other writes small.
        Box::pin(self.with_channel(deadline, |channel| self.await_probe(channel, deadline))).await
    }

    async fn await_probe(
        &self,
        channel: Channel,
        deadline: Option<Instant>,
    ) -> Result<bool, Unreachable> {
        let (pending, is_joined) = {
            let mut slot = self.probes.lock();
            let is_joined = slot.pending.is_some();
            (slot.pending.get_or_insert_with(|| probe(channel).boxed().shared()).clone(), is_joined)
        };
        let until = Instant::now() + self.connect_timeout;
        let Ok(result) = timeout_at(until.min(deadline.unwrap_or(until)), pending).await else {
            let silent = Unreachable::because("the node does not answer");
            return Err(Unreachable { is_connecting: true, ..silent });
        };
        let answer = result.as_ref().ok().map(|remembers| (*remembers, Instant::now()));
        *self.probes.lock() = ProbeSlot { pending: None, answer };
        // An older probe may have used a connection that has been replaced.
        result.map_err(|why| Unreachable { is_connecting: is_joined, ..why })
    }

    /// Waits for an answer. With `patience`, returns `None` once the node answers neither a probe nor
    /// any other call within that time. So a request that is only slow continues.
    pub(in crate::grpc) async fn watch<T>(
        &self,
        channel: Channel,
        patience: Option<Duration>,
        answering: impl Future<Output = T>,
    ) -> Option<T> {
        let Some(patience) = patience else { return Some(answering.await) };
        let (answering, silence) = (pin!(answering), pin!(self.await_silence(channel, patience)));
        match select(answering, silence).await {
            Either::Left((answer, _)) => Some(answer),
            Either::Right(_) => None,
        }
    }

    async fn await_silence(&self, channel: Channel, patience: Duration) {
        loop {
            sleep(WATCH_INTERVAL).await;
            let answers = self.answers.load(Ordering::Relaxed);
            let is_missed = timeout(patience, probe(channel.clone())).await.is_err();
            // A probe can wait behind large requests.
            if is_missed && self.answers.load(Ordering::Relaxed) == answers {
                return;
            }
        }
    }
}

/// Asks whether the node remembers calls.
async fn probe(channel: Channel) -> Result<bool, Unreachable> {
    let mut request = tonic::Request::new(Outbound::encoded(Bytes::new()));
    request.metadata_mut().insert(REMEMBERS_CALLS, MetadataValue::from_static("1"));
    match rpc::call_raw(channel, PATH.to_owned(), MessageOptions::DEFAULT, request).await {
        Ok(response) => Ok(response.metadata().get(REMEMBERS_CALLS).is_some_and(|it| it == "1")),
        Err(status) if is_unanswered(&status) => Err(Unreachable::because(status.message())),
        // The server runs. If it also refuses the request, that error says more.
        Err(_) => Ok(false),
    }
}

#[cfg(test)]
impl super::Nodes {
    /// Acts as if each configured node had just answered a probe.
    pub(in crate::grpc) fn assume_probed(&self, remembers: bool) {
        for seed in &self.seeds {
            seed.probes.lock().answer = Some((remembers, Instant::now()));
        }
    }
}
