//! Exclusion constraints that are more than a unique key (rule K5).
//!
//! The rows that agree in the equal columns are a *group*, and adjacent in the index. A writer
//! locks its group, searches it for a conflict, and has the commit validate what it has searched.

use std::sync::Arc;

use bytes::Bytes;
use quorate_catalog::indexes::exclusions::violation;
use quorate_catalog::indexes::{Exclusion, Operator};
use quorate_catalog::kv::{Addition, KvTxn, ScanRequest, Span};
use quorate_catalog::routines::lookup::without_marks;
use quorate_catalog::{ColumnDef, IndexDef, TableDef};
use quorate_functions::subtype_of;
use quorate_txn::injected_bugs::Bug;
use quorate_txn::keys::{next_key, split_table_key};
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::keyenc;
use quorate_types::simple::range::RangeSet;
use quorate_types::text::to_text;

use super::foreign::Values;
use crate::spans::whole_prefix;

/// The keys of the columns in an entry of an index.
pub(super) fn column_keys<'e>(
    table: &TableDef,
    index: &IndexDef,
    entry: &'e [u8],
) -> SqlResult<Vec<&'e [u8]>> {
    let mut rest = split_table_key(entry).ok_or_else(|| SqlError::corrupt("a short key"))?.2;
    let key = |column: &ColumnDef| {
        let all = rest;
        rest = keyenc::decode(rest, column.ty)?.1;
        Ok(&all[..all.len() - rest.len()])
    };
    index.columns.iter().filter_map(|column| table.part(column.column)).map(key).collect()
}

/// Whether the rows of two entries of one group conflict.
pub(super) fn entries_conflict(
    table: &TableDef,
    (index, exclusion): (&IndexDef, &Exclusion),
    entries: [&[u8]; 2],
) -> SqlResult<bool> {
    let [these, those] = entries.map(|entry| column_keys(table, index, entry));
    let columns = index.columns.iter().filter_map(|column| table.part(column.column));
    let parts = exclusion.parts.iter().zip(columns);
    for (((operator, _), column), keys) in parts.zip(these?.into_iter().zip(those?)) {
        let holds = match (operator, subtype_of(column.ty)) {
            _ if keys.0 == [keyenc::NULL] || keys.1 == [keyenc::NULL] => false,
            (Operator::Overlaps | Operator::Adjacent, Some(of)) => ranges_meet(
                *operator,
                &RangeSet::from_key(of, keys.0)?,
                &RangeSet::from_key(of, keys.1)?,
            ),
            (Operator::Differs, _) => keys.0 != keys.1,
            _ => true,
        };
        if !holds {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Whether two ranges overlap, or are adjacent.
fn ranges_meet(operator: Operator, one: &RangeSet, other: &RangeSet) -> bool {
    match operator {
        Operator::Adjacent => {
            one.hull().zip(other.hull()).is_some_and(|(new, old)| new.1 == old.0 || old.1 == new.0)
        }
        _ => !one.intersection(other).0.is_empty(),
    }
}

/// A search for a row that conflicts with some values.
pub(super) struct Search<'a> {
    table: &'a TableDef,
    index: &'a IndexDef,
    exclusion: &'a Exclusion,
    columns: Vec<&'a ColumnDef>,
    values: &'a Values,
    /// The key of each value.
    keys: Vec<Vec<u8>>,
    /// How many of the entries with these values are the row's own: 1, or 0 before it is written.
    written: usize,
}

impl<'a> Search<'a> {
    pub fn new(
        table: &'a TableDef,
        (index, exclusion): (&'a IndexDef, &'a Exclusion),
        values: &'a Values,
        is_written: bool,
    ) -> SqlResult<Self> {
        let columns =
            Vec::from_iter(index.columns.iter().filter_map(|column| table.part(column.column)));
        let mut keys = vec![Vec::new(); values.len()];
        for ((value, column), key) in values.iter().zip(&columns).zip(&mut keys) {
            keyenc::encode(value, column.ty, key)?;
        }
        Ok(Self { table, index, exclusion, columns, values, keys, written: is_written.into() })
    }

    /// The common prefix of the entries that have the first values.
    fn prefix(&self, count: usize) -> SqlResult<Bytes> {
        let prefix = [&self.table.index_prefix(self.index.id)[..], &self.keys[..count].concat()];
        self.table.stored_key(self.index.id, prefix.concat().into())
    }

    /// The keys of the columns of an entry.
    fn keys_of<'e>(&self, entry: &'e [u8]) -> SqlResult<Vec<&'e [u8]>> {
        column_keys(self.table, self.index, entry)
    }

    /// Whether a row of the group with these keys conflicts with the values.
    fn conflicts(&self, keys: &[&[u8]]) -> SqlResult<bool> {
        for (place, (operator, _)) in self.exclusion.parts.iter().enumerate() {
            let holds = match (operator, subtype_of(self.columns[place].ty)) {
                _ if keys[place] == [keyenc::NULL] => false,
                (Operator::Overlaps | Operator::Adjacent, Some(of)) => {
                    let set = RangeSet::from_bytes(of, self.values[place].bytes()?)?;
                    ranges_meet(*operator, &set, &RangeSet::from_key(of, keys[place])?)
                }
                (Operator::Differs, _) => keys[place] != self.keys[place],
                _ => true,
            };
            if !holds {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// The error for a conflict with a row that has these keys.
    fn violation(&self, keys: &[&[u8]]) -> SqlResult<SqlError> {
        let (mut names, mut new, mut old) = (Vec::new(), Vec::new(), Vec::new());
        for place in self.index.written_order() {
            let ColumnDef { name, ty, .. } = self.columns[place];
            let other = match subtype_of(*ty) {
                _ if keys[place] == self.keys[place] => Some(self.values[place].clone()),
                Some(of) => Some(RangeSet::from_key(of, keys[place])?.to_bytes(of)?.into()),
                None if keyenc::has_sort_bytes(*ty) => None,
                None => Some(keyenc::decode(keys[place], *ty)?.0),
            };
            names.push(without_marks(name));
            new.extend(to_text(&self.values[place], *ty)?);
            old.extend(other.map_or(Ok(Some("…".into())), |value| to_text(&value, *ty))?);
        }
        let [new, old] =
            [new, old].map(|all| format!("({})=({})", names.join(", "), all.join(", ")));
        Ok(violation(&self.table.name, &self.index.name, [&new, &old]))
    }

    /// The error for a conflicting row, if there is one.
    pub async fn conflict(&self, txn: &Arc<dyn KvTxn>) -> SqlResult<Option<SqlError>> {
        let equal = self.exclusion.equal();
        let keys = Vec::from_iter(self.keys.iter().map(|key| &key[..]));
        let conflicts_with_itself = self.conflicts(&keys)?;
        let is_adjacent = self.index.excludes_neighbors(self.table);
        if is_adjacent && !conflicts_with_itself {
            // An empty range overlaps nothing.
            return Ok(None);
        }
        let group = self.prefix(equal)?;
        if equal < keys.len() {
            // No entry has this key, so the lock never restarts the statement (K4).
            txn.claim(vec![group.clone()], Addition::Upsert).await?;
        }
        let txn = &*txn.latest().unwrap_or_else(|| Arc::clone(txn));
        let group = whole_prefix(&group);
        let same = whole_prefix(&self.prefix(keys.len())?);
        let twins = entries(txn, same.clone(), false, 2).await?.len();
        if twins > self.written && conflicts_with_itself {
            return self.violation(&keys).map(Some);
        }
        let mut searched = group.clone();
        let mut found = Vec::new();
        if twins < self.written {
            // The transaction has changed or deleted the row since.
            return Ok(None);
        } else if is_adjacent {
            let before = entries(txn, Span::new(group.start, same.start), true, 1).await?;
            let after = entries(txn, Span::new(same.end, group.end), false, 1).await?;
            searched.start = before.first().cloned().unwrap_or(searched.start);
            searched.end = after.first().map_or(searched.end, |key| next_key(key));
            found.extend(before.into_iter().chain(after));
        }
        let mut left = (!is_adjacent && equal < keys.len()).then(|| searched.clone());
        loop {
            for entry in found.iter().filter(|entry| self.keys_of(entry).as_ref() != Ok(&keys)) {
                let others = self.keys_of(entry)?;
                if self.conflicts(&others)? {
                    return self.violation(&others).map(Some);
                }
            }
            let Some(span) = left else { break };
            let page = txn.scan(ScanRequest::all(span)).await?;
            (found, left) = (page.rows.into_iter().map(|(key, _)| key).collect(), page.resume);
        }
        if Bug::NeighborsUnchecked.is_injected() {
            return Ok(None);
        }
        txn.keep(searched).map(|()| None)
    }
}

/// The keys of the first entries of a span, or of the last.
async fn entries(txn: &dyn KvTxn, span: Span, reverse: bool, most: u64) -> SqlResult<Vec<Bytes>> {
    let mut left = Some(span);
    let mut keys = Vec::new();
    while let Some(span) = left.filter(|_| (keys.len() as u64) < most) {
        let request = ScanRequest { reverse, rows_max: Some(most), ..ScanRequest::all(span) };
        let page = txn.scan(request).await?;
        keys.extend(page.rows.into_iter().map(|(key, _)| key));
        left = page.resume;
    }
    Ok(keys)
}
