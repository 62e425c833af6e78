//! What `REASSIGN OWNED`, `DROP OWNED` and `DROP ROLE` do to large objects, which are rows and not
//! entries of the catalog.

use quorate_planner::catalog::databases::DatabaseName;
use quorate_planner::catalog::routines::built_in::LARGE_OBJECTS;
use quorate_planner::ddl::grants::AccessOp;
use quorate_planner::ddl::roles::RoleOp;
use quorate_planner::ddl::{BoundDdl, DdlOp};
use quorate_planner::error::SqlError;
use quorate_planner::kv::KvTxn as _;
use quorate_planner::names::QualifiedName;
use quorate_planner::parse::{StatementKind, parse};
use quorate_planner::syntax::print::{literal, quoted};

use crate::executor::Executor;
use crate::executor::internal::run_as_first_role;
use crate::executor::rows::Params;

/// The calls of built-in routines that a statement needs. They ignore a role that does not exist.
fn calls(op: &DdlOp) -> Vec<String> {
    let role = |name: &String| format!("pg_catalog.to_regrole({})", literal(&quoted(name)));
    let each = |routine: &str, names: &[String], more: &str| {
        let call = |name| format!("PERFORM pg_catalog.{routine}({}{more});", role(name));
        names.iter().map(call).collect()
    };
    match op {
        DdlOp::Access(AccessOp::Reassign { from, to }) => {
            each("pg_reassign_large_objects", from, &format!(", {}", role(to)))
        }
        DdlOp::Access(AccessOp::DropOwned { roles, .. }) => {
            each("pg_drop_large_objects", roles, "")
        }
        DdlOp::Role(RoleOp::Drop { names, .. }) => each("pg_refuse_large_objects", names, ""),
        _ => Vec::new(),
    }
}

/// The statement that makes some calls.
fn block_of(calls: &[String]) -> String {
    format!("DO {}", literal(&format!("BEGIN {} END", calls.concat())))
}

impl Executor {
    /// Refuses to drop a role that has large objects in another database.
    pub(super) async fn check_other_large_objects(&self, bound: &BoundDdl) -> Result<(), SqlError> {
        if !matches!(bound.op, DdlOp::Role(RoleOp::Drop { .. })) {
            return Ok(());
        }
        bound.check(&self.txn.catalog())?;
        let whole = self.gateway.catalog().current();
        let table = QualifiedName::new(LARGE_OBJECTS, "objects");
        let mut homes: Vec<DatabaseName> =
            Vec::from_iter(whole.databases().map(|name| Some(name.into())));
        homes.push(None);
        homes.retain(|home| *home != self.client.home && whole.of(home).table(&table).is_some());
        for home in homes {
            let database = home.as_deref().unwrap_or(self.gateway.database());
            let sql = block_of(&calls(&bound.op));
            let checked = run_as_first_role(self.gateway.clone(), database.to_owned(), sql).await;
            checked.map_err(|error| error.with_hint(format!("Look in database {database}.")))?;
        }
        Ok(())
    }

    /// Runs a statement's part for the large objects of this database, in a transaction that stays
    /// open for the rest.
    pub(super) async fn settle_large_objects(&mut self, op: &DdlOp) -> Result<(), SqlError> {
        let calls = calls(op);
        let table = QualifiedName::new(LARGE_OBJECTS, "objects");
        if calls.is_empty() || self.txn.catalog().table(&table).is_none() {
            return Ok(());
        }
        if self.txn.is_idle() {
            self.begin_implicit();
        }
        // The statement is not retried after a conflict.
        self.txn.running()?.txn.lock_before_writing();
        let mut statement = parse(&block_of(&calls))?.swap_remove(0);
        // Only a user's `DO` needs the privilege on the language.
        if let StatementKind::Do(_, tag) = &mut statement.kind {
            *tag = "";
        }
        let plan = Box::pin(self.plan_to_run(&statement)).await?;
        Box::pin(self.execute(&statement, &plan, Params::default(), false)).await.map(drop)
    }
}
