//! What a range's state machine keeps, typed: versions, intervals, locks and records, their
//! encodings, and the keys of the column families `history` and `txns`.
//!
//! `latest` and `locks` are keyed by the user key itself. `history` is keyed by (user key, end),
//! `txns` by (user key, transaction id), the user key escaped ([`keys::put_escaped`]): both sort
//! by user key, so they split, merge, stream and die with their range (rule P5).

use std::fmt;

use bytes::{BufMut, Bytes, BytesMut};
use prost::Message;
use quorate_proto::{NodeEpoch, Timestamp, TxnId, pb};

use crate::config::LEASE;
use crate::keys::{self, KeyError, Pretty};
use crate::leader::row_locks::Mode;

/// Bytes of the state that do not decode: the disk is corrupt, or a newer release wrote them.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// A key of `history` or `txns`.
    #[error(transparent)]
    Key(#[from] KeyError),
    /// A value that is no message of its kind.
    #[error("a {what} does not decode: {why}")]
    Value {
        /// The kind of value.
        what: &'static str,
        /// The decoder's error.
        why: String,
    },
}

fn decode<M: Message + Default>(what: &'static str, bytes: &[u8]) -> Result<M, DecodeError> {
    M::decode(bytes).map_err(|e| DecodeError::Value { what, why: e.to_string() })
}

fn broken(what: &'static str, why: &str) -> DecodeError {
    DecodeError::Value { what, why: why.to_string() }
}

/// 0 where the local clock is the timestamp itself, as it nearly always is.
fn pack_local(local: Timestamp, ts: Timestamp) -> u64 {
    if local == ts { 0 } else { local.0 }
}

fn unpack_local(local: u64, ts: u64) -> Timestamp {
    Timestamp(if local == 0 { ts } else { local })
}

// ---------------------------------------------------------------- transactions

/// What never changes once a prepare or one-range commit of an id was sent (rule P12).
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct TxnMeta {
    /// The transaction.
    pub id: TxnId,
    /// The transaction's first written key; the record is kept there.
    pub anchor: Bytes,
    /// The gateway's clock when it first sent this id (rule P6).
    pub commit_start: Timestamp,
    /// The epoch of its coordinator.
    pub epoch: NodeEpoch,
}

impl TxnMeta {
    /// From the wire; `None` if the id is not one.
    pub fn from_pb(meta: &pb::TxnMeta) -> Option<Self> {
        Some(Self {
            id: TxnId::from_bytes(&meta.txn_id)?,
            anchor: meta.anchor.clone(),
            commit_start: Timestamp(meta.commit_start),
            epoch: NodeEpoch::from_pb(meta.epoch),
        })
    }

    /// Converts to the wire form.
    pub fn to_pb(&self) -> pb::TxnMeta {
        pb::TxnMeta {
            txn_id: self.id.to_bytes(),
            anchor: self.anchor.clone(),
            commit_start: self.commit_start.0,
            epoch: self.epoch.to_pb(),
        }
    }

    /// The epoch by which the transaction expires (rule P11). The record's counts, because the
    /// holder of a ticket does not know that of the node which has run the statement.
    pub fn coordinator(&self, record: Option<&Record>) -> NodeEpoch {
        record.map_or(self.epoch, |record| record.coordinator)
    }

    /// From this time on, the coordinator sends no hint (rule P10), and the transaction expires if
    /// no peer reaches that node (rule P11).
    pub fn overdue_at(&self) -> Timestamp {
        self.commit_start.bound_after(LEASE)
    }

    /// The transaction's place in the order of rule P13: the lesser one is older and may wait.
    pub fn age(&self) -> (Timestamp, TxnId) {
        (self.commit_start, self.id)
    }
}

impl fmt::Display for TxnMeta {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} anchor={} start={}", self.id, Pretty(&self.anchor), self.commit_start)
    }
}

/// The end of a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Verdict {
    /// All its writes happened at this timestamp.
    Committed(Timestamp),
    /// None of its writes happened.
    Aborted,
}

impl Verdict {
    /// From the wire.
    pub fn from_pb(verdict: &pb::Verdict) -> Self {
        match verdict.committed_ts {
            0 => Self::Aborted,
            ts => Self::Committed(Timestamp(ts)),
        }
    }

    /// Converts to the wire form.
    pub fn to_pb(self) -> pb::Verdict {
        let committed_ts = match self {
            Self::Committed(ts) => ts.0,
            Self::Aborted => 0,
        };
        pb::Verdict { committed_ts }
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Committed(ts) => write!(f, "committed({ts})"),
            Self::Aborted => f.write_str("aborted"),
        }
    }
}

// ---------------------------------------------------------------- latest

/// The current version of a key (`latest`).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Version {
    /// The version's start.
    pub commit_ts: Timestamp,
    /// The leader's clock when it was written (rule R3).
    pub local_ts: Timestamp,
    /// The row.
    pub value: Bytes,
}

impl Version {
    /// The value in `latest`.
    pub fn encode(&self) -> Vec<u8> {
        self.to_pb().encode_to_vec()
    }

    /// The same as a message.
    pub fn to_pb(&self) -> pb::VersionValue {
        pb::VersionValue {
            commit_ts: self.commit_ts.0,
            local_ts: pack_local(self.local_ts, self.commit_ts),
            value: self.value.clone(),
        }
    }

    /// From the value in `latest`.
    ///
    /// # Errors
    /// [`DecodeError`].
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let m: pb::VersionValue = decode("version", bytes)?;
        Ok(Self {
            commit_ts: Timestamp(m.commit_ts),
            local_ts: unpack_local(m.local_ts, m.commit_ts),
            value: m.value,
        })
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}={}", self.commit_ts, self.value.escape_ascii())?;
        if self.local_ts != self.commit_ts {
            write!(f, " local={}", self.local_ts)?;
        }
        Ok(())
    }
}

// ---------------------------------------------------------------- history

/// A version that was replaced or deleted: it lived in `[start, end)` (`history`).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Interval {
    /// Exclusive; part of the key.
    pub end: Timestamp,
    /// The leader's clock at the end (rule R3).
    pub end_local: Timestamp,
    /// Inclusive.
    pub start: Timestamp,
    /// The leader's clock at the start.
    pub start_local: Timestamp,
    /// The row.
    pub value: Bytes,
    /// Only as stored: `value` says how the row differs from the version that starts at `end`.
    pub is_difference: bool,
}

impl Interval {
    /// The lifetime of `version`, ended at `end`.
    pub fn ended(version: &Version, end: Timestamp, end_local: Timestamp) -> Self {
        Self {
            end,
            end_local,
            start: version.commit_ts,
            start_local: version.local_ts,
            value: version.value.clone(),
            is_difference: false,
        }
    }

    /// Whether it is what a read at `ts` sees.
    pub fn visible_at(&self, ts: Timestamp) -> bool {
        self.start <= ts && ts < self.end
    }

    /// The value in `history`.
    pub fn encode(&self) -> Vec<u8> {
        self.to_pb().encode_to_vec()
    }

    /// The same as a message.
    pub fn to_pb(&self) -> pb::HistoryValue {
        pb::HistoryValue {
            start_ts: self.start.0,
            start_local_ts: pack_local(self.start_local, self.start),
            end_local_ts: pack_local(self.end_local, self.end),
            is_difference: self.is_difference,
            value: self.value.clone(),
        }
    }

    /// From the end timestamp of the key and the value in `history`.
    ///
    /// # Errors
    /// [`DecodeError`].
    pub fn decode(end: Timestamp, bytes: &[u8]) -> Result<Self, DecodeError> {
        let m: pb::HistoryValue = decode("history interval", bytes)?;
        Ok(Self {
            end,
            end_local: unpack_local(m.end_local_ts, end.0),
            start: Timestamp(m.start_ts),
            start_local: unpack_local(m.start_local_ts, m.start_ts),
            is_difference: m.is_difference,
            value: m.value,
        })
    }
}

impl fmt::Display for Interval {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "[{}, {})={}", self.start, self.end, self.value.escape_ascii())
    }
}

/// The key in `history`. The interval that a read at `ts` may see is the first one at or after
/// `history_key(key, ts.next())`.
pub fn history_key(key: &[u8], end: Timestamp) -> Bytes {
    let mut out = BytesMut::with_capacity(keys::escaped_len(key) + 8);
    keys::put_escaped(&mut out, key);
    out.put_u64(end.0);
    out.freeze()
}

/// The user key and end timestamp of a key in `history`.
///
/// # Errors
/// [`DecodeError`].
pub fn decode_history_key(bytes: &[u8]) -> Result<(Bytes, Timestamp), DecodeError> {
    let (key, rest) = keys::take_escaped(bytes)?;
    let end = rest.try_into().map_err(|_| KeyError { what: "a key of a history interval" })?;
    Ok((key, Timestamp(u64::from_be_bytes(end))))
}

/// Where the keys of `history` and of `txns` for user keys at or above `bound` begin. An empty
/// bound (the beginning, or beyond every key) stays empty.
pub fn cf_bound(bound: &[u8]) -> Bytes {
    if bound.is_empty() {
        return Bytes::new();
    }
    let mut out = BytesMut::with_capacity(keys::escaped_len(bound));
    keys::put_escaped(&mut out, bound);
    out.freeze()
}

// ---------------------------------------------------------------- locks

/// A prepared write (`locks`).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Lock {
    /// The transaction.
    pub txn: TxnMeta,
    /// The transaction commits no earlier. Never rewritten (rule P2).
    pub min_commit_ts: Timestamp,
    /// The leader's clock at prepare (rule R3).
    pub local_ts: Timestamp,
    /// The new value; `None` deletes.
    pub value: Option<Bytes>,
    /// The leader saw neither a version nor an ended interval (rule R5).
    pub known_absent: bool,
    /// The writes that this lock stands for, if it is a part's (rule B2). `value` then only says
    /// whether the first key is deleted.
    pub part: Option<pb::Part>,
    /// The client prepares the transaction, so readers push it (rule P19).
    pub is_pushable: bool,
}

impl Lock {
    /// Whether the lock reserves a span for rows that are ingested (rule I6).
    pub fn is_reservation(&self) -> bool {
        self.part.as_ref().is_some_and(|part| part.reserved_bytes > 0)
    }

    /// The value in `locks`.
    pub fn encode(&self) -> Vec<u8> {
        pb::LockValue {
            txn: Some(self.txn.to_pb()),
            min_commit_ts: self.min_commit_ts.0,
            local_ts: pack_local(self.local_ts, self.min_commit_ts),
            delete: self.value.is_none(),
            value: self.value.clone().unwrap_or_default(),
            known_absent: self.known_absent,
            part: self.part.clone(),
            is_pushable: self.is_pushable,
        }
        .encode_to_vec()
    }

    /// From the value in `locks`.
    ///
    /// # Errors
    /// [`DecodeError`].
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let m: pb::LockValue = decode("lock", bytes)?;
        let txn = m
            .txn
            .as_ref()
            .and_then(TxnMeta::from_pb)
            .ok_or_else(|| broken("lock", "it names no transaction"))?;
        Ok(Self {
            txn,
            min_commit_ts: Timestamp(m.min_commit_ts),
            local_ts: unpack_local(m.local_ts, m.min_commit_ts),
            value: (!m.delete).then_some(m.value),
            known_absent: m.known_absent,
            part: m.part,
            is_pushable: m.is_pushable,
        })
    }
}

impl fmt::Display for Lock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} min={}", self.txn, self.min_commit_ts)?;
        if let Some(part) = &self.part {
            return write!(f, " part upto={}", Pretty(&part.last_key));
        }
        match &self.value {
            Some(value) => write!(f, " put={}", value.escape_ascii()),
            None => f.write_str(" delete"),
        }
    }
}

// ---------------------------------------------------------------- txns

/// What is known of a transaction under one of its keys (`txns`).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    /// The transaction's state.
    pub state: RecordState,
    /// For the transaction floor (rule P6).
    pub commit_start: Timestamp,
    /// The result of a forwarded statement, or empty (rule G4).
    pub receipt: Bytes,
    /// The epoch of the coordinator, while the transaction is undecided (rule P11).
    pub coordinator: NodeEpoch,
}

/// The states of a record; all but `Refused` and `RowLock` stand at the anchor only.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RecordState {
    /// Committed as soon as every key holds its lock.
    Staging {
        /// Every key of the transaction.
        keys: Vec<Bytes>,
    },
    /// Committed only by an explicit verdict (rule P9).
    Preparing {
        /// Every key that has a lock; none while the record is [open](Record::is_open).
        keys: Vec<Bytes>,
    },
    /// Promised to the client, who alone decides it (rule P18).
    Prepared {
        /// Every key that has a lock or a stored row lock.
        keys: Vec<Bytes>,
        /// The transaction commits above this.
        least_commit_ts: Timestamp,
        /// What gateways need to know of the transaction.
        description: Bytes,
    },
    /// The transaction has locked this key's row, until it is resolved (rule P17).
    RowLock {
        /// Where its record is.
        anchor: Bytes,
        /// How strong the lock is.
        mode: Mode,
    },
    /// Decided.
    Committed {
        /// The timestamp of all its writes.
        ts: Timestamp,
        /// The keys whose locks may still stand: none for a one-range commit, and none once all
        /// were confirmed resolved.
        keys: Vec<Bytes>,
        /// No lock was left behind: the record goes when the floor passes it (rules P6, P7).
        one_range: bool,
    },
    /// Decided.
    Aborted,
    /// Recovery closed this key: no lock of the transaction can come here any more (rule P3).
    Refused,
}

impl Record {
    /// A record without a receipt or a coordinator.
    pub fn new(state: RecordState, commit_start: Timestamp) -> Self {
        Self { state, commit_start, receipt: Bytes::new(), coordinator: NodeEpoch::NONE }
    }

    /// The verdict, if it is one.
    pub fn verdict(&self) -> Option<Verdict> {
        match &self.state {
            RecordState::Committed { ts, .. } => Some(Verdict::Committed(*ts)),
            RecordState::Aborted => Some(Verdict::Aborted),
            RecordState::Staging { .. }
            | RecordState::Preparing { .. }
            | RecordState::Prepared { .. }
            | RecordState::RowLock { .. }
            | RecordState::Refused => None,
        }
    }

    /// Whether the transaction waits for its client's decision (rule P18).
    pub fn is_prepared(&self) -> bool {
        matches!(self.state, RecordState::Prepared { .. })
    }

    /// Whether writers of the key have to look for it. A replica counts such records (rule P5).
    pub fn concerns_writers(&self) -> bool {
        matches!(self.state, RecordState::Refused | RecordState::RowLock { .. })
    }

    /// The owner and the mode, if this is a stored row lock of the transaction `id`.
    pub fn row_lock(&self, id: TxnId) -> Option<(TxnMeta, Mode)> {
        let RecordState::RowLock { anchor, mode } = &self.state else { return None };
        Some((
            TxnMeta {
                id,
                anchor: anchor.clone(),
                commit_start: self.commit_start,
                epoch: self.coordinator,
            },
            *mode,
        ))
    }

    /// Whether the transaction still prepares parts, so that readers may push it (rule B4).
    pub fn is_open(&self) -> bool {
        matches!(&self.state, RecordState::Preparing { keys } if keys.is_empty())
    }

    /// Whether it goes when the transaction floor has passed it (rule P6).
    pub fn droppable_below(&self, floor: Timestamp) -> bool {
        let kind = match &self.state {
            RecordState::Committed { one_range, .. } => *one_range,
            RecordState::Aborted | RecordState::Refused => true,
            RecordState::Staging { .. }
            | RecordState::Preparing { .. }
            | RecordState::Prepared { .. }
            | RecordState::RowLock { .. } => false,
        };
        kind && self.commit_start < floor
    }

    /// The status without the keys, which are not needed while the transaction is in progress.
    pub fn status_alone(&self) -> pb::TxnStatus {
        let state = match &self.state {
            RecordState::Staging { .. } => RecordState::Staging { keys: Vec::new() },
            RecordState::Preparing { .. } => RecordState::Preparing { keys: Vec::new() },
            _ => return self.status(),
        };
        Self::new(state, self.commit_start).status()
    }

    /// The status that answers a look-up; a refusal at the anchor means that nothing can come.
    pub fn status(&self) -> pb::TxnStatus {
        use pb::txn_status::State;
        let staging = |keys: &Vec<Bytes>| pb::StagingState {
            keys: keys.clone(),
            commit_start: self.commit_start.0,
        };
        let state = match &self.state {
            RecordState::Staging { keys } => State::Staging(staging(keys)),
            RecordState::Preparing { keys } => State::Preparing(staging(keys)),
            RecordState::Committed { ts, .. } => State::Verdict(Verdict::Committed(*ts).to_pb()),
            RecordState::Aborted => State::Verdict(Verdict::Aborted.to_pb()),
            RecordState::Prepared { .. } => State::Prepared(true),
            RecordState::Refused | RecordState::RowLock { .. } => State::Missing(true),
        };
        pb::TxnStatus { state: Some(state) }
    }

    /// The value in `txns`.
    pub fn encode(&self) -> Vec<u8> {
        use pb::record_value::State;
        let mut m = pb::RecordValue { commit_start: self.commit_start.0, ..Default::default() };
        m.receipt = self.receipt.clone();
        m.coordinator = self.coordinator.to_pb();
        match &self.state {
            RecordState::Staging { keys } => {
                m.set_state(State::Staging);
                m.keys = keys.clone();
            }
            RecordState::Preparing { keys } => {
                m.set_state(State::Preparing);
                m.keys = keys.clone();
            }
            RecordState::Committed { ts, keys, one_range } => {
                m.set_state(State::Committed);
                m.committed_ts = ts.0;
                m.keys = keys.clone();
                m.one_range = *one_range;
            }
            RecordState::Prepared { keys, least_commit_ts, description } => {
                m.set_state(State::Prepared);
                m.keys = keys.clone();
                m.least_commit_ts = least_commit_ts.0;
                m.description = description.clone();
            }
            RecordState::RowLock { anchor, mode } => {
                m.set_state(State::RowLock);
                m.anchor = anchor.clone();
                m.set_mode(mode.to_pb());
            }
            RecordState::Aborted => m.set_state(State::Aborted),
            RecordState::Refused => m.set_state(State::Refused),
        }
        m.encode_to_vec()
    }

    /// From the value in `txns`.
    ///
    /// # Errors
    /// [`DecodeError`].
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        use pb::record_value::State;
        let m: pb::RecordValue = decode("transaction record", bytes)?;
        let state = State::try_from(m.state)
            .map_err(|_| broken("transaction record", "its state is unknown"))?;
        let state = match state {
            State::Staging => RecordState::Staging { keys: m.keys },
            State::Preparing => RecordState::Preparing { keys: m.keys },
            State::Committed => RecordState::Committed {
                ts: Timestamp(m.committed_ts),
                keys: m.keys,
                one_range: m.one_range,
            },
            State::Prepared => RecordState::Prepared {
                keys: m.keys,
                least_commit_ts: Timestamp(m.least_commit_ts),
                description: m.description,
            },
            State::RowLock => {
                RecordState::RowLock { mode: Mode::from_pb(m.mode()), anchor: m.anchor }
            }
            State::Aborted => RecordState::Aborted,
            State::Refused => RecordState::Refused,
        };
        let coordinator = NodeEpoch::from_pb(m.coordinator);
        Ok(Self { state, commit_start: Timestamp(m.commit_start), receipt: m.receipt, coordinator })
    }
}

impl fmt::Display for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let list = |f: &mut fmt::Formatter<'_>, keys: &[Bytes]| -> fmt::Result {
            for (i, key) in keys.iter().enumerate() {
                write!(f, "{}{}", if i == 0 { " keys=" } else { "," }, Pretty(key))?;
            }
            Ok(())
        };
        match &self.state {
            RecordState::Staging { keys } => {
                f.write_str("staging")?;
                list(f, keys)?;
            }
            RecordState::Preparing { keys } => {
                f.write_str("preparing")?;
                list(f, keys)?;
            }
            RecordState::Committed { ts, keys, one_range } => {
                write!(f, "committed({ts})")?;
                list(f, keys)?;
                if *one_range {
                    f.write_str(" no-locks")?;
                }
            }
            RecordState::Prepared { keys, .. } => {
                f.write_str("prepared")?;
                list(f, keys)?;
            }
            RecordState::RowLock { anchor, mode } => {
                write!(f, "row-lock {mode:?} anchor={}", Pretty(anchor))?;
            }
            RecordState::Aborted => f.write_str("aborted")?,
            RecordState::Refused => f.write_str("refused")?,
        }
        write!(f, " start={}", self.commit_start)
    }
}

/// The key in `txns`.
pub fn record_key(key: &[u8], id: TxnId) -> Bytes {
    let mut out = BytesMut::with_capacity(keys::escaped_len(key) + 16);
    keys::put_escaped(&mut out, key);
    out.put_u128(id.0);
    out.freeze()
}

/// The user key and transaction of a key in `txns`.
///
/// # Errors
/// [`DecodeError`].
pub fn decode_record_key(bytes: &[u8]) -> Result<(Bytes, TxnId), DecodeError> {
    let (key, rest) = keys::take_escaped(bytes)?;
    let id = TxnId::from_bytes(rest).ok_or(KeyError { what: "a key of a transaction record" })?;
    Ok((key, id))
}

#[cfg(test)]
#[path = "state_tests.rs"]
mod tests;
