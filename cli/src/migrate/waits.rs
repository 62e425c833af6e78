//! Says which transactions of PostgreSQL a command waits for. A slot, a dump and a new trigger each
//! wait for some, and PostgreSQL does not tell its client.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::time::Duration;

use super::error::Outcome;
use super::servers::{Server, Side};

const LOOK_INTERVAL: Duration = Duration::from_secs(4);

/// The processes that keep a session of the move waiting. A prepared transaction has none.
const BLOCKERS: &str = "
    SELECT DISTINCT blocker, coalesce(other.usename, ''), other.application_name,
        pg_catalog.date_trunc('second', pg_catalog.now() - other.xact_start)
    FROM pg_catalog.pg_stat_activity AS ours
    CROSS JOIN pg_catalog.unnest(pg_catalog.pg_blocking_pids(ours.pid)) AS blocker
    LEFT JOIN pg_catalog.pg_stat_activity AS other ON other.pid = blocker
    WHERE ours.application_name ~ '^quorate[ _]migrate' AND ours.wait_event_type = 'Lock'
        AND ours.datname = pg_catalog.current_database()";

async fn look(address: &str, named: &mut BTreeSet<String>) -> Outcome {
    let mut session = Server::parse(Side::Postgres, address)?.connect_plainly().await?;
    let rows = session.rows(BLOCKERS).await?;
    session.wire.close().await;
    let earlier = std::mem::replace(named, rows.iter().map(|row| row.text(0).to_owned()).collect());
    for row in rows.iter().filter(|row| !earlier.contains(row.text(0))) {
        let what = match row.text(0) {
            "0" => String::from("a prepared transaction; see pg_prepared_xacts"),
            process => format!(
                "the transaction of process {process} (role {}, application \"{}\", open for {})",
                row.text(1),
                row.text(2),
                row.get(3).unwrap_or("some time")
            ),
        };
        eprintln!("waiting in PostgreSQL for {}", what.replace(char::is_control, " "));
    }
    Ok(())
}

/// Names each transaction once, until the future is dropped.
pub async fn explain(source: &str) -> Infallible {
    let mut named = BTreeSet::new();
    loop {
        tokio::time::sleep(LOOK_INTERVAL).await;
        // The command reports a source that does not answer.
        let _ = look(source, &mut named).await;
    }
}
