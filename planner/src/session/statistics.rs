//! `pg_stats`, the views that count the use of databases, tables and indexes, and the estimated
//! number of a relation's rows.

use std::sync::Arc;

use quorate_bind::tree::SystemTable;
use quorate_catalog::roles::{On, Rights, Sort};
use quorate_catalog::routines::built_in::is_internal;
use quorate_catalog::{CatalogSnapshot, ColumnDef, ObjectId, TableDef};
use quorate_rows::statistics::usage::{Figure, TableUsage, Usage};
use quorate_rows::statistics::{ColumnStatistics, Value};
use quorate_types::PgType;
use quorate_types::array::PgArray;
use quorate_types::error::SqlResult;
use quorate_types::keyenc::Datum;
use quorate_types::names::QualifiedName;

use super::coverage::Coverage;
use super::{Rows, SessionValues, oid, oid_of, rows, text};
use crate::infoschema::texts;

/// The rows of a table and of its partitions, if any of them has statistics.
pub(super) fn estimated_rows(
    session: &SessionValues,
    oid: &Datum<'_>,
) -> SqlResult<Datum<'static>> {
    let catalog = session.names().0;
    let table = oid_of(oid).and_then(ObjectId::of_oid).and_then(|id| catalog.table_by_id(id));
    let all = table.map(|table| match table.partitioning {
        Some(_) => catalog.with_partitions(table),
        None => vec![table.clone()],
    });
    let known = all.iter().flatten().filter_map(|table| session.statistics.as_ref()?.of(table));
    Ok(known
        .map(|statistics| statistics.rows as i64)
        .reduce(|a, b| a + b)
        .map_or(Datum::Null, Datum::Int))
}

/// The counters, summed over the nodes that answer.
async fn summed_usage(session: &SessionValues) -> Usage {
    match &session.activity {
        Some(access) => access.table_usage().await,
        None => Usage::default(),
    }
}

/// The rows of `pg_stat_database`.
pub(super) async fn databases(session: &SessionValues, view: &SystemTable) -> Rows {
    let sums = summed_usage(session).await;
    let sessions = match &session.activity {
        Some(access) => access.all(Coverage::Answering).await.rows,
        None => Vec::new(),
    };
    let all = session.names().0.all_databases(&session.database);
    rows(&all, view, |(id, name), column| {
        let of_tables = |figures: &[Figure]| {
            let catalog = session.catalog_of(*id, name);
            let tables = catalog.iter().flat_map(|catalog| catalog.tables());
            let of_table =
                |usage: Arc<TableUsage>| figures.iter().map(|of| usage.get(*of)).sum::<u64>();
            tables.map(|table| of_table(sums.of(table.id))).sum()
        };
        let count: u64 = match column {
            "datid" => id.oid().into(),
            "datname" => return text(name),
            "numbackends" => sessions.iter().filter(|row| row.database == *name).count() as u64,
            "xact_commit" => sums.of(*id).get(Figure::Commits),
            "xact_rollback" => sums.of(*id).get(Figure::Rollbacks),
            "tup_returned" => of_tables(&[Figure::SeqRows, Figure::IndexRows]),
            "tup_fetched" => of_tables(&[Figure::IndexRows]),
            "tup_inserted" => of_tables(&[Figure::Inserts]),
            "tup_updated" => of_tables(&[Figure::Updates]),
            "tup_deleted" => of_tables(&[Figure::Deletes]),
            _ => return Datum::Null,
        };
        Datum::Int(count.cast_signed())
    })
}

/// The rows of `pg_stat_user_indexes`.
pub(super) async fn index_usage(session: &SessionValues, view: &SystemTable) -> Rows {
    let sums = summed_usage(session).await;
    let tables = session
        .names()
        .0
        .tables()
        .filter(|table| table.partitioning.is_none() && !is_internal(&table.name));
    let indexes = tables.flat_map(|table| table.shown_indexes().map(move |index| (table, index)));
    rows(&Vec::from_iter(indexes), view, |(table, index), column| {
        let counts = sums.of(table.id).of_index(index.id);
        let count =
            |place: usize| counts.map_or(Datum::Null, |of| Datum::Int(of[place].cast_signed()));
        match column {
            "relid" => oid(Some(table.id.oid())),
            "indexrelid" => oid(Some(table.index_oid(index))),
            "schemaname" => text(table.name.schema()),
            "relname" => text(table.name.local()),
            "indexrelname" => text(index.name.local()),
            "idx_scan" => count(0),
            "idx_tup_read" => count(1),
            _ => Datum::Null,
        }
    })
}

/// The rows of `pg_stat_user_tables`.
pub(super) async fn usage(session: &SessionValues, view: &SystemTable) -> SqlResult<Rows> {
    let sums = summed_usage(session).await;
    let tables = session.names().0.tables().filter(|table| !is_internal(&table.name));
    let tables = tables.map(|table| (table, sums.of(table.id)));
    Ok(rows(&Vec::from_iter(tables), view, |(table, usage), column| {
        let figure = match column {
            "relid" => return oid(Some(table.id.oid())),
            "schemaname" => return text(table.name.schema()),
            "relname" => return text(table.name.local()),
            // No row is updated in place, and nothing needs a vacuum.
            "n_tup_hot_upd" | "vacuum_count" | "autovacuum_count" => return Datum::Int(0),
            "seq_scan" => Figure::SeqScans,
            "seq_tup_read" => Figure::SeqRows,
            "idx_scan" => Figure::IndexScans,
            "idx_tup_fetch" => Figure::IndexRows,
            "n_tup_ins" | "n_ins_since_vacuum" => Figure::Inserts,
            "n_tup_upd" => Figure::Updates,
            "n_tup_del" => Figure::Deletes,
            "n_mod_since_analyze" => Figure::Changes,
            "analyze_count" => Figure::Analyses,
            "autoanalyze_count" => Figure::AutoAnalyses,
            "last_analyze" => Figure::LastAnalysis,
            "last_autoanalyze" => Figure::LastAutoAnalysis,
            _ => return Datum::Null,
        };
        match usage.get(figure) {
            0 if column.starts_with("last_") => Datum::Null,
            value => Datum::Int(value.cast_signed()),
        }
    }))
}

/// A column, or an expression of an index, with the name of its relation.
fn subjects(table: &TableDef) -> impl Iterator<Item = (&QualifiedName, &ColumnDef)> {
    let expressions = table.indexes.iter().flat_map(|index| {
        let parts = index.columns.iter().filter(|part| table.column(part.column).is_none());
        parts.filter_map(|part| Some((&index.name, table.part(part.column)?)))
    });
    table.visible_columns().map(|column| (&table.name, column)).chain(expressions)
}

/// Statistics show values, so a role sees only those of columns that it may read.
fn may_read(
    catalog: &CatalogSnapshot,
    role: ObjectId,
    table: &TableDef,
    column: &ColumnDef,
) -> bool {
    let access = catalog.access();
    access.rights(role, On::Object(table.id), Sort::Table).has(Rights::SELECT)
        || access.column_rights(role, table.id, column.id).has(Rights::SELECT)
}

/// The rows of `pg_stats`. They may show values of rows that a policy hides.
pub(super) fn all(session: &SessionValues, view: &SystemTable) -> SqlResult<Rows> {
    let catalog = session.names().0;
    let mut all = Vec::new();
    let tables = catalog.tables().filter(|table| !is_internal(&table.name));
    for table in tables.filter(|table| !catalog.has_row_security(table, session.context.role)) {
        let known = session.statistics.as_ref().and_then(|statistics| statistics.of(table));
        let Some(known) = known.filter(|statistics| statistics.rows > 0.0) else { continue };
        let shown = subjects(table)
            .filter(|(_, column)| may_read(catalog, session.context.role, table, column));
        let shown =
            shown.filter_map(|(name, column)| Some((name, column, known.columns.get(&column.id)?)));
        all.extend(rows(&Vec::from_iter(shown), view, |(name, column, statistics), wanted| {
            match wanted {
                "schemaname" => text(name.schema()),
                "tablename" => text(name.local()),
                "attname" => text(&column.name),
                _ => value(statistics, known.rows, wanted),
            }
        }));
    }
    Ok(all)
}

fn value(statistics: &ColumnStatistics, rows: f64, column: &str) -> Datum<'static> {
    let shown = |value: &Value| value.text.clone();
    match column {
        "inherited" => Datum::Bool(false),
        "null_frac" => Datum::Float4(statistics.nulls as f32),
        "avg_width" => Datum::Int(statistics.width.round() as i64),
        // As in PostgreSQL, a number that grows with the table is shown as a negative share.
        "n_distinct" if statistics.distinct > 0.1 * rows => {
            Datum::Float4((-statistics.distinct / rows) as f32)
        }
        "n_distinct" => Datum::Float4(statistics.distinct as f32),
        "most_common_vals" if !statistics.frequent.is_empty() => {
            texts(statistics.frequent.iter().map(|(value, _)| shown(value)))
        }
        "most_common_freqs" if !statistics.frequent.is_empty() => {
            let shares = statistics.frequent.iter().map(|(_, share)| Datum::Float4(*share as f32));
            PgArray::of(shares.collect()).datum(PgType::Float4).unwrap_or(Datum::Null)
        }
        "histogram_bounds" if !statistics.histogram.is_empty() => {
            texts(statistics.histogram.iter().map(shown))
        }
        _ => Datum::Null,
    }
}
