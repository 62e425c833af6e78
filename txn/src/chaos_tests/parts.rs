//! Transactions that commit in parts (B2, B4): their gateway, and the readers that push them.

use super::*;
use crate::coordinator::parts::PartsPlan;

/// The percentage of transactions that commit in parts, in the runs that have any.
const IN_PARTS: usize = 60;

/// What a gateway has not yet given to its coordinator.
pub(super) struct Unsent {
    writes: Vec<pb::Write>,
    checks: Vec<pb::ReadCheck>,
}

impl World {
    /// The machine for a transaction, which may be chosen to commit in parts.
    pub(super) fn coordinator_for(&mut self, mut plan: Plan) -> Machine {
        if !self.has_parts || !self.rng.percent(IN_PARTS) {
            return Machine::Commit(Coordinator::new(plan));
        }
        plan.writes.sort_by(|a, b| a.key.cmp(&b.key));
        let txn = TxnMeta { anchor: plan.writes[0].key.clone(), ..plan.txn };
        let split_bytes = if self.rng.percent(10) { 1 } else { usize::MAX };
        let coordinator = PartsCoordinator::new(PartsPlan {
            txn,
            lock_owner: None,
            who: None,
            split_bytes,
            part_keys: usize::MAX,
            part_bytes: usize::MAX,
            reserved_bytes_min: None,
            parts_per_file: self.rng.percent(50).then_some(2),
        });
        Machine::InParts(Box::new(coordinator), Unsent { writes: plan.writes, checks: plan.checks })
    }

    /// Does a task of a gateway, which now and then fails or finds its ranges unreachable.
    pub(super) fn serve(&mut self, machine: MachineNo, task: GatewayTask) -> Option<Input> {
        let Machine::InParts(_, unsent) = &mut self.machines[machine] else {
            panic!("only a commit in parts asks its gateway");
        };
        Some(Input::Gateway(match task {
            GatewayTask::ReleaseHold => return None,
            _ if !self.calm && self.rng.percent(2) => GatewayResult::Failed,
            GatewayTask::NextPart if unsent.writes.is_empty() => GatewayResult::NoMoreParts {
                checks: std::mem::take(&mut unsent.checks),
                has_parents: false,
            },
            GatewayTask::NextPart => {
                let count = 1 + self.rng.below(unsent.writes.len());
                GatewayResult::Part(unsent.writes.drain(..count).collect())
            }
            GatewayTask::PackFile(_) | GatewayTask::ReadSpan(..) | GatewayTask::ReadParents(_) => {
                panic!("it has no files and no parents")
            }
            GatewayTask::CheckPin { .. } => GatewayResult::Pinned,
            GatewayTask::ReadClock { above } => {
                let observed =
                    self.hlc.observe(above, Timestamp::from_duration(self.now), ANY_OFFSET);
                observed.expect("skews are within the limit");
                GatewayResult::Time(self.clock())
            }
        }))
    }

    /// A gateway finds that a range has no majority, and its coordinator stops waiting.
    pub(super) fn give_up_early(&mut self) {
        let machine = self.machines.len() - 1 - self.rng.below(self.machines.len().min(4));
        if matches!(self.machines[machine], Machine::InParts(..)) && self.rng.percent(2) {
            self.input(machine, Input::Timer(TimerId::Deadline));
        }
    }

    /// A reader at a timestamp has met a part. Returns the id of its transaction if that is pushed.
    pub(super) fn push(&mut self, lock: &pb::Locked, read_ts: Timestamp) -> Option<Bytes> {
        let txn = lock.txn.as_ref().and_then(TxnMeta::from_pb).expect("a lock has one");
        let at = self.range_of(&txn.anchor);
        let Range { view, leader, .. } = &mut self.ranges[at];
        let record = view.records.get(&(txn.anchor.clone(), txn.id));
        let mut answer = leader.lookup(&txn, record, self.now, |_| false).ok()?;
        leader.push((&txn, record), read_ts, &mut answer);
        answer.is_pushed.then(|| txn.id.to_bytes())
    }
}

pub(super) fn run_with_parts(seed: u64) -> BTreeMap<TxnId, Outcome> {
    World { has_parts: true, ..World::new(seed) }.run()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 120, ..ProptestConfig::default() })]

    #[test]
    fn parts_have_one_verdict_and_no_reader_misses_them(seed in any::<u64>()) {
        run_with_parts(seed);
    }
}

#[test]
fn commits_in_parts_reach_every_outcome() {
    let outcomes: Vec<_> = (0..40).flat_map(|seed| run_with_parts(seed).into_values()).collect();
    let count = |is_wanted: fn(&&Outcome) -> bool| outcomes.iter().filter(is_wanted).count();
    assert!(count(|outcome| matches!(outcome, Outcome::Committed(_))) > 100, "{outcomes:?}");
    assert!(count(|outcome| matches!(outcome, Outcome::Aborted(_))) > 40);
    assert!(count(|outcome| matches!(outcome, Outcome::Unknown)) > 0);
}
