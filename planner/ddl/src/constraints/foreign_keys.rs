//! Foreign keys: their catalog entries, and the checks that keep definitions consistent.

use quorate_catalog::names::generated::constraint_name;
use quorate_catalog::store::change::changed;
use quorate_catalog::tables::foreign_keys::{
    key_index, referring, referring_to_rows, same_columns,
};
use quorate_catalog::tables::key_types::KeyTypes;
use quorate_catalog::tables::{Action, ForeignKeyDef};
use quorate_catalog::{CatalogChange, CatalogSnapshot, ColumnId, Link, ObjectId, TableDef};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::names::QualifiedName;

use crate::messages::{has_dependents, note, short_name};
use crate::partitions;

/// A foreign key of a `CREATE` or `ALTER TABLE`.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct NewForeignKey {
    /// The constraint's name, if it was given one.
    pub name: Option<String>,
    /// The columns that refer.
    pub columns: Vec<String>,
    /// The table that is referred to.
    pub parent: QualifiedName,
    /// The referenced columns; if empty, the primary key.
    pub parent_columns: Vec<String>,
    /// `ON DELETE`
    pub on_delete: Action,
    /// The columns that `ON DELETE` sets; none: all.
    pub set_on_delete: Vec<String>,
    /// `ON UPDATE`
    pub on_update: Action,
    /// `MATCH FULL`
    pub full: bool,
    /// `DEFERRABLE`
    pub deferrable: bool,
    /// `INITIALLY DEFERRED`
    pub deferred: bool,
}

fn invalid(message: String) -> SqlError {
    SqlError::new(SqlState::INVALID_FOREIGN_KEY, message)
}

/// Whether a table, or one of its partitions, has no unique index over these columns.
fn lacks_key(catalog: &CatalogSnapshot, table: &TableDef, columns: &[ColumnId]) -> bool {
    let stored = catalog.table_by_id(table.id).filter(|table| table.partitioning.is_some());
    let partitions = stored.map(|table| catalog.with_partitions(table)).unwrap_or_default();
    let mut all = partitions.iter().skip(1).map(AsRef::as_ref).chain([table]);
    all.any(|leaf| key_index(leaf, &same_columns(table, columns, leaf)).is_none())
}

/// Checks that each column can be compared with the one that it references.
fn check_types(
    name: &str,
    (table, columns): (&TableDef, &[ColumnId]),
    (parent, parent_columns): (&TableDef, &[ColumnId]),
) -> SqlResult<()> {
    for (child_id, other) in columns.iter().zip(parent_columns) {
        let (Some(column), Some(other)) = (table.column(*child_id), parent.column(*other)) else {
            continue;
        };
        if KeyTypes::new(column.ty, other.ty).is_none() {
            let message = format!("foreign key constraint \"{name}\" cannot be implemented");
            let detail = format!(
                "Key columns \"{}\" and \"{}\" are of incompatible types: {} and {}.",
                column.name, other.name, column.ty, other.ty
            );
            return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message).with_detail(detail));
        }
    }
    Ok(())
}

/// The position of a new key of a table, after all keys that reference the same parent.
fn next_position(catalog: &CatalogSnapshot, table: &TableDef, parent: ObjectId) -> u32 {
    let unsaved = table.foreign_keys.iter().filter(|key| key.parent == parent);
    let keys = referring(catalog, parent).map(|(_, key)| key).chain(unsaved);
    keys.map(|key| key.position).max().unwrap_or(0).saturating_add(1)
}

impl NewForeignKey {
    /// The constraint of a table, its names looked up.
    ///
    /// # Errors
    /// What does not fit: `42P01`, `42703`, `42830`, `42804`.
    pub(crate) fn resolve(
        &self,
        catalog: &CatalogSnapshot,
        table: &TableDef,
    ) -> SqlResult<ForeignKeyDef> {
        let is_there = catalog.table(&self.parent).is_some();
        let itself =
            self.parent == table.name || (!is_there && self.parent.local() == table.name.local());
        let parent = match itself {
            true => table,
            false => catalog.expect_table(&self.parent)?.as_ref(),
        };
        [table, parent]
            .iter()
            .try_for_each(|table| partitions::change::check_enforced(catalog, table))?;
        let find = |table: &TableDef, name: &String| {
            table.column_named(name).map(|column| column.id).ok_or_else(|| {
                let message = format!(
                    "column \"{name}\" referenced in foreign key constraint does not exist"
                );
                SqlError::new(SqlState::UNDEFINED_COLUMN, message)
            })
        };
        let columns = self.columns.iter().map(|name| find(table, name));
        let columns: Vec<ColumnId> = columns.collect::<SqlResult<_>>()?;
        let parent_columns: Vec<ColumnId> = match self.parent_columns.is_empty() {
            true => {
                let primary = parent.indexes.iter().find(|index| parent.is_primary_key(index));
                let primary = primary.ok_or_else(|| {
                    let name = &parent.name;
                    let message =
                        format!("there is no primary key for referenced table \"{name}\"");
                    SqlError::new(SqlState::UNDEFINED_OBJECT, message)
                })?;
                primary.columns.iter().map(|part| part.column).collect()
            }
            false => {
                let found = self.parent_columns.iter().map(|name| find(parent, name));
                found.collect::<SqlResult<_>>()?
            }
        };
        if columns.len() != parent_columns.len() {
            let message = "number of referencing and referenced columns for foreign key disagree";
            return Err(invalid(message.into()));
        }
        if lacks_key(catalog, parent, &parent_columns) {
            return Err(invalid(format!(
                "there is no unique constraint matching given keys for referenced table \"{}\"",
                parent.name
            )));
        }
        let name = self.named(table);
        check_types(&name, (table, &columns), (parent, &parent_columns))?;
        let Self { on_delete, on_update, full, deferrable, deferred, .. } = *self;
        let place = |name: &String| {
            let id = find(table, name)?;
            columns.iter().position(|known| *known == id).ok_or_else(|| {
                let message = format!(
                    "column \"{name}\" referenced in ON DELETE SET action \
                     must be part of foreign key"
                );
                SqlError::new(SqlState::INVALID_COLUMN_REFERENCE, message)
            })
        };
        let set_on_delete = self.set_on_delete.iter().map(place).collect::<SqlResult<_>>()?;
        let parent = parent.id;
        let valid = true;
        let comment = None;
        Ok(ForeignKeyDef {
            name,
            position: next_position(catalog, table, parent),
            columns,
            parent,
            parent_columns,
            on_delete,
            set_on_delete,
            on_update,
            full,
            valid,
            deferrable,
            deferred,
            comment,
        })
    }

    pub(crate) fn named(&self, table: &TableDef) -> String {
        let taken = |name: &str| {
            table.checks.iter().any(|check| check.name == name)
                || table.foreign_keys.iter().any(|key| key.name == name)
                || table.index_named(name).is_some()
        };
        let made = || constraint_name(table.name.local(), &self.columns.join("_"), "fkey", taken);
        self.name.as_deref().map_or_else(made, short_name)
    }
}

/// `42804` if the table's new column types no longer match across a foreign key.
pub(crate) fn still_fit(catalog: &CatalogSnapshot, table: &TableDef) -> SqlResult<()> {
    for key in &table.foreign_keys {
        let parent = match key.parent == table.id {
            true => Some(table),
            false => catalog.table_by_id(key.parent).map(AsRef::as_ref),
        };
        let Some(parent) = parent else { continue };
        check_types(&key.name, (table, &key.columns), (parent, &key.parent_columns))?;
    }
    for (child, key) in referring(catalog, table.id).filter(|(child, _)| child.id != table.id) {
        check_types(&key.name, (child, &key.columns), (table, &key.parent_columns))?;
    }
    // The partitions are converted one by one, and the key could not be checked in between.
    let is_converted = |id: &ColumnId| table.fills.iter().any(|(column, _)| column == id);
    let mut keys = referring(catalog, table.id).filter(|_| table.partitioning.is_some());
    if keys.any(|(_, key)| key.parent_columns.iter().any(is_converted)) {
        let what = "rewriting a referenced column of a partitioned table";
        return Err(
            SqlError::unsupported(what).with_hint("Drop the foreign key, and add it again.")
        );
    }
    Ok(())
}

/// Drops the foreign keys that reference dropped tables, or refuses the drop because of them.
pub(crate) fn before_drop(
    catalog: &CatalogSnapshot,
    names: &[QualifiedName],
    cascade: bool,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    for name in names {
        let Some(table) = catalog.table(name) else { continue };
        let others =
            referring_to_rows(catalog, table.id).filter(|(child, _)| !names.contains(&child.name));
        let uses: Vec<String> = others
            .map(|(child, key)| format!("constraint {} on table {}", key.name, child.name))
            .collect();
        if uses.is_empty() {
            continue;
        }
        if !cascade {
            return Err(has_dependents(&format!("table {name}"), &uses));
        }
        for one in uses {
            note(change, format!("drop cascades to {one}"));
        }
    }
    if !cascade {
        return Ok(());
    }
    let gone: Vec<ObjectId> = names.iter().filter_map(|n| catalog.table(n)).map(|t| t.id).collect();
    let dropped = gone.iter().filter_map(|id| catalog.table_by_id(*id));
    let above: Vec<_> =
        dropped.flat_map(|table| catalog.ancestors(table)).map(|table| table.id).collect();
    let children = gone.iter().chain(&above).flat_map(|id| catalog.linked(Link::RefersTo(*id)));
    let children = std::collections::BTreeSet::from_iter(children.filter(|id| !gone.contains(id)));
    for table in children.into_iter().filter_map(|id| catalog.table_by_id(id)) {
        let mut left = TableDef::clone(table);
        left.foreign_keys.retain(|key| !gone.contains(&key.parent) && !above.contains(&key.parent));
        if left.foreign_keys.len() < table.foreign_keys.len() {
            changed(left, change)?;
        }
    }
    Ok(())
}

/// The tables that are truncated with these.
pub fn truncated(
    catalog: &CatalogSnapshot,
    names: &[QualifiedName],
    cascade: bool,
    change: &mut CatalogChange,
) -> SqlResult<Vec<QualifiedName>> {
    let mut all = names.to_vec();
    let mut at = 0;
    while let Some(name) = all.get(at).cloned() {
        at += 1;
        let Some(table) = catalog.table(&name) else { continue };
        for (child, _) in referring_to_rows(catalog, table.id) {
            if all.contains(&child.name) {
                continue;
            }
            if !cascade {
                let message = "cannot truncate a table referenced in a foreign key constraint";
                return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
                    .with_detail(format!("Table \"{}\" references \"{name}\".", child.name))
                    .with_hint(format!(
                        "Truncate table \"{}\" at the same time, or use TRUNCATE ... CASCADE.",
                        child.name
                    )));
            }
            note(change, format!("truncate cascades to table \"{}\"", child.name));
            let inner = catalog.with_partitions(child).into_iter().map(|table| table.name.clone());
            let new: Vec<QualifiedName> = inner.filter(|name| !all.contains(name)).collect();
            all.extend(new);
        }
    }
    Ok(all)
}

/// `2BP01` if others refer to a key of these columns.
pub(crate) fn refuse_if_referred(
    catalog: &CatalogSnapshot,
    table: &TableDef,
    what: &str,
    uses: impl Fn(&ForeignKeyDef) -> bool,
) -> SqlResult<()> {
    let found = referring(catalog, table.id).find(|(_, key)| uses(key));
    let Some((child, key)) = found else { return Ok(()) };
    Err(has_dependents(what, &[format!("constraint {} on table {}", key.name, child.name)]))
}

/// Schedules the check of a table's rows against a key whose parent has lost a partition.
pub(crate) fn revalidate(table: &mut TableDef, name: &str) -> SqlResult<()> {
    if table.foreign_keys.iter().any(|key| key.name == name && !key.valid) {
        let what = "detaching a partition that a NOT VALID foreign key references";
        return Err(SqlError::unsupported(what).with_hint("Validate the key first."));
    }
    table.valid_then.push(name.to_owned());
    Ok(())
}
