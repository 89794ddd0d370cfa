//! Lists the triggers that have changes to deliver. The stored position and the change log decide
//! that, so a task that hangs cannot hide a change.

use std::time::Duration;

use stator_storage::partition::change_log;
use stator_storage::partition::trigger::{Trigger, TriggerStage};

use super::TriggerDuty;
use crate::Replica;
use crate::work::{NOT_STARTED, Work, WorkKind, WorkState, budget_percent};

/// A task that waits for its parent publishes its status at least this often.
const PUBLISHED_WITHIN_NS: u64 = 30_000_000_000;

impl TriggerDuty {
    /// `None` if the trigger has nothing to do in this partition.
    pub(super) fn pending(&self, replica: &Replica, trigger: &Trigger) -> Option<Work> {
        let (node, retention) = (&self.upkeep.node, self.upkeep.retention);
        let (engine, group, id) = (node.engine.as_ref(), replica.spec.group, trigger.of.id);
        let (clock, applied) = (&node.runtime.clock, replica.view.applied());
        let oldest = change_log::read(engine, group, trigger.next, applied, 1, 0)
            .map(|read| read.changes.first().map(|(_, change)| change.wall_ms));
        // A split parent must still store its end, for which its children wait.
        if matches!(oldest, Ok(None)) && replica.split().is_none() {
            return None;
        }
        let position = (trigger.next.index << 16) + u64::from(trigger.next.ordinal).min(0xffff);
        let mut work = Work::of(replica, WorkKind::Trigger, &id.to_string(), position);
        work.error = oldest.as_ref().err().map(ToString::to_string);
        work.oldest_ms = oldest.ok().flatten();
        let lag_ms = work.oldest_ms.map_or(0, |ms| clock.wall_ms().saturating_sub(ms));
        let by_age = u128::from(lag_ms) * 100 / retention.age.as_millis().max(1);
        let by_size = budget_percent(engine, replica, trigger.next, retention.budget_bytes);
        work.loss_percent = u64::try_from(by_age).unwrap_or(u64::MAX).max(by_size);

        let statuses = self.triggers.statuses.lock();
        let Some(status) = statuses.get(&(group, id)) else {
            return Some(work.with_error(Some(NOT_STARTED.to_owned())));
        };
        // The receiver's error may quote an item, and those who read the status may not see items.
        if status.problem.is_some() {
            work.error.get_or_insert_with(|| "its deliveries fail".to_owned());
        }
        work.interval = Duration::from_millis(status.interval_ms);
        let is_alive =
            clock.monotonic_ns().saturating_sub(status.published_ns) < PUBLISHED_WITHIN_NS;
        if status.is_paused && is_alive {
            return Some(Work { state: WorkState::Paused, ..work });
        }
        let has_no_permit = node.replicas.work.queues.contains((WorkKind::Trigger, group, id));
        Some(work.queued_if(has_no_permit || trigger.stage == TriggerStage::Waiting && is_alive))
    }
}
