//! The names in `pg_type` that are no name of a [`PgType`] or of a user's type: pseudo-types, the
//! types and the rows of the system tables, and the names of array types.

use quorate_types::error::{SqlError, SqlResult};
use quorate_types::{Element, PgType, RowType};
use sqlparser::ast::{ArrayElemTypeDef, DataType, Ident, ObjectName, ObjectNamePart};

use crate::built_in::{PG_ATTRIBUTE, PG_TYPE, Row};
use crate::names::Names;
use crate::names::syntax::{folded, object_name, written_name};
use crate::schemas::INFORMATION_SCHEMA;

/// The type that a column of a system table has here. Trees of expressions are their SQL texts.
pub fn column_type(oid: u32) -> PgType {
    let row = PG_TYPE.get(oid);
    match row.map(|row| (row.text("typname"), row.number("typbasetype"))) {
        Some(("anyarray", _)) => PgType::Array(Element::Text),
        Some((_, base @ 1..)) => column_type(base),
        _ => PgType::by_oid(oid).unwrap_or(PgType::Text),
    }
}

fn is_of_a_user(name: &ObjectName, names: Names<'_>) -> bool {
    let id = || names.catalog()?.id_of_type(&object_name(name, names).ok()?);
    id().is_some()
}

fn row_named(name: &ObjectName, names: Names<'_>) -> Option<Row> {
    let catalog = names.catalog().filter(|_| !is_of_a_user(name, names))?;
    let written = written_name(name).ok()?;
    let is_meant = |row: &Row| match catalog.schema_of(*row) {
        _ if row.extension().is_some_and(|name| catalog.extension(name).is_none()) => false,
        schema if !written.is_unqualified() => schema == written.schema(),
        INFORMATION_SCHEMA => names.path().iter().any(|schema| schema == INFORMATION_SCHEMA),
        _ => true,
    };
    PG_TYPE.named(written.local()).find(is_meant)
}

/// The built-in row of `pg_type` that a name stands for, unless a user's type or table has it.
pub fn row_of(ty: &DataType, names: Names<'_>) -> Option<Row> {
    match ty {
        DataType::Trigger => row_named(&vec![Ident::new("trigger")].into(), names),
        DataType::Custom(name, modifiers) if modifiers.is_empty() => row_named(name, names),
        _ => None,
    }
}

/// The type of a system table's rows, if a name stands for one.
pub fn system_row_type(ty: &DataType, names: Names<'_>) -> Option<RowType> {
    let table: u32 = row_of(ty, names)?.number("typrelid");
    let field = |row: Row| (row.text("attname").to_owned(), column_type(row.number("atttypid")));
    (table != 0).then(|| RowType::anonymous(PG_ATTRIBUTE.with_oid(table).map(field).collect()))
}

/// The type that a column or an argument gets for the name of a built-in row.
///
/// # Errors
/// `0A000` for a type that only a cast can name.
pub(super) fn stored_type(name: &ObjectName, names: Names<'_>) -> Option<SqlResult<PgType>> {
    let row = row_named(name, names)?;
    Some(match row.text("typcategory") {
        // The category of the types that only system tables have.
        "Z" => Ok(column_type(row.oid())),
        _ => Err(SqlError::unsupported(format_args!("the type {} here", row.text("typname")))),
    })
}

/// `t[]` for `_t`, which is its name in `pg_type`. The element's name keeps the place in the text.
pub fn with_brackets(ty: &DataType, names: Names<'_>) -> Option<DataType> {
    let DataType::Custom(name, modifiers) = ty else { return None };
    let last = name.0.last()?.as_ident().filter(|last| last.value.starts_with('_'))?;
    if PgType::by_name(&folded(last)).is_some() || is_of_a_user(name, names) {
        return None;
    }
    let mut element = name.clone();
    let local = Ident { value: last.value[1..].to_owned(), ..last.clone() };
    *element.0.last_mut()? = ObjectNamePart::Identifier(local);
    let exists = is_of_a_user(&element, names) || row_named(name, names).is_some();
    let element = Box::new(DataType::Custom(element, modifiers.clone()));
    exists.then_some(DataType::Array(ArrayElemTypeDef::SquareBracket(element, None)))
}
