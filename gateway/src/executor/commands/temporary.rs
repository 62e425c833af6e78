//! Drops and empties the temporary objects of a session.

use quorate_planner::catalog::ObjectId;
use quorate_planner::catalog::roles::{FIRST, On, Rights, Sort};
use quorate_planner::ddl::tables::TableOp;
use quorate_planner::ddl::tables::options::OnCommit;
use quorate_planner::ddl::{BoundDdl, DdlOp};
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::names::QualifiedName;
use quorate_planner::parse::parse;
use quorate_planner::session::nested::NoticeSink as _;
use quorate_services::schema::abandoned::drop_schema;

use crate::executor::Executor;
use crate::executor::outcome::{Outcome, tag};
use crate::executor::rows::Params;

impl Executor {
    /// Runs a schema change of the session's temporary objects, which needs no rights.
    async fn change_temporary(&mut self, op: DdlOp) -> Result<bool, SqlError> {
        let bound = BoundDdl::new(op, &self.txn.catalog(), FIRST);
        Box::pin(self.change_schema(bound)).await
    }

    fn has_temporary_schema(&self) -> bool {
        let catalog = self.gateway.catalog().current().of(&self.client.home);
        catalog.schema(&self.temporary.schema).is_some()
    }

    /// Notes that the temporary schema is committed, and that no open transaction has dropped it.
    /// A session may never be seen between two transactions.
    pub(crate) fn note_temporary(&mut self) {
        let temporary = &self.temporary;
        if temporary.in_use.is_none() || temporary.is_stored || self.txn.refuse_failed().is_err() {
            return;
        }
        let committed = self.gateway.catalog().current().of(&self.client.home);
        let stored = committed.schema(&temporary.schema).map(|schema| schema.id);
        let seen = self.txn.catalog().schema(&temporary.schema).map(|schema| schema.id);
        self.temporary.is_stored = stored.is_some() && stored == seen;
    }

    /// Whether somebody else has dropped the temporary schema, as happens to that of a silent node.
    pub(crate) fn has_lost_temporary(&self) -> bool {
        self.temporary.is_stored && !self.has_temporary_schema()
    }

    /// Ends a session that has lost its temporary objects. Their names would otherwise stand for
    /// the permanent objects that they have hidden.
    pub(crate) async fn check_temporary(&mut self) -> Result<(), SqlError> {
        // An open transaction never moves to a catalog from after a gap in the lease.
        if self.txn.is_idle() && !self.gateway.catalog().is_fresh() {
            self.gateway.catalog().refresh().await?;
        }
        if !self.has_lost_temporary() {
            return Ok(());
        }
        let message = "terminating connection because its temporary objects were dropped";
        Err(SqlError::new(SqlState::ADMIN_SHUTDOWN, message)
            .with_detail("Other nodes drop the temporary objects of a node that does not answer."))
    }

    /// `DISCARD TEMP`
    pub(crate) async fn discard_temporary(&mut self) -> Result<Outcome, SqlError> {
        if self.temporary.in_use.is_some() {
            self.temporary.on_commit.change(self.txn.savepoints_set()).clear();
            self.temporary.is_stored = false;
            let before = self.notices.count();
            self.change_temporary(drop_schema(&self.temporary.schema)).await?;
            self.notices.truncate(before);
        }
        Ok(tag("DISCARD TEMP"))
    }

    /// Whether a table must be truncated, because the session's `DELETE` would be refused, leave
    /// rows or fire triggers. Truncating costs more.
    fn needs_truncation(&self, name: &QualifiedName) -> bool {
        let catalog = self.txn.catalog();
        let Some(table) = catalog.table(name) else { return false };
        let role = self.privileges().role;
        let rights = catalog.access().rights(role, On::Object(table.id), Sort::Table);
        let is_hindered = !rights.has(Rights::DELETE)
            || catalog.has_row_security(table, role)
            || !table.rules.triggers.is_empty();
        is_hindered && !catalog.has_foreign_keys(table)
    }

    /// Runs the `ON COMMIT` actions of temporary tables.
    pub(crate) async fn empty_temporary(&mut self) -> Result<(), SqlError> {
        for (id, action) in self.temporary.on_commit.current().clone() {
            let Some(table) = self.txn.catalog().table_by_id(id).cloned() else { continue };
            let name = table.name.clone();
            match action {
                OnCommit::Drop => {
                    let names = vec![name];
                    let op = DdlOp::Table(TableOp::Drop { names, if_exists: true, cascade: true });
                    for part in op.parts(&self.txn.catalog())? {
                        self.change_temporary(part).await?;
                    }
                }
                // Such a transaction has written nothing.
                OnCommit::DeleteRows if self.txn.is_historical() => {}
                // Each partition has its own action.
                OnCommit::DeleteRows if table.partitioning.is_some() => {}
                OnCommit::DeleteRows if self.needs_truncation(&name) => {
                    let op = DdlOp::Table(TableOp::Truncate {
                        names: vec![name.clone()],
                        only: vec![name],
                        restart: false,
                        cascade: false,
                    });
                    for part in op.parts(&self.txn.catalog())? {
                        self.change_temporary(part).await?;
                    }
                }
                OnCommit::DeleteRows => {
                    let delete = format!("DELETE FROM ONLY {}", name.sql_with_schema());
                    let statement = parse(&delete)?.swap_remove(0);
                    let plan = Box::pin(self.plan_to_run(&statement)).await?;
                    Box::pin(self.execute(&statement, &plan, Params::default(), false)).await?;
                }
            }
        }
        let catalog = self.txn.catalog();
        let is_gone = |(id, _): &(ObjectId, OnCommit)| catalog.table_by_id(*id).is_none();
        if self.temporary.on_commit.current().iter().any(is_gone) {
            let actions = self.temporary.on_commit.change(self.txn.savepoints_set());
            actions.retain(|action| !is_gone(action));
        }
        Ok(())
    }
}
