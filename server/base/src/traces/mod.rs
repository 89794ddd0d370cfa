//! Traces of requests, sent to an OpenTelemetry collector over OTLP.
//!
//! A traced request has a span on the node that the client has called, and one on each node that
//! it is forwarded to. Its stages are children of these spans. They are recorded when they have
//! ended, with times from the node's monotonic clock.
//!
//! A request that is not traced has no [`Trace`], and costs one branch for each stage. The SDK
//! sends spans from a thread of its own, and drops them when its queue is full.

mod export;
mod parent;

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use opentelemetry::trace::{
    Span as _, SpanBuilder, SpanKind, Status, TraceContextExt as _, TracerProvider as _,
};
use opentelemetry::{Context, KeyValue};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::trace::{Config, SdkTracer, SdkTracerProvider, ShouldSample};

use self::export::{Exporter, LastProblem};
use crate::config::NodeConfig;
use crate::errors::{StartError, refused};
use crate::metrics::{Metrics, Outcome};

/// How long a stopping node tries to send its last spans.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

/// Starts the traces of one node.
pub struct Tracer {
    provider: SdkTracerProvider,
    tracer: SdkTracer,
    /// The same as the provider's, from OpenTelemetry's variables.
    sampler: Box<dyn ShouldSample>,
    problem: LastProblem,
}

impl Tracer {
    /// `None` if the node has no collector.
    ///
    /// # Errors
    /// The collector's address, or a variable of OpenTelemetry, is invalid.
    pub fn open(
        config: &NodeConfig,
        node: u64,
        metrics: &Arc<Metrics>,
    ) -> Result<Option<Arc<Self>>, StartError> {
        let Some(endpoint) = &config.otlp_endpoint else { return Ok(None) };
        let problem = LastProblem::default();
        let exporter = Exporter::new(endpoint, problem.clone(), metrics.clone())
            .map_err(|error| refused(format!("cannot send traces to {endpoint}: {error}")))?;
        let mut resource = Resource::builder().with_attributes([
            KeyValue::new("service.instance.id", format!("node {node}")),
            KeyValue::new("service.version", env!("CARGO_PKG_VERSION")),
            KeyValue::new("cloud.region", config.region.clone()),
        ]);
        if std::env::var_os("OTEL_SERVICE_NAME").is_none() {
            resource = resource.with_service_name("stator");
        }
        let provider = SdkTracerProvider::builder().with_resource(resource.build());
        let provider = provider.with_batch_exporter(exporter).build();
        let sampler = Config::default().sampler;
        Ok(Some(Arc::new(Self { tracer: provider.tracer("stator"), provider, sampler, problem })))
    }

    /// Starts the span of a request that has just arrived, as a child of the one in its headers.
    /// `None` if the request is not sampled.
    pub fn start<'a>(
        &self,
        header: impl Fn(&str) -> Option<&'a str>,
        now_ns: u64,
    ) -> Option<Arc<Trace>> {
        let parent = parent::of_headers(header, &*self.sampler);
        let parent =
            parent.map_or_else(Context::new, |it| Context::new().with_remote_span_context(it));
        #[expect(
            clippy::disallowed_methods,
            reason = "collectors need the real time, in nanoseconds"
        )]
        let started = SystemTime::now();
        let span = SpanBuilder::from_name("request").with_kind(SpanKind::Server);
        let span = span.with_start_time(started).start_with_context(&self.tracer, &parent);
        span.is_recording().then(|| {
            let (tracer, context) = (self.tracer.clone(), parent.with_span(span));
            Arc::new(Trace { tracer, context, started, started_ns: now_ns })
        })
    }

    /// Why the last spans were lost, if they were.
    pub fn problem(&self) -> Option<String> {
        self.problem.get()
    }

    /// Sends the remaining spans. It blocks.
    pub fn close(&self) {
        // The exporter logs its failures.
        let _ = self.provider.shutdown_with_timeout(FLUSH_TIMEOUT);
    }
}

/// A span that has begun. It ends when it is dropped.
#[derive(Debug)]
pub struct Trace {
    tracer: SdkTracer,
    context: Context,
    /// One moment by both clocks.
    started: SystemTime,
    started_ns: u64,
}

impl Trace {
    /// Describes the request. A span has no keys and no values of items.
    pub fn describe(&self, operation: &'static str, table: &str, id: &str, outcome: Outcome) {
        let span = self.context.span();
        span.update_name(operation);
        span.set_attributes([
            KeyValue::new("db.system.name", "stator"),
            KeyValue::new("db.operation.name", operation),
            KeyValue::new("db.collection.name", table.to_owned()),
            KeyValue::new("stator.request_id", id.to_owned()),
            KeyValue::new("stator.result", outcome.name()),
        ]);
        if !matches!(outcome, Outcome::Ok | Outcome::ConditionFailed | Outcome::Refused) {
            span.set_status(Status::error(outcome.name()));
        }
    }

    /// Records a stage that has ended.
    pub fn stage(&self, name: &'static str, from_ns: u64, to_ns: u64) {
        let at = |ns: u64| self.started + Duration::from_nanos(ns.saturating_sub(self.started_ns));
        let span = SpanBuilder::from_name(name).with_start_time(at(from_ns));
        span.start_with_context(&self.tracer, &self.context).end_with_timestamp(at(to_ns));
    }

    /// Starts the span of a call to another node.
    pub fn forward(&self, to: u64, partition: String) -> Self {
        let span = SpanBuilder::from_name("forward").with_kind(SpanKind::Client).with_attributes([
            KeyValue::new("stator.to_node", to.cast_signed()),
            KeyValue::new("stator.partition", partition),
        ]);
        let context = self.context.with_span(span.start_with_context(&self.tracer, &self.context));
        Self { tracer: self.tracer.clone(), context, ..*self }
    }

    /// The header `traceparent` for the children of this span.
    pub fn as_parent(&self) -> String {
        let span = self.context.span();
        format!("00-{}-{}-01", span.span_context().trace_id(), span.span_context().span_id())
    }
}
