//! The ids that transactions get when they ask for one, and snapshots of these ids (rule R9 in
//! docs/protocol.md).
//!
//! One row, the register, holds the last id and the ids that may be open. An id is also a commit
//! token, whose row the transaction writes with its commit.
//!
//! # Invariants
//! * An id is in the register before its transaction learns it, and ids ascend in that order.
//! * An id leaves the register only after its token has a row.

use std::sync::Arc;

use bytes::Bytes;
use futures::future::try_join_all;
use quorate_catalog::kv::{KvTxn as _, LockStrength, RowLock, WriteOp};
use quorate_syntax::locking::IsolationLevel;
use quorate_txn::keys::{self, SystemClass};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::simple::transactions::Snapshot;

use crate::config::COMMIT_TOKEN_TTL;
use crate::tokens::{Token, TokenStatus, sign_of_life, token_of_id};
use crate::txn::Assigned;
use crate::{KvClient, Txn, runtime};

/// One in this many assignments closes the ids of transactions that have rolled back.
const SETTLE_ONE_IN: u128 = 32;
/// Ids that follow the clock are lower. Stored ids above it were drawn at random.
const CLOCK_IDS_END: u64 = 1 << 52;

#[derive(Debug, Default)]
struct Register {
    last: u64,
    open: Vec<u64>,
}

impl Register {
    fn key() -> Bytes {
        keys::system_prefix(SystemClass::TransactionIds)
    }

    /// The register as a transaction sees it.
    async fn stored(txn: &Txn) -> SqlResult<Self> {
        let Some(value) = txn.get(vec![Self::key()]).await?.pop().flatten() else {
            return Ok(Self::default());
        };
        let ([last, listed @ ..], []) = value.as_chunks() else {
            return Err(SqlError::corrupt("the register of transaction ids is damaged"));
        };
        let open = listed.iter().copied().map(u64::from_be_bytes).collect();
        Ok(Self { last: u64::from_be_bytes(*last), open })
    }

    /// The same without the ids whose tokens have a row.
    async fn read(txn: &Txn) -> SqlResult<Self> {
        let Self { last, open: listed } = Self::stored(txn).await?;
        let keys = listed.iter().flat_map(|id| Token::of_id(*id).rows());
        let rows = txn.get(keys.collect()).await?;
        let open = listed.into_iter().zip(rows).filter(|(_, row)| row.is_none());
        Ok(Self { last, open: open.map(|(id, _)| id).collect() })
    }

    fn to_bytes(&self) -> Bytes {
        [self.last].iter().chain(&self.open).flat_map(|id| id.to_be_bytes()).collect()
    }

    /// The ids that have not aborted. An id whose transaction is gone is closed for good.
    async fn not_aborted(&self, kv: &Arc<KvClient>) -> SqlResult<Vec<u64>> {
        let status = async |id: u64| kv.token_status(&Token::of_id(id)).await;
        let all = try_join_all(self.open.iter().copied().map(status)).await?;
        let left = self.open.iter().zip(all).filter(|(_, status)| *status != TokenStatus::Aborted);
        Ok(left.map(|(id, _)| *id).collect())
    }
}

impl Txn {
    /// Enters a new id into the register, in a transaction of its own.
    async fn assign(&self) -> SqlResult<Assigned> {
        let kv = self.kv();
        let info = &self.current.info;
        let exclusive = RowLock::of_write(LockStrength::Update);
        let txn = Txn::begin_at(kv.clone(), true, IsolationLevel::ReadCommitted);
        txn.with_info(info.clone()).lock_key(Register::key(), exclusive).await?;
        let txn = txn.statement(info.clone());
        let mut register = Register::read(&txn).await?;
        // Ids follow the clock, so they also ascend from a backup or a dump to the new cluster.
        let id = (register.last + 1).max(kv.clock().physical().to_micros().cast_unsigned());
        let holder = Txn::begin(kv.clone(), true);
        holder.lock_key(sign_of_life(&token_of_id(id)).unwrap_or_default(), exclusive).await?;
        register.last = id;
        register.open.push(id);
        txn.write(WriteOp::put(Register::key(), register.to_bytes()))?;
        txn.commit_writes().await?;
        if runtime::random_u128().is_multiple_of(SETTLE_ONE_IN) {
            let kv = kv.clone();
            // A later assignment closes what this one leaves.
            runtime::spawn_if_running(async move { drop(register.not_aborted(&kv).await) });
        }
        Ok(Assigned { id, holder })
    }

    /// The transaction's id, if it has one.
    pub fn assigned_id(&self) -> Option<u64> {
        self.state.lock().assigned.as_ref().map(|assigned| assigned.id)
    }

    /// The transaction's id, which is assigned on the first call.
    pub(crate) async fn id_for_sql(&self) -> SqlResult<u64> {
        if let Some(id) = self.assigned_id() {
            return Ok(id);
        }
        // An id whose entry has an unknown outcome is not used, so the caller has lost nothing.
        let unused = |error: SqlError| match error.sqlstate.code().starts_with("40") {
            true => {
                let message = format!("could not assign a transaction id: {}", error.message);
                SqlError::new(SqlState::SERIALIZATION_FAILURE, message)
            }
            false => error,
        };
        let assigned =
            crate::retry::retrying(|| async { self.assign().await.map_err(unused) }).await?;
        Ok(self.state.lock().assigned.get_or_insert(Box::new(assigned)).id)
    }

    /// Adds the token of the transaction's id, if it has one, to the writes that are committed.
    ///
    /// # Errors
    /// As for any write.
    pub fn write_id(&self) -> SqlResult<()> {
        let Some(id) = self.assigned_id() else { return Ok(()) };
        self.kv().sweep_tokens_sometimes();
        self.write_token(&Token::of_id(id))
    }

    /// The outcome of the transaction of an id; `None` if its token may have expired.
    pub(crate) async fn status_of_id(&self, id: u64) -> SqlResult<Option<TokenStatus>> {
        let kv = self.kv();
        let token = Token::of_id(id);
        let reader = Txn::begin_at(kv.clone(), false, IsolationLevel::ReadCommitted);
        // Each read is a statement, so neither fails for an uncertain write. An id that has left
        // the register at the first has its row at the second, unless that has expired.
        let statement = || reader.statement(self.current.info.clone());
        let register = Register::stored(&statement()).await?;
        let has_row = statement().get(token.rows()).await?.pop().flatten().is_some();
        if !has_row && id < CLOCK_IDS_END && !register.open.contains(&id) {
            if id > register.last {
                let message = format!("transaction ID {id} is in the future");
                return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
            }
            let oldest = kv.clock().physical().bound_before(COMMIT_TOKEN_TTL);
            if id < oldest.to_micros().cast_unsigned() {
                return Ok(None);
            }
        }
        kv.token_status(&token).await.map(Some)
    }

    /// The ids that have ended at this handle's timestamp. Another transaction reads them, so that
    /// later assignments do not conflict with this one. A block that has asked for one snapshot
    /// keeps this timestamp. Otherwise it may move, so that the statement sees more than the
    /// snapshot promises, and never less.
    pub(crate) async fn snapshot_of_ids(&self) -> SqlResult<Snapshot> {
        if self.has_chosen_one_snapshot() {
            self.fix_snapshot().await?;
        }
        let read_ts = self.read_ts();
        if let Some((_, known)) = self.state.lock().ids.as_deref().filter(|ids| ids.0 == read_ts) {
            return Ok(known.clone());
        }
        let reader = Txn::begin(self.kv().clone(), false);
        reader.set_as_of(read_ts)?;
        let register = Register::read(&reader.statement(self.current.info.clone())).await?;
        let mut open = register.not_aborted(self.kv()).await?;
        let xmax = register.last + 1;
        let xmin = open.first().copied().unwrap_or(xmax);
        // As in PostgreSQL, the list lacks the transaction itself.
        open.retain(|id| Some(*id) != self.assigned_id());
        let snapshot = Snapshot { xmin, xmax, open };
        self.state.lock().ids = Some(Box::new((read_ts, snapshot.clone())));
        Ok(snapshot)
    }
}
