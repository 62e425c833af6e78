//! Tickets, by which a session finds the outcome of a statement that it has forwarded (rule G4).
//!
//! # Invariants
//! * Each commit of the statement has one of the ticket's ids, its anchor and its start, and no id
//!   is used twice.
//! * The record of such a commit holds the statement's result until the floor passes that start.

use std::sync::Arc;

use bytes::Bytes;
use quorate_proto::pb::{self, range_request, range_response};
use quorate_proto::{Timestamp, TxnId};
use quorate_txn::apply::close::Closed;
use quorate_txn::config::COMMIT_RETRY_DEADLINE;
use quorate_txn::state::{TxnMeta, Verdict};

use crate::sender::Outgoing;
use crate::{KvClient, runtime};

/// How often the other node may try to commit.
const COMMITS_MAX: u8 = 4;

/// The names under which a forwarded statement may commit.
#[derive(Debug, Clone)]
pub struct Ticket(TxnMeta);

/// What one commit of a forwarded statement adds to its writes.
#[derive(Debug, Clone)]
pub struct Receipt {
    pub(crate) txn: TxnMeta,
    result: Bytes,
}

/// The outcome of a statement whose answer is lost.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fate {
    /// The statement has not committed, and never will.
    Canceled,
    /// The statement has committed with this result.
    Committed(Bytes),
    /// The range did not answer in time, or its floor may have dropped the record.
    Unknown,
}

impl Ticket {
    /// A ticket whose anchor is a new key at the beginning of a range. No row has such a key.
    pub fn new(range: &pb::RangeDescriptor, commit_start: Timestamp) -> Self {
        let id = TxnId(runtime::random_u128());
        let anchor = [&range.start[..], &[0], &id.0.to_be_bytes()].concat().into();
        Self(TxnMeta { id, anchor, commit_start, epoch: Default::default() })
    }

    /// From the wire.
    pub fn from_pb(ticket: &pb::TxnMeta) -> Option<Self> {
        TxnMeta::from_pb(ticket).map(Self)
    }

    /// Converts to the wire form.
    pub fn to_pb(&self) -> pb::TxnMeta {
        self.0.to_pb()
    }

    fn txn(&self, number: u8) -> TxnMeta {
        TxnMeta { id: TxnId(self.0.id.0.wrapping_add(number.into())), ..self.0.clone() }
    }

    /// The receipt for the commit after so many that have failed; `None` if no id is left.
    pub fn receipt(&self, failed_commits: u8, result: Bytes) -> Option<Receipt> {
        assert!(!result.is_empty(), "only its value tells a receipt from the delete of a row");
        (failed_commits < COMMITS_MAX).then(|| Receipt { txn: self.txn(failed_commits), result })
    }
}

impl Receipt {
    /// The write at the anchor: a delete of a key that does not exist, which leaves no version.
    pub(crate) fn write(&self) -> pb::Write {
        let (key, value) = (self.txn.anchor.clone(), self.result.clone());
        pb::Write { key, value, delete: true, must_be_absent: true, ..Default::default() }
    }
}

impl KvClient {
    /// Decides each commit of a ticket, so that none can follow.
    pub async fn redeem(self: &Arc<Self>, ticket: &Ticket) -> Fate {
        let all = (0..COMMITS_MAX).map(|number| self.decide(ticket.txn(number)));
        let mut fate = Fate::Canceled;
        for decided in futures::future::join_all(all).await {
            match decided {
                Some((Verdict::Aborted, _)) => {}
                Some((Verdict::Committed(ts), receipt)) => {
                    self.commit_wait(ts).await;
                    return Fate::Committed(receipt);
                }
                None => fate = Fate::Unknown,
            }
        }
        fate
    }

    /// The verdict that is stored for a transaction, and its receipt.
    async fn decide(self: &Arc<Self>, txn: TxnMeta) -> Option<(Verdict, Bytes)> {
        let mut response = self.close_record(&txn).await?;
        if let Closed::Undecided(_) = Closed::from_pb(&response)? {
            // Its prepares may all have arrived, which only a recovery finds out (rule P3).
            let (key, meta) = (txn.anchor.clone(), Some(txn.to_pb()));
            self.clear_for_commit(&pb::Locked { key, txn: meta, ..Default::default() }, true)
                .await?;
            response = self.close_record(&txn).await?;
        }
        match Closed::from_pb(&response)? {
            Closed::Decided(verdict) if !response.is_unrecorded => {
                Some((verdict, response.receipt))
            }
            _ => None,
        }
    }

    async fn close_record(&self, txn: &TxnMeta) -> Option<pb::CloseResponse> {
        let key = txn.anchor.clone();
        let close = pb::CloseRequest { txn: Some(txn.to_pb()), key: key.clone(), record: true };
        let request = Outgoing { key, body: range_request::Body::Close(close) };
        match self.sender().settle(request, COMMIT_RETRY_DEADLINE).await {
            Ok(range_response::Body::Close(response)) => Some(response),
            Ok(_) | Err(_) => None,
        }
    }
}
