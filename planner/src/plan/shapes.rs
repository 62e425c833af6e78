//! Which subqueries that refer to the rows around them may become joins.
//!
//! A join computes a subquery for all its rows at once, not for those an outer row asks about. That
//! is the same only where nothing above the conditions that refer outward counts, cuts or orders
//! rows, and where no value that nobody asked for can fail. The others are asked row by row
//! ([`super::correlated`]).

use std::collections::HashMap;
use std::sync::Arc;

use datafusion::catalog::default_table_source::DefaultTableSource;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, DFSchema, ExprSchema, Result as DfResult};
use datafusion::logical_expr::logical_plan::{FetchType, SkipType, Subquery};
use datafusion::logical_expr::utils::{split_conjunction, split_conjunction_owned};
use datafusion::logical_expr::{
    BinaryExpr, Expr, Filter, JoinType, LogicalPlan, LogicalPlanBuilder, Operator,
};
use quorate_batch::exec::lazy::may_fail_for_any_value;
use quorate_batch::table::KvTable;

use super::outward::refers_outward;

/// Whether a query always has exactly one row.
pub fn is_one_row(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Projection(projection) => is_one_row(&projection.input),
        LogicalPlan::SubqueryAlias(alias) => is_one_row(&alias.input),
        LogicalPlan::Aggregate(aggregate) => aggregate.group_expr.is_empty(),
        LogicalPlan::EmptyRelation(empty) => empty.produce_one_row,
        _ => false,
    }
}

/// Whether a query computes anything that may fail for values of ordinary size: then it must not
/// run before a row asks for it.
pub fn may_fail_for_some_row(plan: &LogicalPlan) -> DfResult<bool> {
    plan.exists(|node| {
        let mut fails = false;
        node.apply_expressions(|expr| {
            fails |= may_fail_for_any_value(expr);
            Ok(TreeNodeRecursion::Continue)
        })?;
        Ok(fails)
    })
}

/// Whether an expression holds subqueries.
pub fn holds_subquery(expr: &Expr) -> DfResult<bool> {
    expr.exists(|expr| {
        Ok(matches!(expr, Expr::ScalarSubquery(_) | Expr::Exists(_) | Expr::InSubquery(_)))
    })
}

/// Whether a query refers outward only in conditions on its rows, and every row that meets them is
/// one of its result.
pub fn is_plain(plan: &LogicalPlan) -> DfResult<bool> {
    Ok(match plan {
        LogicalPlan::Projection(projection) => {
            !projection.expr.iter().any(Expr::contains_outer) && is_plain(&projection.input)?
        }
        LogicalPlan::SubqueryAlias(alias) => is_plain(&alias.input)?,
        LogicalPlan::Filter(filter) => {
            for conjunct in split_conjunction(&filter.predicate) {
                let same = match conjunct {
                    Expr::BinaryExpr(BinaryExpr { left, right, .. }) => left == right,
                    _ => false,
                };
                if conjunct.contains_outer() && (same || holds_subquery(conjunct)?) {
                    return Ok(false);
                }
            }
            is_plain(&filter.input)?
        }
        LogicalPlan::Join(join) if join.join_type == JoinType::Inner => {
            !join.filter.iter().any(Expr::contains_outer)
                && is_plain(&join.left)?
                && is_plain(&join.right)?
        }
        other => !refers_outward(other)?,
    })
}

/// Whether a query is one aggregation over the rows of a plain one.
fn is_plain_aggregate(plan: &LogicalPlan) -> DfResult<bool> {
    let certain = |exprs: &[Expr]| {
        !exprs.iter().any(|expr| expr.contains_outer() || may_fail_for_any_value(expr))
    };
    Ok(match plan {
        LogicalPlan::Projection(projection) => {
            certain(&projection.expr) && is_plain_aggregate(&projection.input)?
        }
        LogicalPlan::SubqueryAlias(alias) => is_plain_aggregate(&alias.input)?,
        LogicalPlan::Aggregate(aggregate) => {
            aggregate.group_expr.is_empty()
                && certain(&aggregate.aggr_expr)
                && is_plain(&aggregate.input)?
        }
        _ => false,
    })
}

/// Whether all conditions that refer outward are equalities of a column, by which rows can be
/// grouped.
pub fn is_keyed(plan: &LogicalPlan) -> DfResult<bool> {
    let other = plan.exists(|node| {
        let LogicalPlan::Filter(filter) = node else { return Ok(false) };
        let unkeyed = |part: &&Expr| part.contains_outer() && equality(part).is_none();
        Ok(split_conjunction(&filter.predicate).iter().any(unkeyed))
    })?;
    Ok(!other)
}

/// Whether DataFusion may make a join of a subquery that refers outward.
pub fn may_join(expr: &Expr) -> DfResult<bool> {
    let (query, fits) = match expr {
        Expr::ScalarSubquery(of) => (&of.subquery, is_plain_aggregate(&of.subquery)?),
        Expr::Exists(of) => (&of.subquery.subquery, is_plain(&of.subquery.subquery)?),
        // What is left of NOT IN is asked row by row: a join has no NULL to tell.
        Expr::InSubquery(of) => {
            let query = &of.subquery.subquery;
            (query, !of.negated && is_plain(query)?)
        }
        _ => return Ok(true),
    };
    Ok(fits && !shares_names(query)?)
}

/// Whether two of the columns that a join would put side by side have one name, by which
/// DataFusion would take one for the other: those of conditions that refer outward, and the result.
fn shares_names(query: &LogicalPlan) -> DfResult<bool> {
    let mut known: HashMap<String, Option<Column>> = HashMap::new();
    let mut shared = false;
    let mut add = |name: &str, column: Option<&Column>| {
        let before = known.entry(name.to_owned()).or_insert_with(|| column.cloned());
        shared |= before.as_ref() != column;
    };
    if let LogicalPlan::Projection(projection) = query {
        for (expr, field) in projection.expr.iter().zip(projection.schema.fields()) {
            match expr.clone().unalias() {
                Expr::Column(column) if column.name == *field.name() => {
                    add(field.name(), Some(&column));
                }
                _ => add(field.name(), None),
            }
        }
    }
    query.apply(|node| {
        if let LogicalPlan::Filter(filter) = node {
            for part in split_conjunction(&filter.predicate) {
                if part.contains_outer() {
                    part.column_refs().into_iter().for_each(|c| add(&c.name, Some(c)));
                }
            }
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(shared)
}

/// A query without what says nothing about whether it has rows: a limit, an order, the values.
pub fn without_values(plan: &Arc<LogicalPlan>) -> DfResult<Arc<LogicalPlan>> {
    Ok(match plan.as_ref() {
        LogicalPlan::Limit(limit)
            if matches!(limit.get_skip_type()?, SkipType::Literal(0))
                && matches!(limit.get_fetch_type()?, FetchType::Literal(Some(1..))) =>
        {
            without_values(&limit.input)?
        }
        LogicalPlan::Sort(sort) if sort.fetch.is_none() => without_values(&sort.input)?,
        LogicalPlan::Projection(projection) if projection.expr.iter().any(Expr::contains_outer) => {
            without_values(&projection.input)?
        }
        _ => Arc::clone(plan),
    })
}

/// Name of the column that NOT IN compares with; nobody types it.
const MEMBER: &str = "quorate_member";

/// `x NOT IN (query)`, of which only the truth counts, as `NOT EXISTS`: there is no row for which
/// `x = value` is not false.
pub fn not_in(member: &Expr, subquery: &Subquery, around: &DFSchema) -> DfResult<Subquery> {
    let query = LogicalPlanBuilder::from(subquery.subquery.as_ref().clone());
    let value = Expr::Column(subquery.subquery.schema().qualified_field(0).into());
    let mut references = subquery.outer_ref_columns.clone();
    let outward = member.clone().transform_up(|expr| {
        let Expr::Column(column) = &expr else { return Ok(Transformed::no(expr)) };
        let field = Arc::clone(around.field_from_column(column)?);
        let reference = Expr::OuterReferenceColumn(field, column.clone());
        references.push(reference.clone());
        Ok(Transformed::yes(reference))
    });
    let equal = outward.data()?.eq(Expr::Column(Column::from_name(MEMBER)));
    let query = query.project([value.alias(MEMBER)])?.build()?;
    let filter = Filter::try_new(Expr::IsNotFalse(Box::new(equal)), Arc::new(query))?;
    Ok(Subquery {
        subquery: Arc::new(LogicalPlan::Filter(filter)),
        outer_ref_columns: references,
        spans: subquery.spans.clone(),
    })
}

/// A query for a column of the row that a unique key names.
#[derive(Debug)]
pub struct Lookup {
    /// The column.
    pub value: Column,
    /// The table, with the conditions that refer to nothing outside.
    pub rows: LogicalPlan,
    /// Columns of the table and what of the outer row each is equal to.
    pub on: Vec<(Column, Expr)>,
}

impl Lookup {
    /// The lookup a query is, if it is one.
    pub fn of(query: &LogicalPlan) -> DfResult<Option<Self>> {
        let LogicalPlan::Projection(projection) = query else { return Ok(None) };
        let LogicalPlan::Filter(filter) = projection.input.as_ref() else { return Ok(None) };
        let [value] = projection.expr.as_slice() else { return Ok(None) };
        let Expr::Column(value) = value.clone().unalias() else { return Ok(None) };
        let (mut on, mut fixed) = (Vec::new(), Vec::new());
        let mut rows = LogicalPlanBuilder::from(filter.input.as_ref().clone());
        for conjunct in split_conjunction_owned(filter.predicate.clone()) {
            if holds_subquery(&conjunct)? {
                return Ok(None);
            }
            let equal = equality(&conjunct);
            if conjunct.contains_outer() {
                let Some((column, outer)) = equal else { return Ok(None) };
                on.push((column, outer));
            } else {
                fixed.extend(equal.map(|(column, _)| column));
                rows = rows.filter(conjunct)?;
            }
        }
        let named = |name: &str| {
            fixed.iter().chain(on.iter().map(|(column, _)| column)).any(|c| c.name == name)
        };
        if on.is_empty() || !names_one_row(&filter.input, &named) {
            return Ok(None);
        }
        Ok(Some(Self { value, rows: rows.build()?, on }))
    }
}

/// `column = value`, the value being one for all rows.
fn equality(expr: &Expr) -> Option<(Column, Expr)> {
    let Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) = expr else { return None };
    let of = |column: &Expr, value: &Expr| match column {
        Expr::Column(column) if !value.any_column_refs() => Some((column.clone(), value.clone())),
        _ => None,
    };
    of(left, right).or_else(|| of(right, left))
}

/// Whether values for these columns name at most one row of a stored table.
fn names_one_row(plan: &LogicalPlan, named: &dyn Fn(&str) -> bool) -> bool {
    let scan = match plan {
        LogicalPlan::SubqueryAlias(alias) => return names_one_row(&alias.input, named),
        LogicalPlan::TableScan(scan) => scan,
        _ => return false,
    };
    let any: &dyn std::any::Any = scan.source.as_ref();
    let source = any.downcast_ref::<DefaultTableSource>();
    let table = source.and_then(|source| source.table_provider.downcast_ref::<KvTable>());
    table.is_some_and(|stored| {
        let table = &stored.table;
        let primary = table.primary().id;
        table.indexes.iter().any(|index| {
            let column = |id| table.column(id).is_some_and(|column| named(&column.name));
            index.is_complete()
                && (index.unique || index.id == primary)
                && index.columns.iter().all(|part| column(part.column))
        })
    })
}

/// Whether Arrow's types say what its columns are. DataFusion's own subqueries keep no more than
/// these.
pub fn has_plain_types(query: &LogicalPlan) -> bool {
    use datafusion::arrow::datatypes::DataType::{BinaryView, Time64, Utf8View};
    let mut types = query.schema().fields().iter().map(|field| field.data_type());
    !types.any(|ty| matches!(ty, BinaryView | Utf8View | Time64(_)))
}
