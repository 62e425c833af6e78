//! Decides between a built-in object and a user's object of the same name, by PostgreSQL's rule:
//! the first schema of the search path wins, and `pg_catalog` is first unless the path names it.
//!
//! The members of an extension have the place of its schema. They also work without that, and then
//! come last. A user's object that wins wrongly runs its code with the rights of other roles.

use quorate_types::names::QualifiedName;
use quorate_types::simple::is_of_extension;

use super::{Names, is_temporary};
use crate::extensions;
use crate::schemas::PG_CATALOG;
use crate::types::is_built_in_type;

impl Names<'_> {
    /// Whether the schema of a built-in object is searched before that of a user's object; `None`
    /// if it is not searched. A temporary object never hides a built-in one.
    pub fn is_searched_first(self, built_in: &str, other: &str) -> Option<bool> {
        let place = |schema: &str| self.path.iter().position(|searched| searched == schema);
        let other = place(other).filter(|_| !is_temporary(other));
        match place(built_in) {
            Some(at) => Some(other.is_none_or(|other| at < other)),
            None => (built_in == PG_CATALOG).then_some(true),
        }
    }

    /// The same for an object of `pg_catalog`, or for a member of an extension.
    pub fn comes_first(self, extension: Option<&str>, other: &str) -> Option<bool> {
        let Some(name) = extension else { return self.is_searched_first(PG_CATALOG, other) };
        let catalog = self.catalog?;
        self.is_searched_first(catalog.name_of_home(catalog.extension(name)?.home)?, other)
    }

    /// The name of the user's type or relation that a written type stands for, which need not
    /// exist. `None` if it stands for a built-in type, or has a schema that does not exist.
    pub fn user_type_name(self, parts: &[String]) -> Option<QualifiedName> {
        let full = self.existing(parts).ok()?;
        let local = full.local();
        if !is_built_in_type(local) {
            return Some(full);
        }
        let catalog = self.catalog?;
        let extension = is_of_extension(local).then(|| extensions::of_type(local)).flatten();
        // These are common names of tables.
        let is_table =
            matches!(local, "cube" | "earth" | "query_int") && catalog.row_type(&full).is_some();
        let exists = is_table || catalog.user_type(&full).is_some();
        let is_meant = match parts {
            [_] => {
                exists
                    && !self.is_resolved
                    && self.comes_first(extension, full.schema()) != Some(true)
            }
            _ => {
                exists
                    || full.schema() != PG_CATALOG && !catalog.qualifies(full.schema(), extension)
            }
        };
        is_meant.then_some(full)
    }
}
