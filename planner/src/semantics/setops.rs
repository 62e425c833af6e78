//! `UNION`, `INTERSECT` and `EXCEPT`: the columns of all parts brought to the type they have
//! together, before anything is compared.

use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::common::{DFSchema, JoinConstraint, JoinType, NullEquality, Result as DfResult};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::logical_plan::SubqueryAlias;
use datafusion::logical_expr::{
    Distinct, Expr, Join, LogicalPlan, LogicalPlanBuilder, Projection, Union,
};
use quorate_batch::error::{OrDf as _, OrSql as _};
use quorate_functions::call::Arg;
use quorate_functions::resolve::common::common_type;
use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult};

use super::coerce::{arg, convert, labelled, told_type};
use super::distinct;
use crate::parse::setops::SIDES;

/// `UNION ALL`; without `ALL` its rows are made distinct above.
pub fn union(union: Union) -> SqlResult<LogicalPlan> {
    let parts = union.inputs.into_iter().map(Arc::unwrap_or_clone).collect();
    let parts = alike("UNION", parts)?;
    let names = Arc::clone(parts[0].schema());
    let parts = parts.into_iter().map(|part| named_as(part, &names).map(Arc::new));
    Ok(LogicalPlan::Union(Union::try_new(parts.collect::<SqlResult<_>>()?).or_sql()?))
}

/// A part whose columns have these names: if the others turn out to be empty, DataFusion puts it
/// where the union was and reads them by the names of that.
fn named_as(part: LogicalPlan, names: &DFSchema) -> SqlResult<LogicalPlan> {
    let own = Arc::clone(part.schema());
    if own.iter().zip(names.iter()).all(|(own, other)| own.1.name() == other.1.name()) {
        return Ok(part);
    }
    let named = own.iter().zip(names.iter()).map(|(own, (qualifier, field))| {
        Expr::Column(own.into()).alias_qualified(qualifier.cloned(), field.name())
    });
    LogicalPlanBuilder::from(part).project(named).or_sql()?.build().or_sql()
}

/// `INTERSECT` and `EXCEPT`, of which DataFusion's planner makes joins of distinct rows. (Their
/// `ALL` is written otherwise before.) Rows are distinct in the type they are compared in, so that
/// is left to [`finished`]; until then the join tells it by a constraint that it cannot have.
pub fn begun(node: LogicalPlan) -> LogicalPlan {
    let LogicalPlan::Join(mut join) = node else { return node };
    let sets = matches!(join.join_type, JoinType::LeftSemi | JoinType::LeftAnti)
        && join.null_equality == NullEquality::NullEqualsNull;
    if let (true, LogicalPlan::Distinct(Distinct::All(left))) = (sets, join.left.as_ref()) {
        join.left = Arc::clone(left);
        join.join_constraint = JoinConstraint::Using;
    }
    LogicalPlan::Join(join)
}

/// Whether a join is a set operation that was [`begun`].
pub fn is_begun(join: &Join) -> bool {
    join.join_constraint == JoinConstraint::Using
        && join.null_equality == NullEquality::NullEqualsNull
}

/// The join of rows that are alike in their types.
pub fn finished(join: Join) -> SqlResult<Join> {
    let what = if join.join_type == JoinType::LeftSemi { "INTERSECT" } else { "EXCEPT" };
    let (left, right) = (Arc::unwrap_or_clone(join.left), Arc::unwrap_or_clone(join.right));
    let mut parts = alike(what, vec![left, right])?.into_iter();
    let (Some(left), Some(right)) = (parts.next(), parts.next()) else {
        return Err(SqlError::internal("a set operation of one query"));
    };
    let left = distinct::distinct(Distinct::All(Arc::new(left)))?;
    let columns = |plan: &LogicalPlan| plan.schema().columns().into_iter().map(Expr::Column);
    let on = columns(&left).zip(columns(&right)).collect();
    Join::try_new(
        Arc::new(left),
        Arc::new(right),
        on,
        None,
        join.join_type,
        JoinConstraint::On,
        join.null_equality,
        join.null_aware,
    )
    .or_sql()
}

/// The parts with the same types in their columns, down to what the fields tell.
fn alike(what: &str, mut parts: Vec<LogicalPlan>) -> SqlResult<Vec<LogicalPlan>> {
    let width = parts.first().map_or(0, |part| part.schema().fields().len());
    let mut types = Vec::with_capacity(width);
    for i in 0..width {
        let args = parts.iter().map(|part| column(part, i)).collect::<SqlResult<Vec<_>>>()?;
        // DISTINCT has made a text of a NULL. Where no text fits, it stays open.
        let settled = |(part, arg): (_, &Arg)| match arg.ty {
            PgType::Unknown if open(part, i).is_none() => Arg { ty: PgType::Text, literal: None },
            _ => arg.clone(),
        };
        let settled: Vec<Arg> = parts.iter().zip(&args).map(settled).collect();
        types.push(common_type(what, &settled).or_else(|_| common_type(what, &args))?);
    }
    for part in &mut parts {
        let open: Vec<_> =
            types.iter().enumerate().map(|(i, ty)| open(part, i).map(|_| *ty)).collect();
        if open.iter().any(Option::is_some) {
            *part = settle(part.clone(), &open)?;
        }
    }
    let converted = parts.iter().map(|part| converted(part, &types));
    let mut lists = converted.collect::<SqlResult<Vec<_>>>()?;
    for (i, ty) in types.iter().enumerate() {
        let told = lists.iter().zip(&parts).map(|(list, part)| told_type(&list[i], part.schema()));
        let told = told.collect::<DfResult<Vec<_>>>().or_sql()?;
        let right = match &told[0] {
            Some(name) => *name == ty.tag(),
            None => PgType::of_arrow(&ty.arrow()) == Some(*ty),
        };
        if right && told.iter().all(|name| *name == told[0]) {
            continue;
        }
        // Numbers tell their digits only if all have the same.
        let label = (!matches!(ty, PgType::Numeric(Some(_)))).then_some(*ty);
        for (list, part) in lists.iter_mut().zip(&parts) {
            list[i] = labelled(std::mem::take(&mut list[i]), label, part.schema())?;
        }
    }
    parts.into_iter().zip(lists).map(|(part, list)| projected(part, list)).collect()
}

/// The columns of a part brought to types.
fn converted(part: &LogicalPlan, types: &[PgType]) -> SqlResult<Vec<Expr>> {
    let column = |(i, ty): (usize, &PgType)| {
        let (qualifier, field) = part.schema().qualified_field(i);
        convert(Expr::Column((qualifier, field).into()), PgType::of_field(field)?, *ty, false)
    };
    types.iter().enumerate().map(column).collect()
}

/// A part with these columns, by the names it has.
fn projected(part: LogicalPlan, list: Vec<Expr>) -> SqlResult<LogicalPlan> {
    if list.iter().all(|expr| matches!(expr, Expr::Column(_))) {
        return Ok(part);
    }
    let schema = Arc::clone(part.schema());
    let named = list.into_iter().zip(schema.iter()).map(|(expr, (qualifier, field))| match expr {
        Expr::Column(_) => expr,
        expr => expr.alias_qualified(qualifier.cloned(), field.name()),
    });
    LogicalPlanBuilder::from(part).project(named).or_sql()?.build().or_sql()
}

/// What a part has in a column: a bare string, NULL or parameter has no type yet.
fn column(part: &LogicalPlan, i: usize) -> SqlResult<Arg> {
    match open(part, i) {
        Some(arg) => Ok(arg),
        None => Ok(Arg { ty: PgType::of_field(part.schema().field(i))?, literal: None }),
    }
}

/// A column of a query that takes its type from where the query stands.
pub fn open(plan: &LogicalPlan, i: usize) -> Option<Arg> {
    if let Some((numbered, _)) = numbered(plan) {
        // The number itself is no column of it.
        return (i < numbered.schema().fields().len()).then(|| open(numbered, i)).flatten();
    }
    match plan {
        LogicalPlan::Projection(projection) => match projection.expr.get(i)?.clone().unalias() {
            expr @ (Expr::Literal(..) | Expr::Placeholder(_)) => {
                arg(&expr, projection.input.schema()).ok().filter(|arg| arg.ty == PgType::Unknown)
            }
            Expr::Column(column) if is_sorted(&projection.input) => {
                let there = projection.input.schema().maybe_index_of_column(&column)?;
                open(&projection.input, there)
            }
            _ => None,
        },
        // An alias with nothing above it is DataFusion's own.
        LogicalPlan::SubqueryAlias(alias) => open(&alias.input, i),
        LogicalPlan::Sort(sort) => {
            // What is sorted by has a type already.
            let own = Expr::Column(sort.input.schema().qualified_field(i).into());
            let sorted = sort.expr.iter().any(|by| by.expr == own);
            if sorted { None } else { open(&sort.input, i) }
        }
        LogicalPlan::Limit(limit) => open(&limit.input, i),
        _ => None,
    }
}

/// What `INTERSECT ALL` and `EXCEPT ALL` have numbered (`parse::setops`): a part of theirs, so many
/// nodes below the names, the number and the select lists.
fn numbered(plan: &LogicalPlan) -> Option<(&LogicalPlan, usize)> {
    let (mut plan, mut depth) = (plan, 0);
    // In a statement with several, marks behind the names tell them apart.
    let is_side = |name: &str| SIDES.iter().any(|side| name.starts_with(side));
    loop {
        plan = match plan {
            LogicalPlan::Projection(list) => &list.input,
            LogicalPlan::Window(window) => &window.input,
            LogicalPlan::SubqueryAlias(alias) if is_side(alias.alias.table()) => {
                let LogicalPlan::Projection(names) = alias.input.as_ref() else { return None };
                return Some((&names.input, depth + 2));
            }
            _ => return None,
        };
        depth += 1;
    }
}

/// Whether a select list above only takes off what its rows are sorted by.
fn is_sorted(plan: &LogicalPlan) -> bool {
    matches!(plan, LogicalPlan::Sort(_) | LogicalPlan::Limit(_))
}

/// Gives the [`open`] columns of a query types.
pub fn settle(plan: LogicalPlan, types: &[Option<PgType>]) -> SqlResult<LogicalPlan> {
    if let Some((_, depth)) = numbered(&plan) {
        return settle_below(plan, depth, types);
    }
    let below = |input: Arc<LogicalPlan>, types: &[Option<PgType>]| {
        settle(Arc::unwrap_or_clone(input), types).map(Arc::new)
    };
    Ok(match plan {
        LogicalPlan::Projection(Projection { expr, mut input, .. }) => {
            let names = NamePreserver::new_for_projection();
            let mut inner = vec![None; input.schema().fields().len()];
            let mut exprs = Vec::with_capacity(expr.len());
            for (expr, ty) in expr.into_iter().zip(types) {
                let name = names.save(&expr);
                exprs.push(match (expr.clone().unalias(), ty) {
                    (value @ (Expr::Literal(..) | Expr::Placeholder(_)), Some(ty)) => {
                        name.restore(convert(value, PgType::Unknown, *ty, false)?)
                    }
                    (Expr::Column(column), Some(ty)) => {
                        if let Some(i) = input.schema().maybe_index_of_column(&column) {
                            inner[i] = Some(*ty);
                        }
                        expr
                    }
                    _ => expr,
                });
            }
            if inner.iter().any(Option::is_some) {
                input = below(input, &inner)?;
            }
            LogicalPlan::Projection(Projection::try_new(exprs, input).or_sql()?)
        }
        LogicalPlan::SubqueryAlias(alias) => {
            let input = below(alias.input, types)?;
            LogicalPlan::SubqueryAlias(SubqueryAlias::try_new(input, alias.alias).or_sql()?)
        }
        LogicalPlan::Sort(mut sort) => {
            sort.input = below(sort.input, types)?;
            LogicalPlan::Sort(sort)
        }
        LogicalPlan::Limit(mut limit) => {
            limit.input = below(limit.input, types)?;
            LogicalPlan::Limit(limit)
        }
        other => other,
    })
}

/// Settles what stands so many nodes below; its rows are numbered alike, whatever the type of a
/// column that has one value.
fn settle_below(
    plan: LogicalPlan,
    depth: usize,
    types: &[Option<PgType>],
) -> SqlResult<LogicalPlan> {
    if depth == 0 {
        return settle(plan, types);
    }
    let below = |child| Ok(Transformed::yes(settle_below(child, depth - 1, types).or_df()?));
    plan.map_children(below).data().or_sql()?.recompute_schema().or_sql()
}
