//! Gives texts the type of their collation wherever they are ordered.

use quorate_catalog::features::Feature;
use quorate_functions::sort_keys::JSONB_KEY;
use quorate_types::array::{array_of, element_of};
use quorate_types::collation::{Collated, CollationId};
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::{PgType, RowType};

use super::Binder;
use super::derivation::mismatch;
use super::sharing::share;
use crate::tree::{AggregateCall, Col, Expr, Kind, SortKey};

/// A value without the conversions that make it an argument or a sort key.
fn unconverted(mut value: &Expr) -> &Expr {
    while matches!(value.kind, Kind::Cast { is_explicit: false }) || value.calls(JSONB_KEY) {
        value = &value.args[0];
    }
    value
}

impl Binder<'_> {
    /// The order of a collation, unless it is that of bytes.
    fn order_of(&self, collation: CollationId) -> Option<Collated> {
        if collation == CollationId::Default { self.locale } else { collation.typed() }
    }

    /// Whether the fields of a row have to be ordered one by one.
    fn has_texts(&self, row: RowType) -> bool {
        self.locale.is_some()
            && row.types().any(|ty| {
                ty.ordered_by(self.locale) != ty
                    || RowType::in_type(ty).is_some_and(|inner| self.has_texts(inner))
                    || self.element_to_order(ty, self.locale).is_some()
            })
    }

    /// The element of an array that only expressions order by a collation. Indexes and the bounds
    /// of partitions order such an array by bytes.
    fn element_to_order(&self, ty: PgType, order: Option<Collated>) -> Option<PgType> {
        let element = element_of(ty)?;
        let has_texts = match RowType::in_type(element) {
            Some(row) => self.has_texts(row),
            None => ty.ordered_by(order) == ty && element.ordered_by(order) != element,
        };
        has_texts.then_some(element.without_modifier())
    }

    fn in_order(&mut self, value: Expr, collation: CollationId) -> SqlResult<Expr> {
        // A dump may have defined an order that is not followed.
        if let Some(named) =
            collation.typed().filter(|_| !self.purpose.fills && !self.reader.is_fixed)
        {
            let hint = "Write another COLLATE here, or give the column another collation.";
            named.collation().check_options().map_err(|error| error.with_hint(hint))?;
        }
        let order = self.order_of(collation);
        if let Some(element) = self.element_to_order(value.ty, order) {
            let ty = array_of(self.in_order(Expr::null(element), collation)?.ty)?;
            return Ok(Expr::new(Kind::Cast { is_explicit: false }, ty, vec![value]));
        }
        let Some(row) = RowType::in_type(value.ty).filter(|row| self.has_texts(*row)) else {
            return Ok(match value.ty {
                PgType::Name if order.is_some() => self.cast(value, PgType::Text)?,
                _ => value,
            }
            .ordered_by(order));
        };
        // The fields of a named type have the collations that it declares.
        let is_written = value.kind == Kind::Row && row.is_anonymous();
        let written = is_written.then(|| value.args.clone());
        let field = |(place, ty)| Expr::new(Kind::Field(place), ty, vec![Expr::null(row.ty())]);
        let fields = written.unwrap_or_else(|| row.types().enumerate().map(field).collect());
        let fields = fields.into_iter().map(|field| self.ordered(field));
        let fields = fields.collect::<SqlResult<_>>()?;
        let ordered = self.numbered_row(fields)?;
        if is_written { Ok(ordered) } else { self.convert(value, ordered.ty, false) }
    }

    /// A value in the type in which it is sorted.
    pub(super) fn ordered(&mut self, value: Expr) -> SqlResult<Expr> {
        let derived = self.collation_of(&value);
        match derived.rival.filter(|_| self.reader.depth == 0) {
            Some(rival) => Err(mismatch(derived, rival)),
            None => self.in_order(value, derived.collation),
        }
    }

    /// Values of one type in the type in which they are compared with each other.
    pub(super) fn ordered_together(&mut self, values: &mut [Expr]) -> SqlResult<()> {
        let collation = self.needed_collation(&*values, "string comparison")?;
        let mut first_row = None;
        for value in values {
            self.check_has_order(value)?;
            let plain = value.ty;
            *value = self.in_order(std::mem::take(value), collation)?;
            if RowType::in_type(plain).is_some() && (value.ty != plain || first_row.is_some()) {
                let ty = *first_row.get_or_insert(value.ty);
                *value = self.convert(std::mem::take(value), ty, false)?;
            }
        }
        Ok(())
    }

    /// The collation of the strings in a type's `jsonb`, unless its own keys have that order. A
    /// stored expression keeps the order of bytes until the upgrade has reviewed it.
    pub(super) fn order_of_jsonb(&self, ty: PgType) -> Option<Collated> {
        let is_earlier = self.reader.is_fixed && !Feature::CorrectedValues.is_in(self.computed_in);
        self.locale.filter(|_| !is_earlier && ty.has_jsonb())
    }

    /// What a value is sorted by, if its type's own keys have another order than PostgreSQL's.
    pub(super) fn sorted_by(&mut self, value: Expr) -> SqlResult<Expr> {
        let Some(order) = self.order_of_jsonb(value.ty) else { return Ok(value) };
        self.plain_call(JSONB_KEY, vec![value, Expr::constant(String::new(), order.ty())])
    }

    /// `greatest` or `least` of values that need [`Self::sorted_by`]. It chooses among rows of a
    /// key and a value.
    pub(super) fn extreme_by_keys(&mut self, name: &str, values: Vec<Expr>) -> SqlResult<Expr> {
        let ty = values[0].ty;
        let keyed = |value: Expr| {
            share(vec![value], |value| {
                let key = self.sorted_by(value[0].clone())?;
                let row = self.numbered_row(vec![key, value[0].clone()])?;
                let is_null = value[0].clone().is_null();
                Ok(Expr::new(Kind::Case, row.ty, vec![is_null, Expr::null(row.ty), row]))
            })
        };
        let rows = values.into_iter().map(keyed).collect::<SqlResult<Vec<_>>>()?;
        let (function, rows, row) = self.resolve(name, rows)?;
        Ok(Expr::new(Kind::Field(1), ty, vec![Expr::new(Kind::Call(function), row, rows)]))
    }

    pub(super) fn ordered_keys(&mut self, keys: Vec<SortKey>) -> SqlResult<Vec<SortKey>> {
        let ordered = |key: SortKey| {
            let value = self.ordered(key.expr)?;
            Ok(SortKey { expr: self.sorted_by(value)?, ..key })
        };
        keys.into_iter().map(ordered).collect()
    }

    /// Orders the argument of `min` or `max`, and returns the type of the result then.
    pub(super) fn ordered_extreme(
        &mut self,
        name: &str,
        args: &mut [Expr],
        ty: PgType,
    ) -> SqlResult<PgType> {
        let ("min" | "max", [value]) = (name, args) else { return Ok(ty) };
        self.check_has_order(value)?;
        if self.order_of_jsonb(value.ty).is_some() {
            return Err(SqlError::unsupported(format_args!("{name} of jsonb under a locale"))
                .with_hint("Use ORDER BY with LIMIT 1."));
        }
        let plain = value.ty;
        *value = self.ordered(std::mem::take(value))?;
        Ok(if value.ty == plain { ty } else { value.ty })
    }

    /// Orders what an aggregate sorts. With `DISTINCT`, a list comes out sorted.
    pub(super) fn ordered_aggregate(&mut self, call: &mut AggregateCall) -> SqlResult<()> {
        let shows_order = call.fold.is_some() || quorate_functions::aggregates::collects(call.name);
        if call.is_distinct && shows_order {
            // The executors break the remaining ties by the arguments in their own types.
            let mut keys = Vec::new();
            // The key of a written row has its fields, which would be computed a second time.
            let has_key = |value: &&Expr| value.kind != Kind::Row || !value.is_volatile();
            for value in call.args.iter().take_while(has_key) {
                if value.as_const().is_some() || call.order.iter().any(|key| key.expr == *value) {
                    continue;
                }
                keys.push(SortKey { expr: value.clone(), direction: Default::default() });
                let key = self.ordered(value.clone())?;
                if self.sorted_by(key)?.ty != value.ty {
                    call.order.append(&mut keys);
                }
            }
        }
        call.order = self.ordered_keys(std::mem::take(&mut call.order))?;
        call.ty = self.ordered_extreme(call.name, &mut call.args, call.ty)?;
        Ok(())
    }

    /// Makes a column of each volatile value that is an argument and a sort key in different
    /// types, so that it is computed once. Returns the columns with their values.
    pub(super) fn sorted_arguments(&mut self, call: &mut AggregateCall) -> Vec<(Col, Expr)> {
        let mut values = Vec::new();
        for arg in call.args.iter_mut().filter(|arg| arg.is_volatile()) {
            let value = unconverted(arg).clone();
            let shares = |key: &SortKey| key.expr != *arg && *unconverted(&key.expr) == value;
            if !call.order.iter().any(shares) {
                continue;
            }
            let col = self.column_for("argument", &value);
            for reader in call.order.iter_mut().map(|key| &mut key.expr).chain([arg]) {
                reader.replace(&mut |part| (*part == value).then(|| self.column(col)));
            }
            let ty = value.ty;
            let guarded = match call.filter.clone().filter(|filter| !filter.is_volatile()) {
                Some(filter) => Expr::new(Kind::Case, ty, vec![filter, value, Expr::null(ty)]),
                None => value,
            };
            values.push((col, guarded));
        }
        values
    }
}
