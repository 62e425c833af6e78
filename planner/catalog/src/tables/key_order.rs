//! The types in which the columns of keys are encoded. In a database with a locale, they differ
//! from those of the values.

use quorate_types::PgType;
use quorate_types::collation::Bytewise;
use quorate_types::simple::composite::RowDef;

use super::TableDef;
use super::columns::ColumnDef;
use crate::ids::ColumnId;
use crate::indexes::IndexDef;
use crate::partitions::Strategy;

impl ColumnDef {
    /// Whether the column has declared a collation that orders by bytes.
    pub fn is_bytewise(&self) -> bool {
        self.recorded.collation.is_some()
    }

    /// That collation.
    pub fn bytewise(&self) -> Option<Bytewise> {
        Bytewise::named(self.recorded.collation.as_deref()?)
    }

    /// The fields of a composite type as columns.
    pub fn of_fields(row: &RowDef) -> Vec<Self> {
        let column = |(place, (id, (name, ty))): (usize, (u32, &(String, PgType)))| {
            let mut column = Self::of(ColumnId(id), name.clone(), *ty);
            column.recorded.collation = row.collation(place).map(|known| known.name().to_owned());
            column
        };
        (1..).zip(&row.fields).enumerate().map(column).collect()
    }
}

impl TableDef {
    /// The type in which a column is encoded in the keys of an index. A column that the index lacks
    /// is encoded as in the primary key.
    pub fn key_type(&self, index: &IndexDef, column: &ColumnDef) -> PgType {
        let is_text =
            matches!(column.ty, PgType::Text | PgType::Varchar(_) | PgType::Char(Some(_)));
        if self.locale.is_none() || !is_text {
            return column.ty;
        }
        let Some(part) = index.columns.iter().find(|part| part.column == column.id) else {
            let is_secondary = index.id != self.primary().id;
            return if is_secondary { self.key_type(self.primary(), column) } else { column.ty };
        };
        let is_bytewise = column.is_bytewise()
            || part.collation.is_some()
            || part.class.as_ref().is_some_and(|class| class.ends_with("_pattern_ops"))
            || index.hash
            || index.exclusion.is_some()
            // The tables of a group must agree on the bucket of a value.
            || self.sharding.as_ref().is_some_and(|sharding| sharding.key == column.id);
        column.ty.ordered_by(self.locale.filter(|_| !is_bytewise))
    }

    /// The columns of an index's keys with their [`Self::key_type`]: its own, then its suffix. Of
    /// a vector index, only the shard key is one.
    pub fn key_columns(&self, index: &IndexDef) -> Vec<(ColumnId, PgType)> {
        if index.is_for_vectors() {
            return Vec::from_iter(self.shard_key().map(|column| (column.id, column.ty)));
        }
        let ids = index.columns.iter().map(|part| part.column).chain(self.key_suffix(index));
        ids.filter_map(|id| Some((id, self.key_type(index, self.part(id)?)))).collect()
    }

    /// The type in which a part of this table's partition key is encoded in the bounds.
    pub fn bound_type(&self, ty: PgType, is_bytewise: bool) -> PgType {
        let is_ordered =
            self.partitioning.as_ref().is_some_and(|by| by.strategy == Strategy::Range);
        ty.ordered_by(self.locale.filter(|_| is_ordered && !is_bytewise))
    }
}
