//! A node as its listeners see it, and the steps of each request.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use stator_consensus::NodeId;
use stator_model::api::{Access, Memory};
use stator_model::call::CallAttempt;
use stator_model::{Answer, Error, Request, Result};
use stator_server_base::clock::Clock;
use stator_server_base::config::NodeConfig;
use stator_server_base::metrics::{Metrics, Outcome};
use stator_server_base::state::NodeState;
use stator_server_base::telemetry::{EndedRequest, RequestIds, logs_requests, shortened};
use stator_server_control::parts::NodeParts;
use stator_server_data::context::{CallContext, Caller, REQUEST_TIME_MAX};
#[cfg(feature = "server")]
use stator_server_data::local_faults::Faults;
use stator_server_data::serve::retries::NamedAttempt;
use stator_server_data::throttling::Permit;

use crate::action::Action;
use crate::dispatch::serve;
use crate::late::LateWrites;
#[cfg(feature = "server")]
use crate::operations::ServerOperation;
#[cfg(feature = "server")]
use crate::passage::Passage;

/// The error of a request, in the form of its protocol.
pub trait Failure: From<Error> {
    /// How the request counts in the metrics.
    fn outcome(&self) -> Outcome;

    /// The name of the exception.
    fn name(&self) -> &'static str;
}

impl Failure for Error {
    fn outcome(&self) -> Outcome {
        Outcome::of_kind(self.kind())
    }

    fn name(&self) -> &'static str {
        self.kind().name()
    }
}

/// A node, as its listeners see it.
pub struct Entry {
    node: Arc<NodeParts>,
    pub late_writes: LateWrites,
    #[cfg(feature = "server")]
    faults: Option<Arc<Faults>>,
}

impl Entry {
    pub fn new(node: Arc<NodeParts>) -> Arc<Self> {
        Arc::new(Self {
            late_writes: LateWrites::new(node.clock.clone(), node.metrics.clone()),
            #[cfg(feature = "server")]
            faults: node
                .peers
                .is_none()
                .then(|| Arc::new(Faults::new(node.metrics.injected_faults.clone()))),
            node,
        })
    }

    /// The faults that tests have ordered. `None` on a node that can be part of a cluster.
    #[cfg(feature = "server")]
    #[inline]
    pub const fn faults(&self) -> Option<&Arc<Faults>> {
        self.faults.as_ref()
    }

    /// Authorizes and admits a request, runs `work`, and records the result.
    ///
    /// # Errors
    /// The caller is not allowed, the node has no capacity, a write is late, or `work` fails.
    #[expect(
        clippy::manual_async_fn,
        reason = "the future of an `async fn` has its arguments twice"
    )]
    pub fn enter<'a, T, E: Failure, F: Future<Output = Result<T, E>>>(
        &'a self,
        action: Action<'a>,
        cx: &'a CallContext,
        work: impl FnOnce(&'a NodeParts) -> F,
    ) -> impl Future<Output = Result<T, E>> {
        async move {
            let node = &*self.node;
            // A forwarded request counts on the node that the client has called.
            let is_counted = !matches!(cx.caller, Caller::Node(_));
            let counted = is_counted.then(|| node.metrics.operation(action.kind));
            #[cfg(feature = "server")]
            let mut passage = Passage::new(node, &action, cx);
            #[cfg(feature = "server")]
            let admitted = match &mut passage {
                Some(passage) => passage.admit().await.inspect(|_| passage.has_begun = true),
                None => node.admission.admit(action.memory, action.bytes),
            };
            #[cfg(not(feature = "server"))]
            let admitted = node.admission.admit(action.memory, action.bytes);
            let result = match admitted {
                Ok(_permit) => {
                    if let Some(trace) = &cx.trace {
                        trace.stage("admission", cx.arrived_ns, node.clock.monotonic_ns());
                    }
                    if node.tables.has_answered_changes() {
                        self.await_table_changes(&action, cx).await;
                    }
                    if action.access.writes() && self.late_writes.is_late(cx) {
                        Err(self.late_writes.refuse(cx).await.into())
                    } else {
                        work(node).await
                    }
                }
                Err(error) => Err(error.into()),
            };
            let outcome = result.as_ref().map_or_else(E::outcome, |_| Outcome::Ok);
            #[cfg(feature = "server")]
            if let Some(passage) = &mut passage {
                passage.outcome = Some(outcome);
            }
            let took =
                Duration::from_nanos(node.clock.monotonic_ns().saturating_sub(cx.arrived_ns));
            if let Some(counted) = counted {
                counted.end(outcome, took);
            }
            let ended = (outcome, result.as_ref().err().map(E::name));
            #[cfg(feature = "server")]
            self.count_activity(&action, cx, ended, took);
            if node.slow_log.is_slow(took) || cx.trace.is_some() || logs_requests() {
                self.log(&action, cx, ended, took);
            }
            result
        }
    }

    /// Enters with a typed request, and serves it. `bytes` is the size of its message.
    pub fn answer<'a>(
        &'a self,
        request: &'a Request,
        bytes: usize,
        cx: &'a CallContext,
    ) -> impl Future<Output = Result<Answer>> {
        self.enter(Action::of(request, bytes), cx, move |node| serve(node, request, cx))
    }

    /// Like [`Entry::answer`], for a request that the typed API does not have.
    #[cfg(feature = "server")]
    pub fn execute<'a, O: ServerOperation>(
        &'a self,
        request: &'a O,
        bytes: usize,
        cx: &'a CallContext,
    ) -> BoxFuture<'a, Result<O::Answer>> {
        Box::pin(async move {
            let detail = &request.detail();
            let action =
                Action { detail, ..Action::of_server_request(request.kind(), request, bytes) };
            self.enter(action, cx, |node| request.serve(node, &*node.service, cx)).await
        })
    }

    /// Waits for the answered changes of tables that a request could notice. Requests for items
    /// depend only on their own tables. The future is boxed, so that other requests do not pay for
    /// it.
    #[inline(never)]
    fn await_table_changes<'a>(
        &'a self,
        action: &Action<'a>,
        cx: &'a CallContext,
    ) -> BoxFuture<'a, ()> {
        let is_for_items = matches!(action.access, Access::ReadItems | Access::WriteItems);
        let names = is_for_items.then(|| action.table_names());
        self.node.tables.await_answered_changes(names, cx)
    }

    /// Counts a client's request, for the console and the status.
    #[cfg(feature = "server")]
    fn count_activity(
        &self,
        action: &Action<'_>,
        cx: &CallContext,
        (outcome, exception): (Outcome, Option<&'static str>),
        took: Duration,
    ) {
        use stator_model::api::OperationKind::{MergeItems, ShareTable};
        let is_from_region = matches!(action.kind, MergeItems | ShareTable);
        let is_page_load = cx.is_from_console && !action.uses_items();
        if !matches!(cx.caller, Caller::Remote(..)) || is_from_region || is_page_load {
            return;
        }
        let activity = &*self.node.activity;
        if let Some(exception) = exception {
            activity.history.count_error(outcome, exception);
        }
        if !action.uses_items() {
            activity.history.count_other();
        } else if let Some(weight) = activity.keys.selects(activity.history.count(took))
            && outcome != Outcome::Refused
        {
            activity.sample(&action.needs(), action.access.writes(), weight);
        }
    }

    /// Writes a request that has ended to the logs and the trace that want it.
    #[cold]
    fn log(
        &self,
        action: &Action<'_>,
        cx: &CallContext,
        (outcome, error): (Outcome, Option<&'static str>),
        took: Duration,
    ) {
        let table = shortened(action.table_names().first().copied().unwrap_or_default());
        let (id, caller, operation) = (&cx.request_id, &cx.caller, action.kind.name());
        let ended = EndedRequest { id, caller, operation, table, outcome, took };
        ended.log(error);
        if self.node.slow_log.is_slow(took) {
            self.node.slow_log.write(&ended);
        }
        if let Some(trace) = &cx.trace {
            trace.describe(operation, table, id, outcome);
        }
    }

    /// Starts the trace of a request, if the node has a collector. `header` looks up the caller's
    /// headers.
    pub fn traced<'a>(
        &self,
        mut cx: CallContext,
        header: impl Fn(&str) -> Option<&'a str>,
    ) -> CallContext {
        if let Some(tracer) = &self.node.status.tracer {
            cx.trace = tracer.start(header, self.node.clock.monotonic_ns());
        }
        cx
    }

    /// Whether a caller has a permission. Unlike a request, this leaves no line in the audit log.
    #[cfg(feature = "server")]
    pub fn allows(
        &self,
        identity: &stator_server_data::context::Identity,
        address: std::net::IpAddr,
        need: &stator_model::policy::Need<'_>,
        table: Option<&stator_catalog::records::TableRecord>,
    ) -> bool {
        crate::permissions::allows(&self.node, identity, address, need, table)
    }

    /// Creates the context of a request. `timeout` defaults to `request_timeout`, and is capped at
    /// that setting or `REQUEST_TIME_MAX`, whichever is longer.
    pub fn context(
        &self,
        caller: Caller,
        request_id: Arc<str>,
        timeout: Option<Duration>,
    ) -> CallContext {
        let default = self.config().request_timeout;
        let timeout = timeout.unwrap_or(default).min(default.max(REQUEST_TIME_MAX));
        let cx = self.long_context(caller, request_id, timeout);
        #[cfg(feature = "server")]
        let cx = Passage::prepare(&self.node, cx);
        cx
    }

    /// Returns the value for [`CallContext::call`] of a client's write. `None` if the id is
    /// malformed, or the cluster remembers no calls.
    ///
    /// # Errors
    /// The node is still starting.
    #[inline]
    pub fn identify<'a>(
        &'a self,
        attempt: NamedAttempt<'a>,
        cx: &'a CallContext,
    ) -> impl Future<Output = Result<Option<CallAttempt>>> {
        self.node.service.identify(attempt, cx)
    }

    /// Like [`Entry::context`], for an operation that has its own limit of time.
    #[inline]
    pub fn long_context(
        &self,
        caller: Caller,
        request_id: Arc<str>,
        timeout: Duration,
    ) -> CallContext {
        self.node.service.context(caller, request_id, timeout)
    }

    /// Reserves capacity for decoding a message of `bytes`, which can take time.
    ///
    /// # Errors
    /// The node has no capacity, or has failed.
    #[inline]
    pub fn admit_decoding(&self, bytes: usize) -> Result<Permit> {
        self.node.admission.admit(Memory::Message, bytes)
    }

    /// The address at which clients reach another node.
    #[inline]
    pub fn endpoint_of(&self, node: NodeId) -> Option<String> {
        self.node.membership.endpoint_of(node)
    }

    /// Why a load balancer should avoid this node, if it should.
    pub fn unavailable(&self) -> Option<&'static str> {
        self.node.unavailable()
    }

    #[inline]
    pub fn config(&self) -> &NodeConfig {
        &self.node.config
    }

    /// The cluster's account and region.
    pub fn arn_scope(&self) -> stator_model::policy::ArnScope<'_> {
        self.node.service.arn_scope()
    }

    #[cfg(feature = "server")]
    #[inline]
    pub fn file_keys(&self) -> &stator_server_data::access::FileKeys {
        &self.node.access.file_keys
    }

    /// Recognizes callers.
    #[cfg(feature = "server")]
    #[inline]
    pub fn access(&self) -> &stator_server_data::access::Authenticator {
        &self.node.access
    }

    #[inline]
    pub fn clock(&self) -> &dyn Clock {
        &*self.node.clock
    }

    #[inline]
    pub fn state(&self) -> &Arc<NodeState> {
        &self.node.state
    }

    #[inline]
    pub fn metrics(&self) -> &Metrics {
        &self.node.metrics
    }

    #[inline]
    pub fn request_ids(&self) -> &RequestIds {
        &self.node.request_ids
    }
}
