//! The functions and types of an extension occupy their names in its schema. A dump writes them
//! with that schema, so after a restore a user's object of the same name would run in their place.

use quorate_catalog::built_in::{PG_PROC, PG_TYPE, Row};
use quorate_catalog::extensions::cron;
use quorate_catalog::routines::RoutineDef;
use quorate_catalog::store::change::after;
use quorate_catalog::store::codec::{self, Definition};
use quorate_catalog::{CatalogChange, CatalogSnapshot, TypeDef};
use quorate_types::error::{SqlError, SqlResult, SqlState};

use super::uses;

/// An extension that has a member like a user's object, with the error for that object.
type Twin = Option<(&'static str, SqlError)>;

fn twin_of_routine(catalog: &CatalogSnapshot, def: &RoutineDef) -> Twin {
    let name = def.name.local();
    let types = Vec::from_iter(def.inputs().map(|argument| argument.ty.oid(catalog)));
    let mut alike = PG_PROC.named(name).filter(|row| row.oids("proargtypes") == types);
    let extension = alike.find_map(Row::extension)?;
    let message = format!("function \"{name}\" already exists with same argument types");
    Some((extension, SqlError::new(SqlState::DUPLICATE_FUNCTION, message)))
}

fn twin_of_type(def: &TypeDef) -> Twin {
    let name = def.name.local();
    let extension = PG_TYPE.named(name).find_map(Row::extension)?;
    let message = format!("type \"{name}\" already exists");
    Some((extension, SqlError::new(SqlState::DUPLICATE_OBJECT, message)))
}

fn refuse(extension: &str, error: SqlError) -> SqlResult<()> {
    Err(error.with_detail(format!("Extension {extension} has it in the same schema.")))
}

/// Checks that no member of an extension has the name that a change gives to a routine or a type.
pub(crate) fn check_new_names(catalog: &CatalogSnapshot, change: &CatalogChange) -> SqlResult<()> {
    for write in &change.writes {
        let (name, twin) = match codec::definition_in(write)? {
            Some(Definition::Routine(def))
                if catalog.routine_by_id(def.id).is_none_or(|old| old.name != def.name) =>
            {
                (def.name.clone(), twin_of_routine(catalog, &def))
            }
            Some(Definition::Type(def))
                if catalog.type_by_id(def.id).is_none_or(|old| old.name != def.name) =>
            {
                (def.name.clone(), twin_of_type(&def))
            }
            _ => continue,
        };
        if let Some((extension, error)) = twin
            && catalog.schema_of_extension(extension) == name.schema()
            && (catalog.extension(extension).is_some()
                || uses::all(catalog).contains_key(extension))
        {
            return refuse(extension, error);
        }
    }
    Ok(())
}

/// Checks that a change neither drops nor renames a member of `pg_cron`.
pub(crate) fn check_cron_stays(catalog: &CatalogSnapshot, change: &CatalogChange) -> SqlResult<()> {
    if catalog.extension(cron::NAME).is_none() {
        return Ok(());
    }
    let members =
        |of: &CatalogSnapshot| Vec::from_iter(of.cron_relations().chain(of.cron_routines()));
    let changed = after(catalog, change)?;
    let left = members(&changed);
    match members(catalog).into_iter().find(|id| !left.contains(id)) {
        Some(id) if changed.extension(cron::NAME).is_some() => {
            let message = format!("extension {} requires {}", cron::NAME, catalog.described(id));
            Err(SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
                .with_hint("You can drop the extension instead."))
        }
        _ => Ok(()),
    }
}

/// Checks that a schema has room for the members of an extension.
pub(super) fn check_room(catalog: &CatalogSnapshot, name: &str, schema: &str) -> SqlResult<()> {
    let routines = catalog.routines().filter(|def| def.name.schema() == schema);
    let types = catalog.types().filter(|def| def.name.schema() == schema);
    let twins = routines.map(|def| twin_of_routine(catalog, def));
    let mut twins = twins.chain(types.map(|def| twin_of_type(def))).flatten();
    twins.find(|(extension, _)| *extension == name).map_or(Ok(()), |(_, error)| refuse(name, error))
}
