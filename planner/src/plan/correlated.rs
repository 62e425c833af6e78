//! Subqueries that no join stands for become [`Apply`] nodes.
//!
//! DataFusion turns most correlated subqueries into joins. The others are found in two steps:
//! [`before`] that, those it would refuse or take apart wrongly (in ORDER BY, with references over
//! two levels, LATERAL, and whatever `shapes` does not know), and [`after`] it, those it left as
//! they were. The rest of its optimizer would move them to where the rows they refer to are not.
//!
//! A subquery that refers to nothing is asked once, when the first row needs it. DataFusion keeps
//! those that always have one row, as their type tells whether they can be NULL.
//!
//! A reference to a row of the query around is an `OuterReferenceColumn`. It does not say how far
//! out that query is: it belongs to the nearest one that has the column.

use std::sync::Arc;

use datafusion::arrow::datatypes::Field;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, DFSchema, DFSchemaRef, ExprSchema, JoinType, Result as DfResult};
use datafusion::logical_expr::expr::{Exists, InSubquery, Placeholder};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::logical_plan::{Subquery, check_subquery_expr};
use datafusion::logical_expr::utils::{conjunction, merge_schema, split_conjunction_owned};
use datafusion::logical_expr::{
    BinaryExpr, Case, Expr, ExprSchemable, Extension, Filter, Join, LogicalPlan,
    LogicalPlanBuilder, Operator, Union,
};
use quorate_batch::error::{OrDf as _, OrSql as _, to_datafusion};
use quorate_batch::exec::Slot;
use quorate_batch::exec::correlated::{Apply, Gives, free_slot};
use quorate_batch::table::KvTable;
use quorate_types::error::{SqlError, SqlResult, SqlState};

use super::engine::Engine;
use super::meaning;
use super::outward::{Outward, References, is_lateral, refers_outward};
use super::shapes::{self, Lookup, holds_subquery};

/// Applies for what DataFusion would not understand.
pub fn before(plan: LogicalPlan, engine: &Engine) -> SqlResult<LogicalPlan> {
    if !has_subqueries(&plan).or_sql()? {
        return Ok(plan);
    }
    let plan = plan.transform_down_with_subqueries(prepared).data().or_sql()?;
    let slot = free_slot(&plan).or_sql()?;
    let mut lowering = Lowering { engine, slot, when: too_much, lookups: "quorate_lookup" };
    let lowered = plan.transform_down_with_subqueries(|node| lowering.node(node).or_df());
    recomputed(lowered.data().or_sql()?)
}

/// The plan with schemas that tell truly what can be NULL, now that subqueries are columns.
fn recomputed(plan: LogicalPlan) -> SqlResult<LogicalPlan> {
    let recomputed = plan.transform_up_with_subqueries(|node| {
        Ok(Transformed::yes(match node {
            LogicalPlan::Union(union) => LogicalPlan::Union(Union::try_new(union.inputs)?),
            node => node.recompute_schema()?,
        }))
    });
    recomputed.data().or_sql()
}

/// The node with its subqueries in the forms joins can be made of.
fn prepared(node: LogicalPlan) -> DfResult<Transformed<LogicalPlan>> {
    let names = NamePreserver::new(&node);
    let node = node.map_expressions(|expr| {
        if !holds_subquery(&expr)? {
            return Ok(Transformed::no(expr));
        }
        let name = names.save(&expr);
        Ok(expr.transform_up(simpler)?.update_data(|expr| name.restore(expr)))
    })?;
    node.transform_data(|node| match node {
        LogicalPlan::Filter(filter) if holds_subquery(&filter.predicate)? => {
            Ok(Transformed::yes(absences(filter).or_df()?))
        }
        node => Ok(Transformed::no(node)),
    })
}

fn simpler(expr: Expr) -> DfResult<Transformed<Expr>> {
    Ok(match expr {
        Expr::Exists(Exists { mut subquery, negated }) => {
            subquery.subquery = shapes::without_values(&subquery.subquery)?;
            Transformed::yes(Expr::Exists(Exists { subquery, negated }))
        }
        // `… ORDER BY … LIMIT 1` as an aggregate.
        Expr::ScalarSubquery(subquery) if !subquery.outer_ref_columns.is_empty() => {
            let first = meaning::first_of_sorted(&subquery.subquery).or_df()?;
            match first {
                Some(first) if shapes::is_keyed(&first)? => {
                    Transformed::yes(Expr::ScalarSubquery(subquery.with_plan(Arc::new(first))))
                }
                _ => Transformed::no(Expr::ScalarSubquery(subquery)),
            }
        }
        other => Transformed::no(other),
    })
}

/// A filter whose conditions `x NOT IN (query)` are ones DataFusion gets right: of an `x` that is a
/// column, as it looks at columns for what can be NULL, or of no query that refers outward.
fn absences(filter: Filter) -> SqlResult<LogicalPlan> {
    let around = Arc::clone(filter.input.schema());
    let (mut kept, mut members) = (Vec::new(), Vec::new());
    for conjunct in split_conjunction_owned(filter.predicate) {
        let conjunct = found_by_key(conjunct, &filter.input)?;
        let (of, negated) = match conjunct {
            Expr::InSubquery(of) => (of, false),
            Expr::Not(inner) if matches!(*inner, Expr::InSubquery(_)) => match *inner {
                Expr::InSubquery(of) => (of, true),
                other => {
                    kept.push(Expr::Not(Box::new(other)));
                    continue;
                }
            },
            other => {
                kept.push(other);
                continue;
            }
        };
        let InSubquery { expr, subquery, negated: absent } = of;
        let absent = absent != negated;
        let outward = refers_outward(&subquery.subquery).or_sql()?;
        if !absent
            || (outward
                && (holds_subquery(&expr).or_sql()?
                    || !shapes::is_plain(&subquery.subquery).or_sql()?))
        {
            kept.push(Expr::InSubquery(InSubquery { expr, subquery, negated: absent }));
        } else if outward {
            let subquery = shapes::not_in(&expr, &subquery, &around).or_sql()?;
            kept.push(Expr::Exists(Exists { subquery, negated: true }));
        } else {
            let mut member = *expr;
            if !matches!(member, Expr::Column(_)) {
                let name = format!("quorate_member_{}", members.len());
                members.push(member.alias(&name));
                member = Expr::Column(Column::from_name(name));
            }
            let expr = Box::new(member);
            kept.push(Expr::InSubquery(InSubquery { expr, subquery, negated: true }));
        }
    }
    let mut plan = LogicalPlanBuilder::from(Arc::unwrap_or_clone(filter.input));
    if !members.is_empty() {
        let columns = around.iter().map(|column| Expr::Column(column.into()));
        plan = plan.project(columns.chain(members).collect::<Vec<_>>()).or_sql()?;
    }
    if let Some(predicate) = conjunction(kept) {
        plan = plan.filter(predicate).or_sql()?;
    }
    narrowed(plan.build().or_sql()?, &around)
}

/// `x = (query)` as `x IN (query)` where an index begins with `x`: the join that is made of it
/// finds the row instead of comparing all with the value.
fn found_by_key(conjunct: Expr, input: &LogicalPlan) -> SqlResult<Expr> {
    let Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) = &conjunct else {
        return Ok(conjunct);
    };
    let (column, subquery) = match (left.as_ref(), right.as_ref()) {
        (Expr::Column(column), Expr::ScalarSubquery(subquery))
        | (Expr::ScalarSubquery(subquery), Expr::Column(column)) => (column, subquery),
        _ => return Ok(conjunct),
    };
    let leads = input
        .exists(|node| {
            let LogicalPlan::TableScan(scan) = node else { return Ok(false) };
            let Some(stored) = KvTable::of_source(&scan.source) else { return Ok(false) };
            let table = &stored.table;
            let firsts = table.indexes.iter().filter_map(|index| index.columns.first());
            let mut firsts = firsts.filter_map(|part| table.column(part.column));
            Ok(firsts.any(|first| first.name == column.name))
        })
        .or_sql()?;
    if !leads || refers_outward(&subquery.subquery).or_sql()? {
        return Ok(conjunct);
    }
    let single = meaning::single(subquery.subquery.as_ref().clone())?;
    let subquery = subquery.with_plan(Arc::new(single));
    let expr = Box::new(Expr::Column(column.clone()));
    Ok(Expr::InSubquery(InSubquery { expr, subquery, negated: false }))
}

/// Applies for what DataFusion made no join of.
pub fn after(plan: LogicalPlan, engine: &Engine) -> SqlResult<LogicalPlan> {
    let slot = free_slot(&plan).or_sql()?;
    let mut lowering = Lowering { engine, slot, when: left_over, lookups: "quorate_late" };
    let lowered = plan.transform_down_with_subqueries(|node| lowering.node(node).or_df());
    lowered.data().or_sql()
}

/// The plan, if every column in it is one of its node's inputs: DataFusion loses those of derived
/// tables as it makes joins.
pub fn sound(plan: LogicalPlan) -> SqlResult<LogicalPlan> {
    let lost = plan
        .exists(|node| {
            let inputs = node.inputs();
            if inputs.is_empty() {
                return Ok(false);
            }
            let schema = merge_schema(&inputs);
            let mut lost = false;
            node.apply_expressions(|expr| {
                lost |= expr.column_refs().into_iter().any(|column| !schema.has_column(column));
                Ok(TreeNodeRecursion::Continue)
            })?;
            Ok(lost)
        })
        .or_sql()?;
    if lost {
        return Err(SqlError::internal("a subquery was made a join of columns that are not there"));
    }
    Ok(plan)
}

/// Whether a plan holds subqueries.
pub fn has_subqueries(plan: &LogicalPlan) -> DfResult<bool> {
    plan.exists(|node| {
        let mut found = matches!(node, LogicalPlan::Subquery(_));
        node.apply_expressions(|expr| {
            found |= expr.exists(|expr| Ok(subquery_of(expr).is_some()))?;
            Ok(TreeNodeRecursion::Continue)
        })?;
        Ok(found)
    })
}

fn subquery_of(expr: &Expr) -> Option<&Subquery> {
    match expr {
        Expr::ScalarSubquery(subquery)
        | Expr::Exists(Exists { subquery, .. })
        | Expr::InSubquery(InSubquery { subquery, .. }) => Some(subquery),
        _ => None,
    }
}

/// Whether DataFusion would refuse a subquery of this node, misread its references or make a join
/// of it that has other rows.
fn too_much(node: &LogicalPlan, expr: &Expr) -> DfResult<bool> {
    let Some(subquery) = subquery_of(expr) else { return Ok(false) };
    let references = References::of(&subquery.subquery)?;
    if !references.any {
        return Ok(match expr {
            Expr::ScalarSubquery(_) => {
                let sure = shapes::is_one_row(&subquery.subquery)
                    && shapes::has_plain_types(&subquery.subquery)
                    && !shapes::may_fail_for_some_row(&subquery.subquery)?;
                can_ask(node) && !sure
            }
            Expr::Exists(_) => can_ask(node),
            _ => check_subquery_expr(node, &subquery.subquery, expr).is_err(),
        });
    }
    let joins = !references.deep && shapes::may_join(expr)?;
    Ok(!joins || check_subquery_expr(node, &subquery.subquery, expr).is_err())
}

/// Whether a node has rows for which subqueries can be asked.
fn can_ask(node: &LogicalPlan) -> bool {
    match node {
        LogicalPlan::Join(_) => true,
        LogicalPlan::Limit(_) => false,
        node => node.inputs().len() == 1,
    }
}

/// A node that has no rows to ask for, with subqueries that are NULL for no row and fail for two.
fn with_single_values(node: LogicalPlan) -> DfResult<Transformed<LogicalPlan>> {
    node.map_expressions(|expr| {
        expr.transform_up(|expr| match expr {
            Expr::ScalarSubquery(subquery) if !shapes::is_one_row(&subquery.subquery) => {
                let single = meaning::single(subquery.subquery.as_ref().clone()).or_df()?;
                let subquery = subquery.with_plan(Arc::new(single));
                Ok(Transformed::yes(Expr::ScalarSubquery(subquery)))
            }
            other => Ok(Transformed::no(other)),
        })
    })
}

/// Whether a subquery is one no physical plan can be made of. (A value that depends on no outer
/// row is computed once, by DataFusion.)
fn left_over(_: &LogicalPlan, expr: &Expr) -> DfResult<bool> {
    Ok(match expr {
        Expr::ScalarSubquery(subquery) => References::of(&subquery.subquery)?.any,
        Expr::Exists(_) | Expr::InSubquery(_) => true,
        _ => false,
    })
}

/// A query whose references are parameters, and what they stand for.
struct Freed {
    query: LogicalPlan,
    outer: Vec<Expr>,
    first_slot: usize,
}

/// Makes applies of the subqueries that `when` picks.
struct Lowering<'a> {
    engine: &'a Engine,
    slot: usize,
    when: fn(&LogicalPlan, &Expr) -> DfResult<bool>,
    /// How names of the columns of lookups begin: they must differ between the two steps.
    lookups: &'static str,
}

impl Lowering<'_> {
    fn node(&mut self, node: LogicalPlan) -> SqlResult<Transformed<LogicalPlan>> {
        if let LogicalPlan::Join(join) = node {
            return self.join(join);
        }
        if !can_ask(&node) {
            return with_single_values(node).or_sql();
        }
        let mut any = false;
        node.apply_expressions(|expr| {
            any |= expr.exists(|expr| (self.when)(&node, expr))?;
            Ok(TreeNodeRecursion::Continue)
        })
        .or_sql()?;
        if !any {
            return Ok(Transformed::no(node));
        }
        match node {
            LogicalPlan::Filter(filter) => self.filter(filter).map(Transformed::yes),
            node => self.over(node).map(Transformed::yes),
        }
    }

    /// The node over its input with the values of its subqueries.
    fn over(&mut self, node: LogicalPlan) -> SqlResult<LogicalPlan> {
        let inputs = node.inputs();
        let [input] = inputs.as_slice() else {
            return Err(SqlError::unsupported("a subquery that refers to rows around it, here"));
        };
        let mut input = (*input).clone();
        let schema = Arc::clone(node.schema());
        let names = NamePreserver::new(&node);
        let mut exprs = Vec::new();
        for expr in node.expressions() {
            let name = names.save(&expr);
            exprs.push(name.restore(self.values(&node, expr, &mut input)?));
        }
        narrowed(node.with_new_exprs(exprs, vec![input]).or_sql()?, &schema)
    }

    /// A filter: what needs no subquery is asked first.
    fn filter(&mut self, filter: Filter) -> SqlResult<LogicalPlan> {
        let schema = Arc::clone(filter.input.schema());
        let node = LogicalPlan::Filter(filter.clone());
        let mut input = Arc::unwrap_or_clone(filter.input);
        let (mut plain, mut asking) = (Vec::new(), Vec::new());
        for conjunct in split_conjunction_owned(filter.predicate) {
            match conjunct.exists(|expr| Ok(subquery_of(expr).is_some())).or_sql()? {
                true => asking.push(conjunct),
                false => plain.push(conjunct),
            }
        }
        if let Some(plain) = conjunction(plain) {
            input = LogicalPlanBuilder::from(input).filter(plain).or_sql()?.build().or_sql()?;
        }
        for conjunct in asking {
            let conjunct = self.values(&node, conjunct, &mut input)?;
            input = LogicalPlanBuilder::from(input).filter(conjunct).or_sql()?.build().or_sql()?;
        }
        narrowed(input, &schema)
    }

    /// A join with LATERAL on its right, or with subqueries in its condition.
    fn join(&mut self, mut join: Join) -> SqlResult<Transformed<LogicalPlan>> {
        let node = LogicalPlan::Join(join.clone());
        if is_lateral(&join).or_sql()? {
            return self.lateral(join).map(Transformed::yes);
        }
        let Some(filter) = join.filter.clone() else { return Ok(Transformed::no(node)) };
        if !filter.exists(|expr| (self.when)(&node, expr)).or_sql()? {
            return Ok(Transformed::no(node));
        }
        join.filter = None;
        if join.join_type != JoinType::Inner {
            return self.outer_join(&node, join, filter).map(Transformed::yes);
        }
        let filter = Filter::try_new(filter, Arc::new(LogicalPlan::Join(join))).or_sql()?;
        self.filter(filter).map(Transformed::yes)
    }

    /// An outer join with subqueries in its condition, each of which refers to one side.
    fn outer_join(
        &mut self,
        node: &LogicalPlan,
        mut join: Join,
        filter: Expr,
    ) -> SqlResult<LogicalPlan> {
        let mut left = Arc::unwrap_or_clone(join.left);
        let mut right = Arc::unwrap_or_clone(join.right);
        let lowered = filter.transform_up(|expr| {
            if !(self.when)(node, &expr)? {
                return Ok(Transformed::no(expr));
            }
            let mut columns = Vec::new();
            if let Expr::InSubquery(of) = &expr {
                columns.extend(of.expr.column_refs().into_iter().cloned());
            }
            if let Some(subquery) = subquery_of(&expr) {
                columns.extend(References::of(&subquery.subquery)?.columns);
            }
            let within = |side: &LogicalPlan| columns.iter().all(|c| side.schema().has_column(c));
            let side = match (within(&right), within(&left)) {
                (true, _) => &mut right,
                (false, true) => &mut left,
                (false, false) => {
                    let what = "a subquery that refers to both sides of an outer join";
                    return Err(to_datafusion(SqlError::unsupported(what)));
                }
            };
            Ok(Transformed::yes(self.values(node, expr, side).or_df()?))
        });
        join.filter = Some(lowered.data().or_sql()?);
        (join.left, join.right) = (Arc::new(left), Arc::new(right));
        narrowed(LogicalPlan::Join(join).recompute_schema().or_sql()?, node.schema())
    }

    /// Rows of the right side for each row of the left.
    fn lateral(&mut self, join: Join) -> SqlResult<LogicalPlan> {
        let gives = match join.join_type {
            JoinType::Inner => Gives::Rows,
            JoinType::Left => Gives::RowsOrNull,
            other => return Err(SqlError::unsupported(format_args!("LATERAL in a {other} join"))),
        };
        let left = Arc::unwrap_or_clone(join.left);
        let unwrapped = |node| match node {
            LogicalPlan::Subquery(s) => Ok(Transformed::yes(Arc::unwrap_or_clone(s.subquery))),
            node => Ok(Transformed::no(node)),
        };
        let mut right =
            Arc::unwrap_or_clone(join.right).transform_down(unwrapped).data().or_sql()?;
        let equal = join.on.into_iter().map(|(l, r)| l.eq(r));
        if let Some(condition) = conjunction(equal.chain(join.filter)) {
            // Of the right side, as a condition on its rows.
            let schema = Arc::clone(left.schema());
            let outward = condition.transform_up(|expr| match expr {
                Expr::Column(column) if schema.has_column(&column) => {
                    let field = schema.field_from_column(&column)?;
                    Ok(Transformed::yes(Expr::OuterReferenceColumn(Arc::clone(field), column)))
                }
                other => Ok(Transformed::no(other)),
            });
            right = LogicalPlanBuilder::from(right)
                .filter(outward.data().or_sql()?)
                .or_sql()?
                .build()
                .or_sql()?;
        }
        let freed = self.freed(right, left.schema())?;
        self.apply(left, freed, gives, None)
    }

    /// The expression with columns for its subqueries; applies for them are put over `input`.
    fn values(
        &mut self,
        node: &LogicalPlan,
        expr: Expr,
        input: &mut LogicalPlan,
    ) -> SqlResult<Expr> {
        self.values_where(node, expr, input, None)
    }

    /// The same for an expression that is computed only where `reached` is true: its subqueries are
    /// asked only there.
    fn values_where(
        &mut self,
        node: &LogicalPlan,
        expr: Expr,
        input: &mut LogicalPlan,
        reached: Option<&Expr>,
    ) -> SqlResult<Expr> {
        if !expr.exists(|expr| (self.when)(node, expr)).or_sql()? {
            return Ok(expr);
        }
        let (gives, subquery, member, negated) = match expr {
            Expr::ScalarSubquery(subquery) => (Gives::Value, subquery, None, false),
            Expr::Exists(e) => (Gives::Exists, e.subquery, None, e.negated),
            Expr::InSubquery(i) => (Gives::Any, i.subquery, Some(*i.expr), i.negated),
            Expr::Case(case) if case.expr.is_none() => {
                return self.case(node, case, input, reached);
            }
            Expr::BinaryExpr(BinaryExpr {
                left,
                op: op @ (Operator::And | Operator::Or),
                right,
            }) => {
                let left = self.values_where(node, *left, input, reached)?;
                let open = Box::new(left.clone());
                let open = match op {
                    Operator::And => Expr::IsNotFalse(open),
                    _ => Expr::IsNotTrue(open),
                };
                let reached = both(reached, open);
                let right = self.values_where(node, *right, input, Some(&reached))?;
                return Ok(Expr::BinaryExpr(BinaryExpr::new(Box::new(left), op, Box::new(right))));
            }
            other => {
                let lowered = other.map_children(|child| {
                    Ok(Transformed::yes(self.values_where(node, child, input, reached).or_df()?))
                });
                return lowered.data().or_sql();
            }
        };
        let member =
            member.map(|expr| self.values_where(node, expr, input, reached)).transpose()?;
        // Only what is left for DataFusion to make a join of cannot be told beforehand.
        let reached = match reached {
            Some(reached) if !holds_subquery(reached).or_sql()? => Some(reached.clone()),
            _ => None,
        };
        let value = self.value(gives, subquery, member, (input, reached))?;
        Ok(if negated { Expr::Not(Box::new(value)) } else { value })
    }

    fn case(
        &mut self,
        node: &LogicalPlan,
        case: Case,
        input: &mut LogicalPlan,
        reached: Option<&Expr>,
    ) -> SqlResult<Expr> {
        let mut reached = reached.cloned();
        let mut branches = Vec::with_capacity(case.when_then_expr.len());
        for (when, then) in case.when_then_expr {
            let when = self.values_where(node, *when, input, reached.as_ref())?;
            let here = both(reached.as_ref(), Expr::IsTrue(Box::new(when.clone())));
            let then = self.values_where(node, *then, input, Some(&here))?;
            reached = Some(both(reached.as_ref(), Expr::IsNotTrue(Box::new(when.clone()))));
            branches.push((Box::new(when), Box::new(then)));
        }
        let otherwise = case.else_expr;
        let otherwise =
            otherwise.map(|expr| self.values_where(node, *expr, input, reached.as_ref()));
        Ok(Expr::Case(Case::new(None, branches, otherwise.transpose()?.map(Box::new))))
    }

    /// The column of a subquery's value, once its apply is over `input`.
    fn value(
        &mut self,
        gives: Gives,
        subquery: Subquery,
        member: Option<Expr>,
        (input, reached): (&mut LogicalPlan, Option<Expr>),
    ) -> SqlResult<Expr> {
        let query = Arc::unwrap_or_clone(subquery.subquery);
        if gives != Gives::Exists && query.schema().fields().len() != 1 {
            let message = "subquery must return only one column";
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
        }
        let around = Arc::clone(input.schema());
        if gives == Gives::Value
            && let Some(lookup) = Lookup::of(&query).or_sql()?
            && lookup.on.iter().all(|(_, outer)| refers_to(outer, &around))
        {
            return self.looked_up(lookup, input);
        }
        let mut freed = self.freed(query, &around)?;
        if let Some(member) = member {
            freed = self.compared(freed, member, &around)?;
        }
        let name = Apply::column_name(freed.first_slot);
        let below = std::mem::take(input);
        *input = self.apply(below, freed, gives, reached)?;
        Ok(Expr::Column(Column::from_name(name)))
    }

    /// The column of a lookup, once its rows are joined to `input`.
    fn looked_up(&mut self, lookup: Lookup, input: &mut LogicalPlan) -> SqlResult<Expr> {
        let name = format!("{}_{}", self.lookups, self.slot);
        self.slot += 1;
        let around = Arc::clone(input.schema());
        let mut columns = vec![Expr::Column(lookup.value).alias(&name)];
        let mut on = Vec::with_capacity(lookup.on.len());
        for (i, (column, outer)) in lookup.on.into_iter().enumerate() {
            let key = format!("{name}_{i}");
            columns.push(Expr::Column(column).alias(&key));
            let outer = outer.transform_up(|expr| match expr {
                Expr::OuterReferenceColumn(field, column) => {
                    outer_value(&field, &column, &around).map(Transformed::yes)
                }
                other => Ok(Transformed::no(other)),
            });
            on.push(Expr::Column(Column::from_name(key)).eq(outer.data().or_sql()?));
        }
        let rows =
            LogicalPlanBuilder::from(lookup.rows).project(columns).or_sql()?.build().or_sql()?;
        let below = LogicalPlanBuilder::from(std::mem::take(input));
        *input = below.join_on(rows, JoinType::Left, on).or_sql()?.build().or_sql()?;
        Ok(Expr::Column(Column::from_name(name)))
    }

    /// Whether each row of a query is equal to an expression of the outer row.
    fn compared(&mut self, freed: Freed, member: Expr, around: &DFSchema) -> SqlResult<Freed> {
        let Freed { query, mut outer, first_slot } = freed;
        let (_, field) = member.to_field(around).or_sql()?;
        let slot = first_slot + outer.len();
        self.slot = self.slot.max(slot + 1);
        outer.push(member);
        let id = Slot::Outer(slot).placeholder();
        let member = Expr::Placeholder(Placeholder::new_with_field(id, Some(field)));
        let column = Expr::Column(query.schema().qualified_field(0).into());
        let equal = member.eq(column).alias("equal");
        let query = LogicalPlanBuilder::from(query).project([equal]).or_sql()?.build().or_sql()?;
        Ok(Freed { query, outer, first_slot })
    }

    /// The query with parameters for its references to rows with these columns.
    fn freed(&mut self, query: LogicalPlan, around: &DFSchema) -> SqlResult<Freed> {
        let first_slot = self.slot;
        let mut outer: Vec<Expr> = Vec::new();
        let mut each = |expr: &Expr, _| {
            let Expr::OuterReferenceColumn(field, column) = expr else { return Ok(None) };
            if !around.has_column(column) {
                return Ok(None);
            }
            let value = outer_value(field, column, around)?;
            let known = outer.iter().position(|known| *known == value);
            let place = known.unwrap_or(outer.len());
            if known.is_none() {
                outer.push(value);
            }
            let id = Slot::Outer(first_slot + place).placeholder();
            let field = Some(Arc::clone(field));
            Ok(Some(Expr::Placeholder(Placeholder::new_with_field(id, field))))
        };
        let query = Outward { inner: vec![], each: &mut each }.plan(query).or_sql()?;
        self.slot = first_slot + outer.len().max(1);
        Ok(Freed { query, outer, first_slot })
    }

    fn apply(
        &mut self,
        input: LogicalPlan,
        freed: Freed,
        gives: Gives,
        reached: Option<Expr>,
    ) -> SqlResult<LogicalPlan> {
        let query = self.engine.optimize(freed.query)?;
        let apply = Apply::new(input, freed.outer, freed.first_slot, query, gives)?;
        let apply = apply.only_where(reached);
        Ok(LogicalPlan::Extension(Extension { node: Arc::new(apply) }))
    }
}

fn both(before: Option<&Expr>, condition: Expr) -> Expr {
    match before {
        Some(before) => before.clone().and(condition),
        None => condition,
    }
}

/// What a reference stands for in an outer row.
fn outer_value(field: &Field, column: &Column, around: &DFSchema) -> DfResult<Expr> {
    let value = Expr::Column(column.clone());
    match around.field_from_column(column)?.data_type() {
        actual if actual == field.data_type() => Ok(value),
        _ => value.cast_to(field.data_type(), around),
    }
}

/// Whether all references in an expression are to rows with these columns.
fn refers_to(expr: &Expr, around: &DFSchema) -> bool {
    let elsewhere = expr.exists(|expr| match expr {
        Expr::OuterReferenceColumn(_, column) => Ok(!around.has_column(column)),
        _ => Ok(false),
    });
    !elsewhere.unwrap_or(true)
}

/// The plan with these columns only.
fn narrowed(plan: LogicalPlan, schema: &DFSchemaRef) -> SqlResult<LogicalPlan> {
    if plan.schema().fields().len() == schema.fields().len() {
        return Ok(plan);
    }
    let columns = schema.iter().map(|column| Expr::Column(column.into()));
    LogicalPlanBuilder::from(plan).project(columns.collect::<Vec<_>>()).or_sql()?.build().or_sql()
}
