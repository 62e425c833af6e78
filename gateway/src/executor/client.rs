//! The identity of a session, and what other sessions and the audit log see of it.

use std::sync::Arc;

use quorate_planner::catalog::ObjectId;
use quorate_planner::catalog::databases::DatabaseName;
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::names::QualifiedName;
use quorate_planner::parse::{ClusterCommand, Statement, StatementKind, reports};
use quorate_planner::print::literal;
use quorate_planner::session::context::Restriction;
use quorate_planner::session::node::Addresses;
use quorate_planner::syntax::fingerprint::without_values_or_comments;
use quorate_planner::watchdog::{Interrupt, watched};
use quorate_services::cluster::Cluster;
use quorate_txn::clock::NodeClock;

use super::interrupt::Interrupts;
use super::settings::SessionSettings;
use super::settings::effects::stored_by;
use super::settings::find;
use super::transaction::Status;
use crate::Gateway;
use crate::monitor::activity::Activity;
use crate::monitor::audit::Event;
use crate::monitor::cancel::Registration;

/// The startup parameters of a client.
pub struct Hello {
    /// The user name.
    pub user: String,
    /// The requested database; the user name by default, as in Postgres.
    pub database: String,
    /// Settings from the packet and its `options`.
    pub settings: Vec<(String, String)>,
}

/// The client of a session.
pub(crate) struct Client {
    clock: Arc<NodeClock>,
    /// The name the client logged in with.
    pub(crate) user: String,
    /// The first role of that name that the session has seen.
    pub(crate) role: Option<ObjectId>,
    pub(super) addresses: Addresses,
    /// What no code of the session may do.
    pub(super) restriction: Restriction,
    pub(crate) database: String,
    /// The database as the catalog names it.
    pub(super) home: DatabaseName,
    pub(super) backend_pid: i32,
    /// The node itself runs the statements, so they are not measured.
    pub(crate) is_internal: bool,
    cluster: Arc<Cluster>,
    /// The session's row of `pg_stat_activity`.
    pub(crate) activity: Arc<Activity>,
    /// The statement timeout and cancel requests.
    pub(crate) interrupts: Arc<Interrupts>,
}

fn interrupts(gateway: &Gateway, activity: &Arc<Activity>) -> Arc<Interrupts> {
    Interrupts::new(gateway.kv().clone(), gateway.stop.stopping(), activity.clone())
}

impl Client {
    /// A client that other sessions do not see yet.
    pub(super) fn new(gateway: &Gateway, user: String, home: DatabaseName) -> Self {
        Self {
            clock: gateway.kv().clock().clone(),
            role: gateway.catalog().current().access().role_named(&user).map(|role| role.id),
            addresses: Addresses::default(),
            user,
            database: home.as_deref().unwrap_or(gateway.database()).to_owned(),
            home,
            backend_pid: 0,
            is_internal: false,
            restriction: Restriction::None,
            cluster: gateway.cluster.clone(),
            activity: Arc::default(),
            interrupts: interrupts(gateway, &Arc::default()),
        }
    }

    /// Adopts the process id and the activity row under which the session was registered.
    pub(super) fn register(
        &mut self,
        gateway: &Gateway,
        registration: &Registration,
        addresses: Addresses,
    ) {
        self.addresses = addresses;
        self.backend_pid = registration.pid;
        self.activity = registration.activity.clone();
        self.interrupts = interrupts(gateway, &self.activity);
        self.activity.start(
            addresses.client,
            (&self.user, self.role),
            &self.database,
            self.clock.physical().to_micros(),
        );
    }

    /// The name by which the session has taken its role.
    pub(super) fn role_name<'a>(&'a self, settings: &'a SessionSettings) -> &'a str {
        settings.cached().role.as_deref().unwrap_or(self.session_user(settings))
    }

    /// `session_user`
    pub(super) fn session_user<'a>(&'a self, settings: &'a SessionSettings) -> &'a str {
        settings.cached().session_user.as_ref().unwrap_or(&self.user)
    }

    /// Copies `application_name` to `pg_stat_activity`.
    pub(super) fn update_application(&self, settings: &SessionSettings) {
        self.activity.set_application(&settings.cached().application_name);
    }

    /// Writes the last statement to the audit log.
    pub(super) fn audit(&self, settings: &SessionSettings, error: Option<&SqlError>) {
        let seen = self.activity.row(self.backend_pid);
        let user = &self.user;
        let role = self.role_name(settings);
        let database = &self.database;
        let event =
            Event { user, role, database, from: seen.address, statement: Some(&seen.text), error };
        event.record(self.clock.physical());
    }

    /// Audits a statement that changes definitions, rights or the cluster. Denials of any statement
    /// are audited when the error is sent.
    pub(super) fn audit_command(
        &self,
        settings: &SessionSettings,
        statement: &Statement,
        error: Option<&SqlError>,
    ) {
        use StatementKind as Kind;
        let is_audited = matches!(
            statement.kind,
            Kind::Ddl(_)
                | Kind::Backup(_)
                | Kind::Schedule(_)
                | Kind::Subscription(_)
                | Kind::Cluster(_)
                | Kind::SplitAt(..)
                | Kind::UnsplitAt(..)
        );
        let is_report = reports::columns(&statement.kind).is_some();
        // The console polls the reports.
        if !is_audited || is_report && self.is_internal {
            return;
        }
        if error.is_none_or(|e| e.sqlstate != SqlState::INSUFFICIENT_PRIVILEGE) {
            self.audit(settings, error);
        }
        let is_preview = matches!(
            statement.kind,
            Kind::Cluster(
                ClusterCommand::ExplainRebalance
                    | ClusterCommand::ExplainStatement(_)
                    | ClusterCommand::Decommission { dry_run: true, .. }
            )
        );
        if error.is_none() && !is_report && !is_preview {
            // The numbers of nodes and ranges are no values of rows.
            let text = match &statement.kind {
                Kind::Cluster(_) if !statement.text.contains(['(', '-', '/']) => {
                    statement.text.to_string()
                }
                // The value of another setting may be a secret.
                Kind::Ddl(op)
                    if let Some((_, name, value)) = stored_by(op)
                        && find(name).is_some()
                        && let Some((head, _)) =
                            without_values_or_comments(&statement.text).split_once("$1") =>
                {
                    format!("{head}{}", literal(value))
                }
                _ => without_values_or_comments(&statement.text),
            };
            self.cluster.events.add(self.clock.physical(), self.role_name(settings), &text);
        }
    }

    /// Parses or plans, unless the statement is canceled, times out or needs too much memory.
    pub(super) fn watched<T>(
        &self,
        work: impl FnOnce() -> Result<T, SqlError>,
    ) -> Result<T, SqlError> {
        let interrupt: Arc<dyn Interrupt> = self.interrupts.clone();
        watched(Some(&interrupt), work).flatten()
    }

    /// Shows the session as waiting for its client.
    pub fn set_idle(&self, status: Status) {
        let state = match status {
            Status::Idle => "idle",
            Status::InTransaction => "idle in transaction",
            Status::Failed => "idle in transaction (aborted)",
        };
        self.activity.set_idle(state, self.clock.physical().to_micros());
    }

    /// Qualifies table names with the session's database, as the cluster-wide catalog stores them.
    pub(super) fn qualify(&self, names: &[QualifiedName]) -> Vec<QualifiedName> {
        names.iter().map(|name| name.with_database(self.home.as_deref())).collect()
    }
}
