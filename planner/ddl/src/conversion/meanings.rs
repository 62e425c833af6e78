//! Acts on the expressions whose values an earlier release has computed differently. An index is
//! marked for a rebuild. Rows stay as and where they are, which no query relies on: partitions are
//! pruned only by plain columns.

use quorate_catalog::meanings::CURRENT;
use quorate_catalog::store::change::changed;
use quorate_catalog::{CatalogChange, CatalogSnapshot, ColumnDef, Link, TableDef};
use quorate_proto::Feature;
use quorate_types::error::{SqlError, SqlResult, SqlState};

use super::{is_ready, regrouped};

/// Reviews the tables of one database. A table that is being altered is left for later.
pub(crate) fn review(catalog: &CatalogSnapshot, change: &mut CatalogChange) -> SqlResult<()> {
    for table in catalog.linked_tables(Link::OlderMeanings).filter(|table| is_ready(table)) {
        let changed_since = |format: u32, sql: &str| {
            // The upgrade to format 43 has recorded that format without looking at the bodies.
            let is_older = !Feature::Corrections.is_in(format);
            let in_bodies = || is_older.then(|| regrouped::in_routines(catalog, sql)).flatten();
            catalog.changed_since(format, table, sql).or_else(in_bodies)
        };
        let changed_in =
            |column: &ColumnDef| changed_since(column.computed_in, column.generated.as_deref()?);
        let name = table.name.sql();
        let mut new = TableDef::clone(table);
        for index in new.indexes.iter_mut().filter(|index| index.has_entries()) {
            let ids = index.columns.iter().map(|part| part.column).chain(index.predicate);
            let mut parts = ids.filter_map(|id| table.computed.iter().find(|part| part.id == id));
            if let Some(word) = parts.find_map(changed_in) {
                index.stale = true;
                index.is_filled = false;
                change
                    .notices
                    .push(warning(format!("index {} is rebuilt", index.name.sql()), &word));
            }
        }
        for column in table.columns.iter().filter(|_| table.partitioning.is_none()) {
            let message = format!("column \"{}\" of {name} keeps its earlier values", column.name);
            let found = changed_in(column).map(|word| warning(message, &word));
            change.notices.extend(found.map(|of| of.with_hint("UPDATE computes them again.")));
        }
        if let Some(by) = &table.partitioning
            && let Some(word) = by.keys.iter().find_map(|key| changed_since(by.computed_in, key))
        {
            let found = warning(format!("the rows of {name} stay in their partitions"), &word);
            change.notices.push(found.with_hint("UPDATE moves them to those of their new keys."));
        }
        new.recorded_formats().for_each(|format| *format = CURRENT);
        changed(new, change)?;
    }
    Ok(())
}

fn warning(consequence: String, word: &str) -> SqlError {
    let message = format!("{consequence}: {word} has other results than in an earlier release");
    SqlError::new(SqlState::WARNING, message)
}
