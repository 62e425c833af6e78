//! Row locks: what is granted to whom, and a model of the invariants under random requests.

use proptest::prelude::*;
use quorate_proto::NodeId;

use super::*;
use crate::before_epochs::{ADVISORY_LOCK_TTL, LOCK_TTL};

const MODES: [Mode; 4] = [Mode::KeyShare, Mode::Share, Mode::NoKeyUpdate, Mode::Update];
const SECOND: Duration = Duration::from_secs(1);

fn who(id: u128) -> pb::LockOwner {
    pb::LockOwner { id: TxnId(id).to_bytes(), ..pb::LockOwner::default() }
}

struct Locks {
    rows: RowLocks,
    now: Duration,
}

impl Locks {
    fn new() -> Self {
        Self { rows: RowLocks::default(), now: Duration::ZERO }
    }

    fn ask(&mut self, id: u128, key: &'static str, mode: Mode) -> Asked {
        let key = Bytes::from(key);
        let woken = &mut Vec::new();
        self.rows.ask(&key, (TxnId(id), &who(id), 1), mode, true, self.now, woken)
    }

    fn release(&mut self, id: u128) -> Vec<u128> {
        self.rows.release(TxnId(id), self.now).into_iter().map(|id| id.0).collect()
    }

    fn shown(&self) -> String {
        self.rows.to_string()
    }
}

fn busy(ids: &[u128]) -> Asked {
    Asked::Busy(ids.iter().map(|id| TxnId(*id)).collect())
}

/// Rule E10.
#[test]
fn an_owner_with_an_epoch_keeps_its_locks_without_keepalives_until_it_is_gone() {
    let mut locks = Locks::new();
    // The second request of the first owner was overtaken. The second owner has named no epoch.
    for (id, key, epoch) in [(1, "a", 8), (1, "a", 7), (2, "b", 0)] {
        // The statement was forwarded from node 1.
        let epoch = NodeEpoch::new(NodeId(3), epoch).to_pb();
        let who = pb::LockOwner { node_id: 1, epoch, ..who(id) };
        let owner = (TxnId(id), &who, 1);
        locks.rows.ask(&Bytes::from(key), owner, Mode::Update, true, locks.now, &mut Vec::new());
    }
    let named = Vec::from_iter(locks.rows.owners_with_epochs());
    assert_eq!(named, [(TxnId(1), NodeEpoch::new(NodeId(3), 8), Duration::ZERO)]);
    locks.now = 3_600 * SECOND;
    assert_eq!(locks.ask(4, "a", Mode::Update), busy(&[1]));
    assert_eq!(locks.ask(4, "b", Mode::Update), Asked::Held);
    assert_eq!(locks.rows.drop_gone(|_, _, _| true, locks.now), [TxnId(4)]);
    assert_eq!(locks.ask(5, "a", Mode::Update), busy(&[4]));
}

#[test]
fn modes_conflict_as_in_postgresql() {
    let table = MODES.map(|a| MODES.map(|b| u8::from(a.conflicts(b))));
    assert_eq!(table, [[0, 0, 0, 1], [0, 0, 1, 1], [0, 1, 1, 1], [1, 1, 1, 1]]);
}

#[test]
fn an_unwanted_advisory_lock_of_a_silent_owner_goes_to_the_next_leader() {
    let mut rows = RowLocks::default();
    for (id, key) in [(1, crate::keys::advisory_key(b"a")), (2, Bytes::from("row"))] {
        let owner = (TxnId(id), &who(id), 1);
        rows.ask(&key, owner, Mode::Update, true, Duration::ZERO, &mut Vec::new());
    }
    let handed = |now| {
        let owners = rows.hand_over(usize::MAX, &BTreeSet::new(), now).into_iter();
        Vec::from_iter(owners.filter_map(|locks| locks.owner))
    };
    assert_eq!(handed(LOCK_TTL), [who(1), who(2)]);
    assert_eq!(handed(LOCK_TTL + SECOND), [who(1)]);
    assert_eq!(handed(ADVISORY_LOCK_TTL + SECOND), []);
}

#[test]
fn those_who_come_first_are_served_first() {
    let mut locks = Locks::new();
    assert_eq!(locks.ask(1, "a", Mode::Share), Asked::Held);
    assert_eq!(locks.ask(2, "a", Mode::Update), busy(&[1]));
    // The request is compatible with the holder, and still waits.
    assert_eq!(locks.ask(3, "a", Mode::Share), busy(&[2]));
    assert_eq!(locks.ask(4, "a", Mode::Share), busy(&[2]));
    assert_eq!(locks.ask(2, "a", Mode::Update), busy(&[1]), "asking again keeps the place");
    assert_eq!(locks.release(1), [2]);
    assert_eq!(locks.ask(2, "a", Mode::Update), Asked::Held);
    assert_eq!(locks.release(2), [3, 4]);
    assert_eq!(locks.shown(), " | a rows: t3=Share t4=Share");
}

#[test]
fn a_holder_that_wants_more_is_not_behind_those_who_wait_for_it() {
    let mut locks = Locks::new();
    locks.ask(1, "a", Mode::Share);
    locks.ask(2, "a", Mode::Share);
    locks.ask(3, "a", Mode::NoKeyUpdate);
    assert_eq!(locks.ask(1, "a", Mode::Update), busy(&[2]));
    assert_eq!(locks.release(2), [1]);
    assert_eq!(locks.shown(), " | a rows: t1=Update < t3=NoKeyUpdate");
}

#[test]
fn who_gives_up_its_place_lets_others_pass() {
    let mut locks = Locks::new();
    locks.ask(1, "a", Mode::Share);
    locks.ask(2, "a", Mode::Update);
    locks.ask(3, "a", Mode::Share);
    assert_eq!(locks.release(2), [3]);
    assert!(locks.release(1).is_empty() && locks.release(3).is_empty());
    assert!(locks.rows.is_empty() && locks.shown().is_empty());
}

#[test]
fn a_dead_owner_loses_what_it_has_when_it_is_in_the_way() {
    let mut locks = Locks::new();
    locks.ask(1, "a", Mode::Update);
    locks.ask(1, "b", Mode::Update);
    locks.ask(2, "a", Mode::Update);
    locks.now = LOCK_TTL;
    assert_eq!(locks.ask(2, "a", Mode::Update), busy(&[1]));
    locks.rows.touch(TxnId(1), SECOND);
    locks.now = LOCK_TTL + SECOND;
    assert_eq!(locks.ask(2, "a", Mode::Update), busy(&[1]), "it was heard of");
    locks.now += Duration::from_millis(1);
    assert_eq!(locks.ask(2, "a", Mode::Update), Asked::Held);
    assert_eq!(locks.shown(), " | a rows: t2=Update");
}

/// An `Unlock` that was on its way for long does not take what was asked for after it.
#[test]
fn giving_up_takes_back_only_what_was_asked_for_before() {
    let mut locks = Locks::new();
    locks.ask(1, "a", Mode::Share);
    let keys = [Bytes::from("a")];
    assert!(locks.rows.give_up(TxnId(1), &keys, 1, locks.now).is_empty());
    assert_eq!(locks.shown(), " | a rows: t1=Share");
    locks.rows.give_up(TxnId(1), &keys, 2, locks.now);
    assert!(locks.rows.is_empty());
}

/// However long the queue is, each waiter reports only the one ahead of it.
#[test]
fn a_long_queue_is_told_in_few_words() {
    let mut locks = Locks::new();
    for id in 1..=1_000 {
        locks.ask(id, "a", Mode::Update);
    }
    let waits = locks.rows.list_waits(usize::MAX, locks.now);
    assert_eq!(waits.len(), 999);
    assert!(waits.iter().all(|wait| wait.blockers.len() <= 2));
}

/// A cycle may lead through any holder, and waits are joined by their sessions.
#[test]
fn every_blocker_is_listed_with_its_session() {
    let (mut locks, key) = (Locks::new(), Bytes::from("a"));
    for (id, mode) in [(1_u64, Mode::KeyShare), (2, Mode::KeyShare), (3, Mode::Update)] {
        let owner = pb::LockOwner { session: 10 * id, ..who(id.into()) };
        locks.rows.ask(&key, (TxnId(id.into()), &owner, 1), mode, true, locks.now, &mut Vec::new());
    }
    let waits = locks.rows.list_waits(usize::MAX, locks.now);
    assert_eq!(Vec::from_iter(waits[0].blockers.iter().map(|who| who.session)), [10, 20]);
}

#[test]
fn rows_that_leave_by_a_split_take_their_locks_along() {
    let mut locks = Locks::new();
    locks.ask(1, "a", Mode::Update);
    locks.ask(1, "m", Mode::Update);
    locks.ask(2, "m", Mode::Update);
    assert_eq!(locks.rows.split_off(b"m").to_string(), " | m rows: t1=Update < t2=Update");
    assert_eq!(locks.shown(), " | a rows: t1=Update");
    assert!(locks.rows.who(TxnId(2)).is_none());
}

#[test]
fn a_write_meets_holders_and_not_those_who_queue() {
    let mut locks = Locks::new();
    locks.ask(1, "a", Mode::KeyShare);
    locks.ask(2, "a", Mode::Update);
    let against = |owner, mode| locks.rows.against_write(b"a", owner, mode);
    assert_eq!(against(None, Mode::NoKeyUpdate), None);
    assert_eq!(against(None, Mode::Update), Some(TxnId(1)));
    assert_eq!(against(Some(TxnId(1)), Mode::Update), None);
}

impl RowLocks {
    /// The held locks, by row and owner.
    fn held(&self) -> BTreeSet<(Bytes, TxnId, Mode)> {
        let of_row = |(key, row): (&Bytes, &Row)| {
            let held = row.holders.iter().map(|claim| (key.clone(), claim.owner, claim.mode));
            held.collect::<Vec<_>>()
        };
        self.rows.iter().flat_map(of_row).collect()
    }

    fn check(&self) {
        for (key, row) in &self.rows {
            for (i, a) in row.holders.iter().enumerate() {
                for b in &row.holders[i + 1..] {
                    assert!(a.owner != b.owner && !a.mode.conflicts(b.mode), "{self}");
                }
            }
            assert!(!row.holders.is_empty() || !row.queue.is_empty(), "{self}");
            assert_eq!(self.contended.contains(key), !row.queue.is_empty(), "{self}");
            if let Some(first) = row.queue.front() {
                assert!(self.against(key, first.owner, first.mode).next().is_some(), "{self}");
            }
            for claim in row.holders.iter().chain(&row.queue) {
                assert!(self.owners[&claim.owner].keys.contains(key), "{self}");
            }
        }
        for (id, known) in &self.owners {
            assert!(!known.keys.is_empty() || self.spans.of(*id).next().is_some());
            for key in &known.keys {
                let row = &self.rows[key];
                assert!(row.holders.iter().chain(&row.queue).any(|claim| claim.owner == *id));
            }
        }
    }
}

/// Held locks carry over; waiters ask again; a commit that is under way ends its locks.
#[test]
fn the_next_leader_goes_on_with_what_is_held() {
    let mut old = Locks::new();
    old.now = 9 * SECOND;
    assert_eq!(old.ask(1, "a", Mode::Share), Asked::Held);
    assert_eq!(old.ask(2, "a", Mode::Share), Asked::Held);
    assert_eq!(old.ask(3, "a", Mode::Update), busy(&[1, 2]));
    assert_eq!(old.ask(4, "b", Mode::NoKeyUpdate), Asked::Held);
    let handed = old.rows.hand_over(1000, &BTreeSet::from([TxnId(4)]), old.now);
    let mut next = Locks::new();
    next.rows.take_over(&handed, next.now);
    next.rows.check();
    let held = old.shown();
    let held = held.split_once(" < ").expect("one queues").0;
    assert_eq!(next.shown(), held);
    assert_eq!(next.ask(3, "a", Mode::Update), busy(&[1, 2]));
    // Given up before the request that got it: that came late.
    assert_eq!(next.rows.give_up(TxnId(1), &[Bytes::from("a")], 1, next.now), []);
    assert_eq!(next.release(1), []);
    assert_eq!(next.release(2), [3]);
    let late = old.now + LOCK_TTL + SECOND;
    assert_eq!(old.rows.hand_over(1000, &BTreeSet::new(), late), []);
}

/// The key of a row in the primary index of a table.
fn row_key(table: u64, row: u16) -> Bytes {
    [&crate::keys::index_prefix(table, 1)[..], &row.to_be_bytes()].concat().into()
}

impl Locks {
    fn try_row(&mut self, id: u128, key: &Bytes, mode: Mode) -> Asked {
        self.rows.ask(key, (TxnId(id), &who(id), 1), mode, false, self.now, &mut Vec::new())
    }

    /// Owner 1 holds the even rows below 1,000 of table 7.
    fn with_even_rows(escalates: bool) -> Self {
        let mut locks = Self::new();
        for key in (0..1_000).step_by(2).map(|row| row_key(7, row)) {
            assert_eq!(locks.try_row(1, &key, Mode::NoKeyUpdate), Asked::Held);
            if escalates {
                locks.rows.escalate(&key, TxnId(1), locks.now);
            }
        }
        locks
    }
}

#[test]
fn escalated_locks_hold_their_rows_and_no_others() {
    let mut locks = Locks::with_even_rows(true);
    assert!(locks.rows.rows.is_empty());
    let (even, odd) = (row_key(7, 500), row_key(7, 501));
    assert_eq!(locks.rows.against_write(&even, None, Mode::NoKeyUpdate), Some(TxnId(1)));
    assert_eq!(locks.rows.against_write(&even, Some(TxnId(1)), Mode::NoKeyUpdate), None);
    assert_eq!(locks.rows.against_write(&odd, None, Mode::Update), None);
    assert_eq!(locks.try_row(2, &odd, Mode::Update), Asked::Held);
    assert_eq!(locks.try_row(2, &row_key(7, 2), Mode::KeyShare), Asked::Held);
    let waiter = (TxnId(3), &who(3), 1);
    let asked = locks.rows.ask(&even, waiter, Mode::Share, true, locks.now, &mut Vec::new());
    assert_eq!(asked, busy(&[1]));
    assert_eq!(locks.rows.give_up_all(TxnId(1), 2, locks.now), [TxnId(3)]);
    assert!(locks.rows.who(TxnId(1)).is_none());
}

#[test]
fn a_split_divides_escalated_locks() {
    let mut left = Locks::with_even_rows(true);
    let mut right = Locks { rows: left.rows.split_off(&row_key(7, 500)), now: left.now };
    assert_eq!(left.try_row(2, &row_key(7, 498), Mode::Update), busy(&[1]));
    assert_eq!(right.try_row(2, &row_key(7, 500), Mode::Update), busy(&[1]));
    assert_eq!(right.try_row(2, &row_key(7, 998), Mode::Update), busy(&[1]));
    assert_eq!(right.try_row(2, &row_key(7, 997), Mode::Update), Asked::Held);
}

impl Locks {
    /// Owner 1 locks a row of table 7 by an escalating request with this number.
    fn escalate_row(&mut self, row: u16, sequence: u64) {
        let key = row_key(7, row);
        let owner = (TxnId(1), &who(1), sequence);
        let asked = self.rows.ask(&key, owner, Mode::Update, false, self.now, &mut Vec::new());
        assert_eq!(asked, Asked::Held);
        self.rows.escalate(&key, TxnId(1), self.now);
    }

    fn holds_row_since(&self, row: u16, sequence: u64) -> bool {
        self.rows.holds_since(&row_key(7, row), TxnId(1), sequence)
    }
}

/// Rule W7. The next leader has the hashes, or lacks them.
#[test]
fn a_handover_does_not_break_an_escalated_lock() {
    for bytes_max in [usize::MAX, 400] {
        let mut old = Locks::new();
        (100..200).for_each(|row| old.escalate_row(row, 2));
        assert_eq!(old.try_row(1, &row_key(7, 900), Mode::Share), Asked::Held);
        old.escalate_row(900, 2);
        assert!(old.holds_row_since(900, 1), "a stronger mode is no break");
        old.escalate_row(10, 3);
        let mut next = Locks::new();
        next.rows.take_over(&old.rows.hand_over(bytes_max, &BTreeSet::new(), old.now), next.now);
        next.escalate_row(10, 4);
        next.rows.give_up(TxnId(1), &[row_key(7, 11)], 5, next.now);
        assert!(next.holds_row_since(900, 1) && next.holds_row_since(10, 3), "{bytes_max}");
    }
}

/// Rule W7
#[test]
fn a_merge_does_not_hide_the_loss_of_an_escalated_lock() {
    [usize::MAX, 0].into_iter().for_each(merge_after_a_loss);
}

/// An earlier handover of at most so many bytes has kept the hashes, or dropped them.
fn merge_after_a_loss(bytes_max: usize) {
    let mut old = Locks::new();
    for row in [10, 499, 500, 510] {
        old.escalate_row(row, 1);
    }
    let mut locks = Locks::new();
    locks.rows.take_over(&old.rows.hand_over(bytes_max, &BTreeSet::new(), old.now), locks.now);
    // The right half loses its locks, and is merged again.
    drop(locks.rows.split_off(&row_key(7, 500)));
    locks.rows.take_over(&[], locks.now);
    locks.escalate_row(510, 2);
    assert!(locks.holds_row_since(499, 1) && locks.holds_row_since(510, 2));
    assert!(!locks.holds_row_since(500, 1) && !locks.holds_row_since(510, 1));
}

/// The message has a limit, so the next leader holds more rows than the last, but never fewer.
#[test]
fn too_many_locks_for_the_next_leader_become_one_span() {
    let old = Locks::with_even_rows(false);
    let handed = old.rows.hand_over(1_000, &BTreeSet::new(), old.now);
    assert!(handed.iter().map(prost::Message::encoded_len).sum::<usize>() < 100);
    let mut next = Locks::new();
    next.rows.take_over(&handed, next.now);
    assert_eq!(next.try_row(2, &row_key(7, 998), Mode::Share), busy(&[1]));
    assert_eq!(next.try_row(2, &row_key(7, 999), Mode::Share), Asked::Held);
    assert_eq!(next.try_row(2, &row_key(8, 0), Mode::Share), Asked::Held);
    next.rows.give_up(TxnId(1), &[row_key(7, 0)], 2, next.now);
    assert_eq!(next.try_row(2, &row_key(7, 998), Mode::Share), Asked::Held);
}

/// Owners 1 and 2 hold alternate rows, and the next leader gets two spans that overlap.
#[test]
fn overlapping_spans_block_until_both_have_ended_and_prove_nothing() {
    let mut old = Locks::with_even_rows(false);
    for key in (1..1_000).step_by(2).map(|row| row_key(7, row)) {
        assert_eq!(old.try_row(2, &key, Mode::NoKeyUpdate), Asked::Held);
    }
    let mut next = Locks::new();
    next.rows.take_over(&old.rows.hand_over(0, &BTreeSet::new(), old.now), next.now);
    let odd = row_key(7, 501);
    assert_eq!(next.try_row(1, &odd, Mode::NoKeyUpdate), busy(&[2]));
    assert_eq!(next.rows.against_write(&odd, Some(TxnId(1)), Mode::NoKeyUpdate), Some(TxnId(2)));
    assert!(!next.rows.holds_since(&odd, TxnId(1), u64::MAX));
    let waiter = (TxnId(3), &who(3), 1);
    let asked = next.rows.ask(&odd, waiter, Mode::Update, true, next.now, &mut Vec::new());
    assert_eq!(asked, busy(&[1, 2]));
    assert_eq!(next.release(1), []);
    assert_eq!(next.release(2), [3]);
}

proptest! {
    /// Whatever is escalated or handed over, a lock that was granted and is still valid at commit
    /// excludes every conflicting one.
    #[test]
    fn no_two_conflicting_locks_are_valid_after_escalations_and_handovers(
        steps in prop::collection::vec((0..12u8, 1..5u128, 0..8u16, 0..4usize), 1..150)
    ) {
        let mut locks = Locks::new();
        // The mode and the first request of each lock that `ask` has granted.
        let mut granted = BTreeMap::<(u16, TxnId), (Mode, u64)>::new();
        for (sequence, (what, id, row, mode)) in (1..).zip(steps) {
            let key = row_key(7, row);
            let mode = MODES[mode];
            match what {
                0..=8 => {
                    let owner = (TxnId(id), &who(id), sequence);
                    let woken = &mut Vec::new();
                    let asked = locks.rows.ask(&key, owner, mode, what < 3, locks.now, woken);
                    if asked == Asked::Held {
                        let lock = granted.entry((row, TxnId(id))).or_insert((mode, sequence));
                        lock.0 = lock.0.max(mode);
                        if what % 2 == 0 {
                            locks.rows.escalate(&key, TxnId(id), locks.now);
                        }
                    }
                }
                9 => {
                    locks.release(id);
                    granted.retain(|(_, owner), _| *owner != TxnId(id));
                }
                _ => {
                    let bytes_max = usize::from(row) * 60;
                    let handed = locks.rows.hand_over(bytes_max, &BTreeSet::new(), locks.now);
                    locks = Locks::new();
                    locks.rows.take_over(&handed, locks.now);
                }
            }
            locks.rows.check();
            let valid = Vec::from_iter(granted.iter().filter(|((row, owner), (_, since))| {
                locks.rows.holds_since(&row_key(7, *row), *owner, *since)
            }));
            for (place, ((row, _), (mode, _))) in valid.iter().enumerate() {
                for ((other_row, _), (other_mode, _)) in &valid[place + 1..] {
                    assert!(row != other_row || !mode.conflicts(*other_mode), "{granted:?}");
                }
            }
        }
    }

    /// Random requests, releases, splits and deaths keep the invariants, and every owner reported
    /// as granted a row holds it.
    #[test]
    fn requests_in_any_order_keep_the_invariants(
        steps in prop::collection::vec((0..9u8, 1..6u128, 0..4usize, 0..4usize), 1..200)
    ) {
        const KEYS: [&str; 4] = ["a", "b", "m", "z"];
        let mut locks = Locks::new();
        for (what, id, key, mode) in steps {
            let key = Bytes::from(KEYS[key]);
            let mut woken = Vec::new();
            match what {
                0..=4 => {
                    let (owner, queue) = ((TxnId(id), &who(id), 1), what > 0);
                    let mode = MODES[mode];
                    let asked = locks.rows.ask(&key, owner, mode, queue, locks.now, &mut woken);
                    let held = locks.rows.rows.get(&key).and_then(|row| row.held_by(TxnId(id)));
                    assert_eq!(asked == Asked::Held, held.is_some_and(|held| held >= mode));
                }
                5 => woken = locks.rows.give_up(TxnId(id), &[key], 2, locks.now),
                6 => woken = locks.rows.release(TxnId(id), locks.now),
                7 if mode == 1 => {
                    let mut next = RowLocks::default();
                    locks.rows.drop_dead(locks.now, &mut woken);
                    let handed = locks.rows.hand_over(1 << 20, &BTreeSet::new(), locks.now);
                    next.take_over(&handed, locks.now);
                    assert_eq!(next.held(), locks.rows.held());
                    locks.rows = next;
                }
                7 if mode == 0 => {
                    let before = locks.rows.held();
                    let right = locks.rows.split_off(&key);
                    right.check();
                    assert_eq!(&locks.rows.held() | &right.held(), before);
                }
                _ => locks.now += SECOND,
            }
            for id in woken {
                let rows = &locks.rows.rows;
                assert!(rows.values().any(|row| row.held_by(id).is_some()));
            }
            locks.rows.check();
        }
    }
}
