//! The extensions of a database in `pg_catalog`: those that were created, and those that are used.

use quorate_catalog::built_in::Row;
use quorate_catalog::extensions::{AVAILABLE, Extension, PLPGSQL, cron};
use quorate_catalog::roles::role_oid;
use quorate_catalog::schemas::PG_CATALOG_OID;
use quorate_ddl::extensions::uses;

use super::about::{About, FIRST_ROLE};
use super::relation::{Relation, row};

/// An extension that a database has.
pub(super) struct Installed<'a> {
    pub extension: &'static Extension,
    /// The oid of its schema.
    pub schema: u32,
    pub owner: u32,
    pub comment: Option<&'a str>,
}

impl Installed<'_> {
    /// Whether a built-in object belongs to the extension.
    pub fn has(&self, row: Row) -> bool {
        row.extension() == Some(self.extension.name)
    }
}

/// The extensions of a database. This reads all its definitions.
pub(super) fn installed<'a>(about: &About<'a>) -> Vec<Installed<'a>> {
    let catalog = about.catalog;
    let used = uses::all(about.catalog);
    let of_database = |extension: &'static Extension| {
        let name = extension.name;
        let def = catalog.extension(extension.name).map(|created| created.def);
        let schema = catalog.schema_oid(catalog.schema_of_extension(name));
        (def.is_some() || name == PLPGSQL || used.contains_key(name)).then(|| Installed {
            extension,
            schema: schema.filter(|_| name != PLPGSQL).unwrap_or(PG_CATALOG_OID),
            owner: def.map_or(FIRST_ROLE, |def| role_oid(catalog.owner_of_listed(def))),
            comment: def.map_or(Some(extension.comment), |def| def.comment.as_deref()),
        })
    };
    AVAILABLE.iter().filter_map(of_database).collect()
}

pub(super) fn pg_extension(about: &About<'_>, out: &mut Relation) {
    for Installed { extension, schema, owner, .. } in installed(about) {
        let is_cron = extension.name == cron::NAME;
        let dumped = Vec::from_iter(about.catalog.cron_relations().map(|id| id.oid()));
        out.add(row! {
            oid: extension.oid(),
            extname: extension.name,
            extowner: owner,
            extnamespace: schema,
            extrelocatable: extension.name != PLPGSQL && !is_cron,
            extcondition: is_cron.then(|| vec![String::new(); dumped.len()]),
            extconfig: is_cron.then_some(dumped),
            extversion: extension.version,
        });
    }
}

pub(super) fn pg_available_extensions(about: &About<'_>, out: &mut Relation) {
    let installed = installed(about);
    for extension in &AVAILABLE {
        let is_installed = installed.iter().any(|of| of.extension == extension);
        out.add(row! {
            name: extension.name,
            default_version: extension.version,
            installed_version: is_installed.then_some(extension.version),
            comment: extension.comment,
        });
    }
}
