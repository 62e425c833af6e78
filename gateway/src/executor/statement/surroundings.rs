//! Keeps the session's values from one statement to the next, for statements without routines.
//! The patterns here name every field of those values, so a new one does not compile until it is
//! compared, renewed or known to be fixed.

use std::sync::Arc;

use quorate_planner::catalog::ObjectId;
use quorate_planner::error::SqlResult;
use quorate_planner::session::SessionValues;
use quorate_planner::session::context::RunContext;

use crate::executor::settings::in_use::InUse;
use crate::executor::{Executor, SessionSettings};

/// The values of the last such statement, and its view of the settings.
pub(crate) struct Surroundings {
    values: Arc<SessionValues>,
    in_use: Arc<InUse>,
    /// The values' access to sequences refuses to change them.
    is_read_only: bool,
    /// The settings and the login from which the roles in the values follow, with their catalog.
    settings: SessionSettings,
    login: (Option<ObjectId>, bool),
}

fn is_same<T: ?Sized, U>(known: Option<&Arc<T>>, current: &Arc<U>) -> bool {
    known.is_some_and(|known| std::ptr::addr_eq(Arc::as_ptr(known), Arc::as_ptr(current)))
}

impl Executor {
    /// The values for a statement that calls no routine. Also sets the settings that it uses.
    pub(super) fn plain_session_values(&mut self) -> SqlResult<Arc<SessionValues>> {
        // These values would keep a transaction alive, or go stale without notice.
        let is_lasting = self.txn.running()?.schema.restarted.is_empty()
            && self.txn.newer_catalog().is_none()
            && self.cursors.is_empty()
            && self.channels.listener().is_none();
        if is_lasting && let Some(values) = self.renewed_values() {
            return Ok(values);
        }
        let in_use = self.settings_in_use();
        self.in_use = Some(in_use.clone());
        let values = Arc::new(self.session_values(None, None)?);
        let is_read_only = self.restrictions().read_only;
        self.surroundings = is_lasting.then(|| Surroundings {
            values: values.clone(),
            in_use,
            is_read_only,
            settings: self.settings.clone(),
            login: (self.client.role, self.gateway.is_open()),
        });
        Ok(values)
    }

    /// The last values with this statement's times, unless more has changed or they are in use.
    fn renewed_values(&mut self) -> Option<Arc<SessionValues>> {
        let open = self.txn.open()?;
        let known = self.surroundings.as_ref()?;
        let now = (self.client.role, self.gateway.is_open());
        let has_same_roles = known.login == now
            && known.settings.is_same(&self.settings)
            && known.in_use.shows(&self.settings);
        let privileges = (!has_same_roles).then(|| self.privileges());
        let read_only = self.restrictions().read_only;
        let Surroundings { values: shared, in_use, is_read_only, settings, login } =
            self.surroundings.as_mut()?;
        #[rustfmt::skip]
        let SessionValues {
            // These are compared or renewed below.
            context, deferred, notify, txn_time_us, statement_time_us, style, backend_pid,
            // That is `in_use`, which is renewed too.
            settings: _,
            // It follows from the context and the access mode. `DISCARD` drops the kept values.
            sequences: _,
            // No values are kept that have these.
            channels: _, admission: _, routines: _,
            // These are fixed at the login.
            database: _, node_started_us: _, activity: _, audit: _, node: _, slots: _,
            subscriptions: _, reports: _, statistics: _, addresses: _, advisory: _,
            row_numbers: _, notices: _, interrupt: _, guest: _,
        } = Arc::get_mut(shared)?;
        let RunContext { role, user, session_user, catalog, path, restriction } = &*context;
        let holds = Arc::ptr_eq(catalog, open.catalog())
            && *path == self.planner_settings.path
            && *restriction == self.restriction
            && *is_read_only == read_only
            && is_same(deferred.as_ref(), &open.deferred)
            && is_same(notify.as_ref(), &open.notifications);
        holds.then_some(())?;
        if let Some(privileges) = privileges {
            let given = self.client.session_user(&self.settings);
            let holds = *role == privileges.role
                && *user == privileges.current_name(&self.settings, given)
                && *session_user == privileges.session_name(given);
            holds.then_some(())?;
            in_use.renew(&self.settings, privileges);
            (*settings, *login) = (self.settings.clone(), now);
        }
        *txn_time_us = open.txn.begun_at().to_micros();
        *statement_time_us = self.statement_time_us;
        *style = self.settings.style();
        // A stand-in serves many sessions.
        *backend_pid = self.client.backend_pid;
        self.in_use = Some(in_use.clone());
        Some(shared.clone())
    }
}
