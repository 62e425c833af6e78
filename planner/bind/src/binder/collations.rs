//! The collations that are parts of types, and `COLLATE`, which takes precedence over them.

use quorate_catalog::collations::{collated, missing};
use quorate_catalog::roles::{On, Rights};
use quorate_functions::cast::is_text;
use quorate_types::PgType;
use quorate_types::array::{array_of, element_of};
use quorate_types::collation::{Bytewise, Collated, Collation, CollationId, Derived, Origin};
use quorate_types::error::{SqlResult, SqlState};
use quorate_types::names::QualifiedName;
use sqlparser::ast;

use super::derivation::{mismatch, with_collation};
use super::{Binder, error};
use crate::places::name_parts;
use crate::tree::Expr;

impl Binder<'_> {
    /// A statement that writes a collation's schema needs `USAGE` on it, and finds none of another.
    fn check_collation_schema(&mut self, name: &QualifiedName) -> SqlResult<()> {
        let catalog = self.context.catalog;
        let Ok(On::Object(id) | On::Public(id)) = catalog.schema_object(name.schema()) else {
            return Ok(());
        };
        self.require(id, Rights::USAGE, None);
        match catalog.made_collation(name) {
            Some(def) if def.name != *name => Err(missing(name)),
            _ => Ok(()),
        }
    }

    /// `expr COLLATE name`
    pub(super) fn collate(&mut self, expr: &ast::Expr, name: &ast::ObjectName) -> SqlResult<Expr> {
        let (value, parts) = (self.expr(expr)?, name_parts(name));
        let full = self.names().of_collation(&parts)?;
        let collation = self.context.catalog.collation(&full)?;
        if parts.len() > 1 && !self.reader.is_stored {
            self.check_collation_schema(&full)?;
        }
        let is_built_in = || self.context.catalog.made_collation(&full).is_none();
        if self.reader.depth == 0 && !self.reader.is_resolved && is_built_in() {
            collation.iter().try_for_each(Collation::check_options)?;
        }
        self.note_collation(name, &full);
        let ty = match value.ty {
            PgType::Unknown if collation.is_none() => PgType::Unknown,
            ty if matches!(ty.uncollated(), PgType::Varchar(_)) => {
                collated(ty, collation.as_ref())?
            }
            ty if collation.is_some() && is_text(ty) => collated(PgType::Text, collation.as_ref())?,
            ty => collated(ty, collation.as_ref())?,
        };
        let value = self.convert(value, ty, false)?;
        let collation = match (collation, Bytewise::named(full.local())) {
            (Some(collation), _) => CollationId::Typed(Collated::of(PgType::Text, &collation)),
            (None, bytewise) => bytewise.map_or(CollationId::Default, CollationId::Bytewise),
        };
        self.has_explicit_collation = true;
        Ok(with_collation(value, Derived::new(collation, Origin::Explicit)))
    }

    /// If some values have an explicit collation, takes the collations of columns from the others.
    pub(super) fn prefer_explicit(&mut self, values: &mut [Expr]) -> SqlResult<()> {
        if !self.has_explicit_collation || values.len() < 2 {
            return Ok(());
        }
        let common = self.common_collation(&*values);
        if common.origin != Origin::Explicit {
            return Ok(());
        }
        // A stored definition may mix "C" and "POSIX".
        let is_tolerated = |rival: &CollationId| {
            self.reader.depth > 0 && rival.typed().or(common.collation.typed()).is_none()
        };
        if let Some(rival) = common.rival.filter(|rival| !is_tolerated(rival)) {
            return Err(mismatch(common, rival));
        }
        for value in values {
            if self.collation_of(value).origin != Origin::Explicit {
                let ty = plain_array(value.ty).unwrap_or(value.ty.uncollated());
                *value = self.convert(std::mem::take(value), ty, false)?;
            }
        }
        Ok(())
    }

    /// The collation in which a routine compares texts: the explicit one of its arguments, or else
    /// the one that those with a collation share.
    pub(super) fn shared_collation<'e>(&self, args: impl Iterator<Item = &'e Expr>) -> CollationId {
        self.common_collation(args).of_column().collation
    }

    /// A text in the type of its collation, if that changes which texts are equal.
    pub(super) fn with_equality(&mut self, value: Expr) -> SqlResult<Expr> {
        let typed = self.collation_of(&value).of_column().collation.typed();
        let Some(text) = typed.filter(|text| !text.collation().is_deterministic) else {
            return Ok(value);
        };
        let ty = match value.ty {
            PgType::Char(_) | PgType::Name => text.with_base(value.ty).ty(),
            ty => ty.with_collated_texts(Some(text)),
        };
        self.convert(value, ty, false)
    }

    /// Gives arrays of plain texts the collation of another, if that changes which are equal.
    fn share_equality(&mut self, arrays: &mut [Expr]) -> SqlResult<()> {
        let of_texts = |array: &Expr| Collated::in_type(element_of(array.ty)?);
        let is_blind = |text: &Collated| !text.collation().is_deterministic;
        let Some(text) = arrays.iter().filter_map(of_texts).find(is_blind) else { return Ok(()) };
        for array in arrays {
            if element_of(array.ty).is_some() {
                let ty = array.ty.with_collated_texts(Some(text));
                *array = self.convert(std::mem::take(array), ty, false)?;
            }
        }
        Ok(())
    }

    /// Makes plain texts of the arguments of a function that compares none of them with another.
    /// Returns the collation that a text which it returns has.
    pub(super) fn take_collation(
        &mut self,
        name: &str,
        args: &mut [Expr],
    ) -> SqlResult<Option<Collated>> {
        self.prefer_explicit(args)?;
        if matches!(name, "pg_overlaps" | "pg_contains" | "pg_contained") && !self.reader.is_fixed {
            self.share_equality(args)?;
        }
        if !args.iter().any(|arg| Collated::in_type(arg.ty).is_some()) {
            return Ok(None);
        }
        let is_of_arrays =
            name.starts_with("array_") && args.iter().any(|expr| element_of(expr.ty).is_some());
        if is_of_arrays || matches!(name, "greatest" | "least" | "pg_array") {
            return Ok(None);
        }
        let all = Vec::from_iter(args.iter().filter_map(|arg| Collated::in_type(arg.ty)));
        for arg in args {
            let ty = arg.ty.uncollated();
            *arg = self.convert(std::mem::take(arg), ty, false)?;
        }
        Ok(all
            .first()
            .copied()
            .filter(|first| all.iter().all(|collated| collated.collation() == first.collation())))
    }
}

/// For an array of collated texts, the type of an array of plain ones.
pub(super) fn plain_array(ty: PgType) -> Option<PgType> {
    array_of(Collated::in_type(element_of(ty)?)?.base()).ok()
}

/// Refuses a pattern for a text that is equal to others, as PostgreSQL does.
pub(super) fn check_deterministic(operands: [&Expr; 2]) -> SqlResult<()> {
    let mut all = operands.iter().filter_map(|expr| Collated::in_type(expr.ty));
    if all.all(|collated| collated.collation().is_deterministic) {
        return Ok(());
    }
    let message = "nondeterministic collations are not supported for patterns";
    error(SqlState::FEATURE_NOT_SUPPORTED, message)
}
