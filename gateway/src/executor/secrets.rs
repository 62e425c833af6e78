//! Decides which of the keys and statements that an error quotes a role may see.

use std::sync::Arc;

use quorate_planner::catalog::roles::Rights;
use quorate_planner::catalog::roles::predefined::READ_ALL_STATS;
use quorate_planner::catalog::roles::privileges::{Need, check_needs};
use quorate_planner::catalog::{CatalogSnapshot, IndexId, ObjectId, TableDef};
use quorate_planner::types::quotes::Secret;
use quorate_txn::keys::table_and_index;

/// Whether a role may see a secret. It sees the statements that `pg_stat_activity` shows it.
pub(super) fn may_see(catalog: &CatalogSnapshot, role: ObjectId, secret: &Secret) -> bool {
    let access = catalog.access();
    match secret {
        Secret::Key(key) => access.is_superuser(role) || may_read_key(catalog, role, key),
        Secret::StatementOf(login) => {
            access.has_rights_of(role, ObjectId(*login))
                || access.has_rights_of(role, READ_ALL_STATS)
        }
    }
}

/// Whether a role may select the columns of a key in every row, from its table or from one that
/// this is a partition of.
fn may_read_key(catalog: &CatalogSnapshot, role: ObjectId, key: &[u8]) -> bool {
    let Some((storage, index)) = table_and_index(key) else { return false };
    let Some(table) = catalog.table_of_storage(ObjectId(storage)) else { return false };
    let Some(index) = table.index(IndexId(index)) else { return false };
    let tables = || std::iter::once(table).chain(catalog.ancestors(table));
    let may_select = |from: &Arc<TableDef>| {
        // A partition has its own ids for the columns. An expression needs the whole table.
        let columns = index.columns.iter().map(|part| {
            let column = table.column(part.column).filter(|column| !column.hidden)?;
            Some(from.column_named(&column.name)?.id)
        });
        check_needs(catalog, role, &[Need::of(from.id, Rights::SELECT, columns.collect())]).is_ok()
    };
    tables().any(may_select) && !tables().any(|from| catalog.has_row_security(from, role))
}
