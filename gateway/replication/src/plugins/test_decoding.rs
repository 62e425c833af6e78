//! `test_decoding`: every change of the database as a line of text.

use std::sync::Arc;

use quorate_planner::catalog::CatalogSnapshot;
use quorate_planner::error::SqlResult;
use quorate_planner::infoschema::type_oid;
use quorate_planner::keyenc::Datum;
use quorate_planner::names::identifier_sql;
use quorate_planner::session::replication::PluginOptions;
use quorate_planner::types::PgType;
use quorate_planner::types::text::to_text;

use super::{Change, LogicalMessage, Plugin, Row, Selection, Writing, invalid, truth};
use crate::position::{Group, Lsn};
use crate::stream::Shape;

pub(super) struct TestDecoding {
    selection: Selection,
    writing: Writing,
    has_xids: bool,
    has_times: bool,
    is_binary: bool,
}

fn literal(value: &Datum<'_>, ty: PgType) -> SqlResult<String> {
    let Some(text) = to_text(value, ty)? else { return Ok(String::from("null")) };
    Ok(match ty.typname() {
        "bool" => (text == "t").to_string(),
        "bit" | "varbit" => format!("B'{text}'"),
        "int2" | "int4" | "int8" | "oid" | "float4" | "float8" | "numeric" => text,
        _ => format!("'{}'", text.replace('\'', "''")),
    })
}

/// Appends the columns of a row. An old row has only its identity, and no NULLs.
fn put_row(shape: &Shape, row: Row<'_>, is_old: bool, line: &mut String) -> SqlResult<()> {
    for (place, (column, value)) in shape.table.columns.iter().zip(row).enumerate() {
        if !is_old || shape.identifies(place) && !value.is_null() {
            let ty = to_text(&Datum::Int(type_oid(column).into()), PgType::RegType)?;
            let name = identifier_sql(&column.name);
            let ty = ty.unwrap_or_default();
            *line += &format!(" {name}[{ty}]:{}", literal(value, column.ty)?);
        }
    }
    Ok(())
}

fn name_of(shape: &Shape) -> String {
    let name = &shape.table.name;
    format!("{}.{}", identifier_sql(name.schema()), identifier_sql(name.local()))
}

impl TestDecoding {
    pub fn new(options: &PluginOptions, writing: Writing) -> SqlResult<Self> {
        let selection = Selection { has_messages: true, ..Selection::default() };
        let mut plugin =
            Self { selection, writing, has_xids: true, has_times: false, is_binary: false };
        for (name, value) in options {
            let option = match name.as_str() {
                "include-xids" => &mut plugin.has_xids,
                "include-timestamp" => &mut plugin.has_times,
                "force-binary" => &mut plugin.is_binary,
                "force-scan" => &mut plugin.selection.scans,
                "only-local" => &mut plugin.selection.is_only_local,
                // Empty transactions, rewrites and unfinished transactions are never sent.
                "skip-empty-xacts" | "include-rewrites" | "stream-changes" => &mut false,
                _ => {
                    let value = value.as_deref().unwrap_or("(null)");
                    return Err(invalid(format!("option \"{name}\" = \"{value}\" is unknown")));
                }
            };
            *option = truth(name, value.as_deref())?;
        }
        Ok(plugin)
    }

    fn with_xid(&self, word: &str, group: Group) -> String {
        if self.has_xids { format!("{word} {}", group.xid()) } else { word.to_owned() }
    }
}

impl Plugin for TestDecoding {
    fn selection(&self) -> &Selection {
        &self.selection
    }

    fn writing(&self) -> Writing {
        self.writing
    }

    fn is_binary(&self) -> bool {
        self.is_binary
    }

    fn begin(&self, group: Group) -> SqlResult<Vec<u8>> {
        Ok(self.with_xid("BEGIN", group).into())
    }

    fn commit(&self, group: Group) -> SqlResult<Vec<u8>> {
        let line = self.with_xid("COMMIT", group);
        if !self.has_times {
            return Ok(line.into());
        }
        let time = to_text(&Datum::Int(group.start().to_micros()), PgType::TimestampTz)?;
        Ok(format!("{line} (at {})", time.unwrap_or_default()).into())
    }

    fn describe(&self, _: &CatalogSnapshot, _: &Shape) -> SqlResult<Vec<Vec<u8>>> {
        Ok(Vec::new())
    }

    fn change(&self, shape: &Shape, change: Change<'_>, out: &mut Vec<u8>) -> SqlResult<()> {
        let mut line = format!("table {}: ", name_of(shape));
        match change {
            Change::Insert(new) => {
                line += "INSERT:";
                put_row(shape, new, false, &mut line)?;
            }
            Change::Update(old, new) => {
                line += "UPDATE:";
                if let Some(old) = old {
                    line += " old-key:";
                    put_row(shape, old, true, &mut line)?;
                    line += " new-tuple:";
                }
                put_row(shape, new, false, &mut line)?;
            }
            Change::Delete(_) if shape.identity.is_empty() => line += "DELETE: (no-tuple-data)",
            Change::Delete(old) => {
                line += "DELETE:";
                put_row(shape, old, true, &mut line)?;
            }
        }
        out.extend_from_slice(line.as_bytes());
        Ok(())
    }

    fn truncate(&self, shapes: &[Arc<Shape>]) -> Vec<u8> {
        let names = Vec::from_iter(shapes.iter().map(|shape| name_of(shape)));
        format!("table {}: TRUNCATE: (no-flags)", names.join(", ")).into()
    }

    fn message(&self, _: Lsn, message: LogicalMessage<'_>) -> SqlResult<Vec<u8>> {
        let LogicalMessage { is_transactional, prefix, content } = message;
        let prefix = String::from_utf8_lossy(prefix);
        let size = content.len();
        let head = format!(
            "message: transactional: {} prefix: {prefix}, sz: {size} content:",
            u8::from(is_transactional)
        );
        Ok([head.as_bytes(), content].concat())
    }
}
