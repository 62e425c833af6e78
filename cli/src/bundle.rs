//! `quorate admin debug`: a file for a bug report.
//!
//! Everything in it is listed here, column by column, so that a new column of a report cannot
//! bring row values or secrets in. Left out are keys, error messages, URLs, expressions, and the
//! values of settings that hold free text.

use std::fs::OpenOptions;
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::time::Duration;

use futures::future::join_all;
use quorate_benches::db::connect;
use quorate_benches::server::Server;
use quorate_proto::pb;
use quorate_txn::keys::{SHORT_KEYS, table_and_index};
use serde_json::{Map, Value, json};
use tokio_postgres::SimpleQueryMessage;

use crate::admin::{AdminError, Seen, node_json};
use crate::output::say;

/// How long a query may take. A cluster without a majority answers few of them.
const QUERY_TIMEOUT: Duration = Duration::from_secs(15);

const OF_CLUSTER: [(&str, &str); 10] = [
    ("nodes", "SELECT node, state, locality, replicas, leads, bytes FROM (SHOW NODES)"),
    (
        "moves",
        "SELECT m.range, m.from, m.to, bytes, reason, state, began, took_ms FROM (SHOW MOVES) m",
    ),
    (
        "jobs",
        "SELECT job, node, split_part(description, ' ', 1) AS kind, state, j.rows, began
        FROM (SHOW JOBS) j",
    ),
    (
        "schedules",
        "SELECT name, recurring, state, s.next, last_backup, error <> '' AS has_failed
        FROM (SHOW SCHEDULES) s",
    ),
    (
        "settings",
        "SELECT s.name, CASE WHEN p.vartype <> 'string' THEN s.setting END AS setting
        FROM (SHOW SYSTEM) s LEFT JOIN pg_settings p ON lower(p.name) = lower(s.name)",
    ),
    (
        "statements",
        "SELECT s.database, statement, calls, s.rows, total_ms, max_ms FROM (SHOW STATEMENTS) s",
    ),
    (
        "rates",
        "SELECT r.time, node, statements, commits, errors, p50_ms, p99_ms, commit_p99_ms, cores,
        memory_bytes FROM (SHOW RATES) r",
    ),
    (
        "events",
        r"SELECT e.time, node, CASE WHEN e.role IS NULL THEN event
        ELSE substring(event FROM '^\w+(?:\s+\w+)?') END AS event FROM (SHOW EVENTS) e",
    ),
    (
        "sessions",
        "SET quorate.partial_reports = on;
        SELECT pid, datname, state, wait_event, xact_start, query_start FROM pg_stat_activity",
    ),
    (
        "locks",
        "SELECT l.table, mode, state, age_ms, node, l.transaction, blocked_by FROM (SHOW LOCKS) l
        ORDER BY blocked_by = '' LIMIT 1000",
    ),
];

const DATABASES: &str = "SELECT datname FROM pg_database";

/// The relations of a database with their columns.
const RELATIONS: &str = "SELECT c.oid, nspname, relname, relkind, reltuples,
        ARRAY(SELECT o FROM unnest(reloptions) o WHERE o NOT LIKE 'shard_bounds=%') AS reloptions,
        i.indrelid, i.indisunique, i.indisvalid,
        (SELECT string_agg(attname || ' ' || format_type(atttypid, atttypmod), ', ' ORDER BY attnum)
            FROM pg_attribute WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped) AS columns
    FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
        LEFT JOIN pg_index i ON i.indexrelid = c.oid
    WHERE nspname NOT IN ('pg_catalog', 'information_schema') ORDER BY nspname, relname";

/// The rows of a query as objects, or a text that says why there are none.
async fn rows(server: &Server, query: &str) -> Value {
    let asking = async {
        let client = connect(server).await.map_err(|_| String::from("no session"))?;
        let messages = client.simple_query(query).await.map_err(|error| {
            format!("error {}", error.code().map_or("of the connection", |code| code.code()))
        })?;
        let rows = messages.iter().filter_map(|message| {
            let SimpleQueryMessage::Row(row) = message else { return None };
            let columns = row.columns().iter().enumerate();
            Some(Value::from_iter(columns.map(|(at, column)| (column.name(), row.get(at)))))
        });
        Ok::<_, String>(Value::from_iter(rows))
    };
    let answer = tokio::time::timeout(QUERY_TIMEOUT, asking).await;
    answer.map_or_else(|_| "no answer".into(), |rows| rows.unwrap_or_else(Value::from))
}

async fn reports(server: &Server) -> Map<String, Value> {
    let report = async |(name, query): (&str, &str)| (name.to_owned(), rows(server, query).await);
    let (reports, databases) =
        futures::join!(join_all(OF_CLUSTER.map(report)), rows(server, DATABASES));
    let mut relations = Map::new();
    let databases = databases.as_array().into_iter().flatten();
    for name in databases.filter_map(|row| row["datname"].as_str()) {
        let mut server = server.clone();
        server.config.dbname(name);
        relations.insert(name.to_owned(), rows(&server, RELATIONS).await);
    }
    reports.into_iter().chain([(String::from("relations"), relations.into())]).collect()
}

/// A replica. Its range's bounds are values of rows, so only their table and index are named.
fn replica_json(range: &pb::RangeStatus) -> Value {
    let descriptor = range.descriptor.clone().unwrap_or_default();
    let begins_in = table_and_index(&descriptor.start).map(|(id, index)| (id & !SHORT_KEYS, index));
    let member = |replica: &pb::Replica| (replica.node_id, replica.role().as_str_name());
    json!({
        "range": descriptor.range_id, "begins_in": begins_in,
        "epoch": descriptor.epoch.map(|epoch| (epoch.version, epoch.conf)),
        "members": Vec::from_iter(descriptor.replicas.iter().map(member)),
        "leader": range.leader_node_id, "lease": range.lease, "term": range.term,
        "applied": range.applied, "bytes": range.bytes, "requests": range.requests,
        "quiet": range.quiet,
    })
}

/// Writes the bundle into a new file.
///
/// # Errors
/// The file exists, or cannot be written.
pub async fn write(seen: &Seen, path: &Path, certs_dir: Option<&Path>) -> Result<(), AdminError> {
    let failed = |why| AdminError::Write(path.to_owned(), why);
    let mut file =
        OpenOptions::new().write(true).create_new(true).mode(0o600).open(path).map_err(failed)?;
    let status = seen.nodes.iter().map(|node| {
        let mut value = node_json(node);
        if let (_, Ok(status)) = node {
            value["version"] = status.version.clone().into();
            value["formats"] = json!({ "cluster": status.format, "newest": status.newest_format });
            value["replicas"] = status.ranges.iter().map(replica_json).collect();
        }
        value
    });
    let named = seen.nodes.iter().find(|(node, _)| node.node_id == seen.named);
    let url = format!(
        "postgres://quorate@{}/quorate",
        named.map_or("", |named_node| &named_node.0.sql_addr)
    );
    let mut bundle = reports(&Server::parse(&url, certs_dir).map_err(AdminError::Refused)?).await;
    let missing = bundle.iter().filter(|(_, rows)| rows.is_string());
    let missing = Vec::from_iter(missing.map(|(name, _)| name.as_str())).join(", ");
    bundle.insert(String::from("status"), status.collect());
    file.write_all(format!("{:#}\n", Value::from(bundle)).as_bytes()).map_err(failed)?;
    say!("wrote {}", path.display());
    if !missing.is_empty() {
        say!("the cluster did not report: {missing}");
    }
    say!("It has names and addresses, but no row values or secrets. Read it before you share it.");
    Ok(())
}
