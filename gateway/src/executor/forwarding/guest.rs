//! Runs a statement that another node has forwarded (rules G3 and G4), and has the steps that
//! the statements of blocks share with those.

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
use quorate_proto::pb;
use quorate_proto::pb::statement_response::Outcome as Remote;

use super::{MESSAGE_BYTES_MAX, messages};
use crate::Gateway;
use crate::executor::{Executor, Outcome, Params, PreparedStatement, SessionSettings, Situation};

/// The classes of the errors that a statement would also get in its own session.
const FINAL_ERRORS: [&str; 7] = ["21", "22", "23", "27", "44", "55P03", "P0"];

/// Whether an error needs no second run.
pub(super) fn is_final(error: &SqlError) -> bool {
    let is_of_class = |class: &&str| error.sqlstate.code().starts_with(class);
    FINAL_ERRORS.iter().any(is_of_class) && error.position.is_none()
}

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
        guest.txn.database_id = session.database_id.map(ObjectId);
        guest.txn.login = guest.client.role.unwrap_or_default();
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
        let statement = statement.filter(|statement| statement.kind == StatementKind::Plan);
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
        self.stand_in_for(request, limit);
        let running = self.run_uncommitted(prepared, request, attempts.had_conflict);
        let ran = runtime::within(limit, running).await;
        let (error, effects) = match self.take_effects(ran) {
            (Ok(response), pb::StatementResponse { notices, sequences, .. }) => {
                let response = pb::StatementResponse { notices, sequences, ..response };
                let Err(error) = self.commit_forwarded(request, &response, attempts).await else {
                    return Ok(response);
                };
                let pb::StatementResponse { notices, sequences, .. } = response;
                (error, pb::StatementResponse { notices, sequences, ..Default::default() })
            }
            (Err(error), effects) => (error, effects),
        };
        self.abandon_forwarded();
        let ended = |outcome: Remote| pb::StatementResponse {
            outcome: outcome.into(),
            ..pb::StatementResponse::default()
        };
        match error.sqlstate {
            SqlState::QUERY_CANCELED | SqlState::ADMIN_SHUTDOWN => Ok(ended(Remote::Unsuited)),
            SqlState::STATEMENT_COMPLETION_UNKNOWN => Ok(ended(Remote::Unknown)),
            _ if is_final(&error) => {
                // Hidden quotes are not sent.
                let error = self.privileges().redact(&error);
                Ok(pb::StatementResponse { error: Some(messages::error(error)), ..effects })
            }
            _ => Err(error),
        }
    }

    /// Takes the identity of the session that has sent a request.
    pub(super) fn stand_in_for(&mut self, request: &pb::StatementRequest, limit: Duration) {
        self.client.backend_pid = request.pid;
        self.txn.origin = Some(quorate_proto::NodeId(request.from_node));
        self.client.interrupts.set_timeout(Some(limit));
    }

    /// Returns the result of a run, and its notices and sequence values. A run that has timed out
    /// or has needed its own session ends with `57014`.
    pub(super) fn take_effects(
        &mut self,
        ran: Option<Result<pb::StatementResponse, SqlError>>,
    ) -> (Result<pb::StatementResponse, SqlError>, pb::StatementResponse) {
        let is_refused = self.guest.as_deref().is_some_and(Guest::take_refusal);
        let notices = self.take_notices().into_iter().map(messages::notice).collect();
        let sequences = self.sequences.take();
        let effects = pb::StatementResponse { notices, sequences, ..Default::default() };
        (ran.filter(|_| !is_refused).unwrap_or_else(|| Err(unsuited())), effects)
    }

    /// Commits under the next id of the request's ticket, with the response as the receipt.
    async fn commit_forwarded(
        &mut self,
        request: &pb::StatementRequest,
        response: &pb::StatementResponse,
        attempts: &mut Attempts,
    ) -> Result<(), SqlError> {
        let txn = &self.txn.running()?.txn;
        if txn.has_writes() {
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
        let situation =
            Situation { can_repeat: true, had_conflict, is_text: true, ..Situation::default() };
        let response = self.run_for_rows(prepared, request, situation).await?;
        self.statement_ended(response.row_count());
        // Deferred triggers may wait, and may need the session.
        self.before_commit().await?;
        self.check_notices()?;
        let costs = Some(self.statement_costs()?);
        Ok(pb::StatementResponse { outcome: Remote::Done.into(), costs, ..response })
    }

    /// Runs a statement, and returns its tag and its rows.
    pub(super) async fn run_for_rows(
        &mut self,
        prepared: &Arc<PreparedStatement>,
        request: &pb::StatementRequest,
        situation: Situation,
    ) -> Result<pb::StatementResponse, SqlError> {
        let params = request.parameters.iter().cloned().map(messages::datum_of);
        let params = params.collect::<Result<Params, _>>()?;
        let (tag, mut source) = match self.run(prepared, params, situation).await? {
            Outcome::Rows(rows) => (None, Some(rows)),
            Outcome::Command { tag, rows } => (Some(tag), rows),
            Outcome::Empty | Outcome::Copy(_) => return Err(unsuited()),
        };
        // A schema change may have reached only one of the two nodes.
        let types =
            prepared.latest.lock().as_ref().map(|planned| messages::types_of(&planned.plan));
        if types.as_ref() != Some(&request.types) {
            return Err(unsuited());
        }
        let mut rows = Vec::new();
        let mut bytes = 0;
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
        Ok(pb::StatementResponse { tag, rows, ..Default::default() })
    }

    pub(super) fn check_notices(&self) -> Result<(), SqlError> {
        if self.notices.bytes() > MESSAGE_BYTES_MAX { Err(unsuited()) } else { Ok(()) }
    }

    pub(super) fn statement_costs(&self) -> Result<pb::StatementCosts, SqlError> {
        let txn = &self.txn.running()?.txn;
        let Costs { ranges, rpc_rounds, rows_read, .. } = txn.costs();
        Ok(pb::StatementCosts { ranges, rpc_rounds, rows_read, has_writes: txn.has_writes() })
    }
}

/// Stands for every reason why such a statement is better run in its own session.
fn unsuited() -> SqlError {
    Guest::default().refusal()
}
