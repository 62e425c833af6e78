//! Runs the statements of a session one at a time: settings, the open transaction, plans.
//!
//! # The life of a statement
//! 1. [`Executor::split`]: the text becomes statements with their fingerprints.
//! 2. [`Executor::prepare`]: a cached plan is found, or made against the catalog of this moment.
//! 3. [`Executor::run`]: an implicit transaction begins if none is open; the plan is executed with
//!    its parameters, or the command (DDL, `BEGIN`, `SET`, …) is carried out.
//! 4. [`RowSource`]: rows are pulled as the client takes them.
//! 5. [`Executor::finish_implicit`]: the implicit transaction commits
//!    ([`crate::kvclient::commit`]), before the client is told of success.

mod access;
mod activity;
mod adding;
pub(crate) mod advisory;
#[cfg(test)]
mod altering_tests;
mod backups;
mod blocks;
mod cached;
mod channels;
mod cluster;
mod commands;
mod commits;
pub(crate) mod contention;
mod copying;
mod cursors;
#[cfg(test)]
mod implicit_tests;
pub(crate) mod interrupt;
mod jobs;
mod known;
mod maintenance;
mod modes;
mod named;
mod notices;
mod open;
mod planning;
mod ready;
mod reports;
mod rights;
#[cfg(test)]
mod rights_tests;
mod rows;
mod savepoints;
mod schedules;
mod settings;
mod slow;
#[cfg(test)]
mod statistics_tests;
mod temporary;
#[cfg(test)]
mod tests;
mod timeline;
mod tokens;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use datafusion::arrow::util::display::array_value_to_string;
use datafusion::common::ScalarValue;
use quorate_planner::catalog::databases::{Home, missing};
use quorate_planner::catalog::named::is_temporary;
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::exec::SessionValues;
use quorate_planner::exec::settings::SettingsAccess;
use quorate_planner::infoschema::names_of;
use quorate_planner::kv::KvTxn as _;
use quorate_planner::parse::{Statement, StatementKind};
use quorate_planner::plan::{ExecContext, Execution, Prepared, Settings};
use quorate_planner::types::{PgType, Style};
use quorate_proto::Timestamp;

use crate::kvclient::Txn;
use crate::kvclient::statement_info::StatementInfo;
use crate::monitor::activity::Activity;
use crate::notifications::Listener;
use crate::schema::in_block::Releases;
use crate::{Gateway, sequences};
use advisory::Advisory;
use interrupt::Interrupts;
use open::Open;
use timeline::Timeline;

pub use copying::{Copying, Incoming};
pub use quorate_planner::plan::OutColumn;
pub use ready::Ready;
pub use rows::{RowSource, Written};
pub use settings::SessionSettings;

/// How often a statement is begun once more because rows it has locked were changed before.
const ATTEMPTS_MAX: usize = 100;

/// Values bound to a statement's parameters.
pub type Params = Vec<ScalarValue>;

/// What `ReadyForQuery` says.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Status {
    /// No transaction block.
    Idle,
    /// In a transaction block.
    InTransaction,
    /// In a transaction block that failed.
    Failed,
}

/// Something the client is told beside the result.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Notice {
    /// `NOTICE` or `WARNING`
    pub severity: &'static str,
    /// Its sort.
    pub sqlstate: SqlState,
    /// One line.
    pub message: String,
}

/// What a statement gave.
pub enum Outcome {
    /// There was no statement.
    Empty,
    /// A query's rows.
    Rows(RowSource),
    /// A command's tag, and rows where it returns some.
    Command {
        /// For instance `INSERT 0 1`.
        tag: String,
        /// `RETURNING`, `SHOW`, `EXPLAIN`
        rows: Option<RowSource>,
    },
    /// A file that goes to the client or comes from it.
    Copy(Copying),
}

/// The open transaction.
enum State {
    /// None.
    Idle,
    /// Of one statement (or of what comes before one `Sync`).
    Implicit(Open),
    /// Between `BEGIN` and its end.
    Block(Open),
    /// A block that failed: only its end is accepted, or going back to a savepoint if it has one.
    Failed(Option<Open>),
}

/// What the client said of itself.
pub struct Hello {
    /// Who it says it is.
    pub user: String,
    /// The database asked for; the user's name by default, as in Postgres.
    pub database: String,
    /// Settings from the packet and its `options`.
    pub settings: Vec<(String, String)>,
}

/// What the session knows of a statement that the executor runs.
#[derive(Debug, Clone, Copy, Default)]
pub struct Situation {
    /// It is one of several statements of a text: together they are a transaction.
    pub in_list: bool,
    /// It is a transaction of its own, and is run again if it loses a race.
    pub can_repeat: bool,
    /// It has lost one, and waits for its turn this time: it locks the rows it changes.
    pub lost_a_race: bool,
    /// A block whose `COMMIT` ends with `40001` stays open, to be run again or
    /// [abandoned](Executor::abandon_block).
    pub keeps_block: bool,
    /// Its rows are asked for in portions: others may run between them.
    pub in_portions: bool,
    /// It is the only statement of its text: outside a block its transaction ends with it.
    pub is_last: bool,
}

/// Runs the statements of a session.
///
/// # Invariants
/// * Outside a block, nothing is written that `finish_implicit` has not committed.
/// * After an error in a block nothing runs but its end.
pub struct Executor {
    gateway: Arc<Gateway>,
    user: String,
    database: String,
    /// The same as the catalog knows it.
    home: Home,
    settings: SessionSettings,
    planner_settings: Settings,
    state: State,
    notices: Vec<Notice>,
    deallocated: Vec<Option<String>>,
    backend_pid: i32,
    /// How many savepoints were set, and to which it was gone back.
    savepoints_set: u64,
    undone_since: Option<u64>,
    /// Of the statement that runs.
    situation: Situation,
    /// What held for the block that has failed.
    failed_modes: modes::Modes,
    /// What the open transaction, or the one that ended last, did.
    current: Timeline,
    /// What the one before the open one did.
    last: Timeline,
    /// The settings as the running statement sees them.
    in_use: Option<Arc<access::InUse>>,
    sequences: Arc<sequences::SessionSequences>,
    advisory: Arc<Advisory>,
    activity: Arc<Activity>,
    interrupts: Arc<Interrupts>,
    /// `set_config` was called.
    configured: bool,
    /// Tables that blocks have held.
    releases: Arc<Releases>,
    cursors: cursors::Cursors,
    /// Its temporary objects.
    temporary: temporary::Temporary,
    /// What it listens to, if it ever has.
    listener: Option<Arc<Listener>>,
    /// The statement whose end is measured: its text and its fingerprint.
    running: Option<(Arc<str>, Arc<str>)>,
}

impl Executor {
    /// Opens a session for a client.
    ///
    /// # Errors
    /// `3D000` for a database that does not exist, `22023` and others for its settings.
    pub fn open(gateway: Arc<Gateway>, hello: Hello) -> Result<Self, SqlError> {
        let home: Home = match hello.database.as_str() {
            name if name == gateway.database() || name == "postgres" => None,
            name if gateway.catalog().current().databases().any(|known| known == name) => {
                Some(Arc::from(name))
            }
            name => {
                let hint = format!("The first database is called \"{}\".", gateway.database());
                return Err(missing(name).with_hint(hint));
            }
        };
        let max_offset = gateway.kv().clock().max_offset();
        let mut settings = SessionSettings::new(&hello.user, max_offset);
        let catalog = gateway.catalog().current().of(&home);
        let left_out = rights::begin(&gateway, &catalog, &hello, &mut settings)?;
        let mut planner_settings = Settings::default();
        if let Some(name) = &home {
            planner_settings.database = name.as_ref().to_owned();
        }
        let advisory = Advisory::new(gateway.kv());
        let temporary =
            temporary::Temporary::new(gateway.clone(), advisory.session(), home.clone());
        let mut opened = Self {
            user: hello.user,
            database: home.as_deref().unwrap_or(gateway.database()).to_owned(),
            home,
            interrupts: activity::interrupts(&gateway, &Arc::default()),
            gateway,
            settings,
            planner_settings,
            state: State::Idle,
            notices: Vec::new(),
            savepoints_set: 0,
            undone_since: None,
            deallocated: Vec::new(),
            backend_pid: 0,
            activity: Arc::default(),
            situation: Situation::default(),
            failed_modes: modes::Modes::default(),
            current: Timeline::default(),
            last: Timeline::default(),
            in_use: None,
            sequences: Arc::default(),
            advisory,
            configured: false,
            releases: Arc::default(),
            cursors: cursors::Cursors::default(),
            temporary,
            listener: None,
            running: None,
        };
        left_out.iter().for_each(|why| opened.note(why));
        Ok(opened)
    }

    /// How values are read and written as text.
    pub fn style(&self) -> Style {
        self.settings.style()
    }

    /// How rows of these columns are written.
    pub fn written(&self, columns: &[OutColumn]) -> Written {
        let named = columns.iter().any(|column| column.ty == PgType::RegClass);
        let names = named.then(|| names_of(&self.catalog(), &self.planner_settings.path));
        Written { style: self.style(), names }
    }

    /// What `ReadyForQuery` says now.
    pub fn status(&self) -> Status {
        match self.state {
            State::Idle | State::Implicit(_) => Status::Idle,
            State::Block(_) => Status::InTransaction,
            State::Failed(_) => Status::Failed,
        }
    }

    /// Whether no transaction is open, not even one of what came before the next `Sync`.
    pub fn is_idle(&self) -> bool {
        matches!(self.state, State::Idle)
    }

    /// Whether a transaction is open that ends with the next `Sync`.
    pub fn is_implicit(&self) -> bool {
        matches!(self.state, State::Implicit(_))
    }

    /// Longest the session may wait for its client now.
    pub fn idle_timeout(&self) -> Option<Duration> {
        let cached = self.settings.cached();
        if self.in_block() { cached.idle_in_block } else { cached.idle }
    }

    /// Monotonic time.
    pub fn monotonic(&self) -> Duration {
        self.gateway.kv().clock().monotonic()
    }

    /// Longest a statement may take.
    pub fn statement_timeout(&self) -> Option<Duration> {
        self.settings.cached().statement_timeout
    }

    /// Whether settings were changed that are put back if what comes before the next `Sync` fails.
    pub fn has_set(&self) -> bool {
        self.settings.can_be_undone()
    }

    /// Whether a statement of its own that lost a race is run again.
    pub fn repeats_statements(&self) -> bool {
        self.settings.cached().repeats_statements
    }

    /// Whether a block that lost a race is run again.
    pub fn repeats_transactions(&self) -> bool {
        self.settings.cached().repeats_transactions
    }

    /// Begins the open block anew: it has not run anything, as of the same `now()`. Answers whether
    /// it could: schema changes and savepoints are not begun anew.
    pub fn restart_block(&mut self, keep_locks: bool) -> bool {
        let (begun, token) = match &self.state {
            State::Block(open) if open.is_plain() => (open.txn.clone(), open.token.clone()),
            _ => return false,
        };
        self.state = State::Block(self.begin_anew(&begun, token, keep_locks));
        true
    }

    /// A block in the place of one with this transaction.
    fn begin_anew(&self, before: &Txn, token: Option<String>, keep_locks: bool) -> Open {
        let open = Open::new(
            before.anew(keep_locks),
            self.gateway.catalog().pin_of(&self.home),
            &self.advisory,
        );
        Open { token, ..open }
    }

    /// The block ended with the failure of its `COMMIT`.
    pub fn abandon_block(&mut self) {
        if let State::Block(open) = &self.state {
            open.txn.end();
            self.state = State::Idle;
            self.settings.transaction_ended(false);
        }
    }

    /// A block is run again.
    pub fn count_replay(&mut self) {
        self.current.run_again(self.gateway.kv().clock().monotonic(), "the block");
        self.gateway.kv().commits.replayed.fetch_add(1, Ordering::Relaxed);
    }

    /// A statement is run again.
    pub fn count_repeated(&mut self) {
        self.current.run_again(self.gateway.kv().clock().monotonic(), "the statement");
        self.gateway.kv().commits.repeated.fetch_add(1, Ordering::Relaxed);
    }

    /// Whether a transaction block is open.
    pub fn in_block(&self) -> bool {
        self.status() != Status::Idle
    }

    /// In a failed block nothing runs but its end.
    ///
    /// # Errors
    /// `25P02`
    pub fn refuse_when_failed(&self, statement: &Statement) -> Result<(), SqlError> {
        if matches!(self.state, State::Failed(_)) && !ends_transaction(statement) {
            return Err(SqlError::new(
                SqlState::IN_FAILED_SQL_TRANSACTION,
                "current transaction is aborted, commands ignored until end of transaction block",
            ));
        }
        Ok(())
    }

    /// Whether a portal may give more.
    ///
    /// # Errors
    /// `25P02` in a failed block.
    pub fn check_open(&self, ready: &Ready) -> Result<(), SqlError> {
        self.refuse_when_failed(&ready.statement)
    }

    /// An error that has cut off a statement also tells what it was waiting for.
    pub fn cut_off(&self, error: SqlError) -> SqlError {
        match &self.state {
            State::Implicit(open) | State::Block(open) => open.txn.cut_off(error),
            State::Idle | State::Failed(_) => error,
        }
    }

    /// Runs a statement.
    ///
    /// # Errors
    /// What the statement says.
    pub async fn run(
        &mut self,
        ready: &Arc<Ready>,
        params: Params,
        situation: Situation,
    ) -> Result<Outcome, SqlError> {
        self.situation = situation;
        self.advisory.check()?;
        self.releases.done().await;
        let statement = &ready.statement;
        self.activity.set_active(&statement.text, micros(self.gateway.kv().clock().physical()));
        self.refuse_when_failed(statement)?;
        self.settle_meaning(statement);
        if let StatementKind::TxnStatus(fate) = &statement.kind {
            return Box::pin(self.fate(fate, &params)).await;
        }
        if let (StatementKind::Declare(declare), Some(query)) = (&statement.kind, &ready.query) {
            let text = statement.text.clone();
            return Box::pin(self.declare(declare, text, query, params)).await;
        }
        let Some(described) = &ready.plan else {
            // In a box, as all that is rare: what a statement's execution holds is moved about.
            let ended = Box::pin(self.command(ready)).await;
            self.audit_command(statement, ended.as_ref().err());
            return ended;
        };
        self.gateway.check_clock()?;
        if matches!(self.state, State::Idle) {
            self.begin_implicit();
        }
        self.settle_the_past(statement)?;
        let mut params = match &ready.args {
            Some(args) => Box::pin(self.argument_values(ready, args)).await?,
            None => params,
        };
        let plan = self.current_plan(ready).await?;
        if !same_shape(described, &plan) {
            return Err(SqlError::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                "cached plan must not change result type",
            ));
        }
        if let Some(command) = plan.writes_by() {
            self.check_may_write(command)?;
        }
        for table in plan.writes_tables() {
            self.refuse_while_building(table)?;
        }
        if let Some(strength) = plan.locks_rows() {
            self.check_may_write(&format!("SELECT {}", strength.clause()))?;
        }
        if let Some((cursor, table)) = &plan.current_of {
            params.extend(self.cursors.current(cursor, table)?);
        }
        self.lock_if_contended(&plan).await?;
        let portions = situation.in_portions && plan.writes_by().is_none();
        let outcome = self.execute(statement, &plan, params, portions).await?;
        match outcome {
            Outcome::Rows(rows) if situation.is_last && plan.analyzes_write() => {
                Box::pin(self.with_commit(rows)).await
            }
            other => Ok(other),
        }
    }

    /// `EXPLAIN ANALYZE` of a write that is a transaction of its own: what its commit costs belongs
    /// to it.
    async fn with_commit(&mut self, mut rows: RowSource) -> Result<Outcome, SqlError> {
        let mut lines = Vec::new();
        while let Some((batch, row)) = rows.next().await? {
            lines.push(vec![array_value_to_string(batch.column(0), row)?]);
        }
        if let State::Implicit(open) = &self.state {
            let (txn, before) = (open.txn.clone(), open.txn.costs());
            self.finish_implicit().await?;
            let cost = txn.costs().since(&before);
            lines.push(vec![format!(
                "Commit: ranges={}, rpc_rounds={}, consensus_rounds={}",
                cost.ranges, cost.rpc_rounds, cost.consensus_rounds
            )]);
        }
        Ok(Outcome::Rows(RowSource::of_texts(&["QUERY PLAN"], lines)?))
    }

    /// A statement that is a transaction of its own locks no rows: its commit follows at once, and
    /// if it loses a race it is run again with locks. What cannot be run again locks from the
    /// first.
    async fn lock_if_contended(&mut self, plan: &Prepared) -> Result<(), SqlError> {
        let Situation { can_repeat, lost_a_race, .. } = self.situation;
        let State::Implicit(open) = &self.state else { return Ok(()) };
        if !can_repeat {
            if open.txn.locks_before_writing() {
                return Ok(());
            }
            return Box::pin(open.txn.lock_written()).await;
        }
        for table in plan.writes_tables() {
            let contended = &self.gateway.contended;
            let now = self.gateway.kv().clock().monotonic();
            if lost_a_race {
                contended.note(table, now);
            }
            if contended.is(table, now) {
                open.txn.lock_before_writing();
            }
        }
        Ok(())
    }

    /// Executes a plan in the open transaction.
    async fn execute(
        &mut self,
        statement: &Statement,
        plan: &Arc<Prepared>,
        params: Params,
        portions: bool,
    ) -> Result<Outcome, SqlError> {
        self.check_plan(plan)?;
        if let State::Implicit(open) | State::Block(open) = &self.state {
            let (now, costs) = (self.monotonic(), open.txn.costs());
            self.current.statement(now, &statement.text, costs);
            self.running = Some((statement.text.clone(), statement.fingerprint.clone()));
        }
        self.defer().await?;
        self.next_statement(&statement.text);
        let mut again = 0;
        let locks = plan.asks_for_advisory_locks();
        if locks {
            let can_stop = plan.writes_by().is_none();
            let terms = self.terms(&statement.text);
            self.advisory.begins(terms, can_stop, self.situation.lost_a_race);
        } else {
            self.advisory.cannot_stop();
        }
        loop {
            self.in_use = Some(self.settings_in_use());
            let context = self.context(statement, params.clone(), portions)?;
            match attempt(plan, context, locks).await {
                Err(_) if locks && self.advisory.must_wait() => {
                    if let Err(error) = Box::pin(self.advisory.wait()).await {
                        self.statement_failed(&error);
                        return Err(error);
                    }
                }
                Err(_) if again < ATTEMPTS_MAX && self.was_overtaken() => again += 1,
                Err(error) => {
                    self.statement_failed(&error);
                    return Err(error);
                }
                Ok(outcome) => {
                    if let State::Implicit(open) | State::Block(open) = &self.state {
                        open.txn.gives_out();
                    }
                    self.advisory.cannot_stop();
                    return Ok(outcome);
                }
            }
        }
    }

    /// Whether the statement shall be begun once more, at a later time.
    fn was_overtaken(&mut self) -> bool {
        let (State::Implicit(open) | State::Block(open)) = &mut self.state else { return false };
        match open.txn.again() {
            Some(again) => {
                open.txn = Arc::new(again);
                true
            }
            None => false,
        }
    }

    fn context(
        &self,
        statement: &Statement,
        params: Params,
        portions: bool,
    ) -> Result<ExecContext, SqlError> {
        let (State::Implicit(open) | State::Block(open)) = &self.state else {
            return Err(SqlError::internal("a plan runs without a transaction"));
        };
        let (begun, role) = (micros(open.txn.begun_at()), self.role());
        // What is written between its portions is not part of it.
        let txn =
            if portions { Arc::new(open.txn.snapshot_of_writes()?) } else { open.txn.clone() };
        Ok(ExecContext {
            txn,
            params,
            lifted: statement.lifted.clone(),
            session: SessionValues {
                user: self.role_name(),
                session_user: self.user.clone(),
                role,
                database: self.database.clone(),
                backend_pid: self.backend_pid,
                txn_time_us: begun,
                statement_time_us: micros(self.gateway.kv().clock().physical()),
                node_started_us: micros(self.gateway.began),
                style: self.settings.style(),
                schema: self.planner_settings.path.iter().find(|own| !is_temporary(own)).cloned(),
                names: Some((open.catalog().clone(), self.planner_settings.path.clone())),
                settings: self.in_use.clone().map(|in_use| in_use as Arc<dyn SettingsAccess>),
                sequences: Some(Arc::new(
                    sequences::Access::new(
                        self.gateway.sequences.clone(),
                        open.catalog().clone(),
                        self.sequences.clone(),
                        role,
                    )
                    .with_rights_of(self.newer_catalog())
                    .after_restarts(&open.txn, &open.schema.restarted),
                )),
                notify: Some(open.notifications.clone()),
                activity: Some(self.gateway.cancels.clone()),
                advisory: Some(self.advisory.clone()),
                deferred: Some(open.deferred.clone()),
                interrupt: Some(self.interrupts.clone()),
                handed: Arc::default(),
            },
            catalog: open.catalog().clone(),
        })
    }

    fn begin_implicit(&mut self) {
        self.timeline_begins();
        self.state = State::Implicit(self.begin_txn(false));
    }

    fn begin_txn(&self, explicit: bool) -> Open {
        let pin = self.gateway.catalog().pin_of(&self.home);
        let level = self.settings.cached().isolation;
        let txn = Txn::begin_at(self.gateway.kv().clone(), explicit, level);
        Open::new(txn, pin, &self.advisory)
    }

    /// A statement begins in the open transaction.
    fn next_statement(&mut self, text: &Arc<str>) {
        let terms = self.terms(text);
        if let State::Implicit(open) | State::Block(open) = &mut self.state {
            open.txn = Arc::new(open.txn.statement(terms));
        }
    }

    fn terms(&self, text: &Arc<str>) -> StatementInfo {
        StatementInfo {
            application: self.settings.cached().application_name.clone(),
            statement: text.clone(),
            lock_timeout: self.settings.cached().lock_timeout,
            session: self.advisory.session(),
        }
    }

    /// The last transaction is over, another begins.
    fn timeline_begins(&mut self) {
        let now = self.monotonic();
        // One that is run again goes on.
        if !self.situation.lost_a_race {
            self.last = std::mem::replace(&mut self.current, Timeline::begin(now));
        }
    }

    /// A statement has ended: the last of its rows was taken.
    pub fn statement_ended(&mut self, rows: usize) {
        self.take_over_settings();
        if let State::Implicit(open) | State::Block(open) = &self.state {
            let (now, costs) = (self.monotonic(), open.txn.costs());
            if let Some(took) = self.current.ended(now, costs) {
                self.measure(took, rows);
            }
        }
    }

    /// Another portion of a statement's rows is asked for.
    pub fn statement_resumed(&mut self) {
        self.current.resumed();
    }

    /// The statement under way, if there is one, has met an error.
    pub fn statement_failed(&mut self, error: &SqlError) {
        self.gateway.measured.failed(error.sqlstate);
        if let State::Implicit(open) | State::Block(open) = &self.state {
            let (now, costs) = (self.monotonic(), open.txn.costs());
            self.current.failed(now, error.to_string(), costs);
        }
    }

    /// After an error: an implicit transaction is gone, a block has failed.
    pub fn fail(&mut self) {
        self.in_use = None;
        if matches!(self.state, State::Block(_)) {
            self.failed_modes = self.modes();
        }
        self.state = match std::mem::replace(&mut self.state, State::Idle) {
            State::Idle => State::Idle,
            State::Implicit(open) => {
                open.txn.end();
                State::Idle
            }
            State::Block(open) => State::Failed(open.after_failure()),
            State::Failed(open) => State::Failed(open),
        };
        // The settings of a block that may go on are put back when it does.
        if !matches!(self.state, State::Failed(Some(_))) {
            self.settings.transaction_ended(false);
            self.cursors.end(false);
        }
    }
}

/// One attempt at a statement. If it locks the rows it gives, or what else, all are locked before
/// it gives any: it may have to be begun once more.
async fn attempt(plan: &Prepared, context: ExecContext, locks: bool) -> Result<Outcome, SqlError> {
    let columns = plan.columns.clone().unwrap_or_default();
    Ok(match plan.execute(context).await? {
        Execution::Rows(stream)
            if locks || plan.locks_rows().is_some() || plan.writes_by().is_some() =>
        {
            Outcome::Rows(RowSource::taken(columns, stream).await?)
        }
        Execution::Rows(stream) => Outcome::Rows(RowSource::new(columns, stream)),
        Execution::Command { tag, returning } => {
            Outcome::Command { tag, rows: returning.map(|stream| RowSource::new(columns, stream)) }
        }
    })
}

fn ends_transaction(statement: &Statement) -> bool {
    matches!(
        statement.kind,
        StatementKind::Commit(_) | StatementKind::Rollback(_) | StatementKind::RollbackTo(_)
    )
}

/// Microseconds since 1970.
fn micros(ts: Timestamp) -> i64 {
    i64::try_from(ts.to_duration().as_micros()).unwrap_or(i64::MAX)
}

fn same_shape(a: &Prepared, b: &Prepared) -> bool {
    match (&a.columns, &b.columns) {
        (Some(a), Some(b)) => a.iter().map(|c| c.ty.oid()).eq(b.iter().map(|c| c.ty.oid())),
        (a, b) => a.is_none() && b.is_none(),
    }
}
