//! Rule P11: which coordinators a leader considers dead.

use quorate_txn::before_epochs::TXN_TTL;

use super::*;

/// A leader whose lease lapses under load still records a coordinator's heartbeat, and does not
/// consider it dead when the lease is back.
#[tokio::test]
async fn a_heartbeat_counts_without_a_lease() {
    let mut bench = Bench::with_lapsing_lease().await;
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

/// No gateway runs anything here, but only that of an old transaction gets an inquiry.
#[tokio::test]
async fn a_coordinator_expires_with_its_epoch_or_by_an_inquiry() {
    let bench = Bench::new(None).await;
    let epoch = quorate_proto::NodeEpoch::new(NodeId(2), 7).to_pb();
    let young = pb::TxnMeta { epoch, ..meta(1, "a", Timestamp::MAX) };
    let old = pb::TxnMeta { epoch, ..meta(2, "b", Timestamp(1)) };
    let ended = pb::EpochState { node_id: 2, begun: 7, ended: 7, ..Default::default() };
    for (txn, states, is_expired) in
        [(young.clone(), vec![], false), (old, vec![], true), (young, vec![ended], true)]
    {
        bench.ranges.epochs.learn(&states);
        let look = Ask::Lookup(pb::LookupRequest { push_to: 0, txn: Some(txn), wait_ms: 0 });
        let answer = bench.send(look, CALL_TIMEOUT).await;
        assert!(matches!(&answer, Answer::Lookup(found) if found.expired == is_expired));
    }
    drop(bench.dir);
}

#[tokio::test]
async fn an_unanswered_inquiry_does_not_outlast_the_epoch() {
    let bench = Bench::new(None).await;
    let epoch = quorate_proto::NodeEpoch::new(NodeId(3), 7).to_pb();
    let txn = Some(pb::TxnMeta { epoch, ..meta(1, "a", Timestamp(1)) });
    let look = Ask::Lookup(pb::LookupRequest { push_to: 0, txn, wait_ms: 0 });
    assert!(matches!(bench.send(look, CALL_TIMEOUT).await, Answer::Lookup(found) if found.expired));
    drop(bench.dir);
}
