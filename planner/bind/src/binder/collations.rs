//! Collations. One of a language is a part of an expression's type, and an explicit one is also a
//! [`Kind::Collate`], which takes precedence over those of columns.

use quorate_catalog::collations::{collated, missing};
use quorate_catalog::roles::{On, Rights};
use quorate_functions::cast::is_text;
use quorate_types::PgType;
use quorate_types::array::{array_of, element_of};
use quorate_types::collation::{BYTEWISE, Collated, Collation};
use quorate_types::error::{SqlResult, SqlState};
use quorate_types::names::QualifiedName;
use sqlparser::ast;

use super::locale::IMPLICIT_BYTEWISE;
use super::{Binder, error};
use crate::places::name_parts;
use crate::tree::{Expr, Kind};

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
        Ok(Expr::new(Kind::Collate(parts[parts.len() - 1].clone()), value.ty, vec![value]))
    }

    /// The explicit collation of a text, which functions of texts pass on.
    #[recursive::recursive]
    pub(super) fn collation_of(&self, expr: &Expr) -> Option<String> {
        match &expr.kind {
            _ if !is_text(expr.ty) => None,
            Kind::Collate(name) => (name != IMPLICIT_BYTEWISE).then(|| name.clone()),
            Kind::Subquery(subquery) => self.collation_of(&subquery.value),
            _ => expr.args.iter().find_map(|arg| self.collation_of(arg)),
        }
    }

    /// If some values have an explicit collation, takes the collations of columns from the others.
    pub(super) fn prefer_explicit(&mut self, values: &mut [Expr]) -> SqlResult<()> {
        let names = Vec::from_iter(values.iter().map(|value| self.collation_of(value)));
        let Some(first) = names.iter().flatten().next() else { return Ok(()) };
        let is_bytewise = |name: &str| BYTEWISE.contains(&name);
        let differs =
            |other: &&String| *other != first && !(is_bytewise(other) && is_bytewise(first));
        if let Some(other) = names.iter().flatten().find(differs) {
            let message = format!(
                "collation mismatch between explicit collations \"{first}\" and \"{other}\""
            );
            return error(SqlState::COLLATION_MISMATCH, message);
        }
        for (value, _) in values.iter_mut().zip(&names).filter(|(_, name)| name.is_none()) {
            let ty = value.ty.uncollated();
            *value = self.convert(std::mem::take(value), ty, false)?;
        }
        Ok(())
    }

    /// The collation in which a routine compares texts: the explicit one of its arguments, or else
    /// the one that those with a collation share.
    pub(super) fn shared_collation<'e>(
        &self,
        args: impl Iterator<Item = &'e Expr>,
    ) -> Option<Collated> {
        let (mut shared, mut is_mixed) = (None::<Collated>, false);
        for arg in args {
            let text = Collated::in_type(element_of(arg.ty).unwrap_or(arg.ty));
            let text = text.or_else(|| self.is_bytewise(arg).then(Collated::bytewise));
            if self.collation_of(arg).is_some() {
                return text;
            }
            is_mixed |= shared.zip(text).is_some_and(|(a, b)| a.collation() != b.collation());
            shared = shared.or(text);
        }
        shared.filter(|_| !is_mixed)
    }

    /// Makes plain texts of the arguments of a function that compares none of them with another.
    /// Returns the collation that a text which it returns has.
    pub(super) fn take_collation(
        &mut self,
        name: &str,
        args: &mut [Expr],
    ) -> SqlResult<Option<Collated>> {
        if !args.iter().any(|arg| Collated::in_type(arg.ty).is_some()) {
            return Ok(None);
        }
        self.prefer_explicit(args)?;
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
