//! Temporary objects live in a schema that is dropped with its session. If the session's node dies,
//! another gateway drops the schema ([`quorate_services::schema::abandoned`]).

use std::sync::Arc;

use quorate_kvclient::runtime::spawn_if_running;
use quorate_planner::catalog::databases::DatabaseName;
use quorate_planner::catalog::names::search_path::SearchPath;
use quorate_planner::catalog::names::{Path, TEMPORARY, is_temporary};
use quorate_planner::catalog::roles::privileges::relation;
use quorate_planner::catalog::roles::{FIRST, denied};
use quorate_planner::catalog::{CatalogSnapshot, ObjectId};
use quorate_planner::ddl::DdlOp;
use quorate_planner::ddl::tables::options::OnCommit;
use quorate_planner::error::{SqlError, SqlResult, SqlState};
use quorate_planner::names::QualifiedName;
use quorate_planner::parse::{Statement, StatementKind};
use quorate_planner::rows::Demands;
use quorate_services::schema::abandoned::drop_schema;
use quorate_services::schema::builds::{BuildGuard, Builds};
use quorate_services::schema::changer::SchemaChanger;
use quorate_services::schema::temporary_schema;

use super::privileges::Privileges;
use crate::Gateway;

/// The number of a session, which names its temporary schema.
#[derive(Debug, Clone, Copy)]
pub(super) struct SessionNumber(pub(super) u64);

impl SessionNumber {
    fn schema(self) -> String {
        temporary_schema(self.0)
    }

    /// Whether a name is in the temporary schema of another session.
    fn is_foreign(self, name: &QualifiedName) -> bool {
        let schema = name.schema();
        is_temporary(schema) && schema != TEMPORARY && schema != self.schema().as_str()
    }

    /// Only a superuser may name the temporary objects of another session.
    pub(super) fn check_name(self, privileges: &Privileges, name: &QualifiedName) -> SqlResult<()> {
        match self.is_foreign(name) && !privileges.is_superuser() {
            true => Err(denied("schema", name.schema())),
            false => Ok(()),
        }
    }

    /// Checks the names in a plan. No role may use a temporary table of another session.
    pub(super) fn check(self, privileges: &Privileges, demands: &Demands) -> SqlResult<()> {
        let catalog: &CatalogSnapshot = &privileges.catalog;
        let is_foreign = |id: &ObjectId| {
            catalog.table_by_id(*id).is_some_and(|table| self.is_foreign(&table.name))
        };
        if demands.relations.iter().map(|(id, _)| id).chain(&demands.tables).any(is_foreign) {
            let message = "cannot access temporary tables of other sessions";
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        // A call has another need for its name.
        let named = demands.needs.iter().filter(|need| !need.is_stored && !need.is_call());
        named
            .filter_map(|need| relation(catalog, need.relation))
            .try_for_each(|(_, _, name)| self.check_name(privileges, name))
    }
}

/// The temporary objects of a session.
pub(crate) struct Temporary {
    changer: Arc<SchemaChanger>,
    builds: Arc<Builds>,
    /// The database of the session.
    home: DatabaseName,
    pub(super) session: SessionNumber,
    /// The name of the temporary schema.
    pub(super) schema: String,
    /// The running statement creates a temporary object.
    pub(super) making: bool,
    /// Shows other gateways that the schema is in use.
    pub(super) in_use: Option<BuildGuard>,
    /// The schema is committed, and the session has not dropped it.
    pub(super) is_stored: bool,
    pub(super) on_commit: CommitActions,
}

type Actions = Vec<(ObjectId, OnCommit)>;

/// The `ON COMMIT` action of each temporary table. A rollback restores them with the tables.
#[derive(Default)]
pub(super) struct CommitActions {
    current: Actions,
    /// The actions before the open transaction has changed them, with the number of savepoints that
    /// the session had set then.
    earlier: Vec<(u64, Actions)>,
}

impl CommitActions {
    pub(super) fn current(&self) -> &Actions {
        &self.current
    }

    /// The actions, for a change. `savepoints` is the number that the session has set so far.
    pub(super) fn change(&mut self, savepoints: u64) -> &mut Actions {
        if self.earlier.last().is_none_or(|(known, _)| *known != savepoints) {
            self.earlier.push((savepoints, self.current.clone()));
        }
        &mut self.current
    }

    /// Undoes the changes after a savepoint.
    pub(super) fn undo_since(&mut self, savepoint: u64) {
        while let Some((_, before)) = self.earlier.pop_if(|(known, _)| *known >= savepoint) {
            self.current = before;
        }
    }

    pub(super) fn transaction_ended(&mut self, committed: bool) {
        if committed { self.earlier.clear() } else { self.undo_since(0) }
    }
}

impl Temporary {
    /// Creates the state without objects. `session` is a number unique to the session.
    pub(super) fn new(gateway: &Gateway, session: u64, home: DatabaseName) -> Self {
        let session = SessionNumber(session);
        Self {
            changer: gateway.schema.clone(),
            builds: gateway.builds.clone(),
            home,
            session,
            schema: session.schema(),
            making: false,
            in_use: None,
            is_stored: false,
            on_commit: CommitActions::default(),
        }
    }

    /// The schemas of a path with the temporary one, if the session has it or is about to create
    /// it.
    pub(super) fn in_path(&self, path: &SearchPath, catalog: &CatalogSnapshot, user: &str) -> Path {
        match self.making {
            true => std::iter::once(&self.schema)
                .chain(path.in_catalog(catalog, user).iter())
                .cloned()
                .collect(),
            false => path.with_temporary(
                catalog,
                user,
                Some(&self.schema)
                    .filter(|schema| self.in_use.is_some() && catalog.schema(schema).is_some()),
            ),
        }
    }

    /// Records whether a statement creates a temporary object.
    pub(super) fn settle(&mut self, statement: &Statement) {
        self.making = matches!(&statement.kind, StatementKind::Ddl(op) if op.temporary().is_some());
    }

    /// Records a created object. `savepoints` is the number that the session has set so far.
    pub(super) fn made(&mut self, op: &DdlOp, catalog: &CatalogSnapshot, savepoints: u64) {
        let Some((name, on_commit)) = op.temporary() else { return };
        if let Some(schema) = catalog.schema(&self.schema) {
            self.in_use = Some(self.builds.begin(schema.id));
        }
        if let (Some(table), Some(action)) = (catalog.table(name), on_commit) {
            self.on_commit.change(savepoints).push((table.id, action));
        }
    }
}

impl Drop for Temporary {
    fn drop(&mut self) {
        if self.in_use.is_none() {
            return;
        }
        let changer = self.changer.clone();
        let op = drop_schema(&self.schema);
        let home = self.home.clone();
        spawn_if_running(async move {
            if let Err(error) = changer.change_as(op, Some(&home), FIRST).await {
                // Another gateway will find the schema abandoned.
                tracing::debug!(%error, "the temporary objects of a session stay for a while");
            }
        });
    }
}
