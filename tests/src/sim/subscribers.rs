//! Workers take a subscription from each other at any time, and apply a stream of numbered changes
//! (rule O6). Each change below the progress must be there once, and no other.

use std::sync::Arc;

use quorate_gateway::subscriptions::{Definition, Progress, Subscription, Worker};
use quorate_kvclient::Txn;
use quorate_planner::catalog::ObjectId;
use quorate_planner::error::SqlResult;
use quorate_planner::kv::{KvTxn as _, ScanRequest, Span, WriteOp};
use quorate_txn::keys::{SystemClass, system_key};
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};

use super::bank::Bank;
use super::machine::Up;
use super::runtime;

/// The applied changes lie in a class of keys that nothing else stores under.
const CHANGES: SystemClass = SystemClass::AdvisoryLocks;
const PREFIX: &[u8] = b"\xffapplied";
/// The longest pause between two steps.
const PAUSE_MAX_MS: u64 = 300;

fn definition() -> Definition {
    Definition {
        id: ObjectId(1),
        database: ObjectId(0),
        name: String::from("simulated"),
        owner: ObjectId(0),
        connection: String::new(),
        password: None,
        publications: Vec::new(),
        slot: None,
        is_enabled: false,
        disables_on_error: false,
        stop: None,
        chunk_bytes: None,
    }
}

/// Takes the subscription, whether or not its worker is alive.
async fn take_over(up: &Up, claim: u64) -> SqlResult<Progress> {
    let take = |stored: &mut Option<Subscription>| {
        let stored = stored.get_or_insert_with(|| Subscription::new(definition()));
        stored.hand_over(Some(Worker {
            claim,
            node: 0,
            epoch: 0,
            seen_at: up.gateway.kv().clock().now(),
        }));
        Ok(stored.progress)
    };
    up.gateway.subscriptions.change((ObjectId(0), "simulated"), take).await
}

/// The positions of the applied changes.
async fn applied(txn: &Txn) -> SqlResult<Vec<u64>> {
    let mut left = Some(Span::of_prefix(system_key(CHANGES, PREFIX)));
    let mut found = Vec::new();
    while let Some(span) = left {
        let page = txn.scan(ScanRequest::all(span)).await?;
        let positions = page.rows.iter().filter_map(|(_, value)| value.first_chunk().copied());
        found.extend(positions.map(u64::from_be_bytes));
        left = page.resume;
    }
    Ok(found)
}

/// One worker, until it fails or has applied some changes.
async fn apply(bank: &Bank, up: &Up, rng: &mut StdRng) -> SqlResult<()> {
    let claim = rng.random();
    let mut progress = take_over(up, claim).await?;
    for _ in 0..rng.random_range(1..10) {
        bank.pause(rng.random_range(1..PAUSE_MAX_MS)).await;
        let txn = Txn::begin(up.gateway.kv().clone(), true);
        let before = applied(&txn).await?;
        let position = progress.position.to_be_bytes();
        let key = system_key(CHANGES, &[PREFIX, &position, &claim.to_be_bytes()].concat());
        txn.write(WriteOp::put(key, position.to_vec()))?;
        let next = Progress { position: progress.position + 1, ..progress };
        definition().advance(&txn, [progress, next]).await?;
        txn.commit_writes().await?;
        if !before.iter().copied().eq(0..progress.position) {
            let position = progress.position;
            bank.trace().violation(format_args!("change {position} is applied after {before:?}"));
        }
        progress = next;
    }
    Ok(())
}

/// One worker after another, until the bank stops.
pub(super) async fn work(bank: Arc<Bank>, seed: u64) {
    let mut rng = StdRng::seed_from_u64(seed);
    while !bank.stopped() {
        if let Some(up) = bank.up_from(rng.random()) {
            runtime::unless(up.life.over.cancelled(), apply(&bank, &up, &mut rng)).await;
        }
        bank.pause(rng.random_range(1..PAUSE_MAX_MS * 4)).await;
    }
}
