//! `SET LOCAL quorate.commit_token` and `txn_status`; ids of transactions, which are tokens too.

use std::sync::Arc;

use quorate_kvclient::Txn;
use quorate_kvclient::runtime;
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::keyenc::Datum;
use quorate_planner::parse::{SetValue, TokenSource, TxnStatusCall, TxnStatusQuery};
use quorate_planner::plan::OutColumn;
use quorate_planner::types::PgType;

use super::open::Open;
use super::{State, Transaction};
use crate::executor::rows::{RowSource, columns_of};
use crate::executor::settings::SessionSettings;

/// The prefix of the tokens that represent transaction ids.
const XACT_PREFIX: &str = "xid:";
/// The setting that holds the commit token.
pub(crate) const TOKEN_SETTING: &str = "quorate.commit_token";

fn not_now(message: &str) -> SqlError {
    SqlError::new(SqlState::ACTIVE_SQL_TRANSACTION, message)
}

impl Transaction {
    /// Gives the open block a commit token, which neither `RESET` nor `ROLLBACK TO` removes. The
    /// token is the value as given, not the trimmed value of the setting.
    pub(crate) async fn set_token(
        &mut self,
        settings: &SessionSettings,
        value: &SetValue,
        local: bool,
    ) -> Result<(), SqlError> {
        let State::Block(open) = &self.state else {
            let message = format!("{TOKEN_SETTING} is set with SET LOCAL in a transaction block");
            return Err(SqlError::new(SqlState::NO_ACTIVE_SQL_TRANSACTION, message));
        };
        if !local {
            return Err(SqlError::unsupported(format_args!("SET {TOKEN_SETTING} without LOCAL")));
        }
        let token = match value {
            SetValue::Values(values) => values.join(", "),
            SetValue::Default => return Err(not_now("a commit token cannot be taken back")),
        };
        if open.token.as_ref().is_some_and(|before| *before != token) {
            return Err(not_now("the transaction has another commit token"));
        }
        if !open.savepoints.is_empty() {
            return Err(not_now("a commit token is set before the first savepoint"));
        }
        let info = self.statement_info(settings, &"SET LOCAL quorate.commit_token".into());
        open.txn.with_info(info).open_token(&token).await?;
        if let State::Block(open) = &mut self.state {
            open.token = Some(token);
        }
        Ok(())
    }

    /// Locks the token again after a block was restarted.
    ///
    /// # Errors
    /// As for any lock; `23505` if the token was closed in the meantime.
    pub async fn reopen_token(&mut self, settings: &SessionSettings) -> Result<(), SqlError> {
        let State::Block(open) = &self.state else { return Ok(()) };
        let Some(token) = &open.token else { return Ok(()) };
        let info = self.statement_info(settings, &"SET LOCAL quorate.commit_token".into());
        open.txn.with_info(info).open_token(token).await
    }

    /// Adds the token's row, if there is a token, to the writes that are about to be committed.
    pub(crate) fn write_token(&self, open: &Open) -> Result<(), SqlError> {
        let Some(token) = &open.token else { return Ok(()) };
        open.txn.write_token(token)?;
        self.kv.sweep_tokens_sometimes();
        Ok(())
    }

    /// Runs `SELECT txn_status('token')` and related functions.
    pub(crate) async fn txn_status(
        &mut self,
        settings: &SessionSettings,
        call: &TxnStatusCall,
        params: &[Datum<'static>],
    ) -> Result<RowSource, SqlError> {
        let token = match &call.query {
            TxnStatusQuery::XactId { assign } => {
                let id = self.xact_id(settings, *assign).await?;
                return Ok(RowSource::of_number(&call.column, id));
            }
            TxnStatusQuery::TxnStatus(source) => given(source, params)?,
            TxnStatusQuery::XactStatus(source) => {
                let id = given(source, params)?;
                let id = id.trim().parse::<i64>().map_err(|_| {
                    let message = format!("invalid input syntax for type xid8: \"{id}\"");
                    SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, message)
                })?;
                xact_token(id)
            }
        };
        let status = self.kv.token_status(&token).await?;
        let rows = vec![vec![status.word().to_string()]];
        Ok(RowSource::of_texts(&[&call.column], rows))
    }

    /// The id of the current transaction, which is the number in a commit token generated for this
    /// purpose. A transaction without writes has no id, unless `assign` is set.
    async fn xact_id(
        &mut self,
        settings: &SessionSettings,
        assign: bool,
    ) -> Result<Option<i64>, SqlError> {
        let State::Block(open) = &self.state else {
            return match assign {
                true => self.standalone_xact_id().await.map(Some),
                false => Ok(None),
            };
        };
        match &open.token {
            Some(token) => match xact_of(token) {
                Some(id) => Ok(Some(id)),
                None => Err(not_now("the transaction has a commit token: ask txn_status for it")),
            },
            None if assign || open.txn.has_writes() || open.schema.has_changes() => {
                let id = new_xact();
                self.set_token(settings, &SetValue::Values(vec![xact_token(id)]), true).await?;
                Ok(Some(id))
            }
            None => Ok(None),
        }
    }

    /// Assigns an id outside a block, where the statement is its own transaction and commits.
    async fn standalone_xact_id(&self) -> Result<i64, SqlError> {
        let (kv, id) = (self.kv.clone(), new_xact());
        let txn = Txn::begin(kv.clone(), true);
        txn.write_token(&xact_token(id))?;
        if let Some(intent) = txn.intent() {
            kv.commit(intent).await?;
        }
        Ok(id)
    }
}

/// The result columns of the call.
pub(crate) fn columns(call: &TxnStatusCall) -> Arc<[OutColumn]> {
    let ty = match call.query {
        TxnStatusQuery::XactId { .. } => PgType::Int8,
        TxnStatusQuery::TxnStatus(_) | TxnStatusQuery::XactStatus(_) => PgType::Text,
    };
    columns_of(&[&call.column], ty)
}

/// The parameter types of the call.
pub(crate) fn parameters(query: &TxnStatusQuery) -> &'static [PgType] {
    match query {
        TxnStatusQuery::TxnStatus(TokenSource::Parameter) => &[PgType::Text],
        TxnStatusQuery::XactStatus(TokenSource::Parameter) => &[PgType::Int8],
        _ => &[],
    }
}

fn given(source: &TokenSource, params: &[Datum<'static>]) -> Result<String, SqlError> {
    match (source, params.first()) {
        (TokenSource::Text(text), _) => Ok(text.clone()),
        (TokenSource::Parameter, Some(Datum::Bytes(text))) => {
            Ok(String::from_utf8_lossy(text).into_owned())
        }
        (TokenSource::Parameter, Some(Datum::Int(id))) => Ok(id.to_string()),
        (TokenSource::Parameter, _) => {
            let message = "the transaction that is asked about must not be NULL";
            Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message))
        }
    }
}

/// A random id: ids do not reflect the order of transactions.
fn new_xact() -> i64 {
    i64::try_from(runtime::random_u128() >> 65).unwrap_or(i64::MAX)
}

fn xact_token(id: i64) -> String {
    format!("{XACT_PREFIX}{id}")
}

fn xact_of(token: &str) -> Option<i64> {
    token.strip_prefix(XACT_PREFIX)?.parse().ok()
}
