//! The operators of the row executor.
//!
//! * `scan` reads a table by the `keys` of its index, in `pages` or in a `mixed` order, or by a
//!   `search`. `lookup` and `ahead` batch the `reads` of scans that run for many rows.
//! * `basic`: filters, computed columns, limits, `VALUES` and functions.
//! * `join`, `aggregate`, `sort`, `window`, `sets`, `with` and `lock` are what their names say.
//! * `numbering` is a window that holds no rows.
//! * `nearest` sorts the `candidates` that a vector index gives it.
//! * `ordered` works on inputs that have an order already.
//! * `by_key` stands for all operators of a query for one row.
//! * `adaptive` hands a large subtree to the batch engine, and `observed` counts rows.

mod adaptive;
mod aggregate;
mod ahead;
mod basic;
pub(crate) mod by_key;
pub mod candidates;
pub mod distance;
mod distinct;
mod fold;
mod join;
pub mod keys;
mod late_rows;
mod lock;
mod lookup;
mod merged;
mod mixed;
mod nearest;
pub(crate) mod numbering;
mod observed;
mod ordered;
pub mod pages;
pub mod reads;
mod scan;
mod search;
mod sets;
mod sort;
mod system;
mod transition;
mod window;
pub(crate) mod with;

use std::sync::Arc;
use std::task::{Context, Poll, ready};

use futures::future::BoxFuture;
use quorate_bind::tree::{Col, Cols, Expr, InputRows, JoinKind, Op, Scope, SetOperator};
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::{PgType, watchdog};

use self::observed::Observed;
use crate::actual::{Actual, Meter};
use crate::plan::{Node, Plan, Planned};
use crate::statistics::usage::ScanUsage;
use crate::{Frame, Slot};

/// Whether an operator has another row, once it knows.
pub type Next = Poll<SqlResult<bool>>;

/// A source of rows. It writes each row into the slots of its columns.
pub trait Operator: Send {
    /// Moves to the next row. After `false` or an error, the operator must be reset.
    fn next(&mut self, frame: &mut Frame, cx: &mut Context<'_>) -> Next;

    /// Goes back to before the first row.
    fn reset(&mut self, how: Reset);

    /// Tells the operator, before its first row, how many rows will be asked for.
    fn expect(&mut self, _wanted: Wanted) {}
}

/// Why an operator is reset.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reset {
    /// The operator runs again, and may keep what does not depend on outer values.
    Rescan,
    /// An input that comes in groups moves on to its next one.
    NextGroup,
    /// The execution is over, and nothing of it may be kept.
    Release,
}

/// How many rows will be asked for.
#[derive(Debug, Clone, Copy)]
pub struct Wanted {
    /// The number.
    pub rows: u64,
    /// Whether it is certain that no more will be.
    pub is_exact: bool,
    /// Whether an operator above may drop some of them.
    pub is_thinned: bool,
    /// Whether the reader sorts the rows that a vector search finds too late for their places.
    pub takes_late_rows: bool,
}

impl Wanted {
    /// No more than so many rows.
    pub fn exactly(rows: u64) -> Self {
        Self { is_exact: true, ..Self::about(rows) }
    }

    /// Probably so many rows.
    pub fn about(rows: u64) -> Self {
        Self { rows, is_exact: false, is_thinned: false, takes_late_rows: false }
    }

    /// Probably so many rows, below an operator that keeps or groups them for this reader.
    #[must_use]
    pub fn resized(self, rows: u64) -> Self {
        Self { is_thinned: self.is_thinned, ..Self::about(rows) }
    }

    /// The same below an operator that drops some rows.
    #[must_use]
    pub fn roughly(self) -> Self {
        Self { is_exact: false, is_thinned: true, ..self }
    }
}

/// Polls a future that an operator has started, and drops it once it is done.
pub(crate) fn finish<T>(
    future: &mut Option<BoxFuture<'static, SqlResult<T>>>,
    cx: &mut Context<'_>,
) -> Poll<SqlResult<T>> {
    let Some(running) = future else {
        return Poll::Ready(Err(SqlError::internal("nothing to wait for")));
    };
    let done = ready!(running.as_mut().poll(cx));
    *future = None;
    Poll::Ready(done)
}

pub(crate) fn slots(columns: &[Col]) -> Vec<Slot> {
    columns.iter().copied().map(Slot::from).collect()
}

/// A boxed operator.
pub type Boxed = Box<dyn Operator>;

/// Builds the operators and programs of one instance of a plan.
pub struct Builder<'a> {
    /// The instance's frame.
    pub frame: &'a mut Frame,
    /// The statement.
    pub planned: &'a Arc<Planned>,
    /// Whether operators count their rows for `EXPLAIN ANALYZE`.
    pub(crate) counts: bool,
    pub(crate) operands: Vec<(Scope, Vec<Slot>)>,
    /// The `WITH` queries for which a reader has been built.
    pub(crate) read_ctes: Vec<quorate_bind::tree::CteId>,
    /// The columns that stay the same while the volatile subquery that is being built runs once.
    pub(crate) outer: Cols,
    /// A scan whose rows are all locked next.
    locked_scan: Option<(Arc<crate::plan::Scan>, quorate_catalog::kv::RowLock)>,
    /// The scan of an update, and the columns that it does not decode.
    pub(crate) undecoded: Option<(Arc<crate::plan::Scan>, Arc<crate::undecoded::Undecoded>)>,
    /// Whether the parameters change between two evaluations, as the variables of a routine do.
    pub(crate) params_vary: bool,
    depth: usize,
}

impl<'a> Builder<'a> {
    pub(crate) fn new(frame: &'a mut Frame, planned: &'a Arc<Planned>, counts: bool) -> Self {
        Self {
            frame,
            planned,
            counts,
            operands: Vec::new(),
            read_ctes: Vec::new(),
            outer: Cols::new(),
            locked_scan: None,
            undecoded: None,
            params_vary: false,
            depth: 0,
        }
    }

    /// The operator for a plan.
    #[recursive::recursive]
    pub fn operator(&mut self, plan: &Plan) -> SqlResult<Boxed> {
        watchdog::step();
        self.depth += 1;
        let operator = self.bare_operator(plan);
        self.depth -= 1;
        let (inner, is_deep) = (operator?, self.depth % 32 == 31);
        Ok(match self.counts || is_deep {
            true => Box::new(Observed::new(inner, self.actual(plan))),
            false => inner,
        })
    }

    /// Builds a volatile part of a plan that reads some columns from outside. Also returns those
    /// among them that change between its runs, which its caller must [`Frame::renew`].
    pub(crate) fn volatile_part<T>(
        &mut self,
        outer: Cols,
        build: impl FnOnce(&mut Self) -> SqlResult<T>,
    ) -> SqlResult<(T, Vec<Slot>)> {
        let changing = outer.difference(&self.outer).copied().map(Slot::from).collect();
        let enclosing = std::mem::replace(&mut self.outer, outer);
        let built = build(self);
        self.outer = enclosing;
        Ok((built?, changing))
    }

    fn actual(&self, plan: &Plan) -> Option<Arc<Actual>> {
        self.counts.then(|| Arc::clone(&plan.actual))
    }

    /// Where a scan counts itself and its rows.
    pub fn usage(&self, scan: &crate::plan::Scan) -> ScanUsage {
        let is_whole = scan.reads_rows() && !scan.access.is_selective();
        let access = scan.nearest.as_ref().map_or(&scan.access, |nearest| &nearest.access);
        let index = (!is_whole).then_some(access.index);
        ScanUsage { table: self.planned.usage.of(scan.table.def.id), index }
    }

    /// Under `EXPLAIN ANALYZE`, the meter for a run of an operator in the batch engine.
    pub fn meter(&self, plan: &Plan) -> Option<Arc<Meter>> {
        let actual = self.actual(plan)?;
        actual.change(|counts| counts.is_batched = true);
        Some(Arc::new(Meter::start(&actual, &self.frame.run().ok()?.session)))
    }

    fn bare_operator(&mut self, plan: &Plan) -> SqlResult<Boxed> {
        let op = match &plan.node {
            Node::Op(op) => op,
            Node::Scan(scan) => return Ok(Box::new(scan::Scan::new(self, scan, plan)?)),
            Node::SystemSearch(op, keys) => return self.system(op, keys),
            Node::Groups(keys) => return self.groups(plan, keys),
            Node::Merge(union, order, stages) => return self.merge(plan, union, order, stages),
            Node::ReadAhead(scans) => return self.read_ahead(plan, scans),
            Node::Gate(conditions) => return self.gate(plan, conditions),
            Node::Hashed { .. } => return Ok(Box::new(join::Hashed::new(self, plan)?)),
            Node::Lookup(lookup) => return self.lookup(plan, lookup),
            Node::Batch(inner) => return self.adaptive(inner),
        };
        match op {
            Op::Table(_) => Err(SqlError::internal("a table without an access path")),
            Op::Barrier => Err(SqlError::internal("a barrier in a plan")),
            Op::System(..) => self.system(op, &[]),
            Op::Values(columns, rows) => self.values_rows(columns, rows),
            Op::Input(columns, InputRows::Supplied) => Ok(basic::input(columns)),
            Op::Input(columns, rows) => Ok(transition::scan(columns, *rows)),
            Op::Sets(calls, number) => self.sets(calls, *number),
            Op::Cte { id, columns, .. } => {
                self.read_ctes.push(*id);
                Ok(with::reader(*id, columns))
            }
            Op::WorkTable { id, columns, .. } => Ok(with::work_table(*id, columns)),
            Op::Filter(conditions) => self.filter(plan, conditions),
            Op::Compute(values) => self.compute(plan, values),
            Op::Join(JoinKind::Full, on) => self.full_join(plan, on),
            Op::Join(kind, on) => self.nested_loop(plan, *kind, on),
            Op::Aggregate { keys, calls, sets } => self.aggregate(plan, keys, calls, sets.as_ref()),
            Op::Window(window, calls) if numbering::only_numbers(calls) => {
                self.numbering(plan, window, calls)
            }
            Op::Window(window, calls) => self.window(plan, window, calls),
            Op::Distinct(keys) => self.distinct(plan, keys),
            Op::Sort(keys) if plan.is_nearest() => self.nearest(plan, keys),
            Op::Sort(keys) if plan.sorts_late_rows => self.late_rows(plan, keys),
            Op::Sort(keys) => self.sort(plan, keys),
            Op::Limit { count, offset, ties } => self.limit(plan, [count, offset], ties),
            Op::SetOperation(SetOperator::Append, columns, lists) => {
                self.append(plan, columns, lists)
            }
            Op::SetOperation(operator, columns, lists) => {
                self.set_operation(plan, *operator, columns, lists)
            }
            Op::Recursive { id, columns, outputs, is_distinct, iteration } => {
                self.recursive(plan, (*id, *iteration), (columns, outputs), *is_distinct)
            }
            Op::Lock(keys) => self.lock(plan, keys),
        }
    }

    /// An operator's rows with the values of some expressions, and the slots of these.
    pub(crate) fn computed<'e>(
        &mut self,
        input: Boxed,
        exprs: impl IntoIterator<Item = &'e Expr>,
    ) -> SqlResult<(Boxed, Vec<Slot>)> {
        let (program, slots) = self.program(exprs)?;
        Ok((basic::computing(input, program), slots))
    }

    /// The rows of a plan with the values of some expressions, each slot with its type.
    pub(crate) fn typed<'e>(
        &mut self,
        plan: &Plan,
        exprs: impl IntoIterator<Item = &'e Expr>,
    ) -> SqlResult<(Boxed, Vec<(Slot, PgType)>)> {
        let (input, exprs) = (self.operator(plan)?, Vec::from_iter(exprs));
        let (input, slots) = self.computed(input, exprs.iter().copied())?;
        Ok((input, slots.into_iter().zip(exprs.iter().map(|expr| expr.ty)).collect()))
    }
}

/// The result of [`Operator::next`] that is known at once.
#[inline]
pub fn row(has_row: bool) -> Next {
    Poll::Ready(Ok(has_row))
}
