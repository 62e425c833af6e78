//! The statistics of one table, and how many of its rows a condition keeps.

use std::collections::BTreeMap;

use datafusion::logical_expr::{BinaryExpr, Expr, Operator};
use quorate_catalog::{ColumnId, TableDef};

use super::estimate::{Estimate, SOME};

/// The share of rows that are equal to a value, or between two, if no more is known: PostgreSQL's.
const FEW: f64 = 0.005;

/// The elements that an array is taken to have: as in PostgreSQL.
const ELEMENTS: f64 = 10.0;

/// Figures that differ by less than this factor give the same plans, more or less.
const ALIKE: f64 = 1.1;

/// The statistics of a column, estimated from a sample.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct ColumnStatistics {
    /// Different values, one at least.
    pub distinct: f64,
    /// The share of NULLs.
    pub nulls: f64,
}

/// What is known of the rows of a table.
#[derive(Debug, Clone, PartialEq)]
pub struct TableStatistics {
    /// The number of rows when the statistics were gathered.
    pub rows: f64,
    pub(super) columns: BTreeMap<ColumnId, ColumnStatistics>,
}

impl TableStatistics {
    /// Whether two sets of statistics are so similar that plans need not be rebuilt.
    pub(super) fn is_like(&self, other: &Self) -> bool {
        let near = |a: f64, b: f64| a.max(b) <= a.min(b) * ALIKE;
        let alike = |(a, b): (&ColumnStatistics, &ColumnStatistics)| {
            near(a.distinct, b.distinct) && near(1.0 + a.nulls, 1.0 + b.nulls)
        };
        near(self.rows, other.rows)
            && self.columns.keys().eq(other.columns.keys())
            && self.columns.values().zip(other.columns.values()).all(alike)
    }

    /// The columns at these places of the table, of the rows for which all conditions hold.
    pub fn estimate<'a>(
        &self,
        table: &TableDef,
        conjuncts: impl IntoIterator<Item = &'a Expr>,
        places: impl IntoIterator<Item = usize>,
    ) -> Estimate {
        let mut share = 1.0;
        let mut bounded: Vec<(ColumnId, bool)> = Vec::new();
        for conjunct in conjuncts {
            let bound = bound_of(table, conjunct);
            share *= match bound {
                Some((column, is_lower)) if bounded.contains(&(column, !is_lower)) => FEW / SOME,
                _ => self.share(table, conjunct),
            };
            bounded.extend(bound);
        }
        let of = |place: usize| Some(self.columns.get(&table.columns.get(place)?.id)?.distinct);
        Estimate::new(self.rows * share, places.into_iter().map(of))
    }

    /// The share of the rows for which a condition holds.
    fn share(&self, table: &TableDef, condition: &Expr) -> f64 {
        let of = |expr: &Expr| self.columns.get(&column_of(table, expr)?);
        let equal = |expr: &Expr| of(expr).map(|own| (1.0 - own.nulls) / own.distinct);
        let nulls = |expr: &Expr| of(expr).map_or(FEW, |own| own.nulls);
        let unless = |negated: bool, share: f64| if negated { 1.0 - share } else { share };
        match condition {
            Expr::BinaryExpr(BinaryExpr { left, op, right }) => match op {
                Operator::And => self.share(table, left) * self.share(table, right),
                Operator::Or => {
                    1.0 - (1.0 - self.share(table, left)) * (1.0 - self.share(table, right))
                }
                Operator::Eq | Operator::NotEq => {
                    let share = equal(left).or_else(|| equal(right)).unwrap_or(FEW);
                    unless(*op == Operator::NotEq, share)
                }
                _ => SOME,
            },
            Expr::InList(list) => {
                let share = equal(&list.expr).unwrap_or(FEW) * list.list.len() as f64;
                unless(list.negated, share.min(1.0))
            }
            Expr::ScalarFunction(call)
                if let ("pg_any", [value, _, Expr::Literal(op, _)]) =
                    (call.name(), &*call.args)
                    && op.to_string() == "=" =>
            {
                (equal(value).unwrap_or(FEW) * ELEMENTS).min(1.0)
            }
            Expr::Between(between) => unless(between.negated, FEW),
            Expr::IsNull(value) => nulls(value),
            Expr::IsNotNull(value) => 1.0 - nulls(value),
            Expr::Not(inner) => 1.0 - self.share(table, inner),
            _ => SOME,
        }
    }
}

/// The column that an expression is computed from, if that is one alone.
fn column_of(table: &TableDef, expr: &Expr) -> Option<ColumnId> {
    let columns = expr.column_refs();
    let only = columns.iter().next().filter(|_| columns.len() == 1)?;
    table.columns.iter().find(|column| column.name == only.name).map(|column| column.id)
}

/// The column that a comparison bounds, and whether from below.
fn bound_of(table: &TableDef, condition: &Expr) -> Option<(ColumnId, bool)> {
    let Expr::BinaryExpr(BinaryExpr { left, op, right }) = condition else { return None };
    let is_lower = match op {
        Operator::Gt | Operator::GtEq => true,
        Operator::Lt | Operator::LtEq => false,
        _ => return None,
    };
    match (column_of(table, left), column_of(table, right)) {
        (Some(column), None) => Some((column, is_lower)),
        (None, Some(column)) => Some((column, !is_lower)),
        _ => None,
    }
}
