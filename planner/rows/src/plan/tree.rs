//! Plans: trees of physical operators.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use quorate_bind::tree::{
    Col, Cols, ColumnInfo, CteId, Expr, JoinKind, Kind, Modify, Op, SortKey, SubqueryKind,
};
use quorate_catalog::CatalogSnapshot;

use super::{Cost, Scan};
use crate::actual::Actual;
use crate::statistics::{Basis, Statistics};
use crate::write::Target;
use crate::{Engine, Placement};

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
    /// Whether this sort only puts the late rows of a vector search in their places.
    pub sorts_late_rows: bool,
    /// The estimated cost, with that of the inputs.
    pub cost: Cost,
    /// The leading keys of the order that was asked for which the rows have.
    pub(super) ordered: usize,
    /// The rows that its reader is expected to take.
    pub(super) taken: Option<f64>,
    /// What it has done under `EXPLAIN ANALYZE`.
    pub actual: Arc<Actual>,
}

/// A physical operator.
#[derive(Debug, Clone)]
pub enum Node {
    /// An operator of the bound tree. A join runs its right input for each left row.
    Op(Op),
    /// A table through one of its indexes.
    Scan(Arc<Scan>),
    /// The rows of a system table that may have the values of some expressions in its columns.
    SystemSearch(Op, Vec<(SystemKey, Expr)>),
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
    /// The input of a sort or an aggregation, which then works on one group of adjacent rows with
    /// equal keys at a time.
    Groups(Vec<Expr>),
    /// A `UNION ALL` whose inputs and whose rows have this order. An input may have a stage: its
    /// rows then follow all those of lower stages.
    Merge(Op, Vec<SortKey>, Vec<Option<usize>>),
    /// The input's rows. For many of them at once, it reads the first rows of scans that an
    /// operator above will run for each.
    ReadAhead(Vec<Arc<Scan>>),
    /// A pure subtree, for the batch engine if it turns out to be large.
    Batch(Arc<Plan>),
}

/// A column of a [`Node::SystemSearch`].
#[derive(Debug, Clone, Copy)]
pub struct SystemKey {
    /// The column's place in its table.
    pub place: usize,
    /// The value is a regular expression. One for a single name, as psql sends it, is a key too.
    pub is_pattern: bool,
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

/// A planned subquery of an expression.
#[derive(Debug)]
pub struct Subplan {
    pub(crate) kind: SubqueryKind,
    pub(crate) plan: Plan,
    /// The value of each row, or one for each probe.
    pub(crate) values: Vec<Expr>,
    /// For an `IN` that is answered from the set of all rows: the fields of its left side.
    pub(crate) probes: Vec<Expr>,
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
    /// What the statement's calls may do.
    pub calls: quorate_bind::tree::Calls,
    pub(crate) engine: Option<Arc<dyn Engine>>,
    /// When the batch engine is used.
    pub placement: Placement,
    /// The statistics that the plan relies on.
    pub bases: Vec<Basis>,
    /// Where the operators count their scans and writes.
    pub(crate) usage: Arc<crate::statistics::usage::Usage>,
    /// What keeps the anonymous row types of the statement.
    pub leases: Vec<quorate_types::simple::composite::Lease>,
}

/// What planning may use.
#[derive(Debug, Clone, Copy)]
pub struct Planning<'a> {
    /// The catalog that the statement is bound to.
    pub catalog: &'a CatalogSnapshot,
    /// The statistics of tables.
    pub statistics: Option<&'a Arc<Statistics>>,
    /// The batch engine.
    pub engine: Option<&'a Arc<dyn Engine>>,
    /// When the engine is used.
    pub placement: Placement,
}

impl Planned {
    /// A plan without rows, for expressions over these columns.
    pub(crate) fn of_columns(columns: Vec<ColumnInfo>) -> Self {
        let plan = Plan::new(Node::Op(Op::Values(Vec::new(), Vec::new())), Vec::new(), 0.0, 0.0);
        let (main, (ctes, writes, subplans, bases)) =
            (Main::Query(Selection { plan, outputs: Vec::new() }), Default::default());
        Self {
            usage: Arc::default(),
            leases: Vec::new(),
            main,
            ctes,
            writes,
            subplans,
            columns,
            params: 0,
            calls: Default::default(),
            engine: None,
            placement: Placement::Rows,
            bases,
        }
    }
    /// The plans of the statement's parts.
    pub(crate) fn trees(&self) -> impl Iterator<Item = &Plan> {
        let main = match &self.main {
            Main::Query(query) => &query.plan,
            Main::Change(change) => &change.source,
        };
        let ctes = self.ctes.iter().flatten().map(|selection| &selection.plan);
        let writes = self.writes.iter().map(|(_, change)| &change.source);
        ctes.chain(writes).chain(self.subplans.iter().map(|subplan| &subplan.plan)).chain([main])
    }

    /// The commands that write, in the order in which they run.
    pub fn writing(&self) -> impl Iterator<Item = &Modify> {
        self.changes().map(|change| &change.modify)
    }

    /// Whether other statements may run inside this one, after it has buffered writes.
    pub fn can_nest(&self) -> bool {
        self.calls.may_write
            || self.changes().flat_map(|change| &change.targets).any(|target| target.can_nest())
    }

    fn changes(&self) -> impl Iterator<Item = &Change> {
        let main = if let Main::Change(change) = &self.main { Some(&**change) } else { None };
        self.writes.iter().map(|(_, change)| change).chain(main)
    }
}

impl Node {
    /// The operator's own expressions.
    pub fn exprs(&self) -> Vec<&Expr> {
        match self {
            Node::Op(op) => op.exprs(),
            Node::Merge(op, order, _) => {
                op.exprs().into_iter().chain(order.iter().map(|key| &key.expr)).collect()
            }
            Node::Scan(scan) => scan.exprs().concat(),
            Node::SystemSearch(_, keys) => keys.iter().map(|(_, value)| value).collect(),
            Node::Gate(exprs) | Node::Groups(exprs) => exprs.iter().collect(),
            Node::Hashed { keys, .. } => keys.iter().flatten().collect(),
            Node::Lookup(lookup) => {
                lookup.on.iter().chain(lookup.fallback.iter().flat_map(|(_, on)| on)).collect()
            }
            Node::ReadAhead(_) | Node::Batch(_) => Vec::new(),
        }
    }

    /// Whether one of the operator's own expressions is volatile.
    pub(super) fn calls_volatile(&self, subplans: &[Subplan]) -> bool {
        let is_volatile = |part: &Expr| match part.kind {
            Kind::Planned(place, _) => subplans[place].is_volatile,
            _ => false,
        };
        self.exprs().into_iter().any(|expr| expr.is_volatile() || expr.contains(&is_volatile))
    }

    pub(super) fn exprs_mut(&mut self) -> Vec<&mut Expr> {
        match self {
            // The keys of a merge have no subqueries.
            Node::Op(op) | Node::Merge(op, ..) => op.exprs_mut(),
            Node::Scan(scan) => Arc::make_mut(scan).exprs_mut().into_iter().flatten().collect(),
            Node::SystemSearch(_, keys) => keys.iter_mut().map(|(_, value)| value).collect(),
            Node::Gate(exprs) | Node::Groups(exprs) => exprs.iter_mut().collect(),
            Node::Hashed { keys, .. } => keys.iter_mut().flatten().collect(),
            Node::Lookup(lookup) => lookup
                .on
                .iter_mut()
                .chain(lookup.fallback.iter_mut().flat_map(|(_, on)| on))
                .collect(),
            Node::ReadAhead(_) | Node::Batch(_) => Vec::new(),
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

    /// Whether the plan calls a volatile function, or reads a `WITH` query that does.
    pub(crate) fn is_volatile(&self, subplans: &[Subplan]) -> bool {
        let mut is_volatile = false;
        self.visit(&mut |node| {
            is_volatile |= matches!(node, Node::Op(Op::Cte { is_volatile: true, .. }))
                || node.calls_volatile(subplans);
        });
        is_volatile
    }

    /// Whether the operator works on one group of its input at a time.
    pub fn is_grouped(&self) -> bool {
        self.inputs.first().is_some_and(|plan| matches!(plan.node, Node::Groups(_)))
    }

    /// The columns that this operator and those below it define.
    pub fn defined(&self) -> Cols {
        let mut all = Cols::new();
        self.visit(&mut |node| match node {
            Node::Op(op) | Node::Merge(op, ..) | Node::SystemSearch(op, ..) => {
                all.extend(op.own_columns())
            }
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
