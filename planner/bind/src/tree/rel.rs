//! Relational operators.

use std::cell::Cell;
use std::sync::Arc;

use quorate_catalog::kv::RowLock;
use quorate_catalog::{ColumnId, TableDef};
pub use quorate_syntax::frames::Excluded;
use quorate_types::PgType;
use quorate_types::keyenc::Datum;
use quorate_types::order::Direction;

use super::{Col, Cols, CteId, Expr, Function, Kind};

/// An operator with its inputs.
#[derive(Debug, Clone, PartialEq)]
pub struct Rel {
    /// The operator.
    pub op: Op,
    /// The inputs.
    pub inputs: Vec<Rel>,
}

/// A relational operator.
#[derive(Debug, Clone, PartialEq)]
pub enum Op {
    /// The rows of a stored table.
    Table(Box<Table>),
    /// The rows of a system table. Each column is given with its place in the table.
    System(Arc<SystemTable>, Vec<(usize, Col)>),
    /// These columns, with a list of expressions for each row.
    Values(Vec<Col>, Vec<Vec<Expr>>),
    /// The rows that the caller supplies, as `COPY` does.
    Input(Vec<Col>, InputRows),
    /// The results of set-returning functions side by side, and a column that numbers the rows.
    Sets(Vec<SetCall>, Option<Col>),
    /// The rows of a `WITH` query.
    Cte {
        /// The query.
        id: CteId,
        /// A column for each of the query's outputs.
        columns: Vec<Col>,
        /// The columns of enclosing queries that the query reads.
        outer: Vec<Expr>,
        /// Whether the query is volatile.
        is_volatile: bool,
    },
    /// The rows of the previous iteration of a recursive query.
    WorkTable {
        /// The recursive query.
        id: CteId,
        /// A column for each of the query's outputs.
        columns: Vec<Col>,
        /// The number of the iteration, so that plans see that the rows depend on it.
        iteration: Expr,
    },
    /// The rows for which all conditions hold.
    Filter(Vec<Expr>),
    /// The rows with further columns. Each may read those before it.
    Compute(Vec<(Col, Expr)>),
    /// A join on all these conditions. The right input may read the columns of the left one.
    Join(JoinKind, Vec<Expr>),
    /// One row for each group.
    Aggregate {
        /// The keys of the groups.
        keys: Vec<(Col, Expr)>,
        /// The aggregates.
        calls: Vec<(Col, AggregateCall)>,
        /// The grouping sets as places in `keys`, and a column with the place of a row's set.
        sets: Option<(Vec<Vec<usize>>, Col)>,
    },
    /// The rows with the results of functions that share a window.
    Window(Window, Vec<(Col, WindowCall)>),
    /// The first row for each value of these keys.
    Distinct(Vec<Expr>),
    /// The rows in this order.
    Sort(Vec<SortKey>),
    /// A part of the rows.
    Limit {
        /// The most rows; NULL for all.
        count: Expr,
        /// The rows to skip; NULL for none.
        offset: Expr,
        /// `WITH TIES`: further rows are returned while these keys stay the same.
        ties: Vec<Expr>,
    },
    /// A set operation with these columns. Each input has a list of expressions for them.
    SetOperation(SetOperator, Vec<Col>, Vec<Vec<Expr>>),
    /// The rows of the first input, then those of the second until it returns none.
    Recursive {
        /// The query whose work table the second input reads.
        id: CteId,
        /// The result columns.
        columns: Vec<Col>,
        /// Each input's expressions for the columns.
        outputs: Vec<Vec<Expr>>,
        /// Whether rows that were returned before are dropped.
        is_distinct: bool,
        /// A column that counts the iterations.
        iteration: Col,
    },
    /// The rows, once the stored rows with these keys are locked.
    Lock(Vec<(Expr, RowLock)>),
    /// The rows. The rest of the statement must learn nothing of those that the input rejects.
    Barrier,
}

/// A stored table in a query.
#[derive(Debug, Clone, PartialEq)]
pub struct Table {
    /// The definition.
    pub def: Arc<TableDef>,
    /// The name that the query gives it, for `EXPLAIN`.
    pub alias: Option<String>,
    /// The columns, each with its place in the definition. The row's version has the place after
    /// the last, and is added to the definition only if the statement reads it.
    pub columns: Vec<(usize, Col)>,
    /// A `bytea` column with the key under which the row is stored.
    pub key: Option<Col>,
    /// The expressions and conditions of its indexes.
    pub parts: Vec<(ColumnId, Expr)>,
}

/// A table of `pg_catalog` or `information_schema`.
#[derive(Debug, PartialEq)]
pub struct SystemTable {
    /// The name.
    pub name: String,
    /// The name and type of each column.
    pub columns: Vec<(String, PgType)>,
    /// The rows.
    pub rows: SystemRows,
}

impl SystemTable {
    /// A hidden column with the oid of a relation. A role sees the row only if it has some
    /// privilege on that relation.
    pub const GUARD: &str = "quorate_guard";
}

/// Rows with all their values.
pub type Rows = Arc<Vec<Vec<Datum<'static>>>>;

/// The rows of a system table.
#[derive(Debug)]
pub enum SystemRows {
    /// They follow from the catalog that the statement is bound to.
    Fixed(Rows),
    /// The same, but they are built when they are read.
    Keyed(Arc<dyn KeyedRows>),
    /// The session supplies them at each execution.
    Live,
}

impl PartialEq for SystemRows {
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Fixed(a), Self::Fixed(b)) => a == b,
            // A statement has one catalog, so the table's name decides.
            (Self::Keyed(_), Self::Keyed(_)) | (Self::Live, Self::Live) => true,
            _ => false,
        }
    }
}

/// A system table that can build just the rows with a given value in one of its key columns.
pub trait KeyedRows: std::fmt::Debug + Send + Sync {
    /// All rows.
    fn all(&self) -> Rows;

    /// The rows that have some values in the columns at some places, and perhaps others.
    fn with_keys(&self, keys: &[(usize, &Datum<'_>)]) -> Rows;

    /// The expected number of rows with given values in the columns at some places, or of all rows.
    /// `None` if those columns are no key together.
    fn estimate(&self, places: &[usize]) -> Option<f64>;
}

/// A call of a set-returning function. A scalar function counts as returning one row.
#[derive(Debug, Clone, PartialEq)]
pub struct SetCall {
    /// The function; `None` for a scalar expression, which is then the only argument.
    pub function: Option<Function>,
    /// The arguments.
    pub args: Vec<Expr>,
    /// The result.
    pub column: Col,
}

impl SetCall {
    /// The user's function that gives the rows.
    pub fn routine(&self) -> Option<&std::sync::Arc<super::RoutineCall>> {
        self.args.first()?.as_set_routine()
    }

    /// The expressions that are evaluated before the call.
    pub fn inputs(&self) -> &[Expr] {
        if self.routine().is_some() { &self.args[0].args } else { &self.args }
    }
}

/// The kind of a join. A right join is bound as a left join with exchanged inputs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum JoinKind {
    /// The matching pairs.
    Inner,
    /// Those, and left rows without a match.
    Left,
    /// Those, and right rows without a match.
    Full,
    /// The left rows with a match.
    Semi,
    /// The left rows without a match.
    Anti,
}

/// A set operation. `UNION` without `ALL` is a [`Op::Distinct`] above it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SetOperator {
    /// `UNION ALL`
    Append,
    /// `INTERSECT`; true with `ALL`.
    Intersect(bool),
    /// `EXCEPT`; true with `ALL`.
    Except(bool),
}

/// One key of an order.
#[derive(Debug, Clone, PartialEq)]
pub struct SortKey {
    /// The value.
    pub expr: Expr,
    /// The direction.
    pub direction: Direction,
}

/// The rows that a statement gets from outside.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum InputRows {
    /// The rows that the caller supplies, as `COPY` does.
    Supplied,
    /// A trigger's `OLD TABLE`.
    Old,
    /// A trigger's `NEW TABLE`.
    New,
}

/// How a user's aggregate is computed. Parameter 0 of the expressions is the state.
#[derive(Debug, Clone, PartialEq)]
pub struct Fold {
    /// The aggregate's name.
    pub name: String,
    /// The state before the first row.
    pub initial: quorate_types::keyenc::Datum<'static>,
    /// The state after a row, whose arguments are the further parameters.
    pub step: Expr,
    /// Whether rows with a NULL are skipped, and the first other row replaces an initial NULL.
    pub is_strict: bool,
    /// The result for a state.
    pub result: Expr,
}

impl Fold {
    /// The name that calls of users' aggregates have in the place of a built-in one.
    pub const NAME: &'static str = "user aggregate";
}

/// A call of an aggregate.
#[derive(Debug, Clone, PartialEq)]
pub struct AggregateCall {
    /// The aggregate.
    pub name: &'static str,
    /// The arguments.
    pub args: Vec<Expr>,
    /// The type of the result.
    pub ty: PgType,
    /// `DISTINCT`
    pub is_distinct: bool,
    /// `FILTER`
    pub filter: Option<Expr>,
    /// `ORDER BY`
    pub order: Vec<SortKey>,
    /// Set for a user's aggregate.
    pub fold: Option<Arc<Fold>>,
}

impl AggregateCall {
    /// A call of a built-in aggregate without any clause.
    pub fn plain(name: &'static str, args: Vec<Expr>, ty: PgType) -> Self {
        Self { name, args, ty, is_distinct: false, filter: None, order: Vec::new(), fold: None }
    }
}

/// The partitions of window functions, and their order.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Window {
    /// `PARTITION BY`
    pub partition: Vec<Expr>,
    /// `ORDER BY`
    pub order: Vec<SortKey>,
}

/// A call of a window function.
#[derive(Debug, Clone, PartialEq)]
pub struct WindowCall {
    /// The function.
    pub function: WindowFunction,
    /// The arguments.
    pub args: Vec<Expr>,
    /// The type of the result.
    pub ty: PgType,
    /// `DISTINCT`
    pub is_distinct: bool,
    /// `IGNORE NULLS`: the function sees only the rows in which its first argument is not NULL.
    pub ignores_nulls: bool,
    /// `FILTER`
    pub filter: Option<Expr>,
    /// The frame.
    pub frame: Frame,
    /// Set for a user's aggregate.
    pub fold: Option<Arc<Fold>>,
}

/// A window function.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[expect(missing_docs, reason = "the variants are the functions of the same names")]
pub enum WindowFunction {
    RowNumber,
    Rank,
    DenseRank,
    PercentRank,
    CumeDist,
    Ntile,
    Lag,
    Lead,
    FirstValue,
    LastValue,
    NthValue,
    Aggregate(&'static str),
}

impl WindowFunction {
    const NAMED: [(&str, Self); 11] = [
        ("row_number", Self::RowNumber),
        ("rank", Self::Rank),
        ("dense_rank", Self::DenseRank),
        ("percent_rank", Self::PercentRank),
        ("cume_dist", Self::CumeDist),
        ("ntile", Self::Ntile),
        ("lag", Self::Lag),
        ("lead", Self::Lead),
        ("first_value", Self::FirstValue),
        ("last_value", Self::LastValue),
        ("nth_value", Self::NthValue),
    ];

    /// The function of a name, unless it is an aggregate.
    pub fn named(name: &str) -> Option<Self> {
        Self::NAMED.iter().find(|(known, _)| *known == name).map(|(_, function)| *function)
    }

    /// The function's name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Aggregate(name) => name,
            _ => Self::NAMED
                .iter()
                .find(|(_, function)| *function == self)
                .map_or("", |(name, _)| name),
        }
    }
}

/// The rows of a partition that a window function sees.
#[derive(Debug, Clone, PartialEq)]
pub struct Frame {
    /// What offsets count.
    pub units: Units,
    /// The first row, and the last.
    pub edges: [Edge; 2],
    /// `EXCLUDE`
    pub excluded: Option<Excluded>,
}

/// What the offsets of a frame count.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Units {
    /// Rows.
    Rows,
    /// Groups of peers.
    Groups,
    /// Differences in the sort key.
    Range,
}

/// One end of a frame.
#[derive(Debug, Clone, PartialEq)]
pub enum Edge {
    /// That end of the partition.
    Unbounded,
    /// The current row, or its peers.
    Current,
    /// A distance from the current row.
    Offset {
        /// `PRECEDING` rather than `FOLLOWING`.
        is_before: bool,
        /// The offset. For `RANGE` it is followed by the sort key that lies at the edge.
        values: Vec<Expr>,
    },
}

/// Defines a method that visits the expressions of an operator, for one kind of reference.
macro_rules! visit_expressions {
    ($(#[$doc:meta])* $name:ident $(, $mutable:tt)?) => {
        $(#[$doc])*
        pub fn $name<'a>(&'a $($mutable)? self) -> Vec<&'a $($mutable)? Expr> {
            let mut all = Vec::new();
            let key = |key: &'a $($mutable)? SortKey| &$($mutable)? key.expr;
            let value = |pair: &'a $($mutable)? (Col, Expr)| &$($mutable)? pair.1;
            match self {
                Op::Table(_) | Op::System(..) | Op::Input(..) | Op::Barrier => {}
                Op::Filter(exprs) | Op::Join(_, exprs) | Op::Distinct(exprs) => all.extend(exprs),
                Op::Cte { outer, .. } => all.extend(outer),
                Op::Values(_, lists)
                | Op::SetOperation(_, _, lists)
                | Op::Recursive { outputs: lists, .. } => {
                    all.extend(IntoIterator::into_iter(lists).flatten());
                }
                Op::Sets(calls, _) => {
                    let calls = IntoIterator::into_iter(calls);
                    all.extend(calls.flat_map(|call| &$($mutable)? call.args));
                }
                Op::WorkTable { iteration, .. } => all.push(iteration),
                Op::Compute(values) => all.extend(IntoIterator::into_iter(values).map(value)),
                Op::Aggregate { keys, calls, .. } => {
                    all.extend(IntoIterator::into_iter(keys).map(value));
                    for (_, AggregateCall { args, filter, order, .. }) in calls {
                        all.extend(IntoIterator::into_iter(args).chain(filter));
                        all.extend(IntoIterator::into_iter(order).map(key));
                    }
                }
                Op::Window(Window { partition, order }, calls) => {
                    all.extend(partition);
                    all.extend(IntoIterator::into_iter(order).map(key));
                    for (_, WindowCall { args, filter, frame, .. }) in calls {
                        all.extend(IntoIterator::into_iter(args).chain(filter));
                        for edge in &$($mutable)? frame.edges {
                            if let Edge::Offset { values, .. } = edge {
                                all.extend(values);
                            }
                        }
                    }
                }
                Op::Sort(keys) => all.extend(IntoIterator::into_iter(keys).map(key)),
                Op::Limit { count, offset, ties } => {
                    all.extend([count, offset].into_iter().chain(ties));
                }
                Op::Lock(keys) => all.extend(IntoIterator::into_iter(keys).map(|(key, _)| key)),
            }
            all
        }
    };
}

impl Op {
    visit_expressions!(
        /// The operator's own expressions.
        exprs
    );
    visit_expressions!(
        /// The operator's own expressions, to change them.
        exprs_mut, mut
    );

    /// Whether the operator computes a user's aggregate.
    pub fn has_fold(&self) -> bool {
        match self {
            Op::Aggregate { calls, .. } => calls.iter().any(|(_, call)| call.fold.is_some()),
            Op::Window(_, calls) => calls.iter().any(|(_, call)| call.fold.is_some()),
            _ => false,
        }
    }

    /// The columns that the operator itself defines.
    pub fn own_columns(&self) -> Vec<Col> {
        fn firsts<T>(pairs: &[(Col, T)]) -> impl Iterator<Item = Col> {
            pairs.iter().map(|(col, _)| *col)
        }
        match self {
            Op::Table(table) => {
                table.columns.iter().map(|(_, col)| *col).chain(table.key).collect()
            }
            Op::System(_, columns) => columns.iter().map(|(_, col)| *col).collect(),
            Op::Values(columns, _)
            | Op::Input(columns, _)
            | Op::Cte { columns, .. }
            | Op::WorkTable { columns, .. }
            | Op::SetOperation(_, columns, _) => columns.clone(),
            Op::Recursive { columns, iteration, .. } => [columns, &[*iteration][..]].concat(),
            Op::Sets(calls, number) => {
                calls.iter().map(|call| call.column).chain(*number).collect()
            }
            Op::Compute(values) => firsts(values).collect(),
            Op::Aggregate { keys, calls, sets } => {
                firsts(keys).chain(firsts(calls)).chain(sets.as_ref().map(|sets| sets.1)).collect()
            }
            Op::Window(_, calls) => firsts(calls).collect(),
            Op::Filter(_)
            | Op::Join(..)
            | Op::Distinct(_)
            | Op::Sort(_)
            | Op::Limit { .. }
            | Op::Barrier
            | Op::Lock(_) => Vec::new(),
        }
    }
}

impl Default for Rel {
    /// One row without columns.
    fn default() -> Self {
        Self::leaf(Op::Values(Vec::new(), vec![Vec::new()]))
    }
}

impl Rel {
    /// An operator without inputs.
    pub fn leaf(op: Op) -> Self {
        Self { op, inputs: Vec::new() }
    }

    /// An operator above this one.
    #[must_use]
    pub fn then(self, op: Op) -> Self {
        Self { op, inputs: vec![self] }
    }

    /// The rows for which all conditions hold.
    #[must_use]
    pub fn filter(self, conditions: Vec<Expr>) -> Self {
        if conditions.is_empty() { self } else { self.then(Op::Filter(conditions)) }
    }

    /// The rows with further columns.
    #[must_use]
    pub fn compute(self, values: Vec<(Col, Expr)>) -> Self {
        if values.is_empty() { self } else { self.then(Op::Compute(values)) }
    }

    /// A join with another relation.
    #[must_use]
    pub fn join(self, kind: JoinKind, right: Rel, on: Vec<Expr>) -> Self {
        if kind == JoinKind::Inner && self.is_unit() {
            return right.filter(on);
        }
        Self { op: Op::Join(kind, on), inputs: vec![self, right] }
    }

    /// Whether the relation is one row without columns.
    pub fn is_unit(&self) -> bool {
        matches!(&self.op, Op::Values(columns, rows) if columns.is_empty() && rows.len() == 1)
    }

    /// Calls `each` for this operator and all below it, but not for those of subqueries.
    #[recursive::recursive]
    pub fn visit<'a>(&'a self, each: &mut dyn FnMut(&'a Op)) {
        each(&self.op);
        self.inputs.iter().for_each(|input| input.visit(each));
    }

    /// Whether a test holds for this operator or one below it.
    #[recursive::recursive]
    pub fn contains(&self, test: &dyn Fn(&Op) -> bool) -> bool {
        test(&self.op) || self.inputs.iter().any(|input| input.contains(test))
    }

    /// The longest chain of operators from this one down, also through subqueries.
    #[recursive::recursive]
    pub fn depth(&self) -> usize {
        let below = Cell::new(self.inputs.iter().map(Self::depth).max().unwrap_or(0));
        for expr in self.op.exprs() {
            expr.contains(&|part| {
                if let Kind::Subquery(subquery) = &part.kind {
                    below.set(below.get().max(subquery.rel.depth()));
                }
                false
            });
        }
        below.get() + 1
    }

    /// The columns that this operator and those below it define.
    pub fn defined(&self) -> Cols {
        let mut all = Cols::new();
        self.visit(&mut |op| all.extend(op.own_columns()));
        all
    }

    /// Adds the columns that this operator and those below it read.
    pub fn add_used(&self, to: &mut Cols) {
        self.visit(&mut |op| op.exprs().into_iter().for_each(|expr| expr.add_columns(to)));
    }

    /// The columns that the relation reads but does not define.
    pub fn outer_columns(&self) -> Cols {
        let mut used = Cols::new();
        self.add_used(&mut used);
        &used - &self.defined()
    }

    /// Whether running the relation twice may give other rows, or has an effect.
    pub fn is_volatile(&self) -> bool {
        self.contains(&|op| {
            matches!(op, Op::Lock(_) | Op::Cte { is_volatile: true, .. })
                || op.exprs().into_iter().any(Expr::is_volatile)
        })
    }

    /// [`Expr::replace`] for all expressions of the relation.
    #[recursive::recursive]
    pub fn replace(&mut self, new: &mut dyn FnMut(&Expr) -> Option<Expr>) {
        self.op.exprs_mut().into_iter().for_each(|expr| expr.replace(new));
        self.inputs.iter_mut().for_each(|input| input.replace(new));
    }
}
