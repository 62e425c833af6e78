//! Runs a statement inside the statement that has called the routine.

use std::sync::Arc;

use quorate_catalog::kv::KvTxn;
use quorate_rows::plan::Variants;
use quorate_rows::{Execution, RowBuffer, Rows};
use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;

use crate::activation::Activation;
use crate::plans::{Plan, Visible, Work};
use crate::program::QueryId;

/// How often a statement is restarted because rows changed before it locked them.
const RESTARTS_MAX: usize = 100;

/// The result of a statement.
pub(crate) struct Outcome {
    pub plan: Arc<Plan>,
    /// The number of rows that a command has written.
    pub written: Option<u64>,
    pub rows: Option<Rows>,
}

impl Outcome {
    /// The values of the next row, with their types.
    pub async fn next(&mut self) -> SqlResult<Option<Vec<(Datum<'static>, PgType)>>> {
        let Some(rows) = &mut self.rows else { return Ok(None) };
        let types = self.plan.columns().unwrap_or_default().iter().map(|column| column.ty);
        Ok(rows.next().await?.then(|| rows.values().cloned().zip(types).collect()))
    }

    /// Computes all rows, and returns the number of rows that were written or returned.
    pub async fn count(mut self) -> SqlResult<u64> {
        let mut count = 0;
        while let Some(rows) = &mut self.rows
            && rows.next().await?
        {
            count += 1;
        }
        Ok(self.written.unwrap_or(count))
    }
}

async fn buffered(mut rows: Rows) -> SqlResult<Rows> {
    let mut buffer = RowBuffer::default();
    while rows.next().await? {
        buffer.keep(rows.values())?;
    }
    Ok(buffer.into())
}

impl Activation {
    pub fn plan_of(&self, query: QueryId, limit: Option<i32>) -> SqlResult<Arc<Plan>> {
        let (program, values) = (&self.compiled.program, &self.values);
        let sql = &program.queries[query];
        let visible = Visible { program, scope: sql.scope, values };
        self.plans.of(query, values, || Plan::statement(&sql.text, &visible, limit, &*self.host))
    }

    /// Runs a statement to its end, and returns its number of rows.
    pub async fn perform(&mut self, query: QueryId) -> SqlResult<u64> {
        let plan = self.plan_of(query, None)?;
        self.execute(plan).await?.count().await
    }

    fn check_read_only(&self, plan: &Plan) -> SqlResult<()> {
        let locks = || plan.demands.locks.map(|strength| format!("SELECT {}", strength.clause()));
        match plan.demands.command.map(String::from).or_else(locks) {
            Some(command) if self.nesting.is_read_only => {
                let message = format!("{command} is not allowed in a non-volatile function");
                Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message))
            }
            _ => Ok(()),
        }
    }

    /// Executes a plan. If a row changes before the statement has locked it, only this statement is
    /// rolled back and restarted (rule K4).
    pub async fn execute(&mut self, plan: Arc<Plan>) -> SqlResult<Outcome> {
        let Work::Statement { plans, .. } = &plan.work else {
            return Err(SqlError::unsupported("this command in a routine"));
        };
        let params = plan.inputs.iter().map(|input| self.values[input.variable].datum(input.field));
        let params: Vec<_> = params.collect::<SqlResult<_>>()?;
        self.check_read_only(&plan)?;
        let mut txn = self.next_txn();
        self.host.admit(&plan.demands, &*txn)?;
        if plan.demands.command.is_none() && plan.demands.locks.is_none() {
            let (written, rows) = self.attempt(plans, txn, params, false).await?;
            return Ok(Outcome { plan, written, rows });
        }
        let (mark, undo) =
            (plans.first().planned().can_nest().then(|| txn.mark()), self.host.mark());
        let mut restarts = 0;
        let done = loop {
            let done = self.attempt(plans, Arc::clone(&txn), params.clone(), true).await;
            let may_restart = done.is_err() && restarts < RESTARTS_MAX;
            let Some(again) = may_restart.then(|| txn.restarted()).flatten() else { break done };
            mark.into_iter().for_each(|mark| txn.roll_back(mark));
            undo();
            (txn, restarts) = (again, restarts + 1);
        };
        mark.into_iter().for_each(|mark| txn.release(mark));
        done.map(|(written, rows)| Outcome { plan: Arc::clone(&plan), written, rows })
    }

    /// A statement that `locks` computes all its rows at once, because it may have to restart.
    async fn attempt(
        &self,
        plans: &Variants,
        txn: Arc<dyn KvTxn>,
        params: Vec<Datum<'static>>,
        locks: bool,
    ) -> SqlResult<(Option<u64>, Option<Rows>)> {
        let run = self.run_with(txn);
        Ok(match plans.for_values(&run, &params, false)?.execute(run, params, false).await? {
            Execution::Rows(rows) if locks => (None, Some(buffered(rows).await?)),
            Execution::Rows(rows) => (None, Some(rows)),
            Execution::Command { count, returning, .. } => (Some(count), returning),
        })
    }
}
