//! Expressions in the order of a database's locale.

use quorate_types::collation::Collated;

use super::{Expr, Kind};

impl Expr {
    /// The same value in the type in which a database's collation orders it.
    #[must_use]
    pub fn ordered_by(self, order: Option<Collated>) -> Self {
        match self.ty.without_modifier().ordered_by(order) {
            ty if ty == self.ty.without_modifier() => self,
            ty => Self::new(Kind::Cast { is_explicit: false }, ty, vec![self]),
        }
    }

    /// The expression without what [`Self::ordered_by`] has added.
    pub fn unordered(&self) -> &Self {
        match self.kind {
            Kind::Cast { .. } if self.ty.without_locale() != self.ty => &self.args[0],
            _ => self,
        }
    }
}
