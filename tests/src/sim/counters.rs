//! Clients queue for a few counters under `READ COMMITTED`, while their range splits (rules W1 and
//! W3). On a healthy cluster each of them waits for its turn, and none fails.

use std::sync::Arc;

use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use tokio::task::JoinHandle;

use super::bank::Bank;
use super::client::{Client, Failed};
use super::machine::Up;
use super::runtime;

const CLIENTS: usize = 4;
const COUNTERS: i64 = 3;
/// The longest pause of a client, between transactions and before a commit.
const PAUSE_MAX_MS: u64 = 300;

/// Creates the table and starts the clients, which stop with the bank.
///
/// # Errors
/// The table cannot be created.
pub(super) async fn start(
    up: &Up,
    bank: &Arc<Bank>,
    rng: &mut StdRng,
) -> Result<Vec<JoinHandle<()>>, Failed> {
    Client::connect(up)?.query("CREATE TABLE counters (id int8 PRIMARY KEY, n int8)").await?;
    let start = |number| runtime::spawn(work(bank.clone(), number == CLIENTS, rng.random()));
    Ok((0..=CLIENTS).map(start).collect())
}

async fn work(bank: Arc<Bank>, splits: bool, seed: u64) {
    let mut rng = StdRng::seed_from_u64(seed);
    while !bank.stopped() {
        bank.pause(rng.random_range(1..PAUSE_MAX_MS)).await;
        let up = bank.up_from(rng.random());
        let Some(Ok(mut client)) = up.as_ref().map(Client::connect) else { continue };
        let id = rng.random_range(0..COUNTERS);
        if splits {
            // A merge may be in the way.
            let _ = client.query(&format!("ALTER TABLE counters SPLIT AT VALUES ({id})")).await;
        } else if let Err(why) = count(&bank, &mut client, id, &mut rng).await {
            bank.trace().violation(format_args!("READ COMMITTED, counter {id}: {why}"));
        }
    }
}

/// The client sees the counter, so the server cannot hide a conflict by running the block again.
async fn count(bank: &Bank, client: &mut Client, id: i64, rng: &mut StdRng) -> Result<(), Failed> {
    let write = match rng.random_range(0..3) {
        0 => format!("DELETE FROM counters WHERE id = {id} RETURNING n"),
        _ => format!(
            "INSERT INTO counters VALUES ({id}, 1) \
             ON CONFLICT (id) DO UPDATE SET n = counters.n + 1 RETURNING n"
        ),
    };
    client.query("BEGIN ISOLATION LEVEL READ COMMITTED").await?;
    client.query(&write).await?;
    bank.pause(rng.random_range(1..PAUSE_MAX_MS)).await;
    client.query("COMMIT").await.map(drop)
}
