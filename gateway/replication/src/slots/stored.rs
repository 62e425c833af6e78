//! The system rows of slots.
//!
//! A slot has two rows. Its consumer and the gateways write the first in transactions of their own.
//! The second has the position up to which SQL functions have consumed changes. Only their callers
//! write it, in their transactions, so those conflict with nothing but each other.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_kvclient::retry::retrying;
use quorate_kvclient::{KvClient, Txn};
use quorate_planner::catalog::ObjectId;
use quorate_planner::error::{SqlError, SqlResult, SqlState};
use quorate_planner::kv::{KvTxn, Span, WriteOp};
use quorate_proto::Timestamp;
use quorate_txn::keys::{SystemClass, system_key, system_prefix};
use serde::{Deserialize, Serialize};

use crate::plugins::Selection;
use crate::position::{Group, Lsn};

/// A slot whose owner has been silent for so long is free again.
const OWNER_TIMEOUT: Duration = Duration::from_secs(5);

/// What a streaming consumer has reached.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// When the stream began, in microseconds since 1970.
    pub started_us: i64,
    /// When the consumer last reported.
    pub replied_us: Option<i64>,
    /// The position up to which all transactions were sent.
    pub sent: Lsn,
    /// The positions that the consumer has written, flushed and applied.
    pub reported: [Lsn; 3],
}

/// A session, as others see it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Consumer {
    /// The process id.
    pub pid: i32,
    /// The role that has logged in.
    pub role: String,
    /// `application_name`
    pub application: String,
    /// The client's address.
    pub address: Option<SocketAddr>,
}

/// The session that has claimed a slot.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Owner {
    /// Tells this claim from all others.
    pub claim: u64,
    pub consumer: Consumer,
    pub seen_at: Timestamp,
    pub progress: Option<Progress>,
}

/// A stretch after the confirmed position in which a stream had nothing to send.
///
/// It is kept apart from that position, because subscribers refuse a slot that is ahead of them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Quiet {
    pub until: Lsn,
    /// What the stream has asked for. Another one may have changes in the stretch.
    publications: Option<BTreeSet<String>>,
    has_messages: bool,
}

impl Quiet {
    fn new(selection: &Selection, until: Lsn) -> Self {
        let publications = selection.publications.clone().map(BTreeSet::from_iter);
        Self { until, publications, has_messages: selection.has_messages }
    }
}

/// A slot.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Slot {
    /// Tells the slot from others that have had its name.
    pub id: u64,
    pub plugin: String,
    pub database: ObjectId,
    pub is_temporary: bool,
    /// The creator has chosen the first position.
    pub is_ready: bool,
    pub confirmed: Lsn,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quiet: Option<Quiet>,
    /// Why its changes have been given up.
    pub lost: Option<String>,
    pub owner: Option<Owner>,
}

fn key_of(name: &str, row: u8) -> Bytes {
    system_key(SystemClass::Slots, &[name.as_bytes(), &[0, row]].concat())
}

fn slot_key(name: &str) -> Bytes {
    key_of(name, 0)
}

fn consumed_key(name: &str) -> Bytes {
    key_of(name, 1)
}

/// `42704`
pub(crate) fn missing(name: &str) -> SqlError {
    let message = format!("replication slot \"{name}\" does not exist");
    SqlError::new(SqlState::UNDEFINED_OBJECT, message)
}

impl Slot {
    fn decode(value: &[u8], consumed: Option<&[u8]>) -> SqlResult<Self> {
        let damaged = |_| SqlError::corrupt("a replication slot cannot be read");
        let mut slot: Self = serde_json::from_slice(value).map_err(damaged)?;
        slot.note_consumed(consumed);
        Ok(slot)
    }

    fn note_consumed(&mut self, consumed: Option<&[u8]>) {
        if let Some(([id, position], [])) = consumed.map(<[u8]>::as_chunks)
            && u64::from_be_bytes(*id) == self.id
        {
            self.confirmed = self.confirmed.max(Lsn(u64::from_be_bytes(*position)));
        }
    }

    /// The stretch that a stream can skip. It is empty unless an equal stream has found it quiet.
    pub fn quiet_for(&self, selection: &Selection) -> Quiet {
        let known =
            self.quiet.as_ref().filter(|quiet| **quiet == Quiet::new(selection, quiet.until));
        Quiet::new(selection, known.map_or(self.confirmed, |quiet| quiet.until.max(self.confirmed)))
    }

    /// The time up to which the slot needs no changes.
    pub fn passed(&self) -> Timestamp {
        let quiet = self.quiet.iter().map(|quiet| quiet.until);
        Group::before(quiet.fold(self.confirmed, Lsn::max)).last()
    }

    /// Moves the slot past what a transaction has consumed and not committed yet.
    pub fn note_consumed_in(&mut self, name: &str, txn: &dyn KvTxn) -> SqlResult<()> {
        self.note_consumed(txn.written_value(&consumed_key(name))?.as_deref());
        Ok(())
    }

    /// The write that consumes the changes before a position.
    pub fn consume(&self, name: &str, position: Lsn) -> WriteOp {
        WriteOp::put(consumed_key(name), [self.id.to_be_bytes(), position.0.to_be_bytes()].concat())
    }

    /// The owner, unless it has been silent for too long. A temporary slot has no other one.
    pub fn live_owner(&self, now: Timestamp) -> Option<&Owner> {
        let is_alive = |owner: &&Owner| owner.seen_at > now.bound_before(OWNER_TIMEOUT);
        self.owner.as_ref().filter(|owner| self.is_temporary || is_alive(owner))
    }

    /// Checks that no session but that of a claim has the slot.
    pub fn check_free(&self, name: &str, claim: Option<u64>, now: Timestamp) -> SqlResult<()> {
        let Some(owner) = self.live_owner(now).filter(|owner| Some(owner.claim) != claim) else {
            return Ok(());
        };
        let message =
            format!("replication slot \"{name}\" is active for PID {}", owner.consumer.pid);
        Err(SqlError::new(SqlState::OBJECT_IN_USE, message))
    }

    /// Checks that the slot still has its changes.
    pub fn check_usable(&self, name: &str) -> SqlResult<()> {
        match &self.lost {
            Some(why) => Err(lost(name, why)),
            None if self.is_ready => Ok(()),
            None => Err(missing(name)),
        }
    }
}

/// `55000` for a slot whose changes are gone.
pub(crate) fn lost(name: &str, why: &str) -> SqlError {
    let message = format!("can no longer get changes from replication slot \"{name}\"");
    SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
        .with_detail(why)
        .with_hint("Drop the slot, create it again, and copy the tables anew.")
}

/// All slots at a transaction's snapshot.
pub(crate) async fn all(txn: &Txn) -> SqlResult<Vec<(String, Slot)>> {
    let prefix = system_prefix(SystemClass::Slots);
    let mut slots: Vec<(String, Slot)> = Vec::new();
    for (key, value) in &txn.scan_all(Span::of_prefix(prefix.clone())).await? {
        match (&key[prefix.len()..], slots.last_mut()) {
            ([name @ .., 0, 0], _) => {
                slots.push((String::from_utf8_lossy(name).into(), Slot::decode(value, None)?));
            }
            (_, Some((_, slot))) => slot.note_consumed(Some(value)),
            (_, None) => {}
        }
    }
    Ok(slots)
}

async fn try_change<T>(
    kv: &Arc<KvClient>,
    name: &str,
    edit: &(impl Fn(&mut Option<Slot>) -> SqlResult<T> + Sync),
) -> SqlResult<T> {
    let txn = Txn::begin(kv.clone(), true);
    let values = txn.get(vec![slot_key(name), consumed_key(name)]).await?;
    let stored = values[0].as_ref().map(|value| Slot::decode(value, values[1].as_deref()));
    let old = stored.transpose()?;
    let mut new = old.clone();
    let result = edit(&mut new)?;
    match new {
        _ if new == old => return Ok(result),
        Some(slot) => {
            let value = serde_json::to_vec(&slot).map_err(|e| SqlError::internal(e.to_string()))?;
            txn.write(WriteOp::put(slot_key(name), value))?;
        }
        None => {
            txn.write(WriteOp::delete(slot_key(name)))?;
            txn.write(WriteOp::delete(consumed_key(name)))?;
        }
    }
    txn.commit_writes().await.map(|()| result)
}

/// Reads a slot, and stores it as `edit` leaves it. `edit` runs again after a conflict.
pub(crate) async fn change<T>(
    kv: &Arc<KvClient>,
    name: &str,
    edit: impl Fn(&mut Option<Slot>) -> SqlResult<T> + Sync,
) -> SqlResult<T> {
    retrying(|| try_change(kv, name, &edit)).await
}
