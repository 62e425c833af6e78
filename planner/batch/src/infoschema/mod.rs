//! `information_schema` and `pg_catalog`: tables of rows made from the catalog, as far as clients
//! and shells ask for them.

mod constraints;
pub(crate) mod definitions;
mod depend;
mod empty;
mod information;
mod io_functions;
mod keywords;
pub mod layout;
mod parts;
mod pg;
pub(crate) mod qualify;
mod roles;
mod user_types;
mod views;

pub use definitions::names as names_of;
pub use empty::is_empty;

pub use pg::{PG_CATALOG_OID, PUBLIC_OID};
pub use roles::DATABASE_OWNER_OID;

use std::sync::Arc;

use datafusion::arrow::array::{RecordBatch, RecordBatchOptions};
use datafusion::arrow::datatypes::{Schema, SchemaRef};
use datafusion::common::ScalarValue;
use quorate_catalog::{CatalogSnapshot, ColumnDef, ObjectId};
use quorate_types::array::PgArray;
use quorate_types::error::SqlResult;
use quorate_types::full_name::{self, BETWEEN};
use quorate_types::keyenc::Datum;
use quorate_types::{Element, PgType};

use crate::error::OrSql as _;
use crate::exec::values::{Rows, ValuesTable};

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
}

impl<'a> About<'a> {
    /// The columns of tables and views that clients see.
    fn columns(&self) -> impl Iterator<Item = (ObjectId, Vec<&'a ColumnDef>)> {
        let tables =
            self.catalog.tables().map(|table| (table.id, table.visible_columns().collect()));
        let views = self.catalog.views().map(|view| (view.id, view.columns.iter().collect()));
        tables.chain(views)
    }
}

/// A system table that is being built.
pub(crate) struct Relation {
    columns: &'static [(&'static str, PgType)],
    rows: Vec<Vec<ScalarValue>>,
}

impl Relation {
    pub(crate) fn new(columns: &'static [(&'static str, PgType)]) -> Self {
        Self { columns, rows: Vec::new() }
    }

    pub(crate) fn push(&mut self, row: Vec<ScalarValue>) {
        debug_assert_eq!(row.len(), self.columns.len(), "a row has a value for each column");
        self.rows.push(row);
    }

    /// Splits full names into the plain name and the schema column beside it.
    fn settle_names(&mut self, about: &About<'_>) {
        let schema_of = |value: Option<&ScalarValue>| match value {
            Some(ScalarValue::Utf8(Some(name))) if name.contains(BETWEEN) => {
                Some(full_name::parts(name).0.to_owned())
            }
            _ => None,
        };
        for row in &mut self.rows {
            for at in 0..row.len() {
                let column = self.columns[at].0;
                if column.ends_with("_schema") || column == "schemaname" {
                    if let Some(schema) = schema_of(row.get(at + 1)) {
                        row[at] = text(schema);
                    }
                } else if column.ends_with("namespace") {
                    let schema = schema_of(at.checked_sub(1).and_then(|at| row.get(at)));
                    let schema = schema.and_then(|schema| about.catalog.schema(&schema));
                    if let Some(schema) = schema {
                        row[at] = oid(schema.id.oid());
                    }
                }
            }
            for value in row {
                if let ScalarValue::Utf8(Some(name)) = value
                    && name.contains(BETWEEN)
                {
                    *name = full_name::local(name).to_owned();
                }
            }
        }
    }

    fn finish(mut self, name: &str, about: &About<'_>) -> SqlResult<ValuesTable> {
        if about.catalog.schemas().next().is_some() {
            self.settle_names(about);
        }
        let mut columns = Vec::with_capacity(self.columns.len());
        for (i, (name, ty)) in self.columns.iter().enumerate() {
            let cells = self.rows.iter().map(|row| match &row[i] {
                ScalarValue::Null => ScalarValue::try_from(&ty.arrow()),
                value => Ok(value.clone()),
            });
            let array = match self.rows.is_empty() {
                true => datafusion::arrow::array::new_empty_array(&ty.arrow()),
                false => ScalarValue::iter_to_array(cells.collect::<Result<Vec<_>, _>>().or_sql()?)
                    .or_sql()?,
            };
            columns.push((*name, *ty, array));
        }
        // In PostgreSQL's order, and with defaults for the columns that were not filled.
        let layout = layout::of(name).map_or(&[][..], |layout| &layout.columns);
        for (place, (name, ty)) in layout.iter().enumerate() {
            let column = match columns.iter().position(|(own, ..)| own == name) {
                Some(at) => columns.remove(at),
                None => {
                    let value = match layout::missing(name, *ty) {
                        ScalarValue::Null => ScalarValue::try_from(&ty.arrow()).or_sql()?,
                        value => value,
                    };
                    (*name, *ty, value.to_array_of_size(self.rows.len()).or_sql()?)
                }
            };
            columns.insert(place, column);
        }
        let fields = columns.iter().map(|(name, ty, _)| ty.field(*name, true));
        let schema: SchemaRef = Arc::new(Schema::new(fields.collect::<Vec<_>>()));
        let columns = columns.into_iter().map(|(.., array)| array).collect();
        let options = RecordBatchOptions::new().with_row_count(Some(self.rows.len()));
        let batch = RecordBatch::try_new_with_options(Arc::clone(&schema), columns, &options)?;
        Ok(ValuesTable { schema, rows: Rows::Fixed(batch) })
    }
}

pub(crate) fn text(value: impl Into<String>) -> ScalarValue {
    ScalarValue::Utf8(Some(value.into()))
}

fn array(array: &PgArray, element: PgType) -> ScalarValue {
    // The elements have the array's type: they can be written.
    ScalarValue::BinaryView(array.to_bytes(element).ok())
}

/// An array of whole numbers that counts from 1.
pub(crate) fn numbers(items: impl IntoIterator<Item = i64>) -> ScalarValue {
    array(&PgArray::of(items.into_iter().map(Datum::Int).collect()), PgType::Int2)
}

/// An `int2vector` or `oidvector` of whole numbers.
pub(crate) fn vector(items: impl IntoIterator<Item = i64>, element: PgType) -> ScalarValue {
    array(&PgArray::vector(items.into_iter().map(Datum::Int).collect()), element)
}

/// An array of texts.
pub(crate) fn texts(items: impl IntoIterator<Item = String>) -> ScalarValue {
    let item = |text: String| Datum::Bytes(std::borrow::Cow::Owned(text.into_bytes()));
    array(&PgArray::of(items.into_iter().map(item).collect()), PgType::Text)
}

pub(crate) fn yes(value: bool) -> ScalarValue {
    text(if value { "YES" } else { "NO" })
}

pub(crate) fn int(value: i32) -> ScalarValue {
    ScalarValue::Int32(Some(value))
}

pub(crate) fn small(value: i16) -> ScalarValue {
    ScalarValue::Int16(Some(value))
}

pub(crate) fn boolean(value: bool) -> ScalarValue {
    ScalarValue::Boolean(Some(value))
}

pub(crate) fn float(value: f32) -> ScalarValue {
    ScalarValue::Float32(Some(value))
}

pub(crate) fn oid(value: u32) -> ScalarValue {
    ScalarValue::UInt32(Some(value))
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

/// Whether a table is of `information_schema`.
pub fn is_information(name: &str) -> bool {
    information::NAMES.contains(&name)
}

/// A table of `pg_catalog` that has rows.
fn made(name: &str, about: &About<'_>) -> Option<Relation> {
    pg::relation(name, about)
        .or_else(|| roles::relation(name, about))
        .or_else(|| parts::relation(name, about))
        .or_else(|| user_types::relation(name, about))
        .or_else(|| depend::relation(name, about))
        .or_else(|| views::relation(name, about))
}

/// A table of one of the two schemas; `None` if there is no such table.
pub fn table(
    schema: &str,
    name: &str,
    catalog: &Arc<CatalogSnapshot>,
    database: &str,
) -> SqlResult<Option<ValuesTable>> {
    let live = |columns: &[(&str, PgType)], rows| {
        let fields: Vec<_> = columns.iter().map(|(name, ty)| ty.field(*name, true)).collect();
        Ok(Some(ValuesTable { schema: Arc::new(Schema::new(fields)), rows }))
    };
    match name {
        _ if schema != "pg_catalog" => {}
        "pg_settings" => return live(pg::SETTINGS, Rows::Settings(None)),
        "pg_cursors" => return live(&CURSORS[..], Rows::Cursors(None)),
        "pg_stat_activity" => return live(views::ACTIVITY, Rows::Activity(None)),
        "pg_stat_progress_copy" => return live(views::COPIES, Rows::Copies(None)),
        "pg_stat_statements" => return live(&views::statements(), Rows::Statements(None)),
        _ => {}
    }
    let about = About { catalog, database };
    let relation = match schema {
        "information_schema" => information::relation(name, &about),
        "pg_catalog" => made(name, &about).or_else(|| empty::relation(name)),
        _ => None,
    };
    relation.map(|relation| relation.finish(name, &about)).transpose()
}
