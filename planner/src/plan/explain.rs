//! `EXPLAIN` and `EXPLAIN ANALYZE`.

use std::sync::Arc;

use quorate_rows::{Executable, Execution, RowBuffer, Rows, Run};
use quorate_types::PgType;
use quorate_types::error::SqlResult;
use quorate_types::keyenc::Datum;
use sqlparser::ast;

use super::OutColumn;

/// The options of an `EXPLAIN`.
#[derive(Debug, Clone, Copy)]
pub(super) struct Explain {
    pub analyze: bool,
}

impl Explain {
    /// The options if a statement is an `EXPLAIN`, and the statement to plan.
    pub fn of(statement: &ast::Statement) -> (Option<Self>, &ast::Statement) {
        let ast::Statement::Explain { statement: inner, analyze, options, .. } = statement else {
            return (None, statement);
        };
        let is_on = |arg: &ast::Expr| {
            matches!(arg.to_string().to_lowercase().trim_matches('\''), "true" | "on" | "1")
        };
        let analyzes = |own: &ast::UtilityOption| {
            own.name.value.eq_ignore_ascii_case("analyze") && own.arg.as_ref().is_none_or(is_on)
        };
        (Some(Self { analyze: *analyze || options.iter().flatten().any(analyzes) }), inner)
    }

    pub fn columns() -> Vec<OutColumn> {
        vec![OutColumn::new("QUERY PLAN", PgType::Text)]
    }

    pub async fn run(
        self,
        executable: &Arc<Executable>,
        run: Run,
        params: Vec<Datum<'static>>,
    ) -> SqlResult<Rows> {
        let (txn, mut summary) = (Arc::clone(&run.txn), None);
        if self.analyze {
            let before = txn.stats();
            let mut count = 0;
            match executable.execute(run, params, true).await? {
                Execution::Command { count: written, .. } => count = written,
                Execution::Rows(mut rows) => {
                    while rows.next().await? {
                        count += 1;
                    }
                }
            }
            let cost = txn.stats().since(&before);
            summary = Some(format!(
                "Actual: rows={count}, ranges={}, rpc_rounds={}, consensus_rounds={}, rows_read={}",
                cost.ranges, cost.rpc_rounds, cost.consensus_rounds, cost.rows_read
            ));
        }
        let mut rows = RowBuffer::default();
        executable
            .planned()
            .explain(self.analyze)
            .into_iter()
            .chain(summary)
            .for_each(|line| rows.push([line.into()]));
        Ok(rows.into())
    }
}
