//! The keys of a partitioned table. Each partition enforces them with an index of its own, so it
//! must get one when it is attached and keep it while it is a partition.

use super::lookup::acts_alike;
use crate::ids::{ColumnId, IndexId};
use crate::indexes::IndexDef;
use crate::tables::foreign_keys::same_columns;
use crate::tables::{ForeignKeyDef, TableDef};

/// The primary key, unique constraints and unique indexes of a table.
pub fn keys(table: &TableDef) -> impl Iterator<Item = &IndexDef> {
    table.indexes.iter().filter(|index| match index.id {
        IndexId::PRIMARY => table.is_primary_key(index),
        _ => index.is_declared_unique() && index.noted.is_none(),
    })
}

/// The name of a column, or the text of a computed part.
pub fn name(table: &TableDef, id: ColumnId) -> String {
    table.part(id).map(|part| part.name.clone()).unwrap_or_default()
}

/// What an index is on, and for which rows, in terms that are the same in all partitions.
fn shape(table: &TableDef, index: &IndexDef) -> (Vec<String>, Option<String>) {
    let computed = |id| table.computed.iter().find(|part| part.id == id)?.generated.clone();
    let text = |id| computed(id).unwrap_or_else(|| name(table, id));
    let mut parts: Vec<String> = index.columns.iter().map(|part| text(part.column)).collect();
    parts.sort();
    (parts, index.predicate.map(text))
}

/// Whether an index of a partition is the one that belongs to an index of its parent.
pub fn is_copy_of(
    (table, index): (&TableDef, &IndexDef),
    (parent, original): (&TableDef, &IndexDef),
) -> bool {
    let traits = |table: &TableDef, index: &IndexDef| {
        let order: Vec<_> = index.columns.iter().map(|part| name(table, part.column)).collect();
        let noted = index.noted.as_ref().map(|noted| noted.sql.clone());
        let kind = (index.is_declared_unique(), table.is_primary_key(index));
        (order, shape(table, index).1, kind, index.method().to_owned(), noted)
    };
    traits(table, index) == traits(parent, original)
}

/// The index that a partition has only for an index of an ancestor. There is none if another index
/// of the ancestor needs it too.
pub fn copy_in<'t>(
    table: &'t TableDef,
    (parent, original): (&TableDef, &IndexDef),
) -> Option<&'t IndexDef> {
    if original.recorded.unattached.contains(&table.id) {
        return None;
    }
    let id = table.id;
    let like = |table: &TableDef, index: &IndexDef| {
        is_copy_of((table, index), (parent, original))
            && !index.recorded.unattached.contains(&id)
            && (index.nulls_equal, index.deferred.is_some())
                == (original.nulls_equal, original.deferred.is_some())
    };
    let twins = parent.indexes.iter().filter(|index| like(parent, index)).count();
    let copies = Vec::from_iter(table.indexes.iter().filter(|index| like(table, index)));
    let of_its_kind = |copy: &&IndexDef| copy.constraint == original.constraint;
    copies.iter().copied().max_by_key(of_its_kind).filter(|_| copies.len() >= twins)
}

/// The keys of its parent that a partition does not enforce.
pub fn missing<'p>(table: &TableDef, parent: &'p TableDef) -> Vec<&'p IndexDef> {
    let lacks = |key: &&IndexDef| !keys(table).any(|index| enforces((table, index), (parent, key)));
    keys(parent).filter(lacks).collect()
}

/// Whether an index of a partition refuses all rows that a key of its parent refuses.
pub fn enforces(
    (table, index): (&TableDef, &IndexDef),
    (parent, key): (&TableDef, &IndexDef),
) -> bool {
    shape(table, index) == shape(parent, key)
        && (index.nulls_equal || !key.nulls_equal)
        && (index.deferred.is_none() || key.deferred.is_some())
}

/// The foreign key that a partition has for one of an ancestor. An attached table may have brought
/// it along under another name.
pub fn foreign_key_in<'t>(
    table: &'t TableDef,
    (parent, original): (&TableDef, &ForeignKeyDef),
) -> Option<&'t ForeignKeyDef> {
    let columns = same_columns(parent, &original.columns, table);
    let wanted = ForeignKeyDef { columns, ..original.clone() };
    let alike = table.foreign_keys.iter().filter(|key| acts_alike(key, &wanted));
    let mut unclaimed =
        alike.clone().filter(|key| parent.foreign_keys.iter().all(|of| of.name != key.name));
    alike.clone().find(|key| key.name == original.name).or_else(|| unclaimed.next())
}
