//! Reads the ledger in the ways that get a certain snapshot (rule R10). Such a read sees every
//! acknowledged transfer, and never fails because of an uncertain version.

use std::sync::Arc;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};

use super::bank::{Bank, STUCK_AFTER};
use super::client::{Client, Failed};
use super::runtime;

const LEDGER: &str = "SELECT id FROM ledger";
const ACCOUNTS: &str = "SELECT id FROM accounts";
/// The statements before the one that returns the ledger, and that one.
const READS: [(&[&str], &str); 6] = [
    (&["BEGIN READ ONLY", ACCOUNTS], LEDGER),
    (&["BEGIN READ ONLY", "SELECT 1"], LEDGER),
    (&["SET quorate.certain_snapshots = on", "BEGIN", "SELECT sum(balance) FROM accounts"], LEDGER),
    (&["BEGIN", "DECLARE c CURSOR FOR SELECT id FROM ledger"], "FETCH ALL FROM c"),
    (&["BEGIN ISOLATION LEVEL READ COMMITTED", ACCOUNTS], LEDGER),
    (&[], LEDGER),
];
/// The longest pause between two reads.
const PAUSE_MAX_MS: u64 = 100;

/// Reads until the bank stops.
pub async fn work(bank: Arc<Bank>, seed: u64) {
    let mut rng = StdRng::seed_from_u64(seed);
    while !bank.stopped() {
        let read = runtime::within(STUCK_AFTER, read(&bank, &mut rng)).await;
        // The faults break some reads for other reasons.
        if let Some(Err(Failed::Sql(error))) = read
            && error.message.contains("uncertainty")
        {
            bank.trace().violation(format_args!("a reader has failed: {:?}", error.detail));
        }
        bank.pause(rng.random_range(1..PAUSE_MAX_MS)).await;
    }
}

async fn read(bank: &Bank, rng: &mut StdRng) -> Result<(), Failed> {
    let up = bank.up_from(rng.random()).ok_or(Failed::Broken)?;
    let (before, query) = READS[rng.random_range(0..READS.len())];
    let acknowledged = bank.outcomes_before(Duration::MAX).acknowledged.len();
    let mut client = Client::connect(&up)?;
    for statement in before {
        client.query(statement).await?;
    }
    let seen = client.query(query).await?.len();
    if seen < acknowledged && !bank.a_clock_has_leapt() {
        let what =
            format_args!("after {before:?} a reader sees {seen} of {acknowledged} transfers");
        bank.trace().violation(what);
    }
    Ok(())
}
