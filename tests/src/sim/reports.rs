//! Sums up the bank's tables beside their data, so that the column cache serves old and new
//! snapshots (rule S9). The engine compares each read of a block with the rows; this client
//! compares the sums with the rows that it gets itself.

use std::sync::Arc;

use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};

use super::bank::{Bank, STUCK_AFTER};
use super::client::{Client, Failed};
use super::runtime;

const COLUMNS: [(&str, &str); 3] = [("accounts", "balance"), ("ledger", "payer"), ("ledger", "id")];
/// The longest pause between two reports of one snapshot.
const PAUSE_MAX_MS: u64 = 600;

/// Reports until the bank stops.
pub async fn work(bank: Arc<Bank>, seed: u64) {
    let mut rng = StdRng::seed_from_u64(seed);
    while !bank.stopped() {
        // The faults break some transactions.
        let _ = runtime::within(STUCK_AFTER, report(&bank, &mut rng)).await;
        bank.pause(PAUSE_MAX_MS).await;
    }
}

async fn report(bank: &Bank, rng: &mut StdRng) -> Result<(), Failed> {
    let up = bank.up_from(rng.random()).ok_or(Failed::Broken)?;
    let mut client = Client::connect(&up)?.preferring_batches();
    let begin = match rng.random_ratio(1, 4) {
        true => format!("BEGIN AS OF SYSTEM TIME '-{}s'", rng.random_range(1..6)),
        false => String::from("BEGIN ISOLATION LEVEL REPEATABLE READ"),
    };
    client.query(&begin).await?;
    let (table, column) = COLUMNS[rng.random_range(0..COLUMNS.len())];
    let rows = client.query(&format!("SELECT {column} FROM {table}")).await?;
    let sum = rows.iter().filter_map(|row| row[0]).reduce(|a, b| a + b);
    let expected = [[Some(rows.len() as i64), sum]];
    for _ in 0..3 {
        let found = client.query(&format!("SELECT count(*), sum({column}) FROM {table}")).await?;
        if found != expected {
            bank.trace().violation(format_args!("{table} sums up to {found:?}, not {expected:?}"));
        }
        bank.pause(PAUSE_MAX_MS).await;
    }
    client.query("COMMIT").await.map(drop)
}
