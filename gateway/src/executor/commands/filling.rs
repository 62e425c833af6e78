//! Fills a table or a materialized view from its query.

use std::sync::Arc;

use quorate_planner::ddl::views::{RelationKind, ViewOp};
use quorate_planner::ddl::{BoundDdl, DdlOp};
use quorate_planner::error::SqlError;
use quorate_planner::names::QualifiedName;
use quorate_planner::parse::copy::Copy;
use quorate_planner::parse::parse;
use quorate_planner::plan::Prepared;

use crate::executor::Executor;
use crate::executor::copy::BulkInsert;
use crate::executor::outcome::{Outcome, tag};
use crate::executor::rows::Params;

impl Executor {
    /// Creates or refreshes a table or materialized view from its query, in one transaction.
    pub(super) async fn create_from_query(
        &mut self,
        bound: &BoundDdl,
        relation: &QualifiedName,
    ) -> Result<Outcome, SqlError> {
        let op = &bound.op;
        if self.txn.is_idle() {
            self.begin_implicit();
        }
        let plan = self.plan_before_hiding(op).await?;
        if !self.change_schema(bound.clone()).await? {
            return Ok(tag(op.tag()));
        }
        let catalog = self.txn.catalog();
        let Some(view) = catalog.table(relation).filter(|table| table.materialized.is_some())
        else {
            return self.fill(op, relation, plan).await;
        };
        let before = self.act_as_owner(&catalog, view.id)?;
        let filled = self.fill(op, relation, None).await;
        self.leave_owner(&before);
        filled
    }

    /// The plan of a new table's query, if the table may hide a name of the search path. Only the
    /// query of a view has resolved names.
    async fn plan_before_hiding(&mut self, op: &DdlOp) -> Result<Option<Arc<Prepared>>, SqlError> {
        let DdlOp::View(ViewOp::Create(new)) = op else { return Ok(None) };
        let catalog = self.txn.catalog();
        let mut schemas = self.planner_settings.path.iter();
        let hides =
            schemas.any(|schema| catalog.is_taken(&QualifiedName::new(schema, new.name.local())));
        if new.kind != RelationKind::Table || !hides {
            return Ok(None);
        }
        let query = parse(&new.query.sql)?.remove(0);
        Box::pin(self.plan_to_run(&query)).await.map(Some)
    }

    /// Inserts the rows of its query into a new or emptied relation.
    async fn fill(
        &mut self,
        op: &DdlOp,
        relation: &QualifiedName,
        plan: Option<Arc<Prepared>>,
    ) -> Result<Outcome, SqlError> {
        let sql = match op {
            DdlOp::View(ViewOp::Create(new)) => Some(new.query.sql.clone()),
            _ => {
                let catalog = self.txn.catalog();
                let table = catalog.table(relation);
                table
                    .and_then(|table| table.materialized.as_ref())
                    .map(|materialized| materialized.sql.clone())
            }
        };
        let query = parse(&sql.unwrap_or_default())?.remove(0);
        let plan = if let Some(plan) = plan {
            plan
        } else if matches!(op, DdlOp::View(ViewOp::Refresh { .. })) {
            let plan = self.plan_to_refresh(&query).await?;
            self.privileges().check_owner_may(relation, &plan)?;
            plan
        } else {
            self.plan_to_run(&query).await?
        };

        let Outcome::Rows(mut rows) = self.execute(&query, &plan, Params::default(), true).await?
        else {
            return Err(SqlError::syntax("a query is expected"));
        };
        let copy = Copy::into_table(relation);
        let insert = BulkInsert::plan(self, &copy, &query.text, true).await?;
        let mut adding = BulkInsert::begin(self, insert)?;
        while let batch = rows.take(8192, 4 << 20).await?
            && !batch.is_empty()
        {
            let batch =
                adding.plan.converted(batch, plan.columns.as_deref().unwrap_or_default())?;
            adding.add(self, batch).await?;
        }
        let count = adding.finish(self).await?;
        Ok(match op {
            DdlOp::View(ViewOp::Create(_)) => tag(format!("SELECT {count}")),
            _ => tag(op.tag()),
        })
    }
}
