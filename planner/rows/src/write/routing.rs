//! Finds the partition in which the parent row of a foreign key's value is stored.

use std::sync::Arc;

use quorate_catalog::partitions::Bound;
use quorate_catalog::tables::foreign_keys::same_columns;
use quorate_catalog::{CatalogSnapshot, ColumnId, TableDef};
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::keyenc::{self, Datum};

/// A referenced table, or one of its partitions at any level.
#[derive(Debug)]
pub(super) struct Route {
    pub table: Arc<TableDef>,
    /// The referenced columns in this table.
    pub columns: Vec<ColumnId>,
    /// The partitions, with the default one last.
    partitions: Vec<Route>,
}

impl Route {
    /// The tree below a table. A unique key has all columns of the partition keys in it.
    pub fn new(catalog: &CatalogSnapshot, table: &Arc<TableDef>, columns: Vec<ColumnId>) -> Self {
        let mut partitions = Vec::new();
        if table.partitioning.is_some() {
            let below =
                |partition| Self::new(catalog, partition, same_columns(table, &columns, partition));
            partitions.extend(catalog.partitions(table.id).map(below));
            partitions.sort_by_key(|route| {
                route.table.partition_of.as_ref().is_some_and(|of| of.bound == Bound::Default)
            });
        }
        Self { table: TableDef::readable(table), columns, partitions }
    }

    /// The table that would store a row with these values, none of which is NULL.
    pub fn leaf(&self, values: &[Datum<'static>]) -> SqlResult<Option<&Self>> {
        if self.table.partitioning.is_none() {
            return Ok(Some(self));
        }
        let Some(first) = self.partitions.first() else { return Ok(None) };
        let parts = first.partition_key(&self.table, values)?;
        let mut key = Vec::new();
        parts.iter().try_for_each(|(value, ty)| keyenc::encode(value, *ty, &mut key))?;
        for partition in &self.partitions {
            let Some(of) = &partition.table.partition_of else { continue };
            let holds = match of.bound {
                Bound::Default => true,
                Bound::Hash(modulus, rest) => {
                    quorate_types::hash::of_keys(parts.iter().copied())? % modulus == rest
                }
                _ => of.spans.iter().any(|(from, to)| *from <= key && (to.is_empty() || key < *to)),
            };
            if holds {
                return partition.leaf(values);
            }
        }
        Ok(None)
    }

    /// The values of the key by which this table's parent is partitioned, with their types.
    fn partition_key<'v>(
        &self,
        parent: &TableDef,
        values: &'v [Datum<'static>],
    ) -> SqlResult<Vec<(&'v Datum<'static>, quorate_types::PgType)>> {
        let part = |id: &ColumnId| {
            let place = self.columns.iter().position(|column| column == id)?;
            let column = parent.column_named(&self.table.column(*id)?.name)?;
            Some((&values[place], parent.bound_type(column.ty, column.is_bytewise())))
        };
        let ids = self.table.partition_of.iter().flat_map(|of| &of.columns);
        let parts: Option<Vec<_>> = ids.map(part).collect();
        parts.filter(|parts| !parts.is_empty()).ok_or_else(|| {
            SqlError::unsupported("a foreign key to a table that is partitioned by an expression")
        })
    }

    /// This table or one below it.
    pub fn find(&self, table: &TableDef) -> Option<&Self> {
        match self.table.id == table.id {
            true => Some(self),
            false => self.partitions.iter().find_map(|partition| partition.find(table)),
        }
    }
}
