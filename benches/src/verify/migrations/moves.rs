//! The statements of the schema changes that move rows.

use super::{ARCHIVE, COLUMNS, EVENTS, GATES, QUEUE, RECORDS};

pub(super) fn create_partition(part: i64) -> String {
    format!("CREATE TABLE {EVENTS}_{part} PARTITION OF {EVENTS} FOR VALUES IN ({part})")
}

/// Without the lock, only the level keeps the rows that arrive before the `TRUNCATE`.
pub(super) fn archive(locks_first: bool) -> Vec<String> {
    let lock = locks_first.then(|| format!("LOCK TABLE {QUEUE}"));
    let copy = format!("INSERT INTO {ARCHIVE} SELECT id, value FROM {QUEUE}");
    lock.into_iter().chain([copy, format!("TRUNCATE {QUEUE}")]).collect()
}

pub(super) fn detach(part: i64) -> Vec<String> {
    vec![
        format!("ALTER TABLE {EVENTS} DETACH PARTITION {EVENTS}_{part}"),
        format!("INSERT INTO {ARCHIVE} SELECT id, value FROM {EVENTS}_{part}"),
        format!("DROP TABLE {EVENTS}_{part}"),
        create_partition(part),
    ]
}

pub(super) fn swap_column() -> Vec<String> {
    vec![
        format!("ALTER TABLE {RECORDS} ADD COLUMN fresh bigint"),
        format!("UPDATE {RECORDS} SET fresh = value"),
        format!("ALTER TABLE {RECORDS} DROP COLUMN value"),
        format!("ALTER TABLE {RECORDS} RENAME fresh TO value"),
    ]
}

pub(super) fn swap_table() -> Vec<String> {
    vec![
        format!("ALTER TABLE {RECORDS} RENAME TO {RECORDS}_old"),
        format!("CREATE TABLE {RECORDS} ({COLUMNS})"),
        format!("INSERT INTO {RECORDS} SELECT id, value FROM {RECORDS}_old"),
        format!("DROP TABLE {RECORDS}_old"),
    ]
}

pub(super) fn rewrite(is_wide: bool) -> String {
    let ty = if is_wide { "numeric" } else { "bigint" };
    format!("ALTER TABLE {RECORDS} ALTER value TYPE {ty} USING value + 0")
}

pub(super) fn reshard(is_sharded: bool) -> String {
    let change = if is_sharded { "SET (shard_key = id)" } else { "RESET (shard_key)" };
    format!("ALTER TABLE {RECORDS} {change}")
}

/// A block that must not commit.
pub(super) fn reindex_over_duplicate() -> Vec<String> {
    vec![format!("INSERT INTO {GATES} VALUES (0)"), format!("REINDEX TABLE {GATES}")]
}
