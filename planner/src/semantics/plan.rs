//! The nodes of a plan: conditions, sort and group keys, set operations, VALUES.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Field, Schema};
use datafusion::catalog::cte_worktable::CteWorkTable;
use datafusion::catalog::default_table_source::{DefaultTableSource, provider_as_source};
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, DFSchema, Result as DfResult};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{
    Aggregate, Cast, Expr, ExprSchemable, GroupingSet, Join, LogicalPlan, LogicalPlanBuilder,
    Operator, Projection, RecursiveQuery, SubqueryAlias,
};
use quorate_batch::error::{OrDf as _, OrSql as _};
use quorate_types::error::SqlResult;
use quorate_types::watchdog;

use super::{coerce, compare, distinct, setops, values, windows};

/// The plan with PostgreSQL's meaning in all its expressions.
pub fn meaning(plan: LogicalPlan) -> SqlResult<LogicalPlan> {
    let plan = plan.transform_down_with_subqueries(work_tables).data().or_sql()?;
    let begun = |node| Ok(Transformed::yes(setops::begun(node)));
    meant(plan.transform_down_with_subqueries(begun).data().or_sql()?)
}

/// Inputs come first: what is in the subqueries of a node reads their columns.
#[recursive::recursive]
fn meant(node: LogicalPlan) -> SqlResult<LogicalPlan> {
    watchdog::step();
    let node = match node {
        LogicalPlan::Join(mut join) if setops::is_begun(&join) => {
            join.left = Arc::new(set_side(Arc::unwrap_or_clone(join.left))?);
            join.right = Arc::new(set_side(Arc::unwrap_or_clone(join.right))?);
            LogicalPlan::Join(join)
        }
        LogicalPlan::Join(mut join) => {
            join.left = Arc::new(meant(Arc::unwrap_or_clone(join.left))?);
            // It may be LATERAL.
            let right = referring(Arc::unwrap_or_clone(join.right), join.left.schema()).or_sql()?;
            join.right = Arc::new(meant(right)?);
            LogicalPlan::Join(join)
        }
        node => node
            .map_children(|child| Ok(Transformed::yes(meant(child).or_df()?)))
            .data()
            .or_sql()?,
    };
    let around = merge_schema(&node.inputs());
    let query = |query| Ok(Transformed::yes(meant(referring(query, &around)?).or_df()?));
    fix(node.map_subqueries(query).data().or_sql()?)
}

/// A side of INTERSECT or EXCEPT: what has no type yet takes it from the other side, also where
/// DataFusion has named the sides to tell their columns apart.
fn set_side(side: LogicalPlan) -> SqlResult<LogicalPlan> {
    let LogicalPlan::SubqueryAlias(alias) = side else { return meant(side) };
    let input = Arc::new(meant(Arc::unwrap_or_clone(alias.input))?);
    Ok(LogicalPlan::SubqueryAlias(SubqueryAlias::try_new(input, alias.alias).or_sql()?))
}

/// A subquery that reads the columns around it as the pass has typed them: DataFusion has taken
/// small numbers for large ones.
fn referring(query: LogicalPlan, around: &DFSchema) -> DfResult<LogicalPlan> {
    let typed = |expr: Expr| {
        let Expr::OuterReferenceColumn(field, column) = &expr else {
            return Ok(Transformed::no(expr));
        };
        let found = column.relation.as_ref().and_then(|table| {
            let found =
                around.iter().find(|(of, f)| *of == Some(table) && *f.name() == column.name);
            found.map(|(_, field)| field)
        });
        Ok(match found {
            Some(now)
                if now.data_type() != field.data_type() || now.metadata() != field.metadata() =>
            {
                let now = Arc::new(now.as_ref().clone().with_nullable(true));
                Transformed::yes(Expr::OuterReferenceColumn(now, column.clone()))
            }
            _ => Transformed::no(expr),
        })
    };
    let mut refers = false;
    query.apply_with_subqueries(|node| {
        refers |= matches!(node, LogicalPlan::Subquery(of) if !of.outer_ref_columns.is_empty());
        Ok(if refers { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    })?;
    if !refers {
        return Ok(query);
    }
    let node = |node: LogicalPlan| node.map_expressions(|expr| expr.transform_down(typed));
    query.transform_down_with_subqueries(node).data()
}

/// The rows of a subquery: what nothing has given a type is text from there on.
fn settled(node: LogicalPlan) -> SqlResult<LogicalPlan> {
    let open = |field: &Field| *field.data_type() == DataType::Null;
    if !node.schema().fields().iter().any(|field| open(field)) {
        return Ok(node);
    }
    let node = match node {
        LogicalPlan::Projection(Projection { mut expr, input, .. }) => {
            for expr in &mut expr {
                let name = expr.qualified_name();
                if open(&expr.to_field(input.schema()).or_sql()?.1) {
                    let text =
                        Expr::Cast(Cast::new(Box::new(expr.clone().unalias()), DataType::Utf8));
                    *expr = text.alias_qualified(name.0, name.1);
                }
            }
            LogicalPlan::Projection(Projection::try_new(expr, input).or_sql()?)
        }
        LogicalPlan::Limit(_)
        | LogicalPlan::Sort(_)
        | LogicalPlan::Distinct(_)
        | LogicalPlan::Subquery(_)
        | LogicalPlan::SubqueryAlias(_) => node
            .map_children(|child| Ok(Transformed::yes(settled(child).or_df()?)))
            .data()
            .or_sql()?,
        other => return Ok(other),
    };
    node.recompute_schema().or_sql()
}

fn fix(node: LogicalPlan) -> SqlResult<LogicalPlan> {
    match node {
        // Bounds are counted in 64 bits; scans, names and definitions hold nothing to change.
        LogicalPlan::Limit(_) | LogicalPlan::TableScan(_) | LogicalPlan::EmptyRelation(_) => {
            Ok(node.recompute_schema().or_sql()?)
        }
        LogicalPlan::SubqueryAlias(_) | LogicalPlan::Subquery(_) => {
            settled(node.recompute_schema().or_sql()?)
        }
        LogicalPlan::Values(of) => values::values(of),
        LogicalPlan::Union(union) => setops::union(union),
        LogicalPlan::Join(join) if setops::is_begun(&join) => {
            Ok(fix_join(setops::finished(join)?)?.recompute_schema().or_sql()?)
        }
        LogicalPlan::Distinct(distinct) => distinct::distinct(distinct),
        LogicalPlan::RecursiveQuery(query) => {
            let rest = Arc::unwrap_or_clone(query.recursive_term);
            let first = query.static_term.as_ref();
            let rest = distinct::recursive_part(&query.name, rest, Some(first))?;
            // Its columns can be NULL if those of either part can.
            let RecursiveQuery { name, static_term, is_distinct, .. } = query;
            let query =
                RecursiveQuery::try_new(name, static_term, Arc::new(rest), is_distinct).or_sql()?;
            Ok(LogicalPlan::RecursiveQuery(query))
        }
        node => fix_expressions(node),
    }
}

/// A recursive query reads its own rows as its first part types them.
fn work_tables(node: LogicalPlan) -> DfResult<Transformed<LogicalPlan>> {
    let LogicalPlan::RecursiveQuery(query) = node else { return Ok(Transformed::no(node)) };
    let first = meaning(Arc::unwrap_or_clone(query.static_term)).or_df()?;
    let first = distinct::recursive_part(&query.name, first, None).or_df()?;
    let schema = Arc::new(first.schema().as_arrow().clone());
    let rest = Arc::unwrap_or_clone(query.recursive_term).transform_up_with_subqueries(|node| {
        let LogicalPlan::TableScan(scan) = &node else {
            return Ok(Transformed::yes(node.recompute_schema()?));
        };
        let any: &dyn std::any::Any = scan.source.as_ref();
        let table = any.downcast_ref::<DefaultTableSource>();
        let own = table.is_some_and(|table| {
            let provider: &dyn std::any::Any = table.table_provider.as_ref();
            provider.downcast_ref::<CteWorkTable>().is_some_and(|t| t.name() == query.name)
        });
        if !own {
            return Ok(Transformed::no(node));
        }
        // The names of the columns may differ, their types are matched by position.
        let fields = scan
            .source
            .schema()
            .fields()
            .iter()
            .zip(schema.fields())
            .map(|(old, new)| new.as_ref().clone().with_name(old.name()).with_nullable(true))
            .collect::<Vec<_>>();
        let table = CteWorkTable::new(&query.name, Arc::new(Schema::new(fields)));
        let source = provider_as_source(Arc::new(table));
        let scan = LogicalPlanBuilder::scan(scan.table_name.clone(), source, None)?.build()?;
        Ok(Transformed::yes(scan))
    })?;
    let (first, rest) = (Arc::new(first), Arc::new(rest.data));
    Ok(Transformed::yes(LogicalPlan::RecursiveQuery(RecursiveQuery {
        schema: Arc::clone(first.schema()),
        static_term: first,
        recursive_term: rest,
        ..query
    })))
}

/// GROUPING SETS, ROLLUP and CUBE of columns alone: what else they group by is computed below and
/// has the same name there.
fn sets_of_columns(aggregate: Aggregate) -> SqlResult<LogicalPlan> {
    let Aggregate { input, group_expr, mut aggr_expr, .. } = aggregate;
    let mut computed: Vec<Expr> = Vec::new();
    let mut column = |expr: Expr| match expr {
        Expr::Column(_) => expr,
        expr => {
            let name = expr.schema_name().to_string();
            let column = Expr::Column(Column::new_unqualified(name.clone()));
            let expr = expr.unalias().alias(name);
            if !computed.contains(&expr) {
                computed.push(expr);
            }
            column
        }
    };
    let mut columns = |set: Vec<Expr>| set.into_iter().map(&mut column).collect::<Vec<_>>();
    for expr in &mut aggr_expr {
        if let Expr::AggregateFunction(call) = expr
            && call.func.name() == "grouping"
        {
            call.params.args = columns(std::mem::take(&mut call.params.args));
        }
    }
    let sets = |expr: Expr| match expr {
        Expr::GroupingSet(GroupingSet::Rollup(set)) => {
            Expr::GroupingSet(GroupingSet::Rollup(columns(set)))
        }
        Expr::GroupingSet(GroupingSet::Cube(set)) => {
            Expr::GroupingSet(GroupingSet::Cube(columns(set)))
        }
        Expr::GroupingSet(GroupingSet::GroupingSets(sets)) => {
            let sets = sets.into_iter().map(&mut columns).collect();
            Expr::GroupingSet(GroupingSet::GroupingSets(sets))
        }
        other => other,
    };
    let group_expr = group_expr.into_iter().map(sets).collect();
    let mut input = input;
    if !computed.is_empty() {
        let all = input.schema().columns().into_iter().map(Expr::Column).chain(computed);
        let below = LogicalPlan::Projection(Projection::try_new(all.collect(), input).or_sql()?);
        input = Arc::new(fix(below)?);
    }
    Ok(LogicalPlan::Aggregate(Aggregate::try_new(input, group_expr, aggr_expr).or_sql()?))
}

fn fix_expressions(node: LogicalPlan) -> SqlResult<LogicalPlan> {
    let node = match node {
        LogicalPlan::Aggregate(aggregate)
            if aggregate.group_expr.iter().any(|expr| matches!(expr, Expr::GroupingSet(_))) =>
        {
            sets_of_columns(aggregate)?
        }
        other => other,
    };
    let schema = merge_schema(&node.inputs());
    let names = NamePreserver::new(&node);
    let sorts = matches!(node, LogicalPlan::Sort(_));
    let filters = matches!(node, LogicalPlan::Filter(_));
    let fixed = node.map_expressions(|expr| {
        if sorts {
            let expr = coerce::expression(expr, &schema)?.data;
            return Ok(Transformed::yes(compare::sort_key(expr, &schema).or_df()?));
        }
        let name = names.save(&expr);
        let mut expr = coerce::expression(expr, &schema)?.data;
        if filters {
            expr = coerce::boolean(expr, "WHERE", &schema).or_df()?;
        }
        Ok(Transformed::yes(name.restore(expr)))
    });
    let node = match fixed.data().or_sql()? {
        LogicalPlan::Aggregate(aggregate) => distinct::aggregate(aggregate)?,
        LogicalPlan::Join(join) => fix_join(join)?,
        other => other,
    };
    let node = node.recompute_schema().or_sql()?;
    match node {
        LogicalPlan::Window(window) => windows::shown(window),
        other => Ok(other),
    }
}

fn fix_join(mut join: Join) -> SqlResult<LogicalPlan> {
    let (left, right) = (Arc::clone(join.left.schema()), Arc::clone(join.right.schema()));
    let mut pairs = Vec::with_capacity(join.on.len());
    for (l, r) in std::mem::take(&mut join.on) {
        pairs.push(compare::comparison_sides(Operator::Eq, l, r, (&left, &right))?);
    }
    join.on = pairs;
    if let Some(filter) = join.filter.take() {
        let both = left.join(&right).or_sql()?;
        join.filter = Some(coerce::boolean(filter, "JOIN/ON", &both)?);
    }
    Ok(LogicalPlan::Join(join))
}
