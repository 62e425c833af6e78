//! Looks up the names of a command in a catalog, along the session's `search_path`.

pub mod generated;
pub mod reader;
pub mod search_path;
pub mod syntax;

use std::sync::{Arc, LazyLock};

use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::names::{PUBLIC, QualifiedName};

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
}

impl<'a> Names<'a> {
    /// For a statement that is read before its catalog is known: every schema counts as existing,
    /// and an unqualified name is in `public`.
    pub const UNKNOWN: Self = Self { catalog: None, path: &[] };

    /// The names that a session with this path sees.
    pub fn new(catalog: &'a CatalogSnapshot, path: &'a [String]) -> Self {
        Self { catalog: Some(catalog), path }
    }

    /// The catalog, if it is known.
    pub fn catalog(self) -> Option<&'a CatalogSnapshot> {
        self.catalog
    }

    /// The qualified name of an existing object, by the parts of the name that a statement has.
    ///
    /// # Errors
    /// `3F000` for a schema that does not exist.
    pub fn existing(self, parts: &[String]) -> SqlResult<QualifiedName> {
        match parts {
            [name] => Ok(self.in_path(name, |catalog, name| {
                catalog.is_taken(name) || catalog.user_type(name).is_some()
            })),
            [schema, name] if schema == TEMPORARY => {
                self.created_temporary(std::slice::from_ref(name))
            }
            [schema, name] | [_, schema, name] => match self.catalog {
                Some(catalog) if !catalog.has_schema(schema) => Err(no_schema(schema)),
                _ => Ok(QualifiedName::new(schema, name)),
            },
            _ => Err(SqlError::syntax("improper qualified name (too many dotted names)")),
        }
    }

    /// The qualified names that the name of a routine may stand for. As in PostgreSQL, a temporary
    /// routine needs its schema.
    ///
    /// # Errors
    /// As [`Self::existing`].
    pub fn of_routine(self, parts: &[String]) -> SqlResult<Vec<QualifiedName>> {
        let ([name], Some(_)) = (parts, self.catalog) else {
            return self.existing(parts).map(|name| vec![name]);
        };
        let schemas = self.path.iter().filter(|schema| !is_temporary(schema));
        Ok(schemas.map(|schema| QualifiedName::new(schema, name)).collect())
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

    /// The name of the collation that these parts name.
    pub fn of_collation(self, parts: &[String]) -> SqlResult<QualifiedName> {
        match parts {
            [name] => {
                Ok(self.in_path(name, |catalog, name| catalog.collation_named(name).is_some()))
            }
            _ => self.existing(parts),
        }
    }

    /// The qualified name of a temporary object that is to be made. Without a catalog its schema is
    /// [`TEMPORARY`] itself.
    ///
    /// # Errors
    /// `42P16` with another schema.
    pub fn created_temporary(self, parts: &[String]) -> SqlResult<QualifiedName> {
        let of_session = self.path.first().filter(|schema| is_temporary(schema));
        let refused = |message| Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message));
        let name = match parts {
            [name] => name,
            [schema, name] | [_, schema, name] if is_temporary(schema) => {
                if schema != TEMPORARY && of_session.is_some_and(|ours| ours != schema) {
                    return refused(
                        "cannot create relations in temporary schemas of other sessions",
                    );
                }
                name
            }
            _ => return refused("cannot create temporary relation in non-temporary schema"),
        };
        Ok(QualifiedName::new(of_session.map_or(TEMPORARY, String::as_str), name))
    }

    /// The qualified name of an object that is to be made.
    ///
    /// # Errors
    /// `3F000` for a schema that does not exist, `42501` for one of the system's.
    pub fn created(self, parts: &[String]) -> SqlResult<QualifiedName> {
        let (schema, name) = match parts {
            [name] if self.catalog.is_none() => (PUBLIC, name),
            [name] => match self.path.iter().find(|schema| !is_temporary(schema)) {
                Some(schema) => (schema.as_str(), name),
                None => {
                    let message = "no schema has been selected to create in";
                    return Err(SqlError::new(SqlState::INVALID_SCHEMA_NAME, message));
                }
            },
            [schema, _] | [_, schema, _] if is_temporary(schema) => {
                return self.created_temporary(parts);
            }
            [schema, name] | [_, schema, name] => (schema.as_str(), name),
            _ => return self.existing(parts),
        };
        match self.catalog.map(|catalog| catalog.has_schema(schema)) {
            Some(false) => Err(no_schema(schema)),
            Some(true) if SYSTEM_SCHEMAS.contains(&schema) => {
                let message = format!("permission denied for schema {schema}");
                Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message))
            }
            _ => Ok(QualifiedName::new(schema, name)),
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
