//! The system tables that have rows for every relation. They build their rows when a query reads
//! them, and only those of a few objects if the query gives the value of a key.

use std::sync::{Arc, OnceLock};

use quorate_bind::tree::{KeyedRows, Rows, SystemRows, SystemTable};
use quorate_catalog::{CatalogSnapshot, Link, ObjectId};
use quorate_functions::cast::string;
use quorate_types::keyenc::Datum;
use quorate_types::names::{PUBLIC, QualifiedName};

use super::layout::INFORMATION_SCHEMA;
use super::{About, built};

/// How the value of a column leads to the objects whose rows may have it.
#[derive(Debug, Clone, Copy)]
enum Key {
    /// The oid of the object, or of one of its parts.
    Oid,
    /// The name of the object or of one of its indexes, in any schema.
    Name,
    /// The oid of a table that the object refers to or is a partition of, or of its index.
    Parent,
}

/// A table with keys: its schema, its name, its usual rows for each relation, and its keys.
type Layout = (&'static str, &'static str, f64, &'static [(&'static str, Key)]);

const PG: &str = "pg_catalog";
const LAYOUTS: &[Layout] = &[
    (PG, "pg_class", 2.0, &[("oid", Key::Oid), ("relname", Key::Name)]),
    (PG, "pg_attribute", 6.0, &[("attrelid", Key::Oid)]),
    (PG, "pg_attrdef", 1.0, &[("adrelid", Key::Oid)]),
    (PG, "pg_index", 1.5, &[("indrelid", Key::Oid), ("indexrelid", Key::Oid)]),
    (
        PG,
        "pg_constraint",
        1.5,
        &[("conrelid", Key::Oid), ("oid", Key::Oid), ("confrelid", Key::Parent)],
    ),
    (PG, "pg_trigger", 0.5, &[("tgrelid", Key::Oid), ("oid", Key::Oid)]),
    (PG, "pg_description", 0.5, &[("objoid", Key::Oid)]),
    (PG, "pg_inherits", 0.5, &[("inhrelid", Key::Oid), ("inhparent", Key::Parent)]),
    (PG, "pg_partitioned_table", 0.1, &[("partrelid", Key::Oid)]),
    (PG, "pg_sequence", 0.5, &[("seqrelid", Key::Oid)]),
    (PG, "pg_tables", 1.0, &[("tablename", Key::Name)]),
    (PG, "pg_indexes", 1.5, &[("tablename", Key::Name), ("indexname", Key::Name)]),
    (INFORMATION_SCHEMA, "tables", 1.0, &[("table_name", Key::Name)]),
    (INFORMATION_SCHEMA, "columns", 6.0, &[("table_name", Key::Name)]),
    (INFORMATION_SCHEMA, "table_constraints", 1.5, &[("table_name", Key::Name)]),
    (INFORMATION_SCHEMA, "key_column_usage", 1.5, &[("table_name", Key::Name)]),
];

/// The objects that an oid may belong to, by id. The oids of an object's indexes, constraints and
/// triggers count up from 64 times its id or its oid, with a high bit set.
pub(crate) fn owners(catalog: &CatalogSnapshot, oid: u32) -> Vec<ObjectId> {
    let of_index = oid.checked_sub(1 << 31).map(|rest| ObjectId(u64::from(rest / 64)));
    let of_others = [oid, oid & !(1 << 30)].map(|number| ObjectId::of_oid(number / 64));
    let bases = of_others.into_iter().filter(|_| oid >= 1 << 30).chain([of_index]).flatten();
    // More than 64 parts reach into the oids of the next ids.
    let near = bases.flat_map(|id| catalog.tables_up_to(id).take(2).chain([id]));
    sorted(near.chain(ObjectId::of_oid(oid)).collect())
}

fn sorted(mut ids: Vec<ObjectId>) -> Vec<ObjectId> {
    ids.sort_unstable();
    ids.dedup();
    ids
}

fn named(catalog: &CatalogSnapshot, name: &str) -> Vec<ObjectId> {
    let schemas = catalog.schemas().map(|def| def.name.local.as_str()).chain([PUBLIC]);
    let found = schemas.map(|schema| QualifiedName::new(schema, name)).flat_map(|name| {
        let of_index = catalog.index(&name).map(|(table, _)| table.id);
        [catalog.id_of_relation(&name), of_index, catalog.user_type(&name).map(|def| def.id)]
    });
    sorted(found.flatten().collect())
}

fn children(catalog: &CatalogSnapshot, oid: u32) -> Vec<ObjectId> {
    let links =
        owners(catalog, oid).into_iter().flat_map(|id| [Link::RefersTo(id), Link::PartitionOf(id)]);
    sorted(links.flat_map(|link| catalog.linked(link)).collect())
}

#[derive(Debug)]
struct Keyed {
    layout: &'static Layout,
    /// The keys by the places of their columns.
    keys: Vec<(usize, Key)>,
    catalog: Arc<CatalogSnapshot>,
    database: String,
    path: Vec<String>,
    all: OnceLock<Rows>,
}

impl Keyed {
    fn rows_of(&self, only: Option<&[ObjectId]>) -> Rows {
        let about =
            About { catalog: &self.catalog, database: &self.database, path: &self.path, only };
        match built(self.layout.0, self.layout.1, &about).map(|table| table.rows) {
            Some(SystemRows::Fixed(rows)) => rows,
            _ => Rows::default(),
        }
    }

    fn key(&self, place: usize) -> Option<Key> {
        self.keys.iter().find(|(at, _)| *at == place).map(|(_, key)| *key)
    }
}

impl KeyedRows for Keyed {
    fn all(&self) -> Rows {
        self.all.get_or_init(|| self.rows_of(None)).clone()
    }

    fn with_key(&self, place: usize, value: &Datum<'_>) -> Rows {
        let only = match (self.key(place), value) {
            (_, Datum::Null) => return Rows::default(),
            (Some(Key::Name), _) if let Ok(name) = string(value) => named(&self.catalog, name),
            // Rows of many objects have the oid 0, which stands for none.
            (Some(Key::Oid), Datum::Int(oid)) if *oid != 0 => owners(&self.catalog, *oid as u32),
            (Some(Key::Parent), Datum::Int(oid)) if *oid != 0 => {
                children(&self.catalog, *oid as u32)
            }
            _ => return self.all(),
        };
        self.rows_of(Some(&only))
    }

    fn is_key(&self, place: usize) -> bool {
        self.key(place).is_some()
    }

    fn estimates(&self) -> (f64, f64) {
        let each = self.layout.2;
        (each * self.catalog.relation_count() as f64, each)
    }
}

/// A table that has keys, without building its rows.
pub(super) fn keyed(schema: &str, name: &str, about: &About<'_>) -> Option<SystemTable> {
    let layout = LAYOUTS.iter().find(|layout| (layout.0, layout.1) == (schema, name))?;
    let table = built(schema, name, &About { only: Some(&[]), ..*about })?;
    let place = |column: &str| table.columns.iter().position(|(name, _)| name == column);
    let rows = Keyed {
        layout,
        keys: layout.3.iter().filter_map(|(column, key)| Some((place(column)?, *key))).collect(),
        catalog: about.catalog.clone(),
        database: about.database.to_owned(),
        path: about.path.to_vec(),
        all: OnceLock::new(),
    };
    Some(SystemTable { rows: SystemRows::Keyed(Arc::new(rows)), ..table })
}
