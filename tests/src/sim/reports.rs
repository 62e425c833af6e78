//! Sums up the bank's tables beside their data, so that the column cache serves old and new
//! snapshots (rule S9). The engine compares each read of a block with the rows; this client
//! compares the sums with the rows that it gets itself.
//!
//! It also reads the ledger through a copy of its snapshot on another node, as the stages of a
//! large query do (rule R8).

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_kvclient::Txn;
use quorate_kvclient::statement_info::StatementInfo;
use quorate_planner::error::SqlResult;
use quorate_planner::kv::{KvTxn as _, ScanRequest, Span, Unread};
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};

use super::bank::{Bank, STUCK_AFTER};
use super::client::{Client, Failed};
use super::runtime;

const COLUMNS: [(&str, &str); 3] = [("accounts", "balance"), ("ledger", "payer"), ("ledger", "id")];
/// The longest pause between two reports of one snapshot.
const PAUSE_MAX_MS: u64 = 600;
const COPIES_PER_REPORT: usize = 8;

/// Reports until the bank stops.
pub async fn work(bank: Arc<Bank>, seed: u64) {
    let mut rng = StdRng::seed_from_u64(seed);
    while !bank.stopped() {
        // The faults break some transactions.
        let _ = runtime::within(STUCK_AFTER, report(&bank, &mut rng)).await;
        for _ in 0..COPIES_PER_REPORT {
            let _ = runtime::within(STUCK_AFTER, read_through_copy(&bank, &mut rng)).await;
        }
        bank.pause(PAUSE_MAX_MS).await;
    }
}

async fn keys_in(txn: &Txn, spans: &[Span]) -> SqlResult<Vec<Bytes>> {
    let mut unread = Unread::new(spans.to_vec());
    let mut keys = Vec::new();
    while let Some(span) = unread.pop() {
        let page = txn.scan(ScanRequest::all(span)).await?;
        keys.extend(page.rows.into_iter().map(|(key, _)| key));
        unread.resume(page.resume);
    }
    Ok(keys)
}

/// The copy must see each acknowledged transfer. Once its reads are accepted, the transaction must
/// see the same rows at any timestamp that it can move to.
async fn read_through_copy(bank: &Bank, rng: &mut StdRng) -> Option<()> {
    let gateway = bank.up_from(rng.random())?;
    let worker = bank.up_from(rng.random())?;
    let catalog = gateway.gateway.catalog().current();
    let spans = catalog.tables().find(|table| table.name.local() == "ledger")?.row_spans();
    let acknowledged = bank.outcomes_before(Duration::MAX).acknowledged.len();
    let txn = Txn::begin(gateway.gateway.kv().clone(), true).statement(StatementInfo::default());
    let (copy, read_ts) = txn.snapshot_copy(&spans, &[gateway.node.id()]).await.ok()?;
    let copy = Txn::of_copy(worker.gateway.kv().clone(), &copy).ok()?;
    let copied = keys_in(&copy, &spans).await.ok()?;
    txn.accept_shared(&spans, read_ts).ok().filter(|is_accepted| *is_accepted)?;
    // A node that has crashed answers nobody.
    if gateway.life.over.is_cancelled() || worker.life.over.is_cancelled() {
        return None;
    }
    if copied.len() < acknowledged && !bank.a_clock_has_leapt() {
        let seen = copied.len();
        bank.trace().violation(format_args!("a copy sees {seen} of {acknowledged} transfers"));
    }
    runtime::pause(Duration::from_millis(rng.random_range(0..40))).await;
    txn.pass_uncertainty().await.ok()?;
    if keys_in(&txn, &spans).await.ok()? != copied && !gateway.life.over.is_cancelled() {
        bank.trace().violation(format_args!("a transaction sees other rows than its copy"));
    }
    Some(())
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
