//! `UNIQUE … DEFERRABLE` (rule K3). The index accepts equal values. When the statement or the
//! transaction ends, each new value must have at most one entry. The commit validates its span.

use bytes::Bytes;
use quorate_catalog::kv::ScanRequest;
use quorate_catalog::{ColumnId, IndexDef};
use quorate_types::error::{SqlError, SqlResult, SqlState};

use super::events::UniqueValues;
use super::exclusion::Search;
use super::foreign::{index_prefix, shown};
use crate::Run;
use crate::spans::whole_prefix;

fn columns(index: &IndexDef) -> Vec<ColumnId> {
    index.columns.iter().map(|part| part.column).collect()
}

/// Checks a unique key or an exclusion constraint. Returns true if the check is deferred.
///
/// # Errors
/// `23505`, `23P01`
pub(super) async fn check(unique: &UniqueValues, run: &Run) -> SqlResult<bool> {
    let UniqueValues { table, index, values } = unique;
    let Some(index) = table.index(*index) else { return Ok(false) };
    let name = index.name.local();
    let modes = index.deferred.zip(run.session.deferred());
    if modes.is_some_and(|(initially, all)| all.defers(table.id, name, initially)) {
        return Ok(true);
    }
    if let Some(exclusion) = &index.exclusion {
        let search = Search::new(table, (index, exclusion), values, true)?;
        return search.conflict(&run.txn).await?.map_or(Ok(false), Err);
    }
    let columns = columns(index);
    let prefix =
        table.stored_key(index.id, index_prefix(table, index, &columns, values)?.into())?;
    let mut left = Some(whole_prefix(&prefix));
    let mut entries = Vec::<(Bytes, Bytes)>::new();
    while let Some(span) = left.filter(|_| entries.len() < 2) {
        let page =
            run.txn.scan(ScanRequest { rows_max: Some(2), ..ScanRequest::all(span) }).await?;
        entries.extend(page.rows);
        left = page.resume;
    }
    if entries.len() > 1 {
        let message = format!("duplicate key value violates unique constraint \"{name}\"");
        let types = columns.iter().filter_map(|id| Some(table.column(*id)?.ty));
        let key = shown(table, &columns, values.iter().zip(types));
        let detail = format!("Key {key} already exists.");
        let error = SqlError::new(SqlState::UNIQUE_VIOLATION, message).with_detail(detail);
        return Err(error.on_table(&table.name).on_constraint(name));
    }
    run.txn.keep(whole_prefix(&prefix)).map(|()| false)
}
