//! Commit tokens: a name that the client gives a transaction, so that it can look up the outcome
//! later, and so that sending the transaction twice commits it only once.
//!
//! A token becomes a row of the same transaction, at a key derived from the token alone that must
//! be absent, so a second transaction with the token cannot commit. While the transaction is open
//! the key is locked like any row, which is how "in progress" is detected.
//!
//! # Invariants
//! * Once written, a token's row records the outcome permanently (until it is deleted after
//!   [`COMMIT_TOKEN_TTL`]): committed, or closed to any commit.
//! * "aborted" is reported only after that row is committed.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_catalog::kv::{KvTxn, LockStrength, LockWait, RowLock, ScanRequest, Span, WriteOp};
use quorate_proto::Timestamp;
use quorate_syntax::locking::IsolationLevel;
use quorate_txn::keys::{self, SystemClass};
use quorate_types::error::{SqlError, SqlState};

use super::statement_info::StatementInfo;
use super::{KvClient, Txn};
use crate::config::COMMIT_TOKEN_TTL;
use crate::runtime;

/// The longest token, in bytes.
const TOKEN_BYTES_MAX: usize = 200;
const COMMITTED: u8 = b'c';
const CLOSED: u8 = b'a';
/// The time in the row of a prepared transaction, which may commit after any time. A sweep
/// replaces it by the present.
const UNDATED: Timestamp = Timestamp::MAX;
/// One in this many commits with a token sweeps old tokens.
const SWEEP_ONE_IN: u128 = 64;
/// The number of rows that one sweep reads.
const SWEEP_ROWS: u64 = 1_000;
/// How often the status is read when other transactions write it concurrently.
const STATUS_ATTEMPTS_MAX: usize = 20;

/// How the transaction of a token ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TokenStatus {
    /// The transaction committed.
    Committed,
    /// The transaction did not commit, and never will.
    Aborted,
    /// A transaction with the token is open or committing.
    InProgress,
}

impl TokenStatus {
    /// The result of `txn_status`.
    pub fn word(self) -> &'static str {
        match self {
            Self::Committed => "committed",
            Self::Aborted => "aborted",
            Self::InProgress => "in progress",
        }
    }
}

/// The key of a token.
///
/// # Errors
/// `22023` if the token is empty or too long.
pub fn key_of(token: &str) -> Result<Bytes, SqlError> {
    if token.is_empty() || token.len() > TOKEN_BYTES_MAX {
        let message = format!("a commit token has 1 to {TOKEN_BYTES_MAX} bytes");
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
    }
    Ok(keys::system_key(SystemClass::CommitTokens, token.as_bytes()))
}

/// The prefix of the tokens that are ids.
const TOKEN_PREFIX: &str = "xid:";

/// The commit token of an id.
pub fn token_of_id(id: u64) -> String {
    format!("{TOKEN_PREFIX}{id}")
}

/// Whether a token is that of an id. No transaction may choose such a token.
pub fn is_id(token: &str) -> bool {
    token.strip_prefix(TOKEN_PREFIX).is_some_and(|id| id.parse::<u64>().is_ok())
}

/// The key that is locked while the transaction of an id is open. It is not the token's key,
/// because a rollback to a savepoint releases the locks of the transaction itself.
pub(crate) fn sign_of_life(token: &str) -> Option<Bytes> {
    Some(keys::system_key(
        SystemClass::TransactionIds,
        token.strip_prefix(TOKEN_PREFIX)?.as_bytes(),
    ))
}

/// The keys of all tokens.
pub fn all() -> Span {
    let first = keys::system_prefix(SystemClass::CommitTokens);
    Span::new(first.clone(), keys::prefix_end(&first))
}

/// Whether a token's row is still retained at `now`.
pub fn is_kept(value: &[u8], now: Timestamp) -> bool {
    read(value).is_some_and(|(_, at)| at >= now.bound_before(COMMIT_TOKEN_TTL))
}

/// The token of a key.
pub fn token_of(key: &[u8]) -> Option<String> {
    let token = key.strip_prefix(keys::system_prefix(SystemClass::CommitTokens).as_ref())?;
    Some(String::from_utf8_lossy(token).into_owned())
}

/// `23505`: the token was used before. `40001` for an id, which others took to have aborted.
pub fn used(token: &str) -> SqlError {
    if sign_of_life(token).is_some() {
        let message = "could not serialize access: the lock on the transaction's id was lost";
        return SqlError::new(SqlState::SERIALIZATION_FAILURE, message);
    }
    let message = format!("commit token \"{token}\" was used before");
    SqlError::new(SqlState::UNIQUE_VIOLATION, message)
        .with_detail("Nothing of this transaction was committed.")
        .with_hint(format!(
            "SELECT txn_status('{}') says how the first transaction with it ended.",
            token.replace('\'', "''")
        ))
        .on_constraint("quorate.commit_token")
}

fn value(state: u8, at: Timestamp) -> Bytes {
    let mut value = vec![state];
    value.extend_from_slice(&at.0.to_be_bytes());
    value.into()
}

/// Decodes a token's row into its status and its timestamp.
fn read(value: &[u8]) -> Option<(TokenStatus, Timestamp)> {
    let (state, at) = value.split_first()?;
    let at = Timestamp(u64::from_be_bytes(at.try_into().ok()?));
    match *state {
        COMMITTED => Some((TokenStatus::Committed, at)),
        CLOSED => Some((TokenStatus::Aborted, at)),
        _ => None,
    }
}

impl Txn {
    /// Locks a token for this transaction, so that others see it as in progress.
    ///
    /// # Errors
    /// `22023` for an invalid token, `23505` if it was used before, `55P03` and `40P01` if another
    /// open transaction has it.
    pub async fn open_token(&self, token: &str) -> Result<(), SqlError> {
        let key = key_of(token)?;
        self.lock_key(key.clone(), RowLock::of_write(LockStrength::Update)).await?;
        let fresh = Self::begin(self.kv().clone(), true);
        match fresh.get(vec![key]).await?.pop().flatten() {
            Some(_) => Err(used(token)),
            None => Ok(()),
        }
    }

    /// Adds the token's row to the transaction's writes.
    ///
    /// # Errors
    /// As for any write.
    pub fn write_token(&self, token: &str) -> Result<(), SqlError> {
        self.write_token_at(token, self.kv().clock().physical())
    }

    /// Adds the rows of a token and of the id, if any, to a transaction that is to be prepared.
    ///
    /// # Errors
    /// As for any write.
    pub fn write_undated_tokens(&self, token: Option<&str>) -> Result<(), SqlError> {
        let of_id = self.assigned_id().map(token_of_id);
        for token in token.into_iter().chain(of_id.as_deref()) {
            self.kv().sweep_tokens_sometimes();
            self.write_token_at(token, UNDATED)?;
        }
        Ok(())
    }

    fn write_token_at(&self, token: &str, at: Timestamp) -> Result<(), SqlError> {
        let key = key_of(token)?;
        self.write(WriteOp { key, value: Some(value(COMMITTED, at)), must_be_absent: true })
    }
}

impl KvClient {
    /// The outcome of a token's transaction. Once this has returned "aborted", which requires that
    /// no transaction has the token open, nothing can be committed under it.
    ///
    /// # Errors
    /// Any error of a read or write.
    pub async fn token_status(self: &Arc<Self>, token: &str) -> Result<TokenStatus, SqlError> {
        let key = key_of(token)?;
        for _ in 0..STATUS_ATTEMPTS_MAX {
            let txn = Txn::begin_at(self.clone(), true, IsolationLevel::ReadCommitted);
            let txn = txn.statement(StatementInfo::default());
            let row = txn.get(vec![key.clone()]).await?.pop().flatten();
            if let Some((status, _)) = row.as_deref().and_then(read) {
                return Ok(status);
            }
            let probe = async {
                // Those who only ask for an open transaction do not exclude each other.
                let at_once = |strength| RowLock::of_query(strength, LockWait::NoWait);
                if let Some(sign) = sign_of_life(token) {
                    txn.lock_key(sign, at_once(LockStrength::Share)).await?;
                }
                txn.lock(vec![key.clone()], at_once(LockStrength::Update)).await
            };
            match probe.await {
                Ok(_) => {}
                Err(e) if e.sqlstate == SqlState::LOCK_NOT_AVAILABLE => {
                    return Ok(TokenStatus::InProgress);
                }
                Err(e) if e.sqlstate == SqlState::SERIALIZATION_FAILURE => continue,
                Err(e) => return Err(e),
            }
            let at = self.clock().physical();
            let closed = WriteOp::insert(key.clone(), value(CLOSED, at));
            txn.write(closed)?;
            let Some(intent) = txn.intent() else { continue };
            match self.clone().commit(intent).await {
                Ok(_) => return Ok(TokenStatus::Aborted),
                Err(e)
                    if [SqlState::UNIQUE_VIOLATION, SqlState::SERIALIZATION_FAILURE]
                        .contains(&e.sqlstate) => {}
                Err(e) => return Err(e),
            }
            runtime::pause(Duration::from_millis(5)).await;
        }
        Ok(TokenStatus::InProgress)
    }

    /// Occasionally deletes old tokens after a commit with a token.
    pub fn sweep_tokens_sometimes(self: &Arc<Self>) {
        if runtime::random_u128().is_multiple_of(SWEEP_ONE_IN) {
            let kv = self.clone();
            runtime::spawn_if_running(async move {
                // The next sweep finds whatever this one leaves.
                let _ = kv.sweep_tokens(COMMIT_TOKEN_TTL).await;
            });
        }
    }

    /// Deletes one batch of tokens older than `kept`, and returns their number.
    ///
    /// # Errors
    /// Any error of a read or write.
    pub async fn sweep_tokens(self: &Arc<Self>, kept: Duration) -> Result<usize, SqlError> {
        let txn = Txn::begin(self.clone(), true);
        let all = all();
        // Continue where the previous sweep stopped.
        let start = self.tokens_swept.lock().take().unwrap_or(all.start);
        let request = ScanRequest::all(Span::new(start, all.end));
        let page = txn.scan(ScanRequest { rows_max: Some(SWEEP_ROWS), ..request }).await?;
        *self.tokens_swept.lock() = page.resume.map(|rest| rest.start);
        let now = self.clock().physical();
        let mut count = 0;
        for (key, row) in page.rows {
            match read(&row) {
                Some((_, UNDATED)) => txn.write(WriteOp::put(key, value(COMMITTED, now)))?,
                Some((_, at)) if at >= now.bound_before(kept) => {}
                Some(_) | None => {
                    txn.write(WriteOp::delete(key))?;
                    count += 1;
                }
            }
        }
        if let Some(intent) = txn.intent() {
            self.clone().commit(intent).await?;
        }
        Ok(count)
    }
}
