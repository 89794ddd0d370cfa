//! Sends spans to the collector, and reports those that are lost.

use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use opentelemetry_otlp::{ExporterBuildError, WithExportConfig as _};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::trace::{SpanData, SpanExporter};
use stator_model::sync::Mutex;

use crate::metrics::Metrics;

/// Where a collector accepts traces over HTTP.
const PATH: &str = "/v1/traces";

/// The error of the last export, if it has failed.
#[derive(Clone, Debug, Default)]
pub(super) struct LastProblem(Arc<Mutex<Option<String>>>);

impl LastProblem {
    pub(super) fn get(&self) -> Option<String> {
        self.lock().clone()
    }

    fn lock(&self) -> MutexGuard<'_, Option<String>> {
        self.0.lock()
    }
}

#[derive(Debug)]
pub(super) struct Exporter {
    otlp: opentelemetry_otlp::SpanExporter,
    problem: LastProblem,
    metrics: Arc<Metrics>,
}

impl Exporter {
    pub(super) fn new(
        endpoint: &str,
        problem: LastProblem,
        metrics: Arc<Metrics>,
    ) -> Result<Self, ExporterBuildError> {
        let url = format!("{}{PATH}", endpoint.trim_end_matches('/').trim_end_matches(PATH));
        let otlp = opentelemetry_otlp::SpanExporter::builder().with_http().with_endpoint(url);
        Ok(Self { otlp: otlp.build()?, problem, metrics })
    }
}

impl SpanExporter for Exporter {
    async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
        let count = batch.len() as u64;
        let result = self.otlp.export(batch).await;
        let [sent, lost] = &self.metrics.spans;
        if result.is_ok() { sent } else { lost }.inc_by(count);
        let problem = result.as_ref().err().map(ToString::to_string);
        match (std::mem::replace(&mut *self.problem.lock(), problem), &result) {
            (None, Err(error)) => tracing::warn!(%error, "cannot send traces"),
            (Some(_), Ok(())) => tracing::info!("the collector accepts traces again"),
            _ => {}
        }
        result
    }

    fn shutdown_with_timeout(&self, timeout: Duration) -> OTelSdkResult {
        self.otlp.shutdown_with_timeout(timeout)
    }

    fn set_resource(&mut self, resource: &Resource) {
        self.otlp.set_resource(resource);
    }
}
