//! How many rows conditions keep, and what operators cost. The unit is reading one row in a scan.

use std::collections::BTreeMap;

use quorate_bind::tree::{Col, Cols, CompareOp, Expr, Kind, Op, Rel, Table};
use quorate_catalog::{IndexId, ObjectId};

use crate::statistics::{Basis, Statistics};

/// A request to a range.
pub(super) const CALL: f64 = 20.0;
/// Reading one row by its key, among many in a request.
pub(super) const GET: f64 = 3.0;
/// Evaluating expressions for a row, or finding it in a hash table.
pub(super) const WORK: f64 = 0.2;
/// The rows of a table without statistics.
pub(super) const UNKNOWN_ROWS: f64 = 10_000.0;
/// The share of rows that equal a value, or lie between two, if no more is known: PostgreSQL's.
const FEW: f64 = 0.005;
/// The share of rows on one side of a bound. It is low, so that an index is preferred.
pub(super) const BOUNDED: f64 = 0.15;
/// The share of rows for which any other condition holds.
const SOME: f64 = 1.0 / 3.0;
/// The elements that an array is taken to have, as in PostgreSQL.
pub(super) const ELEMENTS: f64 = 10.0;

#[derive(Debug, Clone, Copy)]
struct Values {
    distinct: Option<f64>,
    nulls: Option<f64>,
}

/// The statistics of the tables of one statement.
pub(super) struct Estimator<'a> {
    statistics: Option<&'a Statistics>,
    rows: BTreeMap<ObjectId, Option<f64>>,
    columns: BTreeMap<Col, Values>,
    bases: Vec<Basis>,
}

impl<'a> Estimator<'a> {
    pub fn new(statistics: Option<&'a Statistics>) -> Self {
        Self { statistics, rows: BTreeMap::new(), columns: BTreeMap::new(), bases: Vec::new() }
    }

    pub fn bases(&mut self) -> Vec<Basis> {
        std::mem::take(&mut self.bases)
    }

    /// Looks up the statistics of the tables in a relation.
    pub fn learn(&mut self, rel: &Rel) {
        let has_join = rel.contains(&|op| matches!(op, Op::Join(..)));
        let is_filtered = rel.contains(&|op| matches!(op, Op::Filter(_)));
        rel.visit(&mut |op| {
            if let Op::Table(table) = op {
                self.learn_table(table, has_join || is_filtered && table.def.indexes.len() > 1);
            }
        });
    }

    fn learn_table(&mut self, table: &Table, has_choice: bool) {
        let def = &table.def;
        let (known, basis) = self.statistics.map(|all| all.consult(def, has_choice)).unzip();
        let known = known.flatten();
        self.bases.extend(basis);
        let rows = known.as_ref().map(|own| own.rows);
        self.rows.insert(def.id, rows);
        for (place, col) in &table.columns {
            let column = &def.columns[*place];
            let is_key = |index: &quorate_catalog::IndexDef| {
                (index.unique || index.id == IndexId::PRIMARY)
                    && matches!(index.columns.as_slice(), [only] if only.column == column.id)
            };
            let own = known.as_ref().and_then(|own| own.columns.get(&column.id));
            let unique = def.indexes.iter().any(is_key).then(|| rows.unwrap_or(UNKNOWN_ROWS));
            self.columns.insert(
                *col,
                Values {
                    distinct: unique.or(own.map(|own| own.distinct)),
                    nulls: own.map(|own| own.nulls),
                },
            );
        }
    }

    /// The rows of a table, if it has statistics.
    pub fn table_rows(&self, table: &Table) -> Option<f64> {
        self.rows.get(&table.def.id).copied().flatten()
    }

    /// The statistics of the one column that an expression is computed from.
    fn values(&self, expr: &Expr) -> Option<Values> {
        let columns = expr.columns();
        columns
            .first()
            .filter(|_| columns.len() == 1)
            .and_then(|col| self.columns.get(col))
            .copied()
    }

    /// The share of rows in which an expression has a given value.
    pub fn equal(&self, expr: &Expr) -> f64 {
        let own = self.values(expr);
        match own.and_then(|own| own.distinct) {
            Some(distinct) => (1.0 - own.and_then(|own| own.nulls).unwrap_or(0.0)) / distinct,
            None if expr.ty == quorate_types::PgType::Bool => 0.5,
            None => FEW,
        }
    }

    pub fn nulls(&self, expr: &Expr) -> f64 {
        self.values(expr).and_then(|own| own.nulls).unwrap_or(10.0 * FEW)
    }

    /// The number of groups that some keys make of so many rows.
    pub fn groups<'e>(&self, keys: impl IntoIterator<Item = &'e Expr>, rows: f64) -> f64 {
        keys.into_iter()
            .map(|key| 1.0 / self.equal(key).max(1e-12))
            .product::<f64>()
            .min(rows)
            .max(1.0)
    }

    /// The share of rows for which all conditions hold. The rows have the columns `own`.
    pub fn share<'e>(&self, conditions: impl IntoIterator<Item = &'e Expr>, own: &Cols) -> f64 {
        let mut bounded = Vec::new();
        let share = |condition: &'e Expr| match &condition.kind {
            Kind::Compare(CompareOp::Lt | CompareOp::Le | CompareOp::Gt | CompareOp::Ge) => {
                let value = &condition.args[0];
                let is_second = bounded.contains(&value);
                bounded.push(value);
                if is_second { FEW / BOUNDED } else { BOUNDED }
            }
            _ => self.share_of(condition, own),
        };
        conditions.into_iter().map(share).product()
    }

    #[recursive::recursive]
    fn share_of(&self, condition: &Expr, own: &Cols) -> f64 {
        let args = condition.args.as_slice();
        let equal = || {
            let sides = args.iter().filter(|side| super::pushdown::reads_any(side, own));
            sides.map(|side| self.equal(side)).reduce(f64::min).unwrap_or(1.0)
        };
        match &condition.kind {
            Kind::Const(value) => {
                f64::from(u8::from(*value == quorate_types::keyenc::Datum::Bool(true)))
            }
            Kind::And => self.share(args, own),
            Kind::Or => 1.0 - args.iter().map(|arg| 1.0 - self.share_of(arg, own)).product::<f64>(),
            Kind::Not => 1.0 - self.share_of(&args[0], own),
            Kind::Compare(CompareOp::Eq) | Kind::Same => equal(),
            Kind::Compare(CompareOp::Ne) => 1.0 - equal(),
            Kind::In => (self.equal(&args[0]) * (args.len() - 1) as f64).min(1.0),
            Kind::AnyElement(CompareOp::Eq) => (self.equal(&args[0]) * ELEMENTS).min(1.0),
            Kind::IsNull => self.nulls(&args[0]),
            _ => SOME,
        }
    }
}

/// The cost of sorting so many rows.
pub(super) fn sorting(rows: f64) -> f64 {
    rows * (1.0 + 0.05 * rows.max(2.0).log2())
}
