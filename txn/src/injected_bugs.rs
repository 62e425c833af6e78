//! Bugs that tests inject to prove that they can find them; each removes a rule of the protocol.
//! They exist only with the feature `injected-bugs`, which only tests enable: in a release
//! [`Bug::is_injected`] is a compile-time `false`. A bug is injected for one thread: a simulation
//! has no other, and tests on other threads run without it.

#[cfg(feature = "injected-bugs")]
use std::cell::Cell;

/// A bug that can be injected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum Bug {
    /// A leader adds to its clock: commits lie in the future (T1).
    TimestampInvented,
    /// A node starts without its persisted clock bound (T3).
    ClockBoundForgotten,
    /// A node uses its wall clock, however that jumps (T5).
    ClockJumpBelieved,
    /// A commit does not wait until its timestamp has passed here (T4).
    CommitWaitSkipped,
    /// Leases outlast elections (L1).
    LeaseTooLong,
    /// A new leader does not wait the old lease out (L2).
    LeaderWithoutWait,
    /// A new leader does not know what was read of the one before it (L3).
    ReadsForgotten,
    /// A command is applied in another term than its timestamp was chosen in (L4).
    TermUnheeded,
    /// A command is applied after the bounds of its range have changed (L4).
    EpochUnheeded,
    /// Keys that change hands are read and written meanwhile (L5).
    LeavingKeysServed,
    /// A new leader does not read the replicated locks (L2).
    LocksNotRebuilt,
    /// A sync of the log does nothing, every other time (X2).
    SyncForgotten,
    /// A quiet group's lease is renewed without an answer (L6).
    QuietLeaseUnheard,
    /// The tombstone of a removed replica is ignored (L7).
    TombstoneForgotten,
    /// A new voter is promoted before the one that it replaces is removed (L8).
    PromotedAlone,
    /// A reader does not look at writes in flight (P1).
    FlightsOverlooked,
    /// A request that does not wait finds a row busy whose commit is answered (P16).
    AnsweredLooksBusy,
    /// A second prepare rewrites the lock of the first (P2).
    LockRewritten,
    /// Recovery leaves no refusal at a key without a lock (P3).
    RefusalForgotten,
    /// Locks are resolved before the anchor has the verdict (P4).
    ResolvedBeforeVerdict,
    /// A replica that is opened does not look for refusals (P5).
    RefusalsUncounted,
    /// The transaction floor follows the clock, and is not checked (P6).
    FloorUnheeded,
    /// A one-range commit does not look for its own verdict (P7).
    VerdictOverlooked,
    /// A commit that got no answer in time is reported as aborted (P8).
    AbortGuessed,
    /// What was read and not written is not checked (P9).
    ReadsUnchecked,
    /// Something is left to check, and the record says staging (P9).
    CheckedWhileStaging,
    /// The leaders get the commit hint as soon as the first lock is in place (P10).
    VerdictGuessed,
    /// A coordinator is considered dead at every look-up (P11).
    LivingExpired,
    /// What is sent again after a split has another anchor (P12).
    AnchorMoved,
    /// A committer waits for the lock of an older one, too (P13).
    CommittersWait,
    /// A write is tested as if its key had been read just now (P14).
    ConflictsForgotten,
    /// Row locks are granted to every request and not kept, as if every leader crashed at once: no
    /// rule depends on them, but they hide what P14 guards.
    RowLocksForgotten,
    /// One family is read as it was a command ago (R1).
    SnapshotTorn,
    /// No event is uncertain (R2).
    WindowEmpty,
    /// A reader does not look at replicated locks (R2).
    LocksOverlooked,
    /// An observation of one node's clock narrows the window at every other node (R3).
    ObservedElsewhere,
    /// An observation of a node's clock counts even if it is from before the node led the key (R3).
    ObservedTooEarly,
    /// What lies below the safe point is read (R4).
    SafePointUnheeded,
    /// A key that is absent from `latest` is absent, whenever it is asked for (R5).
    WatermarkUnheeded,
    /// A follower answers without having applied what a closed timestamp needs (R6).
    FollowerAhead,
    /// A timestamp is closed while writes below it are in flight (R6).
    ClosedTooEarly,
    /// What was read below the safe point is written (S1).
    SafePointPassed,
    /// Garbage collection uses the applied state instead of the flushed one (S1).
    CollectedTooSoon,
    /// A snapshot is installed without a mark (S4).
    InstallUnmarked,
    /// A flush forgets one column family (S2).
    FamilyNotFlushed,
    /// The log is cut up to what is applied, not up to what is durable (S3).
    LogCutTooFar,
    /// Heartbeats and votes take the connection of the entries (L9).
    HeartbeatsQueued,
    /// A write is admitted by its own size, whatever it moves to `history` (S10).
    EffectsUnweighed,
    /// A write that does not return from the disk is never noticed (S11).
    HangUnnoticed,
    /// The known incarnations of a node are ignored (N1).
    OlderCopyLetIn,
    /// A gateway that was marked as absent continues without removing its mark (N5).
    AbsenceUnheeded,
    /// A change does not wait for the ranges that an earlier fence has missed (N9).
    MissedFencesForgotten,
    /// Calls to a certain node are not relayed around a broken link (L10).
    CallsUnrelayed,
    /// The row that a new one refers to is not looked at again at the commit (K1).
    ParentUnchecked,
    /// A restarted statement keeps the writes of its earlier attempt (K4).
    RestartKeepsWrites,
    /// The neighbors of a row under an exclusion constraint are not validated (K5).
    NeighborsUnchecked,
    /// A key that a statement adds is not locked (W1).
    KeysUnclaimed,
    /// A split or a merge drops the row locks of the keys that change ranges (W3).
    LocksLeftBehind,
    /// Statements and schema changes take no table locks (W2).
    TablesUnlocked,
    /// A pin moves to a newer catalog although one of its tables has changed (D4).
    PinsCarriedOver,
    /// A block commits its schema changes without checking them against the newest catalog (D5).
    ChangesUnreplayed,
    /// The changes of the catalog omit what was deleted (D6).
    DropsUnreported,
    /// A schema change does not validate the copy of the catalog that it was computed from (D9).
    CopyUnchecked,
    /// B2: writers meet the lock of a part only at its first key.
    PartsOverlooked,
    /// B3: a rollback does not undo the writes that are on disk.
    SpilledWritesKept,
    /// I1: the rows of a rewrite are not tested for duplicate keys.
    LoadUntested,
    /// I4: an ingestion is admitted although its span has rows.
    IngestedAgain,
    /// I6: a replica ingests a transaction's rows without a flush of the earlier entries.
    IngestedUnflushed,
    /// I6: writers and checks do not meet a reservation.
    ReservationOverlooked,
    /// I6: an abort leaves the rows that were ingested under a reservation.
    AbortedRowsKept,
    /// S9: an ingestion does not note its keys in the column cache.
    CachedIngestionUnnoticed,
    /// S9: a block of the column cache serves reads from before its rows.
    CachedBlockTooNew,
    /// S13: a scan reads a segment that has changed since its snapshot.
    SegmentTooNew,
    /// S13: a scan fills the span cache although its index has changed since its snapshot.
    StaleSpanCached,
    /// S13: an ingestion leaves the segments of its span.
    SegmentOutlivesFile,
    /// B5: a parent that is deleted between its look-up and the commit goes unnoticed.
    LateDeletesOverlooked,
    /// D3: a unique index is not compared with its rows.
    EntriesUncounted,
    /// P15: a tested command is trusted although its transaction was decided since the test.
    DecisionsOverlooked,
    /// B4: readers can push a transaction that is sealed.
    SealUnheeded,
    /// B4: the commit timestamp is chosen without regard to the pushes of readers.
    PushesForgotten,
    /// Writers ignore the stored row locks of a prepared transaction (P17).
    StoredRowLocksOverlooked,
    /// A commit's check ignores a prepared transaction that has committed above it (P17).
    LaterCommitOverlooked,
    /// A recovery's verdict aborts a prepared transaction (P18).
    PromiseBroken,
    /// A promise is not tested against the transaction floor (P20).
    PromiseUnfenced,
    /// A reader pushes a prepared transaction while its commit is being replicated (P19).
    FinishUnheeded,
    /// A prepared transaction commits without regard to the readers that have pushed it (P19).
    FinishedBelowReads,
    /// A strong table lock does not wait for prepared transactions (P20).
    PreparedTablesOverlooked,
    /// I2: an index keeps the entries of rows that changed while it was loaded.
    StaleEntriesKept,
    /// I3: a range clears a dropped table at once, and leaves its safe point where it was.
    ClearedUnderReaders,
    /// A range does not know what was read of one that it took over (L5).
    MergedReadsForgotten,
    /// A range takes over what another one was when it was asked before (L5).
    MergeOfAnEarlierAttempt,
    /// A frozen range resumes without checking whether it was merged (L5).
    ThawedUnasked,
    /// G1: a span without the shard key leaves out the last bucket.
    BucketsOverlooked,
    /// G6: a group gets its new buckets without the last changes before its hold.
    LastChangesUncopied,
    /// C1: a replica sums a piece before the entries ahead of it are written.
    SummedUnwritten,
    /// S8: an entry that cannot wait is applied before those that a follower has deferred.
    DeferredOvertaken,
    /// P15: a replica remembers a transaction's record as it was before the verdict.
    StaleRecordRemembered,
    /// G2: a writer commits after a thaw without waiting until the copies are dropped.
    CopiesKept,
    /// G3: a forwarded statement whose answer is lost runs again in its own session.
    ForwardedTwice,
    /// G4: a node commits a forwarded statement under another id than that of its ticket.
    TicketIgnored,
    /// G5: a block does not record the reads that a statement has made on another node.
    ForwardedReadsDropped,
    /// U1: a node that a recovery has declared lost is admitted again.
    LostNodeLetIn,
    /// W5: a commit does not validate the lease of its table locks.
    TableLeaseUnchecked,
    /// W6: a gateway that does not answer counts as having granted a table lock.
    SilenceTakenForConsent,
    /// W6: a gateway that starts or returns from a fence does not ask for the locks of the others.
    OwnersUnasked,
    /// W7: a commit does not validate that it still holds its advisory and row locks.
    HeldLocksUnchecked,
    /// W8: a gateway claims an advisory lock from a new leader, however long it was out of touch.
    StaleLocksClaimed,
    /// W9: an advisory lock expires as soon as a row lock.
    AdvisoryLocksShort,
    /// W9: a new leader grants advisory locks before their holders have claimed them.
    ClaimsUnawaited,
    /// D7: a block destroys rows that have changed since it read them.
    UnseenDestroyed,
    /// D8: a template copy keeps the unfinished work of its tables.
    UnfinishedCopied,
    /// D8: a change of the catalog is committed without a check of its result.
    CatalogUnchecked,
    /// D10: the level of the catalog is stored without the lifted rows.
    LevelWithoutRows,
    /// R7: the grant of a lock does not raise the uncertainty limit.
    GrantsUnheeded,
    /// R8: a transaction does not record the spans that other nodes have read for it.
    SharedReadsDropped,
    /// R8: the copy of a snapshot has no uncertainty window.
    CopyWithoutUncertainty,
    /// R10: a snapshot counts as certain without the clocks of the other gateways.
    ClocksUnasked,
    /// R10: a query sends rows while its snapshot is uncertain.
    RowsSentUncertain,
    /// Q1: each gateway takes its own blocks of a sequence with `CACHE 1`.
    SequenceBlocksKept,
    /// O1: a poll does not count as a read of the end of its interval.
    PollUnnoted,
    /// O1: a poll leaves out the commits that are still locks.
    DecidedUnstreamed,
    /// O2: the index of changes counts as complete for rows that another replica has applied.
    ForeignRowsUnindexed,
    /// O4: a slot holds back no safe point.
    SlotsUnheld,
    /// O6: a subscription's worker overwrites the progress without comparing it.
    ProgressUncompared,
    /// J1: a task's commit does not validate its claim.
    ClaimUnchecked,
    /// J2: a task starts runs without recording their time.
    RunsUnrecorded,
    /// J3: a row is deleted without another look at its expiry.
    ExpiryUnchecked,
    /// N3: a range takes writes before it has risen to a format that serves.
    WrittenBeforeRise,
    /// N10: a voter whose node answers counts as having the data.
    LaggingUnlisted,
    /// N11: the ranges of the system keep the default number of replicas.
    SystemReplicasUnraised,
    /// N12: a gateway that stops fences itself off while a commit of its own may be admitted.
    FencedBeforeSettled,
    /// E1: a holder trusts its epoch for longer than its grantor waits.
    EpochTooLong,
    /// E2: a new leader of the meta range ignores the promises of its predecessor.
    GrantsForgotten,
    /// E2: a leader of the meta range renews epochs without its lease.
    GrantedWithoutLease,
    /// E3: the end of an epoch does not cover the deadlines that were granted.
    DeadlinesForgotten,
    /// E5: a node that starts votes at once.
    PromisesForgotten,
    /// E5: a replica that is bound to a leader votes for another.
    BoundReplicaVotes,
    /// E5: a lease counts a promise that has another number than the binding.
    SupportUnnumbered,
    /// E6: a new leader proposes before the clock offset has passed.
    OffsetUnawaited,
    /// E7: a gateway uses its copies although their epoch is not valid.
    CopiesOutliveEpoch,
    /// E8: a leader admits a commit after its deadline.
    LateCommitAdmitted,
    /// E8: the end of a coordinator's epoch is taken for the abort of its commit.
    RefusalTakenForAbort,
    /// E9: a leader answers a fence before its earlier proposals have applied.
    FenceBeforeApply,
    /// E9: a fence does not wait for the last deadline of its epoch.
    FenceTooEarly,
    /// E9: a barrier leaves out an epoch that has ended, but is not fenced.
    EndedTakenForFenced,
    /// E10: the locks of a silent node are freed before its epoch has ended.
    SilenceFreesLocks,
    /// E11: table locks count in a first epoch although the lease from before it had expired.
    SwitchHidesGap,
    /// E11: a commit from before epochs goes on without a deadline in the first epoch.
    OldCommitsUnbounded,
    /// E10: the locks of an ended epoch stay.
    DeadLocksKept,
    /// P11: the commit of a node that is down expires only with its epoch.
    DownCoordinatorAwaited,
    /// W9: an advisory lock is taken as soon as its holder's epoch has ended.
    AdvisoryGraceSkipped,
    /// W7: a commit does not validate the row of its advisory lock.
    AdvisoryRowUnchecked,
    /// J1: the work of a live epoch counts as abandoned.
    LiveWorkAbandoned,
    /// W6: a restarted gateway excludes writers before its earlier epoch is fenced.
    EarlierEpochUnfenced,
    /// A block that is run again is not compared with what its client was given.
    ReplayUncompared,
    /// A statement is run again after part of its result was sent.
    RetriedAfterSending,
}

const BUGS_MAX: usize = 192;
const _: () = assert!((Bug::RetriedAfterSending as usize) < BUGS_MAX, "each has a place");

#[cfg(feature = "injected-bugs")]
thread_local! {
    static MADE: [Cell<bool>; BUGS_MAX] = const { [const { Cell::new(false) }; BUGS_MAX] };
    static IS_AUDITED: Cell<bool> = const { Cell::new(false) };
}

/// Makes this thread compare each shortcut with the work that it replaces.
#[cfg(feature = "injected-bugs")]
pub fn audit() {
    IS_AUDITED.set(true);
}

/// Whether this thread compares shortcuts with the work that they replace.
#[inline]
pub fn is_audited() -> bool {
    #[cfg(feature = "injected-bugs")]
    let is_audited = IS_AUDITED.get();
    #[cfg(not(feature = "injected-bugs"))]
    let is_audited = false;
    is_audited
}

/// Asserts that `test` passes, and that it fails once `bug`, which breaks `rule`, is injected. For
/// bugs whose harm the simulator cannot provoke.
#[cfg(feature = "injected-bugs")]
pub fn assert_found(rule: &str, bug: Bug, test: fn()) {
    let fails = |is_injected: bool| {
        let run = move || {
            if is_injected {
                bug.inject();
            }
            test();
        };
        std::thread::scope(|scope| scope.spawn(run).join().is_err())
    };
    assert!(!fails(false), "{rule}: the test fails without {bug:?}");
    assert!(fails(true), "{rule}: {bug:?} is not found");
}

impl Bug {
    /// Injects the bug from now on, in this thread.
    #[cfg(feature = "injected-bugs")]
    pub fn inject(self) {
        MADE.with(|made| made[self as usize].set(true));
    }

    /// Whether the bug is injected in this thread.
    #[inline]
    pub fn is_injected(self) -> bool {
        #[cfg(feature = "injected-bugs")]
        let made = MADE.with(|made| made[self as usize].get());
        #[cfg(not(feature = "injected-bugs"))]
        let made = false;
        made
    }
}
