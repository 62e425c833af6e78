//! `CREATE TABLE … INHERITS`

use std::sync::Arc;

use quorate_catalog::tables::recorded::RecordedColumn;
use quorate_catalog::{CatalogChange, CatalogSnapshot, CheckDef, ColumnDef, TableDef};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::names::QualifiedName;

use super::change::{parent_named, repeated};
use super::difference;
use crate::messages::short_name;
use crate::tables::NewColumn;

/// The parents of a new table.
pub(crate) struct Parents<'c>(Vec<&'c Arc<TableDef>>);

impl<'c> Parents<'c> {
    pub fn named(
        catalog: &'c CatalogSnapshot,
        names: &[QualifiedName],
        child: &QualifiedName,
    ) -> SqlResult<Self> {
        let mut all = Vec::new();
        for (place, name) in names.iter().enumerate() {
            if names[..place].contains(name) {
                return Err(repeated(name));
            }
            all.push(parent_named(catalog, name, child)?);
        }
        Ok(Self(all))
    }

    fn columns(&self) -> impl Iterator<Item = &'c ColumnDef> {
        self.0.iter().flat_map(|parent| parent.visible_columns())
    }

    /// The columns of the parents, and then the other declared ones.
    pub fn columns_with(
        &self,
        declared: &[NewColumn],
        change: &mut CatalogChange,
    ) -> Vec<NewColumn> {
        let mut notice = |message: String| {
            change.notices.push(SqlError::new(SqlState::SUCCESSFUL_COMPLETION, message));
        };
        let mut all = Vec::<NewColumn>::new();
        for ColumnDef { name, ty, .. } in self.columns() {
            match all.iter().any(|known| known.name == *name) {
                true => {
                    notice(format!("merging multiple inherited definitions of column \"{name}\""))
                }
                false => all.push(NewColumn::of(name.clone(), *ty)),
            }
        }
        // A column that is declared twice is merged once, and then refused.
        let mut open = Vec::from_iter(0..all.len());
        for column in declared {
            let name = short_name(&column.name);
            match open.iter().position(|place| all[*place].name == name) {
                Some(at) => {
                    notice(format!("merging column \"{name}\" with inherited definition"));
                    all[open.remove(at)] = column.clone();
                }
                None => all.push(column.clone()),
            }
        }
        all
    }

    /// Gives the rest to a table that has the columns and its declared checks.
    pub fn complete(
        &self,
        catalog: &CatalogSnapshot,
        table: &mut TableDef,
        declared: &[NewColumn],
    ) -> SqlResult<()> {
        table.parents = self.0.iter().map(|parent| parent.id).collect();
        for column in table.columns.iter_mut().filter(|column| !column.hidden) {
            let sources = Vec::from_iter(self.columns().filter(|of| of.name == column.name));
            let Some(first) = sources.first() else { continue };
            let is_declared = declared.iter().any(|new| short_name(&new.name) == column.name);
            if !is_declared {
                let RecordedColumn { collation, storage, compression, .. } = first.recorded.clone();
                let inherited = RecordedColumn { is_only_inherited: true, ..Default::default() };
                column.recorded = RecordedColumn { collation, storage, compression, ..inherited };
                column.domain.clone_from(&first.domain);
            }
            merge(catalog, column, &sources, is_declared)?;
        }
        for check in self.0.iter().flat_map(|parent| parent.inheritable_checks()) {
            if table.checks.iter().all(|known| known.name != check.name) {
                let copy = check.clone();
                table.checks.push(CheckDef {
                    valid: true,
                    is_only_inherited: true,
                    comment: None,
                    ..copy
                });
            }
        }
        table.checks.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(())
    }
}

/// Gives a column what the parents say about it. An identity is not inherited.
fn merge(
    catalog: &CatalogSnapshot,
    column: &mut ColumnDef,
    sources: &[&ColumnDef],
    is_declared: bool,
) -> SqlResult<()> {
    let name = column.name.clone();
    let subject = if is_declared { "column" } else { "inherited column" };
    if let Some((what, state)) = sources.iter().find_map(|source| difference(column, source)) {
        return Err(SqlError::new(state, format!("{subject} \"{name}\" has a {what} conflict")));
    }
    column.nullable &= sources.iter().all(|source| source.nullable);
    let invalid = |message| Err(SqlError::new(SqlState::INVALID_COLUMN_DEFINITION, message));
    let first = sources[0];
    if sources.iter().any(|source| source.generated.is_some() != first.generated.is_some()) {
        let message = format!("inherited column \"{name}\" has a generation conflict");
        return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
    }
    let has_default = column.own_default(catalog).is_some();
    if first.generated.is_some() {
        if has_default {
            let what = if column.identity.is_some() { "identity" } else { "default" };
            return invalid(format!(
                "column \"{name}\" inherits from generated column but specifies {what}"
            ));
        }
        if column.generated.is_some() {
            return invalid(format!("child column \"{name}\" specifies generation expression"));
        }
        if sources.iter().any(|source| source.generated != first.generated) {
            return invalid(format!(
                "column \"{name}\" inherits conflicting generation expressions"
            ));
        }
        column.generated.clone_from(&first.generated);
        column.computed_in = quorate_catalog::meanings::CURRENT;
        column.default = None;
    } else if !has_default && column.generated.is_none() {
        let plain = sources.iter().filter(|source| source.identity.is_none());
        // `DEFAULT NULL` counts only where it overrides a domain.
        let has_domain = column.domain.is_some();
        let mut defaults = plain
            .filter_map(|source| source.own_default(catalog))
            .filter(|default| has_domain || !default.sql.eq_ignore_ascii_case("null"));
        column.set_default(defaults.next(), catalog);
        if defaults.any(|other| Some(other) != column.default) {
            let message = format!("column \"{name}\" inherits conflicting default values");
            return invalid(message).map_err(|error: SqlError| {
                error.with_hint("To resolve the conflict, specify a default explicitly.")
            });
        }
    }
    Ok(())
}
