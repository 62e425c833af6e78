//! The keys of an index as they were written, whether it is built or only recorded.

use quorate_catalog::built_in::{self, Row};
use quorate_catalog::expressions::columns_of;
use quorate_catalog::tables::recorded::RepeatedKey;
use quorate_catalog::{ColumnDef, ColumnId, IndexColumn, IndexDef, TableDef};
use quorate_types::PgType;

use super::{NewPart, PartOf, reindex};

/// A column or an expression among the keys of an index.
#[derive(Debug, Clone)]
pub struct Key {
    /// The column. For an expression it is hidden, and its name is the text.
    pub column: ColumnDef,
    /// The order, the operator class and the collation.
    pub options: IndexColumn,
}

impl Key {
    /// The key's operator class.
    pub fn class(&self, method: &str) -> Option<Row> {
        let named =
            self.options.class.as_ref().and_then(|name| built_in::class_named(method, name));
        named.or_else(|| built_in::default_class(method, self.column.ty))
    }

    /// A key of an index that is built. An expression has the collation of its columns.
    fn of_built(table: &TableDef, options: IndexColumn) -> Option<Self> {
        let mut column = table.part(options.column)?.clone();
        if column.hidden && column.ty.is_string() {
            let collation = |name: &String| table.column_named(name)?.recorded.collation.clone();
            column.recorded.collation = columns_of(&column.name).iter().find_map(collation);
        }
        Some(Self { column, options })
    }

    /// A key of an index that is only recorded. The type of its expression is not known.
    fn of_recorded(table: &TableDef, part: NewPart) -> Option<Self> {
        let NewPart { of, descending, nulls_first, class, collation } = part;
        let column = match of {
            PartOf::Column(name) => table.column_named(&name)?.clone(),
            PartOf::Expression(expression, _) => ColumnDef {
                hidden: true,
                ..ColumnDef::of(ColumnId(0), expression.sql, PgType::Unknown)
            },
        };
        let options = IndexColumn { column: column.id, descending, nulls_first, class, collation };
        Some(Self { column, options })
    }
}

/// Inserts a key that was written a second time.
fn repeat(keys: &mut Vec<Key>, repeated: &RepeatedKey) {
    let RepeatedKey { place, original, descending, nulls_first, class, collation } =
        repeated.clone();
    let Some(Key { column, .. }) = keys.get(original).cloned() else { return };
    let options = IndexColumn { column: column.id, descending, nulls_first, class, collation };
    keys.insert(place.min(keys.len()), Key { column, options });
}

/// What an index is on.
#[derive(Debug, Clone, Default)]
pub struct Shape {
    /// The keys.
    pub keys: Vec<Key>,
    /// `INCLUDE`
    pub include: Vec<ColumnId>,
    /// `WHERE`
    pub predicate: Option<String>,
}

impl Shape {
    /// The shape of an index of a table.
    pub fn of(table: &TableDef, index: &IndexDef) -> Self {
        if index.has_entries() {
            let key = |place: usize| Key::of_built(table, index.columns[place].clone());
            let mut keys = Vec::from_iter(index.written_order().into_iter().filter_map(key));
            if !index.constraint {
                index.recorded.repeated_keys.iter().for_each(|key| repeat(&mut keys, key));
            }
            let predicate = index.predicate.and_then(|id| table.part(id));
            return Self {
                keys,
                include: index.include.clone(),
                predicate: predicate.map(|part| part.name.clone()),
            };
        }
        let Ok(new) = reindex::statement(table, index) else { return Self::default() };
        let include = new.include.iter().filter_map(|name| table.column_named(name));
        Self {
            keys: new.parts.into_iter().filter_map(|part| Key::of_recorded(table, part)).collect(),
            include: include.map(|column| column.id).collect(),
            predicate: new.predicate.map(|expression| expression.sql),
        }
    }
}
