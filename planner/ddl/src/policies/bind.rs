//! The conditions of policies: their stored form, and the columns that they keep from changing.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_bind::SystemTables;
use quorate_bind::resolve::policy_query;
use quorate_catalog::names::public_alone;
use quorate_catalog::store::change::after;
use quorate_catalog::store::codec::{self, Definition};
use quorate_catalog::views::Reads;
use quorate_catalog::{
    CatalogChange, CatalogSnapshot, ColumnDef, ColumnId, Link, ObjectId, TableDef, store,
};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::names::QualifiedName;

use super::PolicyOp;
use crate::bind::Build;
use crate::messages::note;
use crate::statement::DdlOp;
use crate::views;

impl PolicyOp {
    pub(crate) fn bind(&mut self, build: &Build<'_>) -> SqlResult<()> {
        let table = build.catalog.table(&self.table);
        let Some((table, clauses)) = table.zip(self.clauses_mut()) else { return Ok(()) };
        for sql in clauses.using.iter_mut().chain(&mut clauses.check) {
            views::bind::bound_by(
                build.plain().within_view(&Reads::new()).for_policy(),
                &policy_query(sql, table),
            )?;
            *sql = build.resolver().policy(sql, table)?.0;
        }
        Ok(())
    }
}

/// The columns that a change drops (true) or gives another type, with their names.
fn changed_columns(
    before: &CatalogSnapshot,
    change: &CatalogChange,
) -> SqlResult<BTreeMap<(ObjectId, ColumnId), (String, bool)>> {
    let mut changed = BTreeMap::new();
    let type_of = |column: &ColumnDef| (column.ty.oid(), column.ty.typmod());
    for write in &change.writes {
        let Some(Definition::Table(new)) = codec::definition_in(write)? else { continue };
        for old in before.table_by_id(new.id).iter().flat_map(|old| old.visible_columns()) {
            let kept = new.column(old.id);
            if kept.is_none_or(|kept| type_of(kept) != type_of(old)) {
                changed.insert((new.id, old.id), (old.name.clone(), kept.is_none()));
            }
        }
    }
    Ok(changed)
}

/// Drops the policies that read a dropped column.
///
/// # Errors
/// `2BP01` without `CASCADE`; `0A000` if a policy reads a column that gets another type.
pub(crate) fn protect_columns(
    op: &DdlOp,
    before: &CatalogSnapshot,
    system: &dyn SystemTables,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let Some(cascades) = op.cascades() else { return Ok(()) };
    let has_policies = before.linked(Link::Policies).next().is_some();
    let changed = if has_policies { changed_columns(before, change)? } else { BTreeMap::new() };
    if changed.is_empty() {
        return Ok(());
    }
    let path = &public_alone();
    let catalog = Arc::new(before.clone());
    let build = Build::stored(&catalog, path, system);
    for table in after(before, change)?.linked_tables(Link::Policies) {
        let Some(old) = before.table_by_id(table.id) else { continue };
        let mut left = TableDef::clone(table);
        for policy in &table.rules.policies {
            let uses = policy.texts().filter_map(|sql| build.resolver().policy(sql, old).ok());
            let mut columns = uses.flat_map(|(_, uses)| uses.columns);
            let Some(((of, _), (column, is_dropped))) =
                columns.find_map(|column| changed.get_key_value(&column))
            else {
                continue;
            };
            let what = format!("policy {} on table {}", policy.name, table.name.sql());
            let column = format!(
                "column {column} of table {}",
                before.name_by_id(*of).map(QualifiedName::sql).unwrap_or_default()
            );
            let (state, message) = match (is_dropped, cascades) {
                (true, true) => {
                    left.rules.policies.retain(|known| known.name != policy.name);
                    note(change, format!("drop cascades to {what}"));
                    continue;
                }
                (true, false) => (
                    SqlState::DEPENDENT_OBJECTS_STILL_EXIST,
                    format!("cannot drop {column} because other objects depend on it"),
                ),
                (false, _) => (
                    SqlState::FEATURE_NOT_SUPPORTED,
                    String::from("cannot alter type of a column used in a policy definition"),
                ),
            };
            return Err(
                SqlError::new(state, message).with_detail(format!("{what} depends on {column}"))
            );
        }
        if left != **table {
            store::change::changed(left, change)?;
        }
    }
    Ok(())
}
