//! From a bound statement to a plan.
//!
//! 1. `simplify` folds constants, and `prune` removes the columns that nothing reads.
//! 2. `pushdown` moves conditions towards the tables, and turns `EXISTS` and `IN` into joins.
//! 3. `physical` chooses operators by their `estimate`d cost: `access` picks an index for each
//!    table, and `joins` the order and method of joins.
//! 4. `finish` plans the subqueries, and marks the subtrees that may go to the batch engine.

mod access;
mod estimate;
pub mod explain;
mod finish;
mod joins;
mod physical;
mod prune;
mod pushdown;
mod simplify;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};

use quorate_bind::tree::{
    Body, Bound, Col, Cols, ColumnInfo, CteId, Expr, JoinKind, Modify, Op, SubqueryKind, Table,
};
use quorate_catalog::{CatalogSnapshot, IndexId};
use quorate_types::error::SqlResult;

use crate::statistics::{Basis, Statistics};
use crate::write::Target;
use crate::{Engine, Placement};

pub use simplify::simplify;

/// An operator of a plan with its inputs.
#[derive(Debug, Clone)]
pub struct Plan {
    /// The operator.
    pub node: Node,
    /// The inputs.
    pub inputs: Vec<Plan>,
    /// The columns of its rows that are read above it.
    pub live: Vec<Col>,
    /// The estimated number of rows.
    pub rows: f64,
    /// Whether statistics stand behind the estimate.
    pub is_known: bool,
    /// Whether the order of the rows matters to a reader.
    pub is_sorted: bool,
    cost: f64,
    /// Whether the rows have the order that was asked for.
    is_ordered: bool,
    /// The rows that it has returned under `EXPLAIN ANALYZE`.
    pub(crate) returned: Arc<AtomicU64>,
}

/// A physical operator.
#[derive(Debug, Clone)]
pub enum Node {
    /// An operator of the bound tree. A join runs its right input for each left row.
    Op(Op),
    /// A table through one of its indexes.
    Scan(Arc<Scan>),
    /// The input's rows if all conditions hold, which read none of its columns.
    Gate(Vec<Expr>),
    /// The input's rows whose keys equal outer values. It is read once, into a hash table.
    Hashed {
        /// Each key, with the outer value that it must equal.
        keys: Vec<[Expr; 2]>,
        /// How often the input is searched before the table is built.
        patience: u32,
    },
    /// A join whose second input is a scan that looks up the rows for many left rows at once.
    Lookup(Box<Lookup>),
    /// A pure subtree, for the batch engine if it turns out to be large.
    Batch(Arc<Plan>),
}

/// See [`Node::Lookup`].
#[derive(Debug, Clone)]
pub struct Lookup {
    /// The kind of join.
    pub kind: JoinKind,
    /// The conditions that the scan does not test.
    pub on: Vec<Expr>,
    /// After this many left rows the third input replaces the scan, with these conditions.
    pub fallback: Option<(u64, Vec<Expr>)>,
    /// Whether an execution has used the third input.
    pub has_fallen_back: Arc<AtomicBool>,
}

/// See [`Node::Scan`].
#[derive(Debug, Clone)]
pub struct Scan {
    /// The table and the columns to decode.
    pub table: Table,
    /// The keys to read.
    pub access: Access,
    /// The conditions that the keys do not answer.
    pub filter: Vec<Expr>,
    /// Whether the index is read backwards.
    pub reverse: bool,
    /// Whether the index's entries hold all columns.
    pub is_covering: bool,
    /// For a partition: the values that the conditions permit for the partition key.
    pub pruning: Option<Access>,
}

/// The keys that a scan reads, up to the values of expressions.
#[derive(Debug, Clone)]
pub struct Access {
    /// The index.
    pub index: IndexId,
    /// The values of its first columns.
    pub equal: Vec<Equal>,
    /// The lower and the upper bounds of the next column, each with whether it is inclusive.
    pub bounds: [Vec<(Expr, bool)>; 2],
    /// Whether NULL in that column is left out.
    pub not_null: bool,
    /// Whether each combination of values names at most one row.
    pub is_points: bool,
}

/// The values that one column of an index may have.
#[derive(Debug, Clone)]
pub enum Equal {
    /// NULL.
    Null,
    /// One of these.
    Values(Vec<Expr>),
    /// An element of this array.
    Elements(Expr),
    /// Not a column's value, but the whole stored key.
    Key(Expr),
}

/// A planned subquery of an expression.
#[derive(Debug)]
pub struct Subplan {
    pub(crate) kind: SubqueryKind,
    pub(crate) plan: Plan,
    /// The value of each row.
    pub(crate) value: Expr,
    /// For an `IN` that is answered from the set of all values: its left side.
    pub(crate) probe: Option<Expr>,
    pub(crate) is_volatile: bool,
}

/// A planned query.
#[derive(Debug)]
pub(crate) struct Selection {
    pub plan: Plan,
    pub outputs: Vec<Expr>,
}

/// A planned command that writes.
#[derive(Debug)]
pub(crate) struct Change {
    /// The command, without its source.
    pub modify: Modify,
    pub source: Plan,
    /// One for each leaf of `modify`.
    pub targets: Vec<Arc<Target>>,
}

#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "a statement has one, and most are queries")]
pub(crate) enum Main {
    Query(Selection),
    Change(Box<Change>),
}

/// A planned statement.
#[derive(Debug)]
pub struct Planned {
    pub(crate) main: Main,
    pub(crate) ctes: Vec<Option<Selection>>,
    pub(crate) writes: Vec<(CteId, Change)>,
    pub(crate) subplans: Vec<Subplan>,
    /// All columns, by [`Col`].
    pub columns: Vec<ColumnInfo>,
    pub(crate) params: usize,
    pub(crate) engine: Option<Arc<dyn Engine>>,
    /// When the batch engine is used.
    pub placement: Placement,
    /// The statistics that the plan relies on.
    pub bases: Vec<Basis>,
}

/// What planning may use.
#[derive(Debug, Clone, Copy)]
pub struct Planning<'a> {
    /// The catalog that the statement is bound to.
    pub catalog: &'a CatalogSnapshot,
    /// The statistics of tables.
    pub statistics: Option<&'a Statistics>,
    /// The batch engine.
    pub engine: Option<&'a Arc<dyn Engine>>,
    /// When the engine is used.
    pub placement: Placement,
}

impl Planning<'_> {
    /// Plans a statement.
    pub fn plan(self, mut bound: Bound) -> SqlResult<Planned> {
        prune::rewrite(&mut bound)?;
        let Bound { body, ctes, writes, columns, params, .. } = bound;
        let mut planner = physical::Planner::new(self, columns);
        let ctes =
            ctes.into_iter().map(|own| own.map(|query| planner.selection(query)).transpose());
        let ctes = ctes.collect::<SqlResult<_>>()?;
        let writes = writes.into_iter().map(|(id, modify)| Ok((id, planner.change(modify)?)));
        let writes = writes.collect::<SqlResult<_>>()?;
        let main = match body {
            Body::Query(query) => Main::Query(planner.selection(query)?),
            Body::Modify(modify) => Main::Change(Box::new(planner.change(*modify)?)),
        };
        Ok(Planned {
            main,
            ctes,
            writes,
            params: params.len(),
            engine: self.engine.filter(|_| self.placement != Placement::Rows).cloned(),
            placement: self.placement,
            bases: planner.estimator.bases(),
            subplans: planner.subplans,
            columns: planner.columns,
        })
    }
}

impl Planned {
    /// A plan without rows, for expressions over these columns.
    pub(crate) fn of_columns(columns: Vec<ColumnInfo>) -> Self {
        let plan = Plan::new(Node::Op(Op::Values(Vec::new(), Vec::new())), Vec::new(), 0.0, 0.0);
        let (main, (ctes, writes, subplans, bases)) =
            (Main::Query(Selection { plan, outputs: Vec::new() }), Default::default());
        Self {
            main,
            ctes,
            writes,
            subplans,
            columns,
            params: 0,
            engine: None,
            placement: Placement::Rows,
            bases,
        }
    }
    /// The commands that write, in the order in which they run.
    pub fn writing(&self) -> impl Iterator<Item = &Modify> {
        let main = if let Main::Change(change) = &self.main { Some(&**change) } else { None };
        self.writes.iter().map(|(_, change)| change).chain(main).map(|change| &change.modify)
    }
}

impl Access {
    /// The expressions, in the order in which a scan evaluates them.
    pub fn exprs(&self) -> impl Iterator<Item = &Expr> {
        let equal = self.equal.iter().flat_map(|own| match own {
            Equal::Null => &[][..],
            Equal::Values(values) => values,
            Equal::Elements(own) | Equal::Key(own) => std::slice::from_ref(own),
        });
        equal.chain(self.bounds.iter().flatten().map(|(bound, _)| bound))
    }

    fn exprs_mut(&mut self) -> impl Iterator<Item = &mut Expr> {
        let equal = self.equal.iter_mut().flat_map(|own| match own {
            Equal::Null => &mut [][..],
            Equal::Values(values) => values,
            Equal::Elements(own) | Equal::Key(own) => std::slice::from_mut(own),
        });
        equal.chain(self.bounds.iter_mut().flatten().map(|(bound, _)| bound))
    }

    /// Whether the scan reads only a part of its index.
    pub fn is_selective(&self) -> bool {
        !self.equal.is_empty() || self.bounds.iter().any(|side| !side.is_empty())
    }
}

impl Node {
    /// The operator's own expressions.
    pub fn exprs(&self) -> Vec<&Expr> {
        match self {
            Node::Op(op) => op.exprs(),
            Node::Scan(scan) => scan
                .access
                .exprs()
                .chain(scan.pruning.iter().flat_map(Access::exprs))
                .chain(&scan.filter)
                .collect(),
            Node::Gate(conditions) => conditions.iter().collect(),
            Node::Hashed { keys, .. } => keys.iter().flatten().collect(),
            Node::Lookup(own) => {
                own.on.iter().chain(own.fallback.iter().flat_map(|(_, on)| on)).collect()
            }
            Node::Batch(_) => Vec::new(),
        }
    }

    fn exprs_mut(&mut self) -> Vec<&mut Expr> {
        match self {
            Node::Op(op) => op.exprs_mut(),
            Node::Scan(scan) => {
                let Scan { access, pruning, filter, .. } = Arc::make_mut(scan);
                access
                    .exprs_mut()
                    .chain(pruning.iter_mut().flat_map(Access::exprs_mut))
                    .chain(filter)
                    .collect()
            }
            Node::Gate(conditions) => conditions.iter_mut().collect(),
            Node::Hashed { keys, .. } => keys.iter_mut().flatten().collect(),
            Node::Lookup(own) => {
                own.on.iter_mut().chain(own.fallback.iter_mut().flat_map(|(_, on)| on)).collect()
            }
            Node::Batch(_) => Vec::new(),
        }
    }
}

impl Plan {
    /// Calls `each` for this operator and all below it.
    #[recursive::recursive]
    pub fn visit<'a>(&'a self, each: &mut dyn FnMut(&'a Node)) {
        each(&self.node);
        if let Node::Batch(inner) = &self.node {
            inner.visit(each);
        }
        self.inputs.iter().for_each(|input| input.visit(each));
    }

    /// The columns that this operator and those below it define.
    pub fn defined(&self) -> Cols {
        let mut all = Cols::new();
        self.visit(&mut |node| match node {
            Node::Op(op) => all.extend(op.own_columns()),
            Node::Scan(scan) => {
                all.extend(scan.table.columns.iter().map(|(_, col)| *col).chain(scan.table.key))
            }
            _ => {}
        });
        all
    }

    /// The columns that the plan reads but does not define.
    pub fn outer_columns(&self) -> Cols {
        let mut used = Cols::new();
        self.visit(&mut |node| {
            node.exprs().into_iter().for_each(|expr| expr.add_columns(&mut used))
        });
        &used - &self.defined()
    }
}
