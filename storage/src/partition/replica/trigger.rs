//! How far a partition has delivered its changes to each trigger. This is part of its
//! [`Settings`], so every later leader continues from there. Only the catalog has the receiver and
//! the options.
//!
//! ```text
//! id 8 · 0, or 1 · stream 8 · starts at the oldest change 1 · stage 1 · next: index 8, ordinal 4 · missed 8
//! ```

use bytes::BufMut;

use super::archive::{optional, put_optional};
use super::settings::{Settings, TableSettings};
use crate::mutation::{Mutation, planted};
use crate::partition::ChangePosition;
use crate::partition::cursor::Cursor;
use crate::partition::regions::flag;

/// The most triggers of a table, including its Kinesis destinations.
pub const TRIGGERS_MAX: usize = 16;

/// A trigger, as the partitions of its table know it. It never changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TableTrigger {
    /// The version of the settings that has created the trigger.
    pub id: u64,
    /// The label of its stream. Without one, the change log stores both images for the trigger.
    pub stream: Option<u64>,
    /// Whether it also gets the stream's changes from before its creation.
    pub starts_at_oldest: bool,
}

/// The stages of a trigger in one partition, in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TriggerStage {
    /// The partition's parent may have undelivered changes (R87).
    Waiting,
    /// The partition delivers its own changes.
    Delivering,
    /// Neither the partition nor an ancestor delivers anything more.
    Ended,
}

/// The changes that a trigger has not delivered, and never will.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TriggerLosses {
    /// When it last skipped trimmed changes, by the wall clock, or 0.
    pub missed_ms: u64,
}

/// The progress of a trigger in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Trigger {
    /// The trigger.
    pub of: TableTrigger,
    /// Whether the partition may deliver.
    pub stage: TriggerStage,
    /// All earlier changes are done (R86). The default position is the oldest remaining change.
    pub next: ChangePosition,
    /// The losses, including those that the parent has passed on.
    pub losses: TriggerLosses,
}

/// A request that changes the triggers of a partition. It may arrive late or twice.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TriggerStep {
    /// Store this progress, as far as it is ahead.
    Advance(Trigger),
    /// Give a split parent the table's current triggers. It accepts no other settings.
    Join(Box<TableSettings>),
}

impl Trigger {
    /// A trigger that begins with the entry at `index`.
    pub(super) fn begin(of: TableTrigger, index: u64) -> Self {
        let (stage, next) = match of.starts_at_oldest && of.stream.is_some() {
            true => (TriggerStage::Waiting, ChangePosition::default()),
            false => (TriggerStage::Delivering, ChangePosition::of(index.saturating_add(1))),
        };
        Self { of, stage, next, losses: TriggerLosses::default() }
    }

    /// The first state in a child whose log continues after `index`.
    pub(in crate::partition) fn inherited(self, index: u64) -> Self {
        let stage = match planted(Mutation::ChildDeliversEarly) {
            // Its stream is disabled. If that is also dropped, the child's task would report a gap.
            _ if self.has_ended() => TriggerStage::Ended,
            true => TriggerStage::Delivering,
            false => TriggerStage::Waiting,
        };
        let next = ChangePosition::of(index.saturating_add(1));
        // Only a waiting child asks its parent for the losses.
        let losses = if self.has_ended() { self.losses } else { TriggerLosses::default() };
        Self { of: self.of, stage, next, losses }
    }

    /// Whether the partition delivers nothing more.
    #[must_use]
    pub fn has_ended(&self) -> bool {
        self.stage == TriggerStage::Ended
    }

    /// Adopts the progress of `other`, as far as it is ahead.
    pub fn merge(&mut self, other: &Self) {
        self.stage = self.stage.max(other.stage);
        self.next = self.next.max(other.next);
        self.losses.missed_ms = self.losses.missed_ms.max(other.losses.missed_ms);
    }

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        out.put_u64(self.of.id);
        put_optional(out, self.of.stream.map(|label| [label]));
        out.put_slice(&[u8::from(self.of.starts_at_oldest), self.stage as u8]);
        out.put_u64(self.next.index);
        out.put_u32(self.next.ordinal);
        out.put_u64(self.losses.missed_ms);
    }

    pub(super) fn parse(cursor: &mut Cursor) -> Option<Self> {
        let stages = [TriggerStage::Waiting, TriggerStage::Delivering, TriggerStage::Ended];
        let (id, stream) = (cursor.u64()?, optional::<1>(cursor)?.map(|[label]| label));
        Some(Self {
            of: TableTrigger { id, stream, starts_at_oldest: flag(cursor)? },
            stage: *stages.get(usize::from(cursor.u8()?))?,
            next: ChangePosition { index: cursor.u64()?, ordinal: cursor.u32()? },
            losses: TriggerLosses { missed_ms: cursor.u64()? },
        })
    }
}

#[doc(hidden)]
impl Settings {
    /// The progress of the trigger with this id.
    #[must_use]
    pub fn trigger(&self, id: u64) -> Option<Trigger> {
        self.triggers.iter().find(|it| it.of.id == id).copied()
    }

    /// The settings after a step, if it changes them.
    pub(in crate::partition) fn after(&self, step: &TriggerStep, has_split: bool) -> Option<Self> {
        let mut new = self.clone();
        match step {
            TriggerStep::Advance(ahead) => {
                new.triggers.iter_mut().find(|it| it.of == ahead.of)?.merge(ahead);
            }
            TriggerStep::Join(table) if has_split => {
                new.triggers
                    .retain(|it| it.of.id > table.version || table.triggers.contains(&it.of));
                for of in table.triggers.iter().filter(|it| self.trigger(it.id).is_none()) {
                    let has_shard = of.stream.is_some_and(|label| self.stream(label).is_some());
                    let mut trigger = Trigger::begin(*of, 0);
                    if !(has_shard && of.starts_at_oldest) {
                        trigger.stage = TriggerStage::Ended;
                    }
                    new.triggers.push(trigger);
                }
                new.triggers.truncate(TRIGGERS_MAX);
            }
            TriggerStep::Join(_) => {}
        }
        (new.triggers != self.triggers).then_some(new)
    }
}
