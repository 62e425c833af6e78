//! Runs a statement that another node has forwarded (rule G3).

use std::sync::Arc;
use std::time::Duration;

use prost::Message as _;
use quorate_kvclient::runtime;
use quorate_planner::catalog::ObjectId;
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::parse::StatementKind;
use quorate_planner::session::guest::Guest;
use quorate_proto::pb::{self, statement_response::Outcome as Remote};

use super::{MESSAGE_BYTES_MAX, messages};
use crate::Gateway;
use crate::executor::{Executor, Outcome, Params, PreparedStatement, SessionSettings, Situation};

impl Executor {
    /// Opens a stand-in for a session of another node, which has checked its login and settings.
    ///
    /// # Errors
    /// The description is malformed.
    pub fn open_guest(gateway: Arc<Gateway>, session: &[u8]) -> Result<Self, SqlError> {
        let session = pb::ForwardingSession::decode(session)
            .map_err(|error| SqlError::internal(error.to_string()))?;
        let settings = session.setting_names.into_iter().zip(session.setting_values);
        let settings = SessionSettings::of(&session.user, settings);
        let home = session.database.map(Arc::from);
        let mut guest = Self::with_settings(gateway, session.user, home, settings);
        (guest.client.role, guest.guest) = (session.role.map(ObjectId), Some(Arc::default()));
        Ok(guest)
    }

    /// Prepares a forwarded statement.
    ///
    /// # Errors
    /// As for [`Executor::prepare`].
    pub async fn prepare_forwarded(
        &mut self,
        request: &pb::StatementRequest,
    ) -> Result<Arc<PreparedStatement>, SqlError> {
        let statement = self.split(&request.text)?.pop();
        // The client has had the notices about the text.
        self.take_notices();
        let statement = statement.filter(|it| it.kind == StatementKind::Plan);
        let statement = statement.ok_or_else(|| SqlError::internal("not a forwarded statement"))?;
        self.prepare_described(statement, &request.declared_types).await
    }

    /// Makes one attempt at a forwarded statement. Only its commit may take longer than `limit`.
    ///
    /// # Errors
    /// The error of an attempt that has committed nothing, and could succeed in another one.
    pub async fn run_forwarded(
        &mut self,
        (prepared, request): (&Arc<PreparedStatement>, &pb::StatementRequest),
        limit: Duration,
        had_conflict: bool,
    ) -> Result<pb::StatementResponse, SqlError> {
        self.client.backend_pid = request.pid;
        self.client.interrupts.set_timeout(Some(limit));
        let ran =
            runtime::within(limit, self.run_uncommitted(prepared, request, had_conflict)).await;
        let is_refused = self.guest.as_deref().is_some_and(Guest::take_refusal);
        let done = match ran.filter(|_| !is_refused) {
            Some(Ok(response)) => self.finish_implicit().await.map(|()| response),
            Some(Err(error)) => Err(error),
            None => Err(unsuited()),
        };
        if done.is_err() {
            self.abandon_forwarded();
        }
        let (notices, sequences) = (self.take_notices(), self.sequences.take());
        let ended = |outcome: Remote| pb::StatementResponse {
            outcome: outcome.into(),
            ..pb::StatementResponse::default()
        };
        match done {
            Ok(response) => {
                let notices = notices.into_iter().map(messages::notice).collect();
                Ok(pb::StatementResponse { notices, sequences, ..response })
            }
            Err(error) if error.sqlstate == SqlState::QUERY_CANCELED => Ok(ended(Remote::Unsuited)),
            Err(error) if error.sqlstate == SqlState::STATEMENT_COMPLETION_UNKNOWN => {
                Ok(ended(Remote::Unknown))
            }
            Err(error) => Err(error),
        }
    }

    /// Rolls back what an attempt has done, and gives up its locks.
    pub fn abandon_forwarded(&mut self) {
        self.fail();
        self.txn.locks.back_to(0);
    }

    async fn run_uncommitted(
        &mut self,
        prepared: &Arc<PreparedStatement>,
        request: &pb::StatementRequest,
        had_conflict: bool,
    ) -> Result<pb::StatementResponse, SqlError> {
        let params = request.parameters.iter().cloned().map(messages::datum_of);
        let params = params.collect::<Result<Params, _>>()?;
        let situation =
            Situation { can_repeat: true, had_conflict, is_text: true, ..Situation::default() };
        let (tag, mut source) = match self.run(prepared, params, situation).await? {
            Outcome::Rows(rows) => (None, Some(rows)),
            Outcome::Command { tag, rows } => (Some(tag), rows),
            Outcome::Empty | Outcome::Copy(_) => return Err(unsuited()),
        };
        // A schema change may have reached only one of the two nodes.
        let types = prepared.latest.lock().as_ref().map(|it| messages::types_of(&it.plan));
        if types.as_ref() != Some(&request.types) {
            return Err(unsuited());
        }
        let (mut rows, mut bytes) = (Vec::new(), 0);
        while let Some(source) = &mut source
            && source.next().await?
        {
            let row = pb::SqlRow { values: source.values().map(messages::value).collect() };
            bytes += 1 + row.encoded_len();
            if bytes > MESSAGE_BYTES_MAX {
                return Err(unsuited());
            }
            rows.push(row);
        }
        let changed = tag.as_deref().and_then(|tag| tag.rsplit(' ').next()?.parse().ok());
        self.statement_ended(changed.unwrap_or(rows.len()));
        // Deferred triggers may wait, and may need the session.
        self.before_commit().await?;
        if self.notices.bytes() > MESSAGE_BYTES_MAX {
            return Err(unsuited());
        }
        Ok(pb::StatementResponse { outcome: Remote::Done.into(), tag, rows, ..Default::default() })
    }
}

/// Stands for every reason why such a statement is better run in its own session.
fn unsuited() -> SqlError {
    Guest::default().refusal()
}
