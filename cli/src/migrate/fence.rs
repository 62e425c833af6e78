//! Closes a side for writes, and opens it again.
//!
//! A read-only default is not enough, because some drivers begin with `BEGIN READ WRITE`. So every
//! table also gets a trigger that refuses. Creating it waits for the table's writers, and it does
//! not fire for a subscription.

use quorate_client::queries::{identifier, literal};

use super::SCHEMA;
use super::error::Outcome;
use super::inventory;
use super::servers::{APPLICATION, Session, Side};

const FUNCTION: &str = "CREATE SCHEMA IF NOT EXISTS quorate_migrate;
    CREATE OR REPLACE FUNCTION quorate_migrate.refuse_write() RETURNS trigger LANGUAGE plpgsql AS $$
    BEGIN
        RAISE read_only_sql_transaction USING MESSAGE = 'this side of a move takes no writes',
            HINT = 'See quorate migrate status.';
    END $$";

/// Ends the sessions of the application, whose defaults are those of their start.
async fn end_sessions(session: &mut Session) -> Outcome {
    let others = format!(
        "SELECT pg_terminate_backend(pid) FROM pg_stat_activity JOIN pg_roles ON rolname = usename
         WHERE datname = current_database() AND backend_type = 'client backend'
             AND application_name <> {} AND application_name !~ '^{SCHEMA}'
             AND (current_setting('is_superuser')::bool OR NOT rolsuper)",
        literal(APPLICATION)
    );
    session.try_run(&others).await.map(drop)
}

fn alter_database(session: &Session, change: &str) -> String {
    format!("ALTER DATABASE {} {change}", identifier(&session.server.target.database))
}

/// Makes new sessions read-only unless they ask otherwise.
pub async fn default_to_read_only(session: &mut Session) -> Outcome {
    session.run(&alter_database(session, "SET default_transaction_read_only = on")).await
}

/// Checks that the session has the rights to close its database.
pub async fn check_may_close(session: &mut Session) -> Outcome {
    let alter = alter_database(session, "SET default_transaction_read_only = on");
    session.run(&format!("BEGIN; {alter}; {FUNCTION}; ROLLBACK")).await
}

/// Returns when no write can commit any more, and all earlier ones are in the log.
pub async fn close(session: &mut Session) -> Outcome {
    default_to_read_only(session).await?;
    end_sessions(session).await?;
    session.run(FUNCTION).await?;
    let fenced = format!("SELECT tgrelid FROM pg_trigger WHERE tgname = '{SCHEMA}'");
    let open = format!("c.relkind IN ('r', 'p') AND c.oid NOT IN ({fenced})");
    // A transaction that locks one table cannot deadlock. In Quorate, many at once are much faster.
    let (at_once, settings) = match session.side() {
        Side::Postgres => (1, "SET LOCAL synchronous_commit = off;"),
        Side::Quorate => (200, ""),
    };
    let mut sql = String::new();
    for tables in inventory::relations(session, &open).await?.chunks(at_once) {
        sql += &format!("BEGIN; SET LOCAL lock_timeout = '5s'; {settings}");
        for table in tables {
            sql += &format!(
                "CREATE TRIGGER {SCHEMA} BEFORE INSERT OR UPDATE OR DELETE OR TRUNCATE ON {table}
                 FOR EACH STATEMENT EXECUTE FUNCTION {SCHEMA}.refuse_write();"
            );
        }
        sql += "COMMIT;";
    }
    let waiting = "waiting for a table's writers; see pg_locks and pg_prepared_xacts";
    session.run(&sql).await.map_err(|error| error.about(waiting))?;
    let flush = format!("COMMENT ON SCHEMA {SCHEMA} IS 'Made by quorate migrate.'");
    session.run(&format!("BEGIN; SET LOCAL synchronous_commit = local; {flush}; COMMIT")).await
}

/// Lets the application write.
pub async fn open(session: &mut Session) -> Outcome {
    session.run(&alter_database(session, "RESET default_transaction_read_only")).await?;
    // A session that waits with a read-only default would never write.
    end_sessions(session).await?;
    session
        .run(&match session.side() {
            Side::Postgres => format!("DROP SCHEMA IF EXISTS {SCHEMA} CASCADE"),
            Side::Quorate => format!("DROP FUNCTION IF EXISTS {SCHEMA}.refuse_write() CASCADE"),
        })
        .await
}
