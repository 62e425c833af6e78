//! The tables of a verification, and the mark that identifies the run that created them.
//!
//! The marked table is dropped first, and no run writes another run's mark. So a run that reads its
//! own mark still has all its tables.

use tokio_postgres::Client;
use tokio_postgres::error::SqlState;

use super::bank::{ACCOUNTS, BALANCE_INITIAL};
use super::clients::SLOTS;
use super::lists::KEYS_PER_SLOT;
use super::manager;
use super::migrations::Setting;
use super::session::{Attempt, Failure, Link};
use super::{VerifyArgs, Workload, bank, constraints, migrations, mixed};
use crate::db::{column, connect_any};
use crate::error::{BenchError, explain};
use crate::server::Server;

/// Which run the tables were made for.
pub const RUN: &str = "quorate_verify_run";
/// The lists.
pub const LISTS: &str = "quorate_verify_lists";
/// The columns of the lists table.
pub const LISTS_COLUMNS: &str = "id bigint PRIMARY KEY, items text NOT NULL";
/// The bank's accounts.
pub const ACCOUNTS_TABLE: &str = "quorate_verify_accounts";
/// The bank's ledger.
pub const LEDGER: &str = "quorate_verify_ledger";

/// In the order in which they are dropped and made.
const TABLES: [(&str, &str); 4] = [
    (RUN, "id bigint PRIMARY KEY, run text NOT NULL"),
    (LISTS, LISTS_COLUMNS),
    (ACCOUNTS_TABLE, "id bigint PRIMARY KEY, balance bigint NOT NULL"),
    (
        LEDGER,
        "id bigint PRIMARY KEY, payer bigint NOT NULL, payee bigint NOT NULL, \
         amount bigint NOT NULL",
    ),
];
/// The SQLSTATE for a missing table.
pub const CODE_NO_TABLE: &str = "42P01";
/// SQLSTATEs about existing or missing tables and rows that occur only if another process also
/// creates or drops these tables.
const CODES_NOT_ALONE: [&str; 3] = [CODE_NO_TABLE, "42P07", "23505"];

/// Creates the tables for the run with this mark, on the first server that responds. Returns
/// what it has learnt of the server.
pub async fn prepare(
    servers: &[Server],
    args: &VerifyArgs,
    mark: &str,
) -> Result<Setting, BenchError> {
    let client = &connect_any(servers).await?;
    // Only Quorate has this setting.
    let is_quorate = client.simple_query("SHOW quorate.repeat_statements").await.is_ok();
    let is_mixed = args.workload == Workload::Mixed;
    if is_mixed && !is_quorate {
        return Err(BenchError::Usage(String::from("the mixed workload needs Quorate")));
    }
    if args.reset {
        // An interrupted run may have left some. Not every server lists them.
        let listed = column(client, &manager::listing(manager::PREFIX)).await;
        for sql in listed.unwrap_or_default() {
            execute(client, &sql).await?;
        }
    }
    let more_tables = constraints::TABLES.into_iter();
    let more_tables = more_tables.filter(|_| args.reset || args.workload.has_constraints());
    let has_migrations = args.workload == Workload::Migrations;
    let more_tables =
        more_tables.chain(migrations::TABLES.into_iter().filter(|_| args.reset || has_migrations));
    for table in TABLES.map(|(table, _)| table).into_iter().chain(more_tables) {
        if args.reset {
            execute(client, &format!("DROP TABLE IF EXISTS {table}")).await?;
        } else if exists(client, table).await? {
            return Err(BenchError::Usage(format!(
                "the table {table} is there already, of an earlier run: --reset drops it"
            )));
        }
    }
    if args.reset {
        execute(client, &format!("DROP SCHEMA IF EXISTS {} CASCADE", mixed::schema::SCHEMA))
            .await?;
    }
    for (table, columns) in TABLES {
        execute(client, &format!("CREATE TABLE {table} ({columns})")).await?;
        if table == RUN {
            // Insert the mark at once, so that the owner of the other tables is never unclear.
            execute(client, &format!("INSERT INTO {RUN} VALUES (1, '{mark}')")).await?;
        }
    }
    let rows: Vec<String> = (0..ACCOUNTS).map(|id| format!("({id}, {BALANCE_INITIAL})")).collect();
    execute(client, &format!("INSERT INTO {ACCOUNTS_TABLE} VALUES {}", rows.join(", "))).await?;
    let is_split = args.split && is_quorate;
    let mut statements = if is_split { splits() } else { Vec::new() };
    if args.workload.has_constraints() {
        statements.extend(constraints::schema());
        statements.extend(constraints::splits().into_iter().filter(|_| is_split));
    }
    if has_migrations {
        statements.extend(migrations::schema());
        statements.extend(migrations::splits().into_iter().filter(|_| is_split));
    }
    if is_mixed {
        statements.extend(mixed::schema::statements());
    }
    if has_migrations || is_mixed {
        let copies = format!(
            "SELECT datname FROM pg_database WHERE datname ~ '^{}[0-9]+$'",
            migrations::COPIES
        );
        let copies = column(client, &copies).await?.into_iter();
        statements.extend(copies.map(|copy| format!("DROP DATABASE {copy}")));
    }
    for sql in statements {
        execute(client, &sql).await?;
    }
    if args.workload.has_constraints() {
        create_triggers(client).await?;
    }
    let database = column(client, "SELECT current_database()").await?.concat();
    Ok(Setting { is_quorate, database, backup_url: args.backup_url.clone() })
}

/// Creates the triggers of the workload of constraints, unless the server has none.
async fn create_triggers(client: &Client) -> Result<(), BenchError> {
    for sql in constraints::triggers() {
        match client.batch_execute(&sql).await {
            Err(error) if error.code() == Some(&SqlState::FEATURE_NOT_SUPPORTED) => {
                eprintln!("the workload runs without triggers: {}", explain(&error));
                break;
            }
            outcome => outcome.map_err(|error| BenchError::statement(sql, &error))?,
        }
    }
    Ok(())
}

/// The statements that cut each table into four ranges.
fn splits() -> Vec<String> {
    let cut = |table: &str, at: &dyn Fn(i64) -> i64| {
        let places: Vec<String> = (1..4).map(|part| format!("({})", at(part))).collect();
        format!("ALTER TABLE {table} SPLIT AT VALUES {}", places.join(", "))
    };
    vec![
        cut(LISTS, &|part| part * SLOTS as i64 / 4 * KEYS_PER_SLOT),
        cut(ACCOUNTS_TABLE, &|part| part * ACCOUNTS / 4),
        cut(LEDGER, &|part| part * bank::NUMBERS_PER_CLIENT),
    ]
}

async fn exists(client: &Client, table: &str) -> Result<bool, BenchError> {
    match client.simple_query(&format!("SELECT 1 FROM {table} LIMIT 1")).await {
        Ok(_) => Ok(true),
        Err(error) if error.code().is_some_and(|code| code.code() == CODE_NO_TABLE) => Ok(false),
        Err(error) => Err(BenchError::statement(format!("looking for {table}"), &error)),
    }
}

async fn execute(client: &Client, sql: &str) -> Result<(), BenchError> {
    let done = client.batch_execute(sql).await;
    done.map_err(|error| match error.code() {
        Some(code) if CODES_NOT_ALONE.contains(&code.code()) => BenchError::Usage(format!(
            "somebody else makes or drops the tables of verify at the same time: {sql}: {}",
            explain(&error)
        )),
        _ => BenchError::statement(sql, &error),
    })
}

/// The mark of the run that the tables were made for, if one is there.
///
/// # Errors
/// The mark could not be read.
pub async fn read_mark(link: &mut impl Link) -> Result<Option<String>, Failure> {
    let (rows, _) = link.run(&format!("SELECT run FROM {RUN} WHERE id = 1")).await?;
    Ok(rows.into_iter().flatten().next())
}

/// Checks that all tables exist, and which run owns them. Uses autocommit statements: in a
/// transaction block Quorate uses the catalog that its gateway had at the start, and a gateway that
/// was cut off may not know new tables. Outside a block the gateway looks them up.
#[derive(Default)]
pub struct Look {
    /// The mark that was found.
    pub mark: Option<String>,
}

impl Attempt for Look {
    async fn send(&mut self, link: &mut impl Link) -> Result<(), Failure> {
        for (table, _) in TABLES {
            link.run(&format!("SELECT id FROM {table} LIMIT 1")).await?;
        }
        self.mark = read_mark(link).await?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::session::Rows;
    use super::*;

    #[test]
    fn every_table_is_cut_between_rows_in_use() {
        let splits = splits();
        // The mark is one row.
        assert_eq!(splits.len(), TABLES.len() - 1);
        assert_eq!(
            splits[1],
            "ALTER TABLE quorate_verify_accounts SPLIT AT VALUES (5), (10), (15)"
        );
    }

    /// Answers as a server whose tables have this mark, or without one of them.
    struct Server {
        mark: &'static str,
        missing: &'static str,
    }

    impl Link for Server {
        fn commits(&mut self) {}

        async fn run(&mut self, sql: &str) -> Result<(Rows, u64), Failure> {
            if !self.missing.is_empty() && sql.contains(self.missing) {
                return Err(Failure(Some(CODE_NO_TABLE.to_owned())));
            }
            let rows = match sql.contains("SELECT run") {
                true => vec![vec![self.mark.to_owned()]],
                false => Vec::new(),
            };
            Ok((rows, 0))
        }

        async fn query_in(&mut self, _: &str, _: &str) -> Result<Rows, Failure> {
            Err(Failure(None))
        }
    }

    #[tokio::test]
    async fn a_look_finds_the_mark_and_each_table_that_is_gone() {
        let mut look = Look::default();
        let sent = look.send(&mut Server { mark: "1-a", missing: "" }).await;
        assert!(sent.is_ok() && look.mark.as_deref() == Some("1-a"));
        for (table, _) in TABLES {
            let sent = Look::default().send(&mut Server { mark: "1-a", missing: table }).await;
            let failure = sent.expect_err("a table is gone");
            assert_eq!(failure.0.as_deref(), Some(CODE_NO_TABLE), "{table}");
        }
    }
}
