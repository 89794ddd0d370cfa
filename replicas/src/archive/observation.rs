//! Describes the upload or the restore of a partition by its stored state.

use stator_storage::partition::{AppliedRecord, ChangeLog, ChangePosition, Settings};

use super::ArchiveDuty;
use crate::Replica;
use crate::work::{Work, WorkKind, budget_percent};

impl ArchiveDuty {
    /// An archive always has work, because it closes the time also without changes.
    pub(super) fn pending(&self, replica: &Replica, settings: &Settings) -> Option<Work> {
        let (node, group) = (&self.upkeep.node, replica.spec.group);
        let (engine, queues) = (node.engine.as_ref(), &node.replicas.work.queues);
        let work = if settings.restore.as_ref().is_some_and(|it| it.end.is_none()) {
            let applied = AppliedRecord::read(engine, group).ok().flatten();
            let items = applied.map_or(0, |record| record.counters.item_count);
            Work::of(replica, WorkKind::Restore, "", items)
        } else {
            let archive = settings.archive.as_ref().filter(|it| !it.has_ended())?;
            let position = archive.closed_ms.saturating_add(archive.mark.index);
            let mut work = Work::of(replica, WorkKind::Archive, "", position);
            let log = ChangeLog::read(engine, group).unwrap_or_default();
            let next = ChangePosition::of(archive.mark.index.saturating_add(1));
            let budget_bytes = self.upkeep.retention.budget_bytes;
            work.loss_percent = budget_percent(log, next, replica.view.applied(), budget_bytes);
            work.interval = 2 * self.archives.options.interval;
            work.oldest_ms = Some(archive.closed_ms);
            work.queued_if(archive.awaited().is_some() && self.archives.problem(group).is_none())
        };
        let is_queued = queues.contains((work.id.kind, group, 0));
        Some(work.with_error(self.archives.problem(group)).queued_if(is_queued))
    }
}
