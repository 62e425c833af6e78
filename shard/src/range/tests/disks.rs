//! Rules S5 and S10: what a leader admits when its disk runs full.

use quorate_txn::injected_bugs::{Bug, assert_found};
use quorate_txn::keys::{SystemClass, system_key};
use quorate_txn::state::Verdict;

use super::*;
use crate::disk::{Reserve, SetSpace, WRITTEN_TIMES};
use crate::raft::RoleEvent;

const MIB: u64 = 1 << 20;
/// Deletes leave 37.5 MiB of it, and changes of the system's keys 25 MiB.
const RESERVE: u64 = 100 * MIB;

/// A range with the rows a to d, of 1 MiB each, on a disk with so many free bytes.
async fn bench_with(free: u64) -> Bench {
    bench_on_disk(free).await.0
}

async fn bench_on_disk(free: u64) -> (Bench, Arc<SetSpace>, Arc<DiskGuard>) {
    let space = Arc::new(SetSpace::default());
    let guard = Arc::new(DiskGuard::new(space.clone(), Reserve::Bytes(RESERVE)).expect("no disk"));
    let mut bench = Bench::new(Some(guard.clone())).await;
    for (id, name) in (1..).zip(["a", "b", "c", "d"]) {
        let Ask::Commit(mut row) = bench.commit(id, name) else { panic!("a commit") };
        row.writes[0].value = vec![7; 1 << 20].into();
        assert!(matches!(bench.carry_out(Ask::Commit(row)).await, Answer::Commit(_)));
    }
    bench.ranges.engine.flush().expect("it is flushed");
    space.set(free);
    guard.poll().expect("no disk");
    (bench, space, guard)
}

fn deletes(bench: &Bench, names: &[&str]) -> Vec<pb::Write> {
    let delete = |name: &&str| pb::Write { delete: true, ..put(name, bench.now()) };
    names.iter().map(delete).collect()
}

async fn is_admitted(bench: &mut Bench, id: u128, writes: Vec<pb::Write>) -> bool {
    let txn = Some(pb::TxnMeta { anchor: writes[0].key.clone(), ..meta(id, "", bench.now()) });
    match bench
        .carry_out(Ask::Commit(pb::CommitRequest { txn, writes, ..Default::default() }))
        .await
    {
        Answer::Commit(_) => true,
        refused => !matches!(kind(refused), Kind::DiskFull(_)),
    }
}

#[tokio::test]
async fn a_full_disk_refuses_rows_and_admits_what_can_free_it() {
    for (free, admits_deletes) in [(90 * MIB, true), (30 * MIB, false)] {
        let mut bench = bench_with(free).await;
        let (row, delete) = (put("e", bench.now()), deletes(&bench, &["a"]));
        let of_catalog = pb::Write { key: system_key(SystemClass::Catalog, b"t"), ..row.clone() };
        let sent = pb::Write { key: system_key(SystemClass::Notifications, b"n"), ..row.clone() };
        let lock = pb::Write { key: system_key(SystemClass::AdvisoryGrants, b"l"), ..row.clone() };
        assert_eq!(is_admitted(&mut bench, 8, vec![lock]).await, admits_deletes);
        assert_eq!(is_admitted(&mut bench, 9, vec![sent]).await, admits_deletes);
        assert!(!is_admitted(&mut bench, 10, vec![row]).await);
        assert_eq!(is_admitted(&mut bench, 11, delete).await, admits_deletes);
        assert!(is_admitted(&mut bench, 12, vec![of_catalog]).await);
        let answer = bench.send(bench.read("b", bench.now()), CALL_TIMEOUT).await;
        assert!(matches!(answer, Answer::Read(_)), "{answer:?}");
    }
}

/// There is room for the versions of two rows.
#[tokio::test]
async fn a_part_stays_charged_until_it_is_resolved() {
    let mut bench = bench_with(43 * MIB).await;
    let all = deletes(&bench, &["a", "b", "c", "d"]);
    assert!(!is_admitted(&mut bench, 10, all).await);

    let part = pb::PrepareRequest {
        txn: Some(meta(11, "a", bench.now())),
        writes: deletes(&bench, &["a", "b"]),
        record: pb::RecordKind::Preparing.into(),
        is_part: true,
        ..Default::default()
    };
    assert!(matches!(bench.carry_out(Ask::Prepare(part)).await, Answer::Prepare(_)));
    let third = deletes(&bench, &["c"]);
    assert!(!is_admitted(&mut bench, 12, third.clone()).await);
    let abort = pb::ResolveRequest {
        txn_id: TxnId(11).to_bytes(),
        keys: vec![key("a")],
        verdict: Some(Verdict::Aborted.to_pb()),
        ingests: false,
    };
    bench.carry_out(Ask::Resolve(abort)).await;
    assert!(is_admitted(&mut bench, 13, third).await);
}

#[test]
fn a_new_leader_charges_the_values_of_the_parts_that_it_finds() {
    let mut alone = Alone::new();
    let row = pb::LoggedWrite { value: vec![7; 1 << 20].into(), ..logged("b") };
    let Command::Prepare(prepare) = prepare_command(1, "z", "a") else { panic!("a prepare") };
    let part = Some(quorate_txn::part::pack(vec![logged("a"), row]));
    let command = Command::Prepare(pb::PrepareCommand { part, ..prepare });
    let version = alone.replica.descriptor().epoch.unwrap_or_default().version;
    assert!(matches!(alone.run(5, version, command), Answer::Prepare(_)));
    alone.machine.role_changed(RoleEvent::CaughtUp { term: 6 }, &alone.state);
    assert!(alone.ranges.charges.total() > WRITTEN_TIMES * MIB);
}

#[tokio::test]
async fn prepared_locks_are_committed_only_with_room() {
    let (mut bench, space, guard) = bench_on_disk(10_000 * MIB).await;
    let prepare = pb::PrepareRequest {
        txn: Some(meta(11, "a", bench.now())),
        writes: deletes(&bench, &["a", "b", "c", "d"]),
        record: pb::RecordKind::Preparing.into(),
        is_pushable: true,
        ..Default::default()
    };
    assert!(matches!(bench.carry_out(Ask::Prepare(prepare)).await, Answer::Prepare(_)));
    let commit = Ask::Resolve(pb::ResolveRequest {
        txn_id: TxnId(11).to_bytes(),
        keys: vec![key("a")],
        verdict: Some(Verdict::Committed(bench.now()).to_pb()),
        ingests: false,
    });
    for (free, is_refused) in [(43 * MIB, true), (90 * MIB, false)] {
        space.set(free);
        guard.poll().expect("no disk");
        let answer = bench.carry_out(commit.clone()).await;
        assert_eq!(matches!(answer, Answer::Error(_)), is_refused, "{answer:?}");
    }
}

#[tokio::test]
async fn the_values_of_prepared_locks_need_room_too() {
    let (mut bench, space, guard) = bench_on_disk(10_000 * MIB).await;
    let prepare = pb::PrepareRequest {
        txn: Some(meta(11, "e", bench.now())),
        writes: vec![pb::Write { value: vec![7; 4 << 20].into(), ..put("e", bench.now()) }],
        record: pb::RecordKind::Preparing.into(),
        is_pushable: true,
        ..Default::default()
    };
    assert!(matches!(bench.carry_out(Ask::Prepare(prepare)).await, Answer::Prepare(_)));
    bench.ranges.engine.flush().expect("it is flushed");
    let commit = Ask::Resolve(pb::ResolveRequest {
        txn_id: TxnId(11).to_bytes(),
        keys: vec![key("e")],
        verdict: Some(Verdict::Committed(bench.now()).to_pb()),
        ingests: false,
    });
    for (free, is_refused) in [(43 * MIB, true), (90 * MIB, false)] {
        space.set(free);
        guard.poll().expect("no disk");
        let answer = bench.carry_out(commit.clone()).await;
        assert_eq!(matches!(answer, Answer::Error(_)), is_refused, "{answer:?}");
    }
}

#[tokio::test]
async fn prepared_locks_go_with_their_dropped_table_without_room() {
    let (mut bench, space, guard) = bench_on_disk(10_000 * MIB).await;
    let row = |name| pb::Write { value: vec![7; 2 << 20].into(), ..put(name, bench.now()) };
    let prepare = pb::PrepareRequest {
        txn: Some(meta(11, "z", bench.now())),
        writes: vec![row("e"), row("f"), row("h")],
        record: pb::RecordKind::NoRecord.into(),
        is_pushable: true,
        ..Default::default()
    };
    assert!(matches!(bench.carry_out(Ask::Prepare(prepare)).await, Answer::Prepare(_)));
    space.set(30 * MIB);
    guard.poll().expect("no disk");
    let clear =
        pb::ClearSpanRequest { start: key("e"), end: key("g"), unused_since: 1, at_once: false };
    let is_clear = Answer::ClearSpan(pb::ClearSpanResponse { is_clear: true });
    assert_eq!(bench.carry_out(Ask::ClearSpan(clear)).await, is_clear);
    let core = bench.replica.core.lock();
    let leader = core.leader.as_ref().expect("it leads");
    assert_eq!(["e", "f", "h"].map(|name| leader.has_lock_at(&key(name))), [false, false, true]);
}

#[test]
fn a_write_that_is_admitted_by_its_size_is_found() {
    assert_found("S10", Bug::EffectsUnweighed, a_part_stays_charged_until_it_is_resolved);
}
