//! `pg_attribute` and `pg_attrdef`.

use quorate_catalog::built_in::{self, PG_TYPE};
use quorate_catalog::roles::On;
use quorate_catalog::roles::grants::grant_shown;
use quorate_catalog::{CatalogSnapshot, ColumnDef, ColumnId, IndexDef, ObjectId, TableDef};
use quorate_ddl::indexes::shape::{Key, Shape};
use quorate_syntax::names::column_name;
use quorate_types::array::element_of;
use quorate_types::{PgType, Simple};

use super::about::About;
use super::relation::{Relation, row, unless_empty};
use super::types::{Traits, base_of, composites, type_oid};

/// The oid of a column's collation; 0 if its type has none.
pub(super) fn collation_of(column: &ColumnDef) -> u32 {
    let recorded = column.recorded.collation.as_deref().map(built_in::collation_oid);
    recorded.unwrap_or_else(|| Traits::of(column.ty).collation)
}

/// `atttypmod`
pub(super) fn modifier_of(column: &ColumnDef) -> i32 {
    if column.domain.is_some() { -1 } else { column.ty.typmod() }
}

/// The column's own default. The definition also has that of its domain or its identity.
pub(super) fn default_of<'c>(
    catalog: &CatalogSnapshot,
    column: &'c ColumnDef,
) -> Option<&'c String> {
    let default = column.default.as_ref().filter(|_| column.identity.is_none())?;
    let domain = column.domain.as_ref().filter(|domain| !domain.is_array);
    let domain = domain.and_then(|domain| catalog.type_by_id(ObjectId::of_oid(domain.oid)?));
    let inherited = domain.and_then(|def| base_of(def)?.default.as_ref());
    (column.recorded.has_own_default || inherited != Some(default)).then_some(&default.sql)
}

/// What `pg_attrdef` has for a column.
pub(crate) fn expression_of<'c>(
    catalog: &CatalogSnapshot,
    column: &'c ColumnDef,
) -> Option<&'c String> {
    default_of(catalog, column).or(column.generated.as_ref())
}

/// The oid of a default, by the place of its column. No table has 2,048 columns.
pub(crate) fn default_oid(table: &TableDef, place: usize) -> u32 {
    1 << 31 | table.id.oid().wrapping_mul(2048).wrapping_add(place as u32)
}

/// Adds an attribute with what follows from its type.
fn add(out: &mut Relation, relation: u32, number: i32, column: &ColumnDef) {
    let traits = Traits::of(column.ty);
    let is_array = column.domain.as_ref().map_or(element_of(column.ty).is_some(), |of| of.is_array);
    out.add(row! {
        attrelid: relation,
        attname: &column.name,
        atttypid: type_oid(column),
        attstattarget: if number < 0 { 0 } else { -1 },
        attlen: traits.length,
        attnum: number,
        attndims: i32::from(is_array),
        attcacheoff: -1,
        atttypmod: modifier_of(column),
        attbyval: traits.is_by_value,
        attalign: traits.alignment,
        attstorage: traits.storage,
        attislocal: true,
        attcollation: collation_of(column),
    });
}

/// Adds columns that are never NULL, and that no definition has.
fn add_fixed(out: &mut Relation, relation: u32, columns: &[(i32, &str, PgType)]) {
    for (number, name, ty) in columns {
        add(out, relation, *number, &ColumnDef::of(ColumnId(0), (*name).to_owned(), *ty));
        out.amend(row! { attnotnull: true });
    }
}

fn add_dropped(out: &mut Relation, id: ObjectId, number: i16) {
    let name = format!("........pg.dropped.{number}........");
    add(out, id.oid(), number.into(), &ColumnDef::of(ColumnId(0), name, PgType::Int4));
    out.amend(row! { atttypid: 0, attstattarget: 0, attisdropped: true });
}

fn add_columns(about: &About<'_>, out: &mut Relation, id: ObjectId, columns: &[&ColumnDef]) {
    let access = about.catalog.access();
    let granted = access.of(On::Object(id)).map_or(&[][..], |def| &def.columns);
    let table = about.catalog.table_by_id(id);
    let is_partition = table.is_some_and(|def| def.partition_of.is_some());
    let dropped = table.map_or(&[][..], |table| &table.recorded.dropped_columns);
    let mut columns = columns.iter();
    for number in 1..=(columns.len() + dropped.len()) as i16 {
        let Some(column) = dropped.binary_search(&number).err().and_then(|_| columns.next()) else {
            add_dropped(out, id, number);
            continue;
        };
        add(out, id.oid(), number.into(), column);
        let grants = granted.iter().filter(|(id, _)| *id == column.id).flat_map(|(_, all)| all);
        let recorded = &column.recorded;
        let parents = table.map_or(0, |def| about.catalog.parents_with_column(def, &column.name));
        out.amend(row! {
            attstattarget: recorded.statistics.map_or(-1, i32::from),
            attcompression: String::from_iter(recorded.compression),
            attnotnull: !column.nullable,
            atthasdef: expression_of(about.catalog, column).is_some(),
            attidentity: column.identity.map_or("", |always| if always { "a" } else { "d" }),
            attgenerated: if column.generated.is_some() { "s" } else { "" },
            attislocal: !is_partition && (parents == 0 || !recorded.is_only_inherited),
            attinhcount: parents + usize::from(is_partition),
            attacl: unless_empty(grants.map(|grant| grant_shown(access, grant)).collect()),
            attoptions: unless_empty(recorded.parameters.shown()),
        });
        out.amend(recorded.storage.into_iter().flat_map(|storage| row! { attstorage: storage }));
    }
}

/// The column that an index has for a key. Its type is what the operator class stores.
fn stored_for(key: &Key, method: &str) -> (ColumnDef, Option<built_in::Row>) {
    let mut column = key.column.clone();
    if column.hidden {
        let name = quorate_syntax::tree::expression(&column.name).map(|expr| column_name(&expr));
        column.name = name.ok().filter(|name| name != "?column?").unwrap_or_else(|| "expr".into());
    }
    column.recorded.collation = key.options.collation.clone().or(column.recorded.collation);
    let stored = key.class(method).and_then(|class| PG_TYPE.get(class.number("opckeytype")));
    match (stored, element_of(column.ty)) {
        (Some(row), Some(ty)) if row.text("typname") == "anyelement" => {
            (ColumnDef { ty: ty.without_modifier(), domain: None, ..column }, None)
        }
        _ if method == "hash" => (column, PG_TYPE.get(PgType::Int4.oid())),
        _ => (column, stored),
    }
}

fn add_index(out: &mut Relation, table: &TableDef, index: &IndexDef) {
    let Shape { keys, include, .. } = Shape::of(table, index);
    let included = include.iter().filter_map(|id| table.column(*id));
    let count = keys.len();
    let keys = keys.iter().map(|key| stored_for(key, index.method()));
    let mut names = Vec::new();
    for (number, (mut column, stored)) in
        (1..).zip(keys.chain(included.map(|of| (of.clone(), None))))
    {
        let numbered = (1..).map(|suffix| format!("{}{suffix}", column.name));
        let mut candidates = [column.name.clone()].into_iter().chain(numbered);
        column.name = candidates.find(|name| !names.contains(name)).unwrap_or_default();
        add(out, table.index_oid(index), number, &column);
        out.amend(
            column.recorded.storage.into_iter().flat_map(|letter| row! { attstorage: letter }),
        );
        out.amend(row! { attcompression: String::from_iter(column.recorded.compression) });
        if let Some(row) = stored.filter(|row| row.oid() != type_oid(&column)) {
            let traits = Traits::of_row(row);
            out.amend(row! {
                atttypid: row.oid(),
                attlen: traits.length,
                atttypmod: -1,
                attbyval: traits.is_by_value,
                attalign: traits.alignment,
                attstorage: traits.storage,
                attcompression: "",
            });
        }
        if number as usize > count {
            out.amend(row! { attcollation: 0 });
        }
        names.push(column.name);
    }
}

pub(super) fn pg_attribute(about: &About<'_>, out: &mut Relation) {
    use PgType::{Bool, Int8, Oid};
    for (id, columns) in about.columns() {
        add_columns(about, out, id, &columns);
    }
    for table in about.tables() {
        add_fixed(
            out,
            table.id.oid(),
            &[
                (-6, "tableoid", Oid),
                (-2, "xmin", PgType::Simple(Simple::Xid)),
                (-1, "ctid", PgType::Simple(Simple::Tid)),
            ],
        );
        table.shown_indexes().for_each(|index| add_index(out, table, index));
    }
    for (def, fields) in composites(about) {
        add_columns(about, out, def.id, &Vec::from_iter(&fields));
    }
    for def in about.sequences() {
        let columns = [(1, "last_value", Int8), (2, "log_cnt", Int8), (3, "is_called", Bool)];
        add_fixed(out, def.id.oid(), &columns);
    }
}

pub(super) fn pg_attrdef(about: &About<'_>, out: &mut Relation) {
    let views =
        about.views().filter(|view| view.columns.iter().any(|column| column.default.is_some()));
    for table in about.tables().cloned().chain(views.map(|view| view.as_table().into())) {
        for (place, (number, column)) in table.numbered_columns().enumerate() {
            if let Some(sql) = expression_of(about.catalog, column) {
                let oid = default_oid(&table, place);
                out.add(
                    row! { oid: oid, adrelid: table.id.oid(), adnum: number, adbin: sql.as_str() },
                );
            }
        }
    }
}
