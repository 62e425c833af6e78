//! The statements that the page can ask for.

use quorate_planner::names::identifier_sql;
use quorate_planner::print::literal;
use serde::Deserialize;

/// A request of the page.
#[derive(Debug, Deserialize)]
#[serde(tag = "name", rename_all = "snake_case")]
pub(crate) enum Statement {
    Nodes,
    Ranges,
    Moves,
    Rates {
        minutes: u8,
    },
    Statements,
    /// The id is text, because JavaScript has no integers of that size.
    Plan {
        id: String,
    },
    Sessions,
    Prepared,
    Jobs,
    Schedules,
    Slots,
    Subscriptions,
    Backups {
        url: String,
    },
    Events,
    Databases,
    Tables {
        search: String,
    },
    Table(TableName),
    Columns(TableName),
    Indexes(TableName),
    TableRanges(TableName),
    ExplainRebalance,
    Rebalance,
    Drain {
        node: u64,
    },
    Recommission {
        node: u64,
    },
    ExplainDecommission {
        node: u64,
    },
    Decommission {
        node: u64,
    },
    PauseJob {
        job: String,
    },
    ResumeJob {
        job: String,
    },
    CancelJob {
        job: String,
    },
    Cancel {
        pid: i32,
    },
    Terminate {
        pid: i32,
    },
}

/// A table of the session's database.
#[derive(Debug, Deserialize)]
pub(crate) struct TableName {
    schema: String,
    table: String,
}

impl TableName {
    /// A query for the table's oid.
    fn oid(&self) -> String {
        format!(
            "(SELECT c.oid FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
                WHERE nspname = {} AND relname = {})",
            literal(&self.schema),
            literal(&self.table)
        )
    }
}

/// The tables that meet a condition. Each size costs a request, so their number is limited.
fn tables(condition: &str) -> String {
    format!(
        "SELECT *, pg_total_relation_size(relid) AS bytes FROM (
            SELECT relid, schemaname AS schema, s.relname AS \"table\", n_live_tup AS rows,
                seq_scan, idx_scan, n_tup_ins + n_tup_upd + n_tup_del AS written,
                array_to_string(reloptions, ', ') AS options
            FROM pg_stat_user_tables s JOIN pg_class c ON c.oid = relid WHERE {condition}
            ORDER BY n_live_tup DESC, 2, 3 LIMIT 100) t"
    )
}

const COLUMNS: &str = "SELECT attname AS name, format_type(atttypid, atttypmod) AS type,
        attnotnull AS is_required FROM pg_attribute WHERE attnum > 0 AND NOT attisdropped";
const INDEXES: &str = "SELECT indexrelname AS name, pg_get_indexdef(indexrelid) AS definition,
        idx_scan, pg_relation_size(indexrelid) AS bytes FROM pg_stat_user_indexes";

const SESSIONS: &str = "SELECT pid, pid >> 18 AS node, usename AS \"user\", datname AS database,
        application_name AS application, state, query AS statement,
        1000 * extract(epoch FROM clock_timestamp() - xact_start) AS transaction_ms,
        CASE WHEN wait_event_type = 'Lock'
            THEN array_to_string(pg_blocking_pids(pid), ' ') END AS blocked_by
    FROM pg_stat_activity ORDER BY xact_start, pid LIMIT 1000";

const PREPARED: &str = "SELECT gid AS name, owner, database,
        1000 * extract(epoch FROM clock_timestamp() - prepared) AS age_ms
    FROM pg_prepared_xacts ORDER BY prepared LIMIT 1000";

/// Positions are timestamps, in which a second is 2^32.
const SLOTS: &str = "SELECT slot_name AS slot, database, plugin, application_name AS consumer,
        CASE WHEN wal_status = 'lost' THEN 'lost' WHEN active THEN 'running' ELSE 'waiting' END
            AS state,
        (now - restart_lsn) * 1000 / 4294967296 AS lag_ms
    FROM pg_current_wal_lsn() AS now, pg_replication_slots
        LEFT JOIN pg_stat_replication ON pid = active_pid ORDER BY slot_name";

impl Statement {
    /// The SQL text; `None` if an id is no number.
    pub fn text(&self) -> Option<String> {
        let number = |text: &str| text.parse::<u64>().ok();
        Some(match self {
            Self::Nodes => String::from("SHOW NODES"),
            Self::Ranges => String::from("SHOW RANGES"),
            Self::Moves => String::from("SHOW MOVES"),
            Self::Rates { minutes } => format!(
                "SELECT * FROM (SHOW RATES) WHERE time > now() - interval '{minutes} minutes'"
            ),
            Self::Statements => String::from("SHOW STATEMENTS VERBOSE"),
            Self::Plan { id } => format!("EXPLAIN STATEMENT {}", number(id)?),
            Self::Sessions => String::from(SESSIONS),
            Self::Jobs => String::from("SHOW JOBS"),
            Self::Schedules => String::from("SHOW SCHEDULES"),
            Self::Prepared => String::from(PREPARED),
            Self::Slots => String::from(SLOTS),
            Self::Subscriptions => String::from("SHOW SUBSCRIPTIONS"),
            Self::Backups { url } => format!("SHOW BACKUPS FROM {}", literal(url)),
            Self::Events => String::from("SHOW EVENTS"),
            Self::Databases => {
                String::from("SELECT datname FROM pg_database WHERE NOT datistemplate ORDER BY oid")
            }
            Self::Tables { search } => tables(&format!(
                "strpos(lower(schemaname || '.' || s.relname), lower({})) > 0",
                literal(search)
            )),
            Self::Table(name) => tables(&format!("relid = {}", name.oid())),
            Self::Columns(name) => {
                format!("{COLUMNS} AND attrelid = {} ORDER BY attnum", name.oid())
            }
            Self::Indexes(name) => format!("{INDEXES} WHERE relid = {} ORDER BY 1", name.oid()),
            Self::TableRanges(TableName { schema, table }) => {
                format!(
                    "SHOW RANGES FROM TABLE {}.{}",
                    identifier_sql(schema),
                    identifier_sql(table)
                )
            }
            Self::ExplainRebalance => String::from("EXPLAIN REBALANCE"),
            Self::Rebalance => String::from("REBALANCE"),
            Self::Drain { node } => format!("DRAIN NODE {node}"),
            Self::Recommission { node } => format!("RECOMMISSION NODE {node}"),
            Self::ExplainDecommission { node } => format!("DECOMMISSION NODE {node} DRY RUN"),
            Self::Decommission { node } => format!("DECOMMISSION NODE {node}"),
            Self::PauseJob { job } => format!("PAUSE JOB {}", number(job)?),
            Self::ResumeJob { job } => format!("RESUME JOB {}", number(job)?),
            Self::CancelJob { job } => format!("CANCEL JOB {}", number(job)?),
            Self::Cancel { pid } => format!("SELECT pg_cancel_backend({pid})"),
            Self::Terminate { pid } => format!("SELECT pg_terminate_backend({pid})"),
        })
    }
}
