//! A union of which only the first rows are read: each input has the order, and stops early.
//!
//! Partitions by the first key of that order follow one another. They are put into *stages*, and a
//! stage is read only when the one before it has ended.

use quorate_bind::tree::{Cols, Expr, Op, Rel, SortKey};
use quorate_catalog::partitions::{Bound, KeySpan};
use quorate_catalog::{CatalogSnapshot, TableDef};
use quorate_types::{PgType, keyenc};

use super::cost::{Cost, WORK, Want};
use super::physical::{Planner, order_below};
use super::pushdown::reads_any;
use super::{Node, Plan};

/// Whether the bounds of partitions have the order in which a sort puts the values of a type.
fn sorts_like_bounds(ty: PgType) -> bool {
    use PgType::{Date, Numeric, Rounded, Timestamp, TimestampTz, Uuid};
    ty.is_integer()
        || matches!(ty, Numeric(_) | Date | Timestamp | TimestampTz | Rounded(..) | Uuid)
}

/// The keys between which a partition has all values of an expression. None of them is NULL.
fn bounds_of(mut rel: &Rel, value: &Expr, catalog: &CatalogSnapshot) -> Option<KeySpan> {
    while matches!(rel.op, Op::Compute(_) | Op::Filter(_) | Op::Barrier) {
        rel = &rel.inputs[0];
    }
    let Op::Table(table) = &rel.op else { return None };
    let (place, _) = table.columns.iter().find(|(_, col)| value.as_column() == Some(*col))?;
    let column = table.def.columns.get(*place).filter(|column| column.ty == value.ty)?;
    let parent =
        |table: &&TableDef| Some(&**catalog.table_by_id(table.partition_of.as_ref()?.parent)?);
    let at_level = |level: &TableDef| {
        let of = level.partition_of.as_ref()?;
        let [key] = of.columns[..] else { return None };
        (level.column(key)?.name == column.name).then_some(())?;
        let start = of.spans.iter().map(|span| &span.0).min()?;
        let end = match &of.bound {
            _ if of.spans.iter().all(|span| !span.1.is_empty()) => {
                of.spans.iter().map(|span| &span.1).max()?.clone()
            }
            Bound::Range(..) => vec![keyenc::NULL],
            _ => return None,
        };
        Some((start.clone(), end))
    };
    std::iter::successors(Some(&*table.def), parent).find_map(at_level)
}

/// The stage of each input, given its bounds. Inputs with overlapping bounds share one.
fn stages_of(bounds: &[Option<KeySpan>], is_descending: bool) -> Vec<Option<usize>> {
    let known = bounds.iter().enumerate().filter_map(|(place, span)| Some((span.as_ref()?, place)));
    let mut known = Vec::from_iter(known);
    known.sort_unstable();
    let mut stages = vec![None; bounds.len()];
    let mut last = 0;
    let mut reach: Option<&Vec<u8>> = None;
    for ((start, end), place) in known {
        last += usize::from(reach.is_some_and(|reach| reach <= start));
        reach = reach.max(Some(end));
        stages[place] = Some(last);
    }
    if is_descending {
        stages.iter_mut().flatten().for_each(|stage| *stage = last - *stage);
    }
    stages
}

impl Planner<'_> {
    /// The stages of the inputs of a union, each of which is wanted in an order.
    fn stages(&self, inputs: &[Rel], orders: &[Vec<SortKey>]) -> Vec<Option<usize>> {
        let first = orders.first().and_then(|order| order.first());
        let bounds = |(input, order): (&Rel, &Vec<SortKey>)| {
            let value = &order.first()?.expr;
            (value.ty == first?.expr.ty && sorts_like_bounds(value.ty)).then_some(())?;
            bounds_of(input, value, self.planning.catalog)
        };
        let bounds = Vec::from_iter(inputs.iter().zip(orders).map(bounds));
        stages_of(&bounds, first.is_some_and(|key| key.direction.descending))
    }

    pub(super) fn merge(&mut self, rel: Rel, want: &Want) -> Plan {
        let Op::SetOperation(_, columns, lists) = &rel.op else {
            unreachable!("the caller has matched a union")
        };
        let order_in = |list: &Vec<Expr>| {
            order_below(want, |col| {
                columns.iter().position(|known| *known == col).map(|place| &list[place])
            })
        };
        let orders: Vec<Vec<SortKey>> = lists.iter().map(order_in).collect();
        let defined = Cols::from_iter(columns.iter().copied());
        let is_plain = |key: &SortKey| {
            !key.expr.is_volatile() && !key.expr.has_subquery() && reads_any(&key.expr, &defined)
        };
        if !want.order.iter().all(is_plain)
            || orders.iter().any(|order| order.len() < want.order.len())
        {
            return self.unordered(rel);
        }
        let stages = self.stages(&rel.inputs, &orders);
        let plan = |(input, order)| {
            let input_want = Want { order, rows: want.rows };
            self.plan(input, &input_want).sorted(input_want)
        };
        let inputs: Vec<Plan> = rel.inputs.into_iter().zip(orders).map(plan).collect();
        let rows = inputs.iter().map(|plan| plan.rows).sum::<f64>().max(1.0);
        if want.order.is_empty() {
            return Plan::new(Node::Op(rel.op), inputs, rows, rows * WORK);
        }
        let first = inputs.iter().zip(&stages).filter(|(_, stage)| stage.unwrap_or(0) == 0);
        let startup = first.map(|(plan, _)| plan.cost.startup).sum();
        let node = Node::Merge(rel.op, want.order.clone(), stages);
        let plan = Plan::new(node, inputs, rows, rows * WORK);
        Plan { ordered: usize::MAX, is_sorted: true, cost: Cost { startup, ..plan.cost }, ..plan }
    }
}
