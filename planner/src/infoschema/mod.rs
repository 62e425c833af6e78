//! `information_schema` and `pg_catalog`: tables of rows made from the catalog, as far as clients
//! and shells ask for them.

mod constraints;
pub(crate) mod definitions;
mod depend;
mod empty;
mod information;
mod io_functions;
pub(crate) mod keys;
mod keywords;
pub mod layout;
mod parts;
mod pg;
mod policies;
mod privileges;
mod queries;
mod roles;
pub(crate) mod routines;
pub(crate) mod triggers;
mod type_traits;
mod user_types;
mod views;

use std::sync::Arc;

pub use definitions::names as names_of;
pub use empty::is_empty;
use layout::INFORMATION_SCHEMA;
pub use pg::{PG_CATALOG_OID, PUBLIC_OID};
use quorate_bind::tree::{SystemRows, SystemTable};
use quorate_bind::{Context, SystemTables};
use quorate_catalog::routines::RoutineDef;
use quorate_catalog::store::lookups;
use quorate_catalog::views::ViewDef;
use quorate_catalog::{CatalogSnapshot, ColumnDef, ObjectId, SequenceDef, TableDef, TypeDef};
use quorate_commands::reports;
use quorate_ddl::print::Shown;
use quorate_functions::cast::string;
use quorate_syntax::deparse::Brackets;
use quorate_types::array::PgArray;
use quorate_types::error::SqlResult;
use quorate_types::keyenc::Datum;
use quorate_types::names::QualifiedName;
use quorate_types::{Element, PgType};
pub use roles::DATABASE_OWNER_OID;

/// Arrays that the catalog has.
pub(crate) const TEXTS: PgType = PgType::Array(Element::Text);
pub(crate) const INT2S: PgType = PgType::Array(Element::Int2);
pub(crate) const OIDS: PgType = PgType::Array(Element::Oid);
pub(crate) const INT2_VECTOR: PgType = PgType::Array(Element::Int2Vector);
pub(crate) const OID_VECTOR: PgType = PgType::Array(Element::OidVector);

/// The source of the tables' rows.
pub(crate) struct About<'a> {
    /// The tables.
    pub catalog: &'a Arc<CatalogSnapshot>,
    /// The database's name.
    pub database: &'a str,
    /// The schemas whose objects are shown without their schema.
    pub path: &'a [String],
    /// The objects whose rows are wanted, by id; `None` for all.
    pub only: Option<&'a [ObjectId]>,
}

impl<'a> About<'a> {
    fn shown(&self) -> Shown<'a> {
        Shown { catalog: self.catalog, path: self.path, brackets: Brackets::All }
    }

    /// `…_catalog`, `…_schema` and `…_name` of an object.
    fn named(&self, name: &QualifiedName) -> [Datum<'static>; 3] {
        [self.database, name.schema(), name.local()].map(text)
    }

    /// The oid of the schema of an object.
    fn namespace(&self, name: &QualifiedName) -> Datum<'static> {
        oid(self.catalog.schema(name.schema()).map_or(PUBLIC_OID, |def| def.id.oid()))
    }

    /// The wanted objects among all of one kind.
    fn wanted<T, All: Iterator<Item = T>, Find: Fn(ObjectId) -> Option<T>>(
        &self,
        all: All,
        find: Find,
    ) -> impl Iterator<Item = T> + use<'a, T, All, Find> {
        let listed = self.only.into_iter().flatten().filter_map(move |id| find(*id));
        self.only.is_none().then_some(all).into_iter().flatten().chain(listed)
    }

    fn tables(&self) -> impl Iterator<Item = &'a Arc<TableDef>> + use<'a> {
        let catalog = self.catalog;
        self.wanted(catalog.tables(), |id| catalog.table_by_id(id))
    }

    fn views(&self) -> impl Iterator<Item = &'a Arc<ViewDef>> + use<'a> {
        let catalog = self.catalog;
        self.wanted(catalog.views(), |id| catalog.view_by_id(id))
    }

    fn sequences(&self) -> impl Iterator<Item = &'a SequenceDef> + use<'a> {
        let catalog = self.catalog;
        self.wanted(catalog.sequences(), |id| catalog.sequence_by_id(id))
    }

    fn types(&self) -> impl Iterator<Item = &'a Arc<TypeDef>> + use<'a> {
        let catalog = self.catalog;
        self.wanted(catalog.types(), |id| catalog.type_by_id(id))
    }

    fn routines(&self) -> impl Iterator<Item = &'a Arc<RoutineDef>> + use<'a> {
        let catalog = self.catalog;
        self.wanted(catalog.routines(), |id| catalog.routine_by_id(id))
    }

    /// The columns of tables and views that clients see.
    fn columns(&self) -> impl Iterator<Item = (ObjectId, Vec<&'a ColumnDef>)> {
        let tables = self.tables().map(|table| (table.id, table.visible_columns().collect()));
        let views = self.views().map(|view| (view.id, view.columns.iter().collect()));
        tables.chain(views)
    }
}

/// A system table that is being built.
pub(crate) struct Relation {
    columns: &'static [(&'static str, PgType)],
    rows: Vec<Vec<Datum<'static>>>,
}

impl Relation {
    pub(crate) fn new(columns: &'static [(&'static str, PgType)]) -> Self {
        Self { columns, rows: Vec::new() }
    }

    pub(crate) fn push(&mut self, row: Vec<Datum<'static>>) {
        debug_assert_eq!(row.len(), self.columns.len(), "a row has a value for each column");
        self.rows.push(row);
    }

    /// Like [`Self::finish`], with a last column for the relation that each row is about. The
    /// column of its schema precedes that of its name.
    fn guarded(self, name: &str, about: &About<'_>) -> SystemTable {
        let Some(place) = self.columns.iter().position(|(column, _)| {
            ["table_name", "sequence_name", "specific_name"].contains(column)
        }) else {
            return self.finish(INFORMATION_SCHEMA, name);
        };
        let known = definitions::Definitions(about.catalog);
        let oid_of = |row: &Vec<Datum<'_>>| {
            let name = string(&row[place]).ok()?;
            match self.columns[place].0 {
                "specific_name" => name.rsplit('_').next()?.parse().ok(),
                _ => {
                    known.oid_of_relation(&QualifiedName::new(string(&row[place - 1]).ok()?, name))
                }
            }
        };
        let oids: Vec<_> = self.rows.iter().map(oid_of).collect();
        let mut table = self.finish(INFORMATION_SCHEMA, name);
        table.columns.push((SystemTable::GUARD.to_owned(), PgType::Oid));
        if let SystemRows::Fixed(rows) = &mut table.rows {
            Arc::make_mut(rows)
                .iter_mut()
                .zip(oids)
                .for_each(|(row, number)| row.push(oid(number.unwrap_or(0))));
        }
        table
    }

    fn finish(self, schema: &str, name: &str) -> SystemTable {
        // In PostgreSQL's order, and with defaults for the columns that were not filled.
        let layout = layout::columns(schema, name);
        let missing = |name, ty| match schema {
            INFORMATION_SCHEMA => Datum::Null,
            _ => layout::missing(name, ty),
        };
        let place = |name: &str| self.columns.iter().position(|(known, _)| *known == name);
        let others =
            self.columns.iter().filter(|(name, _)| layout.iter().all(|(known, _)| known != name));
        let sources: Vec<_> = layout
            .iter()
            .chain(others)
            .map(|(name, ty)| (*name, place(name).ok_or_else(|| missing(name, *ty)), *ty))
            .collect();
        let arranged = |mut row: Vec<Datum<'static>>| {
            sources
                .iter()
                .map(|(_, source, _)| {
                    source.as_ref().map_or_else(Datum::clone, |at| {
                        std::mem::replace(&mut row[*at], Datum::Null)
                    })
                })
                .collect()
        };
        let columns = sources.iter().map(|(name, source, ty)| {
            ((*name).to_owned(), source.as_ref().map_or(*ty, |at| self.columns[*at].1))
        });
        SystemTable {
            name: name.to_owned(),
            columns: columns.collect(),
            rows: SystemRows::Fixed(Arc::new(self.rows.into_iter().map(arranged).collect())),
        }
    }
}

pub(crate) fn text(value: impl Into<String>) -> Datum<'static> {
    value.into().into()
}

fn array(array: &PgArray, element: PgType) -> Datum<'static> {
    // The elements have the array's type: they can be written.
    array.to_bytes(element).map_or(Datum::Null, Datum::from)
}

/// An array of whole numbers that counts from 1.
pub(crate) fn numbers(items: impl IntoIterator<Item = i64>) -> Datum<'static> {
    array(&PgArray::of(items.into_iter().map(Datum::Int).collect()), PgType::Int2)
}

/// An `int2vector` or `oidvector` of whole numbers.
pub(crate) fn vector(items: impl IntoIterator<Item = i64>, element: PgType) -> Datum<'static> {
    array(&PgArray::vector(items.into_iter().map(Datum::Int).collect()), element)
}

/// An array of texts.
pub(crate) fn texts(items: impl IntoIterator<Item = String>) -> Datum<'static> {
    let item = |text: String| Datum::Bytes(std::borrow::Cow::Owned(text.into_bytes()));
    array(&PgArray::of(items.into_iter().map(item).collect()), PgType::Text)
}

pub(crate) fn yes(value: bool) -> Datum<'static> {
    text(if value { "YES" } else { "NO" })
}

pub(crate) fn int(value: i32) -> Datum<'static> {
    Datum::Int(i64::from(value))
}

pub(crate) fn small(value: i16) -> Datum<'static> {
    Datum::Int(i64::from(value))
}

pub(crate) fn boolean(value: bool) -> Datum<'static> {
    Datum::Bool(value)
}

pub(crate) fn float(value: f32) -> Datum<'static> {
    Datum::Float4(value)
}

pub(crate) fn oid(value: u32) -> Datum<'static> {
    Datum::Int(i64::from(value))
}

/// The columns of `pg_cursors`, whose rows are the session's.
const CURSORS: [(&str, PgType); 6] = [
    ("name", PgType::Text),
    ("statement", PgType::Text),
    ("is_holdable", PgType::Bool),
    ("is_binary", PgType::Bool),
    ("is_scrollable", PgType::Bool),
    ("creation_time", PgType::TimestampTz),
];

/// The columns of `pg_prepared_statements`.
const PREPARED: [(&str, PgType); 7] = [
    ("name", PgType::Text),
    ("statement", PgType::Text),
    ("prepare_time", PgType::TimestampTz),
    ("parameter_types", PgType::Array(Element::RegType)),
    ("from_sql", PgType::Bool),
    ("generic_plans", PgType::Int8),
    ("custom_plans", PgType::Int8),
];

/// The columns of `pg_stats`. Values are shown as texts, where PostgreSQL has `anyarray`.
const STATISTICS: [(&str, PgType); 14] = [
    ("schemaname", PgType::Name),
    ("tablename", PgType::Name),
    ("attname", PgType::Name),
    ("inherited", PgType::Bool),
    ("null_frac", PgType::Float4),
    ("avg_width", PgType::Int4),
    ("n_distinct", PgType::Float4),
    ("most_common_vals", TEXTS),
    ("most_common_freqs", PgType::Array(Element::Float4)),
    ("histogram_bounds", TEXTS),
    ("correlation", PgType::Float4),
    ("most_common_elems", TEXTS),
    ("most_common_elem_freqs", PgType::Array(Element::Float4)),
    ("elem_count_histogram", PgType::Array(Element::Float4)),
];

/// A table of `pg_catalog` that has rows.
fn made(name: &str, about: &About<'_>) -> Option<Relation> {
    pg::relation(name, about)
        .or_else(|| roles::relation(name, about))
        .or_else(|| privileges::relation(name, about))
        .or_else(|| parts::relation(name, about))
        .or_else(|| routines::relation(name, about))
        .or_else(|| triggers::relation(name, about))
        .or_else(|| policies::relation(name, about))
        .or_else(|| user_types::relation(name, about))
        .or_else(|| depend::relation(name, about))
        .or_else(|| views::relation(name, about))
}

/// A table whose rows follow from the catalog.
fn built(schema: &str, name: &str, about: &About<'_>) -> Option<SystemTable> {
    match schema {
        "pg_catalog" => {
            let relation = made(name, about).or_else(|| empty::relation(name))?;
            Some(relation.finish(schema, name))
        }
        INFORMATION_SCHEMA => Some(information::relation(name, about)?.guarded(name, about)),
        _ => None,
    }
}

/// The system tables, for the binder.
pub struct System;

impl SystemTables for System {
    fn table(
        &self,
        schema: &str,
        name: &str,
        context: &Context<'_>,
    ) -> SqlResult<Option<Arc<SystemTable>>> {
        let about = About {
            catalog: context.catalog,
            database: context.database,
            path: context.path,
            only: None,
        };
        let live = |columns: &[(&str, PgType)]| {
            let columns = columns.iter().map(|(name, ty)| ((*name).to_owned(), *ty)).collect();
            Some(SystemTable { name: name.to_owned(), columns, rows: SystemRows::Live })
        };
        let table = match (schema, name) {
            ("pg_catalog", "pg_settings") => live(pg::SETTINGS),
            ("pg_catalog", "pg_cursors") => live(&CURSORS),
            ("pg_catalog", "pg_timezone_names") => live(layout::columns(schema, name)),
            ("pg_catalog", "pg_stats") => live(&STATISTICS),
            ("pg_catalog", "pg_prepared_statements") => live(&PREPARED),
            ("pg_catalog", "pg_locks") => live(views::LOCKS),
            ("pg_catalog", "pg_stat_activity") => live(views::ACTIVITY),
            ("pg_catalog", "pg_stat_progress_copy") => live(views::COPIES),
            ("pg_catalog", "pg_stat_progress_create_index") => live(layout::columns(schema, name)),
            ("pg_catalog", "pg_stat_all_tables" | "pg_stat_user_tables") => {
                live(views::TABLE_COUNTS)
            }
            ("pg_catalog", "pg_stat_statements") => live(&views::statements()),
            ("pg_catalog", "pg_shard_advice") => live(views::ADVICE),
            ("pg_catalog", _) if let Some(columns) = reports::columns_of_table(name) => {
                live(columns)
            }
            _ => keys::keyed(schema, name, &about).or_else(|| built(schema, name, &about)),
        };
        if table.is_some() {
            lookups::depend_on_all();
        }
        Ok(table.map(Arc::new))
    }

    fn view(&self, schema: &str, name: &str) -> Option<String> {
        queries::query(schema, name)
    }

    fn oid(&self, name: &str) -> Option<u32> {
        layout::oid_of(name)
    }
}
