//! A small cluster in memory: three ranges, coordinators and recoveries, under a scheduler that
//! drops, repeats and delays messages, kills coordinators, changes leaders and splits ranges.
//! What must hold however it goes: all keys of a transaction end with one verdict, an
//! acknowledged commit is never aborted, an answered "aborted" is never committed (P2–P8, P11–P13);
//! what a reader saw at a timestamp is what was there at it, however late it was written (P1, L3,
//! R6); nothing is written over what its transaction has not seen (P14, S1).

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use proptest::prelude::*;
use quorate_proto::pb::range_error::Kind;
use quorate_proto::{Timestamp, TxnId, pb};

use self::clock::{ANY_OFFSET, SharedClock};
use self::oracle::Oracle;
use self::readers::Reader;
use crate::before_epochs::TXN_TTL;
use crate::clock::Hlc;
use crate::config::{LEASE_WAIT, MAX_CLOCK_OFFSET, TXN_FLOOR_LAG};
use crate::coordinator::parts::PartsCoordinator;
use crate::coordinator::promise::PromiseCoordinator;
use crate::coordinator::{Coordinator, Outcome, Plan};
use crate::injected_bugs::Bug;
use crate::keys::KeySpan;
use crate::leader::{Admission, LeaderState, ReadSet, ReadStart, Ticket, Window};
use crate::recovery::{AbandonedTxn, Recovery};
use crate::state::TxnMeta;
use crate::step::{Action, CallId, GatewayResult, GatewayTask, Group, Input, TimerId};
use crate::testing::MemView;

struct Rng(u64);

impl Rng {
    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }
    fn below(&mut self, n: usize) -> usize {
        (self.next() % n as u64) as usize
    }
    fn percent(&mut self, p: usize) -> bool {
        self.below(100) < p
    }
}

type MachineNo = usize;

enum Machine {
    Commit(Coordinator),
    InParts(Box<PartsCoordinator>, parts::Unsent),
    Promise(Box<PromiseCoordinator>),
    /// A transaction manager that has sent its decision on a prepared transaction.
    Manager(TxnMeta),
    /// A recovery, and the call that waits for it.
    Recover(Recovery, Option<(MachineNo, CallId)>),
    Dead,
}

impl Machine {
    /// The transaction that it commits.
    fn txn(&self) -> Option<&TxnMeta> {
        match self {
            Self::Commit(m) => Some(m.txn()),
            Self::InParts(m, _) => Some(m.txn()),
            Self::Promise(m) => Some(m.txn()),
            Self::Manager(_) | Self::Recover(..) | Self::Dead => None,
        }
    }
}

impl std::fmt::Display for Machine {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Commit(m) => write!(f, "{m}"),
            Self::InParts(m, _) => write!(f, "{m:?}"),
            Self::Promise(m) => write!(f, "{m:?}"),
            Self::Manager(txn) => write!(f, "finishes {txn}"),
            Self::Recover(m, _) => write!(f, "{m}"),
            Self::Dead => f.write_str("dead"),
        }
    }
}

struct Entry {
    /// Term and version of the range in which its timestamp was chosen (L4).
    of: (u64, u64),
    body: pb::command::Body,
    ticket: Option<Ticket>,
    asker: (MachineNo, CallId),
}

struct Range {
    /// The range's leader.
    node: u64,
    /// Every change of bounds raises it.
    version: u64,
    start: Bytes,
    end: Bytes,
    view: MemView,
    leader: LeaderState,
    log: VecDeque<Entry>,
    /// The clock of the node that leads the range; two halves of a range share one.
    clock: SharedClock,
}

impl Range {
    fn contains(&self, key: &[u8]) -> bool {
        crate::keys::in_span(key, &self.start, &self.end)
    }

    fn propose(
        &mut self,
        body: pb::command::Body,
        ticket: Option<Ticket>,
        asker: (MachineNo, CallId),
    ) {
        let of = (self.leader.term(), self.version);
        self.log.push_back(Entry { of, body, ticket, asker });
    }
}

enum Message {
    Request(MachineNo, CallId, Bytes, pb::range_request::Body),
    Answer(MachineNo, CallId, pb::range_response::Body),
}

struct World {
    rng: Rng,
    hlc: Hlc,
    now: Duration,
    ranges: Vec<Range>,
    machines: Vec<Machine>,
    messages: Vec<Message>,
    timers: BTreeMap<(MachineNo, TimerId), Duration>,
    outcomes: BTreeMap<TxnId, Outcome>,
    /// When each committed transaction was acknowledged to its client, including the wait of T4.
    told: BTreeMap<TxnId, Duration>,
    plans: BTreeMap<TxnId, Plan>,
    oracle: Oracle,
    reader: Option<Reader>,
    /// Commands of former leaders that some node still has.
    astray: Vec<Entry>,
    nodes: u64,
    calm: bool,
    /// The percentage of coordinator heartbeats that are lost.
    unheard: usize,
    /// Messages that arrive long after they were sent, and when.
    held: Vec<(Duration, Message)>,
    /// A request that must wait does so, instead of being retried.
    patient: bool,
    /// Half of the one-range commits with checks are declined (L9).
    declines: bool,
    /// Some transactions commit in parts.
    has_parts: bool,
    /// The transaction managers, if some transactions are prepared.
    managers: Option<prepared::Managers>,
}

/// Ended versions are kept this long. Some transactions have read before that.
const VERSIONS_KEPT: Duration = Duration::from_millis(300);

/// Every key there is.
const KEYS: [&[u8]; 6] = [b"a", b"b", b"c", b"d", b"e", b"f"];

impl World {
    fn new(seed: u64) -> Self {
        let mut rng = Rng(seed);
        let bounds = [&b""[..], b"c", b"e", b""];
        let ranges = (0..3).map(|i| {
            let mut leader = LeaderState::new(1, Duration::ZERO);
            leader.ready(Timestamp(1), None);
            Range {
                node: i as u64,
                version: 1,
                start: Bytes::from_static(bounds[i]),
                end: Bytes::from_static(bounds[i + 1]),
                view: MemView::default(),
                leader,
                log: VecDeque::new(),
                clock: SharedClock::new(&mut rng),
            }
        });
        let ranges = ranges.collect();
        let unheard = if rng.percent(30) { 95 } else { 0 };
        Self {
            rng,
            hlc: Hlc::new(Timestamp::ZERO),
            now: Duration::from_secs(100),
            ranges,
            machines: Vec::new(),
            messages: Vec::new(),
            timers: BTreeMap::new(),
            outcomes: BTreeMap::new(),
            told: BTreeMap::new(),
            plans: BTreeMap::new(),
            oracle: Oracle::default(),
            reader: None,
            astray: Vec::new(),
            nodes: 3,
            calm: false,
            unheard,
            held: Vec::new(),
            patient: false,
            declines: false,
            has_parts: false,
            managers: None,
        }
    }

    fn clock(&mut self) -> Timestamp {
        self.hlc.now(Timestamp::from_duration(self.now))
    }

    fn range_of(&self, key: &[u8]) -> usize {
        let found = self.ranges.iter().position(|range| range.contains(key));
        found.expect("the ranges tile the keyspace")
    }

    fn groups(&self, keys: &[Bytes], checks: &[pb::ReadCheck]) -> Vec<Group> {
        let mut groups: BTreeMap<usize, Group> = BTreeMap::new();
        for key in keys {
            let group = groups.entry(self.range_of(key)).or_default();
            group.keys.push(key.clone());
        }
        for check in checks {
            let group = groups.entry(self.range_of(&check.start)).or_default();
            group.checks.push(check.clone());
        }
        groups.into_values().collect()
    }

    fn begin_txn(&mut self, id: u128, read_at: Timestamp) {
        let mut keys = KEYS.map(Bytes::from_static).to_vec();
        for i in (1..keys.len()).rev() {
            keys.swap(i, self.rng.below(i + 1));
        }
        let mut count = 1 + self.rng.below(4);
        if self.rng.percent(30) {
            // Two neighbours, mostly in one range.
            let first = 2 * self.rng.below(KEYS.len() / 2);
            keys = KEYS.map(Bytes::from_static).to_vec();
            keys.rotate_left(first);
            count = 2;
        }
        // Rows that are gone since they were read: their conflicts are in the history alone.
        if self.rng.percent(50)
            && let Some(gone) = self.oracle.gone_since(read_at)
            && let Some(at) = keys.iter().position(|key| *key == gone)
        {
            keys.swap(0, at);
        }
        let writes: Vec<pb::Write> = keys[..count]
            .iter()
            .map(|key| {
                let insert = self.rng.percent(20);
                pb::Write {
                    key: key.clone(),
                    delete: !insert && self.rng.percent(25),
                    value: Bytes::from(format!("t{id}")),
                    read_at: if insert { 0 } else { read_at.0 },
                    must_be_absent: insert,
                    is_held: false,
                    held_since: 0,
                }
            })
            .collect();
        let mut checks = Vec::new();
        if self.rng.percent(25) {
            checks.push(pb::ReadCheck {
                present: false,
                held: None,
                start: keys[5].clone(),
                end: Bytes::new(),
                read_at: read_at.0,
            });
        }
        let txn = TxnMeta {
            id: TxnId(id),
            anchor: writes[0].key.clone(),
            commit_start: self.clock(),
            epoch: Default::default(),
        };
        let plan = Plan { txn, writes, checks, lock_owner: None, who: None };
        self.plans.insert(plan.txn.id, plan.clone());
        let coordinator = self.promiser_for(&plan).unwrap_or_else(|| self.coordinator_for(plan));
        self.machines.push(coordinator);
        self.input(self.machines.len() - 1, Input::Start);
    }

    fn input(&mut self, machine: MachineNo, input: Input) {
        let mut queue = VecDeque::from([(machine, input)]);
        while let Some((machine, input)) = queue.pop_front() {
            let actions = match &mut self.machines[machine] {
                Machine::Commit(m) => m.step(self.now, input),
                Machine::InParts(m, _) => m.step(self.now, input),
                Machine::Promise(m) => m.step(self.now, input),
                Machine::Manager(txn) => {
                    let txn = txn.clone();
                    self.step_manager(txn, input);
                    Vec::new()
                }
                Machine::Recover(m, _) => m.step(self.now, input),
                Machine::Dead => Vec::new(),
            };
            for action in actions {
                self.act(machine, action, &mut queue);
            }
        }
    }

    fn act(
        &mut self,
        machine: MachineNo,
        action: Action,
        queue: &mut VecDeque<(MachineNo, Input)>,
    ) {
        match action {
            Action::Route { call, keys, checks } => {
                queue.push_back((machine, Input::Routed(call, self.groups(&keys, &checks))));
            }
            Action::Send { body: pb::range_request::Body::Heartbeat(_), .. }
                if !self.calm && self.rng.percent(self.unheard) => {}
            Action::Send { call, key, body } => {
                self.messages.push(Message::Request(machine, call, key, body));
            }
            Action::SetTimer { timer, at } => {
                self.timers.insert((machine, timer), at);
            }
            Action::Clear { call, lock, wait } => {
                let txn = lock.txn.as_ref().and_then(TxnMeta::from_pb).expect("a lock has one");
                let recovery = Recovery::new(txn, lock.key, wait);
                self.machines.push(Machine::Recover(recovery, Some((machine, call))));
                queue.push_back((self.machines.len() - 1, Input::Start));
            }
            Action::DropLater(record) => {
                let (key, body) =
                    (record.anchor.clone(), pb::range_request::Body::DropRecord(record));
                self.messages.push(Message::Request(machine, CallId::NOBODYS, key, body));
            }
            Action::Gateway(task) => {
                queue.extend(self.serve(machine, task).map(|result| (machine, result)))
            }
            Action::Answer(outcome) => {
                let id = self.machines[machine].txn().expect("only a coordinator answers").id;
                if let Outcome::Committed(ts) = outcome {
                    // The clock of a coordinator's node may be ahead, too.
                    let ahead = Duration::from_millis(self.rng.below(240) as u64);
                    let passed = ts.to_duration().saturating_sub(ahead);
                    self.told.insert(id, self.now.max(passed));
                }
                let before = self.outcomes.insert(id, outcome);
                assert_eq!(before, None, "the client is told once");
            }
            Action::Recovered(verdict) => {
                if let Machine::Recover(_, Some((asker, call))) = self.machines[machine] {
                    queue.push_back((asker, Input::Cleared(call, verdict)));
                }
            }
            Action::Done => self.timers.retain(|(m, _), _| *m != machine),
        }
    }

    fn deliver(&mut self, message: Message) {
        match message {
            Message::Answer(machine, call, body) => {
                self.input(machine, Input::Reply(call, body));
            }
            Message::Request(machine, call, key, body) => {
                if let Some(answer) = self.handle(machine, call, &key, body) {
                    self.messages.push(Message::Answer(machine, call, answer));
                }
            }
        }
    }

    fn step(&mut self) {
        self.now += Duration::from_millis(1 + self.rng.below(20) as u64);
        let due: Vec<_> = self.timers.iter().filter(|(_, at)| **at <= self.now).collect();
        if let Some(&key) = due.first().map(|(key, _)| *key) {
            self.timers.remove(&key);
            self.input(key.0, Input::Timer(key.1));
        }
        let (now, held) = (self.now, std::mem::take(&mut self.held));
        for (at, message) in held {
            match at <= now || self.calm {
                true => self.messages.push(message),
                false => self.held.push((at, message)),
            }
        }
        for at in 0..self.ranges.len() {
            if self.rng.percent(60) {
                self.apply_one(at);
            }
        }
        if self.messages.is_empty() {
            return;
        }
        let n = self.rng.below(self.messages.len());
        let message = self.messages.swap_remove(n);
        if self.calm {
            return self.deliver(message);
        }
        match self.rng.below(100) {
            0..6 => {
                if let Message::Request(machine, call, ..) | Message::Answer(machine, call, _) =
                    message
                    && self.rng.percent(70)
                {
                    self.split_a_lost_commit(machine);
                    self.input(machine, Input::Failed { call });
                }
            }
            6..14 => {
                self.messages.push(copy(&message));
                self.deliver(message);
            }
            14..16 => {
                let wait = Duration::from_millis(self.rng.below(6000) as u64);
                self.held.push((self.now + wait, message));
            }
            16..19 => {
                // Late: it comes again long after, when everything may be over.
                self.messages.insert(0, copy(&message));
            }
            _ => self.deliver(message),
        }
    }

    fn disturb(&mut self) {
        if self.rng.percent(30) {
            self.read();
        }
        self.read_now();
        if self.has_parts {
            self.give_up_early();
        }
        if self.managers.is_some() {
            self.manage();
        }
        if self.rng.percent(10) {
            self.read_closed();
        }
        match self.rng.below(1000) {
            0..8 => {
                let n = self.rng.below(self.machines.len());
                if self.machines[n].txn().is_some() {
                    self.machines[n] = Machine::Dead;
                    self.timers.retain(|(m, _), _| *m != n);
                }
            }
            8..20 => {
                let at = self.rng.below(self.ranges.len());
                self.change_leader(at);
            }
            20..24 => self.split(),
            24..30 => {
                let lag = match Bug::FloorUnheeded.is_injected() {
                    true => Duration::ZERO,
                    false => TXN_FLOOR_LAG,
                };
                let floor = Timestamp::from_duration(self.now - lag);
                let at = self.rng.below(self.ranges.len());
                let safe_point = Timestamp::from_duration(self.now - VERSIONS_KEPT);
                let raise = pb::RaiseFloorsCommand { safe_point: safe_point.0, txn_floor: floor.0 };
                let body = pb::command::Body::RaiseFloors(raise);
                self.ranges[at].propose(body, None, (0, CallId::NOBODYS));
            }
            // A leader sweeps, also what is not old at all.
            30..36 => {
                let at = self.rng.below(self.ranges.len());
                let found = self.leftovers(at);
                self.finish(found);
            }
            // L4: what a former leader proposed comes into the log of the next one.
            36..66 => {
                if let Some(entry) = self.astray.pop() {
                    let at = self.rng.below(self.ranges.len());
                    let fits = keys_of_command(&entry.body)
                        .is_some_and(|keys| keys.iter().all(|key| self.ranges[at].contains(key)));
                    if fits {
                        self.ranges[at].log.push_back(Entry { ticket: None, ..entry });
                    }
                }
            }
            66..90 => self.collect(),
            _ => {}
        }
    }

    /// P12: now and then the range of a commit splits in the middle of it, and its answer is lost.
    fn split_a_lost_commit(&mut self, machine: MachineNo) {
        let Machine::Commit(m) = &self.machines[machine] else { return };
        let writes = &self.plans[&m.txn().id].writes;
        let mut keys: Vec<Bytes> = writes.iter().map(|write| write.key.clone()).collect();
        keys.sort();
        if m.in_one_range() && keys.len() > 1 && self.rng.percent(40) {
            self.split_at(keys.swap_remove(1));
        }
    }

    /// S1: versions that ended at or below the safe point are gone.
    fn collect(&mut self) {
        let at = self.rng.below(self.ranges.len());
        let view = &mut self.ranges[at].view;
        let safe_point = view.floors.safe_point;
        view.history.retain(|(_, end), _| *end > safe_point);
    }

    /// What a sweep of a range finds.
    fn leftovers(&self, at: usize) -> Vec<AbandonedTxn> {
        let view = &self.ranges[at].view;
        let records = view.records.iter().filter_map(|((anchor, id), record)| {
            AbandonedTxn::of_record(anchor, *id, record, Timestamp::MAX)
        });
        let locks = view.locks.iter();
        let locks =
            locks.filter_map(|(key, lock)| AbandonedTxn::of_lock(key, lock, Timestamp::MAX));
        records.chain(locks).collect()
    }

    fn finish(&mut self, leftovers: Vec<AbandonedTxn>) {
        for leftover in leftovers {
            self.machines.push(Machine::Recover(leftover.recovery(), None));
            self.input(self.machines.len() - 1, Input::Start);
        }
    }

    fn run(mut self) -> BTreeMap<TxnId, Outcome> {
        let mut id = 0;
        for step in 0..1500 {
            if step % 60 == 0 {
                id += 1;
                // Some read long ago and will conflict.
                let ago = if self.rng.percent(30) { 1500 } else { 0 };
                let read_at = Timestamp::from_duration(self.now - Duration::from_millis(ago));
                self.begin_txn(id, read_at);
            }
            self.step();
            self.disturb();
        }
        self.settle();
        self.check();
        self.check_prepared();
        self.outcomes
    }

    /// No more faults: everything ends, then sweeps finish what is left of the dead.
    fn settle(&mut self) {
        self.calm = true;
        for _ in 0..40 {
            let mut idle = 0;
            for _ in 0..20_000 {
                self.step();
                let quiet =
                    self.messages.is_empty() && self.ranges.iter().all(|r| r.log.is_empty());
                idle = if quiet { idle + 1 } else { 0 };
                if quiet && self.timers.is_empty() {
                    break;
                }
                if idle > 3
                    && let Some(at) = self.timers.values().min()
                {
                    self.now = self.now.max(*at);
                }
            }
            let left: Vec<_> = (0..self.ranges.len()).flat_map(|at| self.leftovers(at)).collect();
            let has_prepared = self.decide_all();
            if left.is_empty() && !has_prepared {
                return;
            }
            // Coordinators without a heartbeat meanwhile have expired.
            self.now += 2 * TXN_TTL;
            self.finish(left);
        }
        let states: Vec<_> = self.ranges.iter().map(|r| r.view.to_string()).collect();
        let last: Vec<_> = self.machines.iter().rev().take(3).map(Machine::to_string).collect();
        panic!("locks or records are left for ever: {last:?}\n{}", states.join("\n"));
    }
}

fn copy(message: &Message) -> Message {
    match message {
        Message::Request(m, c, k, b) => Message::Request(*m, *c, k.clone(), b.clone()),
        Message::Answer(m, c, b) => Message::Answer(*m, *c, b.clone()),
    }
}

/// The keys of a command that has a timestamp.
fn keys_of_command(body: &pb::command::Body) -> Option<Vec<Bytes>> {
    use pb::command::Body;
    let writes = match body {
        Body::Prepare(m) => &m.writes,
        Body::Commit(m) => &m.writes,
        _ => return None,
    };
    Some(writes.iter().map(|write| write.key.clone()).collect())
}

fn run(seed: u64) -> BTreeMap<TxnId, Outcome> {
    World::new(seed).run()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 120, ..ProptestConfig::default() })]

    #[test]
    fn one_verdict_and_no_answer_is_taken_back(seed in any::<u64>()) {
        run(seed);
    }

    /// One copy of a request may be declined and another one admitted.
    #[test]
    fn a_declined_commit_has_one_verdict(seed in any::<u64>()) {
        World { declines: true, ..World::new(seed) }.run();
    }
}

/// The schedule is not so hostile that nothing happens, and a seed repeats its run.
#[test]
fn chaos_commits_and_aborts_and_repeats() {
    let (mut committed, mut aborted) = (0, 0);
    for seed in 0..20 {
        let outcomes = run(seed);
        assert_eq!(outcomes, run(seed), "seed {seed} repeats its run");
        committed += outcomes.values().filter(|o| matches!(o, Outcome::Committed(_))).count();
        aborted += outcomes.values().filter(|o| matches!(o, Outcome::Aborted(_))).count();
    }
    assert!(committed > 100 && aborted > 20, "{committed} committed, {aborted} aborted");
}

mod clock;
mod contention;
mod oracle;
mod parts;
#[cfg(feature = "injected-bugs")]
mod plants;
mod prepared;
mod ranges;
mod readers;
