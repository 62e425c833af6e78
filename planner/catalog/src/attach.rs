//! The schema changes that `ATTACH PARTITION` makes to the attached table.

use crate::defs::{ColumnId, IndexDef, TableDef};
use crate::expressions::columns_of;
use crate::indexes::{NewExpression, NewIndex, NewPart, PartOf};
use crate::operations::{Alteration, DdlOp, NewKey};
use crate::partition_keys::{enforces, keys, name};
use crate::snapshot::CatalogSnapshot;

fn expression(table: &TableDef, id: ColumnId) -> Option<NewExpression> {
    let part = table.computed.iter().find(|part| part.id == id)?;
    let sql = part.generated.clone()?;
    Some(NewExpression { columns: columns_of(&sql), sql, ty: Some(part.ty) })
}

fn alter(table: &TableDef, alteration: Alteration) -> DdlOp {
    let alterations = vec![Alteration::Only, alteration];
    DdlOp::AlterTable { table: table.name.clone(), if_exists: false, alterations }
}

/// The change that gives a partition a key of its parent.
fn add_key(table: &TableDef, parent: &TableDef, key: &IndexDef) -> DdlOp {
    let include = key.include.iter().map(|id| name(parent, *id)).collect();
    let (nulls_equal, deferred) = (key.nulls_equal, key.deferred);
    if key.constraint {
        let columns = key.columns.iter().map(|part| name(parent, part.column)).collect();
        let new = NewKey { name: None, columns, include, nulls_equal, deferred };
        return match parent.is_primary_key(key) {
            true => alter(table, Alteration::AddPrimaryKey(new)),
            false => alter(table, Alteration::AddUnique(new)),
        };
    }
    let parts = key.columns.iter().map(|part| NewPart {
        of: match expression(parent, part.column) {
            Some(expression) => PartOf::Expression(expression, String::from("expr")),
            None => PartOf::Column(name(parent, part.column)),
        },
        descending: part.descending,
        nulls_first: part.nulls_first,
        class: part.class.clone(),
    });
    DdlOp::CreateIndex(NewIndex {
        name: None,
        if_not_exists: false,
        unique: true,
        table: table.name.clone(),
        parts: parts.collect(),
        include,
        predicate: key.predicate.and_then(|id| expression(parent, id)),
        nulls_equal,
        hash: false,
        noted: None,
        inverted: None,
        rebuilds: false,
        online: false,
        only: true,
    })
}

/// The changes that give a table, and its own partitions, the keys and `NOT NULL` constraints of
/// the parent to which it is attached.
pub(super) fn missing_keys(catalog: &CatalogSnapshot, parent: &str, attached: &str) -> Vec<DdlOp> {
    let (Some(parent), Some(attached)) = (catalog.table(parent), catalog.table(attached)) else {
        return Vec::new();
    };
    let mut changes = Vec::new();
    for table in catalog.with_partitions(attached) {
        for column in parent.visible_columns().filter(|column| !column.nullable) {
            if table.column_named(&column.name).is_some_and(|own| own.nullable) {
                changes.push(alter(&table, Alteration::SetNullable(column.name.clone(), false)));
            }
        }
        let lacks =
            |key: &&IndexDef| !keys(&table).any(|own| enforces((&table, own), (parent, key)));
        changes.extend(keys(parent).filter(lacks).map(|key| add_key(&table, parent, key)));
    }
    changes
}
