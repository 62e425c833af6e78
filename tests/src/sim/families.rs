//! Parents that come, change and go while children refer to them (rules K1 and K2): no snapshot
//! has a child without its parent.

use std::sync::Arc;

use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};

use super::bank::Bank;
use super::client::{Client, Failed};
use super::machine::Up;
use super::trace::Trace;

/// Few, so that clients meet.
const PARENTS: u32 = 2;
/// Longest pause of a client, between transactions and before a commit.
const PAUSE_MAX_MS: u64 = 200;
const LEVELS: [&str; 3] = ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"];
const ORPHANS: &str = "SELECT c.parent FROM child c LEFT JOIN parent p ON p.id = c.parent \
                       WHERE p.id IS NULL";

/// Makes the tables: one parent shares its range with the children, the other does not.
///
/// # Errors
/// The server's error.
pub async fn open(up: &Up) -> Result<(), Failed> {
    let mut client = Client::connect(up)?;
    for sql in [
        "CREATE TABLE parent (id int8 PRIMARY KEY, n int8)",
        "CREATE TABLE child (parent int8 REFERENCES parent ON DELETE CASCADE, id int8, \
         PRIMARY KEY (parent, id))",
        "ALTER TABLE parent SPLIT AT VALUES (1)",
    ] {
        client.query(sql).await?;
    }
    Ok(())
}

/// One client, until the bank stops.
pub async fn work(bank: Arc<Bank>, trace: Arc<Trace>, seed: u64) {
    let mut rng = StdRng::seed_from_u64(seed);
    while !bank.stopped() {
        bank.pause(rng.random_range(1..PAUSE_MAX_MS)).await;
        let Some(up) = bank.up_from(rng.random()) else { continue };
        let (parent, id) = (rng.random_range(0..PARENTS), rng.random::<u16>());
        let change = match rng.random_range(0..3) {
            0 => format!("INSERT INTO child VALUES ({parent}, {id})"),
            1 => format!("DELETE FROM parent WHERE id = {parent}"),
            _ => format!(
                "INSERT INTO parent VALUES ({parent}) ON CONFLICT (id) DO UPDATE SET n = {id}"
            ),
        };
        let begin = format!("BEGIN ISOLATION LEVEL {}", LEVELS[rng.random_range(0..LEVELS.len())]);
        let pause_ms = rng.random_range(1..PAUSE_MAX_MS);
        let orphans = async {
            let mut client = Client::connect(&up)?;
            client.query(&begin).await?;
            client.query(&change).await?;
            bank.pause(pause_ms).await;
            client.query("COMMIT").await?;
            client.query(ORPHANS).await
        };
        match orphans.await {
            Ok(rows) if !rows.is_empty() => {
                trace.violation(format_args!("children without their parents: {rows:?}"));
            }
            Ok(_) => trace.event(format_args!("{change}: done")),
            Err(why) => trace.event(format_args!("{change}: {why}")),
        }
    }
}
