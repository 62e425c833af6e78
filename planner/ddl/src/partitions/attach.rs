//! The schema changes that `ATTACH PARTITION` makes to the attached table.

use quorate_catalog::expressions::columns_of;
use quorate_catalog::partitions::keys::{is_copy_of, missing, name};
use quorate_catalog::{
    CatalogSnapshot, ColumnId, IndexDef, IndexId, IndexState, ObjectId, TableDef,
};
use quorate_types::names::QualifiedName;

use crate::constraints::NewKey;
use crate::indexes::{IndexOp, NewExpression, NewIndex, NewPart, PartOf};
use crate::statement::DdlOp;
use crate::tables::{Alteration, TableOp};

fn expression(table: &TableDef, id: ColumnId) -> Option<NewExpression> {
    let part = table.computed.iter().find(|part| part.id == id)?;
    let sql = part.generated.clone()?;
    Some(NewExpression { columns: columns_of(&sql), sql, ty: Some(part.ty) })
}

fn alter(table: &TableDef, alteration: Alteration) -> DdlOp {
    let alterations = vec![Alteration::Only, alteration];
    DdlOp::Table(TableOp::Alter { table: table.name.clone(), if_exists: false, alterations })
}

/// The change that gives a partition a key or another index of its parent.
fn add_key(table: &TableDef, parent: &TableDef, key: &IndexDef) -> DdlOp {
    let include = key.include.iter().map(|id| name(parent, *id)).collect();
    let nulls_equal = key.nulls_equal;
    let deferred = key.deferred;
    if key.constraint {
        let columns = key.columns.iter().map(|part| name(parent, part.column)).collect();
        let new =
            NewKey { name: None, columns, include, nulls_equal, deferred, ignores_deferral: false };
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
        collation: part.collation.clone(),
    });
    DdlOp::Index(IndexOp::Create(NewIndex {
        name: None,
        if_not_exists: false,
        unique: key.unique,
        table: table.name.clone(),
        parts: parts.collect(),
        include,
        predicate: key.predicate.and_then(|id| expression(parent, id)),
        nulls_equal,
        parameters: key.recorded.parameters.clone(),
        hash: key.hash,
        noted: None,
        inverted: key.inverted.or(key.ordered_as),
        rebuilds: false,
        online: false,
        only: true,
        unattached: Box::default(),
    }))
}

/// The changes that give a table, and its own partitions, the keys and `NOT NULL` constraints of
/// the parent to which it is attached.
pub(crate) fn missing_keys(
    catalog: &CatalogSnapshot,
    parent: &QualifiedName,
    attached: &QualifiedName,
) -> Vec<DdlOp> {
    let (Some(parent), Some(attached)) = (catalog.table(parent), catalog.table(attached)) else {
        return Vec::new();
    };
    let mut changes = Vec::new();
    for table in catalog.with_partitions(attached) {
        for column in parent.visible_columns().filter(|column| !column.nullable) {
            if table.column_named(&column.name).is_some_and(|column| column.nullable) {
                changes.push(alter(&table, Alteration::SetNullable(column.name.clone(), false)));
            }
        }
        changes.extend(missing(&table, parent).iter().map(|key| add_key(&table, parent, key)));
    }
    changes
}

/// The changes that give a partition, and its own partitions, the indexes of its parent that are no
/// keys. Each comes with its table.
pub fn missing_indexes(catalog: &CatalogSnapshot, attached: ObjectId) -> Vec<(ObjectId, DdlOp)> {
    let Some(attached) = catalog.table_by_id(attached) else { return Vec::new() };
    let Some(parent) = catalog.ancestors(attached).next() else { return Vec::new() };
    let plain = parent.indexes.iter().filter(|index| {
        let is_built = index.state == IndexState::Public && index.noted.is_none();
        is_built && index.id != IndexId::PRIMARY && !index.is_declared_unique()
    });
    let mut changes = Vec::new();
    for table in catalog.with_partitions(attached) {
        let lacks = |index: &&IndexDef| {
            !table.indexes.iter().any(|other| is_copy_of((&table, other), (parent, index)))
        };
        changes.extend(
            plain.clone().filter(lacks).map(|index| (table.id, add_key(&table, parent, index))),
        );
    }
    changes
}
