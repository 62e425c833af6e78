//! When the rows of a table expire. The storage parameters have CockroachDB's names.

use quorate_types::error::{SqlError, SqlState};
use quorate_types::names::QualifiedName;
use serde::{Deserialize, Serialize};

/// The time at which a row expires.
pub const EXPRESSION: &str = "ttl_expiration_expression";
/// When expired rows are looked for.
pub const SCHEDULE: &str = "ttl_job_cron";
/// Whether the deletion is paused.
pub const PAUSE: &str = "ttl_pause";
/// How many keys are fetched at a time.
pub const SELECT_BATCH: &str = "ttl_select_batch_size";
/// How many rows a transaction deletes.
pub const DELETE_BATCH: &str = "ttl_delete_batch_size";
/// The most keys that are fetched in a second.
pub const SELECT_RATE: &str = "ttl_select_rate_limit";
/// The most rows that are deleted in a second.
pub const DELETE_RATE: &str = "ttl_delete_rate_limit";

/// The warning for a table that a restore or a dump brings with its expiry paused.
pub fn pause_warning(table: &QualifiedName) -> SqlError {
    let message = format!(
        "no row of {} expires until ALTER TABLE {} RESET ({PAUSE})",
        table.dotted(),
        table.without_database().sql_with_schema()
    );
    SqlError::new(SqlState::WARNING, message)
}

/// The expiry of a table's rows. `None` stands for a parameter's default.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Expiry {
    /// [`EXPRESSION`], a `timestamptz` over the table's columns. NULL never expires.
    pub sql: String,
    /// [`SCHEDULE`], a crontab line in UTC.
    pub schedule: Option<String>,
    /// [`PAUSE`]
    pub is_paused: bool,
    /// [`SELECT_BATCH`]
    pub select_batch: Option<u32>,
    /// [`DELETE_BATCH`]
    pub delete_batch: Option<u32>,
    /// [`SELECT_RATE`]; 0 is no limit.
    pub select_rate: Option<u32>,
    /// [`DELETE_RATE`]; 0 is no limit.
    pub delete_rate: Option<u32>,
}

impl Expiry {
    /// The parameters as in `pg_class.reloptions`.
    pub(super) fn shown(&self, expression: &str) -> Vec<String> {
        let mut shown = vec![format!("{EXPRESSION}={expression}")];
        shown.extend(self.schedule.iter().map(|line| format!("{SCHEDULE}={line}")));
        shown.extend(self.is_paused.then(|| format!("{PAUSE}=true")));
        for (name, number) in [
            (SELECT_BATCH, self.select_batch),
            (DELETE_BATCH, self.delete_batch),
            (SELECT_RATE, self.select_rate),
            (DELETE_RATE, self.delete_rate),
        ] {
            shown.extend(number.map(|number| format!("{name}={number}")));
        }
        shown
    }
}
