//! Refusals of PostgreSQL's that only new texts meet. A stored text is bound leniently, so that a
//! refusal never makes a table unreadable.

use quorate_types::PgType;
use quorate_types::array::{check_dimensions, element_of};
use quorate_types::collation::{Derived, Origin};
use quorate_types::error::{SqlError, SqlResult, SqlState};

use super::derivation::{mismatch, with_collation};
use super::{Binder, error};
use crate::tree::Expr;

impl Binder<'_> {
    /// Binds a statement that a client has sent to be run now.
    #[must_use]
    pub fn for_client(mut self) -> Self {
        self.is_for_client = !self.purpose.fills && !self.purpose.refreshes;
        self
    }

    /// Whether the text is such a statement's own.
    fn is_passing(&self) -> bool {
        self.is_for_client && self.reader.depth == 0 && !self.reader.is_stored
    }

    /// Whether the text is new: a client's statement, or a definition that is about to be stored.
    pub(super) fn is_strict(&self) -> bool {
        self.is_passing() || self.written_at_us.is_some() && !self.reader.is_resolved
    }

    /// Whether a value is a column that has no collation because its sources disagree.
    pub(super) fn is_indeterminate(&self, value: &Expr) -> bool {
        value.as_column().is_some_and(|col| self.facts[col.index()].is_indeterminate)
    }

    /// Whether a value is a column that an expression with `COLLATE` computes.
    fn is_collated(&self, value: &Expr) -> bool {
        value.as_column().is_some_and(|col| self.facts[col.index()].is_collated)
    }

    /// Checks that a sort key has one collation.
    pub(super) fn check_key_collation(&self, key: &Expr) -> SqlResult<()> {
        if !self.is_strict() {
            return Ok(());
        }
        let derived = self.collation_of(key);
        match derived.rival {
            Some(rival) => Err(mismatch(derived, rival)),
            None if self.is_indeterminate(key) => {
                let message = "could not determine which collation to use for string comparison";
                Err(SqlError::new(SqlState::INDETERMINATE_COLLATION, message)
                    .with_hint("Use the COLLATE clause to set the collation explicitly."))
            }
            None => Ok(()),
        }
    }

    /// Checks that the `COLLATE` clauses of some arguments agree.
    pub(super) fn check_explicit_collations(&self, args: &[Expr]) -> SqlResult<()> {
        if !self.has_explicit_collation || !self.is_strict() {
            return Ok(());
        }
        let derived = self.common_collation(args);
        let rival = derived.rival.filter(|_| derived.origin == Origin::Explicit);
        rival.map_or(Ok(()), |rival| Err(mismatch(derived, rival)))
    }

    /// Lets a `COLLATE` on one side of a set operation decide. Without one, returns the error for
    /// sides whose collations differ.
    pub(super) fn conflict_of_sides(&self, sides: &mut [Expr; 2]) -> Option<SqlError> {
        let [first, second] = sides.each_ref().map(|side| self.collation_of(side));
        if first.collation == second.collation
            || first.origin.min(second.origin) < Origin::Implicit
            || sides.iter().any(|side| self.is_indeterminate(side))
        {
            return None;
        }
        let (place, derived) = match sides.each_ref().map(|side| self.is_collated(side)) {
            [true, false] => (0, first),
            [false, true] => (1, second),
            _ => return self.is_strict().then(|| mismatch(first, second.collation)),
        };
        // A stored column keeps the type that it has, and a language is a part of that.
        if self.is_passing() || first.collation.typed().or(second.collation.typed()).is_none() {
            let explicit = Derived::new(derived.collation, Origin::Explicit);
            sides[place] = with_collation(std::mem::take(&mut sides[place]), explicit);
        }
        None
    }

    /// Checks that the recursive term of a query does not name another collation for a column.
    pub(super) fn check_recursive_collation(
        &self,
        (name, number): (&str, usize),
        first: &Expr,
        next: &Expr,
    ) -> SqlResult<()> {
        let [start, overall] = [first, next].map(|value| self.collation_of(value).collation);
        if start == overall || !self.is_collated(next) || !self.is_strict() {
            return Ok(());
        }
        let message = format!(
            "recursive query \"{name}\" column {number} has collation \"{}\" in non-recursive \
                term but collation \"{}\" overall",
            start.name(),
            overall.name()
        );
        Err(SqlError::new(SqlState::COLLATION_MISMATCH, message)
            .with_hint("Use the COLLATE clause to set the collation of the non-recursive term."))
    }

    /// Checks the number of an array's subscripts, and the types of those of a `jsonb`.
    pub(super) fn check_subscripts(&self, args: &[Expr], count: usize) -> SqlResult<()> {
        let is_fraction = |place: &&Expr| {
            matches!(place.ty.plain(), PgType::Numeric(_) | PgType::Float4 | PgType::Float8)
        };
        match args {
            _ if !self.is_strict() => Ok(()),
            [value, ..] if element_of(value.ty).is_some() => check_dimensions(count),
            [value, places @ ..]
                if value.ty == PgType::Jsonb
                    && let Some(place) = places.iter().find(is_fraction) =>
            {
                let ty = place.ty.without_modifier().sql_name();
                error(SqlState::DATATYPE_MISMATCH, format!("subscript type {ty} is not supported"))
            }
            _ => Ok(()),
        }
    }
}
