//! `pgoutput`, the format of PostgreSQL's own logical replication. Every transaction is sent whole
//! after its commit, so the versions of the protocol do not differ.

use std::sync::Arc;

use bytes::BufMut as _;
use quorate_planner::catalog::tables::recorded::ReplicaIdentity;
use quorate_planner::catalog::{CatalogSnapshot, ColumnDef, ObjectId};
use quorate_planner::error::{SqlError, SqlResult, SqlState};
use quorate_planner::infoschema::type_oid;
use quorate_planner::session::replication::PluginOptions;
use quorate_planner::types::array::element_of;
use quorate_planner::types::{Format, encode_cell, recode};

use super::{Change, LogicalMessage, Plugin, Row, Selection, Writing, invalid, truth};
use crate::position::{Group, Lsn};
use crate::stream::Shape;

/// The microseconds from 1970 to 2000, from where the protocol counts.
pub const EPOCH_US: i64 = 946_684_800_000_000;
/// The newest version of the protocol, that of PostgreSQL 16 to 18.
const VERSION_MAX: u32 = 4;
/// The first oid that a subscriber cannot know.
const FIRST_UNKNOWN_OID: u32 = 10_000;

pub(super) struct PgOutput {
    selection: Selection,
    writing: Writing,
    format: Format,
}

/// Names that are separated by commas, each with or without quotes.
fn names_in(list: &str) -> SqlResult<Vec<String>> {
    let malformed = || SqlError::new(SqlState::INVALID_NAME, "invalid publication_names syntax");
    let mut names = Vec::new();
    let mut rest = list.trim_start();
    while !rest.is_empty() {
        let mut is_quoted = false;
        let ends_name = |letter: char| {
            is_quoted ^= letter == '"';
            letter == ',' && !is_quoted
        };
        let (name, after) = rest.split_once(ends_name).unwrap_or((rest, ""));
        let name = name.trim();
        names.push(match name.strip_prefix('"') {
            Some(inside) => inside.strip_suffix('"').ok_or_else(malformed)?.replace("\"\"", "\""),
            None if name.is_empty() => return Err(malformed()),
            None => name.to_ascii_lowercase(),
        });
        rest = after;
    }
    Ok(names)
}

impl PgOutput {
    pub fn new(options: &PluginOptions, writing: Writing) -> SqlResult<Self> {
        let mut selection = Selection::default();
        let mut version = 0;
        let mut format = Format::Text;
        for (name, value) in options {
            let value = value.as_deref();
            match (name.as_str(), value) {
                ("proto_version", _) => {
                    let number = value.and_then(|digits| digits.parse().ok());
                    version =
                        number.ok_or_else(|| invalid(String::from("invalid proto_version")))?;
                }
                ("publication_names", Some(list)) => selection.publications = Some(names_in(list)?),
                ("binary", _) if truth(name, value)? => format = Format::Binary,
                ("messages", _) => selection.has_messages = truth(name, value)?,
                ("two_phase", _) if truth(name, value)? => {
                    return Err(SqlError::unsupported("two-phase decoding"));
                }
                ("origin", Some("none")) => selection.is_only_local = true,
                ("binary" | "two_phase" | "streaming", _) | ("origin", Some("any")) => {}
                _ => return Err(invalid(format!("unrecognized pgoutput option: {name}"))),
            }
        }
        if !(1..=VERSION_MAX).contains(&version) {
            let message = format!(
                "client sent proto_version={version} but the server supports 1 to {VERSION_MAX}"
            );
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        if selection.publications.as_ref().is_none_or(Vec::is_empty) {
            return Err(invalid(String::from("publication_names parameter missing")));
        }
        Ok(Self { selection, writing, format })
    }

    fn put_name(&self, name: &str, out: &mut Vec<u8>) -> SqlResult<()> {
        self.writing.put(name.as_bytes(), out)?;
        out.push(0);
        Ok(())
    }

    /// Appends a row. Of a key, the other columns are NULL.
    fn put_row(&self, shape: &Shape, kind: u8, row: Row<'_>, out: &mut Vec<u8>) -> SqlResult<()> {
        out.push(kind);
        out.put_u16(shape.sent.len() as u16);
        for &place in &shape.sent {
            if row[place].is_null() || kind == b'K' && !shape.identifies(place) {
                out.push(b'n');
                continue;
            }
            out.push(if self.format == Format::Text { b't' } else { b'b' });
            out.put_u32(0);
            let start = out.len();
            let ty = shape.table.columns[place].ty;
            encode_cell(&row[place], ty, self.format, out)?;
            if self.writing.encoding.is_some() {
                let cell = out.split_off(start);
                let encode = |text: &[u8]| {
                    let mut encoded = Vec::new();
                    self.writing.put(text, &mut encoded).map(|()| encoded)
                };
                match self.format {
                    Format::Text => self.writing.put(&cell, out)?,
                    Format::Binary => out.extend_from_slice(&recode::binary(&cell, ty, &encode)?),
                }
            }
            let length = (out.len() - start) as u32;
            out[start - 4..start].copy_from_slice(&length.to_be_bytes());
        }
        Ok(())
    }

    /// Names a column's type, unless it is built in. A domain has the name of its base type.
    fn describe_type(&self, catalog: &CatalogSnapshot, column: &ColumnDef) -> SqlResult<Vec<u8>> {
        let mut out = vec![b'Y'];
        out.put_u32(type_oid(column));
        let element = element_of(column.ty);
        let defined = ObjectId::of_oid(element.unwrap_or(column.ty).oid());
        match defined.and_then(|id| catalog.name_by_id(id)) {
            Some(name) => {
                self.put_name(name.schema(), &mut out)?;
                out.extend(element.map(|_| b'_'));
                self.put_name(name.local(), &mut out)?;
            }
            None => {
                out.push(0);
                self.put_name(column.ty.typname(), &mut out)?;
            }
        }
        Ok(out)
    }
}

impl Plugin for PgOutput {
    fn selection(&self) -> &Selection {
        &self.selection
    }

    fn writing(&self) -> Writing {
        self.writing
    }

    fn is_binary(&self) -> bool {
        true
    }

    fn begin(&self, group: Group) -> SqlResult<Vec<u8>> {
        let mut out = vec![b'B'];
        out.put_u64(group.commit().0);
        out.put_i64(group.start().to_micros() - EPOCH_US);
        out.put_u32(group.xid());
        Ok(out)
    }

    fn commit(&self, group: Group) -> SqlResult<Vec<u8>> {
        let mut out = vec![b'C', 0];
        out.put_u64(group.commit().0);
        out.put_u64(group.end().0);
        out.put_i64(group.start().to_micros() - EPOCH_US);
        Ok(out)
    }

    fn describe(&self, catalog: &CatalogSnapshot, shape: &Shape) -> SqlResult<Vec<Vec<u8>>> {
        let mut all = Vec::new();
        let mut out = vec![b'R'];
        out.put_u32(shape.table.id.oid());
        self.put_name(shape.table.name.schema(), &mut out)?;
        self.put_name(shape.table.name.local(), &mut out)?;
        out.push(match shape.identity_kind {
            ReplicaIdentity::Default => b'd',
            ReplicaIdentity::Nothing => b'n',
            ReplicaIdentity::Full => b'f',
            ReplicaIdentity::Index => b'i',
        });
        out.put_u16(shape.sent.len() as u16);
        for &place in &shape.sent {
            let column = &shape.table.columns[place];
            out.push(shape.identifies(place).into());
            self.put_name(&column.name, &mut out)?;
            out.put_u32(type_oid(column));
            out.put_i32(if column.domain.is_some() { -1 } else { column.ty.typmod() });
            if type_oid(column) >= FIRST_UNKNOWN_OID {
                all.push(self.describe_type(catalog, column)?);
            }
        }
        all.push(out);
        Ok(all)
    }

    fn change(&self, shape: &Shape, change: Change<'_>, out: &mut Vec<u8>) -> SqlResult<()> {
        let (kind, old, new) = match change {
            Change::Insert(new) => (b'I', None, Some(new)),
            Change::Update(old, new) => (b'U', old, Some(new)),
            Change::Delete(old) => (b'D', Some(old), None),
        };
        out.push(kind);
        out.put_u32(shape.table.id.oid());
        if let Some(old) = old {
            self.put_row(shape, if shape.has_key() { b'K' } else { b'O' }, old, out)?;
        }
        new.map_or(Ok(()), |new| self.put_row(shape, b'N', new, out))
    }

    fn truncate(&self, shapes: &[Arc<Shape>]) -> Vec<u8> {
        let mut out = vec![b'T'];
        out.put_u32(shapes.len() as u32);
        out.push(0);
        shapes.iter().for_each(|shape| out.put_u32(shape.table.id.oid()));
        out
    }

    fn message(&self, position: Lsn, message: LogicalMessage<'_>) -> SqlResult<Vec<u8>> {
        let mut out = vec![b'M', message.is_transactional.into()];
        out.put_u64(position.0);
        self.put_name(&String::from_utf8_lossy(message.prefix), &mut out)?;
        out.put_u32(message.content.len() as u32);
        out.extend_from_slice(message.content);
        Ok(out)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn quoted_names_come_back(names in prop::collection::vec("[a-zA-Z, \"]{1,6}", 1..4)) {
            let quoted = names.iter().map(|name| format!("\"{}\"", name.replace('"', "\"\"")));
            let list = format!("{} , Plain", Vec::from_iter(quoted).join(","));
            let expected = Vec::from_iter(names.into_iter().chain([String::from("plain")]));
            prop_assert_eq!(names_in(&list), Ok(expected));
        }
    }
}
