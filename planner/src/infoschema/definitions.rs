//! The names and definitions of relations by oid.

use std::sync::Arc;

use quorate_catalog::names::Path;
use quorate_catalog::schemas::PG_CATALOG;
use quorate_catalog::{CatalogSnapshot, IndexDef, ObjectId, TableDef};
use quorate_ddl::print::Shown;
use quorate_functions::cast::string;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;
use quorate_types::names::{PUBLIC, QualifiedName, identifier_sql};
use quorate_types::relations::Names;

use super::keys::owners;
use super::pg::{INFORMATION_SCHEMA_OID, PG_CATALOG_OID, PUBLIC_OID, shown_indexes};
use super::{About, layout, parts, user_types};

/// Finds the objects of a catalog by their oids.
#[derive(Debug, Clone, Copy)]
pub struct Definitions<'a>(pub &'a Arc<CatalogSnapshot>);

/// Whether a relation is found without its schema.
pub fn is_visible(name: &QualifiedName, path: &[String]) -> bool {
    let schema = name.schema();
    schema == PG_CATALOG || path.iter().any(|listed| listed == schema)
}

/// Whether a view, a sequence or a system table has an oid.
pub fn exists(catalog: &CatalogSnapshot, oid: u32) -> bool {
    let id = ObjectId::of_oid(oid);
    id.is_some_and(|id| catalog.name_by_id(id).is_some())
        || layout::all().any(|(_, known)| known == oid)
}

/// What gives relations their names in a session.
pub fn names(catalog: &Arc<CatalogSnapshot>, path: &Path) -> Names {
    let catalog = Arc::clone(catalog);
    let path = Arc::clone(path);
    Arc::new(move |oid| {
        let id = ObjectId::of_oid(oid);
        match id.and_then(|id| catalog.type_by_id(id)) {
            Some(def) => quorate_catalog::routines::lookup::visible_name(&def.name, &path),
            None => Definitions(&catalog).relation(oid, &path),
        }
    })
}

impl<'a> Definitions<'a> {
    /// The tables that an oid may be a part of.
    fn tables(self, oid: u32) -> impl Iterator<Item = &'a Arc<TableDef>> {
        owners(self.0, oid).into_iter().rev().filter_map(|id| self.0.table_by_id(id))
    }

    /// An index with its table.
    pub fn index(self, oid: u32) -> Option<(&'a TableDef, &'a IndexDef)> {
        self.tables(oid).find_map(|table| {
            Some((&**table, shown_indexes(table).find(|index| table.index_oid(index) == oid)?))
        })
    }

    /// The name of a table, a view, a sequence or an index.
    pub fn qualified_name(self, oid: u32) -> Option<QualifiedName> {
        let Some(id) = ObjectId::of_oid(oid) else {
            let (name, _) = layout::all().find(|(_, known)| *known == oid)?;
            return Some(QualifiedName::new(PG_CATALOG, name));
        };
        let name = self.0.name_by_id(id).filter(|name| self.0.id_of_relation(name) == Some(id));
        name.or_else(|| Some(&self.index(oid)?.1.name)).cloned()
    }

    /// The oid of a table, a view, a sequence or an index.
    pub fn oid_of_relation(self, name: &QualifiedName) -> Option<u32> {
        if name.schema() == PG_CATALOG {
            return layout::oid_of(name.local());
        }
        self.0.id_of_relation(name).map(ObjectId::oid).or_else(|| {
            let (table, _) = self.0.index(name)?;
            shown_indexes(table)
                .find(|index| index.name == *name)
                .map(|index| table.index_oid(index))
        })
    }

    /// The name of a relation or a routine as SQL has it, with the schema where it is needed.
    pub fn relation(self, oid: u32, path: &[String]) -> String {
        let routine = || Some(self.0.routine_by_id(ObjectId::of_oid(oid)?)?.name.clone());
        match self.qualified_name(oid).or_else(routine) {
            None if oid == 0 => String::from("-"),
            None => oid.to_string(),
            Some(name) if is_visible(&name, path) => identifier_sql(name.local()),
            Some(name) => name.sql_with_schema(),
        }
    }

    /// The comment on an object of a catalog, or of any, or on a part of it.
    pub fn comment(self, oid: u32, class: Option<&str>, part: i32) -> Option<String> {
        let class = match class.map(layout::oid_of) {
            Some(found) => Some(i64::from(found?)),
            None => None,
        };
        let only = owners(self.0, oid);
        let about = About { catalog: self.0, database: "", path: &[], only: Some(&only) };
        user_types::comments(&about).rows.iter().find_map(|row| match row.as_slice() {
            [Datum::Int(object), Datum::Int(of), Datum::Int(number), text]
                if (*object, *number) == (oid.into(), part.into())
                    && class.is_none_or(|class| class == *of) =>
            {
                string(text).ok().map(str::to_owned)
            }
            _ => None,
        })
    }

    fn schemas(self) -> impl Iterator<Item = (u32, &'a str)> {
        let fixed = [
            (PG_CATALOG_OID, PG_CATALOG),
            (PUBLIC_OID, PUBLIC),
            (INFORMATION_SCHEMA_OID, layout::INFORMATION_SCHEMA),
        ];
        fixed.into_iter().chain(self.0.schemas().map(|def| (def.id.oid(), def.name.local.as_str())))
    }

    fn roles(self) -> impl Iterator<Item = (u32, &'a str)> {
        self.0.access().roles().map(|role| (role.oid(), role.name.as_str()))
    }

    /// The name that a type like `regnamespace` shows for an oid.
    pub fn name(self, oid: u32, kind: &str) -> String {
        let found = match kind {
            "regnamespace" => self.schemas().find(|(known, _)| *known == oid),
            "regrole" => self.roles().find(|(known, _)| *known == oid),
            _ => None,
        };
        match found {
            Some((_, name)) => identifier_sql(name),
            None if oid == 0 => String::from("-"),
            None => oid.to_string(),
        }
    }

    /// The oid of a name of such a type.
    ///
    /// # Errors
    /// `3F000`, `42704`; `0A000` for what has no names here.
    pub fn oid(self, name: &str, kind: &str) -> SqlResult<u32> {
        let is_it = |(_, known): &(u32, &str)| *known == name;
        let (found, what, state) = match kind {
            "regnamespace" => (self.schemas().find(is_it), "schema", SqlState::INVALID_SCHEMA_NAME),
            "regrole" => (self.roles().find(is_it), "role", SqlState::UNDEFINED_OBJECT),
            _ => return Err(SqlError::unsupported(format_args!("a name as {kind}"))),
        };
        let missing = || SqlError::new(state, format!("{what} \"{name}\" does not exist"));
        found.map(|(oid, _)| oid).ok_or_else(missing)
    }

    /// The definition of a constraint.
    pub fn constraint(self, oid: u32, shown: Shown<'_>) -> Option<String> {
        let of_table = |table: &Arc<TableDef>| {
            let is_it =
                |key: &&IndexDef| key.constraint && parts::constraint_oid(table, key) == oid;
            if let Some(index) = shown_indexes(table).find(is_it) {
                return Some(shown.unique(table, index));
            }
            match (0..table.foreign_keys.len()).find(|at| parts::foreign_oid(table, *at) == oid) {
                Some(at) => shown.foreign_key(table, &table.foreign_keys[at]),
                None => (0..table.checks.len())
                    .find(|at| parts::check_oid(table, *at) == oid)
                    .map(|at| shown.check(&table.checks[at])),
            }
        };
        let of_domain = |id| {
            let def = self.0.type_by_id(id)?;
            let mut checks = user_types::base_of(def)?.checks.iter().enumerate();
            checks
                .find(|(at, _)| parts::domain_check_oid(def, *at) == oid)
                .map(|numbered| shown.check(numbered.1))
        };
        let found = owners(self.0, oid).into_iter().find_map(of_domain);
        found.or_else(|| self.tables(oid).find_map(of_table))
    }
}
