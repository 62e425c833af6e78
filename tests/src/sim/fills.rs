//! Loads, updates and rewrites tables beside a rival writer, a reader and incremental backups
//! (rules I4, I6 and I7). Each statement is seen whole or not at all, a restore equals its table,
//! and a table that nobody writes any more stays as it is.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::{join, join3};
use quorate_planner::error::SqlState;
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};

use super::bank::{Bank, STUCK_AFTER};
use super::client::{Client, Failed};
use super::runtime;
use super::shelf::Shelf;

/// The loaded rows. Their keys are even and their values positive; the rival's value is -1.
const ROWS: i64 = 40;
const URL: &str = "'file:///shelf'";
/// The other clients begin within this time after the statement that they disturb.
const DELAY_MAX_MS: u64 = 150;

/// The number and the sum of the loaded rows, and the number of the others.
type Summary = [i64; 3];

/// One client that fills table after table.
struct Filler {
    bank: Arc<Bank>,
    rng: StdRng,
    /// The tables that are complete, and what they hold.
    finished: Vec<(String, Summary)>,
}

/// Fills tables until the bank stops.
pub async fn work(bank: Arc<Bank>, seed: u64) {
    quorate_backup_store::simulate(Arc::new(Shelf::default()));
    let mut filler = Filler { bank, rng: StdRng::seed_from_u64(seed), finished: Vec::new() };
    for round in 0.. {
        if filler.bank.stopped() {
            break;
        }
        let name = format!("filled_{round}");
        let end = match runtime::within(STUCK_AFTER, filler.fill(&name, round % 3 == 1)).await {
            Some(Ok(())) => String::from("done"),
            Some(Err(why)) => why.to_string(),
            None => String::from("it takes long"),
        };
        filler.bank.trace().event(format_args!("{name}: {end}"));
        filler.bank.pause(DELAY_MAX_MS).await;
    }
}

async fn summary(client: &mut Client, table: &str) -> Result<Summary, Failed> {
    let list =
        "count(*) FILTER (WHERE n > 0), sum(n) FILTER (WHERE n > 0), count(*) FILTER (WHERE n < 0)";
    let rows = client.query(&format!("SELECT {list} FROM {table}")).await?;
    Ok([0, 1, 2].map(|column| rows[0][column].unwrap_or_default()))
}

/// Whether a statement has committed; `None` if that is not known.
fn has_committed<T>(answer: &Result<T, Failed>) -> Option<bool> {
    match answer {
        Ok(_) => Some(true),
        Err(Failed::Sql(error)) if error.sqlstate == SqlState::UNIQUE_VIOLATION => Some(false),
        Err(_) => None,
    }
}

impl Filler {
    fn connect(&mut self) -> Result<Client, Failed> {
        Client::connect(&self.bank.up_from(self.rng.random()).ok_or(Failed::Broken)?)
    }

    fn expect(&self, holds: bool, what: &str, found: Summary) {
        if !holds {
            self.bank.trace().violation(format_args!("{what}, and has {found:?}"));
        }
    }

    /// Runs a statement and, a moment later, another one. A reader watches the table meanwhile.
    async fn beside(
        &mut self,
        table: &str,
        [first, second]: [&str; 2],
    ) -> Result<[Option<bool>; 2], Failed> {
        let mut one = self.connect()?;
        let mut other = self.connect()?;
        let mut reader = self.connect()?.preferring_batches();
        let delay = Duration::from_millis(self.rng.random_range(0..DELAY_MAX_MS));
        let is_over = AtomicBool::new(self.rng.random());
        let delayed = async {
            runtime::pause(delay).await;
            other.query(second).await
        };
        let statements = async {
            let answers = join(one.query(first), delayed).await;
            is_over.store(true, Ordering::SeqCst);
            [has_committed(&answers.0), has_committed(&answers.1)]
        };
        let watch = async {
            while !is_over.load(Ordering::SeqCst) {
                if let Ok(found @ [rows, sum, _]) = summary(&mut reader, table).await {
                    let is_whole = [0, ROWS].contains(&rows) && sum % ROWS == 0;
                    self.expect(is_whole, &format!("{table} is written at once"), found);
                }
                runtime::pause(Duration::from_millis(30)).await;
            }
        };
        Ok(join3(statements, watch, self.check_an_earlier_table()).await.0)
    }

    async fn check_an_earlier_table(&self) {
        let up = self.bank.up_from(self.finished.len() as u64);
        let Some(Ok(client)) = up.as_ref().map(Client::connect) else { return };
        let mut client = client.preferring_batches();
        // A late copy of a request comes within a few rounds.
        for (table, expected) in self.finished.iter().rev().take(3) {
            if let Ok(found) = summary(&mut client, table).await {
                self.expect(found == *expected, &format!("{table} had {expected:?}"), found);
            }
        }
    }

    async fn fill(&mut self, table: &str, is_backed_up: bool) -> Result<(), Failed> {
        let mut client = self.connect()?;
        client.query(&format!("CREATE TABLE {table} (id int PRIMARY KEY, n int)")).await?;
        let incremental = format!("BACKUP TABLE {table} INTO LATEST IN {URL}");
        let id = self.rng.random_range(1..=2 * ROWS);
        let rival = format!("INSERT INTO {table} VALUES ({id}, -1)");
        if is_backed_up {
            client.query(&format!("BACKUP TABLE {table} INTO {URL}")).await?;
        }
        let other = if is_backed_up { &incremental } else { &rival };
        let load = format!("INSERT INTO {table} SELECT 2 * g, 1 FROM generate_series(1, {ROWS}) g");
        let [loaded, other_committed] = self.beside(table, [&load, other]).await?;
        // The first client's node may have crashed with the load.
        let mut client = self.connect()?;
        let found @ [rows, _, rivals] = summary(&mut client, table).await?;
        let is_right = loaded.map_or([0, ROWS].contains(&rows), |is| rows == ROWS * i64::from(is))
            && (is_backed_up || other_committed.is_none_or(|is| rivals == i64::from(is)));
        let what = format!("{table} was loaded {loaded:?} beside {other_committed:?}");
        self.expect(is_right, &what, found);
        if loaded != Some(true) || other_committed.is_none() {
            return Ok(());
        }
        let other = if is_backed_up { &incremental } else { "SELECT 1" };
        let update = format!("UPDATE {table} SET n = n + 1 WHERE n > 0");
        for sql in [update, format!("ALTER TABLE {table} ALTER n TYPE bigint USING n * 2")] {
            if self.beside(table, [&sql, other]).await?[0].is_none() {
                return Ok(());
            }
        }
        client.query(&format!("DELETE FROM {table} WHERE id IN (4, 30, 60)")).await?;
        let expected = [ROWS - 3, 4 * (ROWS - 3), rivals];
        self.finished.push((table.to_owned(), expected));
        if is_backed_up {
            client.query(&incremental).await?;
            client.query(&format!("RESTORE TABLE {table} AS {table}_restored FROM {URL}")).await?;
            self.finished.push((format!("{table}_restored"), expected));
        }
        Ok(())
    }
}
