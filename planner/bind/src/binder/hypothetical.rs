//! `rank(x) WITHIN GROUP (ORDER BY k)` and its like: the rank that a further row would have. They
//! are computed from counts of the rows that sort before it.

use quorate_types::PgType;
use quorate_types::error::{Mention, SqlError, SqlResult, SqlState};

use super::Binder;
use crate::tree::{AggregateCall, CompareOp, Expr, SortKey};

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
        // Peers count as rows before it only for the cumulative distribution.
        let mut precedes = Expr::boolean(name == "cume_dist");
        for (SortKey { expr: key, direction }, value) in order.iter().zip(values).rev() {
            let value = if value.ty == PgType::Unknown {
                self.convert(value, key.ty.without_modifier(), false)?
            } else {
                value
            };
            let op = if direction.descending { CompareOp::Gt } else { CompareOp::Lt };
            let (null, other) = if direction.nulls_first { (key, &value) } else { (&value, key) };
            let by_null =
                Expr::all(vec![null.clone().is_null(), other.clone().is_null().negated()]);
            let ties = Expr::test(
                crate::tree::Kind::Same,
                self.comparable("=", key.clone(), value.clone())?,
            );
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
}
