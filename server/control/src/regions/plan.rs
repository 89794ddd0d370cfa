//! Decides what the list of a table's regions asks of this region.

use std::time::Duration;

use stator_catalog::records::TableRecord;
use stator_catalog::regions::RegionsRecord;
use stator_model::schema::ReplicaStatus;
use tokio::time::Instant;

/// How long to wait for client writes to stop after a table starts to leave this region. It is
/// longer than nodes cache a table's record.
const WRITES_END_AFTER: Duration = Duration::from_secs(5);

#[derive(Debug, PartialEq)]
pub(super) enum Step {
    Nothing,
    /// Only exchange the list with the other regions.
    Exchange,
    /// Become active if each partition has received all items.
    CheckBackfill,
    /// Become active again, for this reason.
    RefuseRemoval(&'static str),
    /// Delete the table if each partition has sent all its writes.
    CheckDrained,
    Delete,
}

/// Also updates `leaving_since`, the time when this region started to remove the table.
pub(super) fn next_step(
    table: &TableRecord,
    regions: &RegionsRecord,
    leaving_since: &mut Option<Instant>,
    now: Instant,
) -> Step {
    let is_settled = !table.settings.is_pending();
    match regions.status() {
        None if regions.is_deleted => Step::Delete,
        // The other regions removed this one as lost. The data stays until a user deletes it.
        None => Step::Nothing,
        Some(ReplicaStatus::Creating) if is_settled => Step::CheckBackfill,
        Some(ReplicaStatus::Creating) => Step::Exchange,
        Some(ReplicaStatus::Active) => {
            *leaving_since = None;
            Step::Exchange
        }
        Some(ReplicaStatus::Deleting) if table.deletion_protection => {
            Step::RefuseRemoval("it is protected against deletion")
        }
        Some(ReplicaStatus::Deleting) if regions.is_last() => {
            *leaving_since = None;
            // If two regions ask each other to leave, the first by name keeps the table.
            let is_first = regions.others().all(|(name, _)| *name > regions.own);
            if is_first { Step::RefuseRemoval("no other region has it") } else { Step::Exchange }
        }
        Some(ReplicaStatus::Deleting) if regions.others().next().is_none() => Step::Delete,
        Some(ReplicaStatus::Deleting) => {
            let have_writes_ended = now - *leaving_since.get_or_insert(now) >= WRITES_END_AFTER;
            if have_writes_ended && is_settled { Step::CheckDrained } else { Step::Exchange }
        }
    }
}

#[cfg(test)]
mod tests {
    use ReplicaStatus::{Active, Creating, Deleting};

    use super::*;

    #[test]
    fn a_table_leaves_only_if_its_items_are_safe_or_a_user_has_deleted_it() {
        let alone = RegionsRecord::only("m", 1);
        let list = |own, name, other| alone.with_new(name, 1).with(name, other).with("m", own);
        let (mut table, begun) = (crate::status::testing::table("music", 1, 1), Instant::now());
        let protected = Step::RefuseRemoval("it is protected against deletion");
        for (regions, is_protected, seconds, step) in [
            (list(Creating, "a", Active), false, 0, Step::CheckBackfill),
            (list(Active, "a", Deleting), false, 9, Step::Exchange),
            (list(Deleting, "a", Active), false, 4, Step::Exchange),
            (list(Deleting, "a", Active), false, 5, Step::CheckDrained),
            (list(Deleting, "a", Active), true, 5, protected),
            (list(Deleting, "a", Deleting), false, 5, Step::Exchange),
            (
                list(Deleting, "z", Deleting),
                false,
                5,
                Step::RefuseRemoval("no other region has it"),
            ),
            (alone.deleted(), false, 0, Step::Delete),
            (alone.without("m"), false, 9, Step::Nothing),
            (alone.deleted().without("m"), false, 0, Step::Delete),
        ] {
            table.deletion_protection = is_protected;
            let now = begun + Duration::from_secs(seconds);
            assert_eq!(next_step(&table, &regions, &mut Some(begun), now), step, "{regions:?}");
        }
    }
}
