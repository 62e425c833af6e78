//! `min` and `max` of an indexed column: the first or last entry of the index, not all rows.
//!
//! `SELECT max(a) FROM t` becomes `SELECT max(a) FROM (SELECT … WHERE a IS NOT NULL ORDER BY a DESC
//! LIMIT 1)`, which [`crate::exec::index_order`] reads by an index.

use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::common::{Column, Result as DfResult};
use datafusion::logical_expr::{Aggregate, Expr, LogicalPlan, LogicalPlanBuilder};
use quorate_types::PgType;
use quorate_types::error::SqlResult;

use crate::error::OrSql as _;
use crate::table::KvTable;

/// The plan with its extremes found that way.
pub fn by_index(plan: LogicalPlan) -> SqlResult<LogicalPlan> {
    plan.transform_up_with_subqueries(rewrite).data().or_sql()
}

fn rewrite(plan: LogicalPlan) -> DfResult<Transformed<LogicalPlan>> {
    let LogicalPlan::Aggregate(aggregate) = &plan else { return Ok(Transformed::no(plan)) };
    if !aggregate.group_expr.is_empty() {
        return Ok(Transformed::no(plan));
    }
    let extremes = aggregate.aggr_expr.iter().map(|expr| extreme(expr, &aggregate.input));
    let Some(extremes) = extremes.collect::<Option<Vec<_>>>() else {
        return Ok(Transformed::no(plan));
    };
    let mut joined: Option<LogicalPlanBuilder> = None;
    for ((column, greatest), expr) in extremes.into_iter().zip(&aggregate.aggr_expr) {
        let value = Expr::Column(column);
        let first = LogicalPlanBuilder::from(aggregate.input.as_ref().clone())
            .filter(value.clone().is_not_null())?
            .sort_with_limit(vec![value.sort(!greatest, greatest)], Some(1))?
            .build()?;
        let one = Aggregate::try_new(first.into(), vec![], vec![expr.clone()])?;
        let one = LogicalPlan::Aggregate(one);
        joined = Some(match joined {
            Some(before) => before.cross_join(one)?,
            None => LogicalPlanBuilder::from(one),
        });
    }
    match joined {
        Some(joined) => Ok(Transformed::yes(joined.build()?)),
        None => Ok(Transformed::no(plan)),
    }
}

/// The column that an aggregate takes the least or greatest value of, if an index begins with it.
fn extreme(expr: &Expr, input: &LogicalPlan) -> Option<(Column, bool)> {
    let expr = match expr {
        Expr::Alias(alias) => alias.expr.as_ref(),
        expr => expr,
    };
    let Expr::AggregateFunction(call) = expr else { return None };
    let greatest = match call.func.name() {
        "max" => true,
        "min" => false,
        _ => return None,
    };
    let params = &call.params;
    let [Expr::Column(column)] = params.args.as_slice() else { return None };
    let plain = !params.distinct && params.filter.is_none() && params.order_by.is_empty();
    (plain && is_indexed(input, column)).then(|| (column.clone(), greatest))
}

fn is_indexed(input: &LogicalPlan, column: &Column) -> bool {
    let scan = match input {
        LogicalPlan::Filter(filter) => return is_indexed(&filter.input, column),
        LogicalPlan::SubqueryAlias(alias) => return is_indexed(&alias.input, column),
        LogicalPlan::TableScan(scan) => scan,
        _ => return false,
    };
    let Some(stored) = KvTable::of_source(&scan.source) else { return false };
    let table = &stored.table;
    table.indexes.iter().filter(|index| index.is_complete()).any(|index| {
        let first = index.columns.first().and_then(|part| table.column(part.column));
        first.is_some_and(|first| first.name == column.name && is_kept_in_order(first.ty))
    })
}

/// Whether values are sorted as they are, and not by something made of them.
fn is_kept_in_order(ty: PgType) -> bool {
    ty.is_integer()
        || matches!(
            ty,
            PgType::Date
                | PgType::Timestamp
                | PgType::TimestampTz
                | PgType::Text
                | PgType::Varchar(_)
                | PgType::Numeric(Some(_))
        )
}
