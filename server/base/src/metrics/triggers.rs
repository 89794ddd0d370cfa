//! The metrics of triggers. `stator status` names the single triggers.

use std::sync::atomic::AtomicU64;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use stator_replicas::triggers::TriggerEvent;

use super::registration::Registration;

pub(super) struct TriggerMetrics {
    records: [Counter; 3],
    failures: Counter,
    gaps: Counter,
    lag: Gauge<f64, AtomicU64>,
}

impl TriggerMetrics {
    pub(super) fn register(t: &mut Registration<'_>) -> Self {
        let help = "Records that triggers have delivered, filtered or abandoned";
        let results = ["delivered", "filtered", "abandoned"];
        Self {
            records: t.labelled("trigger_records", help, "result", results),
            failures: t.counter("trigger_failures", "Failed attempts to deliver a batch"),
            gaps: t.counter("trigger_gaps", "Times that changes expired before their delivery"),
            lag: t.in_seconds(
                "trigger_lag",
                "Age of this node's oldest change that a running trigger has not delivered",
            ),
        }
    }

    pub(super) fn record(&self, event: &TriggerEvent) {
        let [delivered, filtered, abandoned] = &self.records;
        match event {
            TriggerEvent::Delivered(records) => _ = delivered.inc_by(*records),
            TriggerEvent::Filtered(records) => _ = filtered.inc_by(*records),
            TriggerEvent::Abandoned(records) => _ = abandoned.inc_by(*records),
            TriggerEvent::Failed => _ = self.failures.inc(),
            TriggerEvent::Missed => _ = self.gaps.inc(),
            TriggerEvent::Lag(lag) => _ = self.lag.set(lag.as_secs_f64()),
        }
    }
}
