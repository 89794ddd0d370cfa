//! Sums up what a pass depends on, so that the controller does not plan again without a change.

use std::collections::{BTreeMap, BTreeSet};

use stator_consensus::NodeId;

use super::NumberedReport;
use super::health::Health;

/// Equal inputs give the same plan, apart from loads, comparisons and small changes of free space.
#[derive(PartialEq, Eq)]
pub(super) struct Inputs {
    pub(super) catalog_index: u64,
    /// For each node that answers: its report's number, its free bytes, and whether it refuses
    /// entries.
    reports: Vec<(NodeId, u64, Option<u64>, bool)>,
    lost: BTreeSet<NodeId>,
    /// The missing nodes that keep their learners.
    awaited: Vec<NodeId>,
}

impl Inputs {
    /// `None` if a change could go unnoticed.
    pub(super) fn new(
        catalog_index: Option<u64>,
        reports: &BTreeMap<NodeId, NumberedReport>,
        health: &Health<'_>,
    ) -> Option<Self> {
        let reports = reports.iter().map(|(node, NumberedReport { sequence, report })| {
            let free_bytes = report.free_bytes.map(rounded);
            (*sequence != 0).then_some((*node, *sequence, free_bytes, report.refuses_entries))
        });
        Some(Self {
            catalog_index: catalog_index?,
            reports: reports.collect::<Option<_>>()?,
            lost: health.lost.clone(),
            awaited: health.missing().filter(|node| health.keeps_learners(*node)).collect(),
        })
    }
}

/// Rounds down by less than 2%.
fn rounded(bytes: u64) -> u64 {
    let dropped_bits = bytes.max(1).ilog2().saturating_sub(6);
    bytes >> dropped_bits << dropped_bits
}
