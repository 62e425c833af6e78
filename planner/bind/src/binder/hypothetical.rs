//! `rank(x) WITHIN GROUP (ORDER BY k)` and its like: the rank that a further row would have. They
//! are computed from counts of the rows that sort before it.

use quorate_types::PgType;
use quorate_types::collation::Origin;
use quorate_types::error::{Mention, SqlError, SqlResult, SqlState};

use super::Binder;
use super::derivation::with_collation;
use crate::tree::{AggregateCall, Col, CompareOp, Expr, Kind, SortKey};

impl Binder<'_> {
    pub(super) fn hypothetical(
        &mut self,
        name: &str,
        values: Vec<Expr>,
        order: &[SortKey],
        filter: Option<Expr>,
    ) -> SqlResult<Expr> {
        if values.len() != order.len() {
            return Err(SqlError::new(
                SqlState::UNDEFINED_FUNCTION,
                format!("function {name} needs one direct argument for each ordering column"),
            )
            .about(Mention::Function, name));
        }
        let parts = values.iter().chain(order.iter().map(|key| &key.expr)).chain(&filter);
        let level =
            self.level_of(&parts.flat_map(Expr::columns).collect(), "aggregate functions")?;
        // Peers count as rows before it only for the cumulative distribution.
        let mut precedes = Expr::boolean(name == "cume_dist");
        for (SortKey { expr: key, direction }, value) in order.iter().zip(values).rev() {
            let value = if value.ty == PgType::Unknown {
                self.convert(value, key.ty.without_modifier(), false)?
            } else {
                self.direct_argument(value, level)
            };
            let op = if direction.descending { CompareOp::Gt } else { CompareOp::Lt };
            let (null, other) = if direction.nulls_first { (key, &value) } else { (&value, key) };
            let by_null =
                Expr::all(vec![null.clone().is_null(), other.clone().is_null().negated()]);
            let ties = Expr::test(Kind::Same, self.comparable("=", key.clone(), value.clone())?);
            precedes = Expr::any(vec![
                self.compare(op, key.clone(), value)?,
                by_null,
                Expr::all(vec![ties, precedes]),
            ]);
        }
        let keys = self.numbered_row(order.iter().map(|key| key.expr.clone()).collect())?;
        let is_dense = name == "dense_rank";
        let count = |filter| AggregateCall {
            name: "count",
            args: Vec::from_iter(is_dense.then(|| keys.clone())),
            ty: PgType::Int8,
            is_distinct: is_dense,
            filter,
            order: Vec::new(),
            fold: None,
        };
        let before = self.register(count(Some(Expr::all(
            filter.clone().into_iter().chain([precedes]).collect(),
        ))))?;
        if matches!(name, "rank" | "dense_rank") {
            return self.operator("+", before, Expr::int(1));
        }
        let all = self.register(count(filter))?;
        let (before, all) = match name {
            "cume_dist" => {
                (self.operator("+", before, Expr::int(1))?, self.operator("+", all, Expr::int(1))?)
            }
            _ => (before, self.call("greatest", vec![all, Expr::int(1)])?),
        };
        let before = self.cast(before, PgType::Float8)?;
        self.operator("/", before, all)
    }

    /// A placeholder for an argument that reads the keys of the groups at a level, since its value
    /// depends on the grouping set.
    fn direct_argument(&mut self, value: Expr, level: usize) -> Expr {
        if !value.columns().iter().any(|col| self.facts[col.index()].level == level) {
            return value;
        }
        let known = self.levels[level].direct.iter().find(|(_, known)| *known == value);
        let col = known.map(|(col, _)| *col).unwrap_or_else(|| {
            let col = self.column_for("direct", &value);
            self.facts[col.index()].level = level;
            self.levels[level].direct.push((col, value.clone()));
            col
        });
        match self.collation_of(&value) {
            derived if derived.origin == Origin::Explicit => {
                with_collation(Expr::column(col, value.ty), derived)
            }
            _ => Expr::column(col, value.ty),
        }
    }

    /// Replaces the placeholders in the calls of a query. With grouping sets, a call becomes one
    /// for each set; the returned values choose among those.
    pub(super) fn fill_direct_arguments(
        &mut self,
        calls: &mut Vec<(Col, AggregateCall)>,
        keys: &[(Col, Expr)],
        sets: Option<(&[Vec<usize>], Col)>,
    ) -> Vec<(Col, Expr)> {
        let direct = std::mem::take(&mut self.level().direct);
        let filled = |call: &AggregateCall, set: Option<&Vec<usize>>| {
            let mut in_set = |part: &Expr| {
                let place = keys.iter().position(|(_, key)| key == part)?;
                Some(if set?.contains(&place) { part.clone() } else { Expr::null(part.ty) })
            };
            let mut value_of = |part: &Expr| {
                let (_, value) = direct.iter().find(|(col, _)| part.as_column() == Some(*col))?;
                let mut value = value.clone();
                value.replace(&mut in_set);
                Some(value)
            };
            let mut call = call.clone();
            call.filter.iter_mut().for_each(|filter| filter.replace(&mut value_of));
            call
        };
        let mut chosen = Vec::new();
        for (col, call) in std::mem::take(calls) {
            let whole = filled(&call, None);
            let Some((sets, number)) = sets.filter(|_| !direct.is_empty() && whole != call) else {
                calls.push((col, whole));
                continue;
            };
            let first = calls.len();
            let mut branches = Vec::new();
            for (place, set) in (0..).zip(sets) {
                let variant = filled(&call, Some(set));
                let known = calls[first..].iter().find(|(_, known)| *known == variant);
                let result = known.map(|(known, _)| *known).unwrap_or_else(|| {
                    let result = self.new_column(call.name, call.ty);
                    calls.push((result, variant));
                    result
                });
                let both = [self.column(number), Expr::int(place)];
                branches.push(Expr::test(Kind::Compare(CompareOp::Eq), both));
                branches.push(self.column(result));
            }
            branches.push(Expr::null(call.ty));
            chosen.push((col, Expr::new(Kind::Case, call.ty, branches)));
        }
        chosen
    }
}
