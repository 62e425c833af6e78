//! Temporary objects live in a schema that is dropped with its session. If the session's node dies,
//! another gateway drops the schema ([`quorate_services::schema::abandoned`]).

use std::sync::Arc;

use quorate_kvclient::runtime::spawn_if_running;
use quorate_planner::catalog::CatalogSnapshot;
use quorate_planner::catalog::databases::DatabaseName;
use quorate_planner::catalog::names::Path;
use quorate_planner::catalog::names::search_path::SearchPath;
use quorate_planner::catalog::roles::FIRST;
use quorate_planner::ddl::DdlOp;
use quorate_planner::ddl::tables::options::OnCommit;
use quorate_planner::names::QualifiedName;
use quorate_planner::parse::{Statement, StatementKind};
use quorate_services::schema::abandoned::drop_schema;
use quorate_services::schema::builds::{BuildGuard, Builds};
use quorate_services::schema::changer::SchemaChanger;

use crate::Gateway;

/// The temporary objects of a session.
pub(crate) struct Temporary {
    changer: Arc<SchemaChanger>,
    builds: Arc<Builds>,
    /// The database of the session.
    home: DatabaseName,
    /// The name of the temporary schema.
    pub(super) schema: String,
    /// The running statement creates a temporary object.
    pub(super) making: bool,
    /// Shows other gateways that the schema is in use.
    pub(super) in_use: Option<BuildGuard>,
    /// The schema is committed, and the session has not dropped it.
    pub(super) is_stored: bool,
    /// The `ON COMMIT` action of each table.
    pub(super) on_commit: Vec<(QualifiedName, OnCommit)>,
}

impl Temporary {
    /// Creates the state without objects. `session` is a number unique to the session.
    pub(super) fn new(gateway: &Gateway, session: u64, home: DatabaseName) -> Self {
        let schema = format!("pg_temp_{session:x}");
        Self {
            changer: gateway.schema.clone(),
            builds: gateway.builds.clone(),
            home,
            schema,
            making: false,
            in_use: None,
            is_stored: false,
            on_commit: vec![],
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

    /// Records a created object.
    pub(super) fn made(&mut self, op: &DdlOp, catalog: &CatalogSnapshot) {
        let Some((name, on_commit)) = op.temporary() else { return };
        if let Some(schema) = catalog.schema(&self.schema) {
            self.in_use = Some(self.builds.begin(schema.id));
        }
        self.on_commit.retain(|(known, _)| known != name);
        self.on_commit.extend(on_commit.map(|action| (name.to_owned(), action)));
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
