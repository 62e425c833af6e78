//! The numbers of columns, as `pg_attribute.attnum` has them.

use super::TableDef;
use super::columns::ColumnDef;
use crate::ids::ObjectId;
use crate::store::snapshot::CatalogSnapshot;

/// The dropped columns that a table remembers. PostgreSQL can add no column after so many.
const DROPPED_MAX: usize = 1600;

impl TableDef {
    /// The columns that a client sees, with their numbers.
    pub fn numbered_columns(&self) -> impl Iterator<Item = (i16, &ColumnDef)> {
        let is_free = |number: &i16| self.recorded.dropped_columns.binary_search(number).is_err();
        (1..=i16::MAX).filter(is_free).zip(self.visible_columns())
    }

    /// The number of a column; 0 for a hidden one.
    pub fn column_number(&self, column: &ColumnDef) -> i16 {
        let found = self.numbered_columns().find(|(_, known)| known.id == column.id);
        found.map_or(0, |(number, _)| number)
    }

    /// Removes the column at a place. The others keep their numbers.
    pub fn remove_column(&mut self, place: usize) {
        let number = self.column_number(&self.columns[place]);
        self.columns.remove(place);
        let dropped = &mut self.recorded.dropped_columns;
        if number > 0 && dropped.len() < DROPPED_MAX {
            dropped.insert(dropped.partition_point(|other| *other < number), number);
        }
    }
}

impl CatalogSnapshot {
    /// The columns of a table or a view, with their numbers.
    pub fn numbered_columns(&self, id: ObjectId) -> Vec<(i16, ColumnDef)> {
        let Some(table) = self.table_by_id(id) else {
            return (1..).zip(self.columns_by_id(id)).collect();
        };
        let table = TableDef::readable(table);
        table.numbered_columns().map(|(number, column)| (number, column.clone())).collect()
    }
}
