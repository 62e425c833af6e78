//! What of a statement runs before the rest of it, once: the queries of a WITH that write or draw
//! other values each time, and subqueries that lock rows. Their rows are handed to the rest as a
//! table.
//!
//! All parts see the tables as they were before the first of them has written. A part skips a row
//! that an earlier part has changed, as PostgreSQL does.

use std::ops::ControlFlow;
use std::sync::Arc;

use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::Schema;
use datafusion::logical_expr::Volatility;
use quorate_batch::memory::KeptRows;
use quorate_catalog::expressions::quoted;
use quorate_syntax::names::{OWN_SCHEMA, folded};
use quorate_syntax::walk;
use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use sqlparser::ast::{self, Query, SetExpr, VisitMut, VisitorMut};

use super::around::{reads, times_read};
use super::build::{Build, Scope};
use super::instance::Template;
use super::merge::Merged;
use super::partitions::Routed;
use super::{Body, ExecContext, Execution, locks};
use crate::dml::{self, DmlKind, DmlPlan};
use crate::parse::query_of_expressions;

/// A statement and what runs before it.
#[derive(Debug)]
pub struct With {
    /// What runs first, in this order.
    pub parts: Vec<Part>,
    /// The rest.
    pub main: Box<Body>,
    /// Set if the statement is a MERGE.
    pub merged: Option<Merged>,
    /// Set if this is one statement on several tables.
    pub spread: Option<Spread>,
}

/// One statement on the partitions of a table.
#[derive(Debug)]
pub struct Spread {
    /// What it does.
    pub kind: DmlKind,
    /// Which of its parts count the rows.
    pub counted: DmlKind,
    /// The first of them.
    pub first: usize,
    /// Whether the statement has a RETURNING clause.
    pub returns: bool,
}

/// What runs before the rest of a statement.
#[derive(Debug)]
pub enum Part {
    /// A query that locks rows, or would give others the next time.
    Query(Arc<Template>),
    /// New rows, with the partition that each goes to.
    Routed(Arc<Template>, Routed),
    /// A statement that writes.
    Write(Box<DmlPlan>),
}

fn writes(query: &Query) -> bool {
    matches!(
        query.body.as_ref(),
        SetExpr::Insert(_) | SetExpr::Update(_) | SetExpr::Delete(_) | SetExpr::Merge(_)
    )
}

/// Takes the parts off a statement.
pub(super) fn parts(
    build: &mut Build<'_>,
    mut statement: ast::Statement,
) -> SqlResult<(Vec<Part>, ast::Statement)> {
    let mut early = CtePlanner { build, parts: vec![], silent: vec![] };
    if let ast::Statement::Query(query) = &mut statement {
        let queries = query.with.iter().flat_map(|with| &with.cte_tables);
        let any = writes(query) || queries.map(|cte| cte.query.as_ref()).any(writes);
        if any || !early.build.around.locks.is_empty() || early.is_drawn_often(query) {
            early.with(query)?;
        }
        if writes(query) {
            statement = written(query)?;
            early.check_unread()?;
        }
    }
    early.hoist(&mut statement)?;
    if let Some(name) = early.silent.iter().find(|name| reads(&statement, name)) {
        return Err(without_returning(name));
    }
    if let ast::Statement::Query(query) = &mut statement
        && let Some(with) = early.build.around.with.take()
    {
        query.with = Some(with).filter(|with| !with.cte_tables.is_empty());
    }
    Ok((early.parts, statement))
}

fn without_returning(name: &str) -> SqlError {
    let message = format!("WITH query \"{name}\" does not have a RETURNING clause");
    SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
}

/// The statement that a query is.
fn written(query: &mut Query) -> SqlResult<ast::Statement> {
    let nothing = query_of_expressions("SELECT 1")?;
    let ast::Statement::Query(nothing) = nothing else {
        return Err(SqlError::internal("a SELECT is no query"));
    };
    match std::mem::replace(query.body.as_mut(), *nothing.body) {
        SetExpr::Insert(statement)
        | SetExpr::Update(statement)
        | SetExpr::Delete(statement)
        | SetExpr::Merge(statement) => Ok(statement),
        _ => Err(SqlError::internal("this writes nothing")),
    }
}

/// Plans the parts of a statement.
pub(super) struct CtePlanner<'a, 'b> {
    pub(super) build: &'a mut Build<'b>,
    pub(super) parts: Vec<Part>,
    /// Names of queries that write and give nothing.
    pub(super) silent: Vec<String>,
}

impl CtePlanner<'_, '_> {
    /// Plans what is early in a WITH and keeps the rest for what follows.
    fn with(&mut self, query: &mut Query) -> SqlResult<()> {
        let Some(with) = query.with.take() else { return Ok(()) };
        self.build.around.with = Some(ast::With { cte_tables: vec![], ..with.clone() });
        for mut cte in with.cte_tables {
            self.hoist(cte.query.as_mut())?;
            let name = folded(&cte.alias.name);
            if let Some(name) = self.silent.iter().find(|name| reads(&cte.query, name)) {
                return Err(without_returning(name));
            }
            if writes(&cte.query) {
                if cte.query.with.is_some() {
                    return Err(SqlError::unsupported("a WITH of a query of WITH that writes"));
                }
                let Some(rows) = self.write(written(&mut cte.query)?)? else {
                    self.silent.push(name);
                    continue;
                };
                *cte.query = rows;
            } else if self.is_volatile(&cte.query) && !with.recursive {
                *cte.query = self.once(&cte.query)?;
            }
            let kept = self.build.around.with.as_mut();
            kept.ok_or_else(|| SqlError::internal("a WITH is gone"))?.cte_tables.push(cte);
        }
        Ok(())
    }

    /// Whether a query of a WITH would give other rows each time, and is read more than once.
    fn is_drawn_often(&self, query: &Query) -> bool {
        let queries = query.with.iter().filter(|with| !with.recursive);
        let mut queries = queries.flat_map(|with| &with.cte_tables);
        queries.any(|cte| {
            times_read(query, &folded(&cte.alias.name)) > 1 && self.is_volatile(&cte.query)
        })
    }

    fn is_volatile(&self, query: &Query) -> bool {
        let functions = self.build.engine.state().scalar_functions();
        let volatile = walk::expressions(query, |expr| match expr {
            ast::Expr::Function(call) => {
                let name = call.name.to_string().to_lowercase();
                let function = functions.get(name.trim_start_matches("pg_catalog."));
                match function.is_some_and(|f| f.signature().volatility == Volatility::Volatile) {
                    true => ControlFlow::Break(()),
                    false => ControlFlow::Continue(()),
                }
            }
            _ => ControlFlow::Continue(()),
        });
        volatile.is_break()
    }

    /// Plans a query that runs once however often it is read; answers a query of what it gives.
    fn once(&mut self, query: &Query) -> SqlResult<Query> {
        let statement = ast::Statement::Query(Box::new(query.clone()));
        let plan = self.build.logical(statement, Scope::default().for_client())?;
        let names = self.build.outputs.iter().map(|output| output.name.clone()).collect();
        let template = self.build.template(plan)?;
        let rows = self.hand(&template, names)?;
        self.parts.push(Part::Query(template));
        Ok(rows)
    }

    /// Queries that nothing reads have to make sense, too.
    fn check_unread(&mut self) -> SqlResult<()> {
        let mut nothing = query_of_expressions("SELECT 1")?;
        let with = self.build.around.with.take();
        if let ast::Statement::Query(query) = &mut nothing {
            query.with = with.clone().filter(|with| !with.cte_tables.is_empty());
        }
        self.build.logical(nothing, Scope::default())?;
        self.build.around.with = with;
        Ok(())
    }

    /// Makes parts of the subqueries that lock rows.
    fn hoist(&mut self, node: &mut impl VisitMut) -> SqlResult<()> {
        match walk::visit_mut(node, &mut Hoist(self)) {
            ControlFlow::Break(error) => Err(error),
            ControlFlow::Continue(()) => Ok(()),
        }
    }

    /// Plans a statement that writes; answers a query of what it returns.
    pub(super) fn write(&mut self, statement: ast::Statement) -> SqlResult<Option<Query>> {
        if let Some(rows) = self.spread(&statement)? {
            return Ok(rows);
        }
        let plan = match statement {
            ast::Statement::Insert(insert) => dml::plan::insert(self.build, insert)?,
            ast::Statement::Update(update) => dml::plan::update(self.build, update)?,
            ast::Statement::Delete(delete) => dml::plan::delete(self.build, delete)?,
            _ => return Err(SqlError::unsupported("this statement in a WITH")),
        };
        let rows = match &plan.returning {
            Some(returning) => {
                let names = returning.columns.iter().map(|column| column.name.clone()).collect();
                Some(self.hand(&returning.rows, names)?)
            }
            None => {
                self.build.around.handed.push(Arc::new(Schema::empty()));
                None
            }
        };
        self.parts.push(Part::Write(Box::new(plan)));
        Ok(rows)
    }

    /// Plans a query that locks rows; answers a query of what it gives.
    fn lock(&mut self, query: &mut Query) -> SqlResult<Query> {
        let clauses = self.build.around.locks.pop_front().unwrap_or_default();
        query.locks.clear();
        let outer = std::mem::replace(&mut self.build.locks, clauses);
        let planned = self.locked(query);
        let own = std::mem::replace(&mut self.build.locks, outer);
        // The rest of the statement waits, and is begun once more, as for locks of its own.
        let (template, names) = planned.map_err(outside)?;
        self.build.locked = self.build.locked.max(own.iter().map(|clause| clause.strength).max());
        let rows = self.hand(&template, names)?;
        self.parts.push(Part::Query(template));
        Ok(rows)
    }

    fn locked(&mut self, query: &Query) -> SqlResult<(Arc<Template>, Vec<String>)> {
        locks::check(self.build, query)?;
        let statement = ast::Statement::Query(Box::new(query.clone()));
        let plan = self.build.logical(statement, Scope::default().for_client())?;
        let names = self.build.outputs.iter().map(|output| output.name.clone()).collect();
        let plan = locks::lock_rows(plan, &self.build.locks)?;
        Ok((self.build.template(plan)?, names))
    }

    /// A query of the rows that the next part gives.
    pub(super) fn hand(&mut self, rows: &Template, names: Vec<String>) -> SqlResult<Query> {
        let mut fields = Vec::with_capacity(names.len());
        for (i, field) in rows.schema().fields().iter().enumerate() {
            let name = format!("c{i}");
            fields.push(match PgType::of_field(field)? {
                PgType::Unknown => PgType::Text.field(&name, true),
                _ => field.as_ref().clone().with_name(name).with_nullable(true),
            });
        }
        let place = self.build.around.handed.len();
        self.build.around.handed.push(Arc::new(Schema::new(fields)));
        let list = names.iter().enumerate();
        let list: Vec<_> = list.map(|(i, name)| format!("\"c{i}\" AS {}", quoted(name))).collect();
        let list = list.join(", ");
        let sql = format!("SELECT {list} FROM \"{OWN_SCHEMA}\".\"part_{place}\" AS rows");
        match query_of_expressions(&sql)? {
            ast::Statement::Query(query) => Ok(*query),
            _ => Err(SqlError::internal("a SELECT is no query")),
        }
    }
}

/// What is not there may be outside.
fn outside(error: SqlError) -> SqlError {
    match error.sqlstate {
        SqlState::UNDEFINED_TABLE | SqlState::UNDEFINED_COLUMN => {
            error.with_hint("A subquery that locks rows cannot read columns from outside of it.")
        }
        _ => error,
    }
}

struct Hoist<'a, 'b, 'c>(&'a mut CtePlanner<'b, 'c>);

impl VisitorMut for Hoist<'_, '_, '_> {
    type Break = SqlError;

    fn post_visit_query(&mut self, query: &mut Query) -> ControlFlow<SqlError> {
        if query.locks.is_empty() {
            return ControlFlow::Continue(());
        }
        match self.0.lock(query) {
            Ok(rows) => *query = rows,
            Err(error) => return ControlFlow::Break(error),
        }
        ControlFlow::Continue(())
    }
}

impl With {
    /// The plans that write, in the order in which they do.
    pub fn writing(&self) -> impl Iterator<Item = &DmlPlan> {
        let main = match self.main.as_ref() {
            Body::Dml(plan) => Some(plan.as_ref()),
            _ => None,
        };
        let parts = self.parts.iter().filter_map(|part| match part {
            Part::Write(plan) => Some(plan.as_ref()),
            Part::Query(_) | Part::Routed(..) => None,
        });
        parts.chain(main)
    }

    /// Runs the parts, then the rest.
    pub(super) async fn execute(&self, context: ExecContext) -> SqlResult<Execution> {
        let mut context = context.dml();
        if self.writing().count() > usize::from(matches!(self.main.as_ref(), Body::Dml(_))) {
            context.reads = Some(context.txn.write_snapshot()?);
        }
        let (mut touched, mut merged, mut count) = (Vec::new(), 0, 0);
        let mut kept = KeptRows::default();
        for (n, part) in self.parts.iter().enumerate() {
            let rows: Vec<RecordBatch> = match part {
                Part::Query(query) => kept.collect(query.execute(context.state(vec![]))?).await?,
                Part::Routed(query, routed) => {
                    let rows = kept.collect(query.execute(context.state(vec![]))?).await?;
                    routed.check(&rows)?;
                    rows
                }
                Part::Write(plan) => {
                    let (rows, more, written) =
                        dml::run::part(plan, &mut context, &mut kept).await?;
                    let is_counted = |own: &Spread| n >= own.first && plan.kind == own.counted;
                    count += if self.spread.as_ref().is_some_and(is_counted) { written } else { 0 };
                    touched.push((plan.as_ref(), more));
                    rows
                }
            };
            if let Some(count) = self.merged.as_ref().map(|own| own.count(n, &rows)).transpose()? {
                merged = count.unwrap_or(merged);
            }
            Arc::make_mut(&mut context.session.handed).push(rows);
        }
        match self.main.as_ref() {
            Body::Dml(plan) => {
                let (mut tag, returning) = dml::run::last(plan, context, touched).await?;
                if self.merged.is_some() {
                    tag = format!("MERGE {merged}");
                }
                Ok(Execution::of_command(tag, returning))
            }
            Body::Query(query) => {
                for (plan, touched) in touched {
                    touched.settle(plan, &context).await?;
                }
                let rows = query.execute(context.state(vec![]))?;
                match &self.spread {
                    Some(Spread { kind, returns, .. }) => {
                        let returned = returns.then_some(rows);
                        Ok(Execution::of_command(dml::run::tag(*kind, count), returned))
                    }
                    None => Ok(Execution::Rows(Box::pin(rows))),
                }
            }
            Body::With(_) | Body::Explain { .. } => Err(SqlError::internal("parts within parts")),
        }
    }
}
