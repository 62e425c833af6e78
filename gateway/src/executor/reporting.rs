//! Runs the `SHOW` commands that a query uses as tables.

use std::sync::Arc;

use futures::future::BoxFuture;
use quorate_planner::error::SqlError;
use quorate_planner::keyenc::Datum;
use quorate_planner::parse::{Statement, reports};
use quorate_planner::session::node::{Asker, ReportAccess};

use super::{Executor, Hello, Outcome, Situation};
use crate::Gateway;

impl ReportAccess for Gateway {
    /// The query's own session is busy, so another one with its role runs the command.
    fn report(
        self: Arc<Self>,
        Asker { role, database, search_path }: Asker,
        command: String,
    ) -> BoxFuture<'static, Result<Vec<Vec<Datum<'static>>>, SqlError>> {
        Box::pin(async move {
            let settings = vec![(String::from("search_path"), search_path)];
            let mut session = Executor::open(self, Hello { user: role, database, settings })?;
            let statement = session.split(&command)?.pop();
            let statement =
                statement.filter(|statement| reports::columns(&statement.kind).is_some());
            let statement = statement.ok_or_else(|| SqlError::internal("no SHOW command"))?;
            rows_of(session, statement).await
        })
    }
}

/// Runs a statement in a session that serves only this purpose, and returns all rows.
pub(super) fn rows_of(
    mut session: Executor,
    statement: Statement,
) -> BoxFuture<'static, Result<Vec<Vec<Datum<'static>>>, SqlError>> {
    Box::pin(async move {
        session.client.is_internal = true;
        let (prepared, mut all) = (session.prepare(statement, &[]).await?, Vec::new());
        let running = session.run(&prepared, Default::default(), Situation::default());
        if let Outcome::Command { rows: Some(mut rows), .. } | Outcome::Rows(mut rows) =
            running.await?
        {
            while rows.next().await? {
                all.push(rows.values().cloned().collect());
            }
        }
        Ok(all)
    })
}

impl std::fmt::Debug for Gateway {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Gateway")
    }
}
