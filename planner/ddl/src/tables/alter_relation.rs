//! Alterations of views, sequences and indexes, which `ALTER TABLE` may name as well.

use quorate_catalog::store::change::changed;
use quorate_catalog::store::codec;
use quorate_catalog::views::ViewDef;
use quorate_catalog::{CatalogChange, CatalogSnapshot, SequenceDef, TableDef, names};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::names::QualifiedName;

use super::{Alteration, alter};
use crate::messages::{exists, expect_column, missing, short_name};
use crate::subjects::Subject;
use crate::{partitions, sequences};

/// Alters a relation of any kind.
pub(crate) fn alter(
    catalog: &CatalogSnapshot,
    subject: Subject<'_>,
    (if_exists, alterations): (bool, &[Alteration]),
    ids: &mut dyn FnMut() -> u64,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let name = subject.name;
    if !subject.is_relation() {
        return missing("relation", name, if_exists, change);
    }
    // Each alteration of a view starts from the stored definition, and would undo the others.
    let sets_options =
        alterations.iter().any(|alteration| matches!(alteration, Alteration::SetViewOptions(_)));
    if sets_options && alterations.len() > 1 {
        return Err(SqlError::unsupported("changing the options of a view beside other actions"));
    }
    if let Some(table) = subject.table(catalog) {
        if sets_options {
            return Err(wrong_kind(name, "view"));
        }
        return alter::alter(catalog, table, alterations, ids, change);
    }
    alterations.iter().try_for_each(|alteration| match alteration {
        Alteration::Only | Alteration::Nothing | Alteration::Then(_) => Ok(()),
        Alteration::AttachIndex(index) => {
            partitions::indexes::attach(catalog, (name, index), change)
        }
        Alteration::Rename(to) => rename(catalog, name, name.with_local(&short_name(to)), change),
        Alteration::SetSchema(schema) if subject.index(catalog).is_none() => {
            match names::moved_name(catalog, name, schema)? {
                same if same == *name => Ok(()),
                to => rename(catalog, name, to, change),
            }
        }
        Alteration::RenameColumn(from, to) if let Some(view) = subject.view(catalog) => {
            rename_column(view, (from, &short_name(to)), change)
        }
        Alteration::SetViewOptions(options) if let Some(view) = subject.view(catalog) => {
            let mut view = ViewDef::clone(view);
            options.apply(&mut view);
            change.writes.push(codec::put_view(&view)?);
            Ok(())
        }
        // The last of them writes what all of them change.
        Alteration::SetDefault(..) if let Some(view) = subject.view(catalog) => {
            set_defaults(view, alterations, change)
        }
        _ => Err(wrong_kind(name, "table")),
    })
}

fn set_defaults(
    view: &ViewDef,
    alterations: &[Alteration],
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let table = view.as_table();
    let mut view = view.clone();
    for alteration in alterations {
        if let Alteration::SetDefault(column, default) = alteration {
            let column = &mut view.columns[expect_column(&table, column)?];
            column.default.clone_from(default);
            column.recorded.has_own_default = default.is_some() && column.domain.is_some();
        }
    }
    change.writes.push(codec::put_view(&view)?);
    Ok(())
}

fn wrong_kind(name: &QualifiedName, kind: &str) -> SqlError {
    SqlError::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{name}\" is not a {kind}"))
}

/// Refuses a relation that is of another kind than the statement says.
pub(crate) fn check_kind(
    catalog: &CatalogSnapshot,
    name: &QualifiedName,
    tag: &str,
) -> SqlResult<()> {
    let of_query = || catalog.table(name).is_some_and(|table| table.materialized.is_some());
    let kind = match tag {
        "ALTER INDEX" => return Ok(()),
        "ALTER SEQUENCE" => catalog.sequence(name).is_none().then_some("sequence"),
        _ => (catalog.view(name).is_none() && !of_query()).then_some("view"),
    };
    kind.filter(|_| catalog.is_taken(name)).map_or(Ok(()), |kind| Err(wrong_kind(name, kind)))
}

fn rename(
    catalog: &CatalogSnapshot,
    from: &QualifiedName,
    name: QualifiedName,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    if catalog.is_taken(&name) {
        return exists(&name, false, change);
    }
    if let Some(view) = catalog.view(from) {
        change.writes.push(codec::put_view(&ViewDef { name, ..ViewDef::clone(view) })?);
    } else if let Some(def) = catalog.sequence(from) {
        if def.owner.is_some() && from.parent() != name.parent() {
            let message = "cannot move an owned sequence into another schema";
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        sequences::change::renamed_in_defaults(catalog, from, &name, change)?;
        change.writes.push(codec::put_sequence(&SequenceDef { name, ..def.clone() })?);
    } else if let Some((table, index)) = catalog.index(from) {
        let mut table = TableDef::clone(table);
        for renamed in table.indexes.iter_mut().filter(|known| known.id == index.id) {
            renamed.name.clone_from(&name);
        }
        changed(table, change)?;
    }
    Ok(())
}

fn rename_column(
    view: &ViewDef,
    (from, to): (&str, &str),
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let place = |name: &str| view.columns.iter().position(|column| column.name == name);
    let Some(at) = place(from) else {
        let message = format!("column \"{from}\" does not exist");
        return Err(SqlError::new(SqlState::UNDEFINED_COLUMN, message));
    };
    if place(to).is_some() {
        let message = format!("column \"{to}\" of relation \"{}\" already exists", view.name);
        return Err(SqlError::new(SqlState::DUPLICATE_COLUMN, message));
    }

    let mut view = view.clone();
    to.clone_into(&mut view.columns[at].name);
    change.writes.push(codec::put_view(&view)?);
    Ok(())
}

impl Alteration {
    /// Whether the alteration applies to views, indexes and sequences as well as to tables.
    pub fn is_for_any_relation(&self) -> bool {
        matches!(
            self,
            Self::Rename(_)
                | Self::RenameColumn(..)
                | Self::SetSchema(_)
                | Self::SetViewOptions(_)
                | Self::AttachIndex(_)
                | Self::Nothing
                | Self::Then(_)
        )
    }
}
