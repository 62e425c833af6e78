//! Fills small disks by loads, and then updates, indexes and deletes the rows (rule S10). Any of
//! that may be refused, but no disk may overflow, and dropping the table must cure the cluster.

use std::sync::Arc;
use std::time::Duration;

use quorate_planner::error::SqlState;
use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;
use rand::{Rng as _, SeedableRng as _};

use super::bank::{Bank, STUCK_AFTER};
use super::client::{Client, Failed};
use super::runtime;

const ROW_BYTES: u32 = 16 << 10;
/// So many loads have more rows than a disk has room for.
const LOADS_MAX: u32 = 60;
const PAUSE: Duration = Duration::from_millis(500);

const CHANGES: [&str; 4] = [
    "DELETE FROM hoard",
    "UPDATE hoard SET body = upper(body)",
    "CREATE INDEX ON hoard (left(body, 2000), id)",
    "ALTER TABLE hoard ALTER id TYPE bigint USING id + 1",
];

/// Fills the disks and frees them again until the bank stops.
pub async fn work(bank: Arc<Bank>, seed: u64) {
    let mut rng = StdRng::seed_from_u64(seed);
    while !bank.stopped() {
        if let Err(why) = hoard(&bank, &mut rng).await {
            bank.trace().event(format_args!("the hoard: {why}"));
        }
        let cure = async {
            while let Err(why) = free(&bank, rng.random()).await {
                bank.trace().event(format_args!("the hoard is not freed yet: {why}"));
                runtime::pause(PAUSE).await;
            }
        };
        match runtime::within(STUCK_AFTER, cure).await {
            Some(()) => bank.trace().event("the hoard is freed"),
            None => bank.trace().violation("the disks stay full after the hoard was dropped"),
        }
    }
}

fn connect(bank: &Bank, machine: u64) -> Result<Client, Failed> {
    Client::connect(&bank.up_from(machine).ok_or(Failed::Broken)?)
}

/// Runs a statement, and returns whether the disks had room for it.
async fn fits(client: &mut Client, sql: &str) -> Result<bool, Failed> {
    match client.query(sql).await {
        Err(Failed::Sql(error)) if error.sqlstate == SqlState::DISK_FULL => Ok(false),
        other => other.map(|_| true),
    }
}

async fn hoard(bank: &Bank, rng: &mut StdRng) -> Result<(), Failed> {
    let mut client = connect(bank, rng.random())?;
    client.query("CREATE TABLE hoard (id int PRIMARY KEY, body text)").await?;
    let mut first = 0;
    for _ in 0..LOADS_MAX {
        let last = first + rng.random_range(32..256);
        let rows = format!("g, repeat('x', {ROW_BYTES}) FROM generate_series({first}, {last}) g");
        if !fits(&mut client, &format!("INSERT INTO hoard SELECT {rows}")).await? {
            bank.trace().event(format_args!("the disks are full after {first} rows"));
            break;
        }
        first = last + 1;
    }
    let mut changes = CHANGES;
    changes.shuffle(rng);
    for sql in changes {
        let has_fit = fits(&mut client, sql).await?;
        bank.trace().event(format_args!("{sql}: {}", if has_fit { "done" } else { "no room" }));
    }
    Ok(())
}

/// Succeeds once the disks have room for new rows again.
async fn free(bank: &Bank, machine: u64) -> Result<(), Failed> {
    let mut client = connect(bank, machine)?;
    let refill = format!("CREATE TABLE hoard AS SELECT repeat('x', {ROW_BYTES} * 256) body");
    for sql in ["DROP TABLE IF EXISTS hoard", "FREE DROPPED STORAGE", &refill, "DROP TABLE hoard"] {
        client.query(sql).await?;
    }
    Ok(())
}
