//! Adds exclusion constraints to tables.

use quorate_catalog::expressions::columns_of;
use quorate_catalog::indexes::{Exclusion, Operator};
use quorate_catalog::names::generated::{free_name, taken};
use quorate_catalog::{CatalogSnapshot, ColumnId, IndexDef, IndexId, IndexState, TableDef};
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::{PgType, Simple};

use super::NewExclusion;
use crate::indexes::change::{column, compute, parts_of};
use crate::messages::{relation_exists, short_name};

impl NewExclusion {
    /// Adds the constraint to a table, with an index that has yet to be built.
    pub(crate) fn add(&self, catalog: &CatalogSnapshot, table: &mut TableDef) -> SqlResult<()> {
        let new = &self.index;
        let refuse = |what| Err(SqlError::unsupported(what));
        if table.partitioning.is_some() {
            return refuse("an exclusion constraint on a partitioned table");
        }
        let name = match &new.name {
            Some(name) => table.name.with_local(&short_name(name)),
            None => free_name(catalog, table, &new.names(), "excl"),
        };
        if taken(catalog, table, &name) {
            return Err(relation_exists(&name));
        }
        let mut parts: Vec<_> = self.operators.iter().copied().zip(0..).collect();
        parts.sort_unstable();
        let mut sorted = Vec::from_iter(parts.iter().map(|(_, place)| new.parts[*place].clone()));
        for part in &mut sorted {
            part.check_class(table)?;
            part.class = None;
        }
        let columns = parts_of(table, &sorted, false)?;
        if columns.len() < parts.len() {
            return refuse("an exclusion constraint that names a column twice");
        }
        for (part, (operator, _)) in columns.iter().zip(&parts) {
            let ty = table.part(part.column).map_or(PgType::Unknown, |column| column.ty);
            let is_range = matches!(ty, PgType::Simple(Simple::Range(_) | Simple::Multirange(_)));
            if matches!(operator, Operator::Overlaps | Operator::Adjacent) && !is_range {
                return refuse("an exclusion constraint with && or -|- on other types than ranges");
            }
        }
        let include =
            new.include.iter().map(|name| column(table, name, true).map(|column| column.id));
        let include = include.collect::<SqlResult<_>>()?;
        let predicate =
            new.predicate.as_ref().map(|expression| compute(table, expression)).transpose()?;
        let exclusion = Exclusion { method: self.method.clone(), parts };
        table.indexes.push(IndexDef {
            unique: exclusion.equal() == columns.len() && self.deferred.is_none(),
            constraint: true,
            state: IndexState::Building,
            predicate,
            include,
            deferred: self.deferred,
            exclusion: Some(exclusion),
            columns,
            ..new.empty(IndexId(table.next_index_id), name)
        });
        table.next_index_id += 1;
        Ok(())
    }
}

/// Refuses another type for a column of a constraint under rule K5: the converted rows
/// would not be tested.
pub(crate) fn refuse_change_of_excluded(table: &TableDef, name: &str) -> SqlResult<()> {
    let reads = |id: ColumnId| match table.part(id) {
        Some(part) if part.hidden => columns_of(&part.name).iter().any(|column| column == name),
        part => part.is_some_and(|column| column.name == name),
    };
    let all = table.indexes.iter().filter(|index| index.searched_exclusion().is_some());
    let mut ids =
        all.flat_map(|index| index.columns.iter().map(|part| part.column).chain(index.predicate));
    match ids.any(reads) {
        true => {
            Err(SqlError::unsupported("changing the type of a column of an exclusion constraint")
                .with_hint("Drop the constraint, and add it again afterwards."))
        }
        false => Ok(()),
    }
}
