//! Runs a statement that another node has forwarded (rules G3 and G4).

use std::sync::Arc;
use std::time::Duration;

use prost::Message as _;
use quorate_kvclient::costs::Costs;
use quorate_kvclient::runtime;
use quorate_kvclient::tickets::Ticket;
use quorate_planner::catalog::ObjectId;
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::parse::StatementKind;
use quorate_planner::session::guest::Guest;
use quorate_proto::pb::{self, statement_response::Outcome as Remote};

use super::{MESSAGE_BYTES_MAX, messages};
use crate::Gateway;
use crate::executor::{Executor, Outcome, Params, PreparedStatement, SessionSettings, Situation};

/// The classes of the errors that a statement would also get in its own session.
const FINAL_ERRORS: [&str; 7] = ["21", "22", "23", "27", "44", "55P03", "P0"];

/// The attempts at a forwarded statement that have failed.
#[derive(Debug, Default)]
pub(crate) struct Attempts {
    /// Whether an attempt has lost a conflict.
    pub had_conflict: bool,
    /// The attempts that have used an id of the ticket.
    commits: u8,
}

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
    pub(crate) async fn run_forwarded(
        &mut self,
        (prepared, request): (&Arc<PreparedStatement>, &pb::StatementRequest),
        limit: Duration,
        attempts: &mut Attempts,
    ) -> Result<pb::StatementResponse, SqlError> {
        self.client.backend_pid = request.pid;
        self.txn.origin = Some(quorate_proto::NodeId(request.from_node));
        self.client.interrupts.set_timeout(Some(limit));
        let running = self.run_uncommitted(prepared, request, attempts.had_conflict);
        let ran = runtime::within(limit, running).await;
        let is_refused = self.guest.as_deref().is_some_and(Guest::take_refusal);
        let notices = self.take_notices().into_iter().map(messages::notice).collect();
        let effects = pb::StatementResponse {
            notices,
            sequences: self.sequences.take(),
            ..Default::default()
        };
        let (error, effects) = match ran.filter(|_| !is_refused) {
            Some(Ok(response)) => {
                let pb::StatementResponse { notices, sequences, .. } = effects;
                let response = pb::StatementResponse { notices, sequences, ..response };
                let Err(error) = self.commit_forwarded(request, &response, attempts).await else {
                    return Ok(response);
                };
                let pb::StatementResponse { notices, sequences, .. } = response;
                (error, pb::StatementResponse { notices, sequences, ..Default::default() })
            }
            Some(Err(error)) => (error, effects),
            None => (unsuited(), effects),
        };
        self.abandon_forwarded();
        let ended = |outcome: Remote| pb::StatementResponse {
            outcome: outcome.into(),
            ..pb::StatementResponse::default()
        };
        let is_final = FINAL_ERRORS.iter().any(|class| error.sqlstate.code().starts_with(class));
        match error.sqlstate {
            SqlState::QUERY_CANCELED => Ok(ended(Remote::Unsuited)),
            SqlState::STATEMENT_COMPLETION_UNKNOWN => Ok(ended(Remote::Unknown)),
            _ if is_final && error.position.is_none() => {
                Ok(pb::StatementResponse { error: Some(messages::error(error)), ..effects })
            }
            _ => Err(error),
        }
    }

    /// Commits under the next id of the request's ticket, with the response as the receipt.
    async fn commit_forwarded(
        &mut self,
        request: &pb::StatementRequest,
        response: &pb::StatementResponse,
        attempts: &mut Attempts,
    ) -> Result<(), SqlError> {
        let txn = &self.txn.running()?.txn;
        // From format 24 on, a request without a ticket must not write.
        if txn.has_writes() && (request.ticket.is_some() || request.range_version != 0) {
            let ticket = request.ticket.as_ref().and_then(Ticket::from_pb).ok_or_else(unsuited)?;
            let receipt = ticket.receipt(attempts.commits, response.encode_to_vec().into());
            txn.commit_with(receipt.ok_or_else(unsuited)?);
            attempts.commits += 1;
        }
        let committed = self.finish_implicit().await;
        self.take_notices();
        committed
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
        let response = pb::StatementResponse { tag, rows, ..Default::default() };
        self.statement_ended(response.row_count());
        // Deferred triggers may wait, and may need the session.
        self.before_commit().await?;
        if self.notices.bytes() > MESSAGE_BYTES_MAX {
            return Err(unsuited());
        }
        let txn = &self.txn.running()?.txn;
        let (Costs { ranges, rpc_rounds, rows_read, .. }, has_writes) =
            (txn.costs(), txn.has_writes());
        let costs = Some(pb::StatementCosts { ranges, rpc_rounds, rows_read, has_writes });
        Ok(pb::StatementResponse { outcome: Remote::Done.into(), costs, ..response })
    }
}

/// Stands for every reason why such a statement is better run in its own session.
fn unsuited() -> SqlError {
    Guest::default().refusal()
}
