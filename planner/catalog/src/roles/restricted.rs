//! The settings that only a superuser may change.

use super::hba::ONLY_DATABASE;

/// PostgreSQL's, without those that begin with `log_`.
const NAMES: &[&str] = &[
    "allow_in_place_tablespaces",
    "allow_system_table_mods",
    "commit_delay",
    "compute_query_id",
    "deadlock_timeout",
    "ignore_checksum_failure",
    "jit_dump_bitcode",
    "lc_messages",
    "lo_compat_privileges",
    "max_stack_depth",
    "session_replication_role",
    "temp_file_limit",
    "track_activities",
    "track_counts",
    "track_functions",
    "track_io_timing",
    "track_wal_io_timing",
    "update_process_title",
    "zero_damaged_pages",
];

/// Whether the setting with this name in lower case needs a superuser.
pub fn is_restricted(name: &str) -> bool {
    let is_of_log = name.starts_with("log_") && !name.contains('.');
    is_of_log && name != "log_parameter_max_length_on_error"
        || NAMES.contains(&name)
        || name == ONLY_DATABASE
}
