//! Counts what the loops of the replicas do.

use std::time::Duration;

use stator_consensus::Effects;
use stator_replicas::archive::ArchiveEvent;
use stator_replicas::triggers::TriggerEvent;
use stator_replicas::{Recorder, SnapshotStep, Token};
use stator_storage::partition::PartitionEvaluator;

use super::Metrics;

impl Recorder for Metrics {
    fn turn(&self, effects: &Effects<PartitionEvaluator, Token>) {
        self.raft_turn(
            effects.elections,
            effects.leases,
            effects.proposed,
            effects.truncations,
            effects.refused_messages,
        );
    }

    fn trigger(&self, event: TriggerEvent) {
        self.triggers.record(&event);
    }

    fn engine_failed(&self) {
        Self::engine_failed(self);
    }

    fn engine_flushed(&self, took: Duration) {
        self.engine_flush(took);
    }

    fn snapshot(&self, step: SnapshotStep) {
        Self::snapshot(self, step);
    }

    fn snapshot_frame(&self, sent_bytes: usize, saved_bytes: usize) {
        self.snapshot_sent.inc_by(sent_bytes as u64);
        self.snapshot_saved.inc_by(saved_bytes as u64);
    }

    fn snapshot_cancelled(&self) {
        self.cancelled_snapshots.inc();
    }

    fn expired(&self, items: usize, late: Duration) {
        Self::expired(self, items, late);
    }

    fn archive(&self, event: ArchiveEvent) {
        self.backups.record(event);
    }

    fn archive_compressed(&self, saved_bytes: usize) {
        self.backups.saved.inc_by(saved_bytes as u64);
    }

    fn change_logs(&self, bytes: u64) {
        Self::change_logs(self, bytes);
    }
}
