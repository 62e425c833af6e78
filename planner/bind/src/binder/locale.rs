//! Applies the locale of the database wherever texts without a collation of their own are ordered.

use quorate_types::array::element_of;
use quorate_types::collation::{Collated, DEFAULT};
use quorate_types::error::SqlResult;
use quorate_types::{PgType, RowType};

use super::Binder;
use crate::tree::{AggregateCall, Expr, Kind, SortKey};

/// The name in a [`Kind::Collate`] that stands for the `"C"` of a column. It is not explicit.
pub(super) const IMPLICIT_BYTEWISE: &str = "";

impl Binder<'_> {
    fn follows_locale(&self, ty: PgType) -> bool {
        self.locale.is_some()
            && (ty.ordered_by(self.locale) != ty
                || RowType::in_type(ty)
                    .is_some_and(|row| row.types().any(|ty| self.follows_locale(ty))))
    }

    /// Whether a text is made of one whose collation orders by bytes, such as `"C"`.
    #[recursive::recursive]
    pub(super) fn is_bytewise(&self, expr: &Expr) -> bool {
        let text = element_of(expr.ty).unwrap_or(expr.ty);
        let is_by_type =
            text == PgType::Name || Collated::in_type(text).is_some_and(Collated::is_bytewise);
        match &expr.kind {
            _ if self.locale.is_none() => false,
            Kind::Collate(name) => name != DEFAULT,
            _ if is_by_type || !self.follows_locale(expr.ty) => is_by_type,
            _ if let Some(name) = self.collation_of(expr) => name != DEFAULT,
            Kind::Column(col) => self.facts[col.index()].is_bytewise,
            Kind::Subquery(subquery) => self.is_bytewise(&subquery.value),
            Kind::Row => false,
            _ => expr.args.iter().any(|arg| self.is_bytewise(arg)),
        }
    }

    /// Wraps a text in its collation, where [`super::sharing::operand_for`] finds it. A
    /// [`Kind::Operand`] has only a type, which lacks `"C"` and whether a collation is explicit.
    pub(super) fn with_collation_outside(&self, value: Expr) -> Expr {
        let implicit = || self.is_bytewise(&value).then(|| String::from(IMPLICIT_BYTEWISE));
        match self.collation_of(&value).or_else(implicit) {
            Some(name) if !matches!(value.kind, Kind::Collate(_)) => {
                Expr::new(Kind::Collate(name), value.ty, vec![value])
            }
            _ => value,
        }
    }

    fn in_locale(&mut self, value: Expr) -> SqlResult<Expr> {
        let Some(row) = RowType::in_type(value.ty).filter(|_| self.follows_locale(value.ty)) else {
            return Ok(value.ordered_by(self.locale));
        };
        let written = (value.kind == Kind::Row).then(|| value.args.clone());
        let fields = written.unwrap_or_else(|| row.types().map(Expr::null).collect());
        let fields = fields.into_iter().map(|field| self.ordered(field));
        let fields = fields.collect::<SqlResult<_>>()?;
        let ordered = self.numbered_row(fields)?;
        if value.kind == Kind::Row { Ok(ordered) } else { self.convert(value, ordered.ty, false) }
    }

    /// A value in the type in which it is sorted.
    pub(super) fn ordered(&mut self, value: Expr) -> SqlResult<Expr> {
        if self.is_bytewise(&value) { Ok(value) } else { self.in_locale(value) }
    }

    /// Values of one type in the type in which they are compared with each other.
    pub(super) fn ordered_together(&mut self, values: &mut [Expr]) -> SqlResult<()> {
        if !values.iter().all(|value| self.follows_locale(value.ty)) {
            return Ok(());
        }
        let explicit = values.iter().find_map(|value| self.collation_of(value));
        let has_bytewise = || values.iter().any(|value| self.is_bytewise(value));
        if !explicit.map_or_else(has_bytewise, |name| name != DEFAULT) {
            for value in values {
                *value = self.in_locale(std::mem::take(value))?;
            }
        }
        Ok(())
    }

    pub(super) fn ordered_keys(&mut self, keys: Vec<SortKey>) -> SqlResult<Vec<SortKey>> {
        keys.into_iter().map(|key| Ok(SortKey { expr: self.ordered(key.expr)?, ..key })).collect()
    }

    /// Orders the argument of `min` or `max`, and returns the type of the result then.
    pub(super) fn ordered_extreme(
        &mut self,
        name: &str,
        args: &mut [Expr],
        ty: PgType,
    ) -> SqlResult<PgType> {
        match (name, args) {
            ("min" | "max", [value]) if self.follows_locale(ty) && !self.is_bytewise(value) => {
                *value = self.in_locale(std::mem::take(value))?;
                Ok(value.ty)
            }
            _ => Ok(ty),
        }
    }

    /// Orders what an aggregate sorts. With `DISTINCT`, a list comes out sorted.
    pub(super) fn ordered_aggregate(&mut self, call: &mut AggregateCall) -> SqlResult<()> {
        let is_sorted = call.is_distinct
            && call.order.is_empty()
            && quorate_functions::aggregates::collects(call.name);
        if let Some(value) = call.args.first().filter(|value| !value.is_volatile())
            && is_sorted
            && self.follows_locale(value.ty)
        {
            call.order.push(SortKey { expr: value.clone(), direction: Default::default() });
        }
        call.order = self.ordered_keys(std::mem::take(&mut call.order))?;
        call.ty = self.ordered_extreme(call.name, &mut call.args, call.ty)?;
        Ok(())
    }
}
