//! Transactions that their clients prepare (P17 to P20), and the managers that decide them late,
//! several times and against each other.

use std::collections::BTreeSet;

use super::*;
use crate::apply::Mutation;
use crate::coordinator::promise::PromisePlan;
use crate::state::{RecordState, Verdict};

/// The percentage of transactions that are prepared, in the runs that have any.
const PREPARED: usize = 50;
/// The anchors. There are few, so that names are taken and used again.
const NAMES: [&[u8]; 4] = [b"a1", b"c1", b"f1", b"f2"];

/// The outcomes that the managers have received, and those that the anchors have recorded.
#[derive(Default)]
pub(super) struct Managers {
    told: BTreeMap<TxnId, Verdict>,
    promised: BTreeSet<TxnId>,
    finished: BTreeMap<TxnId, Verdict>,
}

impl Managers {
    /// Takes in what a command has done to records.
    pub fn note(&mut self, command: &pb::command::Body, mutations: &[Mutation], floor: Timestamp) {
        for mutation in mutations {
            let Mutation::PutRecord { id, record, .. } = mutation else { continue };
            if record.is_prepared() {
                assert!(record.commit_start >= floor, "{id} is promised behind a fence (P20)");
                assert!(self.promised.insert(*id), "{id} is promised twice");
            } else if let Some(verdict) = record.verdict()
                && self.promised.contains(id)
                && !self.finished.contains_key(id)
            {
                let is_asked = matches!(command, pb::command::Body::Finish(_));
                assert!(is_asked, "{id} was prepared, and no manager has decided it (P18)");
                self.finished.insert(*id, verdict);
            }
        }
    }
}

impl World {
    /// The machine for a transaction, if it is chosen to be prepared.
    pub(super) fn promiser_for(&mut self, plan: &Plan) -> Option<Machine> {
        (self.managers.is_some() && self.rng.percent(PREPARED)).then_some(())?;
        let anchor = Bytes::from_static(NAMES[self.rng.below(NAMES.len())]);
        let mut writes = plan.writes.clone();
        writes.sort_by(|a, b| a.key.cmp(&b.key));
        let lock = |check: &pb::ReadCheck| pb::StoredRowLock {
            key: check.start.clone(),
            mode: pb::LockMode::Share.into(),
        };
        Some(Machine::Promise(Box::new(PromiseCoordinator::new(PromisePlan {
            txn: TxnMeta { anchor, ..plan.txn.clone() },
            writes,
            row_locks: plan.checks.iter().map(lock).collect(),
            checks: plan.checks.clone(),
            description: Bytes::new(),
            lock_owner: None,
            who: None,
        }))))
    }

    /// The prepared transactions that the leaders list. They must be those of the records.
    fn listed(&self) -> Vec<TxnMeta> {
        let of = |range: &Range| {
            let list = range.leader.list_prepared(&Default::default(), &range.view);
            let list = list.expect("memory reads").expect("it serves").txns.into_iter();
            let list = Vec::from_iter(list.filter_map(|of| TxnMeta::from_pb(&of.txn?)));
            let records = range.view.records.iter();
            let records =
                records.filter(|(_, of)| matches!(of.state, RecordState::Prepared { .. }));
            let names = BTreeSet::from_iter(records.map(|(name, _)| name.clone()));
            let at_anchors = list.iter().filter(|txn| NAMES.contains(&&txn.anchor[..]));
            assert_eq!(names, at_anchors.map(|txn| (txn.anchor.clone(), txn.id)).collect());
            names.into_iter().filter_map(move |(_, id)| list.iter().find(|of| of.id == id).cloned())
        };
        self.ranges.iter().flat_map(of).collect()
    }

    fn decide(&mut self, txn: TxnMeta) {
        let request = pb::FinishRequest { txn: Some(txn.to_pb()), commits: self.rng.percent(75) };
        let body = pb::range_request::Body::Finish(request);
        let machine = self.machines.len();
        self.messages.push(Message::Request(machine, CallId(1), txn.anchor.clone(), body));
        self.machines.push(Machine::Manager(txn));
    }

    /// Now and then a manager decides, or a fence raises a floor to the present.
    pub(super) fn manage(&mut self) {
        for txn in self.listed() {
            if self.rng.percent(3) {
                self.decide(txn);
            }
        }
        if self.rng.below(500) == 0 {
            let fence = pb::RaiseFloorsCommand { safe_point: 0, txn_floor: self.clock().0 };
            let at = self.rng.below(self.ranges.len());
            self.ranges[at].propose(
                pb::command::Body::RaiseFloors(fence),
                None,
                (0, CallId::NOBODYS),
            );
        }
    }

    /// Decides whatever is still prepared. Returns whether there was any.
    pub(super) fn decide_all(&mut self) -> bool {
        let all = self.listed();
        all.iter().for_each(|txn| self.decide(txn.clone()));
        !all.is_empty()
    }

    /// A manager gets its answer, and its gateway resolves the locks unless it dies.
    pub(super) fn step_manager(&mut self, txn: TxnMeta, input: Input) {
        let Input::Reply(_, pb::range_response::Body::Finish(answer)) = input else { return };
        let Some(verdict) = answer.verdict.as_ref().map(Verdict::from_pb) else { return };
        let managers = self.managers.as_mut().expect("they are there");
        managers.told.entry(txn.id).or_insert(verdict);
        if self.calm || self.rng.percent(80) {
            let resolver = Recovery::of_record(txn, answer.keys, verdict);
            self.machines.push(Machine::Recover(resolver, None));
            self.input(self.machines.len() - 1, Input::Start);
        }
    }

    /// Checks that each promise is kept, and that the rows match the reported outcomes.
    pub(super) fn check_prepared(&self) {
        let Some(Managers { told, promised, finished }) = &self.managers else { return };
        for (id, outcome) in &self.outcomes {
            let is_aborted = !matches!(finished.get(id), Some(Verdict::Committed(_)));
            match outcome {
                Outcome::Prepared => assert!(promised.contains(id), "{id} was never prepared"),
                Outcome::Aborted(_) => assert!(is_aborted, "{id} was told aborted"),
                Outcome::Committed(_) | Outcome::Unknown => {}
            }
        }
        for id in promised {
            let verdict = finished[id];
            assert!(told.get(id).is_none_or(|told| *told == verdict), "{id} has two verdicts");
            let puts = self.plans[id].writes.iter().filter(|write| !write.delete);
            let expected = match verdict {
                Verdict::Committed(ts) => puts.map(|write| (write.key.clone(), ts)).collect(),
                Verdict::Aborted => BTreeMap::new(),
            };
            assert_eq!(self.oracle.starts(*id), expected, "{id} is {verdict}");
        }
    }
}

pub(super) fn run_with_prepared(seed: u64) -> BTreeMap<TxnId, Outcome> {
    let managers = Some(Managers::default());
    World { managers, has_parts: seed.is_multiple_of(3), ..World::new(seed) }.run()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 120, ..ProptestConfig::default() })]

    #[test]
    fn a_promise_is_kept_and_no_reader_misses_its_commit(seed in any::<u64>()) {
        run_with_prepared(seed);
    }
}

#[test]
fn many_transactions_are_prepared() {
    let outcomes = (0..40).flat_map(|seed| run_with_prepared(seed).into_values());
    assert!(outcomes.filter(|outcome| *outcome == Outcome::Prepared).count() > 50);
}

/// Two transactions insert rows that exclude each other. The prepared one validates first, and
/// commits above the other one's timestamp, before the other one's check arrives.
pub(super) fn a_late_check_meets_a_prepared_commit() {
    let mut world = World { calm: true, ..World::new(1) };
    let read_at = world.clock().0;
    let plan = |id, key: &'static str, searched: &'static str, commit_start| Plan {
        txn: TxnMeta { id: TxnId(id), anchor: key.into(), commit_start, epoch: Default::default() },
        writes: vec![pb::Write {
            key: key.into(),
            value: "v".into(),
            read_at,
            ..Default::default()
        }],
        checks: vec![pb::ReadCheck { start: searched.into(), read_at, ..Default::default() }],
        lock_owner: None,
        who: None,
    };
    let Plan { txn, writes, checks, .. } = plan(1, "a", "f", world.clock());
    let txn = TxnMeta { anchor: "c1".into(), ..txn };
    world.machines.push(Machine::Promise(Box::new(PromiseCoordinator::new(PromisePlan {
        txn: txn.clone(),
        writes,
        row_locks: Vec::new(),
        checks,
        description: Bytes::new(),
        lock_owner: None,
        who: None,
    }))));
    world.input(0, Input::Start);
    while world.outcomes.is_empty() {
        world.step();
    }
    let other = plan(2, "f", "a", world.clock());
    world.machines.push(Machine::Commit(Coordinator::new(other)));
    world.input(1, Input::Start);
    let is_check = |message: &mut Message| {
        matches!(message, Message::Request(.., pb::range_request::Body::Check(_)))
    };
    let mut late = Vec::new();
    while late.is_empty() {
        world.step();
        late.extend(world.messages.extract_if(.., is_check));
    }
    world.managers = Some(Managers::default());
    let request = pb::FinishRequest { txn: Some(txn.to_pb()), commits: true };
    // The leaders' clocks differ, and the commit has to be the later one.
    world.now += 2 * MAX_CLOCK_OFFSET;
    let body = pb::range_request::Body::Finish(request);
    world.messages.push(Message::Request(2, CallId(1), txn.anchor.clone(), body));
    world.machines.push(Machine::Manager(txn));
    while world.ranges[0].view.latest.is_empty() {
        world.step();
    }
    world.messages.extend(late);
    world.settle();
    assert!(matches!(world.outcomes[&TxnId(2)], Outcome::Aborted(_)), "{:?}", world.outcomes);
}

#[test]
fn a_late_check_finds_a_prepared_transaction_that_has_committed_above_it() {
    a_late_check_meets_a_prepared_commit();
}
