//! Looks up the names of a command in a catalog, along the session's `search_path`.

pub mod generated;
pub mod objects;
pub(crate) mod precedence;
pub mod reader;
mod relations;
pub mod search_path;
pub mod syntax;

use std::sync::{Arc, LazyLock};

use quorate_syntax::capitals::with_quotes;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::names::{PUBLIC, QualifiedName};

use crate::expressions::parts_of_name;
use crate::schemas::SYSTEM_SCHEMAS;
use crate::store::snapshot::CatalogSnapshot;

/// Schemas in the order in which names are looked for; all of them exist.
pub type Path = Arc<[String]>;

static PUBLIC_ALONE: LazyLock<Path> = LazyLock::new(|| Arc::from([String::from(PUBLIC)]));

/// The path of a session that has not set one.
pub fn public_alone() -> Path {
    Arc::clone(&PUBLIC_ALONE)
}

/// The schema name in `pg_temp.t`, and the prefix of the sessions' temporary schemas.
pub const TEMPORARY: &str = "pg_temp";

/// Whether a schema holds the temporary objects of a session.
pub fn is_temporary(schema: &str) -> bool {
    schema.starts_with(TEMPORARY)
}

fn no_schema(schema: &str) -> SqlError {
    SqlError::new(SqlState::INVALID_SCHEMA_NAME, format!("schema \"{schema}\" does not exist"))
}

/// A catalog with a search path.
#[derive(Debug, Clone, Copy)]
pub struct Names<'a> {
    catalog: Option<&'a CatalogSnapshot>,
    path: &'a [String],
    /// The text is stored resolved, so the name of a user's type has its schema.
    is_resolved: bool,
}

impl CatalogSnapshot {
    /// The parts of a name that a user has given as a text.
    ///
    /// # Errors
    /// `42601`
    pub fn parts_of_name(&self, text: &str) -> SqlResult<Vec<String>> {
        parts_of_name(&with_quotes(text))
    }
}

impl<'a> Names<'a> {
    /// For a text without a catalog: every schema counts as existing,
    /// and an unqualified name is in `public`.
    pub const UNKNOWN: Self = Self { catalog: None, path: &[], is_resolved: false };

    /// The names that a session with this path sees.
    pub fn new(catalog: &'a CatalogSnapshot, path: &'a [String]) -> Self {
        Self { catalog: Some(catalog), path, is_resolved: false }
    }

    /// The same for a text that may be stored resolved, whose built-in types come first.
    #[must_use]
    pub fn resolved_if(self, is_resolved: bool) -> Self {
        Self { is_resolved, ..self }
    }

    /// The catalog, if it is known.
    pub fn catalog(self) -> Option<&'a CatalogSnapshot> {
        self.catalog
    }

    /// The search path.
    pub fn path(self) -> &'a [String] {
        self.path
    }

    /// The existing relation or type that these parts name.
    ///
    /// # Errors
    /// `3F000` for a schema that does not exist.
    pub fn existing(self, parts: &[String]) -> SqlResult<QualifiedName> {
        self.resolve(&syntax::written(parts)?)
    }

    /// Like [`Self::existing`], for a written name.
    pub fn resolve(self, name: &QualifiedName) -> SqlResult<QualifiedName> {
        let exists = |catalog: &CatalogSnapshot, name: &QualifiedName| {
            catalog.is_taken(name) || catalog.user_type(name).is_some()
        };
        match (name.schema(), self.catalog) {
            _ if name.is_unqualified() => Ok(self.in_path(name.local(), exists)),
            (TEMPORARY, _) => self.created(name),
            (schema, Some(catalog)) if !catalog.has_schema(schema) => Err(no_schema(schema)),
            _ => Ok(name.clone()),
        }
    }

    /// Like [`Self::routines`], for the parts of a name.
    pub fn of_routine(self, parts: &[String]) -> SqlResult<Vec<QualifiedName>> {
        self.routines(&syntax::written(parts)?)
    }

    /// Like [`Self::collation`], for the parts of a name.
    pub fn of_collation(self, parts: &[String]) -> SqlResult<QualifiedName> {
        self.collation(&syntax::written(parts)?)
    }

    /// The routines that a written name may stand for. As in PostgreSQL, a temporary routine needs
    /// its schema.
    pub fn routines(self, name: &QualifiedName) -> SqlResult<Vec<QualifiedName>> {
        if !name.is_unqualified() || self.catalog.is_none() {
            return self.resolve(name).map(|name| vec![name]);
        }
        let schemas = self.path.iter().filter(|schema| !is_temporary(schema));
        Ok(schemas.map(|schema| name.with_schema(schema)).collect())
    }

    /// The collation that a written name stands for.
    pub fn collation(self, name: &QualifiedName) -> SqlResult<QualifiedName> {
        match name.is_unqualified() {
            true => {
                Ok(self
                    .in_path(name.local(), |catalog, name| catalog.collation_named(name).is_some()))
            }
            false => self.resolve(name),
        }
    }

    /// The name that a new object gets for a written one. Without a catalog, the schema of a
    /// temporary object is [`TEMPORARY`] itself.
    ///
    /// # Errors
    /// `3F000` for a schema that does not exist, `42501` for one of the system's, `42P16` for the
    /// temporary schema of another session.
    pub fn created(self, name: &QualifiedName) -> SqlResult<QualifiedName> {
        let schema = match name.schema() {
            _ if name.is_unqualified() && self.catalog.is_none() => PUBLIC,
            _ if name.is_unqualified() => {
                self.path.iter().find(|schema| !is_temporary(schema)).ok_or_else(|| {
                    SqlError::new(
                        SqlState::INVALID_SCHEMA_NAME,
                        "no schema has been selected to create in",
                    )
                })?
            }
            schema if is_temporary(schema) => return self.in_temporary_schema(name),
            schema => schema,
        };
        match self.catalog.map(|catalog| catalog.has_schema(schema)) {
            Some(false) => Err(no_schema(schema)),
            Some(true) if SYSTEM_SCHEMAS.contains(&schema) => {
                let message = format!("permission denied for schema {schema}");
                Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message))
            }
            _ => Ok(name.with_schema(schema)),
        }
    }

    fn in_temporary_schema(self, name: &QualifiedName) -> SqlResult<QualifiedName> {
        let of_session = self.path.first().filter(|schema| is_temporary(schema));
        if name.schema() != TEMPORARY && of_session.is_some_and(|schema| schema != name.schema()) {
            let message = "cannot create relations in temporary schemas of other sessions";
            return Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message));
        }
        Ok(name.with_schema(of_session.map_or(TEMPORARY, String::as_str)))
    }

    fn in_path(
        self,
        name: &str,
        exists: impl Fn(&CatalogSnapshot, &QualifiedName) -> bool,
    ) -> QualifiedName {
        let Some(catalog) = self.catalog else { return QualifiedName::public(name) };
        let mut candidates = self.path.iter().map(|schema| QualifiedName::new(schema, name));
        match candidates.find(|candidate| exists(catalog, candidate)) {
            Some(found) => found,
            None if self.path.iter().any(|schema| schema == PUBLIC) => QualifiedName::public(name),
            None => QualifiedName::unqualified(name),
        }
    }
}

/// The name that an object has in another schema, if it may move there.
pub fn moved_name(
    catalog: &CatalogSnapshot,
    name: &QualifiedName,
    schema: &str,
) -> SqlResult<QualifiedName> {
    if !catalog.has_schema(schema) {
        return Err(no_schema(schema));
    }
    if is_temporary(schema) || is_temporary(name.schema()) {
        let message = "cannot move objects into or out of temporary schemas";
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
    }
    Ok(name.with_schema(schema))
}
