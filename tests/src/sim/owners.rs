//! Owners take a task from each other at any time, and write numbered rows under their claims (rule
//! J1). The rows of earlier epochs must not change once a later one has begun.

use std::sync::Arc;

use quorate_kvclient::Txn;
use quorate_kvclient::claims::{self, Claim};
use quorate_kvclient::internal::write_all;
use quorate_planner::error::SqlResult;
use quorate_planner::kv::{Span, WriteOp};
use quorate_txn::keys::{SystemClass, system_key};
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};

use super::bank::Bank;
use super::machine::Up;
use super::runtime;

const TASK: &str = "simulated";
/// The longest pause between two steps.
const PAUSE_MAX_MS: u64 = 300;

/// The rows lie in a class of keys that nothing else stores under.
fn key(epoch: u64, step: u8) -> bytes::Bytes {
    let rest = [&b"\xffowned"[..], &epoch.to_be_bytes(), &[step]].concat();
    system_key(SystemClass::AdvisoryLocks, &rest)
}

/// One owner, until it fails or has written some rows.
async fn own(bank: &Bank, up: &Up, rng: &mut StdRng) -> SqlResult<()> {
    let kv = up.gateway.kv();
    let txn = Txn::begin(kv.clone(), true);
    let claim = Claim::take(&txn, TASK, Claim::all(&txn).await?.get(TASK), up.node.id())?;
    txn.commit_writes().await?;
    let epoch = claim.epoch;
    let earlier = async || {
        let span = Span::new(key(0, 0), key(epoch, 0));
        Txn::begin(kv.clone(), true).scan_all(span).await.map(|rows| rows.len())
    };
    let at_takeover = earlier().await?;
    for step in 0..rng.random_range(1..10) {
        bank.pause(rng.random_range(1..PAUSE_MAX_MS)).await;
        let row = WriteOp::put(key(epoch, step), Vec::new());
        claims::under(Some(claim.clone()), write_all(kv, vec![row])).await?;
        if earlier().await? != at_takeover {
            bank.trace()
                .violation(format_args!("an owner before epoch {epoch} has committed late"));
        }
    }
    Ok(())
}

/// One owner after another, until the bank stops.
pub(super) async fn work(bank: Arc<Bank>, seed: u64) {
    let mut rng = StdRng::seed_from_u64(seed);
    while !bank.stopped() {
        if let Some(up) = bank.up_from(rng.random()) {
            runtime::unless(up.life.over.cancelled(), own(&bank, &up, &mut rng)).await;
        }
        bank.pause(rng.random_range(1..PAUSE_MAX_MS * 4)).await;
    }
}
