//! Finds the collation of an expression. Everything that orders texts or changes their case asks
//! here, so no construct has to pass a collation on.

use quorate_catalog::routines::RoutineType;
use quorate_functions::cast::is_text;
use quorate_types::array::element_of;
use quorate_types::collation::{Bytewise, CollationId, Derived, Origin};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::{PgType, RowType};

use super::Binder;
use crate::tree::{Expr, Input, Kind, Scope};

/// Whether the values of a type are texts or arrays of texts.
pub fn is_collatable(ty: PgType) -> bool {
    is_text(element_of(ty).unwrap_or(ty))
}

/// The collation that a type has if nothing else gives one.
fn of_type(ty: PgType) -> Derived {
    let is_name = element_of(ty).unwrap_or(ty) == PgType::Name;
    Derived::of_bytewise(is_name.then_some(Bytewise::C), Origin::Weak)
}

/// A value with a collation that its parts do not show.
pub(super) fn with_collation(value: Expr, derived: Derived) -> Expr {
    Expr::new(Kind::Collate(derived), value.ty, vec![value])
}

/// The error for operands whose collations disagree.
pub(super) fn mismatch(derived: Derived, rival: CollationId) -> SqlError {
    let origin = if derived.origin == Origin::Explicit { "explicit" } else { "implicit" };
    let first = derived.collation.name();
    let other = rival.name();
    let message =
        format!("collation mismatch between {origin} collations \"{first}\" and \"{other}\"");
    SqlError::new(SqlState::COLLATION_MISMATCH, message)
}

impl Binder<'_> {
    /// The collation of an expression.
    #[recursive::recursive]
    pub(super) fn collation_of(&self, expr: &Expr) -> Derived {
        if !is_collatable(expr.ty) {
            return Derived::default();
        }
        let or_of_type = |derived: Derived| derived.merged(of_type(expr.ty));
        let derived = match &expr.kind {
            Kind::Collate(derived) => *derived,
            Kind::Column(col) => self.facts[col.index()].collation,
            Kind::Param(place) => or_of_type(self.input_collation(*place)),
            Kind::Subquery(subquery) => self.collation_of(&subquery.value).of_column(),
            Kind::Field(place) => or_of_type(self.field_collation(expr.args[0].ty, *place)),
            Kind::Let(Scope::Domain) => self.collation_of(&expr.args[0]),
            Kind::Let(_) => self.common_collation(expr.args.last()),
            _ if expr.args.iter().any(|arg| is_collatable(arg.ty)) => {
                self.common_collation(&expr.args)
            }
            Kind::Routine(call) if let RoutineType::Defined { id, .. } = call.def.result => {
                let domain = self.context.catalog.type_by_id(id).and_then(|def| def.domain());
                let bytewise = domain.and_then(|of| self.context.catalog.bytewise_domain(&of));
                or_of_type(Derived::of_bytewise(bytewise, Origin::Implicit))
            }
            _ => of_type(expr.ty),
        };
        // The executors follow the type.
        match CollationId::in_type(expr.ty) {
            Some(typed) if typed != derived.collation => {
                // A column with "C" has got the type of another operand.
                let is_overruled = expr.kind == Kind::Cast { is_explicit: false }
                    && derived.origin == Origin::Implicit
                    && derived.collation.bytewise().is_some();
                let rival = is_overruled.then_some(derived.collation);
                Derived { rival, ..Derived::new(typed, Origin::Implicit) }
            }
            _ => derived,
        }
    }

    /// The collation of a construct with these operands.
    pub(super) fn common_collation<'e>(
        &self,
        operands: impl IntoIterator<Item = &'e Expr>,
    ) -> Derived {
        let all = operands.into_iter().map(|operand| self.collation_of(operand));
        all.fold(Derived::default(), Derived::merged)
    }

    /// The same for a construct that needs a collation.
    ///
    /// # Errors
    /// `42P21` or `42P22` if the operands disagree. A stored definition takes the first one's.
    pub(super) fn needed_collation<'e>(
        &self,
        operands: impl IntoIterator<Item = &'e Expr>,
        what: &str,
    ) -> SqlResult<CollationId> {
        let derived = self.common_collation(operands);
        match derived.rival.filter(|_| self.reader.depth == 0) {
            None => Ok(derived.collation),
            Some(rival) if derived.origin == Origin::Explicit => Err(mismatch(derived, rival)),
            Some(_) => {
                let message = format!("could not determine which collation to use for {what}");
                Err(SqlError::new(SqlState::INDETERMINATE_COLLATION, message)
                    .with_hint("Use the COLLATE clause to set the collation explicitly."))
            }
        }
    }

    /// `NULLIF` returns only its first argument, but has the collation of both. The expressions of
    /// indexes and generated columns keep that of the first.
    pub(super) fn collated_nullif(&mut self, args: Vec<Expr>) -> SqlResult<Expr> {
        let derived = self.common_collation(&args);
        let result = self.nullif(args)?;
        if self.reader.is_fixed
            || !is_collatable(result.ty)
            || self.collation_of(&result).collation == derived.collation
        {
            return Ok(result);
        }
        self.with_equality(with_collation(result, derived))
    }

    /// The collation of a field in the rows of a type.
    pub(super) fn field_collation(&self, row: PgType, place: usize) -> Derived {
        let catalog = self.context.catalog;
        let bytewise = RowType::in_type(row).and_then(|row| catalog.bytewise_field(row, place));
        Derived::of_bytewise(bytewise, Origin::Implicit)
    }

    /// The collation of the parameter that stands for a variable.
    fn input_collation(&self, place: usize) -> Derived {
        match (self.variables, self.inputs.get(place)) {
            (_, Some(Input { field: Some(field), ty, .. })) => self.field_collation(*ty, *field),
            (Some(variables), Some(input)) => {
                Derived::new(variables.collation_of(input.variable), Origin::Weak)
            }
            _ => Derived::default(),
        }
    }

    /// The collation of a new column of a type whose values come from these operands.
    pub(super) fn result_collation(&self, ty: PgType, operands: &[Expr]) -> Derived {
        match operands.iter().any(|operand| is_collatable(operand.ty)) {
            true => self.common_collation(operands).of_column(),
            false => of_type(ty),
        }
    }

    /// The collation that a definition keeps for a value. That of the system tables matters only
    /// under a locale.
    pub(super) fn kept_collation(&self, value: &Expr) -> CollationId {
        let derived = self.collation_of(value).of_column();
        let is_kept = derived.origin > Origin::Weak
            || self.locale.is_some()
            || matches!(value.kind, Kind::Param(_));
        if is_kept { derived.collation } else { CollationId::Default }
    }

    /// Wraps a text in its collation, where [`super::sharing::operand_for`] finds it. A
    /// [`Kind::Operand`] has only a type.
    pub(super) fn with_collation_outside(&self, value: Expr) -> Expr {
        let derived = self.collation_of(&value);
        match derived == Derived::default() || matches!(value.kind, Kind::Collate(_)) {
            true => value,
            false => with_collation(value, derived),
        }
    }

    /// The same, if [`super::sharing::share`] will make an operand of the value.
    pub(super) fn shareable(&self, value: Expr) -> Expr {
        if super::sharing::is_repeated(&value) { value } else { self.with_collation_outside(value) }
    }

    /// A stand-in for the elements of an array, with their collation.
    pub(super) fn as_element_of(&self, element: Expr, array: &Expr) -> Expr {
        match self.collation_of(array) {
            derived if derived == Derived::default() => element,
            derived => with_collation(element, derived),
        }
    }
}
