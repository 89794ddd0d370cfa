//! Starts, stops and removes the replicas of a host (R8, R30).

use std::panic::{AssertUnwindSafe, catch_unwind};

use stator_storage::log::{HardState, Mark, Record};
use stator_storage::machine::Evaluator;

use super::turn::{Turn, panic_text};
use super::{Effects, Host, StartGroup};
use crate::group::Group;
use crate::types::GroupId;

/// A replica that was removed for good.
#[derive(Clone, Copy, Debug)]
pub(super) struct Removed {
    /// The index of the entry that had added it.
    added_at: u64,
    /// The turn that logged the removal, or `None` once that turn is synced.
    unsynced_turn: Option<u64>,
}

impl<E: Evaluator, T> Host<E, T> {
    pub(super) fn start(
        &mut self,
        turn: &mut Turn,
        effects: &mut Effects<E, T>,
        start: StartGroup<E>,
    ) {
        let (id, added_at) = (start.spec.group, start.spec.replica.added_at());
        if self.groups.contains_key(&id) {
            return;
        }
        let is_in_the_way = |it: &Removed| it.added_at >= added_at || it.unsynced_turn.is_some();
        if self.removed.get(&id).is_some_and(is_in_the_way) {
            effects.faults.push((id, "the replica was removed from this node for good".to_owned()));
            return;
        }
        let first_records = first_records(&start);
        let early_votes = start.fresh.then(|| self.early_votes.take(id, start.recovered.mark));
        let reader = self.reader.clone();
        let mut cx = turn.context(&self.config, self.claim, self.footprint, effects);
        let group = catch_unwind(AssertUnwindSafe(|| {
            let StartGroup { spec, recovered, fresh, evaluator, view } = start;
            Group::new(&mut cx, spec, &recovered, fresh, evaluator, (reader, view))
        }));
        match group.unwrap_or_else(|panic| Err(panic_text(&*panic))) {
            Ok(group) => {
                effects.log.extend(first_records);
                self.removed.remove(&id);
                self.groups.insert(id, Box::new(group));
                self.update_peers(id);
                self.awake.insert(id);
                turn.dirty.push(id);
                for vote in early_votes.into_iter().flatten() {
                    self.message(turn, effects, &vote.message, vote.unchecked_sender);
                }
            }
            Err(reason) => effects.faults.push((id, reason)),
        }
    }

    pub(super) fn stop(&mut self, effects: &mut Effects<E, T>, id: GroupId, reason: &str) {
        self.awake.remove(&id);
        if let Some(mut group) = self.groups.remove(&id) {
            self.update_peers(id);
            self.footprint = self.footprint.without(group.footprint());
            group.stop(effects, reason);
        }
    }

    pub(super) fn remove(&mut self, effects: &mut Effects<E, T>, id: GroupId, added_at: u64) {
        self.stop(effects, id, "the replica was removed from this node");
        match self.removed.get(&id).filter(|removed| removed.added_at >= added_at) {
            None => {
                self.removed.insert(id, Removed { added_at, unsynced_turn: Some(self.turn) });
                effects.log.push(Record::Tombstone { group: id, added_at });
            }
            // The removal is already synced. Report it again, because the caller may have missed
            // the first report.
            Some(Removed { unsynced_turn: None, .. }) => effects.removed.push(id),
            Some(_) => {}
        }
    }

    /// Reports the replica as removed if the synced turn `written` contains its tombstone.
    pub(super) fn confirm_removal(
        &mut self,
        effects: &mut Effects<E, T>,
        id: GroupId,
        written: u64,
    ) {
        if let Some(removed) = self.removed.get_mut(&id)
            && removed.unsynced_turn.take_if(|turn| *turn == written).is_some()
        {
            effects.removed.push(id);
        }
    }

    /// Records with which nodes a group exchanges pings.
    pub(super) fn update_peers(&mut self, id: GroupId) {
        let others = self.groups.get(&id).map(|group| group.other_members()).unwrap_or_default();
        self.peers.set_group(id, others.iter().map(|member| member.node).collect(), self.tick);
    }
}

/// The records that the log needs before all others of a replica.
fn first_records<E: Evaluator>(start: &StartGroup<E>) -> Vec<Record> {
    let (group, added_at) = (start.spec.group, start.spec.replica.added_at());
    let mut records = Vec::new();
    if added_at > 0 {
        records.push(Record::Added { group, added_at });
    }
    // A founding replica may also start late, when its group already runs.
    if start.fresh || start.recovered.is_new() {
        let (index, term) = start.recovered.mark;
        records.push(Record::Reset { group, mark: Mark { index, term } });
        records
            .push(Record::HardState { group, state: HardState { term, vote: 0, commit: index } });
    }
    records
}
