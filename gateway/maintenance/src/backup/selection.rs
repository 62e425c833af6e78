//! Selects the tables of a backup or of a restore, and gives restored ones their new names.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_planner::catalog::databases::MAIN;
use quorate_planner::catalog::databases::selection::{moved_to, with_descendants};
use quorate_planner::catalog::names::is_temporary;
use quorate_planner::catalog::{CatalogSnapshot, TableDef};
use quorate_planner::ddl::sequences::change::rename_in;
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::names::QualifiedName;
use quorate_planner::parse::Restored;

use super::manifest::Manifest;

/// The most bytes of a name.
const NAME_BYTES_MAX: usize = 63;

/// The tables that are not temporary.
pub(super) fn lasting(catalog: &CatalogSnapshot) -> impl Iterator<Item = &Arc<TableDef>> {
    catalog.tables().filter(|table| !is_temporary(table.name.schema()))
}

/// The definitions of the named tables, or of all, in a form that can be restored.
///
/// # Errors
/// `XX001` for a damaged table. Backups without it would push out the last one that has it.
pub(super) fn chosen(
    catalog: &CatalogSnapshot,
    names: &[QualifiedName],
    skips_damaged: bool,
) -> Result<Vec<TableDef>, SqlError> {
    let found = match names {
        [] => lasting(catalog).filter(|table| !skips_damaged || table.damage.is_none()).collect(),
        _ => names.iter().map(|name| catalog.expect_table(name)).collect::<Result<Vec<_>, _>>()?,
    };
    let hint = "Drop it, and restore it from an earlier backup. Until then, BACKUP TABLE backs up \
                the other tables.";
    found.iter().try_for_each(|table| table.check_usable()).map_err(|e| e.with_hint(hint))?;
    Ok(found.into_iter().map(|table| TableDef::clone(table).without_unfinished_work()).collect())
}

/// Keeps what is to be restored into a catalog, under the names that it gets there.
///
/// # Errors
/// `42P01` or `3D000` for what the backup lacks, `42P04` for a database that exists.
pub(super) fn select(
    manifest: &mut Manifest,
    wanted: &Restored,
    target: &CatalogSnapshot,
) -> Result<(), SqlError> {
    match wanted {
        Restored::All => return Ok(()),
        Restored::Tables(names) => {
            select_tables(manifest, names, target)?;
            manifest.tokens.clear();
        }
        Restored::Database(name, to) => {
            select_database(manifest, (name, to.as_ref().unwrap_or(name)), target)?;
        }
    }
    manifest.schedules.clear();
    manifest.subscriptions.clear();
    Ok(())
}

/// Refuses a table that was damaged at the restored moment.
pub(super) fn check_sound(tables: &[&TableDef]) -> Result<(), SqlError> {
    let usable = tables.iter().try_for_each(|table| table.check_usable());
    usable.map_err(|error| error.with_hint("Restore another moment, or the other tables by name."))
}

fn definitions(manifest: &Manifest) -> Vec<&TableDef> {
    manifest.tables.iter().map(|table| &table.definition).collect()
}

fn select_tables(
    manifest: &mut Manifest,
    wanted: &[(QualifiedName, Option<String>)],
    target: &CatalogSnapshot,
) -> Result<(), SqlError> {
    let all = definitions(manifest);
    let names = Vec::from_iter(wanted.iter().map(|names| names.0.clone()));
    if let Some(missing) = names.iter().find(|name| all.iter().all(|table| table.name != **name)) {
        let message = format!("relation \"{missing}\" does not exist in the backup");
        return Err(SqlError::new(SqlState::UNDEFINED_TABLE, message));
    }
    let renamed = wanted.iter().filter_map(|(name, to)| {
        Some((name.local(), to.as_deref()?, with_descendants(&all, std::slice::from_ref(name))))
    });
    let renamed = Vec::from_iter(renamed);
    let names = with_descendants(&all, &names);
    manifest.tables.retain(|table| names.contains(&table.definition.name));
    let Manifest { tables, definitions: others, .. } = manifest;
    if !renamed.is_empty() {
        // The views belong to the tables with the old names.
        others.views.clear();
    }
    let selected = Vec::from_iter(tables.iter().map(|table| &table.definition));
    others.drop_casts_within(target, &selected);
    others.only_for(&selected);
    // A sequence that no restored table owns is shared with those that use it already.
    let is_owned = |owner| tables.iter().any(|table| table.definition.id == owner);
    others.sequences.retain(|backup| {
        backup.definition.owner.is_some_and(|(of, _)| is_owned(of))
            || target.sequence(&backup.definition.name).is_none()
    });
    let views = others.views.iter().map(|view| &view.name);
    let restored = views.chain(others.sequences.iter().map(|backup| &backup.definition.name));
    let restored = Vec::from_iter(restored.chain(&names));
    for table in tables.iter() {
        table
            .definition
            .check_policies_find(|name| restored.contains(&name) || target.is_taken(name))?;
    }
    if renamed.is_empty() {
        return Ok(());
    }
    let mut sequences = Vec::new();
    for table in tables.iter_mut().map(|table| &mut table.definition) {
        let Some((from, to, _)) = renamed.iter().find(|rename| rename.2.contains(&table.name))
        else {
            continue;
        };
        let rename =
            |name: &mut QualifiedName| *name = name.with_local(&derived(name.local(), (from, to)));
        let old_name = table.name.local().to_owned();
        rename(&mut table.name);
        let policies = table.rules.policies.iter_mut();
        policies.for_each(|policy| policy.rename_table(&old_name, table.name.local()));
        table.indexes.iter_mut().for_each(|index| rename(&mut index.name));
        let all = others.sequences.iter_mut().map(|sequence| &mut sequence.definition);
        for sequence in all.filter(|sequence| sequence.owner.is_some_and(|(of, _)| of == table.id))
        {
            let before = sequence.name.without_database();
            rename(&mut sequence.name);
            sequences.push((before, sequence.name.without_database()));
        }
    }
    for table in tables.iter_mut() {
        for (from, to) in &sequences {
            rename_in(&mut table.definition, from, to);
        }
    }
    check_distinct(manifest)
}

/// The new name of a table, or of one of its partitions, indexes or sequences.
fn derived(name: &str, (from, to): (&str, &str)) -> String {
    let rest = name.strip_prefix(from).map_or_else(|| format!("_{name}"), str::to_owned);
    // The ends of such names tell them apart.
    let rest = &rest[rest.ceil_char_boundary(rest.len().saturating_sub(NAME_BYTES_MAX / 2))..];
    format!("{}{rest}", &to[..to.floor_char_boundary(NAME_BYTES_MAX - rest.len())])
}

fn check_distinct(manifest: &Manifest) -> Result<(), SqlError> {
    let tables = definitions(manifest);
    let mut seen = BTreeSet::new();
    let indexes = tables.iter().flat_map(|table| &table.indexes).map(|index| &index.name);
    let sequences = manifest.definitions.sequences.iter().map(|backup| &backup.definition.name);
    let mut names = tables.iter().map(|table| &table.name).chain(indexes).chain(sequences);
    let Some(name) = names.find(|name| !seen.insert(*name)) else { return Ok(()) };
    let message = format!("two restored relations would be named \"{}\"", name.dotted());
    Err(SqlError::new(SqlState::DUPLICATE_TABLE, message))
}

fn select_database(
    manifest: &mut Manifest,
    (from, to): (&str, &str),
    target: &CatalogSnapshot,
) -> Result<(), SqlError> {
    fn home(name: &str) -> Option<&str> {
        Some(name).filter(|name| ![MAIN, "postgres"].contains(name))
    }
    let mut schemas = manifest.definitions.schemas.iter();
    if home(from).is_some() && !schemas.any(|schema| schema.name.database.as_deref() == Some(from))
    {
        let message = format!("database \"{from}\" does not exist in the backup");
        return Err(SqlError::new(SqlState::INVALID_CATALOG_NAME, message));
    }
    if target.databases().any(|known| known == to) {
        let message = format!("database \"{to}\" already exists");
        let hint = "Drop it first, or write RESTORE DATABASE … AS another name.";
        return Err(SqlError::new(SqlState::DUPLICATE_DATABASE, message).with_hint(hint));
    }
    let homes = (home(from), home(to));
    manifest.tables.retain_mut(|table| {
        let TableDef { name, indexes, .. } = &mut table.definition;
        moved_to(name, homes) && indexes.iter_mut().all(|index| moved_to(&mut index.name, homes))
    });
    let tables = Vec::from_iter(manifest.tables.iter().map(|table| &table.definition));
    manifest.definitions.move_database(homes, &tables);
    Ok(())
}
