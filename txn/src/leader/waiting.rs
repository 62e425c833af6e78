//! What a request waits for at the leader, and its answer if it stops waiting.

use std::fmt;

use bytes::Bytes;
use quorate_proto::pb::range_error::Kind;
use quorate_proto::{Timestamp, TxnId, pb};

use crate::state::TxnMeta;

/// The keys of one request in the lock table.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(pub u64);

impl fmt::Display for Ticket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "#{}", self.0)
    }
}

/// What a request must wait for before it is tried again.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum WaitOn {
    /// A proposal that will be applied, or lost with the leader.
    InFlight(TxnId),
    /// A replicated lock of a younger transaction. After a while ask for its verdict (P11).
    Lock(Box<TxnMeta>, Timestamp),
    /// Like `Lock`, for a part (B2). The waiter names the first key of the part.
    Part(Box<TxnMeta>, Timestamp),
    /// Like `Part`, for a reservation (I6). No request waits for it at the leader.
    Reservation(Box<TxnMeta>, Timestamp),
    /// A lock or a stored row lock of a transaction that its client prepares (P19). No request
    /// waits for it at the leader.
    Pushable(Box<TxnMeta>, Timestamp),
    /// A replicated lock of a transaction that is known to be committed (P10); its resolve is on
    /// its way.
    Resolve(Box<TxnMeta>, Timestamp),
}

/// Where and for what a request waits; it holds nothing meanwhile.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Waiting {
    /// The key in the way.
    pub key: Bytes,
    /// What holds the key.
    pub on: WaitOn,
}

impl Waiting {
    /// What to answer when waiting took too long: the holder to ask about, or "try again".
    pub fn give_up(&self) -> pb::RangeError {
        match &self.on {
            WaitOn::Lock(txn, min_commit_ts) | WaitOn::Resolve(txn, min_commit_ts) => {
                locked(&self.key, txn, *min_commit_ts)
            }
            WaitOn::Part(txn, min_commit_ts) => part_locked(&self.key, txn, *min_commit_ts, false),
            WaitOn::Reservation(txn, min_commit_ts) => {
                part_locked(&self.key, txn, *min_commit_ts, true)
            }
            WaitOn::Pushable(txn, min_commit_ts) => {
                let mut error = locked(&self.key, txn, *min_commit_ts);
                if let Some(Kind::Locked(lock)) = &mut error.kind {
                    lock.is_pushable = true;
                }
                error
            }
            WaitOn::InFlight(id) => unavailable(format!("a write of {id} is being replicated")),
        }
    }

    /// Whether the wait ends regardless of any waiter. Even a request that may not wait for other
    /// transactions waits for this.
    pub fn ends_by_itself(&self) -> bool {
        matches!(self.on, WaitOn::InFlight(_) | WaitOn::Resolve(..))
    }
}

impl fmt::Display for Waiting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let key = crate::keys::Pretty(&self.key);
        match &self.on {
            WaitOn::InFlight(id) => write!(f, "wait at {key} for {id} in flight"),
            WaitOn::Lock(txn, min) | WaitOn::Pushable(txn, min) => {
                write!(f, "wait at {key} for lock of {} min={min}", txn.id)
            }
            WaitOn::Part(txn, min) | WaitOn::Reservation(txn, min) => {
                write!(f, "wait at {key} for part of {} min={min}", txn.id)
            }
            WaitOn::Resolve(txn, _) => write!(f, "wait at {key} for the resolve of {}", txn.id),
        }
    }
}

pub(crate) fn locked(key: &Bytes, txn: &TxnMeta, min_commit_ts: Timestamp) -> pb::RangeError {
    pb::RangeError::new(
        Kind::Locked(pb::Locked {
            key: key.clone(),
            txn: Some(txn.to_pb()),
            min_commit_ts: min_commit_ts.0,
            ..pb::Locked::default()
        }),
        format!("key {} is locked by transaction {}", crate::keys::Pretty(key), txn.id),
    )
}

/// The error for a request that a part stops.
fn part_locked(
    first_key: &Bytes,
    txn: &TxnMeta,
    min_commit_ts: Timestamp,
    is_reservation: bool,
) -> pb::RangeError {
    let (key, txn) = (first_key.clone(), Some(txn.to_pb()));
    let locked = pb::Locked {
        key,
        txn,
        min_commit_ts: min_commit_ts.0,
        is_part: true,
        is_reservation,
        is_pushable: false,
    };
    let message =
        format!("a large transaction writes from key {} on", crate::keys::Pretty(first_key));
    pb::RangeError::new(Kind::Locked(locked), message)
}

pub(crate) fn unavailable(why: impl Into<String>) -> pb::RangeError {
    let retry_after_ms = u32::try_from(crate::config::RETRY_PAUSE_MIN.as_millis()).unwrap_or(1);
    pb::RangeError::new(Kind::Unavailable(pb::Unavailable { retry_after_ms }), why)
}
