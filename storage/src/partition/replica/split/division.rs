//! Divides a surviving replica that has missed its partition's split entry for good (R85).
//!
//! Its items go to *heirs*: new replicas of those current descendants that have no better copy. An
//! heir is the only member of its group and skips indexes, so it never passes for a real child.

use std::collections::VecDeque;
use std::ops::ControlFlow;

use super::lineage::Lineage;
use super::{ANCESTORS_MAX, Split};
use crate::engine::{Batch, Direction, Engine, Reader};
use crate::error::Result;
use crate::item::{StoredItem, WALL_SHIFT};
use crate::key::partition_ranges;
use crate::machine::AppliedMark;
use crate::partition::change_log::{self, ChangeLog};
use crate::partition::lifecycle::{own_hashes, stage_deletes};
use crate::partition::record::{AppliedRecord, Counters};
use crate::partition::settings::{self, Settings, TableSettings};
use crate::partition::source;
use crate::partition::spec::{PartitionSpec, ReplicaRecord, put_spec};
use crate::partition::transactions::records::{Record as _, Summary};

const DELETED_KEYS_MAX: usize = 4096;

/// Stores those of `splits` that have led to a partition or ended it. Ancestors come first.
pub fn put_lineage(spec: &PartitionSpec, splits: &[Split], batch: &mut Batch) {
    let covers = |it: &&Split| it.first_hash <= spec.hash_start && spec.hash_end <= it.last_hash;
    let splits = splits.iter().filter(covers).take(ANCESTORS_MAX).cloned().collect();
    let key = Lineage::key(spec.group);
    batch.put(key.clone(), Lineage { splits, ..Lineage::default() }.seal(&key));
}

/// The division of a replica that has complete data and does not run.
pub struct Division<'a> {
    /// The replica.
    pub parent: &'a PartitionSpec,
    /// The position at which it continues, without hashes.
    pub mark: &'a AppliedMark,
    /// The heirs with their first positions. Their ranges are disjoint, and within the parent's.
    pub heirs: &'a [(PartitionSpec, AppliedMark)],
    /// The splits of the parent, its ancestors and its descendants.
    pub splits: &'a [Split],
    /// The table's current settings.
    pub table: &'a TableSettings,
    /// Whether the parent may have accepted writes after a loss, which its lost children never had.
    pub has_diverged: bool,
    /// The wall clock.
    pub now_ms: u64,
}

impl Division<'_> {
    /// Releases all hashes and creates the heirs in one batch, and then calls [`delete_unowned`].
    ///
    /// # Errors
    /// A fault of the engine, or corrupt data. The batch may be stored nevertheless.
    pub fn run(&self, engine: &dyn Engine) -> Result<()> {
        let (group, mut batch) = (self.parent.group, Batch::default());
        let record = AppliedRecord::expect(engine, group)?;
        // The backup store may have later changes, so no history continues.
        let old = Settings { archive: None, ..Settings::read(engine, group)? };
        for (heir, mark) in self.heirs {
            let first = AppliedRecord {
                mark: mark.clone(),
                generation: heir.generation,
                counters: count(engine, heir)?,
                complete_from: 0,
                ..record.clone()
            };
            self.stage_heir(engine, heir, &first, &old, &mut batch)?;
        }
        let Settings { version, streams, triggers, .. } =
            old.take_up(self.table, record.mark.index, 0);
        let last = Settings { version, streams, triggers, ..Settings::default() };
        batch.put(settings::key_of(group), last.encode(group));
        put_lineage(self.parent, self.splits, &mut batch);
        ReplicaRecord { spec: self.parent.clone(), is_released: true }.put(&mut batch)?;
        AppliedRecord { mark: self.mark.clone(), counters: Counters::default(), ..record }
            .put(group, &mut batch);
        engine.write(&batch)?;
        delete_unowned(engine, self.parent, self.heirs.iter().map(|(heir, _)| heir))
    }

    fn stage_heir(
        &self,
        reader: &dyn Reader,
        heir: &PartitionSpec,
        first: &AppliedRecord,
        old: &Settings,
        batch: &mut Batch,
    ) -> Result<()> {
        let group = heir.group;
        let summary = Summary::read(reader, &Summary::key(self.parent.group))?.unwrap_or_default();
        let time = summary.commit_time.max(self.now_ms << WALL_SHIFT);
        let mut new = old.take_up(self.table, first.mark.index + 1, time);
        new.triggers.iter_mut().for_each(|it| *it = it.inherited(first.mark.index));
        if let Some(expiry) = &mut new.expiry {
            expiry.is_queued = first.counters.item_count == 0;
        }
        for (name, state) in &source::read(reader, self.parent)? {
            let region = new.regions.as_ref().and_then(|regions| regions.other(name.region));
            let overlaps = state.first_hash <= heir.hash_end && heir.hash_start <= state.last_hash;
            if heir.is_index() || overlaps && region.is_some_and(|it| it.epoch == state.epoch) {
                let key = name.key(group);
                batch.put(key.clone(), source::encode(state, &key));
            }
        }
        if self.has_diverged {
            // No earlier position covers these writes, so feeds start an initial sync.
            let log = ChangeLog { trimmed: first.mark.index, ..ChangeLog::default() };
            batch.put(change_log::key_of(group), log.encode(group));
        }
        batch.put(settings::key_of(group), new.encode(group));
        batch.put(Summary::key(group), summary.seal(&Summary::key(group)));
        put_lineage(heir, self.splits, batch);
        first.put(group, batch);
        put_spec(batch, heir)
    }
}

/// Deletes those hashes of a released parent that none of `owners` has, and flushes the engine.
///
/// # Errors
/// A fault of the engine. The call can be repeated.
pub fn delete_unowned<'a>(
    engine: &dyn Engine,
    parent: &PartitionSpec,
    owners: impl Iterator<Item = &'a PartitionSpec>,
) -> Result<()> {
    for (first, last) in own_hashes(owners, parent) {
        let mut left: VecDeque<_> =
            partition_ranges(parent.group, parent.table_id, first, last).of_hashes();
        while !left.is_empty() {
            let mut batch = Batch::default();
            stage_deletes(engine, &mut left, DELETED_KEYS_MAX, &mut batch)?;
            if !batch.changes.is_empty() {
                engine.write(&batch)?;
            }
        }
    }
    engine.flush()
}

fn count(reader: &dyn Reader, spec: &PartitionSpec) -> Result<Counters> {
    let mut counters = Counters::default();
    reader.scan(&spec.items(), Direction::Forward, &mut |key, value| {
        counters.item_count += 1;
        counters.size_bytes += StoredItem::size_in(value, &key)?;
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(counters)
}
