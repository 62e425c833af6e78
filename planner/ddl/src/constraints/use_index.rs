//! `ALTER TABLE … ADD CONSTRAINT … USING INDEX`: an index becomes a constraint.

use quorate_catalog::names::generated::taken;
use quorate_catalog::{CatalogSnapshot, IndexColumn, TableDef};
use quorate_types::error::{SqlError, SqlResult, SqlState};

use crate::messages::{relation_exists, short_name};

/// The constraint that an index becomes.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct UseIndex {
    /// The constraint's name; that of the index if there is none.
    pub name: Option<String>,
    /// The index.
    pub index: String,
    /// `PRIMARY KEY`, else `UNIQUE`.
    pub primary: bool,
    /// The constraint is written with `DEFERRABLE`, which only a dump may do.
    pub ignores_deferral: bool,
}

impl UseIndex {
    /// Changes the definition of a table.
    pub(crate) fn apply(&self, catalog: &CatalogSnapshot, table: &mut TableDef) -> SqlResult<()> {
        let Some(at) = table.indexes.iter().position(|index| index.name.local() == self.index)
        else {
            let message = format!("index \"{}\" does not exist", self.index);
            return Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message));
        };
        let index = &table.indexes[at];
        let not_ready = |what: &str| {
            let message = format!("index \"{}\" {what}", self.index);
            Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message))
        };
        let unfit = |message: String| {
            let detail = "Cannot create a primary key or unique constraint using such an index.";
            Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message).with_detail(detail))
        };
        if index.constraint {
            return not_ready("is already associated with a constraint");
        }
        if !index.unique {
            return unfit(format!("\"{}\" is not a unique index", self.index));
        }
        if index.predicate.is_some() {
            return unfit(format!("\"{}\" is a partial index", self.index));
        }
        let computed = |id| table.computed.iter().any(|part| part.id == id);
        if index.columns.iter().any(|part| computed(part.column)) {
            return unfit(format!("index \"{}\" contains expressions", self.index));
        }
        let is_special = |part: &IndexColumn| {
            let declared = table.column(part.column).and_then(|of| of.recorded.collation.as_ref());
            part.descending
                || part.nulls_first == Some(true)
                || part.class.as_ref().is_some_and(|class| class.contains("_pattern_ops"))
                || part.collation.as_ref().is_some_and(|collation| Some(collation) != declared)
        };
        if let Some(place) = index.columns.iter().position(is_special) {
            return unfit(format!(
                "index \"{}\" column number {} does not have default sorting behavior",
                self.index,
                place + 1
            ));
        }
        if index.is_being_built() {
            return not_ready("is not valid");
        }
        if self.primary && table.indexes.iter().any(|index| table.is_primary_key(index)) {
            let message =
                format!("multiple primary keys for table \"{}\" are not allowed", table.name);
            return Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message));
        }
        let name = short_name(self.name.as_ref().unwrap_or(&self.index));
        let name = table.name.with_local(&name);
        if name.local() != self.index && taken(catalog, table, &name) {
            return Err(relation_exists(&name));
        }
        let index = &mut table.indexes[at];
        index.name = name;
        (index.constraint, index.primary) = (true, self.primary);
        let parts: Vec<_> = index.columns.iter().map(|part| part.column).collect();
        for column in table.columns.iter_mut().filter(|c| self.primary && parts.contains(&c.id)) {
            column.nullable = false;
        }
        Ok(())
    }
}
