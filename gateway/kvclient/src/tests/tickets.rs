//! Rule G4: a ticket tells what became of a forwarded statement.

use super::*;
use crate::tickets::{Fate, Ticket};

const RESULT: Bytes = Bytes::from_static(b"UPDATE 2");

async fn new_ticket(kv: &Arc<KvClient>) -> Ticket {
    Ticket::new(&kv.sender().route(b"a").await.unwrap().range, kv.clock().now())
}

/// Writes two rows as the other node does, after so many commits have failed.
async fn commit(kv: &Arc<KvClient>, ticket: &Ticket, failed: u8) -> Result<Committed, SqlError> {
    let txn = Txn::begin(kv.clone(), true);
    for key in ["a", "z"] {
        txn.write(WriteOp::put(key, "1")).unwrap();
    }
    txn.commit_with(ticket.receipt(failed, RESULT).unwrap());
    kv.clone().commit(txn.intent().unwrap()).await
}

#[tokio::test]
async fn a_ticket_gives_the_result_of_whichever_attempt_has_committed() {
    for (failed, how) in [(0, Committed::InOneRange), (3, Committed::InRanges)] {
        let (node, kv) = cluster();
        if how == Committed::InRanges {
            node.split(b"m");
        }
        let ticket = new_ticket(&kv).await;
        assert_eq!(commit(&kv, &ticket, failed).await, Ok(how));
        until(|| how == Committed::InOneRange || node.log.lock().contains(&"drop_record")).await;
        assert_eq!(kv.redeem(&ticket).await, Fate::Committed(RESULT));
        assert_eq!(node.committed_at(&ticket.to_pb().anchor), None);
        assert!(ticket.receipt(4, RESULT).is_none());
    }
}

#[tokio::test]
async fn no_attempt_commits_once_its_ticket_is_redeemed() {
    let (_, kv) = cluster();
    let ticket = new_ticket(&kv).await;
    assert_eq!(kv.redeem(&ticket).await, Fate::Canceled);
    for failed in 0..4 {
        let error = commit(&kv, &ticket, failed).await.unwrap_err();
        assert_eq!(error.sqlstate, SqlState::SERIALIZATION_FAILURE);
    }
    assert_eq!(read(&kv, "a").await, None);
}

#[tokio::test]
async fn a_commit_that_is_only_prepared_is_recovered() {
    let (node, kv) = cluster();
    node.split(b"m");
    let silences_coordinator = |body: &Body| match body {
        Body::Verdict(verdict) if !verdict.resolve.is_empty() => FaultKind::LoseRequest,
        _ => FaultKind::Pass,
    };
    node.set_fault(Some(Box::new(silences_coordinator)));
    let ticket = new_ticket(&kv).await;
    assert_eq!(commit(&kv, &ticket, 0).await, Ok(Committed::InRanges));
    node.begin_next_epoch();
    assert_eq!(kv.redeem(&ticket).await, Fate::Committed(RESULT));
}
