//! Lifts the definitions of a backup as a catalog of their own. A restore does so before it selects
//! any of them, or compares them with those of its target.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_bind::SystemTables;
use quorate_catalog::databases::MAIN;
use quorate_catalog::databases::copies::Definitions;
use quorate_catalog::roles::{DatabaseSetting, On};
use quorate_catalog::store::codec;
use quorate_catalog::{CatalogSnapshot, ObjectId, TableDef, catalog_span, decode_catalog};
use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::keyenc::Datum;
use quorate_types::text::from_text;

use crate::{FOLDING_SETTING, LEVEL, complete, lift};

/// Where the definitions of a backup come from.
#[derive(Debug, Clone, Copy)]
pub struct Source<'a> {
    /// The format in which they were stored.
    pub format: u32,
    /// The databases that folded all letters of names, although the backup lacks their setting.
    pub folding: &'a [String],
}

/// The names of the databases that are set to fold all letters of names.
pub fn folding_databases(definitions: &Definitions) -> Vec<String> {
    let is_set = |setting: &DatabaseSetting| {
        setting.role.is_none()
            && setting.name == FOLDING_SETTING
            && from_text(&setting.value, PgType::Bool) != Ok(Datum::Bool(false))
    };
    let rows = definitions.access.iter().filter(|row| row.settings.iter().any(is_set));
    let names = rows.filter_map(|row| match row.on {
        On::Database(ObjectId(0)) => Some(MAIN.to_owned()),
        On::Database(id) => {
            definitions.schemas.iter().find(|def| def.id == id)?.name.database.clone()
        }
        On::Object(_) | On::Public(_) => None,
    });
    names.collect()
}

/// A catalog in which these databases have the setting, unless they have a value for it.
fn with_folding(mut catalog: CatalogSnapshot, databases: &[String]) -> SqlResult<CatalogSnapshot> {
    for name in databases {
        let Ok(on) = catalog.database_named(name) else { continue };
        let mut row = catalog.access().row_of(on);
        if row.settings.iter().all(|setting| setting.name != FOLDING_SETTING) {
            let name = FOLDING_SETTING.to_owned();
            row.settings.push(DatabaseSetting { role: None, name, value: String::from("on") });
            let write = codec::put_access(&row)?;
            catalog = catalog.with_rows([(&write.key[..], write.value.as_deref())])?;
        }
    }
    Ok(catalog)
}

/// The catalog of a backup. A damaged table fails only a restore that selects it.
fn catalog_of(tables: &[&mut TableDef], others: &Definitions) -> SqlResult<CatalogSnapshot> {
    let mut writes = others.writes()?;
    for table in tables {
        writes.push(codec::put_table(table)?);
    }
    let span = catalog_span();
    let rows = writes.iter().filter(|write| span.contains(&write.key));
    let catalog =
        decode_catalog(rows.filter_map(|write| Some((&write.key[..], write.value.as_deref()?))))?;
    // Any other damaged object would be left out unnoticed.
    for (stand_in, _) in catalog.damaged() {
        if tables.iter().all(|table| table.id != stand_in.id) {
            stand_in.check_usable()?;
        }
    }
    Ok(catalog)
}

/// Lifts the tables and the other definitions of a backup for a cluster of the format `target`.
/// Returns the warnings.
///
/// # Errors
/// `XX001` if the definitions do not form a catalog.
pub fn lift_backup(
    mut tables: Vec<&mut TableDef>,
    others: &mut Definitions,
    source: Source<'_>,
    target: u32,
    system: &dyn SystemTables,
) -> SqlResult<Vec<SqlError>> {
    if source.format >= LEVEL {
        return Ok(Vec::new());
    }
    tables.retain(|table| table.damage.is_none());
    let stored = catalog_of(&tables, others)?;
    let stored = Arc::new(with_folding(stored, source.folding)?);
    let lifted = match target >= LEVEL {
        true => complete(&stored, source.format, system),
        false => lift(&stored, source.format, system),
    };
    for table in tables {
        let new = lifted.catalog.table_by_id(table.id).filter(|new| new.damage.is_none());
        if let Some(new) = new {
            *table = TableDef::clone(new);
        }
    }
    let before = std::mem::replace(others, Definitions::of(&lifted.catalog));
    let positions = before.sequences.into_iter().map(|of| (of.definition.id, (of.last, of.called)));
    let positions = BTreeMap::from_iter(positions);
    for sequence in &mut others.sequences {
        if let Some(position) = positions.get(&sequence.definition.id) {
            (sequence.last, sequence.called) = *position;
        }
    }
    // The setting would fold the target's own texts.
    for row in &mut others.access {
        row.settings.retain(|setting| setting.name != FOLDING_SETTING);
    }
    Ok(lifted.warnings)
}

/// Binds the queries of the materialized views among some tables that have none bound, in a whole
/// catalog that has these tables. Returns warnings, also about other objects.
///
/// # Errors
/// `XX001` for a malformed definition.
pub fn bind_queries(
    whole: &CatalogSnapshot,
    tables: &mut [TableDef],
    system: &dyn SystemTables,
) -> SqlResult<Vec<SqlError>> {
    let without_level = whole.with_rows([(&codec::level_key()[..], None)])?;
    let lifted = lift(&Arc::new(without_level), LEVEL - 1, system);
    for table in tables {
        if table.materialized.as_ref().is_some_and(|query| query.uses.is_none())
            && let Some(bound) = lifted.catalog.table_by_id(table.id)
        {
            table.materialized.clone_from(&bound.materialized);
        }
    }
    Ok(lifted.warnings)
}
