//! The rights that statements on comments need.

use quorate_catalog::roles::Sort;
use quorate_types::error::SqlResult;

use super::Commented;
use crate::rights::Checked;
use crate::roles::RoleOptions;

impl Checked<'_> {
    pub(crate) fn comment(&self, on: &Commented) -> SqlResult<()> {
        match on {
            Commented::Table(name)
            | Commented::Column(name, _)
            | Commented::Constraint(_, name) => self.owns(Sort::Table, name),
            Commented::Index(name) => self.owns_index(name),
            Commented::Other(_, None) => Ok(()),
            Commented::Other(kind, Some(name)) => match kind.as_str() {
                "role" => self.changes_role(
                    name.local(),
                    &RoleOptions { login: Some(true), ..Default::default() },
                ),
                "database" => self.owns(Sort::Database, name),
                "sequence" => self.owns(Sort::Sequence, name),
                _ => self.owns(Sort::Type, name),
            },
        }
    }
}
