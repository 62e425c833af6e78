//! `pg_index` and `pg_indexes`.

use quorate_catalog::built_in::{self, Row};
use quorate_catalog::partitions::keys::is_copy_of;
use quorate_catalog::{ColumnId, IndexDef, TableDef};
use quorate_ddl::indexes::shape::{Key, Shape};

use super::about::About;
use super::attributes::collation_of;
use super::relation::{Relation, row};

/// The index of a partitioned table that an index of a partition belongs to. Equal indexes of the
/// two tables are paired in their order.
pub(super) fn parent_index<'a>(
    about: &About<'a>,
    table: &TableDef,
    index: &IndexDef,
) -> Option<(&'a TableDef, &'a IndexDef)> {
    let parent = about.parent(table)?;
    let is_like = |of: &TableDef, other: &IndexDef| {
        other.constraint == index.constraint
            && !other.recorded.unattached.contains(&table.id)
            && is_copy_of((table, index), (of, other))
    };
    let earlier = table.shown_indexes().take_while(|other| other.id != index.id);
    let rank = earlier.filter(|other| is_like(table, other)).count();
    Some((parent, parent.shown_indexes().filter(|other| is_like(parent, other)).nth(rank)?))
}

/// The numbers of columns in their table; 0 for an expression.
pub(super) fn numbers(table: &TableDef, columns: impl IntoIterator<Item = ColumnId>) -> Vec<i16> {
    let number = |id| table.column(id).map_or(0, |column| table.column_number(column));
    columns.into_iter().map(number).collect()
}

/// The oid of a key's collation; 0 if its type has none.
pub(super) fn key_collation(key: &Key) -> u32 {
    let named = key.options.collation.as_deref().map(built_in::collation_oid);
    named.unwrap_or_else(|| collation_of(&key.column))
}

/// An index of a partitioned table is valid when each partition has attached a valid one.
fn is_valid(about: &About<'_>, table: &TableDef, index: &IndexDef) -> bool {
    let has_copy = |partition: &std::sync::Arc<TableDef>| {
        let is_valid_copy = |copy: &IndexDef| {
            is_copy_of((partition, copy), (table, index))
                && (partition.partitioning.is_none() || is_valid(about, partition, copy))
        };
        !index.recorded.unattached.contains(&partition.id)
            && partition.indexes.iter().any(is_valid_copy)
    };
    !index.is_being_built() && !index.stale && about.catalog.partitions(table.id).all(has_copy)
}

pub(super) fn pg_index(about: &About<'_>, out: &mut Relation) {
    for (table, index) in
        about.tables().flat_map(|of| of.shown_indexes().map(move |index| (of, index)))
    {
        let Shape { keys, include, predicate } = Shape::of(table, index);
        let columns = keys.iter().map(|key| key.column.id).chain(include.iter().copied());
        // 1: descending, 2: NULLs first.
        let order = |Key { options, .. }: &Key| {
            i16::from(options.descending)
                + 2 * i16::from(options.nulls_first.unwrap_or(options.descending))
        };
        let expressions = keys.iter().filter(|key| key.column.hidden);
        let with_casts = |sql: &str| about.shown().of_table(table).with_casts(sql);
        let expressions =
            Vec::from_iter(expressions.map(|key| with_casts(&key.column.name))).join(", ");
        let is_primary = table.is_primary_key(index);
        out.add(row! {
            indexrelid: table.index_oid(index),
            indrelid: table.id.oid(),
            indnatts: keys.len() + include.len(),
            indnkeyatts: keys.len(),
            indisunique: index.is_declared_unique() || is_primary,
            indnullsnotdistinct: index.nulls_equal,
            indisprimary: is_primary,
            indisexclusion: index.exclusion.is_some(),
            indimmediate: index.deferred.is_none(),
            indisclustered: index.recorded.is_clustered,
            indisvalid: is_valid(about, table, index),
            indisready: index.state.gets_entries(),
            indislive: true,
            indisreplident: index.recorded.is_replica_identity,
            indkey: numbers(table, columns),
            indcollation: Vec::from_iter(keys.iter().map(key_collation)),
            indclass: Vec::from_iter(
                keys.iter().map(|key| key.class(index.method()).map_or(0, Row::oid)),
            ),
            indoption: Vec::from_iter(keys.iter().map(order)),
            indexprs: Some(expressions).filter(|all| !all.is_empty()),
            indpred: predicate.as_deref().map(with_casts),
        });
    }
}

pub(super) fn pg_indexes(about: &About<'_>, out: &mut Relation) {
    for table in about.tables() {
        for index in table.shown_indexes() {
            out.add(row! {
                schemaname: table.name.schema(),
                tablename: table.name.local(),
                indexname: index.name.local(),
                indexdef: about.shown().index(table, index),
            });
        }
    }
}
