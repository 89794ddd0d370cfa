//! Describes the splits of a table for operators.

use stator_model::api::SplitsDescription;

use super::{Obstacle, SplitReason, SplitTiming, obstacle, partitions_max};
use crate::records::TableRecord;

/// Describes a table, or the entries of a global index.
pub fn describe(table: &TableRecord, timing: &SplitTiming) -> SplitsDescription {
    let count = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
    let (state, partitions) = (&table.lineage.state, count(table.partitions.len()));
    let found = obstacle(table, SplitReason::Command, timing);
    // Splits in progress count toward these limits, but they are no trouble.
    let is_progress = |it: &Obstacle| {
        matches!(it, Obstacle::Busy | Obstacle::PartitionLimit) && !state.reservations.is_empty()
    };
    let mut described = SplitsDescription::default();
    described.partitions = partitions;
    described.partitions_max = count(partitions_max(table));
    described.wanted_partitions = state.wanted_partitions.filter(|it| *it > partitions);
    described.splitting = count(state.reservations.len());
    (described.is_automatic, described.is_manual) = (!state.is_manual, state.is_manual);
    described.has_fixed_stream = found == Some(Obstacle::FixedStream);
    described.obstacle = found.filter(|it| !is_progress(it)).map(|it| it.to_string());
    described
}
