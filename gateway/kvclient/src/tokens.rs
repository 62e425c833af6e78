//! Commit tokens: a name that the client gives a transaction, so that it can look up the outcome
//! later, and so that sending the transaction twice commits it only once.
//!
//! A token becomes a row of the same transaction, at a key of its name and database that must
//! be absent, so a second transaction with the token cannot commit. While the transaction is open
//! the key is locked like any row, which is how "in progress" is detected.
//!
//! # Invariants
//! * Once written, a token's row records the outcome permanently (until it is deleted after
//!   [`COMMIT_TOKEN_TTL`]): committed, or closed to any commit.
//! * "aborted" is reported only after that row is committed.
//! * A shared row counts for every database. Below format 46, a token writes both rows.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_catalog::ObjectId;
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
/// Precedes the database in a key. No name in UTF-8 begins with it.
const OF_DATABASE: u8 = 0xff;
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

/// A commit token. Its name has a row in each database, and a shared row: that of an id, or of a
/// transaction from before format 46.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Token {
    name: String,
    /// The keys that the token's transaction writes.
    keys: Vec<Bytes>,
    /// The shared key, if it is only read.
    earlier: Option<Bytes>,
}

impl Token {
    /// The token of this name in a database. `is_shared`: the cluster may still have nodes that
    /// know only the shared row.
    ///
    /// # Errors
    /// `22023` if the name is empty or too long.
    pub fn new(name: &str, database: ObjectId, is_shared: bool) -> Result<Self, SqlError> {
        if name.is_empty() || name.len() > TOKEN_BYTES_MAX {
            let message = format!("a commit token has 1 to {TOKEN_BYTES_MAX} bytes");
            return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
        }
        if let Some(id) = id_in(name) {
            return Ok(Self::of_id(id));
        }
        let mut keys = [Some(database), None].map(|scope| key_of(scope, name.as_bytes())).to_vec();
        let earlier = keys.pop_if(|_| !is_shared);
        Ok(Self { name: name.to_owned(), keys, earlier })
    }

    /// The token of a transaction id, which is the same in all databases.
    pub fn of_id(id: u64) -> Self {
        let name = token_of_id(id);
        Self { keys: vec![key_of(None, name.as_bytes())], name, earlier: None }
    }

    /// The name that the client uses.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// All keys whose row decides the token.
    pub(crate) fn rows(&self) -> Vec<Bytes> {
        self.keys.iter().chain(&self.earlier).cloned().collect()
    }
}

/// The prefix of the tokens that are ids.
const TOKEN_PREFIX: &str = "xid:";

/// The commit token of an id.
pub(crate) fn token_of_id(id: u64) -> String {
    format!("{TOKEN_PREFIX}{id}")
}

/// The id whose token has this name. No transaction may choose such a name.
pub fn id_in(name: &str) -> Option<u64> {
    name.strip_prefix(TOKEN_PREFIX)?.parse().ok()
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
    Span::of_prefix(keys::system_prefix(SystemClass::CommitTokens))
}

/// Whether a token's row is still retained at `now`.
pub fn is_kept(value: &[u8], now: Timestamp) -> bool {
    read(value).is_some_and(|(_, at)| at >= now.bound_before(COMMIT_TOKEN_TTL))
}

/// The key of a token's row in a database, or of its shared row.
pub fn key_of(database: Option<ObjectId>, name: &[u8]) -> Bytes {
    let scope = database.map(|id| [&[OF_DATABASE][..], &id.0.to_be_bytes()].concat());
    keys::system_key(SystemClass::CommitTokens, &[&scope.unwrap_or_default(), name].concat())
}

/// The database and the name in a key that lacks the prefix of [`all`].
pub fn split(rest: &[u8]) -> (Option<ObjectId>, &[u8]) {
    let scoped = rest.strip_prefix(&[OF_DATABASE]).and_then(<[u8]>::split_first_chunk);
    scoped.map_or((None, rest), |(id, name)| (Some(ObjectId(u64::from_be_bytes(*id))), name))
}

/// The name of the token that a key belongs to.
pub fn token_of(key: &[u8]) -> Option<String> {
    let rest = key.strip_prefix(keys::system_prefix(SystemClass::CommitTokens).as_ref())?;
    Some(String::from_utf8_lossy(split(rest).1).into_owned())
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
    /// `23505` if it was used before, `55P03` and `40P01` if another open transaction has it.
    pub async fn open_token(&self, token: &Token) -> Result<(), SqlError> {
        for key in &token.keys {
            self.lock_key(key.clone(), RowLock::of_write(LockStrength::Update)).await?;
        }
        // A transaction from before format 46 may still be prepared with the shared row alone.
        if let Some(key) = &token.earlier {
            self.lock_key(key.clone(), RowLock::of_write(LockStrength::Share)).await?;
        }
        let fresh = Self::begin(self.kv().clone(), true);
        match fresh.get(token.rows()).await?.into_iter().flatten().next() {
            Some(_) => Err(used(&token.name)),
            None => Ok(()),
        }
    }

    /// Adds the token's row to the transaction's writes.
    ///
    /// # Errors
    /// As for any write.
    pub fn write_token(&self, token: &Token) -> Result<(), SqlError> {
        self.write_token_at(token, self.kv().clock().physical())
    }

    /// Adds the rows of a token and of the id, if any, to a transaction that is to be prepared.
    ///
    /// # Errors
    /// As for any write.
    pub fn write_undated_tokens(&self, token: Option<&Token>) -> Result<(), SqlError> {
        let of_id = self.assigned_id().map(Token::of_id);
        for token in token.into_iter().chain(of_id.as_ref()) {
            self.kv().sweep_tokens_sometimes();
            self.write_token_at(token, UNDATED)?;
        }
        Ok(())
    }

    fn write_token_at(&self, token: &Token, at: Timestamp) -> Result<(), SqlError> {
        self.insert_token(token, &value(COMMITTED, at))
    }

    fn insert_token(&self, token: &Token, row: &Bytes) -> Result<(), SqlError> {
        token.keys.iter().try_for_each(|key| self.write(WriteOp::insert(key.clone(), row.clone())))
    }
}

impl KvClient {
    /// The outcome of a token's transaction. Once this has returned "aborted", which requires that
    /// no transaction has the token open, nothing can be committed under it.
    ///
    /// # Errors
    /// Any error of a read or write.
    pub async fn token_status(self: &Arc<Self>, token: &Token) -> Result<TokenStatus, SqlError> {
        for _ in 0..STATUS_ATTEMPTS_MAX {
            let txn = Txn::begin_at(self.clone(), true, IsolationLevel::ReadCommitted);
            let txn = txn.statement(StatementInfo::default());
            let row = txn.get(token.rows()).await?.into_iter().flatten().next();
            if let Some((status, _)) = row.as_deref().and_then(read) {
                return Ok(status);
            }
            let probe = async {
                // Those who only ask for an open transaction do not exclude each other.
                let at_once = |strength| RowLock::of_query(strength, LockWait::NoWait);
                if let Some(sign) = sign_of_life(&token.name) {
                    txn.lock_key(sign, at_once(LockStrength::Share)).await?;
                }
                if let Some(key) = &token.earlier {
                    txn.lock(vec![key.clone()], at_once(LockStrength::Share)).await?;
                }
                txn.lock(token.keys.clone(), at_once(LockStrength::Update)).await
            };
            match probe.await {
                Ok(_) => {}
                Err(e) if e.sqlstate == SqlState::LOCK_NOT_AVAILABLE => {
                    return Ok(TokenStatus::InProgress);
                }
                Err(e) if e.sqlstate == SqlState::SERIALIZATION_FAILURE => continue,
                Err(e) => return Err(e),
            }
            txn.insert_token(token, &value(CLOSED, self.clock().physical()))?;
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
        txn.commit_writes().await.map(|()| count)
    }
}
