//! Name resolution. While a statement is parsed, its names are looked up in its catalog, along the
//! session's `search_path`.

use std::cell::RefCell;
use std::sync::{Arc, LazyLock};

use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::full_name::{PUBLIC, in_schema, schema_without_database};

use crate::snapshot::CatalogSnapshot;

/// Schemas in the order in which names are looked for; all of them exist.
pub type Path = Arc<[String]>;

static PUBLIC_ALONE: LazyLock<Path> = LazyLock::new(|| Arc::from([String::from(PUBLIC)]));

/// The path of a session that has not set one.
pub fn public_alone() -> Path {
    Arc::clone(&PUBLIC_ALONE)
}

thread_local! {
    static NAMES: RefCell<Option<(Arc<CatalogSnapshot>, Path)>> = const { RefCell::new(None) };
}

/// Runs `work` with names resolved in this catalog and path on this thread.
pub fn with_names_of<T>(
    catalog: &Arc<CatalogSnapshot>,
    path: &Path,
    work: impl FnOnce() -> T,
) -> T {
    struct Before(Option<(Arc<CatalogSnapshot>, Path)>);
    impl Drop for Before {
        fn drop(&mut self) {
            NAMES.replace(self.0.take());
        }
    }
    let _before = Before(NAMES.replace(Some((Arc::clone(catalog), Arc::clone(path)))));
    work()
}

/// Runs `work` with names resolved in this catalog, and unqualified ones in `public`.
pub fn with_types_of<T>(catalog: &Arc<CatalogSnapshot>, work: impl FnOnce() -> T) -> T {
    with_names_of(catalog, &PUBLIC_ALONE, work)
}

/// Calls `work` with the current catalog and path; `None` if none are set.
pub fn looked_up<T>(work: impl FnOnce(&Arc<CatalogSnapshot>, &Path) -> T) -> Option<T> {
    NAMES.with_borrow(|names| names.as_ref().map(|(catalog, path)| work(catalog, path)))
}

fn no_schema(schema: &str) -> SqlError {
    SqlError::new(SqlState::INVALID_SCHEMA_NAME, format!("schema \"{schema}\" does not exist"))
}

/// The full name of an existing object, by the parts of the name that a statement has.
///
/// # Errors
/// `3F000` for a schema that does not exist.
pub fn existing(parts: &[String]) -> SqlResult<String> {
    match parts {
        [name] => Ok(looked_up(|catalog, path| {
            let there = |full: &String| catalog.is_taken(full) || catalog.user_type(full).is_some();
            match path.iter().map(|schema| in_schema(schema, name)).find(there) {
                Some(found) => found,
                // Messages show a missing object without a schema, but that name must not resolve.
                None if path.iter().any(|own| own == PUBLIC) => name.clone(),
                None => in_schema("", name),
            }
        })
        .unwrap_or_else(|| name.clone())),
        [schema, name] if schema == TEMPORARY => created_temporary(std::slice::from_ref(name)),
        [schema, name] | [_, schema, name] => {
            match looked_up(|catalog, _| catalog.has_schema(schema)) {
                Some(false) => Err(no_schema(schema)),
                _ => Ok(in_schema(schema, name)),
            }
        }
        _ => Err(SqlError::syntax("improper qualified name (too many dotted names)")),
    }
}

/// The schema name in `pg_temp.t`, and the prefix of the sessions' temporary schemas.
pub const TEMPORARY: &str = "pg_temp";

/// Whether a schema holds the temporary objects of a session.
pub fn is_temporary(schema: &str) -> bool {
    schema_without_database(schema).starts_with(TEMPORARY)
}

/// The full name of a temporary object that is to be made. What is looked up nowhere yet is of
/// [`TEMPORARY`] itself.
///
/// # Errors
/// `42P16` with another schema.
pub fn created_temporary(parts: &[String]) -> SqlResult<String> {
    let own = looked_up(|_, path| path.first().filter(|schema| is_temporary(schema)).cloned());
    let own = own.flatten();
    let refused = |message| Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message));
    let name = match parts {
        [name] => name,
        [schema, name] | [_, schema, name] if is_temporary(schema) => {
            if schema != TEMPORARY && own.as_ref().is_some_and(|own| own != schema) {
                return refused("cannot create relations in temporary schemas of other sessions");
            }
            name
        }
        _ => return refused("cannot create temporary relation in non-temporary schema"),
    };
    Ok(in_schema(own.as_deref().unwrap_or(TEMPORARY), name))
}

/// The full name of an object that is to be made.
///
/// # Errors
/// `3F000` for a schema that does not exist, `42501` for one of the system's.
pub fn created(parts: &[String]) -> SqlResult<String> {
    let schema = match parts {
        [_] => match looked_up(|_, path| path.iter().find(|own| !is_temporary(own)).cloned()) {
            Some(None) => {
                let message = "no schema has been selected to create in";
                return Err(SqlError::new(SqlState::INVALID_SCHEMA_NAME, message));
            }
            schema => schema.flatten().unwrap_or_else(|| PUBLIC.to_owned()),
        },
        [schema, _] | [_, schema, _] if is_temporary(schema) => return created_temporary(parts),
        [schema, _] | [_, schema, _] => schema.clone(),
        _ => return existing(parts),
    };
    match looked_up(|catalog, _| catalog.has_schema(&schema)) {
        Some(false) => return Err(no_schema(&schema)),
        Some(true) if crate::defs::SYSTEM_SCHEMAS.contains(&schema.as_str()) => {
            let message = format!("permission denied for schema {schema}");
            return Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message));
        }
        _ => {}
    }
    Ok(in_schema(&schema, parts.last().map_or("", String::as_str)))
}
