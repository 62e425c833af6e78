//! How many rows conditions keep. Without statistics the shares are much like PostgreSQL's.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_bind::tree::{Col, Cols, CompareOp, Expr, Kind, Op, Rel, SetOperator, Table};
use quorate_catalog::{ColumnId, IndexDef, IndexId, ObjectId};
use quorate_functions::terms::Scheme;
use quorate_types::PgType;
use quorate_types::keyenc::Datum;
use quorate_types::order::Comparator;

use super::barriers::is_harmless;
use super::cost::{Cost, Want, sorting};
use super::pushdown::reads_any;
use super::questions::{Asker, Sampled, Test, Values};
use super::restrictions::{self, Restriction, under_cast};
use crate::statistics::{Basis, Statistics, TableStatistics};

/// The rows of a table without statistics.
pub(super) const UNKNOWN_ROWS: f64 = 10_000.0;
/// The share of rows that equal a value, or lie between two, if no more is known.
const FEW: f64 = 0.005;
/// The share of rows on one side of a bound. It is low, so that an index is preferred.
const BOUNDED: f64 = 0.15;
/// The share of rows that match a pattern with no fixed start.
const MATCHING: f64 = 0.05;
/// The share of rows for which any other condition holds.
const SOME: f64 = 1.0 / 3.0;
/// The elements that an array is taken to have.
const ELEMENTS: f64 = 10.0;

/// What is known of a column, or of an expression of an index.
#[derive(Debug, Clone, Default)]
struct Subject {
    /// The rows of its table.
    rows: f64,
    distinct: Option<f64>,
    sampled: Option<Sampled>,
    scheme: Option<Scheme>,
}

/// The statistics of the tables of one statement.
pub(super) struct Estimator<'a> {
    pub asker: Asker<'a>,
    /// How often the relation that is being planned is expected to run.
    pub loops: f64,
    /// Whether the relation is being planned as a [report](super::reports).
    pub is_report: bool,
    pub bases: Vec<Basis>,
    statistics: Option<&'a Statistics>,
    tables: BTreeMap<ObjectId, Option<Arc<TableStatistics>>>,
    columns: BTreeMap<Col, Subject>,
    /// The columns below a barrier, whose statistics may describe rows that the user must not see.
    guarded: Cols,
    /// The expressions of indexes, by their first column.
    parts: BTreeMap<Col, Vec<(Expr, Subject)>>,
}

/// The share for several equalities with the columns of a table that has so many rows. The columns
/// of a foreign key together find one row, not a fraction of one.
fn of_key(shares: &[f64], rows: f64) -> f64 {
    shares.iter().product::<f64>().max(shares.iter().copied().fold(1.0 / rows.max(1.0), f64::min))
}

impl<'a> Estimator<'a> {
    pub fn new(statistics: Option<&'a Statistics>, values: Values<'a>) -> Self {
        let (bases, tables, columns, parts) = Default::default();
        Self {
            asker: Asker::new(values),
            loops: 1.0,
            is_report: false,
            bases,
            statistics,
            tables,
            columns,
            guarded: Cols::new(),
            parts,
        }
    }

    /// Looks up the statistics of the tables in a relation.
    #[recursive::recursive]
    pub fn learn(&mut self, rel: &Rel) {
        rel.inputs.iter().for_each(|input| self.learn(input));
        let derived: Vec<(Col, &Expr)> = match &rel.op {
            Op::Table(table) => return self.learn_table(table),
            Op::Barrier => return self.guarded.extend(rel.defined()),
            Op::Aggregate { keys: computed, .. } | Op::Compute(computed) => {
                computed.iter().map(|(col, key)| (*col, key)).collect()
            }
            Op::SetOperation(SetOperator::Append, columns, lists) => {
                columns.iter().copied().zip(lists.iter().flatten()).collect()
            }
            _ => return,
        };
        for (col, value) in derived {
            if let Some(Subject { rows, distinct, .. }) = self.subject(value).cloned() {
                self.columns.insert(col, Subject { rows, distinct, ..Subject::default() });
            }
        }
    }

    fn learn_table(&mut self, table: &Table) {
        let def = &table.def;
        let known = self.tables.entry(def.id).or_insert_with(|| {
            let (known, basis) = self.statistics?.consult(def);
            self.bases.push(basis);
            known
        });
        let rows = known.as_ref().map_or(UNKNOWN_ROWS, |statistics| statistics.rows);
        let subject = |id: ColumnId, ty| {
            let is_key = |index: &IndexDef| {
                (index.unique && index.predicate.is_none() || index.id == IndexId::PRIMARY)
                    && matches!(index.columns.as_slice(), [only] if only.column == id)
            };
            let table = known.clone().filter(|statistics| statistics.columns.contains_key(&id));
            let sampled = table.map(|table| Sampled { table, id, ty });
            let distinct = sampled.as_ref().map(|sampled| sampled.column().distinct);
            let inverted = def.indexes.iter().filter(|index| index.inverted.is_some());
            let parts =
                inverted.flat_map(|index| &index.columns).filter(|column| column.column == id);
            let scheme = parts
                .filter_map(|column| Some(def.scheme(column)?.0))
                .min_by_key(|scheme| *scheme as u8);
            let distinct = def.indexes.iter().any(is_key).then_some(rows).or(distinct);
            Subject {
                rows,
                distinct,
                sampled,
                scheme: scheme.filter(|scheme| *scheme != Scheme::Scalar),
            }
        };
        for (place, col) in &table.columns {
            let Some(column) = def.columns.get(*place) else { continue };
            self.columns.insert(*col, subject(column.id, column.ty));
        }
        let mut parts: BTreeMap<Col, Vec<_>> = BTreeMap::new();
        for (id, part) in &table.parts {
            if let (Some(first), Some(column)) = (part.columns().first(), def.part(*id)) {
                parts.entry(*first).or_default().push((part.clone(), subject(*id, column.ty)));
            }
        }
        self.parts.append(&mut parts);
    }

    /// Takes the columns of which nothing is known to have a value for each of so many rows.
    pub fn assume_distinct(&mut self, columns: &Cols, rows: f64) {
        for col in columns {
            let subject = Subject { rows, distinct: Some(rows), ..Subject::default() };
            self.columns.entry(*col).or_insert(subject);
        }
    }

    /// The statistics of a table.
    pub fn table(&self, table: &Table) -> Option<&TableStatistics> {
        self.tables.get(&table.def.id)?.as_deref()
    }

    fn subject(&self, expr: &Expr) -> Option<&Subject> {
        if let Some(col) = expr.as_column() {
            return self.columns.get(&col);
        }
        let parts = self.parts.get(expr.columns().first()?)?;
        parts.iter().find(|(part, _)| self.asker.is_part(expr, part)).map(|(_, subject)| subject)
    }

    fn sampled(&self, expr: &Expr) -> Option<&Sampled> {
        self.subject(expr)?.sampled.as_ref()
    }

    /// The number of values of an expression. A function of one column has no more than that one.
    fn distinct(&self, expr: &Expr) -> f64 {
        let columns = expr.columns();
        let only =
            columns.first().filter(|_| columns.len() == 1).and_then(|col| self.columns.get(col));
        match self.subject(expr).and_then(|subject| subject.distinct) {
            Some(distinct) => distinct.max(1.0),
            None if expr.ty == PgType::Bool => 2.0,
            None if expr.as_const().is_some() => 1.0,
            None => only.and_then(|subject| subject.distinct).unwrap_or(1.0 / FEW).max(1.0),
        }
    }

    fn nulls(&self, expr: &Expr) -> Option<f64> {
        self.sampled(expr).map(|sampled| sampled.column().nulls)
    }

    /// The share of rows in which an expression has a value that is not known yet.
    pub fn equal(&self, expr: &Expr) -> f64 {
        (1.0 - self.nulls(expr).unwrap_or(0.0)) / self.distinct(expr)
    }

    /// The share of rows in which an expression has a value that the query names. A function maps
    /// many values of its column to that one, unless statistics say otherwise.
    fn named(&self, expr: &Expr) -> f64 {
        let mut value = expr;
        while let (Kind::Cast { .. } | Kind::Collate(_), [inner]) = (&value.kind, &value.args[..]) {
            value = inner;
        }
        if value.as_column().is_some() || self.subject(expr).is_some() {
            return self.equal(expr);
        }
        let columns = expr.columns();
        let may_try = is_harmless(expr) || columns.is_disjoint(&self.guarded);
        let only = columns.first().filter(|_| columns.len() == 1 && may_try);
        let sampled = only.and_then(|col| self.columns.get(col)?.sampled.as_ref());
        let repeats = sampled.and_then(|sampled| self.asker.repeats(sampled, expr));
        self.equal(expr).max(repeats.unwrap_or(0.0)).max(FEW)
    }

    /// The number of groups that some keys make of so many rows.
    pub fn groups<'e>(&self, keys: impl IntoIterator<Item = &'e Expr>, rows: f64) -> f64 {
        keys.into_iter().map(|key| self.distinct(key)).product::<f64>().min(rows).max(1.0)
    }

    /// The elements of an array.
    pub fn length(&self, array: &Expr) -> f64 {
        self.asker.count(array).unwrap_or(ELEMENTS)
    }

    /// The share of pairs of rows for which some equalities between two relations hold.
    pub fn joining(&self, equalities: &[&Expr]) -> f64 {
        let each = |expr: &&Expr| self.equal(&expr.args[0]).min(self.equal(&expr.args[1]));
        let sides = equalities.iter().flat_map(|expr| &expr.args);
        let rows = sides.filter_map(|expr| Some(self.subject(expr)?.rows)).fold(f64::MAX, f64::min);
        of_key(&Vec::from_iter(equalities.iter().map(each)), rows)
    }

    /// The share of rows for which all conditions hold. The rows have the columns `own`.
    pub fn share<'e>(&self, conditions: impl IntoIterator<Item = &'e Expr>, defined: &Cols) -> f64 {
        let mut ranges = Vec::<(&Expr, Vec<_>)>::new();
        let mut share = 1.0;
        let mut keys = Vec::<(&Arc<TableStatistics>, Vec<f64>)>::new();
        for condition in conditions {
            let (subject, restriction) = restrictions::of(condition, defined);
            if let Restriction::Values([value]) = restriction
                && let Some(Sampled { table, .. }) = self.sampled(value)
            {
                let each = self.share_of(condition, (subject, restriction), defined);
                match keys.iter_mut().find(|(known, _)| Arc::ptr_eq(known, table)) {
                    Some((_, shares)) => shares.push(each),
                    None => keys.push((table, vec![each])),
                }
                continue;
            }
            let inner = under_cast(subject).filter(|_| self.subject(subject).is_none());
            let bounds = restriction.bounds().into_iter();
            let bounds: Vec<_> = bounds
                .map(|(side, value, is_inclusive)| (side, value.clone(), is_inclusive))
                .collect();
            let is_range = matches!(restriction, Restriction::Bound(..))
                || inner.is_some() && !bounds.is_empty();
            let subject_of_range = inner.unwrap_or(subject);
            match ranges.iter_mut().find(|(known, _)| *known == subject_of_range) {
                _ if !is_range => {
                    share *= self.share_of(condition, (subject, restriction), defined)
                }
                Some((_, known)) => known.extend(bounds),
                None => ranges.push((subject_of_range, bounds)),
            }
        }
        share
            * keys.iter().map(|(table, shares)| of_key(shares, table.rows)).product::<f64>()
            * ranges
                .into_iter()
                .map(|(subject, bounds)| self.range(subject, bounds))
                .product::<f64>()
    }

    fn range(&self, subject: &Expr, bounds: Vec<(usize, Expr, bool)>) -> f64 {
        let guess = if bounds.iter().all(|bound| bound.0 == bounds[0].0) { BOUNDED } else { FEW };
        let sampled =
            self.sampled(subject).filter(|sampled| quorate_types::keyenc::can_be_key(sampled.ty));
        sampled.and_then(|sampled| self.asker.share(sampled, Test::Range(bounds))).unwrap_or(guess)
    }

    /// The share of rows that an inverted index finds for a condition; `None` if there is no index.
    pub fn found(&self, condition: &Expr, defined: &Cols) -> Option<f64> {
        let (subject, relation, value) =
            restrictions::relation(condition, defined, |expr| self.subject(expr)?.scheme)?;
        let Subject { sampled, scheme, .. } = self.subject(subject)?;
        let test = Test::Terms((*scheme)?, relation, value.clone());
        Some(sampled.as_ref().and_then(|sampled| self.asker.share(sampled, test)).unwrap_or(FEW))
    }

    /// The share of rows whose text begins as a pattern's matches do.
    pub fn starting(&self, subject: &Expr, restriction: Restriction<'_>) -> f64 {
        let Restriction::Prefix(syntax, pattern) = restriction else { return 1.0 };
        let sampled = self
            .sampled(subject)
            .filter(|sampled| Comparator::of(sampled.ty, pattern.ty).is_some());
        let known = sampled
            .and_then(|sampled| self.asker.share(sampled, Test::Prefix(syntax, pattern.clone())));
        let is_open = pattern.as_const().is_some_and(|value| {
            value.bytes().is_ok_and(|pattern_bytes| syntax.prefix(pattern_bytes).is_empty())
        });
        known.unwrap_or(if is_open { 1.0 } else { FEW })
    }

    #[recursive::recursive]
    fn share_of(
        &self,
        condition: &Expr,
        (subject, restriction): (&Expr, Restriction<'_>),
        defined: &Cols,
    ) -> f64 {
        // Unless some values are much more frequent than others, it is not worth asking for them.
        let skewed = |test: &dyn Fn() -> Test| {
            self.asker.share(
                self.sampled(subject).filter(|sampled| sampled.column().is_skewed())?,
                test(),
            )
        };
        match restriction {
            Restriction::Values(values) => skewed(&|| Test::Values(values.to_vec()))
                .unwrap_or_else(|| self.named(subject) * values.len() as f64),
            Restriction::Elements(array) => skewed(&|| Test::Elements(array.clone()))
                .unwrap_or_else(|| self.named(subject) * self.length(array)),
            Restriction::Null => self.nulls(subject).unwrap_or(10.0 * FEW),
            Restriction::NotNull => 1.0 - self.nulls(subject).unwrap_or(10.0 * FEW),
            Restriction::Prefix(..) => {
                let share = self
                    .starting(subject, restriction)
                    .min(self.found(condition, defined).unwrap_or(1.0));
                if share > 0.9 { MATCHING } else { share }
            }
            Restriction::Truth(truth) if let Some(sampled) = self.sampled(subject) => {
                self.asker.share(sampled, Test::Values(vec![Expr::boolean(truth)])).unwrap_or(0.5)
            }
            Restriction::Truth(false) => 1.0 - self.share([subject], defined),
            Restriction::Truth(true) if subject != condition => self.share([subject], defined),
            _ => self.share_of_other(condition, defined),
        }
        .min(1.0)
    }

    fn share_of_other(&self, condition: &Expr, defined: &Cols) -> f64 {
        let args = condition.args.as_slice();
        let equal = || {
            let sides = args.iter().filter(|side| reads_any(side, defined));
            sides.map(|side| self.equal(side)).reduce(f64::min).unwrap_or(1.0)
        };
        match &condition.kind {
            Kind::Const(value) => f64::from(*value == Datum::Bool(true)),
            Kind::And => self.share(args, defined),
            Kind::Or => {
                1.0 - args.iter().map(|arg| 1.0 - self.share([arg], defined)).product::<f64>()
            }
            Kind::Compare(CompareOp::Eq) | Kind::Same => equal(),
            Kind::Compare(CompareOp::Ne) => {
                1.0 - self.share([&Expr::test(Kind::Compare(CompareOp::Eq), args)], defined)
            }
            Kind::Column(_) => 0.5,
            _ => self.found(condition, defined).unwrap_or(SOME),
        }
    }

    /// The rows that a reader takes from a relation with so many rows, and with so many leading
    /// keys of the wanted order. A group of rows that tie on those keys must be read to its end.
    pub fn taken(&self, rows: f64, ordered: usize, want: &Want) -> f64 {
        let Some(wanted) = want.rows else { return rows };
        let group = match ordered {
            _ if ordered >= want.order.len() => 0.0,
            0 => rows,
            _ => rows / self.groups(want.order[..ordered].iter().map(|key| &key.expr), rows),
        };
        (wanted + group).min(rows)
    }

    /// What one run of a plan costs its reader, with the sort that it may need.
    pub fn price(&self, (cost, rows, ordered): (Cost, f64, usize), want: &Want) -> f64 {
        let taken = self.taken(rows, ordered, want);
        let sort = if ordered < want.order.len() { sorting(taken, want.rows) } else { 0.0 };
        cost.once / self.loops + cost.of(taken / rows) + sort
    }
}
