//! What a plan tells about its rows before it runs: how many tables, and where it begins.

use std::sync::Arc;

use bytes::Bytes;
use quorate_bind::tree::{Command, Expr, Kind, Modify, Op};
use quorate_catalog::{IndexColumn, IndexId, TableDef};
use quorate_txn::keys::prefix_end;
use quorate_types::keyenc::Datum;

use super::{Equal, Main, Node, Planned, Scan};
use crate::spans::append_exact;

/// The greatest estimated cost of a short statement, in rows of a scan.
const SHORT_COST_MAX: f64 = 20_000.0;
/// The most rows that a short statement is estimated to return or write.
const SHORT_ROWS_MAX: f64 = 1_000.0;

/// The value of a parameter, by its place.
type Parameters<'a> = &'a dyn Fn(usize) -> Option<Datum<'static>>;

/// The stored tables of a plan.
#[derive(Debug)]
pub struct Outline {
    /// One for each table that it writes, and then one for each scan.
    pub tables: Vec<Arc<TableDef>>,
    /// Whether it is expected to touch few rows, and reads no system table.
    pub is_short: bool,
}

/// The prefix of an index, followed by the values of its first columns as far as they are known.
/// Also returns the number of those.
fn known_prefix<'a>(
    (table, index): (&TableDef, IndexId),
    values: impl Iterator<Item = &'a Expr>,
    parameters: Parameters<'_>,
) -> Option<(Vec<u8>, usize)> {
    let mut key = table.index_prefix(index).to_vec();
    let append = |(expr, part): (&Expr, &IndexColumn)| {
        let keeps_value = |from: &Expr| {
            from.ty.is_integer() && expr.ty.is_integer()
                || from.ty.is_string() && expr.ty.is_string()
        };
        let expr = match (&expr.kind, &expr.args[..]) {
            (Kind::Cast { .. }, [uncast]) if keeps_value(uncast) => uncast,
            _ => expr,
        };
        let value = match &expr.kind {
            Kind::Param(place) => parameters(*place)?,
            _ => expr.as_const()?.clone(),
        };
        append_exact(&value, expr.ty, table.part(part.column)?.ty, &mut key).ok()?.then_some(())
    };
    let count = values.zip(&table.index(index)?.columns).map_while(append).count();
    Some((key, count))
}

/// The stored form of a prefix that leads to rows, or to their bucket.
fn placed(table: &TableDef, index: IndexId, (key, count): (Vec<u8>, usize)) -> Option<Bytes> {
    match table.group() {
        Some(_) => table.bucket_in(index, &key).map(|(bucket, _)| bucket.key(&key)),
        None => (index == IndexId::PRIMARY && count > 0).then(|| key.into()),
    }
}

fn scanned_key(scan: &Scan, parameters: Parameters<'_>) -> Option<Bytes> {
    let ([keys], table, index) = (&scan.access.keys[..], &*scan.table.def, scan.access.index)
    else {
        return None;
    };
    let values = keys.equal.iter().map_while(|equal| match equal {
        Equal::Values(values) if values.len() == 1 => values.first(),
        _ => None,
    });
    placed(table, index, known_prefix((table, index), values, parameters)?)
}

fn inserted_key(modify: &Modify, parameters: Parameters<'_>) -> Option<Bytes> {
    let table = &*modify.table;
    let given = &modify.actions.first()?.values;
    let values = table.primary().columns.iter().map_while(|part| {
        given
            .iter()
            .find(|(place, _)| table.columns[*place].id == part.column)
            .map(|found| &found.1)
    });
    let is_serial = |value: &Expr| value.ty.is_integer() && value.is_volatile();
    if table.group().is_none() && values.clone().next().is_some_and(is_serial) {
        return Some(prefix_end(&table.index_prefix(IndexId::PRIMARY)));
    }
    placed(table, IndexId::PRIMARY, known_prefix((table, IndexId::PRIMARY), values, parameters)?)
}

impl Planned {
    /// The tables, and whether the statement is short.
    pub fn outline(&self) -> Outline {
        let written = self.writing().flat_map(|modify| &modify.leaves);
        let mut tables = Vec::from_iter(written.map(|leaf| Arc::clone(&leaf.def)));
        let mut is_short = self.trees().map(|tree| tree.cost.total).sum::<f64>() <= SHORT_COST_MAX;
        for tree in self.trees() {
            is_short &= tree.rows <= SHORT_ROWS_MAX;
            tree.visit(&mut |node| match node {
                Node::Scan(scan) => {
                    is_short &= tree.is_known || scan.access.is_selective();
                    tables.push(Arc::clone(&scan.table.def));
                }
                // Other values of the parameters may give a set many more rows.
                Node::Op(Op::Sets(..)) => is_short &= self.writing().next().is_none(),
                Node::Op(Op::System(..)) | Node::SystemSearch(..) => is_short = false,
                _ => {}
            });
        }
        Outline { tables, is_short }
    }

    /// A key next to the rows that an execution uses in a table, if its parameters locate them.
    pub fn key_in(&self, table: &TableDef, parameters: Parameters<'_>) -> Option<Bytes> {
        if let Main::Change(change) = &self.main
            && change.modify.command == Command::Insert
        {
            let is_direct = change.modify.table.id == table.id;
            return is_direct.then(|| inserted_key(&change.modify, parameters))?;
        }
        let mut key = None;
        for tree in self.trees() {
            tree.visit(&mut |node| match node {
                Node::Scan(scan) if key.is_none() && scan.table.def.id == table.id => {
                    key = scanned_key(scan, parameters);
                }
                _ => {}
            });
        }
        key
    }
}
