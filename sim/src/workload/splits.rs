//! A client that reserves splits at random moments and hashes. The controller does the rest.

use stator_catalog::reconcile::Records as _;
use stator_catalog::records::TableRecord;
use stator_catalog::splits::{SplitReason, reserve};
use stator_consensus::GroupId;

use crate::invariants::backups::RESTORED_GROUP;
use crate::node::all_tables::AllTables;
use crate::world::World;

use crate::world::tasks::WorldHandle;
use crate::world::time::{MS, SECOND};

/// Later generations would have hardly any items.
const GENERATION_MAX: u64 = 4;
/// Each partition makes a run slower.
const PARTITIONS_MAX: usize = 14;

impl World {
    pub(crate) fn start_split_clients(&mut self) {
        let world = self.tasks.handle(None);
        for splits_initial_tables in [true, false] {
            world.start(run(world.clone(), splits_initial_tables));
        }
    }

    /// Draws a table, one of its partitions, and the dividing hash.
    fn draw_split(
        &mut self,
        tables: &[TableRecord],
        is_wanted: impl Fn(GroupId) -> bool,
    ) -> Option<(TableRecord, (GroupId, u64))> {
        let small = tables.iter().filter(|table| table.partitions.len() < PARTITIONS_MAX);
        let all: Vec<_> = small
            .flat_map(|table| table.partitions.iter().map(move |it| (table, it)))
            .filter(|(_, it)| it.generation < GENERATION_MAX && it.group != RESTORED_GROUP)
            .filter(|(_, it)| is_wanted(it.group))
            .collect();
        // Prefer large partitions.
        let drawn = (0..2).filter_map(|_| all.get(self.rng.index(all.len())));
        let (table, partition) = *drawn.min_by_key(|(_, it)| it.generation)?;
        let margin = (partition.last_hash - partition.first_hash) / 4;
        let (low, high) = (partition.first_hash + margin, partition.last_hash - margin);
        // If possible, an item is the first or the last one of a child.
        let mut hashes = self.callers.items.iter().map(|it| it.name.key.hash());
        let hash = match hashes.find(|hash| (low..high).contains(hash)) {
            Some(hash) if self.rng.chance(500) => hash + self.rng.below(2),
            _ => self.rng.between(low, high),
        };
        Some((table.clone(), (partition.group, hash)))
    }
}

async fn run(world: WorldHandle, splits_initial_tables: bool) {
    while world.with(|world| world.starts_moves()).await {
        world.delay_between(20 * MS, 4 * SECOND).await;
        world.reserve_split(move |group| (group.0 >> 32 == 0) == splits_initial_tables).await;
    }
}

impl WorldHandle {
    /// Tries to reserve a split of one of these groups. Returns whether it has.
    pub(crate) async fn reserve_split(
        &self,
        is_wanted: impl Fn(GroupId) -> bool + Send + 'static,
    ) -> bool {
        let records = AllTables(self);
        let Ok(tables) = records.tables().await else { return false };
        let draw = move |it: &mut World| {
            (
                it.draw_split(&tables, is_wanted).filter(|_| it.starts_moves()),
                it.draw_split_timing(),
            )
        };
        let (Some((mut table, at)), timing) = self.with(draw).await else { return false };
        reserve(&records, &mut table, at, SplitReason::Command, &timing).await.unwrap_or(false)
    }
}
