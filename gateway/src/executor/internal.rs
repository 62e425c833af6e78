//! Runs the statements that another statement needs in a session of their own.

use std::sync::Arc;

use futures::future::BoxFuture;
use quorate_planner::catalog::roles::FIRST_NAME;
use quorate_planner::error::SqlError;

use super::{Executor, Hello, Situation};
use crate::Gateway;

/// Runs a text as the first role in a database, and commits it.
pub(super) fn run_as_first_role(
    gateway: Arc<Gateway>,
    database: String,
    sql: String,
) -> BoxFuture<'static, Result<(), SqlError>> {
    Box::pin(async move {
        // The database's owner may have stored other values.
        let settings = [("statement_timeout", "0"), ("role", "none")];
        let settings = settings.map(|(name, value)| (name.to_owned(), value.to_owned())).to_vec();
        let hello = Hello { user: FIRST_NAME.to_owned(), database, settings };
        let mut session = Executor::open(gateway, hello)?;
        session.client.is_internal = true;
        for statement in session.split(&sql)?.iter() {
            let prepared = session.prepare(statement.clone(), &[]).await?;
            session.run(&prepared, Default::default(), Situation::default()).await?;
        }
        session.finish_implicit().await
    })
}
