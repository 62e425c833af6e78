//! Jobs take turns under an advisory lock of their sessions. Each reads the last number, and later
//! inserts the next one in another transaction, so no number may exist already (rules W8 and W9).

use std::sync::Arc;

use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};

use super::bank::{Bank, STUCK_AFTER};
use super::client::{Client, Failed};
use super::machine::Up;
use super::runtime;

/// How long a job works between its read and its write, and how long it rests afterwards.
const WORK_MS: std::ops::Range<u64> = 1_000..3_000;
const REST_MS: std::ops::Range<u64> = 500..8_000;

/// Creates the table.
pub async fn open(up: &Up) -> Result<(), Failed> {
    Client::connect(up)?.query("CREATE TABLE turns (n int8 PRIMARY KEY)").await.map(drop)
}

/// Runs jobs at one machine until the bank stops. Unless it `may_lose_locks`, a lost lock is a
/// violation too.
pub async fn work(bank: Arc<Bank>, machine: u64, may_lose_locks: bool, seed: u64) {
    let mut rng = StdRng::seed_from_u64(seed);
    while !bank.stopped() {
        bank.pause(rng.random_range(REST_MS)).await;
        let Some(up) = bank.up_from(machine) else { continue };
        let turn = runtime::within(STUCK_AFTER, take_turn(&bank, &up, &mut rng)).await;
        let Some(Err(Failed::Sql(error))) = turn else { continue };
        if error.message.contains("an advisory lock was lost") && !may_lose_locks {
            bank.trace().violation(format_args!("a job under a lock fails: {}", error.message));
        }
    }
}

async fn take_turn(bank: &Bank, up: &Up, rng: &mut StdRng) -> Result<(), Failed> {
    let mut client = Client::connect(up)?;
    client.query("SELECT pg_advisory_lock(7)").await?;
    let last = client.query("SELECT coalesce(max(n), 0) FROM turns").await?;
    let next = last[0][0].unwrap_or_default() + 1;
    for _ in 0..2 {
        bank.pause(rng.random_range(WORK_MS)).await;
        client.query("SELECT 1").await?;
    }
    // A plain INSERT would meet the number without the commit that a lost lock forbids.
    let insert =
        format!("INSERT INTO turns VALUES ({next}) ON CONFLICT (n) DO UPDATE SET n = {next}");
    let found = format!(
        "WITH seen AS (SELECT count(*) FROM turns WHERE n = {next}), \
                         new AS ({insert}) TABLE seen"
    );
    if client.query(&found).await? != [[Some(0)]] {
        bank.trace().violation(format_args!("two holders of a lock have committed turn {next}"));
    }
    client.query("SELECT pg_advisory_unlock(7)").await.map(drop)
}
