//! Bugs that can be planted in a node, one at a time, to show that the simulation of whole nodes
//! finds them.
//!
//! Only builds with the feature `faults` can plant them. In all others, [`planted`] is always
//! false, and nothing of a bug is left in the code.

/// A bug that can be planted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlantedBug {
    /// Routing: a write is sent again after its answer was lost.
    LostWriteSentAgain,
    /// Forwarding: a write is sent again after its leader was replaced.
    WriteOfReplacedLeaderSentAgain,
    /// Entry: a write is served after a pause of its node, or after its connection has closed.
    LateWriteServed,
    /// Reads: a voter that is asked confirms the leader, even if it is silent or in a later term.
    AskedVoterConfirmsRead,
}

#[cfg(feature = "faults")]
impl PlantedBug {
    /// The bugs that send a write twice.
    pub const ALL: [Self; 2] = [Self::LostWriteSentAgain, Self::WriteOfReplacedLeaderSentAgain];
}

/// A bug that can be planted in the plan of a job.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum PlantedJobBug {
    /// Cleanup: once a table uploads no more, the objects of its backups are deleted.
    BackupOfEndedArchiveDeleted,
    /// Export: a resume inside a partition repeats its first items.
    ResumedExportRepeatsItems,
}

#[cfg(feature = "faults")]
thread_local! {
    static IN_JOBS: std::cell::Cell<Option<PlantedJobBug>> = const { std::cell::Cell::new(None) };
    static IN_SPLITS: std::cell::Cell<SplitFaults> = std::cell::Cell::default();
    static PLANTED: std::cell::Cell<Option<PlantedBug>> = const { std::cell::Cell::new(None) };
}

/// Plants a bug in all nodes that run on this thread. `None` removes it.
#[cfg(feature = "faults")]
pub fn plant(bug: Option<PlantedBug>) {
    PLANTED.set(bug);
}

/// Whether this bug is planted in this thread.
#[cfg(feature = "faults")]
#[doc(hidden)]
pub fn planted(bug: PlantedBug) -> bool {
    PLANTED.get() == Some(bug)
}

/// Whether this bug is planted in this thread: never, in this build.
#[cfg(not(feature = "faults"))]
#[inline(always)]
#[doc(hidden)]
pub const fn planted(_: PlantedBug) -> bool {
    false
}

/// Like [`plant`], for a bug in a job.
#[cfg(feature = "faults")]
#[doc(hidden)]
pub fn plant_in_jobs(bug: Option<PlantedJobBug>) {
    IN_JOBS.set(bug);
}

#[cfg(feature = "faults")]
pub fn planted_in_jobs(bug: PlantedJobBug) -> bool {
    IN_JOBS.get() == Some(bug)
}

#[cfg(not(feature = "faults"))]
pub const fn planted_in_jobs(_: PlantedJobBug) -> bool {
    false
}

/// A fault and a bug that can be planted in splits.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, Default)]
pub struct SplitFaults {
    /// The fault: the controller orders splits, but does not learn of their results.
    pub delays_records: bool,
    /// The bug: a parent's shard ends before the catalog lists its children (R69).
    pub ends_shards_early: bool,
}

/// Like [`plant`], for splits.
#[cfg(feature = "faults")]
#[doc(hidden)]
pub fn plant_in_splits(faults: SplitFaults) {
    IN_SPLITS.set(faults);
}

#[cfg(feature = "faults")]
pub fn planted_in_splits() -> SplitFaults {
    IN_SPLITS.get()
}

#[cfg(not(feature = "faults"))]
#[inline]
pub fn planted_in_splits() -> SplitFaults {
    SplitFaults::default()
}
