//! The names and definitions of relations by oid, computed once for each catalog.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use quorate_catalog::named::Path;
use quorate_catalog::{CatalogSnapshot, IndexId, ObjectId};
use quorate_functions::cast::string;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::full_name::{self, PUBLIC, in_schema};
use quorate_types::keyenc::Datum;
use quorate_types::relations::Names;

use super::pg::{INFORMATION_SCHEMA_OID, PG_CATALOG_OID, PUBLIC_OID, shown_indexes};
use super::shown::Shown;
use super::{About, layout, parts, user_types};

/// The schema of the system's tables.
pub const PG_CATALOG: &str = "pg_catalog";

/// A constraint of a table or a domain.
#[derive(Debug, Clone, Copy)]
enum Constraint {
    Key(IndexId),
    /// The check at this place.
    Check(usize),
    /// The foreign key at this place.
    Foreign(usize),
}

/// Names and definitions.
#[derive(Debug, Default)]
pub struct Definitions {
    /// Full names.
    pub relations: HashMap<u32, String>,
    /// Oids by full name.
    pub oids: HashMap<String, u32>,
    /// The indexes by oid.
    pub indexes: HashMap<u32, (ObjectId, IndexId)>,
    /// The constraints by oid, each with its table or domain.
    constraints: HashMap<u32, (ObjectId, Constraint)>,
    /// Comments by object, each with its catalog and sub-object.
    comments: HashMap<u32, Vec<(u32, i32, String)>>,
    /// Full names of routines.
    routines: HashMap<u32, String>,
    /// Names of schemas.
    schemas: HashMap<u32, String>,
    /// Names of roles.
    roles: HashMap<u32, String>,
}

/// Whether a relation is found without its schema.
pub fn is_visible(full: &str, path: &[String]) -> bool {
    let (schema, _) = full_name::parts(full);
    schema == PG_CATALOG || path.iter().any(|own| own == schema)
}

/// Whether a view, a sequence or a system table has an oid.
pub fn exists(catalog: &CatalogSnapshot, oid: u32) -> bool {
    let id = ObjectId::of_oid(oid);
    id.is_some_and(|id| catalog.name_by_id(id).is_some())
        || layout::all().any(|(_, own)| own == oid)
}

/// What gives relations their names in a session.
pub fn names(catalog: &Arc<CatalogSnapshot>, path: &Path) -> Names {
    let (known, path) = (of(catalog), Arc::clone(path));
    let catalog = Arc::clone(catalog);
    Arc::new(move |oid| {
        let id = quorate_catalog::ObjectId::of_oid(oid);
        match id.and_then(|id| catalog.type_by_id(id)) {
            Some(def) => quorate_catalog::routines::lookup::visible_name(&def.name, &path),
            None => known.relation(oid, &path),
        }
    })
}

impl Definitions {
    /// The name of a relation or a routine as SQL has it, with the schema where it is needed.
    pub fn relation(&self, oid: u32, path: &[String]) -> String {
        match self.relations.get(&oid).or_else(|| self.routines.get(&oid)) {
            None if oid == 0 => String::from("-"),
            None => oid.to_string(),
            Some(full) if is_visible(full, path) => full_name::sql(full_name::local(full)),
            Some(full) => full_name::sql_with_schema(full),
        }
    }

    /// The comment on an object of a catalog, or of any, or on a part of it.
    pub fn comment(&self, oid: u32, class: Option<&str>, part: i32) -> Option<&str> {
        let class = class.map(layout::oid_of);
        let class = match class {
            Some(found) => Some(found?),
            None => None,
        };
        let fits = |(of, own, _): &&(u32, i32, String)| {
            *own == part && class.is_none_or(|class| class == *of)
        };
        self.comments.get(&oid)?.iter().find(fits).map(|(_, _, text)| text.as_str())
    }

    /// The name that a type like `regnamespace` shows for an oid.
    pub fn name(&self, oid: u32, kind: &str) -> String {
        let known = match kind {
            "regnamespace" => self.schemas.get(&oid).map(|name| full_name::sql(name)),
            "regrole" => self.roles.get(&oid).map(|name| full_name::sql(name)),
            _ => None,
        };
        known.unwrap_or_else(|| if oid == 0 { "-".into() } else { oid.to_string() })
    }

    /// The oid of a name of such a type.
    ///
    /// # Errors
    /// `3F000`, `42704`; `0A000` for what has no names here.
    pub fn oid(&self, name: &str, kind: &str) -> SqlResult<u32> {
        let missing = |what: &str, state| {
            Err(SqlError::new(state, format!("{what} \"{name}\" does not exist")))
        };
        match kind {
            "regnamespace" => match self.schemas.iter().find(|(_, own)| *own == name) {
                Some((oid, _)) => Ok(*oid),
                None => missing("schema", SqlState::INVALID_SCHEMA_NAME),
            },
            "regrole" => match self.roles.iter().find(|(_, own)| *own == name) {
                Some((oid, _)) => Ok(*oid),
                None => missing("role", SqlState::UNDEFINED_OBJECT),
            },
            _ => Err(SqlError::unsupported(format_args!("a name as {kind}"))),
        }
    }

    /// The definition of a constraint.
    pub fn constraint(&self, oid: u32, shown: Shown<'_>) -> Option<String> {
        let (id, constraint) = *self.constraints.get(&oid)?;
        match (shown.catalog.table_by_id(id), constraint) {
            (Some(table), Constraint::Key(index)) => {
                Some(Shown::unique(table, table.index(index)?))
            }
            (Some(table), Constraint::Check(place)) => Some(shown.check(&table.checks[place])),
            (Some(table), Constraint::Foreign(at)) => {
                shown.foreign_key(table, &table.foreign_keys[at])
            }
            (None, Constraint::Check(place)) => Some(
                shown.check(&user_types::base_of(shown.catalog.type_by_id(id)?)?.checks[place]),
            ),
            (None, _) => None,
        }
    }

    /// Adds the indexes and constraints of a catalog.
    fn add_parts(&mut self, catalog: &CatalogSnapshot) {
        for table in catalog.tables() {
            let mut add = |oid, constraint| self.constraints.insert(oid, (table.id, constraint));
            for index in shown_indexes(table) {
                self.indexes.insert(table.index_oid(index), (table.id, index.id));
                if index.constraint {
                    add(parts::constraint_oid(table, index), Constraint::Key(index.id));
                }
            }
            for place in 0..table.checks.len() {
                add(parts::check_oid(table, place), Constraint::Check(place));
            }
            for place in 0..table.foreign_keys.len() {
                add(parts::foreign_oid(table, place), Constraint::Foreign(place));
            }
        }
        for def in catalog.types() {
            let places = 0..user_types::base_of(def).map_or(0, |domain| domain.checks.len());
            let check = |at| (parts::domain_check_oid(def, at), (def.id, Constraint::Check(at)));
            self.constraints.extend(places.map(check));
        }
    }

    fn new(about: &About<'_>) -> Self {
        let mut out = Self::default();
        let mut add = |oid: u32, name: String| {
            out.oids.insert(name.clone(), oid);
            out.relations.insert(oid, name);
        };
        for (name, oid) in layout::all() {
            add(oid, in_schema(PG_CATALOG, name));
        }
        for table in about.catalog.tables() {
            add(table.id.oid(), table.name.clone());
            for index in shown_indexes(table) {
                add(table.index_oid(index), index.name.clone());
            }
        }
        for view in about.catalog.views() {
            add(view.id.oid(), view.name.clone());
        }
        for def in about.catalog.sequences() {
            add(def.id.oid(), def.name.clone());
        }
        out.routines.extend(about.catalog.routines().map(|def| (def.id.oid(), def.name.clone())));
        let roles = about.catalog.access().roles();
        out.roles.extend(roles.map(|role| (role.oid(), role.name.clone())));
        out.schemas.insert(PG_CATALOG_OID, PG_CATALOG.to_owned());
        out.schemas.insert(PUBLIC_OID, PUBLIC.to_owned());
        out.schemas.insert(INFORMATION_SCHEMA_OID, "information_schema".to_owned());
        out.schemas.extend(about.catalog.schemas().map(|def| (def.id.oid(), def.name.clone())));
        out.add_parts(about.catalog);
        for row in user_types::comments(about).rows {
            if let [Datum::Int(oid), Datum::Int(class), Datum::Int(part), text] = row.as_slice()
                && let Ok(text) = string(text)
            {
                out.comments.entry(*oid as u32).or_default().push((
                    *class as u32,
                    *part as i32,
                    text.to_owned(),
                ));
            }
        }
        out
    }
}

/// The definitions of one catalog.
type Known = (Weak<CatalogSnapshot>, Arc<Definitions>);

/// The definitions of the catalog that was used last.
static LAST: Mutex<Option<Known>> = Mutex::new(None);

/// The definitions of a catalog.
pub fn of(catalog: &Arc<CatalogSnapshot>) -> Arc<Definitions> {
    if let Some((of, known)) = LAST.lock().as_ref()
        // The memory of a catalog is not used again while this points to it.
        && std::ptr::eq(of.as_ptr(), Arc::as_ptr(catalog))
    {
        return Arc::clone(known);
    }
    let new = Arc::new(Definitions::new(&About { catalog, database: "", path: &[] }));
    *LAST.lock() = Some((Arc::downgrade(catalog), Arc::clone(&new)));
    new
}
