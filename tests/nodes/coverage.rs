//! Counts events such as elections and restarts, to check that the simulation exercises them.

use std::collections::BTreeMap;

use stator_server::metrics::Metrics;
use stator_sim::history::{Input, Output};
use stator_test_workload::record::Record;

use crate::http::FIRST_CALLER;

/// The events that must occur at least once across all seeds, each with the metric that counts it.
const EVENTS: [(&str, &str); 7] = [
    ("elections", "stator_raft_elections_total"),
    ("forwarded requests", "stator_forwarded_total"),
    ("throttled requests", "stator_throttled_total"),
    ("installed snapshots", "stator_raft_snapshots_total{step=\"installed\"}"),
    ("engine failures", "stator_engine_failures_total"),
    ("expired items", "stator_expired_total"),
    ("log truncations", "stator_raft_truncations_total"),
];

/// The number of times that each event has occurred.
#[derive(Debug, Default)]
pub(crate) struct Coverage(BTreeMap<&'static str, u64>);

impl Coverage {
    pub(crate) fn add(&mut self, event: &'static str, count: u64) {
        *self.0.entry(event).or_default() += count;
    }

    /// Adds the counters of one process.
    pub(crate) fn add_metrics(&mut self, metrics: &Metrics) {
        let text = metrics.encode();
        for (event, metric) in EVENTS {
            let lines = text.lines().filter(|line| line.starts_with(metric));
            let counts = lines.filter_map(|line| line.rsplit(' ').next()?.parse::<u64>().ok());
            self.add(event, counts.sum());
        }
    }

    /// Counts the items that HTTP callers have read or written with success.
    pub(crate) fn add_http_calls(&mut self, records: &[Record]) {
        let (mut read, mut written) = (0, 0);
        for record in records.iter().filter(|record| record.client >= FIRST_CALLER) {
            match (record.input, record.output) {
                (_, None | Some(Output::Failed(_))) => {}
                (Input::Get, Some(_)) => read += 1,
                (_, Some(_)) => written += 1,
            }
        }
        self.add("items read over HTTP", read);
        self.add("items written over HTTP", written);
    }

    pub(crate) fn merge(&mut self, other: &Self) {
        other.0.iter().for_each(|(event, count)| self.add(event, *count));
    }

    /// Prints the counts. Returns whether every event has happened.
    pub(crate) fn report(&self) -> bool {
        for (event, count) in &self.0 {
            println!("{count:10}  {event}{}", if *count == 0 { ": NEVER REACHED" } else { "" });
        }
        self.0.values().all(|count| *count > 0)
    }
}
