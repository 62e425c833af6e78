//! The rights that statements on comments need.

use quorate_catalog::roles::Sort;

use super::Commented;
use crate::rights::Needs;

impl Needs<'_> {
    pub(crate) fn comment(&mut self, on: &Commented) {
        match on {
            Commented::Table(name)
            | Commented::Column(name, _)
            | Commented::Constraint(_, name) => self.owns(Sort::Table, name),
            Commented::Index(name) => self.owns_index(name),
            Commented::DomainConstraint(_, name) => self.owns(Sort::Type, name),
            Commented::Owned(sort, name) => self.owns(*sort, name),
            Commented::Role(name) => self.manages_role(name),
            Commented::Other(_) => {}
        }
    }
}
