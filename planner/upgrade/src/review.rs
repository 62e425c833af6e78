//! Acts on the expressions whose values an earlier release has computed differently. An index is
//! marked for a rebuild. Rows stay as and where they are, which no query relies on: partitions are
//! pruned only by plain columns.

use quorate_catalog::store::change::changed;
use quorate_catalog::{CatalogChange, CatalogSnapshot, ColumnDef, Link, TableDef};
use quorate_proto::MIXED_FORMAT_MIN;
use quorate_types::error::{SqlError, SqlResult};

use crate::meanings;

/// Reviews the tables of one database for the changes up to a format, which is 45 or the newest
/// one. Their expressions then record that format.
pub(crate) fn review(
    catalog: &CatalogSnapshot,
    up_to: u32,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    for table in catalog.linked_tables(Link::OlderMeanings).filter(|table| table.damage.is_none()) {
        let changed_since = |format: u32, sql: &str| match up_to {
            MIXED_FORMAT_MIN => meanings::changed_since(catalog, format, table, sql),
            _ => catalog.changed_since(format, table, sql),
        };
        let changed_in =
            |column: &ColumnDef| changed_since(column.computed_in, column.generated.as_deref()?);
        let name = table.name.sql();
        let mut new = TableDef::clone(table);
        for index in new.indexes.iter_mut().filter(|index| index.has_entries()) {
            let mut parts = table.computed.iter().filter(|part| index.uses_part(part.id));
            if let Some(word) = parts.find_map(changed_in) {
                index.stale = true;
                index.is_filled = false;
                let consequence = format!("index {} is rebuilt", index.name.sql());
                change.notices.push(warning(consequence, &word));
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
        new.recorded_formats().for_each(|format| *format = up_to.max(*format));
        if new != **table {
            changed(new, change)?;
        }
    }
    Ok(())
}

fn warning(consequence: String, word: &str) -> SqlError {
    crate::warning(format!("{consequence}: {word} has other results than in an earlier release"))
}
