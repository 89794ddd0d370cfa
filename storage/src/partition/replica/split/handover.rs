//! The states with which an archive passes from a split parent to its children (R74).
//!
//! Both use values that no other archive has, so the settings keep their format:
//! - A *waiting* child has an unknown backlog. Its mark has the index of the split entry, and the
//!   parent's last closed time instead of a checksum.
//! - An *ended* parent has a mark behind all entries, so its change log can be trimmed.

use super::lineage::Lineage;
use crate::engine::Reader;
use crate::error::Result;
use crate::item::WALL_SHIFT;
use crate::machine::GroupId;
use crate::partition::archive::{Archive, Backlog, Mark};
use crate::partition::transactions::records::{Record as _, Summary};
use crate::partition::{ChangeLog, change_log};

const UNKNOWN: Backlog = Backlog { bytes: u64::MAX, merge_bytes: u64::MAX };
const ENDED: Mark = Mark { index: u64::MAX, sum: 0 };

/// The position at which a parent's history ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Handover {
    /// The index of the split entry.
    pub index: u64,
    /// No change of a child has this time or an earlier one.
    pub closed_ms: u64,
}

impl Handover {
    /// The children inherit the commit time and no lock, so every complete millisecond is closed.
    pub(in crate::partition) const fn new(index: u64, commit_time: u64) -> Self {
        Self { index, closed_ms: (commit_time.saturating_add(1) >> WALL_SHIFT).saturating_sub(1) }
    }

    /// Reads the handover of a split parent, and whether it has applied all of its changes. The
    /// survivor of a lost quorum may lack some.
    ///
    /// # Errors
    /// A fault of the engine, or a corrupt record.
    pub fn read(reader: &dyn Reader, parent: GroupId) -> Result<Option<(Self, bool)>> {
        let lineage = Lineage::of(reader, parent)?;
        let Some(split) = lineage.end_of(parent) else { return Ok(None) };
        let time = Summary::read(reader, &Summary::key(parent))?.map_or(0, |it| it.commit_time);
        let last = change_log::last_entry(reader, parent, ChangeLog::read(reader, parent)?)?;
        // A trim can run during the read.
        let last = last.max(ChangeLog::read(reader, parent)?.trimmed);
        Ok(Some((Self::new(split.index, time), last >= split.last_change)))
    }
}

#[doc(hidden)]
impl Archive {
    /// The first state of a child. It promises only the moments that the parent has uploaded.
    pub(in crate::partition) fn inherited(self, Handover { index, closed_ms }: Handover) -> Self {
        let mark = Mark { index, sum: closed_ms };
        Self { mark, backlog: UNKNOWN, base_bytes: self.base_bytes / 2, ..self }
    }

    /// The handover that a child waits for.
    #[must_use]
    pub fn awaited(&self) -> Option<Handover> {
        let Mark { index, sum: closed_ms } = self.mark;
        (self.backlog == UNKNOWN).then_some(Handover { index, closed_ms })
    }

    /// Whether the partition knows a mark to which a base and its changes lead.
    #[must_use]
    pub fn has_base(&self) -> bool {
        self.start.is_none() && self.awaited().is_none()
    }

    /// The last state of a parent.
    #[must_use]
    pub fn ended(&self) -> Self {
        Self { mark: ENDED, ..self.clone() }
    }

    /// Whether the partition has split, and uploads nothing more.
    #[must_use]
    pub fn has_ended(&self) -> bool {
        self.mark == ENDED
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::partition::archive::end_of;

    #[test]
    fn a_split_closes_only_complete_milliseconds() {
        let times = [0, end_of(7) - 1, end_of(7), end_of(7) + 1];
        assert_eq!(times.map(|time| Handover::new(1, time).closed_ms), [0, 6, 7, 7]);
    }

    #[test]
    fn a_waiting_child_promises_only_uploaded_moments() {
        let parent = Archive { start: None, closed_ms: 5, ..Archive::begin(String::new(), 2, 0) };
        let handover = Handover::new(9, end_of(7));
        let child = parent.clone().inherited(handover);
        assert_eq!((parent.awaited(), child.awaited()), (None, Some(handover)));
        assert_eq!((parent.ended().latest_ms(), child.latest_ms()), (5, 5));
        let restarted = child.restarted(10, end_of(8));
        assert_eq!((restarted.awaited(), restarted.gap), (None, Some((5, 8))));
    }
}
