//! From the text of a statement to what can be run, by the catalog the session goes by.

use std::sync::Arc;

use parking_lot::Mutex;
use quorate_planner::catalog::{CatalogSnapshot, IndexState, TableId};
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::parse::{Statement, StatementKind};
use quorate_planner::plan::Prepared;
use quorate_planner::types::PgType;

use super::ready::Planned;
use super::{Executor, Ready, State, backups, cluster, commands, schedules, tokens};

impl Executor {
    /// Writers of a table wait outside while one of its indexes is being built (docs/limits.md).
    pub(super) fn refuse_while_building(&self, table: TableId) -> Result<(), SqlError> {
        let catalog = self.catalog();
        let Some(table) = catalog.table_by_id(table) else {
            return Ok(());
        };
        if table.before.is_some() || table.held {
            return Err(quorate_planner::catalog::alter_table::under_way(&table.name));
        }
        match table.indexes.iter().find(|index| index.state == IndexState::Building) {
            None => Ok(()),
            Some(index) => Err(SqlError::new(
                SqlState::OBJECT_IN_USE,
                format!("index \"{}\" of table \"{}\" is being built", index.name, table.name),
            )
            .with_hint("Try again when it is complete, or drop it.")
            .on_table(table.name.clone())),
        }
    }

    /// The statements of a text.
    pub fn split(&mut self, text: &str) -> Result<Vec<Statement>, SqlError> {
        let statements = self.watched(|| quorate_planner::parse::parse(text))?;
        statements.iter().flat_map(|one| &one.notices).for_each(|notice| self.note(notice));
        Ok(statements)
    }

    /// Makes a statement ready to run. Parameter types the client did not say are found out.
    ///
    /// # Errors
    /// What planning says; `25P02` in a failed block.
    pub async fn prepare(
        &mut self,
        mut statement: Statement,
        param_types: &[Option<PgType>],
    ) -> Result<Arc<Ready>, SqlError> {
        self.refuse_when_failed(&statement)?;
        if matches!(statement.kind, StatementKind::Plan | StatementKind::Begin(_)) {
            self.gateway.ready().await?;
        }
        self.settle_meaning(&statement);
        statement = self.looked_up(statement).await?;
        let param_types = param_types.to_vec();
        let mut latest = None;
        let (plan, columns) = match &statement.kind {
            StatementKind::Plan => {
                let (plan, catalog) = self.plan_and_catalog(&statement, &param_types).await?;
                latest = Some(self.planned(&plan, &catalog));
                let columns = plan.columns.clone();
                (Some(plan), columns)
            }
            StatementKind::Ddl(op) => {
                let planner = self.gateway.planner();
                let settle = || planner.settle_ddl(op, &self.catalog(), &self.planner_settings);
                let op = self.watched(settle)?;
                let op = Box::pin(self.with_new_values(op)).await?;
                statement.kind = StatementKind::Ddl(op);
                (None, None)
            }
            StatementKind::Show(name) => (None, Some(commands::show_columns(name.as_deref())?)),
            StatementKind::TxnStatus(fate) => (None, Some(tokens::columns(fate))),
            StatementKind::Fetch(fetch) if !fetch.moves => {
                (None, self.cursors.columns(&fetch.cursor))
            }
            StatementKind::Backup(command) => (None, Some(backups::columns(command))),
            StatementKind::Schedule(command) => (None, schedules::columns(command)),
            StatementKind::Cluster(command) => (None, cluster::columns(command)),
            _ => (None, None),
        };
        let query = match &statement.kind {
            StatementKind::Declare(declare) => Some(self.declared(declare).await?),
            _ => None,
        };
        Ok(Arc::new(Ready {
            statement,
            param_types,
            plan,
            latest: Arc::new(Mutex::new(latest)),
            columns,
            query,
            args: None,
        }))
    }

    /// The plan of a statement that is run now: its own, unless the catalog or the settings are
    /// others by now.
    pub(super) async fn current_plan(&mut self, ready: &Ready) -> Result<Arc<Prepared>, SqlError> {
        self.use_newest_catalog();
        if let Some(Planned { plan, catalog, settings }) = &*ready.latest.lock()
            && catalog.as_ptr() == Arc::as_ptr(&self.catalog())
            && *settings == self.planner_settings
            && plan.is_current()
        {
            return Ok(plan.clone());
        }
        let planning = self.plan_and_catalog(&ready.statement, &ready.param_types);
        let (plan, catalog) = Box::pin(planning).await?;
        *ready.latest.lock() = Some(self.planned(&plan, &catalog));
        Ok(plan)
    }

    fn planned(&self, plan: &Arc<Prepared>, catalog: &Arc<CatalogSnapshot>) -> Planned {
        let (catalog, settings) = (Arc::downgrade(catalog), self.planner_settings.clone());
        Planned { plan: plan.clone(), catalog, settings }
    }

    /// The statement with the names of a command looked up; a schema that is not known here may
    /// be a new one.
    async fn looked_up(&mut self, statement: Statement) -> Result<Statement, SqlError> {
        match statement.clone().looked_up(&self.catalog(), &self.planner_settings.path) {
            Err(error)
                if error.sqlstate == SqlState::INVALID_SCHEMA_NAME && self.may_change_catalog() =>
            {
                self.gateway.catalog().refresh().await?;
                self.settle_path();
                statement.looked_up(&self.catalog(), &self.planner_settings.path)
            }
            other => other,
        }
    }

    /// Where names are looked for in the catalog that the session goes by.
    fn settle_path(&mut self) {
        self.use_newest_catalog();
        let catalog = self.catalog();
        let path = self.settings.path().in_catalog(&catalog, &self.user);
        self.planner_settings.path = self.temporary.before(path, &catalog);
    }

    /// What a statement means now.
    pub(super) fn settle_meaning(&mut self, statement: &Statement) {
        self.follow_role();
        self.planner_settings.style = self.settings.style();
        self.temporary.settle(statement);
        self.settle_path();
        self.planner_settings.past = self.reads_the_past(statement);
        self.planner_settings.cursor = statement.of_cursor;
    }

    /// Like [`Executor::prepare`], with the parameter types as the protocol gives them.
    ///
    /// # Errors
    /// As there, and `42704` for a type that is not known.
    pub async fn prepare_described(
        &mut self,
        statement: Statement,
        oids: &[u32],
    ) -> Result<Arc<Ready>, SqlError> {
        let unknown = PgType::Unknown.oid();
        let ty = |oid: &u32| match *oid {
            oid if oid == 0 || oid == unknown => Ok(None),
            oid => PgType::by_oid(oid).map(Some).ok_or_else(|| {
                let message = format!("type with OID {oid} does not exist");
                SqlError::new(SqlState::UNDEFINED_OBJECT, message)
            }),
        };
        let types = oids.iter().map(ty).collect::<Result<Vec<_>, _>>()?;
        self.prepare(statement, &types).await
    }

    /// A plan for the statement; names that are not known are looked up in the newest catalog.
    pub(super) async fn plan(
        &mut self,
        statement: &Statement,
        param_types: &[Option<PgType>],
    ) -> Result<Arc<Prepared>, SqlError> {
        self.plan_and_catalog(statement, param_types).await.map(|(plan, _)| plan)
    }

    /// The same with the catalog that it was made for. Outside of a transaction the next look may
    /// find a newer one, for whose writers the plan is none (rule D1).
    async fn plan_and_catalog(
        &mut self,
        statement: &Statement,
        param_types: &[Option<PgType>],
    ) -> Result<(Arc<Prepared>, Arc<CatalogSnapshot>), SqlError> {
        self.settle_path();
        let catalog = self.catalog();
        match self.plan_against(&catalog, statement, param_types) {
            Err(e) if names_nothing(&e) && self.may_change_catalog() => {
                let newer = self.gateway.catalog().refresh().await?.of(&self.home);
                if newer.version() == catalog.version() {
                    return Err(e);
                }
                self.settle_path();
                let catalog = self.catalog();
                let plan = self.plan_against(&catalog, statement, param_types)?;
                Ok((plan, catalog))
            }
            other => other.map(|plan| (plan, catalog)),
        }
    }

    /// Whether the next statement may go by another catalog than the one before it.
    fn may_change_catalog(&self) -> bool {
        match &self.state {
            State::Idle => true,
            State::Implicit(open) | State::Block(open) => open.may_change_catalog(),
            State::Failed(_) => false,
        }
    }

    /// A statement that takes a snapshot goes by the newest catalog: its client may have heard of
    /// schema changes since the transaction began.
    pub(super) fn use_newest_catalog(&mut self) {
        let may = self.may_change_catalog();
        let (State::Implicit(open) | State::Block(open)) = &mut self.state else { return };
        let store = self.gateway.catalog();
        if may && store.current().version() > open.pin.catalog().version() {
            open.pin = store.pin_of(&self.home);
            open.txn.use_catalog(open.pin.right());
        }
    }

    fn plan_against(
        &self,
        catalog: &Arc<CatalogSnapshot>,
        statement: &Statement,
        param_types: &[Option<PgType>],
    ) -> Result<Arc<Prepared>, SqlError> {
        let planner = self.gateway.planner();
        self.watched(|| planner.prepare(statement, catalog, &self.planner_settings, param_types))
    }

    pub(super) fn catalog(&self) -> Arc<CatalogSnapshot> {
        match &self.state {
            State::Implicit(open) | State::Block(open) => open.catalog().clone(),
            State::Idle | State::Failed(_) => self.gateway.catalog().current().of(&self.home),
        }
    }
}

/// Whether the error may only mean that our catalog is old.
fn names_nothing(error: &SqlError) -> bool {
    [
        SqlState::UNDEFINED_TABLE,
        SqlState::UNDEFINED_COLUMN,
        SqlState::UNDEFINED_OBJECT,
        SqlState::DUPLICATE_TABLE,
    ]
    .contains(&error.sqlstate)
}
