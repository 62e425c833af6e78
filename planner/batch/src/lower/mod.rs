//! From a subtree of a plan to [steps](crate::steps).
//!
//! The subtree is already optimized and typed, and is lowered for one execution: parameters and
//! outer columns become constants. An input that DataFusion cannot run becomes a [`Feed`].

mod aggregate;
mod join;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, Waker};

use quorate_bind::tree::{Col, Cols, Expr, Op, SetOperator, SortKey, Table};
use quorate_catalog::kv::Span;
use quorate_rows::ops::Builder;
use quorate_rows::ops::keys::{KeySet, ScanKeys};
use quorate_rows::plan::nearest::Distance;
use quorate_rows::plan::{Node, Plan, Planned, Scan};
use quorate_rows::{Frame, Placement};
use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::keyenc::Datum;

pub use self::join::integer_column;
use crate::constants::{is_detached, with_constants};
use crate::counters::Counter;
use crate::feed::Feed;
use crate::formula::Yield;
use crate::program::{Reader, can_read};
use crate::scan::TableScan;
use crate::steps::{Columns, Order, Step, Work};
use crate::values::is_ordinary;

/// Whether DataFusion can run the top operator of a plan.
pub fn runs(plan: &Plan) -> bool {
    let is_runnable = match &plan.node {
        Node::Scan(scan) => {
            scan.reads_rows() && !scan.reverse && scan.table.key.is_none() && can_read(&scan.table)
        }
        Node::Op(Op::Filter(_) | Op::Compute(_) | Op::Sort(_)) => !plan.is_nearest(),
        Node::Op(Op::SetOperation(SetOperator::Append, ..)) => plan.inputs.len() > 1,
        // DataFusion keeps the order of rows in neither a join nor a grouping that spills.
        Node::Op(Op::Distinct(keys)) => !plan.inputs[0].is_sorted && !keys.is_empty(),
        Node::Op(Op::Join(..)) | Node::Lookup(_) => {
            !plan.is_sorted
                && plan.inputs.last().is_some_and(|right| is_hashed(&plan.inputs[0], right))
        }
        Node::Op(Op::Aggregate { keys, calls, sets: None }) => {
            aggregate::runs(calls, !keys.is_empty()) && calls.len() + keys.len() > 0
        }
        Node::Hashed { .. } => true,
        _ => false,
    };
    is_runnable && !plan.is_grouped() && plan.node.exprs().into_iter().all(is_detached)
}

/// Whether it does so in this execution. Look-ups stay with the row executor until an execution has
/// had too many of them.
pub fn takes(plan: &Plan, placement: Placement) -> bool {
    runs(plan)
        && match &plan.node {
            Node::Lookup(lookup) => {
                placement.forces_engine() || lookup.has_fallen_back.load(Ordering::Relaxed)
            }
            Node::Hashed { .. } => false,
            _ => true,
        }
}

/// Whether the right side of a join is a hash table that does not depend on the left one.
fn is_hashed(left: &Plan, right: &Plan) -> bool {
    let Node::Hashed { keys, .. } = &right.node else { return false };
    !keys.is_empty()
        && keys.iter().flatten().all(is_detached)
        && right.inputs[0].outer_columns().is_disjoint(&left.defined())
}

/// The conditions of a scan, with the constants of this execution.
pub fn conditions(scan: &Scan, frame: &Frame) -> SqlResult<Vec<Expr>> {
    let defined = scan.table.columns.iter().map(|(_, col)| *col).chain(scan.table.key).collect();
    scan.filter.iter().map(|condition| with_constants(condition, &defined, frame)).collect()
}

/// A subtree as steps.
pub struct Lowered {
    /// The last step, with the live columns of the subtree.
    pub root: Step,
    pub feeds: Vec<Feed>,
    pub counters: Vec<Counter>,
    /// The estimated rows that the scans read; infinite for a table without statistics.
    pub rows_to_read: f64,
    /// Whether the result depends on the order in which the rows are read.
    pub needs_order: bool,
}

/// Lowers a plan that the engine [`takes`]. At most `limit` rows will be read.
pub fn lower(plan: &Plan, builder: &mut Builder<'_>, limit: Option<usize>) -> SqlResult<Lowered> {
    let planned = Arc::clone(builder.planned);
    let mut lowerer = Lowerer {
        builder,
        planned: &planned,
        defined: plan.defined(),
        feeds: Vec::new(),
        counters: Vec::new(),
        rows_to_read: 0.0,
        needs_order: false,
        key_filters: Vec::new(),
        nearest: None,
        last_number: planned.columns.len(),
    };
    let root = lowerer.plan(plan, limit)?;
    let Lowerer { feeds, counters, rows_to_read, needs_order, .. } = lowerer;
    Ok(Lowered { root, feeds, counters, rows_to_read, needs_order })
}

struct Lowerer<'a, 'b> {
    builder: &'a mut Builder<'b>,
    planned: &'a Planned,
    /// The columns that the subtree defines.
    defined: Cols,
    feeds: Vec<Feed>,
    counters: Vec<Counter>,
    rows_to_read: f64,
    needs_order: bool,
    /// The filters of the joins above: the scan and the column that each is for, and its number.
    key_filters: Vec<(Arc<Scan>, Col, usize)>,
    /// The scan below a sort with a limit, the sort's first key, and that limit.
    nearest: Option<(Arc<Scan>, SortKey, usize)>,
    /// The last number of a further column or a filter.
    last_number: usize,
}

/// Columns that are to be computed for the rows of a step.
struct Computed {
    input: Step,
    values: Vec<(Col, Expr, Yield)>,
}

impl Computed {
    fn of(input: Step) -> Self {
        Self { input, values: Vec::new() }
    }

    /// The rows with all their columns.
    fn finish(self) -> Step {
        let Self { input, values } = self;
        if values.is_empty() {
            return input;
        }
        let mut columns = input.columns.clone();
        columns.extend(values.iter().map(|(col, _, yields)| (*col, yields.ty())));
        Step { columns, ..input.then(Work::Compute(values)) }
    }
}

/// The scan whose rows a plan returns, and a key of their order in terms of the scan's columns.
fn key_over_scan(plan: &Plan, key: &SortKey) -> Option<(Arc<Scan>, SortKey)> {
    match &plan.node {
        Node::Scan(scan) => Some((Arc::clone(scan), key.clone())),
        Node::Op(Op::Compute(values)) => {
            let value = values.iter().find(|(col, _)| key.expr.as_column() == Some(*col));
            let expr = value.map_or(&key.expr, |(_, value)| value).clone();
            key_over_scan(&plan.inputs[0], &SortKey { expr, ..*key })
        }
        _ => None,
    }
}

/// How a value of a type becomes one that Arrow sorts and groups as PostgreSQL does.
fn as_key(ty: PgType) -> Yield {
    if is_ordinary(ty) { Yield::Value(ty) } else { Yield::Key }
}

impl Lowerer<'_, '_> {
    fn type_of(&self, col: Col) -> PgType {
        self.planned.columns[col.index()].ty
    }

    fn typed(&self, columns: impl IntoIterator<Item = Col>) -> Columns {
        columns.into_iter().map(|col| (col, self.type_of(col))).collect()
    }

    fn bound(&self, expr: &Expr) -> SqlResult<Expr> {
        with_constants(expr, &self.defined, self.builder.frame)
    }

    fn new_number(&mut self) -> usize {
        self.last_number += 1;
        self.last_number
    }

    fn new_column(&mut self) -> Col {
        Col(self.new_number() as u32)
    }

    /// Computes an expression as a column of the plan.
    fn assign(&self, rows: &mut Computed, col: Col, value: &Expr) -> SqlResult<()> {
        rows.values.push((col, self.bound(value)?, Yield::Value(self.type_of(col))));
        Ok(())
    }

    /// A column with the values of an expression, which is computed unless there is one.
    fn column_for(&mut self, rows: &mut Computed, value: &Expr, yields: Yield) -> SqlResult<Col> {
        let value = self.bound(value)?;
        if let (Some(col), Yield::Value(ty)) = (value.as_column(), yields)
            && self.type_of(col).arrow() == ty.arrow()
        {
            return Ok(col);
        }
        let is_equal = |(_, known, form): &&(Col, Expr, Yield)| *known == value && *form == yields;
        if let Some((col, ..)) = rows.values.iter().find(is_equal) {
            return Ok(*col);
        }
        let col = self.new_column();
        rows.values.push((col, value, yields));
        Ok(col)
    }

    #[recursive::recursive]
    fn plan(&mut self, plan: &Plan, limit: Option<usize>) -> SqlResult<Step> {
        if let Node::Batch(inner) = &plan.node {
            return self.plan(inner, limit);
        }
        let is_taken = takes(plan, self.planned.placement);
        let counter = self.counters.len();
        let meter = is_taken.then(|| self.builder.meter(plan)).flatten();
        self.counters.push(Counter { meter, usage: None });
        let step = match &plan.node {
            _ if !is_taken => self.feed(plan)?,
            Node::Scan(scan) => self.scan(plan, scan, counter)?,
            Node::Op(Op::Filter(conditions)) => {
                let input = self.plan(&plan.inputs[0], None)?;
                self.filter(input, conditions)?
            }
            Node::Op(Op::Compute(values)) => self.compute(plan, values)?,
            Node::Op(Op::Sort(keys)) => self.sort(plan, keys, limit)?,
            Node::Op(Op::SetOperation(_, columns, lists)) => self.append(plan, columns, lists)?,
            Node::Op(Op::Distinct(keys)) => self.distinct(plan, keys)?,
            Node::Op(Op::Aggregate { keys, calls, .. }) => self.aggregate(plan, keys, calls)?,
            Node::Op(Op::Join(kind, on)) => self.join(plan, *kind, on)?,
            Node::Lookup(lookup) if let Some((_, on)) = &lookup.fallback => {
                self.join(plan, lookup.kind, on)?
            }
            _ => return Err(SqlError::internal("an operator that the batch engine lacks")),
        };
        let step = Step { rows: plan.is_known.then_some(plan.rows), ..step };
        let step = step.keeping(self.typed(plan.live.iter().copied()));
        Ok(if self.counters[counter].meter.is_some() {
            step.then(Work::Count(counter))
        } else {
            step
        })
    }

    fn feed(&mut self, plan: &Plan) -> SqlResult<Step> {
        let columns = self.typed(plan.live.iter().copied());
        self.feeds.push(Feed::new(self.builder.operator(plan)?, &columns));
        Ok(Step::leaf(Work::Feed(self.feeds.len() - 1), columns))
    }

    fn spans(&mut self, scan: &Arc<Scan>) -> SqlResult<Vec<Span>> {
        let (mut keys, mut maker) = (KeySet::default(), ScanKeys::new(self.builder, scan)?);
        match maker.poll(&mut keys, self.builder.frame, &mut Context::from_waker(Waker::noop())) {
            Poll::Ready(done) => done.map(|()| keys.spans),
            Poll::Pending => Err(SqlError::internal("the keys of a scan wait for something")),
        }
    }

    /// The scan of a plan with this program.
    fn table(
        &mut self,
        (plan, scan): (&Plan, &Arc<Scan>),
        reader: Reader,
        counter: usize,
    ) -> SqlResult<TableScan> {
        let usage = self.builder.usage(scan);
        usage.began();
        self.counters[counter].usage = Some(usage);
        self.rows_to_read += if plan.is_known { plan.cost.total } else { f64::INFINITY };
        self.needs_order |= plan.is_sorted;
        let located = |(source, col, number): &(Arc<Scan>, Col, usize)| {
            let place = reader.columns().iter().position(|(_, known)| known == col)?;
            Arc::ptr_eq(source, scan).then_some((place, *number))
        };
        let key_filters = self.key_filters.iter().filter_map(located).collect();
        let Table { def, columns, .. } = &scan.table;
        let shard_key = def.sharding.as_ref().and_then(|sharding| {
            let (_, col) = columns.iter().find(|(at, _)| def.columns[*at].id == sharding.key)?;
            is_ordinary(self.type_of(*col)).then_some((*col, sharding.group.id))
        });
        Ok(TableScan {
            shares: vec![self.spans(scan)?],
            reader,
            shard_key,
            is_reference: def.reference.is_some_and(|reference| reference.is_wanted),
            counter,
            counts_groups: false,
            key_filters,
        })
    }

    fn scan(&mut self, plan: &Plan, scan: &Arc<Scan>, counter: usize) -> SqlResult<Step> {
        let mut wanted = scan.table.columns.clone();
        wanted.retain(|(_, col)| plan.live.contains(col));
        let (mut reader, rest) =
            Reader::new(&scan.table, &conditions(scan, self.builder.frame)?, &wanted)?;
        if let Some((_, key, count)) = self.nearest.take_if(|sort| Arc::ptr_eq(&sort.0, scan))
            && let Some(distance) = Distance::of(&key, &self.defined).filter(|_| rest.is_empty())
            && let Some(col) = distance.plain_vector().as_column()
            && let Some(Ok(query)) = self.bound(distance.query)?.as_const().map(Datum::bytes)
        {
            reader.keep_nearest(distance, (col, query), count)?;
        }
        let columns = self.typed(reader.columns().iter().map(|(_, col)| *col));
        let table = self.table((plan, scan), reader, counter)?;
        self.filter(Step::leaf(Work::Scan(Box::new(table)), columns), &rest)
    }

    /// Each condition sees only the rows that those before it have kept.
    fn filter(&self, input: Step, conditions: &[Expr]) -> SqlResult<Step> {
        if conditions.len() > 8 {
            return self.filter(input, &[Expr::all(conditions.to_vec())]);
        }
        let filtered =
            |input: Step, condition| Ok(input.then(Work::Filter(self.bound(condition)?)));
        conditions.iter().try_fold(input, filtered)
    }

    fn compute(&mut self, plan: &Plan, values: &[(Col, Expr)]) -> SqlResult<Step> {
        let mut rows = Computed::of(self.plan(&plan.inputs[0], None)?);
        let mut new = Cols::new();
        for (col, value) in values {
            if !value.columns().is_disjoint(&new) {
                rows = Computed::of(rows.finish());
                new.clear();
            }
            self.assign(&mut rows, *col, value)?;
            new.insert(*col);
        }
        Ok(rows.finish())
    }

    fn sort(&mut self, plan: &Plan, order: &[SortKey], limit: Option<usize>) -> SqlResult<Step> {
        let scanned = order.first().and_then(|key| key_over_scan(&plan.inputs[0], key));
        self.nearest = scanned.zip(limit).map(|((scan, key), count)| (scan, key, count));
        let mut rows = Computed::of(self.plan(&plan.inputs[0], None)?);
        let mut keys = Vec::new();
        for SortKey { expr, direction } in order {
            keys.push((self.column_for(&mut rows, expr, as_key(expr.ty))?, *direction));
        }
        let limit = limit.filter(|rows| (1..=100_000).contains(rows));
        Ok(rows.finish().then(Work::Sort(Order { keys, limit })))
    }

    fn append(&mut self, plan: &Plan, cols: &[Col], lists: &[Vec<Expr>]) -> SqlResult<Step> {
        self.needs_order |= plan.is_sorted;
        let columns = self.typed(cols.iter().copied());
        let mut inputs = Vec::new();
        for (input, list) in plan.inputs.iter().zip(lists) {
            let mut rows = Computed::of(self.plan(input, None)?);
            cols.iter()
                .zip(list)
                .try_for_each(|(col, value)| self.assign(&mut rows, *col, value))?;
            inputs.push(rows.finish().keeping(columns.clone()));
        }
        Ok(Step { inputs, ..Step::leaf(Work::Append, columns) })
    }
}
