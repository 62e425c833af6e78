//! Runs a prepared statement: checks that it is allowed, and executes its plan in the open
//! transaction.

use std::sync::Arc;

use quorate_kvclient::{Txn, runtime};
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::kv::KvTxn as _;
use quorate_planner::parse::{Statement, StatementKind};
use quorate_planner::plan::{ExecContext, Execution, Prepared, Settings};
use quorate_planner::session::SessionValues;
use quorate_planner::session::context::RunContext;
use quorate_planner::session::nested::Admit;
use quorate_planner::session::settings::SettingsAccess;
use quorate_services::sequences;
use quorate_txn::injected_bugs::Bug;

use super::attempts::{Attempt, End, Next, Reasons, Restarts};
use super::certainty::{Restart, is_query};
use super::planning::StatementPlanner;
use super::prepared::PreparedStatement;
use super::requests::Serving;
use crate::config::LONG_READ_AFTER;
use crate::executor::outcome::Outcome;
use crate::executor::privileges::Privileges;
use crate::executor::rows::{Params, RowSource};
use crate::executor::transaction::State;
use crate::executor::{Executor, Situation};

impl Executor {
    /// Binds a session that was admitted under an unknown name to the role that has got this name.
    /// Otherwise it would be the first role again when that one is dropped or renamed.
    pub(super) fn adopt_namesake(&mut self) {
        if self.client.role.is_some() {
            return;
        }
        let named = self.txn.catalog().access().role_named(&self.client.user).map(|role| role.id);
        // The session's own transaction may yet roll its `CREATE ROLE` back.
        let is_committed = |id: &_| self.gateway.catalog().current().access().role(*id).is_some();
        if let Some(id) = named.filter(is_committed) {
            (self.client.role, self.txn.login) = (Some(id), id);
            self.client.activity.set_role(id);
        }
    }

    /// Runs a statement.
    ///
    /// # Errors
    /// Any error of the statement.
    pub async fn run(
        &mut self,
        prepared: &Arc<PreparedStatement>,
        params: Params,
        situation: Situation,
    ) -> Result<Outcome, SqlError> {
        self.situation = situation;
        self.has_committed &= self.nesting.depth > 0;
        self.advisory.check()?;
        self.releases.done().await;
        let statement = &prepared.statement;
        let now_us = self.gateway.kv().clock().physical().to_micros();
        self.client.activity.set_active(&statement.text, now_us);
        self.txn.check_database()?;
        self.adopt_namesake();
        self.note_temporary();
        if self.temporary.is_stored {
            Box::pin(self.check_temporary()).await?;
        }
        self.txn.refuse_when_failed(statement)?;
        if self.nesting.depth == 0 {
            self.statement_time_us = now_us;
            self.txn.forget_reads();
            self.sequences.end_statement();
        }
        self.log_statement(prepared);
        self.update_plan_settings(statement);
        // A command may run the statements of routines.
        self.read_past_catalog().await;
        if let StatementKind::TxnStatus(call) = &statement.kind {
            let rows = self.txn.txn_status(&self.gateway.cluster, call, &params);
            return Box::pin(rows).await.map(Outcome::Rows);
        }
        if let (StatementKind::Declare(declare), Some(query)) = (&statement.kind, &prepared.query) {
            let text = statement.text.clone();
            return Box::pin(self.declare(declare, text, query, params)).await;
        }
        let Some(described) = &prepared.plan else {
            // Boxed like all rare paths, to keep this future small: it is moved for every
            // statement.
            let ended = Box::pin(self.command_in_pipeline(prepared)).await;
            self.client.audit_command(&self.settings, statement, ended.as_ref().err());
            self.txn.locks.released().await;
            return ended;
        };
        self.gateway.check_clock()?;
        if self.advisory.is_in_doubt() {
            Box::pin(self.advisory.settle_doubt()).await?;
        }
        if matches!(self.txn.state, State::Idle) {
            self.begin_implicit();
        }
        self.txn.note_leading_change(false);
        self.txn.apply_as_of(&self.settings, statement)?;
        let mut params = match &prepared.args {
            Some(args) => Box::pin(self.argument_values(prepared, args)).await?,
            None => params,
        };
        let (plan, has_passed) = match self.enter_passed_plan(prepared) {
            Some(plan) => (plan, true),
            None => (self.current_plan_to_run(prepared, described).await?, false),
        };
        if situation.is_tentative && plan.short_write(self.txn.running()?.catalog()).is_none() {
            return Err(SqlError::internal("a new plan has to run by itself"));
        }
        self.lock_unless_repeatable(&plan).await?;
        if let Some((cursor, table)) = &plan.current_of {
            let (key, scan) = self.cursors.current(cursor, table)?;
            scan.check_policies(table, self.privileges().role, self.txn.running()?)?;
            let key = Box::pin(scan.find(key, self.txn.running()?)).await?;
            params = params.iter().cloned().chain([key]).collect();
        }
        if plan.shows_statistics {
            Box::pin(self.gateway.analyzer.load()).await;
        }
        self.execute_here_or_at_leader(prepared, (&plan, has_passed), params).await
    }

    /// Runs a command. If it cannot share a transaction with the schema changes that lead its
    /// pipeline, those commit first.
    async fn command_in_pipeline(
        &mut self,
        prepared: &Arc<PreparedStatement>,
    ) -> Result<Outcome, SqlError> {
        let situation = self.situation;
        let follows_changes = self.nesting.depth == 0
            && matches!(&self.txn.state, State::Implicit(open) if open.leads_pipeline);
        loop {
            let done = self.command(prepared).await;
            let needs_own = |error: &SqlError| error.sqlstate == SqlState::ACTIVE_SQL_TRANSACTION;
            if !(follows_changes && done.as_ref().is_err_and(needs_own)) || self.txn.is_idle() {
                return done;
            }
            self.finish_implicit().await?;
            self.situation = Situation { may_be_followed: false, ..situation };
        }
    }

    async fn execute_here_or_at_leader(
        &mut self,
        prepared: &PreparedStatement,
        (plan, has_passed): (&Arc<Prepared>, bool),
        params: Params,
    ) -> Result<Outcome, SqlError> {
        let (statement, situation) = (&prepared.statement, self.situation);
        let destination = match has_passed && plan.needs_one_call() {
            true => None,
            false => self.destination_in_block(prepared, plan, &params),
        };
        let is_lone_read = self.begin_execution(statement, plan, has_passed).await?;
        if let Some(destination) = destination
            && let Some(outcome) =
                Box::pin(self.forward_in_block(prepared, &params, destination)).await?
        {
            return Ok(outcome);
        }
        let portions = situation.in_portions && plan.writes_by().is_none();
        if has_passed
            && let Some(outcome) = self.attempt_flat((statement, plan), &params, portions).await?
        {
            return Ok(outcome);
        }
        match self.make_attempts(statement, plan, params, portions, is_lone_read).await? {
            Outcome::Command { tag, rows: Some(rows) }
                if situation.is_last && plan.analyzes_write() =>
            {
                Ok(Outcome::Command { tag, rows: Some(Box::pin(self.with_commit(rows)).await?) })
            }
            other => Ok(other),
        }
    }

    /// Commits the autocommit write under an `EXPLAIN ANALYZE`, and adds the commit's costs to the
    /// output.
    async fn with_commit(&mut self, mut rows: RowSource) -> Result<RowSource, SqlError> {
        let (State::Implicit(open), Some(mut report)) = (&self.txn.state, rows.report.take())
        else {
            return Ok(rows);
        };
        let (txn, before) = (open.txn.clone(), open.txn.stats());
        self.finish_implicit().await?;
        report.add_commit(txn.stats().since(&before));
        Ok(RowSource::new(rows.columns, report.rows()))
    }

    /// An autocommit statement that cannot be retried after a conflict locks its rows from the
    /// start, and those that its transaction has already written. That includes one which may
    /// release an advisory lock. So does one with triggers or volatile routines: their statements
    /// rely on those locks for what they read, and the commit does not check that. The first
    /// statement of a pipeline locks too, because the next one ends its chance of a retry.
    async fn lock_unless_repeatable(&self, plan: &Prepared) -> Result<(), SqlError> {
        let stays_repeatable = self.situation.can_repeat && !self.situation.may_be_followed;
        let may_unlock = || {
            (plan.asks_for_advisory_locks() || plan.may_call_routines())
                && self.advisory.holds_any()
        };
        match &self.txn.state {
            State::Implicit(open)
                if (!stays_repeatable || plan.can_nest() || may_unlock())
                    && !open.txn.locks_before_writing() =>
            {
                Box::pin(open.txn.lock_written()).await
            }
            _ => Ok(()),
        }
    }

    /// Takes the relations of a plan. Returns `false` if its statement must be planned again.
    async fn enter_plan(&mut self, plan: &Prepared, of: &Statement) -> Result<bool, SqlError> {
        if self.txn.is_unconfirmed(plan) && Box::pin(self.txn.renew_catalog()).await? {
            return Ok(false);
        }
        Ok(!self.txn.use_newest_code(plan)
            && self.txn.enter(&plan.demands.relations, (&self.settings, &of.text)).await?)
    }

    /// The plan of a prepared statement for the open transaction, which takes its relations.
    async fn current_plan_to_run(
        &mut self,
        prepared: &PreparedStatement,
        described: &Prepared,
    ) -> Result<Arc<Prepared>, SqlError> {
        let plan = loop {
            let plan = self.planner().current_plan(prepared).await?;
            if self.enter_plan(&plan, &prepared.statement).await? {
                break plan;
            }
        };
        let is_described = !self.situation.is_text || prepared.args.is_some();
        if is_described && !same_shape(described, &plan) {
            let message = "cached plan must not change result type";
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        // The values of an `EXECUTE` and of a forwarded statement have the current fields.
        if prepared.args.is_none() && self.guest.is_none() && !prepared.has_fields_of(&plan) {
            let message = "cached plan must not change the fields of a parameter";
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        Ok(plan)
    }

    /// Plans a statement for the open transaction, and takes its relations.
    pub(crate) async fn plan_to_run(
        &mut self,
        statement: &Statement,
    ) -> Result<Arc<Prepared>, SqlError> {
        loop {
            let plan = self.planner().plan(statement, &[]).await?;
            if self.enter_plan(&plan, statement).await? {
                return Ok(plan);
            }
        }
    }

    /// Like [`Self::plan_to_run`], for the stored query of a materialized view. Its names need no
    /// rights, so the session's own settings never get the flag: this future may be dropped.
    pub(crate) async fn plan_to_refresh(
        &mut self,
        query: &Statement,
    ) -> Result<Arc<Prepared>, SqlError> {
        self.planner().update_path();
        let mut options = Settings { refreshes: true, ..self.planner_settings.clone() };
        loop {
            let mut planner = StatementPlanner { options: &mut options, ..self.planner() };
            let plan = planner.plan(query, &[]).await?;
            if self.enter_plan(&plan, query).await? {
                return Ok(plan);
            }
        }
    }

    /// Executes a plan whose relations the open transaction has taken.
    pub(crate) async fn execute(
        &mut self,
        statement: &Statement,
        plan: &Arc<Prepared>,
        params: Params,
        portions: bool,
    ) -> Result<Outcome, SqlError> {
        let is_lone_read = self.begin_execution(statement, plan, false).await?;
        self.make_attempts(statement, plan, params, portions, is_lone_read).await
    }

    /// Admits a statement unless it `has_passed`, and starts it. Returns whether it is a lone read
    /// in its first attempt.
    async fn begin_execution(
        &mut self,
        statement: &Statement,
        plan: &Prepared,
        has_passed: bool,
    ) -> Result<bool, SqlError> {
        if !has_passed {
            self.read_past_catalog().await;
            self.admission().admit(&plan.demands, &*self.txn.running()?.txn)?;
        }
        let txn = &self.txn.running()?.txn;
        self.recorder.begin_statement(statement, txn, self.forwarding.observes());
        if self.txn.needs_certain_snapshot(&self.settings, self.situation.is_streamed) {
            Box::pin(txn.prepare_certain_snapshot()).await?;
        }
        self.begin_statement(statement, plan)
    }

    /// Runs a statement that has begun. If a row changes before the statement has locked it, the
    /// statement is rolled back and restarted (rule K4).
    pub(super) async fn make_attempts(
        &mut self,
        statement: &Statement,
        plan: &Arc<Prepared>,
        params: Params,
        portions: bool,
        is_lone_read: bool,
    ) -> Result<Outcome, SqlError> {
        let mut may_start_again = is_lone_read && !portions;
        let rehearses = self.settings.cached().rehearses_restarts && self.nesting.depth == 0;
        let with_writes = rehearses || restart_undoes_writes(plan);
        let is_read_committed = self.txn.running()?.txn.takes_snapshot();
        // Only a routine meets a schema change this late, and no write may outlast the attempt.
        let is_undone = plan.may_call_routines() && (with_writes || !plan.can_nest());
        let follows_catalog = is_read_committed && self.nesting.depth == 0 && is_undone;
        let looks_ahead = is_read_committed && !portions;
        let is_query = self.nesting.depth == 0 && self.guest.is_none() && is_query(plan);
        let allowed = Restarts { rehearses, follows_catalog, is_query };
        let mark = self.txn.running()?.mark(with_writes);
        let (checkpoint, mut restarts) = (self.checkpoint(), 0);
        let mut outcome = loop {
            if plan.asks_for_advisory_locks() || plan.may_call_routines() {
                let info = self.txn.statement_info(&self.settings, &statement.text);
                self.advisory.begins(info, self.situation.had_conflict || restarts > 0);
            }
            let mut serving = plan.can_nest().then(Box::<Serving>::default);
            let values = self.values_for(plan, serving.as_deref())?;
            let context = self.context(values, portions)?;
            let context = ExecContext { params: params.to_vec(), ..context };
            let outcome = match &mut serving {
                Some(serving) => {
                    let run = attempt(plan, context, statement, looks_ahead);
                    Box::pin(self.serving(serving, &plan.demands, run)).await
                }
                None if std::mem::take(&mut may_start_again) => {
                    let read = attempt(plan, context, statement, true);
                    let Some(outcome) = unless_long(read, &self.txn.running()?.txn).await else {
                        self.return_to(&checkpoint);
                        self.txn.start_again();
                        continue;
                    };
                    outcome
                }
                None => attempt(plan, context, statement, looks_ahead).await,
            };
            let has_run_commands =
                serving.is_some_and(|serving| serving.requests.link.commands_run() > 0);
            let next = allowed.after(Attempt {
                earlier: restarts,
                end: End::of(&outcome),
                can_be_undone: !has_run_commands && self.can_return_to(&checkpoint),
                can_be_rehearsed: rehearses && self.can_rehearse(&checkpoint),
                has_changed_slots: self.has_changed_slots(&checkpoint),
            });
            if next == Next::Finish {
                break outcome;
            }
            self.txn.running()?.roll_back(mark);
            let Next::Retry(reasons) = next else { break outcome };
            if !Box::pin(self.prepare_restart(reasons)).await? {
                break outcome;
            }
            self.return_to(&checkpoint);
            restarts += 1;
        };
        if restarts > 0 {
            self.advisory.release_kept();
        }
        self.txn.running()?.release(mark);
        match &outcome {
            Ok(_) => self.txn.running()?.txn.mark_returned(),
            Err(error) => self.statement_failed(error),
        }
        if portions && let Ok(Outcome::Rows(rows)) = &mut outcome {
            rows.set_in_use(self.in_use.as_ref());
        }
        if is_query && let Ok(Outcome::Rows(rows)) = &mut outcome {
            let plan = plan.clone();
            let mark = mark.without_writes();
            self.restart = Some(Restart { plan, params, portions, checkpoint, mark });
            rows.has_restart = !Bug::RowsSentUncertain.is_injected();
        }
        outcome
    }

    /// Prepares the transaction for another attempt. Returns `false` if nothing speaks for one.
    async fn prepare_restart(&mut self, reasons: Reasons) -> Result<bool, SqlError> {
        Ok(self.txn.was_overtaken()
            || reasons.newer_catalog && self.txn.restart_with_newer_catalog()
            || reasons.rehearsal
            || reasons.certain_snapshot && self.restart_with_certainty().await?)
    }

    /// Starts a statement in the open transaction. Returns whether it is a lone read in its first
    /// attempt.
    fn begin_statement(
        &mut self,
        statement: &Statement,
        plan: &Prepared,
    ) -> Result<bool, SqlError> {
        let is_alone = self.situation.can_repeat
            && self.nesting.depth == 0
            && self.txn.is_implicit()
            && !self.txn.running()?.txn.has_begun();
        self.txn.next_statement(&self.settings, &statement.text);
        if let Some(asked) = self.situation.asked_at.filter(|_| is_alone) {
            self.txn.running()?.txn.was_asked_at(asked);
            return Ok(false);
        }
        let takes_locks = plan.locks_rows().is_some() || plan.asks_for_advisory_locks();
        Ok(is_alone && plan.writes_by().is_none() && !takes_locks)
    }

    fn values_for(
        &mut self,
        plan: &Prepared,
        serving: Option<&Serving>,
    ) -> Result<Arc<SessionValues>, SqlError> {
        if !plan.may_call_routines() {
            return self.plain_session_values();
        }
        self.in_use = Some(self.settings_in_use());
        self.session_values(Some(self.nested_admission()), serving).map(Arc::new)
    }

    pub(super) fn context(
        &self,
        session: Arc<SessionValues>,
        portions: bool,
    ) -> Result<ExecContext, SqlError> {
        let open = self.txn.running()?;
        // The statement must not see writes made between its portions.
        let txn = if portions { open.txn.view() } else { open.txn.clone() };
        let (catalog, nesting) = (open.catalog().clone(), self.nesting);
        Ok(ExecContext { txn, params: Vec::new(), session, catalog, nesting })
    }

    pub(super) fn session_values(
        &self,
        admission: Option<Arc<dyn Admit>>,
        serving: Option<&Serving>,
    ) -> Result<SessionValues, SqlError> {
        let open = self.txn.running()?;
        let begun = open.txn.begun_at().to_micros();
        let privileges = self.privileges();
        let given = self.client.session_user(&self.settings);
        let session_user = privileges.session_name(given).to_owned();
        let user = privileges.current_name(&self.settings, given).to_owned();
        let Privileges { role, newer, .. } = privileges;
        let context = RunContext {
            role,
            user,
            session_user,
            catalog: open.catalog().clone(),
            path: self.planner_settings.path.clone(),
            restriction: self.restriction,
        };
        Ok(SessionValues {
            context,
            database: self.client.database.clone(),
            backend_pid: self.client.backend_pid,
            txn_time_us: begun,
            statement_time_us: self.statement_time_us,
            node_started_us: self.gateway.began.to_micros(),
            style: self.settings.style(),
            settings: self.in_use.clone().map(|in_use| in_use as Arc<dyn SettingsAccess>),
            sequences: Some(Arc::new(
                sequences::Access::new(
                    self.gateway.sequences.clone(),
                    open.catalog().clone(),
                    self.sequences.clone(),
                    role,
                )
                .with_rights_of(newer)
                .with_temporary_schema(Some(self.temporary.schema.clone()))
                .read_only_if(self.restrictions().read_only)
                .after_restarts(&open.txn, &open.schema.restarted),
            )),
            notify: Some(open.notifications.clone()),
            channels: self.channels.names(),
            activity: Some(self.gateway.sessions.clone()),
            audit: Some(self.client.activity.clone()),
            node: Some(self.gateway.cluster.clone()),
            subscriptions: Some(self.gateway.clone()),
            reports: Some(self.gateway.clone()),
            statistics: Some(self.gateway.planner().statistics().clone()),
            addresses: self.client.addresses,
            advisory: Some(self.advisory.clone()),
            slots: Some(self.slots.clone()),
            row_numbers: Some(self.row_numbers.clone()),
            deferred: Some(open.deferred.clone()),
            routines: admission.as_ref().map(|_| {
                self.gateway.planner().routines(
                    &self.planner_settings,
                    serving.map(|serving| serving.requests.link.clone()),
                )
            }),
            admission,
            notices: Some(self.notices.clone()),
            interrupt: Some(self.client.interrupts.clone()),
            guest: self.guest.clone(),
        })
    }

    /// The surroundings for work of the current statement that has no plan of its own.
    /// Its routines may post requests.
    pub(crate) fn surroundings_for(
        &self,
        serving: Option<&Serving>,
    ) -> Result<ExecContext, SqlError> {
        self.context(Arc::new(self.session_values(Some(self.nested_admission()), serving)?), false)
    }
}

/// Whether a statement may have written when it is restarted. One that calls no routine acquires
/// its last lock before it buffers its first write, and one without relations is never restarted.
fn restart_undoes_writes(plan: &Prepared) -> bool {
    let locks = plan.writes_by().is_some() || plan.locks_rows().is_some();
    (plan.can_nest() && !plan.demands.relations.is_empty() || plan.may_call_routines() && locks)
        && !Bug::RestartKeepsWrites.is_injected()
}

/// Runs a lone read until its first row. If that takes long, its snapshot moves out of its
/// uncertainty window. Returns `None` if it cannot, and the read must start again (rule R2).
async fn unless_long<T>(read: impl Future<Output = T>, txn: &Txn) -> Option<T> {
    let is_stuck = async {
        runtime::pause(LONG_READ_AFTER).await;
        let is_exposed = txn.has_uncertainty() && txn.kv().sender().connector().nodes().len() > 1;
        if !is_exposed || Box::pin(txn.move_to_now()).await.is_ok_and(|has_moved| has_moved) {
            std::future::pending::<()>().await;
        }
    };
    tokio::select! {
        biased;
        done = read => Some(done),
        () = is_stuck => None,
    }
}

/// Makes one attempt at a statement. A statement that takes any locks acquires them all before it
/// returns a row, because it may have to be restarted. With `looks_ahead`, any other
/// statement can be restarted until it has its first row.
async fn attempt(
    plan: &Prepared,
    context: ExecContext,
    statement: &Statement,
    looks_ahead: bool,
) -> Result<Outcome, SqlError> {
    let execution = plan.execute(context, &statement.lifted).await?;
    outcome_of(plan, execution, looks_ahead).await
}

/// The end of such an attempt.
pub(super) async fn outcome_of(
    plan: &Prepared,
    execution: Execution,
    looks_ahead: bool,
) -> Result<Outcome, SqlError> {
    let columns = plan.columns.clone().unwrap_or_default();
    Ok(match execution {
        Execution::Rows(stream)
            if plan.asks_for_advisory_locks() || plan.locks_rows().is_some() =>
        {
            Outcome::Rows(RowSource::taken(columns, stream).await?)
        }
        Execution::Rows(stream) => {
            let mut rows = RowSource::new(columns, stream);
            if looks_ahead {
                rows.is_exhausted().await?;
            }
            Outcome::Rows(rows)
        }
        Execution::Explained(report) => {
            let mut rows = RowSource::new(columns, report.rows());
            rows.report = Some(report);
            Outcome::Command { tag: String::from("EXPLAIN"), rows: Some(rows) }
        }
        Execution::Command { tag, returning } => {
            Outcome::Command { tag, rows: returning.map(|stream| RowSource::new(columns, stream)) }
        }
    })
}

pub(super) fn same_shape(a: &Prepared, b: &Prepared) -> bool {
    match (&a.columns, &b.columns) {
        _ if std::ptr::eq(a, b) => true,
        (Some(a), Some(b)) => a.iter().map(|c| c.ty.oid()).eq(b.iter().map(|c| c.ty.oid())),
        (a, b) => a.is_none() && b.is_none(),
    }
}
