//! What a run consists of: its cluster, its workloads and its faults. A plant names its scenario;
//! any other run derives one from its seed.

use quorate_benches::args::Isolation;
use quorate_benches::verify::migrations::EVERYTHING;

use super::disaster;
use super::moves::Clients;
use super::watch::COPIES;

/// A group of clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Workload {
    /// Clients move money between accounts.
    Transfers,
    /// Auditors read the whole bank.
    Audits,
    /// Readers read the bank as of some seconds ago.
    PastReads,
    /// Clients append to lists and read them.
    Lists,
    /// Parents are deleted while children are inserted.
    Families,
    /// The workload of constraints of `quorate verify`.
    Constraints,
    /// Indexes are loaded beside a writer.
    IndexLoads,
    /// Tables are loaded, updated and rewritten beside a writer, a reader and backups.
    Fills,
    /// Tables are dropped under a reader.
    Drops,
    /// Rules and columns come and go beside slow writers.
    Migrations,
    /// These clients of the workload of migrations of `quorate verify`.
    Moves(Clients),
    /// Money and rows move between the tenants of a shard group.
    Tenants,
    /// A reference table is read, and written now and then.
    References,
    /// Rooms are booked under an exclusion constraint.
    Bookings,
    /// Transaction managers prepare transfers, and decide them in other sessions.
    Managers,
    /// Clients queue for counters. Only for a healthy cluster.
    Counters,
    /// An operator compares the replicas.
    Comparisons,
    /// Reports read the bank through the column cache.
    Reports,
    /// Cursors, long results and read-only blocks read the ledger.
    Readers,
    /// Jobs take turns under an advisory lock.
    Jobs {
        /// The faults last longer than such a lock.
        may_lose_locks: bool,
    },
    /// Consumers keep copies of the bank through replication slots.
    Feeds,
    /// Workers take a subscription from each other.
    Subscribers,
    /// Owners that take a task from each other.
    Owners,
    /// Rows expire while clients extend them, and timetables start the same runs.
    Leases,
    /// The disks are small, and a client fills and frees them.
    Hoards,
}

/// A fault that strikes once.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// Some links of a machine are cut, in one direction or both.
    CutLinks,
    /// A machine is cut off from all others for longer than an election takes.
    CutOff,
    /// A machine is cut off until just after the others have elected leaders.
    BriefCutOff,
    /// A node restarts, and one of its links carries no frames afterwards.
    RestartBehindACut,
    /// All nodes but one restart, and its links carry no frames afterwards.
    RestartBehindAllCuts,
    /// A link, or all links of a machine, are cut for 2 to 10 seconds.
    LongCut,
    /// A machine pauses for 2 to 10 seconds.
    Pause,
    /// Like [`Fault::Pause`], with some calm seconds afterwards.
    Stall,
    /// The holder of an advisory lock pauses until it has lost it. Then the lock's leader crashes.
    PauseAndCrashLeader,
    /// The delays and losses of messages change.
    Weather,
    /// Many files of loads arrive late from now on.
    LateFiles,
    /// A machine crashes within its next operations.
    CrashSoon,
    /// A machine crashes.
    CrashNow,
    /// All machines crash.
    CrashAll,
    /// A node is drained and restarted.
    Restart,
    /// A node restarts while two others cannot reach each other.
    RestartBesideACut,
    /// The clients pause, so that Raft groups go quiet.
    Rest,
    /// A leadership moves.
    MoveLead,
    /// A clock jumps within the bound.
    JumpClock,
    /// A clock leaves the bound for a while.
    LeapClock,
    /// A range splits.
    Split,
    /// Two ranges merge.
    Merge,
    /// Replicas move.
    MoveReplicas,
    /// A disk is slow for a while.
    SlowDisk,
    /// A node starts from an older copy of its disk. Not with [`Fault::LeapClock`].
    OlderCopy,
    /// An index of the ledger is created or dropped.
    SchemaChange,
    /// Only by itself.
    Play(Script),
    /// Nothing happens for a while.
    Calm,
}

/// A fault in a fixed order of events, with its own clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Script {
    /// A gateway fails while its commit is late, and a constraint is added.
    LateCommit(Lag, Exit),
    /// A large row is written over slow connections.
    LargeRow,
    /// A leader is cut off, and its successor's clock is behind.
    LaggingSuccessor,
    /// A reference table and a view change while a gateway is cut off.
    StaleCopy,
    /// A gateway's epoch ends before it learns that its commit has succeeded.
    LostAnswer,
    /// A gateway is cut off between the prepares of a commit.
    HalfPrepared,
    /// A gateway is cut off while it holds a row lock.
    HeldRow,
    /// A leader crashes with a row lock.
    LostRow,
    /// A table is locked while a writer's gateway is cut off.
    SilentWriter,
    /// A gateway pauses while it holds a table lock.
    LostTable,
    /// A voter gets no entries, although its node answers.
    LaggingVoter,
    /// Two of five machines fail under a table with five replicas.
    TwoOfFiveLost,
}

/// What is late around a commit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Lag {
    /// The gateway's calls to the range.
    Calls,
    /// The entries of the range, whose leader has admitted the commit.
    Entries,
    /// The calls that fence the range before epochs. The commit waits in the gateway's pause.
    Floors,
}

/// How a gateway fails.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Exit {
    /// The epoch expires, after the deadlines of its commits.
    Pause,
    /// The gateway stops cleanly, and ends its epoch before those deadlines.
    Stop,
}

/// A fault that lasts throughout a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stress {
    /// Ranges split all the time.
    Splits,
    /// Ranges merge all the time.
    Merges,
    /// Disks fill up again and again.
    FullDisks,
}

/// A fault of one machine, during which the others must serve.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outage {
    /// The process is killed, and the machine refuses connections.
    Kill,
    /// The machine is gone, and connections to it hang.
    Vanish,
    /// The process is suspended.
    Pause,
    /// The disk never answers again.
    HungDisk,
    /// The link to the machine with the clients is cut.
    BrokenLink,
    /// That link is cut in one direction.
    OneWayLink,
    /// The machine reaches the others, but none reaches it.
    Deaf,
    /// The clock is an hour ahead for five seconds.
    ClockJump,
    /// The clock stays five seconds ahead or behind.
    WrongClock,
    /// The node is drained, and stays down.
    Stop,
    /// The node is drained, and starts again.
    Restart,
    /// The node is decommissioned, and another takes its replicas.
    Decommission,
}

impl Outage {
    /// Each outage, with the name of its scenario.
    pub const NAMED: [(Self, &'static str); 12] = [
        (Self::Kill, "kill"),
        (Self::Vanish, "vanish"),
        (Self::Pause, "pause"),
        (Self::HungDisk, "hung-disk"),
        (Self::BrokenLink, "broken-link"),
        (Self::OneWayLink, "one-way-link"),
        (Self::Deaf, "deaf"),
        (Self::ClockJump, "clock-jump"),
        (Self::WrongClock, "wrong-clock"),
        (Self::Stop, "stop"),
        (Self::Restart, "restart"),
        (Self::Decommission, "decommission"),
    ];
}

/// One outage among three machines, or two at once among five.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outages {
    /// The first of these strikes the leader of all ranges.
    These(Vec<Outage>),
    /// The seed draws so many, and the leader.
    Drawn(usize),
}

/// The faults of a seed's own scenario and their weights, except those of clocks and old copies.
const MIXED_FAULTS: [(Fault, u32); 15] = [
    (Fault::CutLinks, 25),
    (Fault::Weather, 14),
    (Fault::CrashSoon, 8),
    (Fault::CrashNow, 3),
    (Fault::CrashAll, 1),
    (Fault::Restart, 4),
    (Fault::RestartBesideACut, 3),
    (Fault::Rest, 2),
    (Fault::MoveLead, 12),
    (Fault::Split, 4),
    (Fault::Merge, 3),
    (Fault::MoveReplicas, 1),
    (Fault::SlowDisk, 2),
    (Fault::SchemaChange, 2),
    (Fault::Calm, 2),
];

/// The storage settings that a scenario fixes. The seed draws the others.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Storage {
    /// How long old versions are kept.
    pub gc_window_ms: Option<u64>,
    /// The age from which followers serve reads.
    pub follower_read_age_ms: Option<u64>,
    /// Engine writes per thousand that are followed by a flush.
    pub flush_per_mille: Option<u32>,
    /// Engine writes per thousand that are followed by a compaction.
    pub compact_per_mille: Option<u32>,
    /// Unsynced log writes per thousand that reach the disk anyway.
    pub sync_per_mille: Option<u32>,
}

/// What a run consists of.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Scenario {
    /// The clients. The bank exists, and is audited at the end, without any.
    pub workloads: Vec<Workload>,
    /// The faults, each with its weight. One is drawn every half second on average.
    pub faults: Vec<(Fault, u32)>,
    /// The faults that last.
    pub stresses: Vec<Stress>,
    /// How long the faults go on, unless the command line says otherwise.
    pub seconds: u64,
    /// The number of machines, including those that join later.
    pub machines: usize,
    /// The last machine joins while clients work, and the one with this index leaves.
    pub leaver: Option<usize>,
    /// The leaver is lost instead, and the last machine joins at its address.
    pub has_successor: bool,
    /// Machines are lost for good, in place of all workloads and faults.
    pub loses_majority: bool,
    /// The machines are in three regions, this round trip apart, and one region is lost.
    pub round_trip_ms: Option<u64>,
    /// These take the place of all other faults, and stalls are measured.
    pub outages: Option<Outages>,
    /// The cluster is measured with so many ranges, in place of all workloads and faults.
    pub ranges: Option<usize>,
    /// Nothing fails, so a conflict under `READ COMMITTED` is a violation.
    pub is_healthy: bool,
    /// Nearly every transaction spills and commits in parts, and every index is loaded in bulk.
    pub has_tiny_limits: bool,
    /// The nodes hold an older format until they restart.
    pub raises_format: bool,
    /// The nodes hold the last format without epochs throughout.
    pub is_before_epochs: bool,
    /// The isolation level of the lists and of the moves, if the seed does not draw it.
    pub level: Option<Isolation>,
    /// The storage settings.
    pub storage: Storage,
}

impl Scenario {
    /// Three machines with these clients, and with these faults. Each mention of a fault
    /// has the same weight.
    pub fn new(workloads: &[Workload], faults: &[Fault]) -> Self {
        Self {
            workloads: workloads.to_vec(),
            faults: faults.iter().map(|fault| (*fault, 1)).collect(),
            stresses: Vec::new(),
            seconds: 30,
            machines: COPIES,
            leaver: None,
            has_successor: false,
            loses_majority: false,
            round_trip_ms: None,
            outages: None,
            ranges: None,
            is_healthy: false,
            has_tiny_limits: false,
            raises_format: false,
            is_before_epochs: false,
            level: None,
            storage: Storage::default(),
        }
    }

    /// A cluster in which only leaderships move.
    pub fn healthy(workloads: &[Workload]) -> Self {
        Self { is_healthy: true, ..Self::new(workloads, &[Fault::MoveLead]) }
    }

    /// This script, once.
    pub fn of_script(script: Script) -> Self {
        // A safe point would refuse a late commit as well.
        let keeping = Storage { gc_window_ms: Some(600_000), ..Storage::default() };
        let machines = if script == Script::TwoOfFiveLost { 5 } else { COPIES };
        Self { machines, ..Self::new(&[], &[Fault::Play(script)]).lasting(2).stored(keeping) }
    }

    /// The faults that end promises and epochs, beside the work that depends on them.
    pub fn of_epochs() -> Self {
        use Fault::{
            BriefCutOff, JumpClock, LongCut, Pause, RestartBehindACut, RestartBehindAllCuts,
        };
        use Workload::{Audits, Migrations, Owners, PastReads, References, Transfers};
        let workloads = [Transfers, Audits, PastReads, Migrations, References, Owners];
        let faults = [RestartBehindACut, BriefCutOff, RestartBehindAllCuts, LongCut, Pause];
        let mut faults = Vec::from(faults.map(|fault| (fault, 6)));
        faults.extend([(JumpClock, 13)].into_iter().chain(MIXED_FAULTS));
        Self { faults, ..Self::new(&workloads, &[]).lasting(45) }
    }

    /// A cluster of so many machines loses two for good.
    pub fn disaster(founders: usize) -> Self {
        Self { machines: founders + disaster::LOST, loses_majority: true, ..Self::new(&[], &[]) }
    }

    /// A measurement of so many machines and ranges.
    pub fn of_size((machines, ranges): (usize, usize)) -> Self {
        let calm = Storage {
            gc_window_ms: Some(10_000),
            flush_per_mille: Some(0),
            compact_per_mille: Some(0),
            ..Storage::default()
        };
        // The seconds only set the time after which the run counts as hung.
        let base = Self::new(&[], &[]).stored(calm).lasting(ranges as u64 / 20);
        Self { machines, ranges: Some(ranges), ..base }
    }

    /// Two machines in each of three regions.
    pub fn of_regions(round_trip_ms: u64) -> Self {
        use Workload::{Audits, Lists, Transfers};
        let clients = Self::new(&[Transfers, Audits, Lists], &[]);
        Self { machines: 6, round_trip_ms: Some(round_trip_ms), ..clients }
    }

    /// These outages, with no clients but the probes.
    pub fn of_outages(outages: &[Outage]) -> Self {
        Self::new(&[], &[]).during(Outages::These(outages.to_vec()))
    }

    /// So many outages of any kind, while the bank works through all machines.
    pub fn of_any_outages(count: usize) -> Self {
        Self::new(&[Workload::Transfers, Workload::Audits], &[]).during(Outages::Drawn(count))
    }

    fn during(self, outages: Outages) -> Self {
        let storage = Storage {
            gc_window_ms: Some(600_000),
            compact_per_mille: Some(0),
            ..Storage::default()
        };
        let scenario = Self { outages: Some(outages), storage, seconds: 8, ..self };
        Self { machines: scenario.copies() + 1, ..scenario }
    }

    /// The replicas of each range.
    pub fn copies(&self) -> usize {
        match &self.outages {
            Some(Outages::These(outages)) => 2 * outages.len() + 1,
            Some(Outages::Drawn(count)) => 2 * count + 1,
            None => COPIES,
        }
    }

    /// Transaction managers under all usual faults, while ranges split and merge.
    pub fn of_managers() -> Self {
        let stresses = vec![Stress::Splits, Stress::Merges];
        Self { faults: MIXED_FAULTS.to_vec(), stresses, ..Self::new(&[Workload::Managers], &[]) }
    }

    /// All migrations, while machines pause, crash and are cut off, and old versions are collected.
    pub fn of_moves() -> Self {
        use Fault::{Calm, CrashNow, CrashSoon, JumpClock, LongCut, MoveLead, Pause, Restart};
        let mut scenario = Self::new(&[Workload::Moves(&[EVERYTHING; 8])], &[]).lasting(90);
        scenario.faults =
            [Pause, LongCut, CrashNow, CrashSoon, Restart].map(|fault| (fault, 1)).into();
        scenario.faults.extend([(MoveLead, 3), (JumpClock, 3), (Calm, 6)]);
        let collecting = Storage {
            gc_window_ms: Some(10_000),
            compact_per_mille: Some(20),
            ..Storage::default()
        };
        scenario.stored(collecting)
    }

    /// Jobs under an advisory lock, with faults that combine.
    pub fn of_jobs() -> Self {
        use Fault::{CrashNow, LongCut, MoveLead, PauseAndCrashLeader, Restart, Weather};
        let faults = [PauseAndCrashLeader, CrashNow, LongCut, MoveLead, MoveLead, Restart, Weather];
        Self::new(&[Workload::Jobs { may_lose_locks: true }], &faults).lasting(90)
    }

    /// Small disks that fill up, while leaders and replicas move.
    pub fn of_hoards() -> Self {
        use Fault::{Calm, CrashNow, MoveLead, MoveReplicas};
        let workloads = [Workload::Transfers, Workload::Hoards];
        let base = Self::new(&workloads, &[MoveLead, MoveReplicas, CrashNow, Calm, Calm, Calm]);
        let storage = Storage {
            gc_window_ms: Some(600_000),
            compact_per_mille: Some(2),
            ..Storage::default()
        };
        Self { machines: COPIES + 1, ..base.stored(storage) }
    }

    /// The same scenario with these lasting faults.
    pub fn stressed(self, stresses: &[Stress]) -> Self {
        Self { stresses: stresses.to_vec(), ..self }
    }

    /// The same scenario with tiny limits of transactions.
    pub fn in_parts(self) -> Self {
        Self { has_tiny_limits: true, ..self }
    }

    /// The same scenario in a cluster that has no epochs yet.
    pub fn before_epochs(self) -> Self {
        Self { is_before_epochs: true, ..self }
    }

    /// The same scenario while the format rises, and the nodes switch to epochs.
    pub fn while_upgrading(self) -> Self {
        Self { raises_format: true, ..self }
    }

    /// From seed 121 on, takes turns between the newest format, the rise, and the time before it.
    fn in_any_format(self, seed: u64) -> Self {
        match seed / 20 % 4 {
            1 if seed > 120 => self.while_upgrading(),
            2 if seed > 120 => self.before_epochs(),
            _ => self,
        }
    }

    /// The same scenario with these storage settings.
    pub fn stored(self, storage: Storage) -> Self {
        Self { storage, ..self }
    }

    /// The same scenario with faults for so many seconds.
    pub fn lasting(self, seconds: u64) -> Self {
        Self { seconds, ..self }
    }

    /// Whether these clients run.
    pub fn has(&self, workload: Workload) -> bool {
        self.workloads.contains(&workload)
    }

    /// Whether the workload of migrations runs.
    pub fn has_moves(&self) -> bool {
        self.workloads.iter().any(|workload| matches!(workload, Workload::Moves(_)))
    }

    /// The scenario of a seed. Consecutive seeds cover all workloads and many of their
    /// combinations.
    pub fn of_seed(seed: u64) -> Self {
        if seed > 120 && seed % 20 == 1 {
            return Self::disaster(COPIES + (seed / 20 % 3) as usize);
        }
        if seed > 120 && seed % 20 == 3 {
            return Self::of_regions([60, 150][(seed / 20 % 2) as usize]);
        }
        if seed > 120 && seed % 20 == 13 {
            return Self::of_jobs().in_any_format(seed);
        }
        if seed > 120 && seed % 40 == 15 {
            return Self::of_hoards();
        }
        if seed > 120 && seed % 20 == 16 {
            return Self::of_epochs().in_any_format(seed);
        }
        if seed % 20 == 8 {
            let moves = Self::of_moves().lasting(30).in_any_format(seed);
            return Self { has_tiny_limits: seed % 3 == 1, ..moves };
        }
        let is_healthy = seed % 40 == 30;
        let has_tenants = matches!(seed % 20, 12 | 17);
        let workloads = chosen([
            (Workload::Transfers, true),
            (Workload::Audits, true),
            (Workload::PastReads, true),
            (Workload::Lists, true),
            (Workload::Families, seed % 5 == 4),
            (Workload::Constraints, seed.is_multiple_of(5)),
            (Workload::IndexLoads, seed % 30 == 23),
            (Workload::Fills, seed % 12 == 2),
            (Workload::Drops, seed % 6 == 5 && seed % 30 != 23),
            (Workload::Migrations, seed % 5 == 1 || is_healthy),
            (Workload::Tenants, has_tenants),
            (Workload::References, has_tenants),
            (Workload::Bookings, seed % 20 == 19),
            (Workload::Comparisons, seed % 4 == 1),
            (Workload::Reports, seed % 4 == 3),
            (Workload::Readers, seed.is_multiple_of(4)),
            (Workload::Feeds, seed % 5 == 2),
            (Workload::Subscribers, seed % 10 == 4),
            (Workload::Owners, seed % 10 == 6),
            (Workload::Leases, seed % 10 == 8),
        ]);
        let stresses = chosen([
            (Stress::Splits, seed % 8 == 5 || seed % 4 == 2),
            (Stress::Merges, seed % 4 == 2),
            (Stress::FullDisks, seed % 16 == 15),
        ]);
        let clock_faults = match seed % 7 {
            0 | 4 => [(Fault::JumpClock, 9), (Fault::LeapClock, 4)],
            _ => [(Fault::JumpClock, 13), (Fault::OlderCopy, 1)],
        };
        let faults = match is_healthy {
            true => vec![(Fault::MoveLead, 1)],
            false => [&MIXED_FAULTS[..], &clock_faults].concat(),
        };
        let leaver = (seed % 6 == 3).then_some((seed / 6) as usize % COPIES);
        Self {
            faults,
            stresses,
            machines: COPIES + usize::from(seed % 3 == 1 || leaver.is_some()),
            leaver,
            has_successor: seed % 12 == 9,
            is_healthy,
            has_tiny_limits: seed % 3 == 2,
            raises_format: seed % 20 == 7 || seed > 120 && seed % 40 == 6,
            is_before_epochs: seed > 120 && matches!(seed % 40, 11 | 26),
            ..Self::new(&workloads, &[])
        }
    }
}

fn chosen<T>(all: impl IntoIterator<Item = (T, bool)>) -> Vec<T> {
    all.into_iter().filter_map(|(item, is_chosen)| is_chosen.then_some(item)).collect()
}
