//! Records, moves and forgets extensions.

use quorate_catalog::extensions::{AVAILABLE, Extension, ExtensionDef, Home, PLPGSQL};
use quorate_catalog::names::is_temporary;
use quorate_catalog::names::reader::DropOptions;
use quorate_catalog::roles::{Rights, Sort};
use quorate_catalog::schemas::PG_CATALOG;
use quorate_catalog::store::codec;
use quorate_catalog::{CatalogChange, CatalogSnapshot};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::names::PUBLIC;

use super::members::check_room;
use super::{ExtensionOp, NewExtension, uses};
use crate::bind::Build;

fn missing(name: &str) -> SqlError {
    SqlError::new(SqlState::UNDEFINED_OBJECT, format!("extension \"{name}\" does not exist"))
}

fn notice(message: String) -> SqlError {
    SqlError::new(SqlState::SUCCESSFUL_COMPLETION, message)
}

fn home(catalog: &CatalogSnapshot, schema: &str) -> SqlResult<Home> {
    match (schema, catalog.schema(schema)) {
        _ if !catalog.has_schema(schema) => {
            let message = format!("schema \"{schema}\" does not exist");
            Err(SqlError::new(SqlState::INVALID_SCHEMA_NAME, message))
        }
        (PUBLIC, _) => Ok(Home::Public),
        (PG_CATALOG, _) => Ok(Home::Catalog),
        (_, Some(def)) if !is_temporary(schema) => Ok(Home::Schema(def.id)),
        _ => Err(SqlError::unsupported(format_args!("an extension in schema {schema}"))),
    }
}

/// Stores the database's extensions as `edit` leaves them.
pub(crate) fn rewrite(
    catalog: &CatalogSnapshot,
    change: &mut CatalogChange,
    edit: impl FnOnce(&mut Vec<ExtensionDef>),
) -> SqlResult<()> {
    let mut row = catalog.access().row_of(catalog.database());
    row.extensions = catalog.extensions().cloned().collect();
    edit(&mut row.extensions);
    // The privileges on an extension's functions go with its record.
    let is_dropped = |name: &str| {
        catalog.extension(name).is_some() && row.extensions.iter().all(|def| def.name != name)
    };
    row.built_in.retain(|entry| !entry.object.extension().is_some_and(is_dropped));
    if !catalog.extensions().eq(&row.extensions) {
        change.writes.push(codec::put_access(&row)?);
    }
    Ok(())
}

fn put(catalog: &CatalogSnapshot, def: ExtensionDef, change: &mut CatalogChange) -> SqlResult<()> {
    rewrite(catalog, change, |all| match all.iter_mut().find(|known| known.name == def.name) {
        Some(known) => *known = def,
        None => all.push(def),
    })
}

/// The record of an extension, or else the one that it would get.
fn record(catalog: &CatalogSnapshot, name: &str) -> SqlResult<ExtensionDef> {
    let comment = Some(Extension::named(name).ok_or_else(|| missing(name))?.comment.to_owned());
    let new = || ExtensionDef { name: name.to_owned(), home: Home::Public, owner: None, comment };
    Ok(catalog.extension(name).cloned().unwrap_or_else(new))
}

fn create(
    catalog: &CatalogSnapshot,
    new: &NewExtension,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let NewExtension { name, if_not_exists, schema, owner } = new;
    if Extension::named(name).is_none() {
        let mut all = Vec::from_iter(AVAILABLE.iter().map(|extension| extension.name));
        all.sort_unstable();
        let message = format!("extension \"{name}\" is not available");
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
            .with_hint(format!("These are built in: {}.", all.join(", "))));
    }
    let access = catalog.access();
    let may_create = owner.is_none_or(|role| {
        access.is_superuser(role)
            || access.rights(role, catalog.database(), Sort::Database).has(Rights::CREATE)
    });
    let message = format!("extension \"{name}\" already exists");
    match (name == PLPGSQL || catalog.extension(name).is_some(), if_not_exists) {
        (true, false) => return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message)),
        (true, true) => {
            change.notices.push(SqlError::new(SqlState::DUPLICATE_OBJECT, message + ", skipping"));
        }
        (false, _) if !may_create => {
            let message = format!("extension \"{name}\" is built in, but is not recorded");
            let hint = "Recording it needs the CREATE privilege on the database.";
            change.notices.push(notice(message).with_hint(hint));
        }
        (false, _) => {
            schema.iter().try_for_each(|schema| check_room(catalog, name, schema))?;
            let home = schema.as_ref().map_or(Ok(Home::Catalog), |name| home(catalog, name))?;
            put(catalog, ExtensionDef { home, owner: *owner, ..record(catalog, name)? }, change)?;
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
        Some(_) => Ok(Some(stays())),
        None if is_recorded => Ok(None),
        // Earlier releases did not record the extensions that were created.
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
        change: &mut CatalogChange,
    ) -> SqlResult<()> {
        match self {
            Self::Create(new) => create(catalog, new, change),
            Self::Drop { names, if_exists, cascade } => {
                let options = DropOptions { if_exists: *if_exists, cascade: *cascade };
                for name in names {
                    change.notices.extend(check_drop(catalog, name, options)?);
                }
                rewrite(catalog, change, |all| all.retain(|def| !names.contains(&def.name)))
            }
            Self::SetSchema(name, _) if name == PLPGSQL => {
                Err(SqlError::unsupported("moving the extension plpgsql"))
            }
            Self::SetSchema(name, schema) => {
                let def = record(catalog, name)?;
                check_room(catalog, name, schema)?;
                put(catalog, ExtensionDef { home: home(catalog, schema)?, ..def }, change)
            }
            Self::Update(name) => {
                let version = Extension::named(name).ok_or_else(|| missing(name))?.version;
                let message =
                    format!("version \"{version}\" of extension \"{name}\" is already installed");
                change.notices.push(notice(message));
                Ok(())
            }
            Self::Comment(name, comment) => match catalog.extension(name) {
                Some(def) => {
                    put(catalog, ExtensionDef { comment: comment.clone(), ..def.clone() }, change)
                }
                None => Ok(()),
            },
        }
    }
}
