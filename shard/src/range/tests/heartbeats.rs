//! Rule P11: which coordinators a leader considers dead.

use quorate_txn::config::TXN_TTL;

use super::*;

/// A leader whose lease lapses under load still records a coordinator's heartbeat, and does not
/// consider it dead when the lease is back.
#[tokio::test]
async fn a_heartbeat_counts_without_a_lease() {
    let mut bench = Bench::new(None).await;
    let txn = meta(1, "a", bench.now());
    let look = Ask::Lookup(pb::LookupRequest { push_to: 0, txn: Some(txn.clone()), wait_ms: 0 });
    let expired = |answer: Answer| match answer {
        Answer::Lookup(found) => found.expired,
        other => panic!("a look-up answered {other:?}"),
    };
    assert!(!expired(bench.send(look.clone(), CALL_TIMEOUT).await), "asked for the first time");
    bench.physical.advance(TXN_TTL);
    let beat = pb::HeartbeatRequest { txn_id: txn.txn_id, anchor: txn.anchor, is_ingesting: false };
    let answer = bench.send(Ask::Heartbeat(beat), CALL_TIMEOUT).await;
    assert!(matches!(kind(answer), Kind::Unavailable(_)), "the lease is over");
    while !bench.replica.serves() {
        bench.physical.advance(STEP);
        pass(&mut bench.driver);
    }
    assert!(!expired(bench.send(look, CALL_TIMEOUT).await));
    drop(bench.dir);
}
