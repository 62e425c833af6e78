//! The tests by which a scan finds out, for its values, that a partition has no wanted row.

use quorate_catalog::partitions::{Bound, KeySpan};
use quorate_catalog::{CatalogSnapshot, ColumnId, TableDef};
use quorate_types::keyenc;

use super::paths::Finder;
use super::{Holds, Keys, Pruning};

impl Finder<'_, '_> {
    /// A test for the table and for each partition above it whose key the conditions restrict.
    pub fn pruning(&self, catalog: &CatalogSnapshot) -> Vec<Pruning> {
        let parent =
            |table: &&TableDef| Some(&**catalog.table_by_id(table.partition_of.as_ref()?.parent)?);
        let levels = std::iter::successors(Some(&*self.table.def), parent);
        levels.filter_map(|level| self.test(level, catalog)).collect()
    }

    fn test(&self, level: &TableDef, catalog: &CatalogSnapshot) -> Option<Pruning> {
        let of = level.partition_of.as_ref()?;
        let (keyed, holds) = match of.bound {
            Bound::Default => outside_the_others(level, catalog)?,
            Bound::Hash(modulus, rest) => (level, Holds::Hash(modulus, rest)),
            _ => (level, Holds::Spans(of.spans.clone())),
        };
        let parent = catalog.table_by_id(of.parent)?;
        let of_partition = |id: &ColumnId| {
            let name = &keyed.column(*id)?.name;
            let column = self.table.def.column_named(name)?;
            let key = parent.column_named(name)?;
            // Rows are routed by the locale, which the keys of `jsonb` do not follow.
            let is_ranged = matches!(keyed.partition_of.as_ref()?.bound, Bound::Range(..));
            let has_other_order = is_ranged && parent.locale.is_some() && column.ty.has_jsonb();
            (!has_other_order).then(|| (column.id, parent.bound_type(column.ty, key.is_bytewise())))
        };
        let columns: Vec<_> =
            keyed.partition_of.as_ref()?.columns.iter().map(of_partition).collect::<Option<_>>()?;
        let mut given = self.repeatable();
        given.retain(|parsed| {
            !parsed.0.has_subquery() || parsed.0.columns().is_subset(&self.defined)
        });
        // The last path has the most alternatives.
        let keys = self.paths(&columns, &given).pop()?.keys;
        keys.iter().all(Keys::is_selective).then_some(Pruning { columns, keys, holds })
    }
}

/// The keys of a default partition, and a sibling that names the columns. With several columns a
/// row that has a NULL belongs here even within a sibling's span.
fn outside_the_others<'c>(
    default: &TableDef,
    catalog: &'c CatalogSnapshot,
) -> Option<(&'c TableDef, Holds)> {
    let parent = default.partition_of.as_ref()?.parent;
    let others = || catalog.partitions(parent).filter(|table| table.id != default.id);
    let mut spans: Vec<KeySpan> =
        others().flat_map(|table| &table.partition_of).flat_map(|of| of.spans.clone()).collect();
    spans.iter_mut().filter(|span| span.1.is_empty()).for_each(|span| span.1.push(keyenc::NULL));
    spans.sort_unstable();
    spans.dedup_by(|next, before| {
        (next.0 == before.1).then(|| before.1.clone_from(&next.1)).is_some()
    });
    let first = others()
        .next()
        .filter(|table| table.partition_of.as_ref().is_some_and(|of| of.columns.len() == 1));
    Some((first?, Holds::AllBut(spans)))
}
