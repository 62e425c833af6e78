//! Orders by the distance to a vector, and the searches in vector indexes that provide them.

use quorate_bind::tree::{Cols, CompareOp, Expr, Kind, Op, SortKey};
use quorate_catalog::indexes::vectors::VectorIndex;
use quorate_functions::extensions::vector::{metric_of, metric_of_operator};
use quorate_functions::names::operator_symbol;
use quorate_functions::vectors::Metric;
use quorate_types::PgType;
use quorate_types::order::Direction;
use quorate_types::simple::vector::Precision;

use super::barriers::is_harmless;
use super::cost::{CALL, Cost, GET, Want};
use super::paths::Finder;
use super::pushdown::reads_any;
use super::{Access, Keys, Nearest, Node, Plan};

/// The rows that a search reads beyond those for its ranks, and those for each rank.
const SPARE_CANDIDATES: f64 = 160.0;
const CANDIDATES_PER_RANK: f64 = 5.0;
/// The ranks up to which a candidate is taken to cost as much as a row in a scan.
const WIDE_RANKS: f64 = 100.0;
/// An index without lists is not used for fewer entries. Its estimates are weak unless the vectors
/// lie around the origin, and an exact search of so many is quick.
const UNTRAINED_ENTRIES_MIN: f64 = 5_000.0;
/// The cost of estimating the distance of an entry.
const CODE: f64 = 0.03;

/// A candidate is read by its key, which takes as long as so many rows of the exact search.
const ROWS_PER_CANDIDATE: f64 = 20.0;
/// So many candidates are always worth reading.
const FEW_CANDIDATES: f64 = 2_000.0;

/// How many rows with the best estimates have nearly all of so many nearest ones.
pub(crate) fn candidates_for(ranks: f64) -> f64 {
    SPARE_CANDIDATES + CANDIDATES_PER_RANK * ranks
}

/// The distance between the vectors of rows and one that is the same for all of them.
#[derive(Debug, Clone, Copy)]
pub struct Distance<'e> {
    /// The metric.
    pub metric: Metric,
    /// The size of the numbers.
    pub precision: Precision,
    /// The vector of a row.
    pub vector: &'e Expr,
    /// The other one.
    pub query: &'e Expr,
    /// Whether it is written with an operator. As in pgvector, a function is never approximated.
    is_operator: bool,
}

/// The name of a distance's function, and its two vectors.
pub(super) fn operands(expr: &Expr) -> Option<(&'static str, [&Expr; 2])> {
    let (Kind::Call(function), [a, b]) = (&expr.kind, &expr.args[..]) else { return None };
    let is_distance = Precision::of(a.ty).is_some()
        && metric_of(function.0.name).is_some()
        && !expr.is_volatile();
    is_distance.then_some((function.0.name, [a, b]))
}

/// The distance that a condition keeps below a value which is the same for all rows with these
/// columns, as `d < 0.3` and `1 - d > 0.7` do.
pub(crate) fn bounded_distance<'e>(condition: &'e Expr, columns: &Cols) -> Option<&'e Expr> {
    let (Kind::Compare(op), [a, b]) = (&condition.kind, &condition.args[..]) else { return None };
    let (op, subject, bound) =
        if reads_any(a, columns) { (*op, a, b) } else { (op.flipped(), b, a) };
    let distance = match (op, &subject.kind, &subject.args[..]) {
        (CompareOp::Lt | CompareOp::Le, ..) => subject,
        (CompareOp::Gt | CompareOp::Ge, Kind::Call(function), [from, distance])
            if function.0.name == "pg_sub" && !reads_any(from, columns) =>
        {
            distance
        }
        _ => return None,
    };
    let is_fixed = !reads_any(bound, columns) && !condition.is_volatile();
    (is_fixed && operands(distance).is_some()).then_some(distance)
}

impl<'e> Distance<'e> {
    /// The distance that a key sorts by, the nearest first, for rows with these columns.
    pub fn of(key: &'e SortKey, columns: &Cols) -> Option<Self> {
        let (name, [a, b]) =
            operands(&key.expr).filter(|_| key.direction == Direction::default())?;
        let (vector, query) = if reads_any(a, columns) { (a, b) } else { (b, a) };
        let is_operator = metric_of_operator(name).is_some();
        let precision = Precision::of(vector.ty)?;
        let distance = Self { metric: metric_of(name)?, precision, vector, query, is_operator };
        (!reads_any(query, columns)).then_some(distance)
    }

    /// The vector of a row without the casts that only drop its dimensions.
    pub fn plain_vector(&self) -> &'e Expr {
        let mut vector = self.vector;
        while let (Kind::Cast { .. }, [inner]) = (&vector.kind, &vector.args[..])
            && vector.ty == PgType::Simple(self.precision.ty())
            && Precision::of(inner.ty) == Some(self.precision)
        {
            vector = inner;
        }
        vector
    }
}

impl Plan {
    /// Whether this is the sort that searches a vector index for the rows of its scan.
    pub fn is_nearest(&self) -> bool {
        let is_searched =
            |input: &Self| matches!(&input.node, Node::Scan(scan) if scan.nearest.is_some());
        matches!(self.node, Node::Op(Op::Sort(_))) && is_searched(&self.inputs[0])
    }

    /// Whether the order of the rows comes from a search, and an operator above it may drop some.
    fn is_thinned_search(&self, is_thinned: bool) -> bool {
        let below = |is_thinned| move |input: &Self| input.is_thinned_search(is_thinned);
        match self.node {
            _ if self.is_nearest() => is_thinned,
            Node::Op(Op::Sort(_) | Op::Limit { .. }) | Node::Groups(_) => false,
            Node::Merge(..) => self.inputs.iter().any(below(is_thinned)),
            Node::Op(Op::Compute(_) | Op::Window(..)) => self.inputs.iter().any(below(is_thinned)),
            _ => self.inputs.first().is_some_and(below(true)),
        }
    }

    /// Adds a sort of the first rows if they come from a search that has to go on after it has
    /// returned some. It may then find nearer ones.
    pub(super) fn with_late_rows(mut self, order: &[SortKey]) -> Self {
        if self.ordered == 0 || order.is_empty() || !self.is_thinned_search(false) {
            return self;
        }
        self.keep_order();
        Self {
            ordered: 1,
            sorts_late_rows: true,
            ..self.then(Node::Op(Op::Sort(order[..1].to_vec())), 1.0)
        }
    }
}

impl Finder<'_, '_> {
    /// The place of a condition that may end a search. It will be tested last, so it must guard no
    /// other one.
    fn threshold(&self, order: Distance<'_>) -> Option<usize> {
        let is_threshold = |condition: &Expr| {
            let Some(expr) = bounded_distance(condition, &self.defined) else { return false };
            let key = SortKey { expr: expr.clone(), direction: Direction::default() };
            Distance::of(&key, &self.defined).is_some_and(|bounded| {
                bounded.metric == order.metric && bounded.vector == order.vector
            })
        };
        let place = self.conditions.iter().rposition(|parsed| is_threshold(parsed.0))?;
        self.conditions[place + 1..].iter().all(|parsed| is_harmless(parsed.0)).then_some(place)
    }

    /// The search in an index for the first rows of an order, with its cost. `size` is the number
    /// of the table's rows, and `rows` that of those which meet the conditions.
    pub fn nearest(
        &self,
        index: VectorIndex<'_>,
        want: &Want,
        (size, rows): (f64, f64),
    ) -> Option<(Nearest, Cost)> {
        let (key, wanted) = want.order.first().zip(want.rows)?;
        let distance = Distance::of(key, &self.defined)?;
        let part = self.part(index.part)?;
        let is_indexed = distance.is_operator
            && distance.metric == index.metric
            && self.estimator.asker.is_part(distance.plain_vector(), &part);
        let predicate = is_indexed.then(|| self.predicate(index.def, &self.conditions))??;
        let path = self.plain_path(&self.columns(index.def), &self.repeatable());
        let (keys, share, spans) = match path.keys[0].equal.is_empty() {
            true => (vec![Keys::default()], 1.0, 1.0),
            false => {
                let path = self.estimated(path);
                (path.keys, path.share, path.pieces.max(1.0))
            }
        };
        let entries = (size * share * self.estimator.share(&predicate, &self.defined)).max(1.0);
        if index.training.is_none() && entries < UNTRAINED_ENTRIES_MIN {
            return None;
        }
        let threshold = self.threshold(distance);
        let bound = threshold.map(|place| self.conditions[place].0);
        let passing = (rows / self.estimator.share(bound, &self.defined) / entries).min(1.0);
        // The exact search would test the conditions again.
        let may_give_way = self.estimator.table(self.table).is_some()
            && self.conditions.iter().all(|parsed| !parsed.0.is_volatile());
        let candidates_max = (size / ROWS_PER_CANDIDATE).max(FEW_CANDIDATES);
        let all = candidates_for(wanted / passing).min(entries);
        let first = candidates_for(wanted.min(WIDE_RANKS)).min(all);
        let cost = Cost::first(2.0 * CALL + entries * CODE + first + (all - first) * GET);
        let nearest = Nearest {
            access: Access { index: index.def.id, keys, is_points: false },
            query: distance.query.clone(),
            symbol: operator_symbol(operands(&key.expr)?.0),
            entries: entries / spans,
            passing,
            threshold,
            candidates_max: (may_give_way && entries > candidates_max).then_some(candidates_max),
        };
        Some((nearest, cost))
    }
}
