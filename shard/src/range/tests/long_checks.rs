//! Rule L9: a long validation holds the range's mutex only for a piece at a time.

use super::*;

/// Rows of 3 MB, of which a piece has six.
const NAMES: [&str; 14] = ["a", "b", "c", "d", "e", "f", "g", "h", "i", "j", "k", "l", "m", "n"];

async fn write_large(bench: &mut Bench, id: u128, name: &str) {
    let Ask::Commit(mut commit) = bench.commit(id, name) else { unreachable!() };
    commit.writes[0].value = vec![0; 3_000_000].into();
    assert!(matches!(bench.carry_out(Ask::Commit(commit)).await, Answer::Commit(_)));
}

async fn filled() -> Bench {
    let mut bench = Bench::new(None).await;
    for (id, name) in (1..).zip(NAMES) {
        write_large(&mut bench, id, name).await;
    }
    bench
}

fn check_upto(end: &str, read_at: Timestamp) -> pb::ReadCheck {
    pb::ReadCheck { start: key("a"), end: key(end), read_at: read_at.0, ..Default::default() }
}

#[tokio::test]
async fn a_commit_with_a_long_check_is_declined_if_its_sender_can_prepare() {
    let mut bench = filled().await;
    for (id, end, may_decline, is_declined) in
        [(20, "c", true, false), (21, "o", true, true), (22, "o", false, false)]
    {
        let Ask::Commit(commit) = bench.commit(id, "z") else { unreachable!() };
        let checks = vec![check_upto(end, bench.now())];
        let commit = pb::CommitRequest { checks, may_decline, ..commit };
        let Answer::Commit(answer) = bench.carry_out(Ask::Commit(commit)).await else { panic!() };
        assert_eq!((answer.is_declined, answer.verdict.is_none()), (is_declined, is_declined));
    }
}

#[tokio::test]
async fn a_check_in_pieces_finds_a_change_of_any_row() {
    let mut bench = filled().await;
    let check = |bench: &Bench, read_at| {
        let (txn_id, checks) = (TxnId(99).to_bytes(), vec![check_upto("o", read_at)]);
        Ask::Check(pb::CheckRequest { txn_id, upto: bench.now().0, checks, ..Default::default() })
    };
    for (id, name) in (20..).zip(NAMES) {
        let read_at = bench.now();
        let mut unchanged = Box::pin(bench.send(check(&bench, read_at), CALL_TIMEOUT));
        assert!(futures::poll!(&mut unchanged).is_pending(), "others run between the pieces");
        assert!(matches!(unchanged.await, Answer::Check(_)));
        write_large(&mut bench, id, name).await;
        let Answer::Error(error) = bench.carry_out(check(&bench, read_at)).await else { panic!() };
        assert!(
            matches!(&error.kind, Some(Kind::Conflict(at)) if at.key == key(name)),
            "{error:?}"
        );
    }
}
