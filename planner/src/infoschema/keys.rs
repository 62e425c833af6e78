//! Makes the rows of a system table. A large one makes them when a query reads them, and only those
//! of a few objects if the query gives the value of a key.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use quorate_bind::Context;
use quorate_bind::tree::{KeyedRows, Rows, SystemRows, SystemTable};
use quorate_catalog::built_in::Row;
use quorate_catalog::schemas::{FIXED, INFORMATION_SCHEMA, PG_CATALOG};
use quorate_catalog::{CatalogSnapshot, Link, ObjectId};
use quorate_functions::cast::string;
use quorate_types::PgType;
use quorate_types::keyenc::Datum;
use quorate_types::names::{PUBLIC, QualifiedName, SchemaName};

use super::about::About;
use super::extensions::{self, Installed};
use super::layout::Layout;
use super::relation::Relation;
use super::{Fill, Source, built_in};

/// The objects of `public` that an estimate counts. With more, it is taken to have all.
const COUNTED_MAX: usize = 500;
/// The share of schemas that an estimate takes to have an object of a given name.
const NAMESAKES: f64 = 0.1;

/// How the value of a column leads to the objects whose rows may have it.
#[derive(Debug, Clone, Copy)]
pub(super) enum Key {
    /// The oid of the object, or of one of its parts.
    Oid,
    /// The oid of the object's type, or of the arrays of that.
    Type,
    /// The name of the object, of one of its indexes or of its arrays, in any schema.
    Name,
    /// The oid of a table that the object refers to or is a partition of, or of its index.
    Parent,
    /// The oid or the name of the object's schema.
    Schema,
    /// The name of the schema that the object is.
    SchemaName,
}

/// Some of the built-in rows.
#[derive(Clone, Copy)]
enum BuiltIn<'a> {
    All,
    /// The rows that have a value in the column at a place.
    With(usize, &'a Datum<'a>),
    /// The rows of the extensions in a schema.
    InstalledIn(&'a str),
}

fn sorted(mut ids: Vec<ObjectId>) -> Vec<ObjectId> {
    ids.sort_unstable();
    ids.dedup();
    ids
}

/// The objects of a name in one schema, or in all.
fn named(catalog: &CatalogSnapshot, name: &str, schema: Option<&str>) -> Vec<ObjectId> {
    let all = || catalog.schemas().map(|def| def.name.local.as_str()).chain([PUBLIC]);
    let schemas = schema.is_none().then(all).into_iter().flatten().chain(schema);
    let names = schemas.flat_map(|schema| {
        [name]
            .into_iter()
            .chain(name.strip_prefix('_'))
            .map(move |name| QualifiedName::new(schema, name))
    });
    let found = names.flat_map(|name| {
        let of_index = catalog.index(&name).map(|(table, _)| table.id);
        let of_type = catalog.user_type(&name).map(|def| def.id);
        let routines = catalog.routines_named(&name).map(|def| def.id);
        [catalog.id_of_relation(&name), of_index, of_type].into_iter().flatten().chain(routines)
    });
    sorted(found.collect())
}

fn children(catalog: &CatalogSnapshot, oid: u32) -> Vec<ObjectId> {
    let owners = catalog.owners_of(oid).into_iter();
    let links =
        owners.flat_map(|id| [Link::RefersTo(id), Link::PartitionOf(id), Link::Inherits(id)]);
    sorted(links.flat_map(|link| catalog.linked(link)).collect())
}

fn of_type(oid: u32) -> Vec<ObjectId> {
    let of_relation = ObjectId::of_row_type_oid(oid).map(|(id, _)| id);
    sorted(of_relation.into_iter().chain(ObjectId::of_oid(oid.saturating_sub(1))).collect())
}

/// The column of a view of the standard that names the object which a role must have access to.
/// The column of its schema precedes it.
fn guarded_column(layout: &Layout) -> Option<usize> {
    let is_name =
        |(column, _): &(&str, _)| ["table_name", "sequence_name", "specific_name"].contains(column);
    layout.columns.iter().position(is_name).filter(|_| layout.schema == INFORMATION_SCHEMA)
}

#[derive(Debug)]
struct Maker {
    layout: &'static Layout,
    fill: Option<Fill>,
    /// The keys by the places of their columns.
    keys: Vec<(usize, Key)>,
    rows_each: f64,
    catalog: Arc<CatalogSnapshot>,
    database: String,
    path: Vec<String>,
    all: OnceLock<Rows>,
    /// The rows of the schemas that have been asked for.
    of_schemas: Mutex<BTreeMap<String, Rows>>,
    /// The expected relations of a schema.
    schema_size: OnceLock<f64>,
    /// The oid of the schema of each extension of the database.
    installed: OnceLock<BTreeMap<&'static str, u32>>,
}

impl Maker {
    /// The rows of some objects, after some built-in rows.
    fn rows_of(&self, only: Option<&[ObjectId]>, built_in: BuiltIn<'_>) -> Rows {
        let catalog = &self.catalog;
        let layout = self.layout;
        let value = if let BuiltIn::With(_, value) = built_in { Some(value) } else { None };
        let name = value.and_then(|value| string(value).ok());
        let about = About { catalog, database: &self.database, path: &self.path, only, name };
        let is_of_user = value.is_some_and(|value| {
            value.int().is_ok_and(|oid| ObjectId::of_oid(oid as u32).is_some())
        });
        let rows = if is_of_user { &[] } else { layout.built_in_rows() };
        let rows = rows.iter().filter(|row| match built_in {
            BuiltIn::All => true,
            BuiltIn::With(place, value) => row.values[place] == *value,
            BuiltIn::InstalledIn(schema) => {
                row.row.extension().is_some_and(|name| catalog.schema_of_extension(name) == schema)
            }
        });
        let installed = |row: Row| {
            let place = |of: Installed<'_>| (of.extension.name, of.schema);
            let all = || extensions::installed(&about).into_iter().map(place).collect();
            self.installed.get_or_init(all).get(row.extension()?).copied()
        };
        let mut out =
            Relation { layout, rows: built_in::placed(catalog, &installed, layout, rows) };
        self.fill.iter().for_each(|fill| fill(&about, &mut out));
        if let Some(place) = guarded_column(layout) {
            let oid_of =
                |row: &[Datum<'_>]| match (layout.columns[place].0, string(&row[place]).ok()?) {
                    ("specific_name", name) => name.rsplit('_').next()?.parse().ok(),
                    (_, name) => catalog
                        .oid_of_relation(&QualifiedName::new(string(&row[place - 1]).ok()?, name)),
                };
            for row in &mut out.rows {
                row.push(Datum::Int(oid_of(row).unwrap_or(0).into()));
            }
        }
        Arc::new(out.rows)
    }

    fn key(&self, place: usize) -> Option<Key> {
        self.keys.iter().find(|(at, _)| *at == place).map(|(_, key)| *key)
    }

    /// The rows that may be of a schema.
    fn rows_in(&self, schema: &str) -> Rows {
        if [PG_CATALOG, INFORMATION_SCHEMA].contains(&schema) {
            return self.all();
        }
        if let Some(rows) = self.of_schemas.lock().get(schema) {
            return rows.clone();
        }
        let only = Vec::from_iter(self.catalog.ids_in(&SchemaName::new(schema)));
        let rows = self.rows_of(Some(&only), BuiltIn::InstalledIn(schema));
        if !only.is_empty() {
            self.of_schemas.lock().insert(schema.to_owned(), rows.clone());
        }
        rows
    }

    /// The rows that may have the value of a key which names an object.
    fn rows_with(&self, place: usize, value: &Datum<'_>, schema: Option<&str>) -> Rows {
        /// A name of this length may have been cut.
        const NAME_BYTES: usize = 60;
        let catalog = &self.catalog;
        let only = match (self.key(place), value) {
            (Some(Key::Name), _)
                if let Ok(name) = string(value)
                    && (name.len() < NAME_BYTES || !name.starts_with('_')) =>
            {
                named(catalog, name, schema)
            }
            (Some(Key::SchemaName), _) if let Ok(name) = string(value) => {
                Vec::from_iter(catalog.schema(name).map(|def| def.id))
            }
            // Rows of many objects have the oid 0, which stands for none.
            (_, Datum::Int(0)) => return self.all(),
            (Some(Key::Oid), Datum::Int(oid)) => catalog.owners_of(*oid as u32),
            (Some(Key::Type), Datum::Int(oid)) => of_type(*oid as u32),
            (Some(Key::Parent), Datum::Int(oid)) => children(catalog, *oid as u32),
            _ => return self.all(),
        };
        self.rows_of(Some(&only), BuiltIn::With(place, value))
    }

    fn schema_size(&self) -> f64 {
        let all = self.catalog.relation_count() as f64;
        match self.catalog.ids_in(&SchemaName::new(PUBLIC)).take(COUNTED_MAX).count() {
            COUNTED_MAX => all,
            public => (all / (self.catalog.schema_count() + 1) as f64).max(public as f64),
        }
    }

    fn all_rows(&self) -> f64 {
        let of_system = match self.layout.name {
            "pg_namespace" => return (self.catalog.schema_count() + FIXED.len()) as f64,
            "tables" => Layout::of("pg_catalog", "pg_class"),
            "columns" => Layout::of("pg_catalog", "pg_attribute"),
            _ => Some(self.layout),
        };
        let built_in = of_system.map_or(0, |layout| layout.built_in_rows().len());
        built_in as f64 + self.rows_each * self.catalog.relation_count() as f64
    }
}

impl KeyedRows for Maker {
    fn all(&self) -> Rows {
        self.all.get_or_init(|| self.rows_of(None, BuiltIn::All)).clone()
    }

    fn with_keys(&self, keys: &[(usize, &Datum<'_>)]) -> Rows {
        if keys.iter().any(|(_, value)| value.is_null()) {
            return Rows::default();
        }
        let is_schema = |place: usize| matches!(self.key(place), Some(Key::Schema));
        let schema = keys.iter().find(|key| is_schema(key.0)).and_then(|(_, value)| match value {
            Datum::Int(oid) => self.catalog.schema_name(*oid as u32),
            name => string(name).ok(),
        });
        match (keys.iter().find(|key| !is_schema(key.0)), schema) {
            (Some((place, value)), _) => self.rows_with(*place, value, schema),
            (None, Some(schema)) => self.rows_in(schema),
            (None, None) => self.all(),
        }
    }

    fn estimate(&self, places: &[usize]) -> Option<f64> {
        let keys = places.iter().map(|place| self.key(*place)).collect::<Option<Vec<_>>>()?;
        let objects = match keys[..] {
            [] => return Some(self.all_rows()),
            [Key::Schema] => self.schema_size.get_or_init(|| self.schema_size()).max(2.0),
            [Key::Name] => 1.0 + NAMESAKES * self.catalog.schema_count() as f64,
            [_] | [Key::Name, Key::Schema] => 1.0,
            _ => return None,
        };
        Some(self.rows_each * objects)
    }
}

/// A table whose rows follow from the catalog.
pub(super) fn table(
    layout: &'static Layout,
    source: Option<&Source>,
    context: &Context<'_>,
) -> SystemTable {
    let keys = source.iter().flat_map(|source| source.keys);
    let maker = Maker {
        layout,
        fill: source.map(|source| source.fill),
        keys: keys.filter_map(|(column, key)| Some((layout.place(column)?, *key))).collect(),
        rows_each: source.map_or(0.0, |source| source.rows_each),
        catalog: Arc::clone(context.catalog),
        database: context.database.to_owned(),
        path: context.path.to_vec(),
        all: OnceLock::new(),
        of_schemas: Mutex::default(),
        schema_size: OnceLock::new(),
        installed: OnceLock::new(),
    };
    let guard = guarded_column(layout).map(|_| &(SystemTable::GUARD, PgType::Oid));
    let columns = layout.columns.iter().chain(guard).map(|(name, ty)| ((*name).to_owned(), *ty));
    let rows = match maker.keys.is_empty() {
        true => SystemRows::Fixed(maker.all()),
        false => SystemRows::Keyed(Arc::new(maker)),
    };
    SystemTable { name: layout.name.to_owned(), columns: columns.collect(), rows }
}
