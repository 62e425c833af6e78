//! Extensions. Their types, functions and operators are built in, and work in every database.
//! `CREATE EXTENSION` records that a database has one, and the schema in which it is listed.
//! An extension without a record counts as being in `public`. Only [`cron`] has stored members.

pub mod cron;
pub(crate) mod home;

use quorate_functions::REGISTRY;
use quorate_functions::resolve::postgres;
use quorate_types::names::{PUBLIC, QualifiedName};
use quorate_types::simple::is_of_extension;

pub use self::home::Home;
use crate::built_in::{PG_PROC, PG_TYPE, Row};
use crate::listed::{Listed, ListedDef};
use crate::schemas::PG_CATALOG;
use crate::store::snapshot::CatalogSnapshot;

/// The extension that every database has.
pub const PLPGSQL: &str = "plpgsql";

/// An extension that can be created.
#[derive(Debug, PartialEq, Eq)]
pub struct Extension {
    /// The name.
    pub name: &'static str,
    /// The version in PostgreSQL 15.
    pub version: &'static str,
    /// The comment that it starts with.
    pub comment: &'static str,
}

/// What `CREATE EXTENSION` has recorded in a database.
#[derive(Debug, Clone, Copy)]
pub struct Created<'a> {
    /// The definition.
    pub def: &'a ListedDef,
    /// The schema of the members.
    pub home: Home,
}

const fn extension(name: &'static str, version: &'static str, comment: &'static str) -> Extension {
    Extension { name, version, comment }
}

/// The place of an extension gives its oid, so a new one is added at the end.
pub static AVAILABLE: [Extension; 20] = [
    extension(PLPGSQL, "1.0", "PL/pgSQL procedural language"),
    extension("bloom", "1.0", "bloom access method - signature file based index"),
    extension("btree_gin", "1.3", "support for indexing common datatypes in GIN"),
    extension("btree_gist", "1.7", "support for indexing common datatypes in GiST"),
    extension("citext", "1.6", "data type for case-insensitive character strings"),
    extension("hstore", "1.8", "data type for storing sets of (key, value) pairs"),
    extension("ltree", "1.2", "data type for hierarchical tree-like structures"),
    extension(
        "pg_stat_statements",
        "1.10",
        "track planning and execution statistics of all SQL statements executed",
    ),
    extension(
        "pg_trgm",
        "1.6",
        "text similarity measurement and index searching based on trigrams",
    ),
    extension("pgcrypto", "1.3", "cryptographic functions"),
    extension("unaccent", "1.1", "text search dictionary that removes accents"),
    extension("uuid-ossp", "1.1", "generate universally unique identifiers (UUIDs)"),
    extension("vector", "0.8.0", "vector data type and ivfflat and hnsw access methods"),
    extension(cron::NAME, "1.6", "Job scheduler for PostgreSQL"),
    extension("cube", "1.5", "data type for multidimensional cubes"),
    extension(
        "earthdistance",
        "1.1",
        "calculate great-circle distances on the surface of the Earth",
    ),
    extension("fuzzystrmatch", "1.1", "determine similarities and distance between strings"),
    extension(
        "intarray",
        "1.5",
        "functions, operators, and index support for 1-D arrays of integers",
    ),
    extension("moddatetime", "1.0", "functions for tracking last modification time"),
    extension("tablefunc", "1.0", "functions that manipulate whole tables, including crosstab"),
];

/// The functions of extensions that the registry lacks, because they run statements or are
/// triggers.
pub const UNREGISTERED: [&str; 4] =
    ["connectby", "crosstab", crate::triggers::MODDATETIME, "normal_rand"];

impl Extension {
    /// The extension of a name.
    pub fn named(name: &str) -> Option<&'static Self> {
        AVAILABLE.iter().find(|extension| extension.name == name)
    }

    /// `pg_dump` dumps the extensions whose oids are not those of built-in objects.
    pub fn oid(&self) -> u32 {
        /// No object and no part of one has an oid that follows this one closely.
        const BEFORE_FIRST: u32 = 1 << 27;
        match (0..).zip(&AVAILABLE).find(|(_, other)| other.name == self.name) {
            Some((place @ 1.., _)) => BEFORE_FIRST + place,
            _ => 13_499,
        }
    }
}

/// The extension that has a type of this name.
pub fn of_type(name: &str) -> Option<&'static str> {
    PG_TYPE.named(name).find_map(Row::extension).filter(|_| is_of_extension(name))
}

/// The extension that has a function of this name, unless PostgreSQL itself has one.
pub fn of_function(name: &str) -> Option<&'static str> {
    let is_added =
        !postgres::knows(name) && !REGISTRY.named(name).is_empty() || UNREGISTERED.contains(&name);
    is_added.then(|| PG_PROC.named(name).find_map(Row::extension)).flatten()
}

/// `citext` or `vector`, if it has a function with this name of one of PostgreSQL's.
pub fn of_overload(name: &str) -> Option<&'static str> {
    let is_aggregate = matches!(name, "avg" | "sum");
    let overloads = |extension: &&str| *extension == "citext" || is_aggregate;
    PG_PROC.named(name).filter_map(Row::extension).find(overloads)
}

impl CatalogSnapshot {
    /// The name of a schema, if it exists.
    pub fn name_of_home(&self, home: Home) -> Option<&str> {
        match home {
            Home::Public => self.has_schema(PUBLIC).then_some(PUBLIC),
            Home::Catalog => Some(PG_CATALOG),
            Home::Schema(id) => Some(&self.schema_by_id(id)?.name.local),
        }
    }

    /// The extensions that were created in the database. A record whose schema is gone does not
    /// count.
    pub fn extensions(&self) -> impl Iterator<Item = Created<'_>> {
        let all = self.listed().filter_map(|def| match def.body {
            Listed::Extension(home) => Some(Created { def, home }),
            _ => None,
        });
        all.filter(|created| self.name_of_home(created.home).is_some())
    }

    /// The record of an extension.
    pub fn extension(&self, name: &str) -> Option<Created<'_>> {
        self.extensions().find(|created| created.def.name.local() == name)
    }

    /// The schema that the names of an extension's objects are written with.
    pub fn schema_of_extension(&self, name: &str) -> &str {
        self.extension(name).and_then(|def| self.name_of_home(def.home)).unwrap_or(PUBLIC)
    }

    /// The extension whose function a name with a schema stands for. Some have functions with
    /// the names of PostgreSQL's own.
    pub fn extension_of_call(&self, schema: &str, name: &str) -> Option<&'static str> {
        let is_free = || self.routines_named(&QualifiedName::new(schema, name)).next().is_none();
        let extension = of_function(name).or_else(|| of_overload(name).filter(|_| is_free()));
        extension.filter(|_| self.qualifies(schema, extension))
    }

    /// Whether a schema may qualify the objects of an extension. `public` always may, since stored
    /// texts name them so wherever the extension is.
    pub fn qualifies(&self, schema: &str, extension: Option<&str>) -> bool {
        extension.is_some_and(|name| schema == PUBLIC || schema == self.schema_of_extension(name))
    }
}
