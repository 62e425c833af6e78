//! The condition that the rows of a partition satisfy.

use quorate_catalog::TableDef;
use quorate_catalog::partitions::{Bound, Edge};
use quorate_types::error::SqlResult;
use quorate_types::keyenc::Datum;
use quorate_types::{FormatSettings, PgType, style};

use super::Binder;
use crate::tree::{Col, CompareOp, Expr, Kind};

impl Binder<'_> {
    /// Whether a row is within the bounds of a partition and of its ancestors; `None` for another
    /// table. The condition is never NULL.
    pub(super) fn partition_bound(
        &mut self,
        def: &TableDef,
        row: &[Col],
    ) -> SqlResult<Option<Expr>> {
        let catalog = self.context.catalog;
        let mut table = def;
        let mut all = Vec::new();
        let of_database = self.locale;
        while let Some(of) = &table.partition_of
            && let Some(parent) = catalog.table_by_id(of.parent)
            && let Some(by) = &parent.partitioning
        {
            // A restore may have moved the table from a database with another locale.
            self.locale = parent.locale;
            let key = |sql: &String| {
                let place = "partition key expressions";
                let item = self.row_item(def, row);
                self.as_computed_in(by.computed_in, |binder| {
                    binder.fixed_expr((sql, place), item, Self::declared_value)
                })
            };
            let keys: Vec<Expr> = by.keys.iter().map(key).collect::<SqlResult<_>>()?;
            let needs_of_keys = self.accesses.len();
            if of.bound == Bound::Default {
                let others = catalog.partitions(parent.id).filter(|other| other.id != table.id);
                let others = others.filter_map(|other| other.partition_of.as_ref());
                let others = others.map(|other| self.within(&other.bound, &keys));
                all.push(Expr::any(others.collect::<SqlResult<_>>()?).negated());
            } else {
                all.push(self.within(&of.bound, &keys)?);
            }
            // As in an index, keys are compared without the privilege on an operator.
            self.accesses.truncate(needs_of_keys);
            table = parent;
        }
        self.locale = of_database;
        all.reverse();
        Ok((!all.is_empty()).then(|| Expr::all(all)))
    }

    /// A value of a bound, which is stored as a literal in the default styles.
    fn bound_value(&mut self, sql: &str, key: &Expr) -> SqlResult<Expr> {
        style::with(FormatSettings::default(), || {
            self.stored_expr((sql, "partition bounds"), None, |binder, expr| {
                let value = binder.expr(expr)?;
                binder.convert(value, key.ty.without_modifier(), false)
            })
        })
    }

    fn within(&mut self, bound: &Bound, keys: &[Expr]) -> SqlResult<Expr> {
        let mut all: Vec<Expr> = keys.iter().map(|key| key.clone().is_null().negated()).collect();
        match bound {
            Bound::Range(from, to) => {
                all.push(self.beyond(keys, from, CompareOp::Ge)?);
                all.push(self.beyond(keys, to, CompareOp::Lt)?);
                Ok(Expr::all(all))
            }
            Bound::List(values) => {
                let mut alternatives = Vec::new();
                let mut listed = Vec::new();
                for sql in values {
                    match self.bound_value(sql, &keys[0])? {
                        Expr { kind: Kind::Const(Datum::Null), ty: _, args: _ } => {
                            alternatives.push(keys[0].clone().is_null());
                        }
                        value => {
                            listed.push(self.compare(CompareOp::Eq, keys[0].clone(), value)?)
                        }
                    }
                }
                all.push(Expr::any(listed));
                alternatives.push(Expr::all(all));
                Ok(Expr::any(alternatives))
            }
            Bound::Hash(modulus, remainder) => {
                let number = |value: &u64| Expr::constant(Datum::Int(*value as i64), PgType::Int8);
                let hash = self.call("pg_row_hash", [&[number(modulus)], keys].concat())?;
                self.compare(CompareOp::Eq, hash, number(remainder))
            }
            Bound::Default => Ok(Expr::boolean(false)),
        }
    }

    /// The comparison of the keys with one end of a range: `>=` with the lower, `<` with the upper.
    fn beyond(&mut self, keys: &[Expr], edges: &[Edge], op: CompareOp) -> SqlResult<Expr> {
        let is_lower = op == CompareOp::Ge;
        let (Some((key, rest)), Some(edge)) = (keys.split_first(), edges.first()) else {
            return Ok(Expr::boolean(is_lower));
        };
        let Edge::Value(sql) = edge else {
            return Ok(Expr::boolean(is_lower == (*edge == Edge::Min)));
        };
        let value = self.bound_value(sql, key)?;
        if rest.is_empty() {
            return self.compare(op, key.clone(), value);
        }
        let strict = if is_lower { CompareOp::Gt } else { CompareOp::Lt };
        let equal = self.compare(CompareOp::Eq, key.clone(), value.clone())?;
        let later = Expr::all(vec![equal, self.beyond(rest, &edges[1..], op)?]);
        Ok(Expr::any(vec![self.compare(strict, key.clone(), value)?, later]))
    }
}
