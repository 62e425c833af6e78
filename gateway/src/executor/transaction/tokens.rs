//! `SET LOCAL quorate.commit_token` and `txn_status`.

use std::sync::Arc;

use quorate_kvclient::tokens::{Token, id_in};
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::keyenc::Datum;
use quorate_planner::parse::{SetValue, TokenSource, TxnStatusCall};
use quorate_planner::plan::OutColumn;
use quorate_planner::types::PgType;
use quorate_proto::Feature;
use quorate_services::cluster::Cluster;

use super::open::Open;
use super::{State, Transaction};
use crate::executor::rows::{RowSource, columns_of};
use crate::executor::settings::SessionSettings;

/// The setting that holds the commit token.
pub(crate) const TOKEN_SETTING: &str = "quorate.commit_token";

fn not_now(message: &str) -> SqlError {
    SqlError::new(SqlState::ACTIVE_SQL_TRANSACTION, message)
}

impl Transaction {
    /// The token of a name in the session's database.
    async fn token_named(&self, cluster: &Cluster, name: &str) -> Result<Token, SqlError> {
        let is_shared = !cluster.has(Feature::DatabaseTokens).await?;
        Token::new(name, self.database_id.unwrap_or_default(), is_shared)
    }

    /// Gives the open block a commit token, which neither `RESET` nor `ROLLBACK TO` removes. The
    /// token is the value as given, not the trimmed value of the setting.
    pub(crate) async fn set_token(
        &mut self,
        cluster: &Cluster,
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
        if id_in(&token).is_some() {
            let message = format!("the commit token \"{token}\" is reserved for a transaction id");
            return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
        }
        if open.token.as_ref().is_some_and(|before| before.name() != token) {
            return Err(not_now("the transaction has another commit token"));
        }
        if !open.savepoints.is_empty() {
            return Err(not_now("a commit token is set before the first savepoint"));
        }
        let token = self.token_named(cluster, &token).await?;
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

    /// Adds the rows of the token and of the id, if any, to the writes of the commit.
    pub(crate) fn write_token(&self, open: &Open) -> Result<(), SqlError> {
        open.txn.write_id()?;
        let Some(token) = &open.token else { return Ok(()) };
        open.txn.write_token(token)?;
        self.kv.sweep_tokens_sometimes();
        Ok(())
    }

    /// Runs `SELECT txn_status('token')`.
    pub(crate) async fn txn_status(
        &self,
        cluster: &Cluster,
        call: &TxnStatusCall,
        params: &[Datum<'static>],
    ) -> Result<RowSource, SqlError> {
        let token = self.token_named(cluster, &given(&call.token, params)?).await?;
        let status = self.kv.token_status(&token).await?;
        let rows = vec![vec![status.word().to_string()]];
        Ok(RowSource::of_texts(&[&call.column], rows))
    }
}

/// The result columns of the call.
pub(crate) fn columns(call: &TxnStatusCall) -> Arc<[OutColumn]> {
    columns_of(&[&call.column], PgType::Text)
}

/// The parameter types of the call.
pub(crate) fn parameters(call: &TxnStatusCall) -> &'static [PgType] {
    match call.token {
        TokenSource::Parameter => &[PgType::Text],
        TokenSource::Text(_) => &[],
    }
}

fn given(source: &TokenSource, params: &[Datum<'static>]) -> Result<String, SqlError> {
    match (source, params.first()) {
        (TokenSource::Text(text), _) => Ok(text.clone()),
        (TokenSource::Parameter, Some(Datum::Bytes(text))) => {
            Ok(String::from_utf8_lossy(text).into_owned())
        }
        (TokenSource::Parameter, _) => {
            let message = "the transaction that is asked about must not be NULL";
            Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message))
        }
    }
}
