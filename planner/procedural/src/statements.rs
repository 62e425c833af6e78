//! Runs a statement inside the statement that has called the routine.

use std::sync::Arc;

use quorate_bind::Declared;
use quorate_catalog::kv::KvTxn;
use quorate_catalog::routines::Language;
use quorate_catalog::store::impact::schema_changed;
use quorate_commands::{Statement, StatementKind, parse};
use quorate_rows::plan::Variants;
use quorate_rows::{Execution, Rows, Supervision};
use quorate_syntax::capitals::with_quotes;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;

use crate::Request;
use crate::activation::{Activation, Outcome};
use crate::compiled::with_context;
use crate::literals::with_values;
use crate::plans::{Plan, Using, Visible, Work, binder, parsed};
use crate::program::{Destination, QueryId, Source, Target};
use crate::values::Value;

/// How often a statement is restarted because rows changed before it locked them.
const RESTARTS_MAX: usize = 100;

/// The most plans that a call remembers as having passed.
const PASSED_MAX: usize = 32;

/// The number of rows that a plan has written, and the rows that it returns.
type Attempt = SqlResult<(Option<u64>, Option<Rows>)>;

async fn buffered(mut rows: Rows) -> SqlResult<Rows> {
    rows.take_ahead(usize::MAX).await
}

fn not_volatile(command: &str) -> SqlError {
    SqlError::new(
        SqlState::FEATURE_NOT_SUPPORTED,
        format!("{command} is not allowed in a non-volatile function"),
    )
}

fn in_statement(error: SqlError, text: &str) -> SqlError {
    with_context(error, &format!("SQL statement \"{text}\""))
}

impl Activation {
    pub fn plan_of(&self, query: QueryId, limit: Option<i32>) -> SqlResult<Arc<Plan>> {
        let program = &self.compiled.program;
        let values = &self.values;
        let sql = &program.queries[query];
        let visible = Visible { program, scope: sql.scope, values };
        self.plans.of(query, values, &*self.host, || {
            Plan::statement(parsed(&sql.text)?, &visible, limit, &*self.host)
                .map(|plan| plan.in_scope(sql.scope))
        })
    }

    /// Runs a statement. A query returns no more than `limit` rows. If other statements run before
    /// they are read, it `is_for_later`.
    pub async fn outcome(
        &mut self,
        source: &Source,
        limit: Option<i32>,
        is_for_later: bool,
    ) -> SqlResult<Outcome> {
        let (text, using) = match source {
            Source::Static(query) => {
                return self.static_outcome((*query, limit), None, is_for_later).await;
            }
            Source::Dynamic(text, using) => (text, using),
        };
        let null = || {
            SqlError::new(
                SqlState::NULL_VALUE_NOT_ALLOWED,
                "query string argument of EXECUTE is null",
            )
        };
        let text = self.text(*text).await?.ok_or_else(null)?;
        let mut values = Vec::new();
        let mut outcome = Outcome::default();
        for value in using {
            let (value, ty) = self.evaluate(*value, None).await?;
            // As in PostgreSQL, a parameter has the default collation.
            let value = match ty.uncollated() {
                plain if plain == ty => value,
                plain => quorate_rows::eval::cast(&value, ty, plain, false)?,
            };
            values.push(Value::new(value, ty.uncollated())?);
        }
        let all = parse(&with_quotes(&text))?;
        for statement in all.into_iter().filter(|one| one.kind != StatementKind::Empty) {
            outcome.count().await?;
            let (statement, arguments) = self.resolved(statement, &values).await?;
            let values = arguments.as_ref().unwrap_or(&values);
            outcome = loop {
                let using = Using(values, &self.compiled.program);
                let done = match Plan::statement(statement.clone(), &using, limit, &*self.host) {
                    Ok(plan) => {
                        let done = self.execute(&Arc::new(plan), Some(values), is_for_later).await;
                        done.map_err(|error| in_statement(error, &text))
                    }
                    Err(error) => Err(self.planning_failed(error)),
                };
                if !self.has_caught_up().await {
                    break done?;
                }
            };
        }
        Ok(outcome)
    }

    /// The same for a statement of the body, whose plan may be `known`.
    async fn static_outcome(
        &mut self,
        (query, limit): (QueryId, Option<i32>),
        mut known: Option<Arc<Plan>>,
        is_for_later: bool,
    ) -> SqlResult<Outcome> {
        let done = loop {
            let done = match known.take().map_or_else(|| self.plan_of(query, limit), Ok) {
                Ok(plan) => self.execute(&plan, None, is_for_later).await,
                Err(error) => Err(self.planning_failed(error)),
            };
            if !self.has_caught_up().await {
                break done;
            }
        };
        match self.compiled.def.language {
            Language::PlPgSql => done
                .map_err(|error| in_statement(error, &self.compiled.program.queries[query].text)),
            Language::Sql => done,
        }
    }

    /// For an `EXECUTE`, the prepared statement with its arguments. Any other statement stays.
    async fn resolved(
        &mut self,
        statement: Statement,
        values: &[Value],
    ) -> SqlResult<(Statement, Option<Vec<Value>>)> {
        let StatementKind::Execute { name, args, explain: None } = &statement.kind else {
            return Ok((statement, None));
        };
        let Some((text, types)) = self.host.prepared(name) else {
            let message = format!("prepared statement \"{name}\" does not exist");
            return Err(SqlError::new(SqlState::INVALID_SQL_STATEMENT_NAME, message));
        };
        if args.len() != types.len() {
            let message = format!("wrong number of parameters for prepared statement \"{name}\"");
            return Err(SqlError::syntax(message));
        }
        let prepared = parsed(&text)?;
        let (prepared, declared) = match &prepared.kind {
            StatementKind::Prepare { body, types, .. } => (parsed(body)?, types.clone()),
            _ => (prepared, Vec::new()),
        };
        let mut arguments = Vec::new();
        for (place, (sql, ty)) in args.iter().zip(types).enumerate() {
            let declared = declared.get(place).map(|name| binder(&*self.host).declared(name));
            let domain = declared.transpose()?.and_then(|declared| declared.domain);
            let using = Using(values, &self.compiled.program);
            let query = parsed(&format!("SELECT ({sql}\n)"))?;
            let plan = Arc::new(Plan::statement(query, &using, None, &*self.host)?);
            let mut rows = self.execute(&plan, Some(values), false).await?;
            let value = rows.next().await?.and_then(|mut row| row.pop());
            let (Some(value), None) = (value, rows.next().await?) else {
                return Err(SqlError::unsupported("a set as an argument of EXECUTE"));
            };
            arguments.push(Value::new(self.converted(value, &Declared { ty, domain }).await?, ty)?);
        }
        Ok((prepared, Some(arguments)))
    }

    /// The rows for a loop or a cursor. They are computed as they are read, unless the transaction
    /// may end before that.
    pub async fn rows_for_later(&mut self, source: &Source) -> SqlResult<Outcome> {
        let mut outcome = self.outcome(source, None, true).await?;
        if outcome.columns.is_none() {
            return Err(SqlError::new(
                SqlState::INVALID_CURSOR_DEFINITION,
                "cannot open a statement without rows as cursor",
            ));
        }
        if self.compiled.program.may_commit
            && !self.nesting.is_atomic
            && let Some(rows) = outcome.rows.take()
        {
            outcome.rows = Some(buffered(rows).await?);
        }
        Ok(outcome)
    }

    /// Runs a statement to its end, and ignores its rows.
    pub async fn perform(&mut self, query: QueryId) -> SqlResult<()> {
        let count = self.static_outcome((query, None), None, false).await?.count().await?;
        self.set_count(count);
        Ok(())
    }

    /// Runs a statement, and stores its row.
    pub async fn run(
        &mut self,
        source: &Source,
        destination: Option<&Destination>,
    ) -> SqlResult<()> {
        // As in PostgreSQL, a dynamic statement runs to its end.
        let is_dynamic = matches!(source, Source::Dynamic(..));
        let limit = destination
            .filter(|_| !is_dynamic)
            .map(|destination| if destination.is_strict { 2 } else { 1 });
        let plan = loop {
            let Source::Static(query) = source else { break None };
            let plan = self.plan_of(*query, limit).map_err(|error| self.planning_failed(error));
            if !self.has_caught_up().await {
                break Some(plan?);
            }
        };
        let outputs = plan.as_ref().map(|plan| self.outputs_of_call(plan)).transpose()?.flatten();
        let mut outcome = match source {
            Source::Static(query) => {
                self.static_outcome((*query, limit), plan.clone(), false).await?
            }
            Source::Dynamic(..) => Box::pin(self.outcome(source, limit, false)).await?,
        };
        let count = match (destination, outputs) {
            (_, Some(targets)) => {
                return self.store_each(&targets, outcome.next().await?.unwrap_or_default()).await;
            }
            (Some(_), _) if outcome.columns.is_none() => {
                return Err(SqlError::syntax("INTO used with a command that cannot return data"));
            }
            (Some(Destination { targets, is_strict }), _) => {
                let first = outcome.next().await?;
                let is_write = plan.as_ref().is_some_and(|plan| plan.demands.command.is_some());
                if first.is_none() && *is_strict {
                    return Err(SqlError::new(SqlState::NO_DATA_FOUND, "query returned no rows"));
                }
                if (*is_strict || is_write) && outcome.next().await?.is_some() {
                    let error =
                        SqlError::new(SqlState::TOO_MANY_ROWS, "query returned more than one row");
                    return Err(error
                        .with_hint("Make sure the query returns a single row, or use LIMIT 1."));
                }
                let has_more = is_dynamic && !*is_strict && first.is_some();
                let rest = if has_more { outcome.count().await? } else { 0 };
                let count = outcome.written.unwrap_or(u64::from(first.is_some()) + rest);
                self.store_row(targets, first.unwrap_or_default(), &outcome.columns())
                    .await
                    .map(|()| count)?
            }
            (None, _) if plan.is_some() && outcome.columns.is_some() => {
                let error = SqlError::syntax("query has no destination for result data");
                return Err(error.with_hint(
                    "If you want to discard the results of a SELECT, use PERFORM instead.",
                ));
            }
            (None, _) => outcome.count().await?,
        };
        match plan.as_ref().map(|plan| &plan.work) {
            Some(Work::Statement { .. }) => self.set_count(count),
            _ => self.row_count = count,
        }
        Ok(())
    }

    /// For a `CALL` or a `DO`: the variables that take the outputs.
    fn outputs_of_call(&self, plan: &Plan) -> SqlResult<Option<Vec<Target>>> {
        let Work::Statement { procedure: Some(procedure), .. } = &plan.work else {
            return Ok(None);
        };
        let target = |(param, column): (&Option<usize>, &quorate_bind::tree::OutColumn)| {
            let input = param.map(|param| plan.inputs[param]).filter(|input| {
                input.field.is_none()
                    && !self.compiled.program.variables[input.variable].is_constant
            });
            input.map(|input| input.variable.into()).ok_or_else(|| SqlError::syntax(format!(
"procedure parameter \"{}\" is an output parameter but corresponding argument is not \
 writable", column.name)))
        };
        procedure
            .outputs
            .iter()
            .zip(plan.columns().unwrap_or_default())
            .map(target)
            .collect::<SqlResult<_>>()
            .map(Some)
    }

    /// Notes that a table which planning has not found may be newer than the catalog.
    fn planning_failed(&mut self, error: SqlError) -> SqlError {
        self.is_outdated = error.sqlstate == SqlState::UNDEFINED_TABLE;
        error
    }

    /// Moves to a newer catalog if the last plan was not run because it was outdated. Returns
    /// whether the statement can be planned again.
    pub async fn has_caught_up(&mut self) -> bool {
        if !std::mem::take(&mut self.is_outdated) {
            return false;
        }
        let before = self.host.context().catalog.stamp();
        Box::pin(self.request(Request::CatchUp)).await.is_ok()
            && self.host.context().catalog.stamp() != before
    }

    /// Has the session run a statement without a plan.
    pub async fn command(&mut self, statement: Box<Statement>) -> SqlResult<Outcome> {
        if self.nesting.is_read_only {
            return Err(not_volatile(
                &statement.text.split_whitespace().next().unwrap_or_default().to_uppercase(),
            ));
        }
        let response = self.request(Request::Command(statement)).await?;
        Ok(Outcome {
            written: Some(response.count),
            columns: response.columns,
            rows: Some(response.rows.into()),
        })
    }

    /// Executes a plan, whose inputs are the variables or else the values after `USING`.
    pub async fn execute(
        &mut self,
        plan: &Arc<Plan>,
        using: Option<&[Value]>,
        is_for_later: bool,
    ) -> SqlResult<Outcome> {
        let (plans, columns) = match &plan.work {
            Work::Statement { plans, columns, .. } => (plans, columns.clone()),
            Work::Command(statement, scope) => {
                let visible = Visible {
                    program: &self.compiled.program,
                    scope: *scope,
                    values: &self.values,
                };
                let statement = match using {
                    Some(values) => with_values(
                        statement,
                        &Using(values, &self.compiled.program),
                        values,
                        &*self.host,
                    )?,
                    None => with_values(statement, &visible, &self.values, &*self.host)?,
                };
                return self.command(Box::new(statement)).await;
            }
            Work::Expression(_) => return Err(SqlError::internal("an expression as a statement")),
        };
        let demands = &plan.demands;
        let values = using.unwrap_or(&self.values);
        let params: Vec<_> = plan
            .inputs
            .iter()
            .map(|input| values[input.variable].datum(input.field))
            .collect::<SqlResult<_>>()?;
        let txn = self.admitted(plan, using.is_none()).await?;
        let catalog = Arc::clone(self.host.context().catalog);
        let done = if demands.command.is_some() || demands.locks.is_some() {
            self.with_restarts(plans, txn, params).await
        } else if is_for_later {
            self.attempt(plans, txn.view(), params, plan.calls.configures).await
        } else if let Some(rows) = self.read_by_key(plans, &*txn, &params) {
            Ok((None, Some(rows)))
        } else {
            self.attempt(plans, txn, params, plan.calls.configures).await
        };
        let (written, rows) = self.follow(plan.calls).await.and(done)?;
        demands.check_undisturbed(
            &catalog,
            self.host.context().catalog,
            self.host.commands_run(),
        )?;
        Ok(Outcome { written, columns, rows })
    }

    /// Takes the relations of a plan and checks its demands, unless it has passed in this call.
    /// Returns the handle for its execution.
    async fn admitted(&mut self, plan: &Arc<Plan>, may_recur: bool) -> SqlResult<Arc<dyn KvTxn>> {
        if self.passed.iter().any(|known| Arc::ptr_eq(known, plan))
            && self.host.has_newest_catalog()
        {
            return Ok(self.next_txn());
        }
        let demands = &plan.demands;
        let locks = || demands.locks.map(|strength| format!("SELECT {}", strength.clause()));
        if self.nesting.is_read_only
            && let Some(command) = demands.command.map(String::from).or_else(locks)
        {
            return Err(not_volatile(&command));
        }
        if !demands.relations.is_empty() {
            let outer = self.nesting.is_read_only.then_some(&*self.txn);
            self.is_outdated = !self.host.enter(demands, outer).await?;
            if self.is_outdated {
                return Err(schema_changed());
            }
        }
        let txn = self.next_txn();
        self.host.admit(demands, &*txn)?;
        if may_recur && self.passed.len() < PASSED_MAX {
            self.passed.push(Arc::clone(plan));
        }
        Ok(txn)
    }

    /// Runs a query by key as a flat program, if nothing is in its way.
    fn read_by_key(
        &self,
        plans: &Variants,
        txn: &dyn KvTxn,
        params: &[Datum<'static>],
    ) -> Option<Rows> {
        plans.first().reads_by_key().then_some(())?;
        plans.read_by_key(params, Supervision::of(&*self.host), &txn).map(Rows::from)
    }

    /// If a row changes before the statement has locked it, only this statement is rolled back and
    /// restarted (rule K4).
    async fn with_restarts(
        &mut self,
        plans: &Variants,
        mut txn: Arc<dyn KvTxn>,
        params: Vec<Datum<'static>>,
    ) -> Attempt {
        let mark = plans.first().planned().can_nest().then(|| txn.mark());
        let undo = (!plans.first().needs_one_call()).then(|| self.host.mark());
        let commands = self.host.commands_run();
        let mut restarts = 0;
        let done = loop {
            let done = self.attempt(plans, Arc::clone(&txn), params.clone(), true).await;
            let may_restart =
                done.is_err() && restarts < RESTARTS_MAX && self.host.commands_run() == commands;
            let Some(again) = may_restart.then(|| txn.restarted()).flatten() else { break done };
            mark.into_iter().for_each(|mark| txn.roll_back(mark));
            undo.iter().for_each(|undo| undo());
            (txn, restarts) = (again, restarts + 1);
        };
        mark.into_iter().for_each(|mark| txn.release(mark));
        done
    }

    /// A query that `has_effects` computes all its rows at once.
    async fn attempt(
        &mut self,
        plans: &Variants,
        txn: Arc<dyn KvTxn>,
        params: Vec<Datum<'static>>,
        has_effects: bool,
    ) -> Attempt {
        let run = self.run_with(txn);
        Ok(match plans.for_values(&run, &params, false)?.execute(run, params, false).await? {
            Execution::Rows(rows) if has_effects => (None, Some(buffered(rows).await?)),
            Execution::Rows(rows) => (None, Some(rows)),
            Execution::Command { count, returning, .. } => (Some(count), returning),
        })
    }
}
