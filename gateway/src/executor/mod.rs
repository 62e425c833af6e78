//! Runs the statements of a session one at a time: settings, the open transaction, plans.
//!
//! # The life of a statement
//! 1. [`Executor::split`]: the text becomes statements with their fingerprints.
//! 2. [`Executor::prepare`]: a cached plan is found, or one is built against the current catalog.
//! 3. [`Executor::run`]: an implicit transaction begins if none is open; the plan is executed with
//!    its parameters, or the command (DDL, `BEGIN`, `SET`, …) is run.
//! 4. [`RowSource`]: rows are pulled as the client takes them.
//! 5. [`Executor::finish_implicit`]: the implicit transaction commits
//!    ([`quorate_kvclient::commit`]) before success is reported to the client.
//!
//! A lone query for the row of one primary key skips steps 3 to 5 if it can (rule R11). In a
//! block, a short statement runs *flat*: it repeats only a few of the checks in step 3 (rule R12).

mod admin;
mod admission;
mod advisory;
mod applying;
mod channels;
mod checkpoint;
mod client;
mod commands;
pub(crate) mod contention;
mod copy;
mod current_of;
mod cursors;
mod ending;
mod forwarding;
mod internal;
pub(crate) mod interrupt;
mod notices;
mod outcome;
mod owner;
mod past_rights;
mod privileges;
mod recorder;
mod replication;
mod reporting;
mod rows;
mod secrets;
mod settings;
mod statement;
mod temporary;
#[cfg(test)]
mod tests;
mod timeline;
mod transaction;

use std::sync::Arc;
use std::time::Duration;

use admission::Admission;
use advisory::Advisory;
use channels::Channels;
pub use checkpoint::Checkpoint;
use client::Client;
pub use client::Hello;
pub(crate) use commands::cron::cron_settings;
pub use copy::{Copying, Incoming};
use cursors::Cursors;
pub(crate) use forwarding::{Attempts, Destination};
use notices::Notices;
pub use outcome::Outcome;
use privileges::{Privileges, begin_session};
use quorate_kvclient::table_locks::TableLocks;
use quorate_planner::catalog::CatalogSnapshot;
use quorate_planner::catalog::databases::{DatabaseName, missing};
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::infoschema::names_of;
use quorate_planner::parse::Statement;
pub use quorate_planner::plan::OutColumn;
use quorate_planner::plan::Settings;
use quorate_planner::session::context::Restriction;
use quorate_planner::session::node::Addresses;
use quorate_planner::session::row_numbers::RowNumbers;
use quorate_planner::types::RowType;
use quorate_planner::types::array::element_of;
pub use quorate_planner::types::notice::Notice;
use quorate_planner::types::relations::Named;
use quorate_planner::watchdog::Interrupt;
use quorate_replication::session::SessionSlots;
use quorate_services::schema::holds::Releases;
use quorate_services::sequences::SessionSequences;
use recorder::Recorder;
pub use rows::{Params, RowSource, TextFormat};
pub use settings::SessionSettings;
use settings::defs::ROLE;
use settings::in_use::InUse;
pub(crate) use settings::{CtidOutput, system_count, system_duration};
pub(crate) use settings::{expires_rows, system_flag};
pub(crate) use statement::by_key::KeyQuery;
pub(crate) use statement::certainty::Restart;
pub(crate) use statement::listed::Listed;
use statement::planning::{Resolved, StatementPlanner};
pub use statement::prepared::PreparedStatement;
use statement::surroundings::Surroundings;
use temporary::Temporary;
pub use transaction::Status;
use transaction::{Restrictions, Transaction};

use crate::Gateway;
use crate::monitor::cancel::Registration;

/// The circumstances in which the session runs a statement.
#[derive(Debug, Clone, Copy, Default)]
pub struct Situation {
    /// The statement is one of several in a query text, which together form a transaction.
    pub in_list: bool,
    /// More statements of a pipeline may follow, which then share the statement's transaction.
    pub may_be_followed: bool,
    /// The statement is an element of a `CREATE SCHEMA`, which fires the event triggers for all.
    pub is_element: bool,
    /// The statement is an autocommit statement that is retried after a conflict.
    pub can_repeat: bool,
    /// The statement is being retried after a conflict, and this time locks the rows it changes.
    pub had_conflict: bool,
    /// When the client had sent a statement that is being retried (rule R2).
    pub asked_at: Option<quorate_proto::Timestamp>,
    /// A block whose `COMMIT` fails with `40001` stays open, to be retried or
    /// [abandoned](Executor::abandon_block).
    pub keeps_block: bool,
    /// The rows are fetched in portions, and other statements may run in between.
    pub in_portions: bool,
    /// The query is that of a cursor or of `COPY TO`, which cannot start again.
    pub is_streamed: bool,
    /// The statement is the only one in its text, so outside a block it ends its transaction.
    pub is_last: bool,
    /// The client learns the columns with the rows, as in the simple protocol.
    pub is_text: bool,
    /// The statement's locks are taken later, with those of other statements of its pipeline.
    pub is_tentative: bool,
}

/// Runs the statements of a session. Each part of the session's state has a type of its own; the
/// executor holds them and runs the steps that involve several.
///
/// # Invariants
/// * Outside a block, nothing is written that `finish_implicit` has not committed.
/// * After an error in a block, only statements that end it or roll it back run.
pub struct Executor {
    pub(crate) gateway: Arc<Gateway>,
    pub(crate) client: Client,
    pub(crate) txn: Transaction,
    pub(crate) settings: SessionSettings,
    pub(crate) recorder: Recorder,
    pub(crate) channels: Channels,
    pub(crate) cursors: Cursors,
    /// The prepared statements, as `pg_prepared_statements` shows them.
    pub(crate) listed: Arc<Listed>,
    pub(crate) slots: Arc<SessionSlots>,
    notices: Arc<Notices>,
    temporary: Temporary,
    sequences: Arc<SessionSequences>,
    advisory: Arc<Advisory>,
    /// The values of `ctid` that the session has sent as numbers.
    pub(crate) row_numbers: Arc<RowNumbers>,
    /// Tables that ended blocks are still releasing.
    releases: Arc<Releases>,
    /// The settings that plans depend on.
    planner_settings: Settings,
    /// The path and the role in them.
    resolved: Option<Resolved>,
    /// The circumstances of the running statement.
    situation: Situation,
    /// When the client's running statement began. The commands of its routines share the time.
    statement_time_us: i64,
    /// The routines for which the running statement is a command.
    nesting: quorate_planner::rows::Nesting,
    /// What the running statement must not do, because it has another role than the session.
    restriction: Restriction,
    /// Whether the client's last statement has committed work, and so must not be retried.
    pub(crate) has_committed: bool,
    /// The settings as the functions of the running statement see them.
    in_use: Option<Arc<InUse>>,
    /// Starts the running query again, until its first rows are sent.
    restart: Option<Restart>,
    /// The values of an earlier statement, for the next one.
    surroundings: Option<Surroundings>,
    /// Whether `set_config` was called since [`Self::take_configured`].
    configured: bool,
    /// The names given to `DEALLOCATE` since [`Self::take_deallocated`]; `None` stands for all.
    deallocated: Vec<Option<String>>,
    /// Whether `DISCARD ALL` has run since [`Self::take_discarded`].
    is_discarded: bool,
    /// Texts of `BEGIN` and `COMMIT`, which most drivers do not prepare.
    boundaries: Vec<(Box<str>, Statement)>,
    forwarding: forwarding::Forwarding,
    /// Set if this stands in for a session of another node.
    guest: Option<Arc<quorate_planner::session::guest::Guest>>,
}

impl Executor {
    /// Opens a session for a client.
    ///
    /// # Errors
    /// `3D000` for a database that does not exist, `22023` and others for invalid settings.
    pub fn open(gateway: Arc<Gateway>, hello: Hello) -> Result<Self, SqlError> {
        Self::open_after(gateway, hello, privileges::admit)
    }

    /// Opens a session for work that a role has asked for, even if the role cannot connect.
    pub(crate) fn on_behalf(gateway: Arc<Gateway>, hello: Hello) -> Result<Self, SqlError> {
        Self::open_after(gateway, hello, |_, _, _| Ok(()))
    }

    fn open_after(
        gateway: Arc<Gateway>,
        mut hello: Hello,
        admit: fn(&Gateway, &CatalogSnapshot, &Hello) -> Result<(), SqlError>,
    ) -> Result<Self, SqlError> {
        let loads = applying::take_load_as(&mut hello);
        let whole = gateway.catalog().current();
        let home: DatabaseName = match hello.database.as_str() {
            name if name == gateway.database() || name == "postgres" => None,
            name if whole.databases().any(|known| known == name) => Some(Arc::from(name)),
            name => {
                let hint = format!("The first database is called \"{}\".", gateway.database());
                return Err(missing(name).with_hint(hint));
            }
        };
        let max_offset = gateway.kv().clock().max_offset();
        let mut settings = SessionSettings::new(&hello.user, max_offset);
        let catalog = whole.of(&home);
        admit(&gateway, &catalog, &hello)?;
        let left_out = begin_session(&gateway, &catalog, &hello, &mut settings)?;
        let database_id = home.as_deref().map(|name| whole.database_id(Some(name)));
        let mut executor = Self::with_settings(gateway, hello.user, home, settings);
        executor.txn.database_id = database_id;
        executor.txn.login = executor.client.role.unwrap_or_default();
        let usage = executor.gateway.planner().statistics().usage();
        executor.recorder.database = Some(usage.of(database_id.unwrap_or_default()));
        left_out.iter().for_each(|why| executor.notices.note(why));
        if loads {
            executor.confine()?;
        }
        Ok(executor)
    }

    fn with_settings(
        gateway: Arc<Gateway>,
        user: String,
        home: DatabaseName,
        settings: SessionSettings,
    ) -> Self {
        let mut planner_settings = Settings::default();
        if let Some(name) = &home {
            planner_settings.database = name.as_ref().to_owned();
        }
        let database = gateway.catalog().current().database_id(home.as_deref());
        let advisory = Advisory::new(gateway.kv(), database);
        Self {
            slots: SessionSlots::new(&gateway.slots, database),
            txn: Transaction::new(&gateway, home.clone(), advisory.clone()),
            temporary: Temporary::new(&gateway, advisory.session(), home.clone()),
            client: Client::new(&gateway, user, home),
            recorder: Recorder::new(gateway.clone()),
            channels: Channels::new(gateway.notifications.clone()),
            cursors: Cursors::default(),
            restart: None,
            boundaries: Vec::new(),
            listed: Listed::new(gateway.kv().clock().clone()),
            sequences: SessionSequences::new(&advisory.grants),
            releases: Arc::default(),
            situation: Situation::default(),
            statement_time_us: gateway.kv().clock().physical().to_micros(),
            nesting: Default::default(),
            restriction: Restriction::None,
            has_committed: false,
            in_use: None,
            surroundings: None,
            configured: false,
            deallocated: Vec::new(),
            is_discarded: false,
            gateway,
            settings,
            notices: Arc::default(),
            forwarding: forwarding::Forwarding::default(),
            guest: None,
            advisory,
            row_numbers: Arc::default(),
            planner_settings,
            resolved: None,
        }
    }

    /// Makes the session visible to others under its registration.
    pub fn registered(&mut self, registration: &Registration, addresses: Addresses) {
        self.client.register(&self.gateway, registration, addresses);
        let interrupts = Some(self.client.interrupts.clone() as Arc<dyn Interrupt>);
        self.txn.locks = TableLocks::new(self.gateway.kv(), self.advisory.session(), interrupts);
        self.client.activity.set_lock_session(self.advisory.session());
        self.client.update_application(&self.settings);
        self.describe_consumer();
    }

    /// The gateway of the session.
    pub(crate) fn gateway(&self) -> &Gateway {
        &self.gateway
    }

    /// Whether the current role is a superuser.
    pub(crate) fn is_superuser(&self) -> bool {
        self.privileges().is_superuser()
    }

    /// Plans all queries for the batch engine.
    pub(crate) fn prefer_batches(&mut self) {
        self.planner_settings.placement = quorate_planner::rows::Placement::Batches;
    }

    /// The text format for rows with these columns.
    pub fn text_format(&self, columns: &[OutColumn]) -> TextFormat {
        let may_name = |ty| {
            Named::of(ty).is_some() || RowType::in_type(element_of(ty).unwrap_or(ty)).is_some()
        };
        let named = columns.iter().any(|column| may_name(column.ty));
        let names = named.then(|| names_of(&self.txn.catalog(), &self.planner_settings.path));
        TextFormat { style: self.settings.style(), names }
    }

    /// How long the session may currently wait for its client.
    pub fn idle_timeout(&self) -> Option<Duration> {
        let cached = self.settings.cached();
        if self.txn.in_block() { cached.idle_in_block } else { cached.idle }
    }

    /// Reported settings that changed since the last call.
    pub fn take_reported_settings(&mut self) -> Vec<(String, String)> {
        self.follow_role();
        let changes = self.settings.take_changes();
        if changes.iter().any(|(name, _)| name == "application_name") {
            self.client.update_application(&self.settings);
        }
        changes
    }

    /// Updates `is_superuser` after a change of the role.
    pub(super) fn follow_role(&mut self) {
        if [ROLE, settings::defs::SESSION_USER].iter().any(|name| self.settings.has_changed(name)) {
            self.settings.set_superuser(self.privileges().is_superuser());
        }
    }

    /// Removes and returns the notices for the client.
    pub fn take_notices(&mut self) -> Vec<Notice> {
        self.notices.take(&self.settings)
    }

    /// Records that the client has taken the last row of a statement.
    pub fn statement_ended(&mut self, rows: usize) {
        self.restart = None;
        self.take_over_settings();
        self.sequences.end_statement();
        let keys = self.txn.open().and_then(|open| open.txn.sample().take());
        keys.iter().for_each(|keys| self.learn_from(keys));
        self.learn_calls();
        if let Some(open) = self.txn.open()
            && let Some(took) = self.recorder.end_statement(&open.txn)
        {
            let touched = (open.txn.written_bytes(), keys.as_deref().unwrap_or_default());
            self.recorder.measure(&self.client, &self.settings, (took, rows), touched);
        }
    }

    /// Records an error of the running statement, if there is one.
    pub fn statement_failed(&mut self, error: &SqlError) {
        if !self.client.is_internal {
            self.recorder.fail_statement(
                (&self.client, &self.settings),
                error,
                self.txn.open().map(|open| &*open.txn),
            );
        }
    }

    /// Returns an error without the row values that the role may not read. A denial is also written
    /// to the audit log.
    pub fn redact(&self, error: &SqlError) -> SqlError {
        if error.sqlstate == SqlState::INSUFFICIENT_PRIVILEGE {
            self.client.audit(&self.settings, Some(error));
        }
        self.privileges().redact(error)
    }

    fn privileges(&self) -> Privileges {
        Privileges::of(&self.gateway, &self.client, &self.settings, &self.txn)
    }

    fn admission(&self) -> Admission {
        Admission {
            privileges: self.privileges(),
            restrictions: self.restrictions(),
            session: self.temporary.session,
            is_historical: self.txn.is_historical(),
            past: self.txn.open().and_then(|open| open.past.clone()),
            restricts_views: self.settings.cached().restricts_views,
            contention: self.gateway.contended.clone(),
            had_conflict: self.situation.had_conflict,
            now: self.gateway.kv().clock().monotonic(),
            nested: None,
        }
    }

    /// The same for the statements that run inside the current one.
    fn nested_admission(&self) -> Arc<Admission> {
        let nested = self.txn.nested_usage(&self.settings);
        // A routine can change the setting, so its session checks views for each of its plans.
        Arc::new(Admission { nested, restricts_views: false, ..self.admission() })
    }

    fn restrictions(&self) -> Restrictions {
        Restrictions {
            in_transaction: self.situation.in_list || !self.txn.is_idle(),
            read_only: self.settings.cached().read_only || self.txn.is_historical(),
        }
    }

    /// A block that reads the past can store a result in a new table, which nobody else can write.
    fn restrictions_on_new_table(&self) -> Restrictions {
        let usual = self.restrictions();
        match self.txn.in_block() {
            true => Restrictions { read_only: self.settings.cached().read_only, ..usual },
            false => usual,
        }
    }

    fn planner(&mut self) -> StatementPlanner<'_> {
        StatementPlanner {
            gateway: &self.gateway,
            client: &self.client,
            settings: &self.settings,
            temporary: &self.temporary,
            txn: &mut self.txn,
            options: &mut self.planner_settings,
            resolved: &mut self.resolved,
        }
    }

    /// The session as the functions of the next statement see it.
    fn settings_in_use(&self) -> Arc<InUse> {
        InUse::new(
            self.settings.clone(),
            self.privileges(),
            self.cursors.shown(),
            self.listed.clone(),
        )
    }
}
