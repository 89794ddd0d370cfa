//! What waits for an applier is bounded, however long the engine stalls (R11): no job is handed out while more than that waits.

use std::collections::BTreeMap;

use stator_consensus::{ApplyJob, GroupId, InstallJob};
use stator_storage::machine::Committed;

use super::Holds;

/// The bytes of entries that were handed out and are not applied, by group.
#[derive(Default)]
pub(crate) struct Backlog(BTreeMap<GroupId, usize>);

fn bytes_of(entries: &[Committed]) -> usize {
    entries.iter().map(|entry| entry.data.len()).sum()
}

impl Backlog {
    /// Jobs are handed out. What waited before a snapshot is void.
    pub(crate) fn hand_out(
        &mut self,
        install: &[InstallJob],
        apply: &[ApplyJob],
        bytes_max: usize,
    ) -> Holds {
        for job in install {
            self.0.remove(&job.group);
        }
        for job in apply {
            let waiting = self.0.entry(job.group).or_default();
            if *waiting > bytes_max {
                return Err(format!(
                    "{waiting} bytes of group {} wait to be applied, and more is handed out",
                    job.group.0
                ));
            }
            *waiting += bytes_of(&job.entries);
        }
        Ok(())
    }

    pub(crate) fn applied(&mut self, group: GroupId, entries: &[Committed]) {
        if let Some(waiting) = self.0.get_mut(&group) {
            *waiting = waiting.saturating_sub(bytes_of(entries));
        }
    }
}
