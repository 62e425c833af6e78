//! What others see of the session.

use std::net::SocketAddr;
use std::sync::Arc;

use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::parse::{Statement, StatementKind};
use quorate_planner::watchdog::{Interrupt, watched};

use super::interrupt::Interrupts;
use super::{Executor, Status, micros};
use crate::Gateway;
use crate::monitor::activity::Activity;
use crate::monitor::audit::Event;
use crate::pg::cancel::Registration;

/// The interrupts of the session that has this activity.
pub(super) fn interrupts(gateway: &Gateway, activity: &Arc<Activity>) -> Arc<Interrupts> {
    Interrupts::new(gateway.kv().clone(), gateway.stop.stopping(), activity.clone())
}

impl Executor {
    /// The session has got what others know it by.
    pub fn registered(&mut self, own: &Registration, address: Option<SocketAddr>) {
        self.backend_pid = own.pid;
        self.activity = own.activity.clone();
        self.interrupts = interrupts(&self.gateway, &self.activity);
        let now = micros(self.gateway.kv().clock().physical());
        self.activity.start(address, &self.user, &self.database, now);
        self.name_application();
    }

    /// Writes the statement that ran last into the audit log.
    pub(super) fn audit(&self, error: Option<&SqlError>) {
        let seen = self.activity.row(self.backend_pid);
        let (user, role, database) = (&self.user, &self.role_name(), &self.database);
        let event =
            Event { user, role, database, from: seen.address, statement: Some(&seen.text), error };
        event.record(self.gateway.kv().clock().physical());
    }

    /// The same if it is about definitions, rights or the cluster. Denials of any statement are
    /// written when the client is told.
    pub(super) fn audit_command(&self, statement: &Statement, error: Option<&SqlError>) {
        use StatementKind as Kind;
        let is_audited = matches!(
            statement.kind,
            Kind::Ddl(_)
                | Kind::Backup(_)
                | Kind::Schedule(_)
                | Kind::Cluster(_)
                | Kind::SplitAt(..)
                | Kind::UnsplitAt(..)
        );
        if is_audited && error.is_none_or(|e| e.sqlstate != SqlState::INSUFFICIENT_PRIVILEGE) {
            self.audit(error);
        }
    }

    /// What others see of it.
    pub fn activity(&self) -> &Arc<Activity> {
        &self.activity
    }

    /// Its timeout and cancel requests.
    pub(crate) fn interrupts(&self) -> &Interrupts {
        &self.interrupts
    }

    /// Parses or plans, unless the statement is canceled, times out or needs too much memory.
    pub(super) fn watched<T>(
        &self,
        work: impl FnOnce() -> Result<T, SqlError>,
    ) -> Result<T, SqlError> {
        let interrupt: Arc<dyn Interrupt> = self.interrupts.clone();
        watched(Some(&interrupt), work).flatten()
    }

    /// It waits for its client.
    pub fn set_idle(&self) {
        let state = match self.status() {
            Status::Idle => "idle",
            Status::InTransaction => "idle in transaction",
            Status::Failed => "idle in transaction (aborted)",
        };
        self.activity.set_idle(state, micros(self.gateway.kv().clock().physical()));
    }

    /// The client's name for itself may have changed.
    pub(super) fn name_application(&self) {
        let reported = self.settings.reported();
        if let Some((_, name)) = reported.iter().find(|(name, _)| *name == "application_name") {
            self.activity.set_application(name);
        }
    }
}
