//! Injected bugs that a simulation must find: rules of the protocol, removed one at a time.

use std::sync::LazyLock;

use quorate_benches::args::Isolation;
use quorate_benches::verify::migrations::Kind;
use quorate_txn::injected_bugs::Bug;

use super::moves::Clients;
use super::scenario::Fault::{
    Calm, CrashNow, CrashSoon, CutLinks, CutOff, JumpClock, LateFiles, MoveLead, MoveReplicas,
    OlderCopy, Pause, Restart, SlowDisk, Weather,
};
use super::scenario::Stress::{Merges, Splits};
use super::scenario::Workload::{
    Audits, Bookings, Comparisons, Constraints, Counters, Drops, Families, Feeds, Fills,
    IndexLoads, Lists, Managers, Migrations, Moves, PastReads, Readers, References, Reports,
    Tenants, Transfers,
};
use super::scenario::{Exit, Lag, Outage, Scenario, Script, Storage};
use super::watch::COPIES;

/// A plant must be found within so many seeds. Its scenario finds it with most seeds, so this does
/// not depend on the trace that a seed happens to give.
pub const SEEDS_MAX: u64 = 30;

/// A rule, the bugs that break it, and the scenario that shows it. (Those of the transaction
/// protocol that need many lost and repeated messages are planted in `txn/src/chaos_tests`, those
/// of a place that no simulation reaches under the tests of that place.)
///
/// Some rules guard each other: without one of them alone nothing can be seen from outside. Then
/// the guards are taken away together, and the plant says so.
#[derive(Debug, PartialEq, Eq)]
pub struct Plant {
    /// On the command line.
    pub name: &'static str,
    /// The rule of `docs/protocol.md`, or the guarantee, that the bugs break.
    pub rules: &'static str,
    /// The bugs to inject.
    pub mistakes: &'static [Bug],
    /// The workloads and faults under which the bugs do harm. Without one, each seed has its own.
    pub scenario: Option<Scenario>,
}

fn plant(
    name: &'static str,
    rules: &'static str,
    mistakes: &'static [Bug],
    scenario: Scenario,
) -> Plant {
    Plant { name, rules, mistakes, scenario: Some(scenario) }
}

/// Old versions are collected soon.
fn collecting() -> Storage {
    Storage {
        gc_window_ms: Some(500),
        flush_per_mille: Some(200),
        compact_per_mille: Some(20),
        ..Storage::default()
    }
}

/// All plants that must be found.
pub static PLANTS: LazyLock<Vec<Plant>> = LazyLock::new(|| {
    vec![
        plant(
            "future-timestamps",
            "T1, T4",
            &[Bug::TimestampInvented, Bug::CommitWaitSkipped],
            Scenario::new(&[Transfers, Audits], &[]),
        ),
        plant(
            "clock-bound-forgotten",
            "T3",
            &[Bug::ClockBoundForgotten],
            Scenario::new(&[Transfers], &[JumpClock, Restart]),
        ),
        plant(
            "leases-unguarded",
            "L1, L2, E4",
            &[Bug::LeaseTooLong, Bug::LeaderWithoutWait],
            Scenario::new(&[Transfers], &[CutOff]),
        ),
        plant(
            "locks-not-rebuilt",
            "L2",
            &[Bug::LocksNotRebuilt],
            Scenario::new(&[Transfers, Audits], &[MoveLead, Weather, CrashNow]),
        ),
        plant(
            "hang-unnoticed",
            "S11",
            &[Bug::HangUnnoticed],
            Scenario::of_outages(&[Outage::HungDisk]),
        ),
        plant(
            "quiet-lease-unheard",
            "L6, L2",
            &[Bug::QuietLeaseUnheard, Bug::LeaderWithoutWait],
            Scenario::new(&[], &[CutOff]).before_epochs(),
        ),
        plant(
            "thawed-unasked",
            "L5",
            &[Bug::ThawedUnasked],
            Scenario::new(&[Transfers, Audits], &[Weather, SlowDisk]).stressed(&[Splits, Merges]),
        ),
        plant(
            "promoted-alone",
            "L8",
            &[Bug::PromotedAlone],
            Scenario {
                machines: COPIES + 1,
                ..Scenario::new(&[Transfers], &[MoveReplicas, CrashSoon, MoveLead])
            },
        ),
        plant(
            "flights-overlooked",
            "P1",
            &[Bug::FlightsOverlooked],
            Scenario::new(&[Transfers, Audits], &[Weather, SlowDisk]),
        ),
        plant(
            "resolved-before-verdict",
            "P4",
            &[Bug::ResolvedBeforeVerdict],
            Scenario::new(&[Transfers, Audits], &[Weather, CrashSoon, CutLinks, MoveLead, Calm]),
        ),
        plant(
            "verdict-guessed",
            "P10",
            &[Bug::VerdictGuessed],
            Scenario::new(
                &[Transfers, Audits, PastReads],
                &[MoveLead, JumpClock, Weather, SlowDisk],
            ),
        ),
        plant(
            "reads-unchecked",
            "P9",
            &[Bug::ReadsUnchecked],
            Scenario {
                level: Some(Isolation::Serializable),
                ..Scenario::new(&[Lists], &[Weather, MoveLead]).lasting(40)
            },
        ),
        plant(
            "conflicts-forgotten",
            "P14",
            &[Bug::ConflictsForgotten, Bug::RowLocksForgotten],
            Scenario::new(&[Transfers, Audits], &[]),
        ),
        plant(
            "locks-overlooked",
            "R2",
            &[Bug::LocksOverlooked],
            Scenario::new(&[Transfers, Audits], &[]),
        ),
        plant(
            "safe-point-unheeded",
            "R4",
            &[Bug::SafePointUnheeded],
            Scenario::new(&[Transfers, PastReads], &[]).stored(collecting()),
        ),
        plant(
            "watermark-unheeded",
            "R5",
            &[Bug::WatermarkUnheeded],
            Scenario::new(&[Transfers, Audits, PastReads], &[]),
        ),
        plant(
            "follower-ahead",
            "R6",
            &[Bug::FollowerAhead],
            Scenario::new(&[Transfers, PastReads], &[Weather, SlowDisk, CutLinks]).stored(
                Storage {
                    follower_read_age_ms: Some(0),
                    gc_window_ms: Some(600_000),
                    ..Storage::default()
                },
            ),
        ),
        plant(
            "family-not-flushed",
            "S2",
            &[Bug::FamilyNotFlushed],
            Scenario::new(&[Transfers, Audits, Comparisons], &[CrashNow, Calm, Calm, Calm])
                .stored(Storage { flush_per_mille: Some(200), ..Storage::default() }),
        ),
        plant(
            "log-cut-too-far",
            "S3",
            &[Bug::LogCutTooFar],
            Scenario::new(&[Transfers, Audits], &[CrashNow, Calm, Calm, Calm])
                .stored(Storage { flush_per_mille: Some(0), ..Storage::default() }),
        ),
        plant(
            "older-copy-let-in",
            "N1",
            &[Bug::OlderCopyLetIn],
            Scenario::new(&[Transfers], &[OlderCopy]),
        ),
        plant(
            "parent-unchecked",
            "K1",
            &[Bug::ParentUnchecked, Bug::RowLocksForgotten],
            Scenario::new(&[Families], &[]),
        ),
        plant(
            "restart-keeps-writes",
            "K4",
            &[Bug::RestartKeepsWrites],
            Scenario::new(&[Constraints], &[]),
        ),
        plant(
            "neighbors-unchecked",
            "K5",
            &[Bug::NeighborsUnchecked],
            Scenario::new(&[Bookings], &[]),
        ),
        plant(
            "prepared-unawaited",
            "P20",
            &[Bug::PreparedTablesOverlooked],
            Scenario::new(&[Managers], &[]),
        ),
        plant("keys-unclaimed", "W1", &[Bug::KeysUnclaimed], Scenario::healthy(&[Counters])),
        plant(
            "locks-left-behind",
            "W3",
            &[Bug::LocksLeftBehind],
            Scenario::healthy(&[Counters]).stressed(&[Merges]),
        ),
        plant("tables-unlocked", "W2", &[Bug::TablesUnlocked], Scenario::healthy(&[Migrations])),
        plant(
            "pins-carried-over",
            "D4",
            &[Bug::PinsCarriedOver, Bug::TablesUnlocked],
            Scenario::new(&[Migrations], &[]),
        ),
        plant(
            "changes-unreplayed",
            "D5",
            &[Bug::ChangesUnreplayed, Bug::TablesUnlocked],
            Scenario::new(&[Migrations], &[]),
        ),
        plant("copy-unchecked", "D9", &[Bug::CopyUnchecked], Scenario::new(&[Migrations], &[])),
        plant("drops-unreported", "D6", &[Bug::DropsUnreported], Scenario::healthy(&[]).lasting(0)),
        plant(
            "parts-overlooked",
            "B2",
            &[Bug::PartsOverlooked, Bug::RowLocksForgotten],
            Scenario::new(&[Transfers, Audits], &[]).in_parts(),
        ),
        plant(
            "spilled-writes-kept",
            "B3",
            &[Bug::SpilledWritesKept],
            Scenario::new(&[IndexLoads], &[]).in_parts(),
        ),
        plant(
            "load-untested",
            "I1",
            &[Bug::LoadUntested],
            Scenario::new(&[IndexLoads], &[]).in_parts(),
        ),
        plant(
            "ingested-again",
            "I4",
            &[Bug::IngestedAgain],
            Scenario::new(&[Fills], &[LateFiles]).in_parts(),
        ),
        plant(
            "reservation-overlooked",
            "I6",
            &[Bug::ReservationOverlooked],
            Scenario::new(&[Fills], &[]).in_parts(),
        ),
        plant(
            "cached-ingestion-unnoticed",
            "S9",
            &[Bug::CachedIngestionUnnoticed],
            Scenario::new(&[Fills], &[]).in_parts(),
        ),
        plant(
            "cached-block-too-new",
            "S9",
            &[Bug::CachedBlockTooNew],
            Scenario::new(&[Transfers, Reports], &[]).stressed(&[Splits, Merges]),
        ),
        plant(
            "shared-reads-dropped",
            "R8",
            &[Bug::SharedReadsDropped],
            Scenario::new(&[Transfers, Reports], &[]),
        ),
        plant(
            "copy-without-uncertainty",
            "R8",
            &[Bug::CopyWithoutUncertainty],
            Scenario::new(&[Transfers, Reports], &[CutOff, JumpClock, Weather]),
        ),
        plant(
            "aborted-rows-kept",
            "I6",
            &[Bug::AbortedRowsKept],
            Scenario::new(&[Fills], &[LateFiles]).in_parts(),
        ),
        plant(
            "entries-uncounted",
            "D3",
            &[Bug::EntriesUncounted],
            Scenario::new(&[IndexLoads], &[]).in_parts(),
        ),
        plant(
            "seal-unheeded",
            "B4",
            &[Bug::SealUnheeded],
            Scenario::new(&[Transfers, Audits], &[]).in_parts(),
        ),
        plant(
            "stale-entries-kept",
            "I2",
            &[Bug::StaleEntriesKept],
            Scenario::new(&[IndexLoads], &[]).in_parts(),
        ),
        plant(
            "cleared-under-readers",
            "I3",
            &[Bug::ClearedUnderReaders],
            Scenario::new(&[Drops], &[]).in_parts(),
        ),
        plant(
            "buckets-overlooked",
            "G1",
            &[Bug::BucketsOverlooked],
            Scenario::new(&[Tenants], &[]),
        ),
        plant(
            "last-changes-uncopied",
            "G6",
            &[Bug::LastChangesUncopied],
            Scenario::new(&[Tenants], &[]),
        ),
        plant(
            "deferred-overtaken",
            "S8",
            &[Bug::DeferredOvertaken],
            Scenario::new(&[Transfers, Audits, Comparisons], &[MoveLead]),
        ),
        plant("copies-kept", "G2", &[Bug::CopiesKept], Scenario::new(&[References], &[])),
        plant(
            "forwarded-twice",
            "G3",
            &[Bug::ForwardedTwice],
            Scenario::new(&[Tenants], &[Weather]),
        ),
        plant("ticket-ignored", "G4", &[Bug::TicketIgnored], Scenario::new(&[Tenants], &[Weather])),
        plant(
            "forwarded-reads-dropped",
            "G5",
            &[Bug::ForwardedReadsDropped],
            Scenario {
                level: Some(Isolation::Serializable),
                ..Scenario::new(&[Lists], &[Weather]).lasting(40)
            },
        ),
        plant(
            "summed-unwritten",
            "C1",
            &[Bug::SummedUnwritten],
            Scenario::new(&[Transfers, Comparisons], &[Weather, SlowDisk]),
        ),
        plant(
            "lost-node-let-in",
            "U1",
            &[Bug::LostNodeLetIn],
            Scenario::disaster(COPIES).lasting(6),
        ),
        plant(
            "log-without-sync",
            "X2",
            &[Bug::SyncForgotten],
            Scenario::new(&[Transfers, Audits], &[CrashNow, CrashSoon, Calm, Calm]).stored(
                Storage { flush_per_mille: Some(0), sync_per_mille: Some(0), ..Storage::default() },
            ),
        ),
        plant(
            "replay-uncompared",
            "sessions",
            &[Bug::ReplayUncompared],
            Scenario::new(&[Transfers, Audits], &[]),
        ),
        plant(
            "retried-after-sending",
            "sessions",
            &[Bug::RetriedAfterSending],
            Scenario::new(&[Transfers, Audits], &[Weather]),
        ),
    ]
    .into_iter()
    .chain(of_moves())
    .chain(of_feeds())
    .chain(of_tasks())
    .chain(of_readers())
    .chain(of_jobs())
    .chain(of_local_trouble())
    .chain(of_promises())
    .chain(of_fences())
    .collect()
});

const ENQUEUE: &[(Kind, u32)] = &[(Kind::Enqueue, 9), (Kind::Audit, 1)];
const RECORD: &[(Kind, u32)] = &[(Kind::AddRecord, 9), (Kind::Audit, 1)];
const ARCHIVES: Clients = &[&[(Kind::Archive, 1)], ENQUEUE, ENQUEUE, ENQUEUE, ENQUEUE, ENQUEUE];
const SWAP: &[(Kind, u32)] = &[(Kind::SwapTable, 1)];
const SWAPS: Clients = &[SWAP, RECORD, RECORD, RECORD, RECORD, RECORD, RECORD, RECORD];
const TEMPLATES: Clients = &[&[(Kind::Rewrite, 1)], &[(Kind::Template, 1)], RECORD];
const TICKET: &[(Kind, u32)] = &[(Kind::Ticket, 9), (Kind::Audit, 1)];
const TICKETS: Clients = &[TICKET; 8];

/// The plants that the workload of migrations finds, and the others of its locks.
fn of_moves() -> [Plant; 8] {
    use Isolation::{ReadCommitted, RepeatableRead};
    let moves = |clients, level, faults: &[_]| Scenario {
        level: Some(level),
        ..Scenario::new(&[Moves(clients)], faults).lasting(60)
    };
    [
        plant(
            "table-lease-unchecked",
            "W5",
            &[Bug::TableLeaseUnchecked],
            Scenario::of_script(Script::LostTable).before_epochs(),
        ),
        plant(
            "silence-taken-for-consent",
            "W6",
            &[Bug::SilenceTakenForConsent],
            Scenario::of_script(Script::SilentWriter),
        ),
        plant(
            "owners-unasked",
            "W6",
            &[Bug::OwnersUnasked],
            moves(SWAPS, ReadCommitted, &[Restart, Calm, Calm]),
        ),
        plant(
            "held-locks-unchecked",
            "W7",
            &[Bug::HeldLocksUnchecked],
            Scenario::of_script(Script::LostRow),
        ),
        plant(
            "unseen-destroyed",
            "D7",
            &[Bug::UnseenDestroyed],
            moves(ARCHIVES, RepeatableRead, &[]),
        ),
        plant(
            "unfinished-copied",
            "D8",
            &[Bug::UnfinishedCopied, Bug::CatalogUnchecked],
            moves(TEMPLATES, ReadCommitted, &[]),
        ),
        plant("grants-unheeded", "R7", &[Bug::GrantsUnheeded], moves(TICKETS, RepeatableRead, &[])),
        plant(
            "sequence-blocks-kept",
            "Q1",
            &[Bug::SequenceBlocksKept],
            moves(&[&[(Kind::Number, 1)]], ReadCommitted, &[MoveLead]),
        ),
    ]
}

/// The plants that the consumers of replication slots and the workers of subscriptions find.
fn of_feeds() -> [Plant; 5] {
    let feeds = |faults: &[_]| Scenario::new(&[Transfers, Feeds], faults);
    [
        plant("poll-unnoted", "O1", &[Bug::PollUnnoted], feeds(&[JumpClock, Weather, Pause])),
        plant(
            "decided-unstreamed",
            "O1",
            &[Bug::DecidedUnstreamed],
            feeds(&[Weather, SlowDisk, JumpClock]),
        ),
        plant(
            "foreign-rows-unindexed",
            "O2",
            &[Bug::ForeignRowsUnindexed],
            Scenario { machines: COPIES + 1, ..feeds(&[MoveReplicas, MoveLead]) },
        ),
        plant(
            "slots-unheld",
            "O4",
            &[Bug::SlotsUnheld],
            feeds(&[MoveLead, Calm]).stressed(&[Splits, Merges]).stored(collecting()),
        ),
        plant(
            "progress-uncompared",
            "O6",
            &[Bug::ProgressUncompared],
            Scenario::new(&[Transfers, super::scenario::Workload::Subscribers], &[Pause, MoveLead]),
        ),
    ]
}

/// The plants that the workloads of background tasks find.
fn of_tasks() -> [Plant; 3] {
    use super::scenario::Workload::{Leases, Owners};
    let with = |workload| Scenario::new(&[workload], &[Pause, CrashNow]);
    [
        plant("claim-unchecked", "J1", &[Bug::ClaimUnchecked], with(Owners)),
        plant("runs-unrecorded", "J2", &[Bug::RunsUnrecorded], with(Leases)),
        plant("expiry-unchecked", "J3", &[Bug::ExpiryUnchecked], with(Leases)),
    ]
}

/// The plants that readers with certain snapshots find.
fn of_readers() -> [Plant; 2] {
    let readers = |faults: &[_]| Scenario::new(&[Transfers, Readers], faults);
    [
        plant(
            "clocks-unasked",
            "R10",
            &[Bug::ClocksUnasked],
            readers(&[CutOff, JumpClock]).lasting(120),
        ),
        plant("rows-sent-uncertain", "R10", &[Bug::RowsSentUncertain], readers(&[Weather])),
    ]
}

/// The plants that jobs under an advisory lock find.
fn of_jobs() -> [Plant; 5] {
    use super::scenario::Fault::{PauseAndCrashLeader, Stall};
    use super::scenario::Workload::Jobs;
    let jobs =
        |may_lose_locks, fault| Scenario::new(&[Jobs { may_lose_locks }], &[fault]).lasting(120);
    [
        plant(
            "stale-locks-claimed",
            "W8",
            &[Bug::StaleLocksClaimed],
            jobs(true, PauseAndCrashLeader).before_epochs(),
        ),
        plant(
            "advisory-locks-short",
            "W9",
            &[Bug::AdvisoryLocksShort],
            jobs(false, Stall).before_epochs(),
        ),
        plant(
            "claims-unawaited",
            "W9",
            &[Bug::ClaimsUnawaited],
            jobs(false, Stall).before_epochs(),
        ),
        plant("advisory-grace-skipped", "W9", &[Bug::AdvisoryGraceSkipped], jobs(false, Stall)),
        plant(
            "advisory-row-unchecked",
            "W7, W8",
            &[Bug::AdvisoryRowUnchecked],
            jobs(true, PauseAndCrashLeader),
        ),
    ]
}

/// The plants that let local trouble spread.
fn of_local_trouble() -> [Plant; 6] {
    [
        plant("effects-unweighed", "S10", &[Bug::EffectsUnweighed], Scenario::of_hoards()),
        plant(
            "heartbeats-queued",
            "L9",
            &[Bug::HeartbeatsQueued],
            Scenario::of_script(Script::LargeRow).before_epochs(),
        ),
        plant(
            "lagging-unlisted",
            "N10",
            &[Bug::LaggingUnlisted],
            Scenario::of_script(Script::LaggingVoter),
        ),
        plant(
            "system-replicas-unraised",
            "N11",
            &[Bug::SystemReplicasUnraised],
            Scenario::of_script(Script::TwoOfFiveLost),
        ),
        plant(
            "calls-unrelayed",
            "L10",
            &[Bug::CallsUnrelayed],
            Scenario::of_outages(&[Outage::BrokenLink]),
        ),
        plant(
            "clock-jump-believed",
            "T5",
            &[Bug::ClockJumpBelieved],
            Scenario::of_outages(&[Outage::ClockJump]),
        ),
    ]
}

/// The plants that break the promises between nodes, and what rests on them.
fn of_promises() -> [Plant; 11] {
    use super::scenario::Fault::{BriefCutOff, RestartBehindACut, RestartBehindAllCuts};
    let idle = |fault| Scenario::new(&[], &[fault]);
    [
        plant("epoch-outlives-promise", "E1", &[Bug::EpochTooLong], idle(CutOff)),
        plant("grants-forgotten", "E2", &[Bug::GrantsForgotten], idle(CutOff)),
        plant("granted-without-lease", "E2", &[Bug::GrantedWithoutLease], idle(CutOff)),
        plant("promises-forgotten", "E5", &[Bug::PromisesForgotten], idle(RestartBehindAllCuts)),
        plant("bound-replica-votes", "E5", &[Bug::BoundReplicaVotes], idle(RestartBehindACut)),
        plant("support-unnumbered", "E5", &[Bug::SupportUnnumbered], idle(BriefCutOff)),
        plant(
            "offset-unawaited",
            "E6",
            &[Bug::OffsetUnawaited],
            Scenario::of_script(Script::LaggingSuccessor).lasting(30),
        ),
        plant(
            "copies-outlive-epoch",
            "E7",
            &[Bug::CopiesOutliveEpoch],
            Scenario::of_script(Script::StaleCopy),
        ),
        plant(
            "down-coordinator-awaited",
            "P11",
            &[Bug::DownCoordinatorAwaited],
            Scenario::of_script(Script::HalfPrepared),
        ),
        plant(
            "dead-locks-kept",
            "E10",
            &[Bug::DeadLocksKept],
            Scenario::of_script(Script::HeldRow),
        ),
        plant(
            "silence-frees-locks",
            "E10",
            &[Bug::SilenceFreesLocks],
            Scenario::of_script(Script::HeldRow),
        ),
    ]
}

/// The plants that late commits find.
fn of_fences() -> [Plant; 9] {
    let late = |lag, exit| Scenario::of_script(Script::LateCommit(lag, exit));
    let before_deadline = || late(Lag::Calls, Exit::Stop);
    let admitted = || late(Lag::Entries, Exit::Pause);
    [
        plant("deadlines-forgotten", "E3", &[Bug::DeadlinesForgotten], before_deadline()),
        plant(
            "late-commit-admitted",
            "E8",
            &[Bug::LateCommitAdmitted],
            late(Lag::Calls, Exit::Pause),
        ),
        plant(
            "refusal-taken-for-abort",
            "E8",
            &[Bug::RefusalTakenForAbort],
            Scenario::of_script(Script::LostAnswer),
        ),
        plant("fence-too-early", "E9", &[Bug::FenceTooEarly], before_deadline()),
        plant("fence-before-apply", "E9", &[Bug::FenceBeforeApply], admitted()),
        plant(
            "ended-taken-for-fenced",
            "E9",
            &[Bug::EndedTakenForFenced, Bug::TablesUnlocked],
            before_deadline(),
        ),
        plant("missed-fences-forgotten", "N9", &[Bug::MissedFencesForgotten], admitted()),
        plant(
            "missed-floors-forgotten",
            "N9",
            &[Bug::MissedFencesForgotten],
            late(Lag::Floors, Exit::Pause).before_epochs(),
        ),
        plant("fenced-before-settled", "N12", &[Bug::FencedBeforeSettled], before_deadline()),
    ]
}

/// No bug: it only names the scenario with all migrations.
static MOVES: LazyLock<Plant> = LazyLock::new(|| plant("moves", "none", &[], Scenario::of_moves()));

/// No bug: it only names the scenario of transaction managers.
static MANAGERS: LazyLock<Plant> = LazyLock::new(|| {
    plant("managers", "none", &[], Scenario { storage: collecting(), ..Scenario::of_managers() })
});

/// No bugs: they only name the faults that end epochs, in the newest format and during its rise.
static EPOCHS: LazyLock<[Plant; 2]> = LazyLock::new(|| {
    [("epochs", Scenario::of_epochs()), ("upgrade", Scenario::of_epochs().while_upgrading())]
        .map(|(name, scenario)| plant(name, "none", &[], scenario))
});

/// No bugs: they only name the scenarios of outages.
static OUTAGES: LazyLock<Vec<Plant>> = LazyLock::new(|| {
    let single = Outage::NAMED.map(|(outage, name)| (name, Scenario::of_outages(&[outage])));
    let drawn =
        [("any-outage", Scenario::of_any_outages(1)), ("two-outages", Scenario::of_any_outages(2))];
    let named = single.into_iter().chain(drawn);
    named.map(|(name, scenario)| plant(name, "none", &[], scenario)).collect()
});

/// A mechanism that is not a rule: its removal does no harm, and no seed finds anything.
pub static HARMLESS: Plant = Plant {
    name: "row-locks-forgotten",
    rules: "none",
    mistakes: &[Bug::RowLocksForgotten, Bug::TablesUnlocked],
    scenario: None,
};

impl Plant {
    /// The plants that must be found, and those that must not.
    pub fn all() -> impl Iterator<Item = &'static Self> {
        PLANTS.iter().chain([&HARMLESS, &*MOVES, &*MANAGERS]).chain(&*EPOCHS).chain(&*OUTAGES)
    }

    /// The one of this name.
    pub fn of_name(name: &str) -> Option<&'static Self> {
        Self::all().find(|plant| plant.name == name)
    }

    /// Injects the bugs.
    pub fn make(&self) {
        self.mistakes.iter().for_each(|mistake| mistake.inject());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_plant_is_in_the_documentation() {
        let page = include_str!("../../../docs/internals/simulator.md");
        for plant in Plant::all() {
            let row = format!("| `{}` | {} |", plant.name, plant.rules);
            assert!(page.contains(&row), "{row}");
        }
    }

    /// Each rule that can be taken away is, here or in the tests of the crates that keep it.
    #[test]
    fn every_rule_is_planted_somewhere() {
        let others = [
            include_str!("../../../txn/src/chaos_tests/plants.rs"),
            include_str!("../../../shard/src/range/tests/plants.rs"),
            include_str!("../../../shard/src/raft/tests/members.rs"),
            include_str!("../../../shard/storage/src/engine/install_tests.rs"),
            include_str!("../../../shard/storage/src/mvcc/tests.rs"),
        ];
        let here = |rule: &str| PLANTS.iter().any(|p| p.rules.split(", ").any(|of| of == rule));
        let there = |rule: &str| others.iter().any(|text| text.contains(&format!("\"{rule}\"")));
        let rules =
            [("T", 4), ("L", 7), ("E", 10), ("P", 14), ("R", 7), ("Q", 1), ("S", 4), ("N", 1)];
        let all = rules.iter().flat_map(|(of, last)| (1..=*last).map(move |n| format!("{of}{n}")));
        let missing: Vec<String> = all.filter(|rule| !here(rule) && !there(rule)).collect();
        assert_eq!(missing, ["T2"], "a pure function has nothing that can be taken away");
    }
}
