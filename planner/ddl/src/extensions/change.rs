//! Records, moves and forgets extensions.

use quorate_catalog::extensions::{AVAILABLE, Extension, Home, PLPGSQL, cron};
use quorate_catalog::listed::{Listed, ListedDef, ListedKind};
use quorate_catalog::names::is_temporary;
use quorate_catalog::names::reader::DropOptions;
use quorate_catalog::roles::{BuiltInGrants, Rights, Sort};
use quorate_catalog::schemas::PG_CATALOG;
use quorate_catalog::store::change::after;
use quorate_catalog::store::codec;
use quorate_catalog::{CatalogChange, CatalogSnapshot, ObjectId};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::names::{PUBLIC, QualifiedName};

use super::members::check_room;
use super::{ExtensionOp, NewExtension, uses};
use crate::bind::Build;
use crate::listed::change::{put, remove};
use crate::messages::no_schema;

fn missing(name: &str) -> SqlError {
    SqlError::new(SqlState::UNDEFINED_OBJECT, format!("extension \"{name}\" does not exist"))
}

fn notice(message: String) -> SqlError {
    SqlError::new(SqlState::SUCCESSFUL_COMPLETION, message)
}

fn home(catalog: &CatalogSnapshot, schema: &str) -> SqlResult<Home> {
    match (schema, catalog.schema(schema)) {
        _ if !catalog.has_schema(schema) => Err(no_schema(schema)),
        (PUBLIC, _) => Ok(Home::Public),
        (PG_CATALOG, _) => Ok(Home::Catalog),
        (_, Some(def)) if !is_temporary(schema) => Ok(Home::Schema(def.id)),
        _ => Err(SqlError::unsupported(format_args!("an extension in schema {schema}"))),
    }
}

/// Removes the privileges on the functions of the extensions that a change drops.
pub(crate) fn forget_privileges(
    catalog: &CatalogSnapshot,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let is_dropped = |name: &str| {
        let key = catalog.extension(name).map(|created| codec::listed_key(created.def.id));
        change.writes.iter().any(|write| write.value.is_none() && Some(&write.key) == key.as_ref())
    };
    let is_stale = |entry: &BuiltInGrants| entry.object.extension().is_some_and(is_dropped);
    if catalog.built_in_grants().iter().any(is_stale) {
        // The change may have written the same row.
        let mut row = after(catalog, change)?.access().row_of(catalog.database());
        row.built_in.retain(|entry| !is_stale(entry));
        change.writes.push(codec::put_access(&row)?);
    }
    Ok(())
}

/// The definition of an extension in a schema. `id` is for one that has no definition yet.
fn definition(
    catalog: &CatalogSnapshot,
    name: &str,
    home: Home,
    id: ObjectId,
) -> SqlResult<ListedDef> {
    let extension = Extension::named(name).ok_or_else(|| missing(name))?;
    let name = QualifiedName::new(PG_CATALOG, name);
    let body = Listed::Extension(home);
    let comment = Some(extension.comment.to_owned());
    Ok(match catalog.listed_named(ListedKind::Extension, &name) {
        Some(known) => ListedDef { body, ..known.clone() },
        None => ListedDef { id, oid: extension.oid(), name, comment, body },
    })
}

/// Refuses a version whose objects the built-in one may lack. A third number only counts repairs.
fn check_version(extension: &Extension, wanted: Option<&str>) -> SqlResult<()> {
    let Some(wanted) = wanted else { return Ok(()) };
    let numbers = |version: &str| -> Option<(u32, u32)> {
        let mut parts = version.split('.').map(|part| part.parse().ok());
        parts.next()?.zip(parts.next()?)
    };
    let both = numbers(wanted).zip(numbers(extension.version));
    if both.is_some_and(|(wanted, known)| wanted.0 == known.0 && wanted.1 <= known.1) {
        return Ok(());
    }
    let Extension { name, version, .. } = extension;
    let message = format!("extension \"{name}\" has no version \"{wanted}\"");
    Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
        .with_hint(format!("Version \"{version}\" is built in. Name that one, or none.")))
}

fn create(
    catalog: &CatalogSnapshot,
    new: &NewExtension,
    id: ObjectId,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let NewExtension { name, if_not_exists, schema, version, owner } = new;
    let Some(extension) = Extension::named(name) else {
        let mut all = Vec::from_iter(AVAILABLE.iter().map(|extension| extension.name));
        all.sort_unstable();
        let message = format!("extension \"{name}\" is not available");
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
            .with_hint(format!("These are built in: {}.", all.join(", "))));
    };
    let exists = name == PLPGSQL || catalog.extension(name).is_some();
    check_version(extension, version.as_deref().filter(|_| !exists))?;
    let access = catalog.access();
    let may_create = owner.is_none_or(|role| {
        access.is_superuser(role)
            || access.rights(role, catalog.database(), Sort::Database).has(Rights::CREATE)
    });
    let message = format!("extension \"{name}\" already exists");
    match (exists, if_not_exists) {
        (true, false) => return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message)),
        (true, true) => {
            change.notices.push(SqlError::new(SqlState::DUPLICATE_OBJECT, message + ", skipping"));
        }
        (false, _) if !may_create => {
            let message = format!("extension \"{name}\" is built in, but is not recorded");
            let hint = "Recording it needs the CREATE privilege on the database.";
            change.notices.push(notice(message).with_hint(hint));
        }
        (false, _) if name == cron::NAME => {
            put(catalog, &definition(catalog, name, Home::Catalog, id)?, change)?;
        }
        (false, _) => {
            schema.iter().try_for_each(|schema| check_room(catalog, name, schema))?;
            let home = schema.as_ref().map_or(Ok(Home::Catalog), |name| home(catalog, name))?;
            put(catalog, &definition(catalog, name, home, id)?, change)?;
        }
    }
    Ok(())
}

/// Checks that an extension may be dropped.
fn check_drop(
    catalog: &CatalogSnapshot,
    name: &str,
    DropOptions { if_exists, cascade }: DropOptions,
) -> SqlResult<Option<SqlError>> {
    let stays = || {
        SqlError::new(SqlState::WARNING, format!("extension \"{name}\" is built in, and stays"))
            .with_detail("The columns and other objects that use it are not dropped.")
    };
    let is_recorded = catalog.extension(name).is_some();
    match uses::all(catalog).get(name) {
        Some(user) if is_recorded && !cascade => {
            let message =
                format!("cannot drop extension {name} because other objects depend on it");
            Err(SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
                .with_detail(format!("{} depends on extension {name}", catalog.described(*user))))
        }
        _ if is_recorded => Ok(None),
        Some(_) => Ok(Some(stays())),
        None if name == cron::NAME && !if_exists => Err(missing(name)),
        None if name == PLPGSQL || !if_exists && Extension::named(name).is_some() => {
            Ok(Some(stays()))
        }
        None if if_exists => Ok(Some(notice(format!("{}, skipping", missing(name).message)))),
        None => Err(missing(name)),
    }
}

impl ExtensionOp {
    pub(crate) fn bind(&mut self, build: &Build<'_>) {
        if let Self::Create(new) = self {
            let is_lasting =
                |schema: &&String| !is_temporary(schema) && build.catalog.has_schema(schema);
            let first = || build.path.iter().find(is_lasting).cloned();
            let public = || build.catalog.has_schema(PUBLIC).then(|| PUBLIC.to_owned());
            new.schema = new.schema.take().or_else(first).or_else(public);
            new.owner = build.author;
        }
    }

    pub(crate) fn apply(
        &self,
        catalog: &CatalogSnapshot,
        id: ObjectId,
        change: &mut CatalogChange,
    ) -> SqlResult<()> {
        match self {
            Self::Create(new) => create(catalog, new, id, change),
            Self::Drop { names, if_exists, cascade } => {
                let options = DropOptions { if_exists: *if_exists, cascade: *cascade };
                for name in names {
                    change.notices.extend(check_drop(catalog, name, options)?);
                    catalog
                        .extension(name)
                        .into_iter()
                        .for_each(|created| remove(created.def, change));
                }
                Ok(())
            }
            Self::SetSchema(name, _) if name == PLPGSQL || name == cron::NAME => {
                Err(SqlError::unsupported(format_args!("moving the extension {name}")))
            }
            Self::SetSchema(name, schema) => {
                Extension::named(name).ok_or_else(|| missing(name))?;
                check_room(catalog, name, schema)?;
                put(catalog, &definition(catalog, name, home(catalog, schema)?, id)?, change)
            }
            Self::Update(name, wanted) => {
                let extension = Extension::named(name).ok_or_else(|| missing(name))?;
                check_version(extension, wanted.as_deref())?;
                let version = extension.version;
                let message =
                    format!("version \"{version}\" of extension \"{name}\" is already installed");
                change.notices.push(notice(message));
                Ok(())
            }
            Self::Comment(name, comment) => match catalog.extension(name) {
                Some(created) => put(
                    catalog,
                    &ListedDef { comment: comment.clone(), ..created.def.clone() },
                    change,
                ),
                None => Ok(()),
            },
        }
    }
}
