//! Gauges for the number of healthy replicas ("copies") of the catalog and of each table.
//!
//! Each count replaces all series at once, so deleted tables disappear. There are no series before
//! the first count, because zeros would raise alarms.

use std::fmt;
use std::sync::Arc;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::Registry;
use stator_model::sync::Mutex;
use stator_proto::v1::{ClusterCopies, TableCopies};

/// The name, help text and value of a gauge.
type GaugeSpec = (&'static str, &'static str, fn(&TableCopies) -> u32);

const GAUGES: [GaugeSpec; 3] = [
    ("copies", "Healthy replicas of the worst partition.", |it| it.copies),
    ("copies_wanted", "Copies that the worst partition should have.", |it| it.copies_wanted),
    ("losses_survived", "Copies that can be lost without losing a quorum.", |it| {
        it.losses_survived
    }),
];

/// The latest counts of healthy replicas, and when they were taken, in milliseconds since the Unix
/// epoch.
#[derive(Clone, Debug, Default)]
pub(super) struct CopyGauges(Arc<Mutex<Option<(ClusterCopies, u64)>>>);

impl CopyGauges {
    pub(super) fn new(registry: &mut Registry) -> Self {
        let gauges = Self::default();
        registry.register_collector(Box::new(gauges.clone()));
        gauges
    }
}

impl Collector for CopyGauges {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let latest = self.0.lock();
        let Some((copies, counted_ms)) = &*latest else { return Ok(()) };
        for (name, help, value) in GAUGES {
            if let Some(catalog) = &copies.catalog {
                let name = format!("catalog_{name}");
                let mut gauge = encoder.encode_descriptor(&name, help, None, MetricType::Gauge)?;
                gauge.encode_gauge(&value(catalog))?;
            }
            let name = format!("table_{name}");
            let mut family = encoder.encode_descriptor(&name, help, None, MetricType::Gauge)?;
            for table in copies.tables.iter().filter(|table| !table.in_transition) {
                let labels = [("table", table.table_name.as_str())];
                family.encode_family(&labels)?.encode_gauge(&value(table))?;
            }
        }
        let help = "When this node last counted the copies, in milliseconds since the Unix epoch.";
        encoder
            .encode_descriptor("copies_counted_at_ms", help, None, MetricType::Gauge)?
            .encode_gauge(counted_ms)
    }
}

impl super::Metrics {
    /// Sets the gauges of healthy replicas for the catalog and all tables. `counted_ms` is the wall
    /// time of the count. If the catalog could not be read, the tables keep their last counts and
    /// that time, so that alerts do not clear in an outage.
    pub fn copies(&self, copies: ClusterCopies, counted_ms: u64) {
        match &mut *self.copies.0.lock() {
            Some((last, _)) if !copies.tables_known => last.catalog = copies.catalog,
            latest => *latest = Some((copies, counted_ms)),
        }
    }
}
