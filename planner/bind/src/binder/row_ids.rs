//! The system column `ctid`, and comparisons of its values.
//!
//! Two values are equal if their keys are, unless they have different versions. The keys are
//! compared by themselves, so that the planner can look rows up and join by them.

use quorate_functions::row_ids::{CTID, KEY, NUMBERED, VERSIONS_AGREE};
use quorate_types::PgType;
use quorate_types::array::{PgArray, array_of};
use quorate_types::error::SqlResult;
use quorate_types::keyenc::Datum;
use quorate_types::simple::row_id::{RowId, TID};
use sqlparser::ast;

use super::Binder;
use super::operators::Written;
use super::query::Bound;
use super::sharing::{operand_for, share};
use crate::tree::{AggregateCall, Col, CompareOp, Expr, Kind, Op, Rel, Subquery, SubqueryKind};

/// Whether a value is the `ctid` of a table. Its arguments are the key and the version.
fn is_ctid(value: &Expr) -> bool {
    value.calls(CTID)
}

/// Whether the sides of an `IN` are a table's `ctid`, perhaps with its `tableoid`, and such values.
pub(super) fn name_rows(left: &[Expr], right: &[Expr]) -> bool {
    let fits = |(left, right): (&Expr, &Expr)| {
        left.ty == right.ty && (is_ctid(left) || left.ty == PgType::Oid)
    };
    left.iter().any(is_ctid) && left.iter().zip(right).all(fits)
}

fn may_repeat(value: &Expr) -> bool {
    !value.has_subquery() && !value.is_volatile()
}

impl Binder<'_> {
    /// The `ctid` of a row.
    pub(super) fn ctid(&mut self, key: Col, version: Expr) -> SqlResult<Expr> {
        self.plain_call(CTID, vec![self.column(key), version])
    }

    fn key_in(&mut self, value: &Expr) -> SqlResult<Expr> {
        match is_ctid(value) {
            true => Ok(value.args[0].clone()),
            false => self.plain_call(KEY, vec![value.clone()]),
        }
    }

    /// The value itself, or the `ctid` that it stands for as a page and an offset.
    fn numbered(&mut self, value: Expr) -> SqlResult<Expr> {
        let constant = value.as_const().and_then(|value| value.bytes().ok()).map(RowId::of);
        match is_ctid(&value) || constant.is_some_and(|id| !matches!(id, RowId::Place(..))) {
            true => Ok(value),
            false => self.plain_call(NUMBERED, vec![value]),
        }
    }

    fn same_version(&mut self, both: Vec<Expr>) -> SqlResult<Expr> {
        let keys = [self.key_in(&both[0])?, self.key_in(&both[1])?];
        let same_row = Expr::test(Kind::Compare(CompareOp::Eq), keys);
        Ok(Expr::all(vec![same_row, self.plain_call(VERSIONS_AGREE, both)?]))
    }

    /// A comparison of two values of `tid`.
    pub(super) fn compare_row_ids(&mut self, op: CompareOp, both: [Expr; 2]) -> SqlResult<Expr> {
        let [left, right] = both;
        match op {
            CompareOp::Eq if is_ctid(&right) && !is_ctid(&left) => {
                self.compare_row_ids(op, [right, left])
            }
            // The result of a subquery is read twice, and still finds its row by the key.
            CompareOp::Eq
                if is_ctid(&left) && right.has_subquery() && right.columns().is_empty() =>
            {
                let col = self.column_for("ctid", &right);
                let rows = (Rel::default().compute(vec![(col, right)]), vec![self.column(col)]);
                self.over_rows(vec![left], &Written::built_in("="), rows, SubqueryKind::Any, false)
            }
            CompareOp::Eq => match vec![self.numbered(left)?, self.numbered(right)?] {
                both if both.iter().all(may_repeat) => self.same_version(both),
                both => share(both, |both| self.same_version(both)),
            },
            CompareOp::Ne => self.compare_row_ids(CompareOp::Eq, [left, right]).map(Expr::negated),
            _ => Ok(Expr::test(Kind::Compare(op), [self.key_in(&left)?, self.key_in(&right)?])),
        }
    }

    /// `IN` for sides that [`name_rows`]. The values are grouped by their keys, so that the planner
    /// can look each row up once.
    pub(super) fn row_among(
        &mut self,
        left: Vec<Expr>,
        rel: Rel,
        right: Vec<Expr>,
    ) -> SqlResult<Expr> {
        let mut args = Vec::new();
        let mut keys = Vec::new();
        let mut calls = Vec::new();
        let mut tests = Vec::new();
        for (left, mut right) in left.into_iter().zip(right) {
            let mut left = operand_for(left, &mut args);
            if is_ctid(&left) {
                right = self.numbered(right)?;
                let call = AggregateCall::plain("array_agg", vec![right.clone()], array_of(TID)?);
                let versions = self.new_column("versions", call.ty);
                calls.push((versions, call));
                tests.push(
                    self.plain_call(VERSIONS_AGREE, vec![left.clone(), self.column(versions)])?,
                );
                (left, right) = (self.key_in(&left)?, self.key_in(&right)?);
            }
            let key = self.new_column("key", right.ty);
            keys.push((key, right));
            tests.push(Expr::test(Kind::Compare(CompareOp::Eq), [left, self.column(key)]));
        }
        let rel = rel.then(Op::Aggregate { keys, calls, sets: None });
        let subquery = Subquery { kind: SubqueryKind::Any, rel, value: Expr::all(tests) };
        Ok(Expr::test(Kind::Subquery(Box::new(subquery)), args))
    }

    /// `IS NOT DISTINCT FROM`
    pub(super) fn same_row_ids(&mut self, both: [Expr; 2]) -> SqlResult<Expr> {
        share(both.into(), |both| {
            let equal = self.compare_row_ids(CompareOp::Eq, [both[0].clone(), both[1].clone()])?;
            let are_null = Expr::all(both.into_iter().map(Expr::is_null).collect());
            Ok(Expr::test(Kind::Coalesce, [equal, are_null]))
        })
    }

    /// `value op ANY (array)`, or `ALL`.
    pub(super) fn row_id_in_array(
        &mut self,
        value: Expr,
        symbol: &str,
        mut array: Expr,
        is_all: bool,
    ) -> SqlResult<Expr> {
        // An array that is NULL has no elements, but makes the result NULL, as a NULL in it does.
        if !array.calls("pg_array") {
            let unknown = Expr::constant(PgArray::of(vec![Datum::Null]).datum(TID)?, array.ty);
            array = Expr::new(Kind::Coalesce, array.ty, vec![array, unknown]);
        }
        let call = self.set_call("unnest", vec![array])?;
        let element = self.column(call.column);
        let rows = (Rel::leaf(Op::Sets(vec![call], None)), vec![element]);
        self.over_rows(vec![value], &Written::built_in(symbol), rows, SubqueryKind::Any, is_all)
    }

    /// `ctid IN (query)` below a `NOT` or an `OR`, where the planner needs plain equalities to
    /// keep the values in a set: one of whole values, and one for the values without a version.
    pub(super) fn ctid_in_sets(
        &mut self,
        left: &[Expr],
        query: &ast::Query,
    ) -> SqlResult<Option<Expr>> {
        if left.iter().filter(|value| is_ctid(value)).count() != 1 {
            return Ok(None);
        }
        let mut tests = Vec::new();
        for has_version in [true, false] {
            let Bound { rel, outputs, .. } = self.subquery(query)?;
            let right = Vec::from_iter(outputs.into_iter().map(|output| output.expr));
            if rel.is_volatile() || right.len() != left.len() || !name_rows(left, &right) {
                return Ok(None);
            }
            let mut args = Vec::new();
            let mut equalities = Vec::new();
            for (left, right) in left.iter().zip(right) {
                let right = if is_ctid(left) { self.numbered(right)? } else { right };
                let left = if is_ctid(left) && !has_version { &left.args[0] } else { left };
                let both = [operand_for(left.clone(), &mut args), right];
                equalities.push(Expr::test(Kind::Compare(CompareOp::Eq), both));
            }
            let subquery = Subquery { kind: SubqueryKind::Any, rel, value: Expr::all(equalities) };
            tests.push(Expr::test(Kind::Subquery(Box::new(subquery)), args));
        }
        Ok(Some(Expr::any(tests)))
    }

    /// Binds an operand of `NOT` or `OR`. The planner cannot make a join of an `IN` there.
    pub(super) fn inner_condition(&mut self, expr: &ast::Expr, name: &str) -> SqlResult<Expr> {
        let before = std::mem::replace(&mut self.level().is_in_inner_condition, true);
        let bound = self.condition(expr, name);
        self.level().is_in_inner_condition = before;
        bound
    }
}
