//! The transactions that clients prepare, and decide later (rules P17 to P20).
//!
//! * This module lists and decides them.
//! * `promise`: prepares one.

mod promise;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use quorate_catalog::ObjectId;
use quorate_catalog::kv::Span;
use quorate_proto::Timestamp;
use quorate_proto::pb::{self, range_request, range_response};
use quorate_syntax::table_modes::{TableMode, TableModes};
use quorate_txn::config::ATTEMPT_TIMEOUT;
use quorate_txn::keys::{self, SystemClass};
use quorate_txn::recovery::Recovery;
use quorate_txn::state::{TxnMeta, Verdict};
use quorate_types::error::{SqlError, SqlResult, SqlState};

pub use self::promise::Preparation;
use crate::commit::Driver;
use crate::config::{PREPARED_POLL_MAX, PREPARED_POLL_MIN, PREPARED_RESOLVE_TIMEOUT, READ_TIMEOUT};
use crate::pages::clip;
use crate::sender::Outgoing;
use crate::table_locks::{TableLock, locks_from_pb};
use crate::{KvClient, errors, runtime};

/// The longest name in bytes, as in PostgreSQL.
const NAME_BYTES_MAX: usize = 199;

/// The anchor of the transaction with this name.
fn anchor_of(name: &str) -> Bytes {
    keys::system_key(SystemClass::PreparedTransactions, name.as_bytes())
}

fn all_anchors() -> Span {
    Span::of_prefix(keys::system_prefix(SystemClass::PreparedTransactions))
}

/// The name of the transaction with this anchor.
pub(crate) fn name_of(anchor: &[u8]) -> Option<String> {
    let name = anchor.strip_prefix(&all_anchors().start[..])?;
    Some(String::from_utf8_lossy(name).into_owned())
}

/// The name of the transaction that holds a lock, if its client prepares it.
pub(crate) fn holder_of(lock: &pb::Locked) -> Option<String> {
    name_of(&lock.txn.as_ref().filter(|_| lock.is_pushable)?.anchor)
}

/// Checks the length of a name.
///
/// # Errors
/// `22023`
pub fn check_name(name: &str) -> SqlResult<()> {
    if name.len() > NAME_BYTES_MAX {
        let message = format!("transaction identifier \"{name}\" is too long");
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
    }
    Ok(())
}

/// `42704` for a name that no prepared transaction has.
pub fn missing(name: &str) -> SqlError {
    let message = format!("prepared transaction with identifier \"{name}\" does not exist");
    SqlError::new(SqlState::UNDEFINED_OBJECT, message)
}

/// The pause before the next look at a prepared transaction that is in the way.
pub(crate) fn poll_interval(waited: Duration) -> Duration {
    (waited / 8).clamp(PREPARED_POLL_MIN, PREPARED_POLL_MAX)
}

/// A transaction that waits for its client's decision.
#[derive(Debug, Clone)]
pub struct Prepared {
    /// The name that the client has given it.
    pub name: String,
    /// The role that has prepared it.
    pub owner: ObjectId,
    /// The database in which it was prepared.
    pub database: ObjectId,
    /// When that happened.
    pub prepared_at: Timestamp,
    /// The table locks, which are all weak.
    pub tables: Vec<TableLock>,
    /// The version of the catalog whose definitions it has written under.
    pub catalog_version: u64,
    /// The id that SQL has asked for, or zero.
    sql_id: u64,
    txn: TxnMeta,
}

impl Prepared {
    fn from_pb(listed: pb::PreparedTxn) -> Option<Self> {
        let txn = TxnMeta::from_pb(listed.txn.as_ref()?)?;
        let description = pb::PreparedDescription::decode(listed.description).ok()?;
        Some(Self {
            name: name_of(&txn.anchor)?,
            owner: ObjectId(description.owner),
            database: ObjectId(description.database),
            prepared_at: Timestamp(description.prepared_at),
            tables: locks_from_pb(&description.tables)?,
            catalog_version: description.catalog_version,
            sql_id: description.sql_id,
            txn,
        })
    }

    /// The number that the system views show as its `xid`.
    pub fn xid(&self) -> u32 {
        if self.sql_id == 0 { self.txn.id.0 as u32 } else { self.sql_id as u32 }
    }

    /// The id by which ranges know it.
    pub fn id(&self) -> Bytes {
        self.txn.id.to_bytes()
    }

    /// How long it has been prepared.
    pub fn age(&self, now: Timestamp) -> Duration {
        now.to_duration().saturating_sub(self.prepared_at.to_duration())
    }

    /// Whether one of its table locks keeps a session from getting this one.
    pub fn excludes(&self, (table, wanted): TableLock) -> bool {
        self.tables
            .iter()
            .any(|(id, mode)| *id == table && TableModes::of(*mode).conflict_with(wanted))
    }

    /// Whether it may have written a table.
    pub fn writes(&self, table: ObjectId) -> bool {
        self.tables.contains(&(table, TableMode::RowExclusive))
    }
}

impl KvClient {
    /// Asks the ranges that hold some anchors.
    async fn list_anchors(
        &self,
        mut left: Span,
        only_counts: bool,
    ) -> SqlResult<pb::ListPreparedResponse> {
        let started = self.clock().monotonic();
        let mut all = pb::ListPreparedResponse::default();
        while !left.is_empty() {
            let route = self.sender().route(&left.start).await.map_err(|e| self.read_error(e))?;
            let Span { start, end } = clip(&left, &route.range);
            let list = pb::ListPreparedRequest { start, end: end.clone(), only_counts };
            let body = range_request::Body::ListPrepared(list);
            let request = Outgoing { key: left.start.clone(), body };
            match self.sender().round(vec![request], ATTEMPT_TIMEOUT).await.pop() {
                Some(Ok(range_response::Body::ListPrepared(some))) => {
                    all.count += some.count;
                    all.txns.extend(some.txns);
                    left.start = end;
                }
                Some(Err(failure)) => {
                    let waited = self.clock().monotonic() - started;
                    if let Some(silent) = self.sender().health.missing_majority(waited) {
                        return Err(errors::no_majority(&silent, "listing prepared transactions"));
                    }
                    if !failure.curable() || waited > READ_TIMEOUT {
                        return Err(self.read_error(failure));
                    }
                    runtime::pause(poll_interval(waited)).await;
                }
                Some(Ok(_)) | None => {
                    return Err(SqlError::internal("a list was answered wrongly"));
                }
            }
        }
        Ok(all)
    }

    async fn prepared_in(&self, anchors: Span) -> SqlResult<Vec<Prepared>> {
        let listed = self.list_anchors(anchors, false).await?.txns.into_iter();
        let all = listed.map(Prepared::from_pb).collect::<Option<_>>();
        all.ok_or_else(|| SqlError::corrupt("the record of a prepared transaction is damaged"))
    }

    /// All prepared transactions, by name. The cluster must have their format.
    ///
    /// # Errors
    /// As for any read.
    pub async fn list_prepared(&self) -> SqlResult<Vec<Prepared>> {
        self.prepared_in(all_anchors()).await
    }

    /// The number of transactions that are prepared, or about to be.
    ///
    /// # Errors
    /// As for any read.
    pub async fn count_prepared(&self) -> SqlResult<u64> {
        Ok(self.list_anchors(all_anchors(), true).await?.count)
    }

    async fn prepared_at(&self, anchor: Bytes) -> SqlResult<Option<Prepared>> {
        let end = keys::next_key(&anchor);
        Ok(self.prepared_in(Span::new(anchor, end)).await?.pop())
    }

    /// The prepared transaction with a name.
    ///
    /// # Errors
    /// `42704` if there is none, and as for any read.
    pub async fn prepared_named(&self, name: &str) -> SqlResult<Prepared> {
        self.prepared_at(anchor_of(name)).await?.ok_or_else(|| missing(name))
    }

    /// Waits until a client has decided a prepared transaction.
    ///
    /// # Errors
    /// As for any read.
    pub async fn wait_for_prepared(&self, prepared: &Prepared) -> SqlResult<()> {
        let started = self.clock().monotonic();
        let is_same = |found: Prepared| found.txn.id == prepared.txn.id;
        while self.prepared_at(prepared.txn.anchor.clone()).await?.is_some_and(is_same) {
            runtime::pause(poll_interval(self.clock().monotonic() - started)).await;
        }
        Ok(())
    }

    /// Commits a prepared transaction, or rolls it back (rule P19).
    ///
    /// # Errors
    /// `42704` if another session has decided otherwise, `40003` if the outcome is not known.
    pub async fn finish_prepared(
        self: &Arc<Self>,
        prepared: Prepared,
        commits: bool,
    ) -> SqlResult<()> {
        let _waited_for = self.commits_waited_for.token();
        let Prepared { name, txn, .. } = prepared;
        let finish = pb::FinishRequest { txn: Some(txn.to_pb()), commits };
        let request =
            Outgoing { key: txn.anchor.clone(), body: range_request::Body::Finish(finish) };
        let first = self.sender().round(vec![request.clone()], ATTEMPT_TIMEOUT).await.pop();
        let is_repeated = !matches!(first, Some(Ok(_)));
        let answer = match first {
            Some(Ok(answer)) => Ok(answer),
            Some(Err(_)) | None => self.sender().settle(request, READ_TIMEOUT).await,
        };
        let unknown = || {
            errors::unknown("no answer came in time from the range of its record")
                .with_hint("Run the statement again if pg_prepared_xacts lists the transaction.")
        };
        let Ok(range_response::Body::Finish(finished)) = answer else { return Err(unknown()) };
        let verdict = match finished.verdict.as_ref().map(Verdict::from_pb) {
            Some(verdict) if (verdict != Verdict::Aborted) == commits => verdict,
            // The record of the verdict is gone, and that verdict may have been ours.
            None if is_repeated => return Err(unknown()),
            Some(_) | None => return Err(missing(&name)),
        };
        // A lock that is not resolved yet would refuse the client's next `NOWAIT`.
        let resolving = Driver::new(self.clone(), Recovery::of_record(txn, finished.keys, verdict));
        let resolving = runtime::spawn_in_trace(self.left_over.track_future(resolving.finish()));
        runtime::within(PREPARED_RESOLVE_TIMEOUT, resolving).await;
        if let Verdict::Committed(ts) = verdict {
            self.commit_wait(ts).await;
        }
        Ok(())
    }
}
