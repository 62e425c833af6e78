//! Plans a statement against the catalog that its session uses.

use std::sync::{Arc, Weak};

use quorate_planner::catalog::names::search_path::SearchPath;
use quorate_planner::catalog::names::{Names, Path};
use quorate_planner::catalog::policies::Viewer;
use quorate_planner::catalog::{CatalogSnapshot, ObjectId};
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::parse::{Statement, StatementKind};
use quorate_planner::plan::{Prepared, Settings};
use quorate_planner::types::PgType;

use super::prepared::{Planned, PreparedStatement};
use crate::Gateway;
use crate::executor::client::Client;
use crate::executor::privileges::Privileges;
use crate::executor::settings::SessionSettings;
use crate::executor::temporary::Temporary;
use crate::executor::transaction::Transaction;

/// The parts of a session that planning reads and updates.
pub(crate) struct StatementPlanner<'a> {
    pub gateway: &'a Gateway,
    pub client: &'a Client,
    pub settings: &'a SessionSettings,
    pub temporary: &'a Temporary,
    /// Planning may move the transaction to a newer catalog.
    pub txn: &'a mut Transaction,
    /// The settings that plans depend on, including the resolved search path.
    pub options: &'a mut Settings,
    pub resolved: &'a mut Option<Resolved>,
}

/// A session's search path and role in a catalog, with all that they depend on.
pub(crate) struct Resolved {
    path: Path,
    role: ObjectId,
    catalog: Weak<CatalogSnapshot>,
    search_path: SearchPath,
    /// The user and the role of the login, and whether the cluster is open.
    login: (String, Option<ObjectId>, bool),
    /// `role` and `session_authorization`
    chosen: [Option<String>; 2],
    chosen_ids: [Option<ObjectId>; 2],
}

impl StatementPlanner<'_> {
    /// The plan to run now: the statement's last one, unless the catalog or the settings have
    /// changed.
    pub(crate) async fn current_plan(
        &mut self,
        prepared: &PreparedStatement,
    ) -> Result<Arc<Prepared>, SqlError> {
        self.txn.use_newest_catalog();
        if let Some(plan) = self.last_plan(prepared, &self.txn.catalog()) {
            return Ok(plan);
        }
        let statement = &prepared.statement;
        let (mut plan, mut catalog) =
            Box::pin(self.plan_and_catalog(statement, &prepared.param_types)).await?;
        // The values have the described types, so these must not be inferred anew.
        let is_retyped = !prepared.has_types_of(&plan);
        if is_retyped {
            let types: Vec<_> =
                prepared.param_types().iter().map(|ty| Some(ty.uncollated())).collect();
            (plan, catalog) = Box::pin(self.plan_and_catalog(statement, &types)).await?;
        }
        *prepared.latest.lock() = Some(Planned { is_retyped, ..self.planned(&plan, &catalog) });
        Ok(plan)
    }

    /// The statement's last plan, if it was made for this catalog and the present settings.
    fn last_plan(
        &self,
        prepared: &PreparedStatement,
        current: &Arc<CatalogSnapshot>,
    ) -> Option<Arc<Prepared>> {
        let latest = prepared.latest.lock();
        let planned = latest.as_ref()?;
        planned.holds(current, self.options).then(|| planned.plan.clone())
    }

    pub(crate) fn planned(&self, plan: &Arc<Prepared>, catalog: &Arc<CatalogSnapshot>) -> Planned {
        let catalog = Arc::downgrade(catalog);
        let settings = self.options.clone();
        Planned { plan: plan.clone(), catalog, settings, is_retyped: false, has_passed: false }
    }

    /// Resolves the names in a command. An unknown schema may be new, so the catalog is then
    /// refreshed.
    pub(crate) async fn resolve_names(
        &mut self,
        statement: &mut Statement,
    ) -> Result<(), SqlError> {
        if statement.kind == StatementKind::Plan {
            return Ok(());
        }
        statement.check_database(&self.options.database, &self.txn.catalog())?;
        let written = statement.kind.clone();
        match statement.kind.resolve_names(Names::new(&self.txn.catalog(), &self.options.path)) {
            Err(error)
                if error.sqlstate == SqlState::INVALID_SCHEMA_NAME
                    && self.txn.may_change_catalog() =>
            {
                self.gateway.catalog().refresh().await?;
                self.txn.catch_up();
                self.update_path();
                statement.kind = written;
                statement.kind.resolve_names(Names::new(&self.txn.catalog(), &self.options.path))
            }
            other => other,
        }
    }

    /// Resolves the search path and the role in the session's catalog.
    pub(crate) fn update_path(&mut self) {
        self.txn.use_newest_catalog();
        let catalog = self.txn.catalog();
        let has_temporary = self.temporary.making || self.temporary.in_use.is_some();
        let holds = |known: &Resolved| !has_temporary && self.still_holds(known, &catalog);
        if !self.resolved.as_ref().is_some_and(holds) {
            *self.resolved = Some(self.resolve(&catalog));
        }
        if let Some(Resolved { path, role, .. }) = self.resolved.as_ref() {
            if !Arc::ptr_eq(&self.options.path, path) {
                self.options.path = path.clone();
            }
            let row_security = self.settings.cached().row_security;
            self.options.viewer = Some(Viewer { role: *role, row_security });
        }
        if has_temporary {
            // The temporary schema comes and goes without a change of the other inputs.
            *self.resolved = None;
        }
    }

    fn resolve(&self, catalog: &Arc<CatalogSnapshot>) -> Resolved {
        let Self { gateway, client, settings, .. } = *self;
        let privileges = Privileges::of(gateway, client, settings, self.txn);
        let user = privileges.current_name(settings, client.session_user(settings));
        Resolved {
            path: self.temporary.in_path(settings.path(), catalog, user),
            role: privileges.role,
            catalog: Arc::downgrade(catalog),
            search_path: settings.path().clone(),
            login: (client.user.clone(), client.role, gateway.is_open()),
            chosen: [settings.cached().role.clone(), settings.cached().session_user.clone()],
            chosen_ids: [settings.cached().role_id, settings.cached().session_user_id],
        }
    }

    fn still_holds(&self, known: &Resolved, catalog: &Arc<CatalogSnapshot>) -> bool {
        let (user, role, is_open) = &known.login;
        let cached = self.settings.cached();
        known.catalog.as_ptr() == Arc::as_ptr(catalog)
            && known.search_path == *self.settings.path()
            && (user, *role, *is_open)
                == (&self.client.user, self.client.role, self.gateway.is_open())
            && known.chosen.each_ref() == [&cached.role, &cached.session_user]
            && known.chosen_ids == [cached.role_id, cached.session_user_id]
    }

    /// Plans a statement. Unknown names are looked up again in the newest catalog.
    pub(crate) async fn plan(
        &mut self,
        statement: &Statement,
        param_types: &[Option<PgType>],
    ) -> Result<Arc<Prepared>, SqlError> {
        self.plan_and_catalog(statement, param_types).await.map(|(plan, _)| plan)
    }

    /// Like [`Self::plan`], and also returns the catalog that was used. Outside a transaction a
    /// later lookup may find a newer catalog, under which the plan is not valid for writes (rule
    /// D1).
    pub(crate) async fn plan_and_catalog(
        &mut self,
        statement: &Statement,
        param_types: &[Option<PgType>],
    ) -> Result<(Arc<Prepared>, Arc<CatalogSnapshot>), SqlError> {
        self.update_path();
        let catalog = self.txn.catalog();
        match self.plan_against(&catalog, statement, param_types) {
            Err(e) if names_nothing(&e) && self.txn.may_change_catalog() => {
                let newer = self.gateway.catalog().refresh().await?.of(&self.client.home);
                if newer.version() == catalog.version() {
                    return Err(e);
                }
                self.txn.catch_up();
                self.update_path();
                let catalog = self.txn.catalog();
                let plan = self.plan_against(&catalog, statement, param_types)?;
                Ok((plan, catalog))
            }
            other => other.map(|plan| (plan, catalog)),
        }
    }

    fn plan_against(
        &self,
        catalog: &Arc<CatalogSnapshot>,
        statement: &Statement,
        param_types: &[Option<PgType>],
    ) -> Result<Arc<Prepared>, SqlError> {
        let planner = self.gateway.planner();
        let types: Vec<_> =
            param_types.iter().map(|ty| ty.map(|ty| catalog.redefined(ty))).collect();
        self.client.watched(|| planner.prepare(statement, catalog, self.options, &types))
    }
}

/// Whether the error may only mean that our catalog is old.
fn names_nothing(error: &SqlError) -> bool {
    [
        SqlState::UNDEFINED_TABLE,
        SqlState::UNDEFINED_COLUMN,
        SqlState::UNDEFINED_OBJECT,
        SqlState::UNDEFINED_FUNCTION,
        SqlState::DUPLICATE_TABLE,
    ]
    .contains(&error.sqlstate)
}
