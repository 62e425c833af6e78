//! Rule I3: when a range reports a dropped span as clear.

use quorate_txn::state::Verdict;

use super::*;

/// A lock that is resolved after the clearing leaves a row, which the next request removes.
#[tokio::test]
async fn a_span_is_not_clear_while_it_has_a_lock() {
    let mut bench = Bench::new(None).await;
    let (stored, txn) = (bench.commit(1, "a"), meta(2, "z", bench.now()));
    bench.carry_out(stored).await;
    let (writes, txn_id) = (vec![put("b", bench.now())], txn.txn_id.clone());
    let record = i32::from(pb::RecordKind::NoRecord);
    let prepare = pb::PrepareRequest { txn: Some(txn), writes, record, ..Default::default() };
    assert!(matches!(bench.carry_out(Ask::Prepare(prepare)).await, Answer::Prepare(_)));

    let clear =
        pb::ClearSpanRequest { start: key("a"), end: key("c"), unused_since: 1, at_once: false };
    let answer = |is_clear| Answer::ClearSpan(pb::ClearSpanResponse { is_clear });
    let has_row = async |bench: &Bench, name| {
        let read = bench.send(bench.read(name, bench.now()), CALL_TIMEOUT).await;
        matches!(read, Answer::Read(read) if read.values[0].present)
    };
    assert_eq!(bench.carry_out(Ask::ClearSpan(clear.clone())).await, answer(false));
    assert!(!has_row(&bench, "a").await);

    let verdict = Some(Verdict::Committed(bench.now()).to_pb());
    let resolve = pb::ResolveRequest { txn_id, keys: vec![key("b")], verdict, ingests: false };
    bench.carry_out(Ask::Resolve(resolve)).await;
    assert!(has_row(&bench, "b").await);
    assert_eq!(bench.carry_out(Ask::ClearSpan(clear)).await, answer(true));
    assert!(!has_row(&bench, "b").await);
}
