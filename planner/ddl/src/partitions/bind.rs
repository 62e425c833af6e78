//! The bounds of partitions as keys.

use quorate_bind::tree::Kind;
use quorate_catalog::expressions::quoted;
use quorate_catalog::expressions::texts::Role;
use quorate_catalog::partitions::{Bound, Edge};
use quorate_catalog::{ColumnDef, DefaultExpr, TableDef};
use quorate_rows::Formula;
use quorate_syntax::print::literal;
use quorate_txn::keys::prefix_end;
use quorate_types::collation::CollationId;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::names::QualifiedName;
use quorate_types::text::to_text;
use quorate_types::{FormatSettings, PgType, RowType, keyenc, style};

use super::NewBound;
use crate::bind::Build;
use crate::{bind, texts};

/// Appends the key of a value, and rewrites its text so that every session reads the same value.
/// Returns whether the value is NULL.
fn key_of(build: &Build<'_>, sql: &mut String, ty: PgType, key: &mut Vec<u8>) -> SqlResult<bool> {
    let encoded = ty;
    let ty = ty.without_locale();
    let mut stored = DefaultExpr { sql: sql.clone() };
    let expr = bind::settle_default(&mut stored, "bound", ty, build)?;
    let column = ColumnDef { default: Some(stored), ..texts::column_of("bound", ty) };
    build.check_calls(&build.plain().default(&column)?)?;
    if expr.needs_session() || expr.contains(&|part| matches!(part.kind, Kind::Session(_))) {
        return Err(SqlError::unsupported("a partition bound that depends on the session"));
    }
    let value = Formula::new(&expr, 0)?.value()?.clone();
    keyenc::encode(&value, encoded, key)?;
    if let Some(text) = style::with(FormatSettings::default(), || to_text(&value, ty))? {
        *sql = match ty.plain() {
            PgType::Bool => (text == "t").to_string(),
            PgType::Int4 | PgType::Numeric(_) if text.starts_with(|c: char| c.is_ascii_digit()) => {
                text
            }
            _ => literal(&text),
        };
    }
    Ok(value.is_null())
}

/// The key at one end of a range.
fn end_of(build: &Build<'_>, edges: &mut [Edge], types: &[PgType]) -> SqlResult<Vec<u8>> {
    let mut key = Vec::new();
    for (edge, ty) in edges.iter_mut().zip(types) {
        match edge {
            Edge::Min => break,
            Edge::Max => {
                // Behind all values, and before NULL.
                key.push(keyenc::NULL);
                break;
            }
            Edge::Value(sql) => {
                if key_of(build, sql, *ty, &mut key)? {
                    return Err(SqlError::new(
                        SqlState::INVALID_OBJECT_DEFINITION,
                        "cannot specify NULL in range bound",
                    ));
                }
            }
        }
    }
    Ok(key)
}

/// The types of a table's partition key.
pub fn key_types(table: &TableDef, build: &Build<'_>) -> SqlResult<Vec<PgType>> {
    let type_of = |key: &String| match table.visible_columns().find(|c| quoted(&c.name) == *key) {
        Some(column) => Ok(column.ty),
        None => {
            let place = Role::PartitionKey.place();
            build.type_of(table, (key, place), "partition key is not immutable")
        }
    };
    table.partitioning.iter().flat_map(|by| &by.keys).map(type_of).collect()
}

/// The types in which the bounds of a table's partitions are encoded.
fn bound_types(table: &TableDef, build: &Build<'_>) -> SqlResult<Vec<PgType>> {
    let keys = table.partitioning.iter().flat_map(|by| &by.keys);
    let encoded = |(key, ty): (&String, PgType)| {
        let text = table.bound_type(PgType::Text, false);
        if text != PgType::Text && RowType::in_type(ty).is_some() {
            return Err(SqlError::unsupported("a range of rows in a database with a locale"));
        }
        let place = Role::PartitionKey.place();
        let collation = build.plain().collation_over_row(table, (key, place))?;
        Ok(table.bound_type(ty, collation != CollationId::Default))
    };
    keys.zip(key_types(table, build)?).map(encoded).collect()
}

/// Finds the keys of a bound, and writes its values as every session reads them.
pub(crate) fn settle_bound(
    new: &mut NewBound,
    (parent, partition): (&QualifiedName, &str),
    build: &Build<'_>,
) -> SqlResult<()> {
    // What is wrong with the table is reported when the change is made.
    let Some(parent) = build.catalog.table(parent) else { return Ok(()) };
    let Some(by) = &parent.partitioning else { return Ok(()) };
    new.bound.check(by)?;
    let types = bound_types(parent, build)?;
    match &mut new.bound {
        Bound::Default => {}
        Bound::Hash(..) => types.into_iter().try_for_each(quorate_types::hash::check)?,
        Bound::List(values) => {
            for value in values {
                let mut key = Vec::new();
                key_of(build, value, types[0], &mut key)?;
                let end = prefix_end(&key).to_vec();
                new.spans.push((key, end));
            }
        }
        Bound::Range(from, to) => {
            let span = (end_of(build, from, &types)?, end_of(build, to, &types)?);
            if span.0 >= span.1 {
                let bound = new.bound.sql();
                let (from, to) = bound
                    .trim_start_matches("FOR VALUES FROM ")
                    .split_once(" TO ")
                    .unwrap_or_default();
                let message = format!("empty range bound specified for partition \"{partition}\"");
                let detail = format!(
                    "Specified lower bound {from} is greater than or equal to upper bound {to}."
                );
                return Err(
                    SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, message).with_detail(detail)
                );
            }
            new.spans.push(span);
        }
    }
    Ok(())
}
