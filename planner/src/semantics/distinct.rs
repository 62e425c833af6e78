//! Grouping by values that are equal though their bytes are not (`1.0` and `1.00`, a month and
//! thirty days, `0` and `-0`): by a key, and the group shows the first of its values.

use std::sync::Arc;

use datafusion::common::{Column, TableReference};
use datafusion::logical_expr::expr::Sort;
use datafusion::logical_expr::{
    Aggregate, Distinct, DistinctOn, Expr, LogicalPlan, LogicalPlanBuilder,
};
use quorate_batch::aggregates;
use quorate_batch::error::OrSql as _;
use quorate_batch::functions::adapter::{call, called};
use quorate_functions::resolve;
use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult};

use super::coerce::{self, arg};
use super::compare;

/// Whether the key of a type has another type than the value. (`char(n)` needs none: all values
/// have the same length.)
fn changes_type(ty: PgType) -> bool {
    let changes = matches!(ty, PgType::Numeric(None) | PgType::Interval | PgType::Char(None));
    changes
        || quorate_types::keyenc::has_sort_bytes(ty)
        || (matches!(ty, PgType::Array(_)) && compare::needs_key(ty))
}

/// Whether values of a type can be equal without being the same.
fn needs_key(ty: PgType) -> bool {
    compare::needs_key(ty) || changes_type(ty)
}

fn is_key(expr: &Expr) -> bool {
    match expr {
        Expr::Alias(alias) => is_key(&alias.expr),
        Expr::ScalarFunction(f) => called(&f.func) == Some("pg_key"),
        _ => false,
    }
}

/// What a column of the result is made of.
enum Part {
    Group(usize),
    First(usize),
}

/// An aggregation whose groups are those of PostgreSQL.
pub fn aggregate(aggregate: Aggregate) -> SqlResult<LogicalPlan> {
    let Aggregate { input, group_expr, aggr_expr, .. } = aggregate;
    let schema = Arc::clone(input.schema());
    // What is named twice is one column of the aggregation.
    let group_expr = without_repeats(group_expr);
    let has_sets = group_expr.iter().any(|expr| matches!(expr, Expr::GroupingSet(_)));
    let mut groups = Vec::with_capacity(group_expr.len());
    let mut firsts: Vec<Expr> = Vec::new();
    let mut parts: Vec<(Part, Option<TableReference>, String)> = Vec::new();
    for expr in group_expr {
        if let Expr::GroupingSet(set) = &expr {
            for expr in set.distinct_expr() {
                if changes_type(arg(expr, &schema)?.ty) {
                    return Err(SqlError::unsupported(
                        "GROUPING SETS over numeric or char without a length, or interval",
                    ));
                }
            }
            groups.push(expr);
            continue;
        }
        let ty = arg(&expr, &schema)?.ty;
        let (relation, name) = expr.qualified_name();
        if is_key(&expr) || !needs_key(ty) {
            parts.push((Part::Group(groups.len()), relation, name));
            groups.push(expr);
        } else if changes_type(ty) || !has_sets {
            let value = expr.unalias();
            parts.push((Part::First(firsts.len()), relation, name));
            groups.push(call("pg_key", vec![value.clone()]).alias(key_name(groups.len())));
            firsts.push(aggregates::first(value, vec![]).alias(first_name(firsts.len())));
        } else {
            let key = call("pg_key", vec![expr.unalias()]);
            parts.push((Part::Group(groups.len()), relation.clone(), name.clone()));
            groups.push(key.alias_qualified(relation, name));
        }
    }
    if firsts.is_empty() {
        return Ok(LogicalPlan::Aggregate(Aggregate::try_new(input, groups, aggr_expr).or_sql()?));
    }
    let (keys, own) = (groups.len(), aggr_expr.len());
    let all = aggr_expr.into_iter().chain(firsts).collect();
    let grouped = LogicalPlan::Aggregate(Aggregate::try_new(input, groups, all).or_sql()?);
    let column = |i: usize| Expr::Column(grouped.schema().qualified_field(i).into());
    let mut shown: Vec<Expr> = parts
        .into_iter()
        .map(|(part, relation, name)| match part {
            Part::Group(i) => column(i),
            Part::First(i) => column(keys + own + i).alias_qualified(relation, name),
        })
        .collect();
    shown.extend((keys..keys + own).map(column));
    LogicalPlanBuilder::from(grouped).project(shown).or_sql()?.build().or_sql()
}

fn without_repeats(exprs: Vec<Expr>) -> Vec<Expr> {
    let mut unique = Vec::with_capacity(exprs.len());
    for expr in exprs {
        if !unique.contains(&expr) {
            unique.push(expr);
        }
    }
    unique
}

fn key_name(i: usize) -> String {
    format!("quorate_key_{i}")
}

fn first_name(i: usize) -> String {
    format!("quorate_first_{i}")
}

/// `SELECT DISTINCT`
pub fn distinct(distinct: Distinct) -> SqlResult<LogicalPlan> {
    let input = match distinct {
        Distinct::All(input) => input,
        Distinct::On(on) => return distinct_on(on),
    };
    let mut keyed = false;
    for field in input.schema().fields() {
        keyed |= needs_key(PgType::of_field(field)?);
    }
    if !keyed {
        return LogicalPlan::Distinct(Distinct::All(input)).recompute_schema().or_sql();
    }
    let columns = input.schema().iter().map(|column| Expr::Column(column.into())).collect();
    aggregate(Aggregate::try_new(input, columns, vec![]).or_sql()?)
}

/// `SELECT DISTINCT ON`: of each group the first row in the order of ORDER BY, and the groups in
/// that order.
fn distinct_on(on: DistinctOn) -> SqlResult<LogicalPlan> {
    let DistinctOn { on_expr, select_expr, sort_expr, input, schema } = on;
    let around = Arc::clone(input.schema());
    let key = |expr| compare::sort_key(coerce::expression(expr, &around).or_sql()?.data, &around);
    let mut order: Vec<Sort> = Vec::new();
    for sort in sort_expr.into_iter().flatten() {
        let expr = key(sort.expr)?;
        if !order.iter().any(|known| known.expr == expr) {
            order.push(Sort { expr, ..sort });
        }
    }
    let keys = without_repeats(on_expr.into_iter().map(key).collect::<SqlResult<_>>()?);
    let first = |(i, expr): (usize, Expr)| {
        let value = coerce::expression(expr.unalias(), &around).or_sql()?.data;
        Ok(aggregates::first(value, order.clone()).alias(first_name(i)))
    };
    let firsts = select_expr.into_iter().enumerate().map(first).collect::<SqlResult<Vec<_>>>()?;
    let named = keys.iter().enumerate().map(|(i, key)| key.clone().alias(key_name(i)));
    let grouped = Aggregate::try_new(input, named.collect(), firsts).or_sql()?;
    let column = |name| Expr::Column(Column::from_name(name));
    let sorts = order.iter().map_while(|sort| {
        let place = keys.iter().position(|key| *key == sort.expr)?;
        Some(Sort { expr: column(key_name(place)), ..sort.clone() })
    });
    let sorts: Vec<Sort> = sorts.collect();
    let mut plan = LogicalPlanBuilder::from(LogicalPlan::Aggregate(grouped));
    if !sorts.is_empty() {
        plan = plan.sort(sorts).or_sql()?;
    }
    let shown = schema.iter().enumerate().map(|(i, (qualifier, field))| {
        column(first_name(i)).alias_qualified(qualifier.cloned(), field.name())
    });
    plan.project(shown.collect::<Vec<_>>()).or_sql()?.build().or_sql()
}

/// A query of one column as one of exactly one row: its value, NULL if it has no row, `21000` if it
/// has several.
pub fn single(plan: LogicalPlan) -> SqlResult<LogicalPlan> {
    if plan.schema().fields().len() != 1 {
        return Err(SqlError::syntax("subquery must return only one column"));
    }
    let (name, column) = (plan.schema().field(0).name().clone(), plan.schema().qualified_field(0));
    let single = aggregates::single(Expr::Column(column.into())).alias(name);
    LogicalPlanBuilder::from(plan)
        .aggregate(Vec::<Expr>::new(), [single])
        .or_sql()?
        .build()
        .or_sql()
}

/// `… ORDER BY … LIMIT 1` as an aggregation, which DataFusion can take apart where it refers to the
/// query around it.
pub fn first_of_sorted(plan: &LogicalPlan) -> SqlResult<Option<LogicalPlan>> {
    if plan.schema().fields().len() != 1 {
        return Ok(None);
    }
    let name = plan.schema().field(0).name().clone();
    let Some((value, sorts, input)) = sorted(plan) else { return Ok(None) };
    let first = aggregates::first(value, sorts).alias(name);
    let first = LogicalPlanBuilder::from(input).aggregate(Vec::<Expr>::new(), [first]).or_sql()?;
    Ok(Some(first.build().or_sql()?))
}

type Sorted = (Expr, Vec<Sort>, LogicalPlan);

/// `… ORDER BY … LIMIT 1`: the value, the order and what is ordered.
fn sorted(plan: &LogicalPlan) -> Option<Sorted> {
    let LogicalPlan::Limit(limit) = plan else { return None };
    let one = |expr: &Expr| match expr {
        Expr::Literal(value, _) => value.to_string() == "1",
        _ => false,
    };
    if limit.skip.is_some() || !limit.fetch.as_ref().is_some_and(|fetch| one(fetch)) {
        return None;
    }
    let (value, sorted) = match limit.input.as_ref() {
        LogicalPlan::Projection(projection) => {
            (projection.expr[0].clone().unalias(), projection.input.as_ref())
        }
        other => (Expr::Column(other.schema().qualified_field(0).into()), other),
    };
    match sorted {
        LogicalPlan::Sort(sort) => Some((value, sort.expr.clone(), sort.input.as_ref().clone())),
        other => Some((value, vec![], other.clone())),
    }
}

/// Both parts of a recursive query with the same types, as their fields tell them.
pub fn recursive_part(
    name: &str,
    plan: LogicalPlan,
    first: Option<&LogicalPlan>,
) -> SqlResult<LogicalPlan> {
    let mut exprs = Vec::new();
    let mut changed = false;
    for i in 0..plan.schema().fields().len() {
        let (qualifier, field) = plan.schema().qualified_field(i);
        let from = PgType::of_field(field)?;
        let to = match first {
            Some(first) => PgType::of_field(first.schema().field(i))?,
            // Each round may have more digits than the one before.
            None if matches!(from, PgType::Numeric(_)) => PgType::Numeric(None),
            None => from,
        };
        let same = resolve::same_type(from, to);
        if !same && from != PgType::Unknown {
            return Err(SqlError::new(
                quorate_types::error::SqlState::DATATYPE_MISMATCH,
                format!(
                    "recursive query \"{name}\" column {} has type {to} in non-recursive term but \
                     type {from} overall",
                    i + 1
                ),
            )
            .with_hint("Cast the output of the non-recursive term to the correct type."));
        }
        let column = Expr::Column((qualifier, field).into());
        let told = field.metadata().get(quorate_types::TYPE_KEY) == Some(&to.tag());
        changed |= !told || from.arrow() != to.arrow();
        let column = coerce::convert(column, from, to, false)?;
        exprs.push(column.alias_with_metadata(field.name(), Some(coerce::told(to))));
    }
    if !changed {
        return Ok(plan);
    }
    LogicalPlanBuilder::from(plan).project(exprs).or_sql()?.build().or_sql()
}
