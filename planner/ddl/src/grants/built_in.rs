//! Finds the built-in functions and languages that a `GRANT` or `REVOKE` acts on.

use quorate_catalog::built_in::{PG_CAST, PG_LANGUAGE, PG_OPERATOR, PG_PROC, Row};
use quorate_catalog::roles::BuiltIn;
use quorate_catalog::routines::RoutineKind;
use quorate_catalog::routines::lookup::RoutineName;
use quorate_catalog::{CatalogChange, CatalogSnapshot};
use quorate_types::error::{SqlError, SqlResult};

use super::Objects;
use crate::messages::note;
use crate::routines::change::built_in_notice;

/// The built-in objects among those of a statement.
pub(super) fn objects_of(
    catalog: &CatalogSnapshot,
    on: &Objects,
    revokes: bool,
    change: &mut CatalogChange,
) -> SqlResult<Vec<BuiltIn>> {
    let mut all = Vec::new();
    match on {
        Objects::Routines(names) => {
            for name in names {
                all.extend(functions(catalog, name, revokes, change)?);
            }
        }
        Objects::RoutinesIn(Some(RoutineKind::Procedure), _) => {}
        Objects::RoutinesIn(_, schemas) => {
            let is_inside = |row: &Row| {
                row.extension().is_some_and(|name| catalog.extension(name).is_some())
                    && schemas.iter().any(|schema| schema == catalog.schema_of(*row))
            };
            all.extend(PG_PROC.rows().filter(is_inside).map(BuiltIn::function));
        }
        Objects::Languages(names) => {
            for name in names {
                all.extend(language(name, change)?);
            }
        }
        Objects::Named(..) | Objects::Domains(_) | Objects::AllIn(..) | Objects::Later { .. } => {}
    }
    Ok(all)
}

fn functions(
    catalog: &CatalogSnapshot,
    name: &RoutineName,
    revokes: bool,
    change: &mut CatalogChange,
) -> SqlResult<Vec<BuiltIn>> {
    let rows = name.built_in_rows(catalog);
    if rows.is_empty() && name.find_defined(catalog)?.is_none() {
        if revokes && name.is_implemented() {
            let name = name.written.join(".");
            let what = format_args!("REVOKE on a form of {name} that pg_proc does not list");
            return Err(SqlError::unsupported(what));
        }
        change.notices.push(built_in_notice(name));
    }
    Ok(rows.into_iter().map(BuiltIn::function).collect())
}

/// Refuses to take from `PUBLIC` a function of `pg_catalog` that an operator or a cast would still
/// call. The operators and casts of extensions check the privilege.
pub(super) fn check_revocable(object: &BuiltIn) -> SqlResult<()> {
    let BuiltIn::Function { name, extension: None, .. } = object else { return Ok(()) };
    let Some(function) = PG_PROC.named(name).find(|row| BuiltIn::function(*row) == *object) else {
        return Ok(());
    };
    let calls = |row: Row, column: &str| row.number::<u32>(column) == function.oid();
    if PG_OPERATOR.rows().any(|row| calls(row, "oprcode"))
        || PG_CAST.rows().any(|row| calls(row, "castfunc"))
    {
        let what = format_args!("REVOKE on {name}, the function of an operator or a cast,");
        return Err(SqlError::unsupported(what));
    }
    Ok(())
}

/// A language that Quorate lacks is skipped, so that a dump still loads.
fn language(name: &str, change: &mut CatalogChange) -> SqlResult<Option<BuiltIn>> {
    let found = PG_LANGUAGE.named(name).next().filter(|row| row.is("lanpltrusted"));
    if found.is_none() {
        note(change, format!("no role can use language \"{name}\", skipping"));
    }
    Ok(found.map(BuiltIn::language))
}
