//! Decides between a built-in object and a user's object of the same name, by PostgreSQL's rule:
//! the first schema of the search path wins, and `pg_catalog` is first unless the path names it.
//!
//! The members of an extension have the place of its schema. They also work without that, and then
//! come last. A user's object that wins wrongly runs its code with the rights of other roles.

use quorate_types::PgType;
use quorate_types::error::SqlResult;
use quorate_types::names::QualifiedName;
use quorate_types::simple::{Simple, is_of_extension};

use super::{Names, is_temporary};
use crate::built_in::PG_PROC;
use crate::roles::On;
use crate::routines::RoutineType;
use crate::schemas::PG_CATALOG;
use crate::store::codec::{self, Definition};
use crate::{CatalogChange, CatalogSnapshot, TypeDef, extensions};

/// Whether a user's type may be older than the built-in one of this name.
fn is_recent(name: &str, is_resolved: bool) -> bool {
    use Simple::{AclItem, Figure, Lsn, RefCursor, Reg, Tid, Xid, Xml};
    match Simple::by_name(name) {
        // Earlier releases have stored such a name without its schema.
        Some(Tid | Reg(_) | AclItem | Xid | Lsn | RefCursor) => true,
        Some(Figure(_) | Xml) => !is_resolved,
        _ => false,
    }
}

impl CatalogChange {
    /// Keeps [`TypeDef::yields_name`] of the types that the change stores. A change that `names`
    /// types sets it for each that gets the name of a recent built-in one.
    ///
    /// # Errors
    /// `XX001` for a malformed definition.
    pub fn mark_later_types(&mut self, catalog: &CatalogSnapshot, names: bool) -> SqlResult<()> {
        for write in &mut self.writes {
            let Some(Definition::Type(def)) = codec::definition_in(write)? else { continue };
            let yields_name = match catalog.type_by_id(def.id) {
                Some(old) if old.name.local() == def.name.local() => old.yields_name,
                _ if names => is_recent(def.name.local(), false),
                _ => def.yields_name,
            };
            if yields_name != def.yields_name {
                *write = codec::put_type(&TypeDef { yields_name, ..def })?;
            }
        }
        Ok(())
    }
}

/// Whether a use of a type can run code that an ordinary role has chosen.
fn runs_foreign_code(def: &TypeDef, catalog: &CatalogSnapshot) -> bool {
    let access = catalog.access();
    let casts = catalog.casts().flat_map(|(_, cast)| &cast.types);
    let operands = catalog.operators().flat_map(|(_, of)| &of.operands);
    // With the type, such a routine would hide the built-in function.
    let rivals = catalog.routines().filter(|of| PG_PROC.named(of.name.local()).next().is_some());
    let arguments = rivals.flat_map(|of| &of.arguments).map(|argument| &argument.ty);
    let mut served = casts.chain(operands).chain(arguments);
    let has_code = def.domain().is_some()
        || served.any(|ty| matches!(ty, RoutineType::Defined { id, .. } if *id == def.id));
    has_code && !access.is_superuser(access.owner(On::Object(def.id)))
}

/// Whether a column can have a built-in type of this name.
pub(crate) fn is_built_in_type(name: &str) -> bool {
    PgType::by_name(name).is_some_and(|ty| !matches!(ty, PgType::Unknown | PgType::Void))
}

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
        let def = catalog.user_type(&full);
        // Tables have had these names before the extensions came.
        let is_table =
            matches!(local, "cube" | "earth" | "query_int") && catalog.row_type(&full).is_some();
        let is_meant = match parts {
            [_] if is_table => {
                !self.is_resolved && self.comes_first(extension, full.schema()) != Some(true)
            }
            [_] => def.is_some_and(|def| {
                is_recent(local, self.is_resolved)
                    && !def.yields_name
                    && !is_temporary(full.schema())
                    && !runs_foreign_code(def, catalog)
                    || !self.is_resolved && self.comes_first(extension, full.schema()) != Some(true)
            }),
            _ => {
                def.is_some()
                    || is_table
                    || full.schema() != PG_CATALOG && !catalog.qualifies(full.schema(), extension)
            }
        };
        is_meant.then_some(full)
    }
}
