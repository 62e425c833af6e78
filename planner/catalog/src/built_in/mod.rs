//! The objects that every database has, as the system tables of PostgreSQL 15 describe them: types,
//! functions, operators, casts, operator classes and the system tables themselves. Those that need
//! a type which Quorate lacks are left out. The objects of extensions have oids of ours.

pub use quorate_types::built_in::*;
use quorate_types::{PgType, Simple};

use crate::schemas::{FIXED, PG_CATALOG};
use crate::store::snapshot::CatalogSnapshot;

/// The collation of strings that name none.
pub const DEFAULT_COLLATION: u32 = 100;

/// The schema of an object that belongs to no extension.
fn fixed_schema(row: Row) -> &'static str {
    let schema = FIXED.iter().find(|(oid, _)| Some(*oid) == row.namespace());
    schema.filter(|_| row.extension().is_none()).map_or(PG_CATALOG, |(_, name)| name)
}

impl CatalogSnapshot {
    /// The schema that the name of a built-in object is written with.
    pub fn schema_of(&self, row: Row) -> &str {
        row.extension().map_or(fixed_schema(row), |name| self.schema_of_extension(name))
    }
}

/// Of some functions that fit equally well, those of `pg_catalog` if there are any.
pub fn catalog_first(mut rows: Vec<Row>) -> Vec<Row> {
    if rows.iter().any(|row| row.extension().is_none()) {
        rows.retain(|row| row.extension().is_none());
    }
    rows
}

/// A system table or view. That of an extension counts as being in `pg_catalog`.
pub fn relation(schema: &str, name: &str) -> Option<Row> {
    let is_system = crate::schemas::SYSTEM_SCHEMAS.contains(&schema);
    is_system.then(|| PG_CLASS.named(name).find(|row| fixed_schema(*row) == schema)).flatten()
}

/// The oid of a system table or view.
pub fn relation_oid(schema: &str, name: &str) -> Option<u32> {
    relation(schema, name).map(Row::oid)
}

/// A type by its name in `pg_type`. That of an extension counts as being in `pg_catalog`.
pub fn type_named(schema: &str, name: &str) -> Option<Row> {
    PG_TYPE.named(name).find(|row| fixed_schema(*row) == schema)
}

/// The oid of an access method; 0 if there is none of this name.
pub fn method_oid(name: &str) -> u32 {
    PG_AM.named(name).next().map_or(0, Row::oid)
}

/// The oid of a collation that orders by bytes.
pub fn collation_oid(name: &str) -> u32 {
    let name = if name == "C.UTF-8" { "C.utf8" } else { name };
    PG_COLLATION.named(name).next().map_or(DEFAULT_COLLATION, Row::oid)
}

/// The type whose operators a type uses, if it has none of its own.
fn stand_in(ty: PgType) -> Option<&'static str> {
    Some(match ty.uncollated() {
        PgType::Varchar(_) | PgType::Simple(Simple::Citext) => "text",
        PgType::RegClass | PgType::RegType | PgType::Simple(Simple::Reg(_)) => "oid",
        PgType::Simple(Simple::Cidr) => "inet",
        PgType::Array(_) => "anyarray",
        PgType::Enum(_) => "anyenum",
        PgType::Simple(Simple::Range(_)) => "anyrange",
        PgType::Simple(Simple::Multirange(_)) => "anymultirange",
        PgType::Simple(Simple::Row(_)) => "record",
        _ => return None,
    })
}

/// The operator class that an index uses for a type, unless it names one.
pub fn default_class(method: &str, ty: PgType) -> Option<Row> {
    let method = method_oid(method);
    let for_type = |oid: u32| {
        PG_OPCLASS.rows().find(|class| {
            class.number::<u32>("opcintype") == oid
                && class.number::<u32>("opcmethod") == method
                && class.is("opcdefault")
        })
    };
    for_type(ty.oid()).or_else(|| for_type(type_named(PG_CATALOG, stand_in(ty)?)?.oid()))
}

/// The operator class that an index names, perhaps with a schema and quotes.
pub fn class_named(method: &str, written: &str) -> Option<Row> {
    let name = written.rsplit('.').next().unwrap_or_default().trim_matches('"').to_lowercase();
    PG_OPCLASS.named(&name).find(|class| class.number::<u32>("opcmethod") == method_oid(method))
}

/// The oid of the operator that takes exactly these types; 0 stands for a missing operand.
pub fn operator(symbol: &str, operands: [u32; 2]) -> Option<u32> {
    let takes = |row: &Row| ["oprleft", "oprright"].map(|side| row.number::<u32>(side)) == operands;
    PG_OPERATOR.named(symbol).find(takes).map(Row::oid)
}

/// The operator that takes exactly these operands. A literal fits every type.
pub fn operator_taking(symbol: &str, operands: [PgType; 2]) -> Option<Row> {
    let fits = |(ty, side): (&PgType, &str), row: Row| match ty {
        PgType::Unknown => true,
        PgType::Varchar(_) => row.number::<u32>(side) == PgType::Text.oid(),
        _ => row.number::<u32>(side) == ty.oid(),
    };
    let takes =
        |row: &Row| operands.iter().zip(["oprleft", "oprright"]).all(|side| fits(side, *row));
    // PostgreSQL's own operators come first.
    PG_OPERATOR.named(symbol).find(takes)
}
