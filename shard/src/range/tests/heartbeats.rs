//! Rule P11: which coordinators a leader considers dead.

use quorate_proto::epochs::Silence;
use quorate_txn::before_epochs::TXN_TTL;
use quorate_txn::config::LEASE;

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
async fn a_commit_expires_when_it_is_overdue_and_no_peer_reaches_its_node() {
    let bench = Bench::new(None).await;
    let epoch = quorate_proto::NodeEpoch::new(NodeId(4), 7).to_pb();
    for (silence, start, is_expired) in [
        (Silence::ReachedBy(NodeId(2)), Timestamp(1), false),
        (Silence::Unreached, Timestamp(1), true),
        (Silence::Down, bench.now(), false),
        (Silence::Down, Timestamp(1), true),
    ] {
        bench.ranges.epochs.set_silent([(NodeId(4), silence)].into());
        let txn = Some(pb::TxnMeta { epoch, ..meta(1, "a", start) });
        let look = Ask::Lookup(pb::LookupRequest { push_to: 0, txn, wait_ms: 0 });
        let answer = bench.send(look, CALL_TIMEOUT).await;
        let is_right = matches!(&answer, Answer::Lookup(found) if found.expired == is_expired);
        assert!(is_right, "{silence:?}, {start}: {answer:?}");
    }
    drop(bench.dir);
}

/// A load may send files for minutes, and a short pause of its node must not undo that work.
#[tokio::test]
async fn a_sealed_commit_in_parts_outlasts_the_silence_of_its_node() {
    let mut bench = Bench::new(None).await;
    let epoch = quorate_proto::NodeEpoch::new(NodeId(4), 7).to_pb();
    bench.ranges.epochs.set_silent([(NodeId(4), Silence::Down)].into());
    for (id, name, is_part) in [(1, "a", false), (2, "b", true)] {
        let txn = Some(pb::TxnMeta { epoch, ..meta(id, name, bench.now().bound_before(LEASE)) });
        let prepare = pb::PrepareRequest {
            txn: txn.clone(),
            writes: vec![put(name, bench.now())],
            record: pb::RecordKind::Preparing as i32,
            keys: if is_part { Vec::new() } else { vec![key(name)] },
            is_part,
            ..Default::default()
        };
        assert!(matches!(bench.carry_out(Ask::Prepare(prepare)).await, Answer::Prepare(_)));
        if is_part {
            let seal = pb::SealRequest { txn: txn.clone(), keys: vec![key(name)], admit_until: 0 };
            assert!(matches!(bench.carry_out(Ask::Seal(seal)).await, Answer::Seal(_)));
        }
        let look = Ask::Lookup(pb::LookupRequest { push_to: 0, txn, wait_ms: 0 });
        let answer = bench.send(look, CALL_TIMEOUT).await;
        assert!(matches!(&answer, Answer::Lookup(found) if found.expired != is_part), "{answer:?}");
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
