//! The columns that an `UPDATE` by key neither reads nor changes. They are not decoded: the scan
//! passes on the row's stored value instead, and their bytes are copied from it to the new one.

use std::sync::Arc;

use quorate_bind::tree::{Cols, Command, Expr, Modify, Op, RowShape};
use quorate_catalog::{ColumnDef, IndexId, TableDef};
use quorate_types::error::SqlResult;

use crate::plan::{Node, Plan, Scan};
use crate::undecoded::Undecoded;

/// The scan by key below a source that only filters, computes and locks. Adds what they read.
fn point_scan<'p>(mut source: &'p Plan, read: &mut Cols) -> Option<&'p Arc<Scan>> {
    loop {
        let mut add = |expr: &Expr| expr.add_columns(read);
        match &source.node {
            Node::Op(Op::Filter(tests)) | Node::Gate(tests) => tests.iter().for_each(add),
            Node::Op(Op::Compute(values)) => values.iter().for_each(|(_, value)| add(value)),
            Node::Op(Op::Lock(locks)) => locks.iter().for_each(|(key, _)| add(key)),
            Node::Scan(scan) => {
                scan.filter.iter().for_each(add);
                let reads_rows = scan.access.index == IndexId::PRIMARY || !scan.is_covering;
                return (reads_rows && scan.access.is_points && scan.search.is_none())
                    .then_some(scan);
            }
            _ => return None,
        }
        source = source.inputs.first()?;
    }
}

/// The one table of an update that shows its whole rows to no trigger, policy or parent.
fn plain_table(modify: &Modify) -> Option<&RowShape> {
    let [shape] = &modify.leaves[..] else { return None };
    let is_plain = modify.command == Command::Update
        && shape.def.id == modify.table.id
        && shape.def.partition_of.is_none()
        && shape.def.before.is_none()
        && shape.triggers.list.is_empty()
        && modify.triggers.is_empty()
        && modify.guards.is_empty();
    is_plain.then_some(shape)
}

fn is_in_key(def: &TableDef, column: &ColumnDef) -> bool {
    def.foreign_keys.iter().any(|key| key.columns.contains(&column.id))
        || def.indexes.iter().any(|index| {
            index.predicate == Some(column.id)
                || index.columns.iter().any(|part| part.column == column.id)
        })
}

/// Whether a command is an update that changes no key of its rows, and none of their entries.
pub(super) fn keeps_keys(modify: &Modify) -> bool {
    let (Some(shape), [action]) = (plain_table(modify), &modify.actions[..]) else { return false };
    let (def, mut indexed) = (&shape.def, Cols::new());
    shape.parts.iter().for_each(|part| part.add_columns(&mut indexed));
    let is_outside_keys = |(place, _): &(usize, Expr)| {
        def.columns.get(*place).is_some_and(|column| !is_in_key(def, column))
            && !indexed.contains(&shape.row[*place])
    };
    modify.new_key.is_none()
        && def.columns.iter().all(|column| !column.hidden)
        && action.values.iter().chain(&shape.generated).all(is_outside_keys)
}

/// The scan of a command, with the columns that it need not decode; `None` if there are none.
pub(super) fn untouched(
    modify: &Modify,
    source: &Plan,
) -> SqlResult<Option<(Arc<Scan>, Arc<Undecoded>)>> {
    let mut read = Cols::new();
    let (Some(shape), Some(scan)) = (plain_table(modify), point_scan(source, &mut read)) else {
        return Ok(None);
    };
    // A scan of `xmin` has a column more than the stored rows.
    if scan.table.def.columns.len() != shape.def.columns.len() {
        return Ok(None);
    }
    let assigned = modify.actions.iter().flat_map(|action| &action.values).chain(&shape.generated);
    let exprs = (assigned.clone().map(|(_, value)| value))
        .chain(modify.actions.iter().map(|action| &action.condition))
        .chain(modify.actions.iter().flat_map(|action| &action.shared).map(|(_, value)| value))
        .chain(modify.returning.iter().flatten())
        .chain(shape.checks.iter().map(|check| &check.condition))
        .chain(&shape.parts);
    exprs.for_each(|expr| expr.add_columns(&mut read));
    let def = &shape.def;
    let is_untouched = |(place, column): (usize, &ColumnDef)| {
        let names = [modify.old[place], modify.new[place], shape.row[place]];
        // A row from before the column was added gets its value when it is written.
        column.missing.is_none()
            && scan.table.def.id == def.id
            && scan.table.columns.contains(&(place, modify.old[place]))
            && !names.iter().any(|col| read.contains(col))
            && !assigned.clone().any(|(changed, _)| *changed == place)
            && !is_in_key(def, column)
    };
    let by_place: Vec<bool> = def.columns.iter().enumerate().map(is_untouched).collect();
    let Some(first) = by_place.iter().position(|is_changed| *is_changed) else { return Ok(None) };
    Ok(Some((Arc::clone(scan), Arc::new(Undecoded::new(def, by_place, modify.old[first])?))))
}
