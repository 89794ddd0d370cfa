//! Bugs that tests can plant, one at a time, to check that the simulator finds them.
//!
//! Each bug breaks a rule of the design, see `docs/development/rules.md`. [`planted`] always returns false, and
//! the compiler removes the bugs, unless a build has both the feature `mutations` and debug
//! assertions. Only development dependencies enable that feature.
//!
//! There is no bug that makes a host wait for a stalled engine (R11), because hosts never write to
//! one. Instead, there are bugs that queue too many entries for a stalled engine, and that do not
//! restore a failed one.

/// Defines the enum together with the list of its variants, so that the tests miss no bug.
macro_rules! mutations {
    (
        $($(#[$doc:meta])* $name:ident,)* ;
        $($(#[$other_doc:meta])* $other:ident,)* ;
        $($(#[$directed_doc:meta])* $directed:ident,)*
    ) => {
        /// A bug that can be planted, with the rule that it breaks.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Mutation {
            $($(#[$doc])* $name,)*
            $($(#[$other_doc])* $other,)*
            $($(#[$directed_doc])* $directed,)*
        }

        impl Mutation {
            /// The bugs that the simulator of replicas must find.
            pub const ALL: &[Self] = &[$(Self::$name),*];
            /// The bugs that the random combinations of whole nodes must find.
            #[doc(hidden)]
            pub const IN_WHOLE_NODES: &[Self] = &[$(Self::$other),*];
            /// The bugs that directed runs of whole nodes must find.
            #[doc(hidden)]
            pub const IN_DIRECTED_RUNS: &[Self] = &[$(Self::$directed),*];
        }
    };
}

mutations! {
    /// R1: proposals of a deposed leader are forwarded, accepted and applied.
    NoAuthority,
    /// R2: a follower breaks its promise not to vote or campaign during the leader's lease.
    NoPromise,
    /// R3: a leader keeps its lease during a leadership transfer.
    LeaseOverTransfer,
    /// R3: a leader renews its lease after a failed transfer.
    LeaseAfterTransfer,
    /// R4: the outcome of a request that changed nothing is sent before the entries that it depends
    /// on are applied.
    OutcomeBeforeApplied,
    /// R5: a lease is valid before the read index that granted it is applied.
    LeaseBeforeApplied,
    /// R5: several read index requests have the same context.
    ContextReused,
    /// R5: the lease and the data generation are not checked again after a read.
    NoSecondLook,
    /// R5: an eventually consistent read does not check whether the replica's data was replaced
    /// meanwhile.
    EventualUnchecked,
    /// R6: an acknowledgement is sent before the log has synced what it acknowledges.
    AckBeforeSync,
    /// R6: votes and messages of a new term are sent before the log has synced the term.
    VoteBeforeSync,
    /// R7: the leader drops an in-flight write from its overlay before the write is visible in the
    /// engine.
    ImageLeavesEarly,
    /// R11: the entries that are queued for a stalled applier are not limited.
    BacklogUnbounded,
    /// R11: entries that a reopened engine has lost are not applied again.
    NotRestored,
    /// R14: a replica without data accepts the group's first entries instead of a snapshot.
    EmptyTakesEntries,
    /// A follower accepts entries even if its log has another term for the entry before them.
    MatchesAnything,
    /// R12: a restart uses the logged commit index without correcting it.
    CommitAsLogged,
    /// R13: the log reports a write as synced before it is.
    PersistedBeforeSync,
    /// R13: recovery treats damage before the synced position as the end of the log.
    DamageIsTheEnd,
    /// R13: a segment is released although it has the last hard state of a group.
    HardStateFreed,
    /// R13: a failed sync is repeated, and then trusted.
    SyncTriedAgain,
    /// R24: a replica that is added to a group starts like a founding one, with a log and a vote.
    JoinerAsFounder,
    /// R25: a restarted replica uses a configuration that its log proves outdated.
    OutdatedConfiguration,
    /// R26: a replica keeps its old configuration when it installs a snapshot and restarts.
    SnapshotWithoutMembers,
    /// R27: a leader makes a change that was meant for another configuration.
    ChangeUncompared,
    /// R28: a leader keeps leading after it has lost its vote.
    RetiredLeaderStays,
    /// R29: the unlimited lease of an only voter stays when the group grows.
    LeaseOfOnlyVoterStays,
    /// R30: a late removal also removes the next replica of the group on that node.
    RemovalByGroup,
    /// R12: the applied index is written in its own batch, before the data.
    AppliedApart,
    /// R18: a replica serves reads as soon as its snapshot is loaded, although its items are as of
    /// different entries.
    SnapshotServedEarly,
    /// R18: an installation that was interrupted by a crash counts as complete.
    InstallNotRedone,
    /// R2: a restarted follower forgets its promise not to vote during the leader's lease.
    PromiseLostByRestart,
    /// R2: the lease duration has no margin for clock drift.
    SlewIgnored,
    /// R4: the outcome of a request that changed nothing is sent without a lease or a read index.
    OutcomeWithoutLease,
    /// R5: a lease counts from the quorum's answer, not from the request.
    LeaseFromTheAnswer,
    /// R5: data that is replaced during a read keeps its generation.
    GenerationKept,
    /// R6: a raft-rs `Ready` with nothing to persist does not wait until earlier ones are synced.
    ReadyOvertakes,
    /// A new leader evaluates requests before it has applied the first entry of its term.
    LeadsEarly,
    /// R7: the writes of a refused entry stay in the leader's overlay, so later requests see them.
    RefusedImageStays,
    /// A deposed leader reports its pending proposals as failed, although they may still be
    /// committed.
    UncertainAsFailed,
    /// The leader acknowledges a write as soon as it is proposed, before it is committed.
    AnswerAtOnce,
    /// R8: a removed replica is created again.
    RemovedMadeAgain,
    /// R8: the data of a removed replica is deleted before the log has synced its tombstone.
    DeletedBeforeTombstone,
    /// R9: the loss of a snapshot is not reported to raft-rs.
    SnapshotLossUnreported,
    /// R12: in a batch, hard states are written before the entries.
    HardStateFirst,
    /// R13: a reused segment keeps its checksum seed, so its stale records still look valid.
    RecycledRecords,
    /// R13: new files are used before their directory is synced.
    DirectoryNotSynced,
    /// R16: applied entries are reported as durable without a flush of the engine.
    DurableUnflushed,
    /// R18: a snapshot is installed before the log has recorded it.
    InstallBeforeReset,
    /// R21: a stamp is the time of the wall clock, even if the last stamp was later.
    StampOfTheClock,
    /// A replica computes its checksum after a whole batch of entries, instead of right after the
    /// entry that requests the checksum.
    SumsLate,
    /// R10: changes that are already trimmed are trimmed again.
    TrimmedTwice,
    /// R10: changes are numbered within an engine batch, not within their entry.
    ChangesNumberedByBatch,
    /// R10: a leader applies new settings at once, without an entry.
    SettingsWithoutEntry,
    /// R19: the installation of a snapshot also deletes the data of the table's other replicas on
    /// the node.
    NeighboursCleared,
    /// R20: a repeated delivery from another region is accepted.
    DeliveredAgain,
    /// R21: a deletion leaves no tombstone.
    NoTombstone,
    /// R21: merging a version from another region does not advance the hybrid clock, so a later
    /// local write may get an older stamp.
    MergedTimeIgnored,
    /// An item that moves within a global index also stays at its old position.
    FormerPlaceStays,
    /// An item whose expiry time was extended is not requeued at its old time, so it never expires.
    LivesForEver,
    /// In a full log, a replica that waits for a snapshot keeps its entries, and the record that
    /// resets it to the snapshot waits behind other records.
    SnapshotBlocked,
    /// A failed flush of the engine is not reported.
    FlushFailureIgnored,
    /// A re-elected leader uses stale item data that it cached in an earlier term.
    KnownForEver,
    /// The last item of a batch for a global index or another region is dropped.
    VersionNotDelivered,
    /// R39: a single write ignores the lock on its item.
    WriteIgnoresLock,
    /// R39: a new leader does not load the partition's locks.
    LocksNotLoaded,
    /// R44: a reading transaction does not compare the versions of its two rounds.
    VersionsUncompared,
    /// R44: an absent item always has the same version, although it may have existed in between.
    AbsentWithoutVersion,
    /// R46: the home picks a commit time without regard to those of the prepares.
    OwnCommitTime,
    /// R48: an attempt commits in a later term than it began in.
    CommitInLaterTerm,
    /// R48: the locks of an attempt are released as aborted after an uncertain commit.
    AbortAfterUncertainCommit,
    /// R48: a commit record is deleted although a partition has not confirmed its finish.
    RecordDeletedEarly,
    /// R49: a prepare is sent again if its answer is late.
    PrepareSentTwice,
    /// R50: a read returns its item as it was before the locks that it has found.
    ReadIgnoresLocks,
    /// R50: a read of a range waits only for a lock on its first key.
    RangeIgnoresLocks,
    /// R53: a transaction is cancelled before its token is looked up.
    CancelledWithoutToken,
    /// R53: a commit does not store its token.
    TokenNotStored,
    /// R53: a new leader trusts its filter, which lacks the tokens of earlier leaders.
    FilterTrustedEarly,
    /// R54: the replicas of a deleted table are removed without closing its partitions.
    NotClosed,
    /// R46: the items of a transaction get a commit time of their own partition.
    FinishedAtOwnTime,
    /// R56: an upload has only the last change of each item.
    OverwrittenChangeSkipped,
    /// R57: a partition closes a time although a lock was prepared before it.
    ClosedDespiteLock,
    /// R57: a leader closes a time although its entry was not committed.
    DeposedLeaderCloses,
    /// R58: the changes during the first base have no old items.
    BaseNotUndone,
    /// R58: a later base is valid from the start of its copy.
    BaseValidEarly,
    /// R59: an upload continues although the change log has lost changes.
    GapCrossed,
    /// R60: the cleanup deletes the last base before the window.
    OldBaseDeleted,
    /// R63: a parent's lease serves reads of items until its split entry is applied.
    ReadsUntilSplitApplied,
    /// R63: a leader evaluates requests behind its split entry.
    EvaluatedBehindSplit,
    /// R64: children start before the engine has flushed their split.
    SplitNotFlushed,
    /// R64: a snapshot from before a split is resumed after it.
    SnapshotOutlivesSplit,
    /// R64: the snapshot of a split parent deletes its children's items.
    ParentClearsChildren,
    /// R64: a child starts although the node has removed it.
    RemovedChildStarts,
    /// R65: a child that a node has missed starts like a founding replica.
    ChildAsFounder,
    /// R65: a new replica of a split parent owns hashes.
    NewParentOwnsHashes,
    /// R66: a partition splits by an order that it has cancelled.
    CancelledOrderSplits,
    /// R66: a split parent confirms new settings, such as an index.
    ParentConfirmsSettings,
    /// R66: a node removes a child that the catalog does not list yet.
    UnrecordedChildRemoved,
    /// R67: children do not inherit the bound on the times of tokens.
    TokenBoundNotInherited,
    /// R68: a partition splits before its index has all its changes.
    SplitWithoutCatchingUp,
    /// R68: a child continues a feed whose receiver lacks changes of the parent.
    AnyPositionInherited,
    /// R68: the receiver of a feed keeps the source of a split parent.
    ParentSourceStays,
    /// R73: a partition splits although items are locked.
    SplitWithLocks,
    /// R73: a split parent reports what has become of an attempt.
    ParentAnswersAsk,
    /// R74: a split parent closes a time after its split.
    ParentClosesTime,
    /// R74: a split parent uploads a base, which is empty.
    ParentCopiesBase,
    /// R74: a split parent ends its history without its last changes.
    EndBeforeChanges,
    /// R81: a leader ignores the answer to a read index request that it has repeated.
    LateAnswerIgnored,
    /// A feed removes an entry of a vector index only if the change log has the old vector.
    VectorStays,
    /// R86: a trigger stores its position before the receiver has accepted the batch.
    PositionBeforeDelivery,
    /// R87: a child delivers to a trigger before its parent has ended.
    ChildDeliversEarly,
    /// R82: moves ignore that zones are strict.
    HealsIntoTakenZone,
    /// R82: a new table uses a strict zone twice while another is down.
    CreatesInTakenZone,
    /// R82: moves ignore the label of a table.
    MovesIgnoreLabel,
    /// R82: moves and ranks ignore a table's zone for leaders.
    RanksIgnoreLeaderZone,
    ;
    /// Among more than 30 feeds, only the failure of the first one is noticed.
    FeedFailureHeldBack,
    /// R54: only the controller's memory says that the partitions of a deleted table are closed.
    ClosingForgotten,
    /// The first table that wants a node's slot for splits always gets it.
    SplitsWithoutTurns,
    ;
    /// R53: a prepare does not look the token up.
    PrepareIgnoresToken,
    /// R92: an entry does not record the calls of its writes.
    CallNotRecorded,
    /// R92: the upper child of a split gets no records of calls.
    CallsNotCopied,
    /// R93: an attempt writes although a later one has set its fence.
    FenceIgnored,
}

#[cfg(feature = "mutations")]
thread_local! {
    static PLANTED: std::cell::Cell<Option<Mutation>> = const { std::cell::Cell::new(None) };
}

/// Plants a bug in this thread. `None` removes it.
///
/// # Panics
/// The build has no debug assertions, so it contains no bugs to plant.
#[cfg(feature = "mutations")]
pub fn plant(mutation: Option<Mutation>) {
    PLANTED.set(mutation);
    assert!(mutation.is_none_or(planted), "planted bugs need debug assertions: use --profile sim");
}

/// Whether this bug is planted in this thread.
#[cfg(feature = "mutations")]
#[must_use]
pub fn planted(mutation: Mutation) -> bool {
    cfg!(debug_assertions) && PLANTED.get() == Some(mutation)
}

/// Always false, because this build has no bugs to plant.
#[cfg(not(feature = "mutations"))]
#[inline(always)]
#[must_use]
pub const fn planted(_: Mutation) -> bool {
    false
}
