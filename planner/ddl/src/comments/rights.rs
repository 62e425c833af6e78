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
            Commented::Other(_, None) => {}
            Commented::Other(kind, Some(name)) => match kind.as_str() {
                "role" => self.manages_role(name.local()),
                "database" => self.owns(Sort::Database, name),
                "sequence" => self.owns(Sort::Sequence, name),
                _ => self.owns(Sort::Type, name),
            },
        }
    }
}
