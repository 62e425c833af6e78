//! Finds the partitions and ancestors of a table. A partitioned table has no rows itself.

use std::sync::Arc;

use quorate_types::collation::Collated;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::names::QualifiedName;

use super::Partitioning;
use crate::expressions::{columns_of, quoted};
use crate::ids::{ColumnId, ObjectId};
use crate::store::objects::Link;
use crate::store::snapshot::CatalogSnapshot;
use crate::tables::{ForeignKeyDef, TableDef};

impl Partitioning {
    /// Refuses invalid partition keys, and unique keys that do not include the partition key.
    pub fn check(&self, table: &TableDef) -> SqlResult<()> {
        for name in self.columns() {
            if table.column_named(&name).is_none() {
                let message = format!("column \"{name}\" named in partition key does not exist");
                return Err(SqlError::new(SqlState::UNDEFINED_COLUMN, message));
            }
        }
        let hidden = |id| table.column(id).is_some_and(|column| column.hidden);
        let keys = table.indexes.iter().filter(|index| {
            // Hidden row ids are a detail of storage, not a constraint.
            let numbers = index.columns.iter().any(|part| hidden(part.column));
            !numbers && (index.is_declared_unique() || table.is_primary_key(index))
        });
        for index in keys {
            let has = |name: &String| {
                let id = table.column_named(name).map(|column| column.id);
                index.columns.iter().any(|part| Some(part.column) == id)
            };
            // An expression could send values that the key takes for equal to several partitions.
            let is_split = |name: &String| {
                let text = table.column_named(name).and_then(|column| Collated::in_type(column.ty));
                text.is_some_and(|collated| !collated.collation().is_deterministic)
                    && self
                        .keys
                        .iter()
                        .any(|key| *key != quoted(name) && columns_of(key).contains(name))
            };
            if let Some(name) = self.columns().iter().find(|name| !has(name) || is_split(name)) {
                let kind = if table.is_primary_key(index) { "PRIMARY KEY" } else { "UNIQUE" };
                let message = "unique constraint on partitioned table must include all \
                               partitioning columns";
                let detail = format!(
                    "{kind} constraint on table \"{}\" lacks column \"{name}\" which is part of \
                     the partition key.",
                    table.name
                );
                return Err(
                    SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message).with_detail(detail)
                );
            }
        }
        Ok(())
    }
}

impl CatalogSnapshot {
    /// The partitions of a table, in the order they were made.
    pub fn partitions(&self, parent: ObjectId) -> impl Iterator<Item = &Arc<TableDef>> {
        self.linked_tables(Link::PartitionOf(parent))
    }

    /// The tables that a table is a partition of, the nearest first.
    pub fn ancestors(&self, table: &TableDef) -> impl Iterator<Item = &Arc<TableDef>> + use<'_> {
        let above = |table: &TableDef| self.table_by_id(table.partition_of.as_ref()?.parent);
        std::iter::successors(above(table), move |table| above(table))
    }

    /// The table, followed by its partitions at all levels.
    pub fn with_partitions(&self, table: &Arc<TableDef>) -> Vec<Arc<TableDef>> {
        let mut all = vec![Arc::clone(table)];
        let mut at = 0;
        while at < all.len() {
            let inner: Vec<Arc<TableDef>> = self.partitions(all[at].id).cloned().collect();
            all.extend(inner);
            at += 1;
        }
        all
    }

    /// The condition that all rows of a partition satisfy. It is never NULL.
    pub fn partition_condition(&self, table: &TableDef) -> Option<String> {
        let of = table.partition_of.as_ref()?;
        let parent = self.table_by_id(of.parent)?;
        let keys = &parent.partitioning.as_ref()?.keys;
        let condition = of.bound.condition(keys).unwrap_or_else(|| {
            let others = self.partitions(parent.id).filter_map(|other| other.partition_of.as_ref());
            let others: Vec<String> =
                others.filter_map(|of| Some(format!("({})", of.bound.condition(keys)?))).collect();
            match others.is_empty() {
                true => String::from("true"),
                false => format!("NOT ({})", others.join(" OR ")),
            }
        });
        Some(match self.partition_condition(parent) {
            Some(outer) => format!("({outer}) AND ({condition})"),
            None => condition,
        })
    }

    /// The foreign keys of a table as a partition of it has them.
    pub fn foreign_keys_like(
        &self,
        parent: &QualifiedName,
        table: &TableDef,
    ) -> Vec<ForeignKeyDef> {
        let Some(parent) = self.table(parent) else { return vec![] };
        let column = |id: &ColumnId| {
            let name = parent.column(*id).map(|column| column.name.as_str()).unwrap_or_default();
            table.column_named(name).map_or(*id, |column| column.id)
        };
        let keys = parent.foreign_keys.iter().cloned();
        keys.map(|mut key| {
            key.columns = key.columns.iter().map(column).collect();
            key
        })
        .collect()
    }
}

/// Whether one foreign key can stand for another.
pub fn acts_alike(a: &ForeignKeyDef, b: &ForeignKeyDef) -> bool {
    let rules = |key: &ForeignKeyDef| {
        (key.parent, key.on_delete, key.on_update, key.full, key.deferrable, key.deferred)
    };
    a.columns == b.columns
        && a.parent_columns == b.parent_columns
        && rules(a) == rules(b)
        && a.set_on_delete == b.set_on_delete
}
