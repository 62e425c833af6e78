//! Views in `pg_catalog` and `information_schema`.

use quorate_catalog::roles::On;
use quorate_catalog::triggers::TriggerEvent;
use quorate_catalog::views::ViewDef;
use quorate_commands::EXTENSIONS;
use quorate_types::PgType::{self, Bool, Float8, Int4, Int8, Name, Oid, Text, TimestampTz};
use quorate_types::Simple;
use quorate_types::keyenc::Datum;

use super::roles::owner_name;
use super::{About, Relation, boolean, oid, text, yes};

/// The columns of `pg_locks`.
pub(super) const LOCKS: &[(&str, PgType)] = &[
    ("locktype", Text),
    ("database", Oid),
    ("relation", Oid),
    ("page", Int4),
    ("tuple", PgType::Int2),
    ("virtualxid", Text),
    ("transactionid", Oid),
    ("classid", Oid),
    ("objid", Oid),
    ("objsubid", PgType::Int2),
    ("virtualtransaction", Text),
    ("pid", Int4),
    ("mode", Text),
    ("granted", PgType::Bool),
    ("fastpath", PgType::Bool),
    ("waitstart", TimestampTz),
];

/// The columns of `pg_stat_activity`.
pub(super) const ACTIVITY: &[(&str, PgType)] = &[
    ("datid", Oid),
    ("datname", Name),
    ("pid", Int4),
    ("leader_pid", Int4),
    ("usesysid", Oid),
    ("usename", Name),
    ("application_name", Text),
    ("client_addr", PgType::Simple(Simple::Inet)),
    ("client_hostname", Text),
    ("client_port", Int4),
    ("backend_start", TimestampTz),
    ("xact_start", TimestampTz),
    ("query_start", TimestampTz),
    ("state_change", TimestampTz),
    ("wait_event_type", Text),
    ("wait_event", Text),
    ("state", Text),
    ("backend_xid", Oid),
    ("backend_xmin", Oid),
    ("query_id", Int8),
    ("query", Text),
    ("backend_type", Text),
];

/// The columns of `pg_shard_advice`.
pub(super) const ADVICE: &[(&str, PgType)] = &[
    ("datname", Name),
    ("usename", Name),
    ("query", Text),
    ("calls", Int8),
    ("commits_in_ranges", Int8),
    ("tables", Text),
    ("advice", Text),
    ("remark", Text),
];

/// The columns of `pg_stat_statements` that Quorate does not measure.
const UNMEASURED: &str = "shared_blks_hit shared_blks_read shared_blks_dirtied \
    shared_blks_written local_blks_hit local_blks_read local_blks_dirtied local_blks_written \
    temp_blks_read temp_blks_written blk_read_time blk_write_time temp_blk_read_time \
    temp_blk_write_time wal_records wal_fpi wal_bytes plans total_plan_time min_plan_time \
    max_plan_time mean_plan_time stddev_plan_time";

/// The columns of `pg_stat_statements`, whose rows are the node's.
pub(super) fn statements() -> Vec<(&'static str, PgType)> {
    let measured = [
        ("userid", Oid),
        ("dbid", Oid),
        ("toplevel", Bool),
        ("queryid", Int8),
        ("query", Text),
        ("calls", Int8),
        ("total_exec_time", Float8),
        ("min_exec_time", Float8),
        ("max_exec_time", Float8),
        ("mean_exec_time", Float8),
        ("stddev_exec_time", Float8),
        ("rows", Int8),
    ];
    let others = UNMEASURED.split(' ');
    let others = others.map(|name| (name, if name.ends_with("_time") { Float8 } else { Int8 }));
    measured.into_iter().chain(others).collect()
}

pub(super) fn relation(name: &str, about: &About<'_>) -> Option<Relation> {
    match name {
        "pg_views" => Some(plain(about)),
        "pg_matviews" => Some(materialized(about)),
        "pg_available_extensions" => Some(extensions()),
        "pg_statio_all_tables" | "pg_statio_user_tables" => Some(uncounted(about, BLOCK_COUNTS)),
        _ => None,
    }
}

fn extensions() -> Relation {
    let mut out = Relation::new(&[("name", Name), ("default_version", Text)]);
    for (name, version) in EXTENSIONS {
        out.push(vec![text(*name), text(*version)]);
    }
    out
}

fn plain(about: &About<'_>) -> Relation {
    let mut out = Relation::new(&[
        ("schemaname", Name),
        ("viewname", Name),
        ("viewowner", Name),
        ("definition", Text),
    ]);
    for view in about.views() {
        out.push(vec![
            text(view.name.schema()),
            text(view.name.local()),
            owner_name(about, On::Object(view.id)),
            text(about.shown().query(&view.sql)),
        ]);
    }
    out
}

fn materialized(about: &About<'_>) -> Relation {
    let mut out = Relation::new(&[
        ("schemaname", Name),
        ("matviewname", Name),
        ("matviewowner", Name),
        ("tablespace", Name),
        ("hasindexes", Bool),
        ("ispopulated", Bool),
        ("definition", Text),
    ]);
    for table in about.tables() {
        let Some(materialized) = &table.materialized else { continue };
        out.push(vec![
            text(table.name.schema()),
            text(table.name.local()),
            owner_name(about, On::Object(table.id)),
            Datum::Null,
            boolean(table.indexes.len() > 1),
            boolean(materialized.populated),
            text(about.shown().query(&materialized.sql)),
        ]);
    }
    out
}

pub(super) const TABLE_COUNTS: &[(&str, PgType)] = &[
    ("relid", Oid),
    ("schemaname", Name),
    ("relname", Name),
    ("seq_scan", Int8),
    ("seq_tup_read", Int8),
    ("idx_scan", Int8),
    ("idx_tup_fetch", Int8),
    ("n_tup_ins", Int8),
    ("n_tup_upd", Int8),
    ("n_tup_del", Int8),
    ("n_tup_hot_upd", Int8),
    ("n_live_tup", Int8),
    ("n_dead_tup", Int8),
    ("n_mod_since_analyze", Int8),
    ("n_ins_since_vacuum", Int8),
    ("last_vacuum", TimestampTz),
    ("last_autovacuum", TimestampTz),
    ("last_analyze", TimestampTz),
    ("last_autoanalyze", TimestampTz),
    ("vacuum_count", Int8),
    ("autovacuum_count", Int8),
    ("analyze_count", Int8),
    ("autoanalyze_count", Int8),
];
const BLOCK_COUNTS: &[(&str, PgType)] = &[
    ("relid", Oid),
    ("schemaname", Name),
    ("relname", Name),
    ("heap_blks_read", Int8),
    ("heap_blks_hit", Int8),
    ("idx_blks_read", Int8),
    ("idx_blks_hit", Int8),
    ("toast_blks_read", Int8),
    ("toast_blks_hit", Int8),
    ("tidx_blks_read", Int8),
    ("tidx_blks_hit", Int8),
];

/// A row for each table, with counters that Quorate does not keep. Tools look up table names here.
fn uncounted(about: &About<'_>, columns: &'static [(&'static str, PgType)]) -> Relation {
    let mut out = Relation::new(columns);
    for table in about.tables() {
        let mut row =
            vec![oid(table.id.oid()), text(table.name.schema()), text(table.name.local())];
        row.resize(columns.len(), Datum::Null);
        out.push(row);
    }
    out
}

/// For each column of an automatically updatable view, whether it is updatable. Empty for others.
pub(super) fn writable_columns(about: &About<'_>, view: &ViewDef) -> Vec<bool> {
    let base = quorate_bind::ViewBase::of(about.catalog, &view.sql, &view.reads);
    base.ok().and_then(|base| base.writable(about.catalog)).unwrap_or_default()
}

/// `information_schema.views`
pub(super) fn information(about: &About<'_>) -> Relation {
    let mut out = Relation::new(&[
        ("table_catalog", Text),
        ("table_schema", Text),
        ("table_name", Text),
        ("view_definition", Text),
        ("check_option", Text),
        ("is_updatable", Text),
        ("is_insertable_into", Text),
        ("is_trigger_updatable", Text),
        ("is_trigger_deletable", Text),
        ("is_trigger_insertable_into", Text),
    ]);
    for view in about.views() {
        let mut row = vec![
            text(about.database),
            text(view.name.schema()),
            text(view.name.local()),
            text(about.shown().query(&view.sql)),
            text(view.check_option.map_or("none", |option| option.word()).to_uppercase()),
        ];
        let is_updatable = writable_columns(about, view).contains(&true);
        row.extend([yes(is_updatable), yes(is_updatable)]);
        row.extend([TriggerEvent::Update, TriggerEvent::Delete, TriggerEvent::Insert].map(
            |event| {
                let mut triggers = view.rules.triggers.iter();
                yes(triggers
                    .any(|trigger| trigger.is_for_each_row && trigger.events.contains(&event)))
            },
        ));
        out.push(row);
    }
    out
}

/// The columns of `pg_stat_progress_copy`.
pub(super) const COPIES: &[(&str, PgType)] = &[
    ("pid", PgType::Int4),
    ("datid", PgType::Oid),
    ("datname", PgType::Name),
    ("relid", PgType::Oid),
    ("command", PgType::Text),
    ("type", PgType::Text),
    ("bytes_processed", PgType::Int8),
    ("bytes_total", PgType::Int8),
    ("tuples_processed", PgType::Int8),
    ("tuples_excluded", PgType::Int8),
];
