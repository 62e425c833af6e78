//! A reference table that is written now and then (rule G2). No reader misses an acknowledged
//! write, no transaction sees it change, and no child outlives its parent in it.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use tokio::task::JoinHandle;

use super::bank::{Bank, STUCK_AFTER};
use super::client::{Client, Failed};
use super::machine::Machine;
use super::runtime;

const READERS: usize = 3;
/// The longest pause of a reader, between transactions and within one.
const PAUSE_MAX_MS: u64 = 150;
/// The pause of the writer, in which the table is frozen and copied.
const WRITER_PAUSE_MS: std::ops::Range<u64> = 5_000..8_000;

/// Replaces the only edition by the next, along with its prints.
const WRITE: &str = "WITH old AS (DELETE FROM edition RETURNING n) \
                     INSERT INTO edition SELECT n + 1 FROM old RETURNING n";
const READ: &str = "SELECT n, (SELECT count(*) FROM print p WHERE p.n <> e.n) FROM edition e";

struct Editions {
    bank: Arc<Bank>,
    acknowledged: AtomicI64,
}

/// Creates the tables and starts the clients, which stop with the bank.
///
/// # Errors
/// The tables cannot be created.
pub async fn start(
    machine: &Machine,
    bank: &Arc<Bank>,
    rng: &mut StdRng,
) -> Result<Vec<JoinHandle<()>>, String> {
    let up = machine.up().ok_or("the first node is gone")?;
    let mut client = Client::connect(&up).map_err(|why| why.to_string())?;
    for sql in [
        "CREATE TABLE edition (n int8 PRIMARY KEY) WITH (reference = true)",
        "CREATE TABLE print (n int8 REFERENCES edition ON DELETE CASCADE)",
        "INSERT INTO edition VALUES (0)",
    ] {
        client.query(sql).await.map_err(|why| format!("{sql}: {why}"))?;
    }
    let editions = Arc::new(Editions { bank: bank.clone(), acknowledged: AtomicI64::new(0) });
    let start = |number| runtime::spawn(editions.clone().work(number == READERS, rng.random()));
    Ok((0..=READERS).map(start).collect())
}

impl Editions {
    async fn work(self: Arc<Self>, is_writer: bool, seed: u64) {
        let mut rng = StdRng::seed_from_u64(seed);
        while !self.bank.stopped() {
            let pause_ms =
                rng.random_range(if is_writer { WRITER_PAUSE_MS } else { 1..PAUSE_MAX_MS });
            self.bank.pause(pause_ms).await;
            let up = self.bank.up_from(rng.random());
            let Some(Ok(mut client)) = up.as_ref().map(Client::connect) else { continue };
            let done = match is_writer {
                true => runtime::within(STUCK_AFTER, self.write(&mut client)).await,
                false => runtime::within(STUCK_AFTER, self.read(&mut client, pause_ms)).await,
            };
            self.bank.trace().event(format_args!("editions: {done:?}"));
        }
    }

    async fn write(&self, client: &mut Client) -> Result<(), Failed> {
        let written = client.query(WRITE).await?.into_iter().flatten().flatten();
        written.for_each(|n| _ = self.acknowledged.fetch_max(n, Ordering::Relaxed));
        Ok(())
    }

    async fn read(&self, client: &mut Client, pause_ms: u64) -> Result<(), Failed> {
        let least = self.acknowledged.load(Ordering::Relaxed);
        client.query("BEGIN").await?;
        let first = client.query(READ).await?;
        self.bank.pause(pause_ms).await;
        let second = client.query(READ).await?;
        match first.concat()[..] {
            [Some(n), Some(0)] if n >= least && first == second => {
                client.query(&format!("INSERT INTO print VALUES ({n})")).await?;
            }
            _ => self.bank.trace().violation(format_args!(
                "after edition {least}, a transaction reads {first:?} and {second:?}"
            )),
        }
        client.query("COMMIT").await.map(drop)
    }
}
