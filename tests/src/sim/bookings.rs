//! Bookings of rooms under an exclusion constraint (rule K5), at all isolation levels. No snapshot
//! has two bookings of a room that overlap.

use std::sync::Arc;

use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use tokio::task::JoinHandle;

use super::bank::{Bank, STUCK_AFTER};
use super::client::{Client, Failed};
use super::machine::Machine;
use super::runtime;

const CLIENTS: usize = 5;
/// The longest pause of a client, between transactions and within one.
const PAUSE_MAX_MS: u64 = 60;
const LEVELS: [&str; 3] = ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"];
const OVERLAPS: &str = "SELECT count(*) FROM booking a JOIN booking b \
                        ON a.room = b.room AND a.id < b.id AND a.stay && b.stay";

/// Creates the table and starts the clients, which stop with the bank.
///
/// # Errors
/// The table cannot be created.
pub async fn start(
    machine: &Machine,
    bank: &Arc<Bank>,
    rng: &mut StdRng,
) -> Result<Vec<JoinHandle<()>>, String> {
    let up = machine.up().ok_or("the first node is gone")?;
    let mut client = Client::connect(&up).map_err(|why| why.to_string())?;
    let table = "CREATE TABLE booking (id int8 PRIMARY KEY, room int, stay int4range, \
                 EXCLUDE USING gist (room WITH =, stay WITH &&))";
    for sql in [table, "ALTER TABLE booking SPLIT AT VALUES (0)"] {
        client.query(sql).await.map_err(|why| format!("{sql}: {why}"))?;
    }
    Ok((0..CLIENTS).map(|_| runtime::spawn(work(bank.clone(), rng.random()))).collect())
}

async fn work(bank: Arc<Bank>, seed: u64) {
    let mut rng = StdRng::seed_from_u64(seed);
    while !bank.stopped() {
        bank.pause(rng.random_range(1..PAUSE_MAX_MS)).await;
        let up = bank.up_from(rng.random());
        let Some(Ok(mut client)) = up.as_ref().map(Client::connect) else { continue };
        let done = runtime::within(STUCK_AFTER, book(&bank, &mut client, &mut rng)).await;
        bank.trace().event(format_args!("bookings: {done:?}"));
        if let Some(error) =
            client.last_error.filter(|error| error.sqlstate.code().starts_with("XX"))
        {
            bank.trace().violation(format_args!("bookings: {error:?}"));
        }
    }
}

async fn book(bank: &Bank, client: &mut Client, rng: &mut StdRng) -> Result<(), Failed> {
    let (id, room, from) =
        (rng.random::<i64>() / 2, rng.random_range(0..2), rng.random_range(0..30));
    let stay = format!("int4range({from}, {})", from + rng.random_range(1..12));
    let write = match rng.random_range(0..6) {
        0 | 1 => format!("DELETE FROM booking WHERE room = {room} AND stay && {stay}"),
        2 => format!("UPDATE booking SET stay = {stay} WHERE room = {room} AND stay @> {from}"),
        3 => format!("INSERT INTO booking VALUES ({id}, {room}, {stay}) ON CONFLICT DO NOTHING"),
        _ => format!("INSERT INTO booking VALUES ({id}, {room}, {stay})"),
    };
    let level = LEVELS[rng.random_range(0..LEVELS.len())];
    client.query(&format!("BEGIN ISOLATION LEVEL {level}")).await?;
    client.query(&write).await?;
    bank.pause(rng.random_range(1..PAUSE_MAX_MS)).await;
    client.query("COMMIT").await?;
    let overlaps = client.query(OVERLAPS).await?.concat();
    if overlaps != [Some(0)] {
        bank.trace().violation(format_args!("after {write}, {overlaps:?} bookings overlap"));
    }
    Ok(())
}
