//! `VALUES` as a table: each column has the type that its cells have together.
//!
//! DataFusion's own planner refuses cells that differ. So VALUES becomes a table in FROM before it
//! sees it, and [`ValuesRelations`] makes the plan of that.

use std::ops::ControlFlow;
use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Field};
use datafusion::common::{DFSchema, Result as DfResult, ScalarValue};
use datafusion::logical_expr::planner::{
    PlannedRelation, RelationPlanner, RelationPlannerContext, RelationPlanning,
};
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan, Values};
use quorate_batch::error::{OrDf as _, OrSql as _, to_datafusion};
use quorate_functions::resolve::common::common_type;
use quorate_syntax::dialect::Postgres;
use quorate_syntax::tokens::parser_error;
use quorate_syntax::walk;
use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult};
use sqlparser::ast::{self, Query, SetExpr, Statement, TableFactor, Visitor, VisitorMut};
use sqlparser::parser::Parser;

use super::coerce::{self, arg};
use super::windows;

/// Puts every VALUES of a statement into FROM, and offsets of frames into words that DataFusion's
/// planner reads.
pub fn readable(statement: &mut Statement) -> SqlResult<()> {
    /// The tables made so far: no two may have one name.
    struct Bodies(usize);
    impl VisitorMut for Bodies {
        type Break = SqlError;

        fn post_visit_expr(&mut self, expr: &mut ast::Expr) -> ControlFlow<SqlError> {
            windows::read_offsets(expr);
            ControlFlow::Continue(())
        }

        fn post_visit_query(&mut self, query: &mut Query) -> ControlFlow<SqlError> {
            match wrap(query.body.as_mut(), &mut self.0) {
                Ok(()) => ControlFlow::Continue(()),
                Err(error) => ControlFlow::Break(error),
            }
        }
    }
    match walk::visit_mut(statement, &mut Bodies(0)) {
        ControlFlow::Break(error) => Err(error),
        ControlFlow::Continue(()) => Ok(()),
    }
}

fn wrap(body: &mut SetExpr, tables: &mut usize) -> SqlResult<()> {
    match body {
        SetExpr::SetOperation { left, right, .. } => {
            wrap(left, tables)?;
            wrap(right, tables)
        }
        SetExpr::Values(values) if has_query(values) => {
            *body = selects(std::mem::take(&mut values.rows))?;
            Ok(())
        }
        SetExpr::Values(_) => {
            *tables += 1;
            let sql = format!("SELECT * FROM (VALUES (1)) AS quorate_values_{tables}");
            let mut parser = Parser::new(&Postgres).try_with_sql(&sql).map_err(parser_error)?;
            let mut outer = *parser.parse_query().map_err(parser_error)?.body;
            if let SetExpr::Select(select) = &mut outer
                && let Some(from) = select.from.first_mut()
                && let TableFactor::Derived { subquery, .. } = &mut from.relation
            {
                std::mem::swap(subquery.body.as_mut(), body);
            }
            *body = outer;
            Ok(())
        }
        _ => Ok(()),
    }
}

/// Rows with subqueries, each as a query of its own: DataFusion runs subqueries after VALUES.
fn selects(rows: Vec<ast::Parens<Vec<ast::Expr>>>) -> SqlResult<SetExpr> {
    let mut all: Option<SetExpr> = None;
    for row in rows {
        let mut one = *Parser::new(&Postgres)
            .try_with_sql("SELECT 1")
            .map_err(parser_error)?
            .parse_query()
            .map_err(parser_error)?
            .body;
        if let SetExpr::Select(select) = &mut one {
            let item = |(i, expr): (usize, ast::Expr)| {
                let alias = ast::Ident::with_quote('"', format!("column{}", i + 1));
                ast::SelectItem::ExprWithAlias { expr, alias }
            };
            select.projection = row.content.into_iter().enumerate().map(item).collect();
        }
        all = Some(match all {
            None => one,
            Some(before) => SetExpr::SetOperation {
                op: ast::SetOperator::Union,
                set_quantifier: ast::SetQuantifier::All,
                left: Box::new(before),
                right: Box::new(one),
            },
        });
    }
    all.ok_or_else(|| SqlError::internal("VALUES without a row"))
}

fn has_query(values: &ast::Values) -> bool {
    struct Queries;
    impl Visitor for Queries {
        type Break = ();

        fn pre_visit_query(&mut self, _: &Query) -> ControlFlow<()> {
            ControlFlow::Break(())
        }
    }
    walk::visit(values, &mut Queries).is_break()
}

/// Makes the plan of VALUES in FROM.
#[derive(Debug)]
pub struct ValuesRelations;

impl RelationPlanner for ValuesRelations {
    fn plan_relation(
        &self,
        relation: TableFactor,
        context: &mut dyn RelationPlannerContext,
    ) -> DfResult<RelationPlanning> {
        let (values, alias) = match &relation {
            TableFactor::Derived { lateral: false, subquery, alias, sample: None } => {
                match subquery.body.as_ref() {
                    SetExpr::Values(values) if is_bare(subquery) && !has_query(values) => {
                        (values, alias)
                    }
                    _ => return Ok(RelationPlanning::Original(Box::new(relation))),
                }
            }
            _ => return Ok(RelationPlanning::Original(Box::new(relation))),
        };
        let none = DFSchema::empty();
        let width = values.rows.first().map_or(0, |row| row.len());
        let mut rows = Vec::with_capacity(values.rows.len());
        for row in &values.rows {
            if row.len() != width {
                let message = "VALUES lists must all be the same length";
                return Err(to_datafusion(SqlError::syntax(message)));
            }
            let cells = row.iter().map(|cell| context.sql_to_expr(cell.clone(), &none));
            rows.push(cells.collect::<DfResult<Vec<_>>>()?);
        }
        let names = (1..=width).map(|i| format!("column{i}")).collect();
        let plan = typed(names, rows).or_df()?;
        Ok(RelationPlanning::Planned(Box::new(PlannedRelation::new(plan, alias.clone()))))
    }
}

/// Whether a query is nothing but its body.
fn is_bare(query: &Query) -> bool {
    query.with.is_none()
        && query.order_by.is_none()
        && query.limit_clause.is_none()
        && query.fetch.is_none()
}

/// VALUES as DataFusion has it.
pub fn values(values: Values) -> SqlResult<LogicalPlan> {
    let names = values.schema.fields().iter().map(|field| field.name().clone()).collect();
    typed(names, values.values)
}

/// Cells with PostgreSQL's meaning, those of a column brought to one type.
fn typed(names: Vec<String>, cells: Vec<Vec<Expr>>) -> SqlResult<LogicalPlan> {
    let empty = DFSchema::empty();
    let mut rows = Vec::with_capacity(cells.len());
    for row in cells {
        let fixed = row
            .into_iter()
            .map(|e| Ok(coerce::expression(coerce::without_silent_cast(e), &empty)?.data));
        rows.push(fixed.collect::<DfResult<Vec<_>>>().or_sql()?);
    }
    let mut fields = Vec::with_capacity(names.len());
    for (i, name) in names.into_iter().enumerate() {
        let args = rows.iter().map(|row| arg(&row[i], &empty)).collect::<SqlResult<Vec<_>>>()?;
        let open = args.iter().all(|a| a.ty == PgType::Unknown);
        let told = rows.iter().map(|row| coerce::told_type(&row[i], &empty));
        let told = told.collect::<DfResult<Vec<_>>>().or_sql()?;
        let ty = common_type("VALUES", &args)?;
        if !open {
            for (row, arg) in rows.iter_mut().zip(&args) {
                let expr = std::mem::take(&mut row[i]);
                row[i] = coerce::convert(expr, arg.ty, ty, false)?;
            }
        }
        let first = rows
            .iter()
            .map(|row| row[i].get_type(&empty))
            .find(|t| !matches!(t, Ok(DataType::Null)));
        let arrow =
            if open { first.transpose().or_sql()?.unwrap_or(DataType::Null) } else { ty.arrow() };
        for row in rows.iter_mut().filter(|_| open) {
            if matches!(&row[i], Expr::Literal(ScalarValue::Null, _)) {
                row[i] = Expr::Literal(ScalarValue::try_from(&arrow).or_sql()?, None);
            }
        }
        fields.push(match coerce::to_tell(ty, &told).filter(|_| !open) {
            Some(ty) => ty.field(name, true),
            None => Field::new(name, arrow, true),
        });
    }
    let schema = DFSchema::from_unqualified_fields(fields.into(), Default::default()).or_sql()?;
    Ok(LogicalPlan::Values(Values { schema: Arc::new(schema), values: rows }))
}
