//! `IN` with a list of values.

use quorate_functions::resolve::common::common_type;
use quorate_types::error::SqlResult;
use quorate_types::simple::row_id::TID;
use quorate_types::{PgType, RowType};
use sqlparser::ast;

use super::Binder;
use super::calls::row_arguments;
use super::expr::unnested;
use super::operators::{Side, Written};
use super::sharing::{share, share_unless_volatile};
use crate::tree::{Col, CompareOp, Expr, Kind};

/// Whether a value is a row constructor that is cast to a composite type. Unlike `=`, `IN` still
/// compares it field by field, so a NULL field makes the result NULL.
fn is_cast_row(written: &ast::Expr, value: &Expr) -> bool {
    let ast::Expr::Cast { expr, kind: _, data_type: _, array: _, format: _ } = unnested(written)
    else {
        return false;
    };
    let is_constructor = match unnested(expr) {
        ast::Expr::Function(call) => row_arguments(call).is_some(),
        other => matches!(other, ast::Expr::Tuple(_)),
    };
    is_constructor && RowType::in_type(value.ty).is_some()
}

impl<'a> Binder<'a> {
    /// As in PostgreSQL, a column of an outer query counts as a constant.
    fn is_constant_item(&self, item: &Expr) -> bool {
        let is_outer = |col: &Col| self.facts[col.index()].level + 1 < self.levels.len();
        item.columns().iter().all(is_outer)
    }

    fn field_values(&mut self, row: Expr) -> SqlResult<Vec<Expr>> {
        Ok(self.all_fields(row)?.into_iter().map(|field| field.expr).collect())
    }

    fn row_in_list(
        &mut self,
        fields: Vec<Expr>,
        op: &Written<'a>,
        list: &[ast::Expr],
    ) -> SqlResult<Expr> {
        let fields = fields.into_iter().map(|field| self.shareable(field)).collect();
        share(fields, |fields| {
            let equal = |item| match self.side(item)? {
                Side::Fields(others) => {
                    self.compare_rows((op, CompareOp::Eq), fields.clone(), others)
                }
                Side::Value(other) if is_cast_row(item, &other) => {
                    let others = self.field_values(other)?;
                    self.compare_rows((op, CompareOp::Eq), fields.clone(), others)
                }
                Side::Value(other) => {
                    let row = self.numbered_row(fields.clone())?;
                    self.compare_by((op, CompareOp::Eq), row, other)
                }
            };
            Ok(Expr::any(list.iter().map(equal).collect::<SqlResult<_>>()?))
        })
    }

    /// PostgreSQL puts several constants of the row's type into an array, whose elements it
    /// compares as whole values.
    fn cast_row_in_list(
        &mut self,
        row: Expr,
        op: &Written<'a>,
        list: &[ast::Expr],
    ) -> SqlResult<Expr> {
        let items = list.iter().map(|item| self.side(item)).collect::<SqlResult<Vec<_>>>()?;
        let is_constant = |item: &Side| match item {
            Side::Value(value) => self.is_constant_item(value),
            Side::Fields(fields) => fields.iter().all(|field| self.is_constant_item(field)),
        };
        let are_constant = Vec::from_iter(items.iter().map(is_constant));
        let constants = Vec::from_iter(items.iter().filter(|item| is_constant(item)));
        let has_type = |item: &&Side| match item {
            Side::Value(value) => [row.ty, PgType::Unknown].contains(&value.ty),
            Side::Fields(_) => false,
        };
        let has_array = constants.len() > 1 && constants.iter().all(has_type);
        share_unless_volatile(row, |row| {
            let equal = |((item, written), is_constant): ((Side, _), bool)| {
                let is_in_array = has_array && is_constant;
                let others = match item {
                    Side::Fields(others) => others,
                    Side::Value(other) if !is_in_array && is_cast_row(written, &other) => {
                        self.field_values(other)?
                    }
                    Side::Value(other) => {
                        return self.compare_by((op, CompareOp::Eq), row.clone(), other);
                    }
                };
                let fields = self.field_values(row.clone())?;
                self.compare_rows((op, CompareOp::Eq), fields, others)
            };
            let items = items.into_iter().zip(list).zip(are_constant);
            Ok(Expr::any(items.map(equal).collect::<SqlResult<_>>()?))
        })
    }

    /// Whether a value is among the items. `op` is `=`, or `<>` for `NOT IN`.
    pub(super) fn in_list(
        &mut self,
        written: &ast::Expr,
        op: &Written<'a>,
        list: &[ast::Expr],
    ) -> SqlResult<Expr> {
        let value = match self.side(written)? {
            Side::Value(value) => self.shareable(value),
            Side::Fields(fields) => return self.row_in_list(fields, op, list),
        };
        if is_cast_row(written, &value) {
            return self.cast_row_in_list(value, op, list);
        }
        let items = self.exprs(list)?;
        if value.ty == TID {
            let items = items.into_iter().map(|item| self.comparable("=", item, Expr::null(TID)));
            let items = items.map(|both| Ok(both?[0].clone())).collect::<SqlResult<_>>()?;
            let array = self.plain_call("pg_array", items)?;
            return self.row_id_in_array(value, "=", array, false);
        }
        let (mut constants, mut others): (Vec<_>, Vec<_>) =
            items.into_iter().partition(|item| self.is_constant_item(item));
        // Several constants take the type that they and the value have in common.
        let args: Vec<_> = [&value].into_iter().chain(&constants).map(Expr::as_arg).collect();
        let common = common_type("IN", &args)
            .ok()
            .filter(|ty| constants.len() > 1 && RowType::in_type(*ty).is_none());
        let mut common = common.map(|ty| ty.without_modifier());
        let is_users = |ty: &mut PgType| {
            self.needs_users_code(&op.candidates, &op.symbol, [&value, &Expr::null(*ty)])
        };
        if let Some(ty) = common.take_if(is_users) {
            let typed = constants.into_iter().map(|item| self.convert(item, ty, false));
            constants = typed.collect::<SqlResult<_>>()?;
        }
        let Some(ty) = common else {
            constants.append(&mut others);
            return share_unless_volatile(value, |value| {
                self.equals_any(value, op, constants).map(Expr::any)
            });
        };
        let list = |binder: &mut Self, value: Expr| {
            let [value, wanted] = binder.comparable("=", value, Expr::null(ty))?;
            let mut args = vec![value];
            for item in constants {
                let is_exact = item.ty != PgType::Unknown && matches!(ty, PgType::Numeric(_));
                let item = if is_exact { item } else { binder.convert(item, ty, false)? };
                args.push(binder.comparable("=", item, wanted.clone()).map(|[item, _]| item)?);
            }
            Ok(Expr::test(Kind::In, args))
        };
        if others.is_empty() {
            return list(self, value);
        }
        share_unless_volatile(value, |value| {
            let listed = list(self, value.clone())?;
            Ok(Expr::any([vec![listed], self.equals_any(value, op, others)?].concat()))
        })
    }

    fn equals_any(
        &mut self,
        value: &Expr,
        op: &Written<'a>,
        items: Vec<Expr>,
    ) -> SqlResult<Vec<Expr>> {
        items
            .into_iter()
            .map(|item| self.compare_by((op, CompareOp::Eq), value.clone(), item))
            .collect()
    }
}
