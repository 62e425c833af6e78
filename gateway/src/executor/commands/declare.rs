//! `DECLARE`: plans and starts the query of a cursor.

use std::sync::Arc;

use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::parse::{Declare, StatementKind, parse};
use quorate_planner::session::settings::CursorRow;

use crate::executor::current_of::KeyedScan;
use crate::executor::outcome::{Outcome, tag};
use crate::executor::rows::Params;
use crate::executor::statement::prepared::PreparedStatement;
use crate::executor::{Executor, Situation};

impl Executor {
    /// Prepares the query of a `DECLARE`.
    pub(crate) async fn declared(
        &mut self,
        declare: &Declare,
        param_types: &[Option<quorate_planner::types::PgType>],
    ) -> Result<Arc<PreparedStatement>, SqlError> {
        let moved = |error: SqlError| match error.position {
            Some(place) => error.at(place + declare.offset),
            None => error,
        };
        let mut statements = parse(&declare.query).map_err(moved)?;
        let mut query = match (statements.pop(), statements.is_empty()) {
            (Some(query), true) if query.kind == StatementKind::Plan => query,
            _ => return Err(SqlError::syntax("a cursor is of a query")),
        };
        query.of_cursor = true;
        let prepared = Box::pin(self.prepare(query, param_types)).await.map_err(moved)?;
        match &prepared.plan {
            Some(plan) if plan.writes_by().is_none() => Ok(prepared),
            _ => Err(SqlError::syntax("a cursor is of a query")),
        }
    }

    pub(crate) async fn declare(
        &mut self,
        declare: &Declare,
        declared: Arc<str>,
        query: &Arc<PreparedStatement>,
        params: Params,
    ) -> Result<Outcome, SqlError> {
        if !self.txn.in_block() && !declare.holds && !self.situation.in_list {
            let message = "DECLARE CURSOR can only be used in transaction blocks";
            return Err(SqlError::new(SqlState::NO_ACTIVE_SQL_TRANSACTION, message));
        }
        let name = &declare.name;
        if self.cursors.columns(name).is_some() {
            let message = format!("cursor \"{name}\" already exists");
            return Err(SqlError::new(SqlState::DUPLICATE_CURSOR, message));
        }
        let situation = Situation { in_portions: true, is_streamed: true, ..self.situation };
        let outcome = Box::pin(self.run(query, params, situation)).await?;
        let Outcome::Rows(rows) = outcome else {
            return Err(SqlError::syntax("a cursor is of a query"));
        };
        let plan = self.planner().current_plan(query).await?;
        let keeps_rows = declare.scrolls.unwrap_or(plan.locks_rows().is_none());
        let shown = CursorRow {
            name: name.clone(),
            statement: declared,
            holds: declare.holds,
            scrolls: declare.scrolls == Some(true),
            declared_us: self.gateway.kv().clock().physical().to_micros(),
        };
        let locks_rows = plan.locks_rows().is_some();
        let keyed = plan.keyed_by.zip(self.txn.open());
        let scan = keyed.map(|(table, open)| KeyedScan::new(table, locks_rows, open));
        self.cursors.insert(shown, (rows, keeps_rows), scan, self.txn.savepoints_set())?;
        Ok(tag("DECLARE CURSOR"))
    }
}
