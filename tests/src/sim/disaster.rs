//! Two machines are lost for good under load, and an operator recovers the cluster (rule U1).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_proto::{NodeService, Timestamp, pb};
use quorate_recovery::{Dial, Recovery, RecoveryError};
use quorate_shard::engine::Cf;
use quorate_txn::keys::{Pretty, table_and_index};
use quorate_txn::state::Version;
use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;
use rand::{Rng as _, SeedableRng as _};

use super::bank::Bank;
use super::client::Client;
use super::faults::Faults;
use super::machine::Machine;
use super::run::{everywhere, start, until};
use super::scenario::Fault;
use super::{runtime, system, watch};

/// The machines that are lost, and those that replace them.
pub(super) const LOST: usize = 2;
const WRITERS: u64 = 4;
const NOTES: &str = "CREATE TABLE notes (id bigserial PRIMARY KEY, account bigint);
    CREATE INDEX ON notes (account)";

async fn write_on(bank: Arc<Bank>, seed: u64) {
    let mut rng = StdRng::seed_from_u64(seed);
    while !bank.stopped() {
        runtime::pause(Duration::from_millis(rng.random_range(1..80))).await;
        let Some(Ok(mut client)) = bank.up_from(rng.random()).as_ref().map(Client::connect) else {
            continue;
        };
        let id = rng.random_range(1..=bank.accounts());
        let text = format!(
            "UPDATE accounts SET balance = balance + 1 WHERE id = {id};
             INSERT INTO notes (account) VALUES ({id})"
        );
        // Any outcome will do: the check looks at what the survivors have applied.
        let _ = client.query(&text).await;
    }
}

/// The newest version of each row that any of these machines has applied. Nothing deletes rows.
fn applied(machines: &[Arc<Machine>]) -> BTreeMap<Bytes, Timestamp> {
    let mut newest = BTreeMap::new();
    for up in machines.iter().filter_map(|machine| machine.up()) {
        let snapshot = up.node.ranges().engine.snapshot();
        let mut rows = snapshot.iter(Cf::Latest, &[], &[]);
        rows.seek_first();
        rows.take_while(false, &mut |key, value| {
            if let (Some(_), Ok(version)) = (table_and_index(key), Version::decode(value)) {
                let known = newest.entry(Bytes::copy_from_slice(key)).or_default();
                *known = version.commit_ts.max(*known);
            }
            true
        });
    }
    newest
}

async fn survey(survivors: &[Arc<Machine>]) -> Result<Recovery, RecoveryError> {
    let machines = survivors.to_vec();
    let dial: Arc<Dial> = Arc::new(move |node: &pb::NodeInfo| {
        let machine = machines.iter().find(|machine| machine.number as u64 == node.node_id)?;
        Some(machine.up()?.node as Arc<dyn NodeService>)
    });
    let first = pb::NodeInfo { node_id: survivors[0].number as u64, ..Default::default() };
    Recovery::survey(&first, dial).await
}

async fn recover(survivors: &[Arc<Machine>], lost: &[u64]) -> Result<(), RecoveryError> {
    survey(survivors).await?.carry_out(lost).await.map(drop)
}

/// Runs the command, interrupts it and crashes a survivor, and repeats it until it succeeds.
async fn recover_in_attempts(
    faults: &mut Faults,
    survivors: &[Arc<Machine>],
    lost: &[u64],
) -> Result<(), String> {
    let patience = Duration::from_millis(faults.rng.random_range(0..1_500));
    let _ = runtime::within(patience, recover(survivors, lost)).await;
    if let Some(life) = survivors[faults.rng.random_range(0..survivors.len())].life() {
        life.end_after(faults.rng.random_range(1..20));
    }
    let mut outcome = Ok(());
    for _ in 0..30 {
        runtime::pause(Duration::from_millis(500)).await;
        survivors.iter().filter_map(|machine| machine.life()).for_each(|life| life.spare());
        outcome = recover(survivors, lost).await;
        faults.trace.event(format_args!("the recovery without {lost:?}: {outcome:?}"));
        if outcome.is_ok() {
            break;
        }
    }
    outcome.map_err(|why| format!("the recovery fails: {why}"))
}

/// Runs the scenario on a cluster that is up. `spares` have not joined yet.
pub(super) async fn run(
    mut faults: Faults,
    spares: &[Arc<Machine>],
    lasts: Duration,
) -> Result<(), String> {
    let (bank, mut survivors) = (faults.bank.clone(), faults.machines.clone());
    let up = survivors[0].up().ok_or("the first node is gone")?;
    let mut client = Client::connect(&up).map_err(|why| why.to_string())?;
    client.query(NOTES).await.map_err(|why| format!("no notes: {why}"))?;
    for _ in 0..WRITERS {
        runtime::spawn(write_on(bank.clone(), faults.rng.random()));
    }
    let ends = system::now() + lasts;
    let [splits, merges] = [(); 2].map(|()| StdRng::seed_from_u64(faults.rng.random()));
    runtime::spawn(faults.split_until(splits, ends + Duration::from_secs(1)));
    runtime::spawn(faults.merge_until(merges, ends + Duration::from_secs(1)));
    survivors.shuffle(&mut faults.rng);
    let lost = survivors.split_off(survivors.len() - LOST);
    survivors.sort_by_key(|machine| machine.number);
    faults.inject(&[(Fault::MoveLead, 1)], ends - lasts / 8).await;
    if faults.rng.random() {
        // This survivor misses the last splits and merges.
        lost.iter().for_each(|machine| faults.net.cut(machine.number, survivors[0].number));
    }
    runtime::pause(ends.saturating_sub(system::now())).await;
    lost.iter().for_each(|machine| machine.lose());
    faults.cease();
    bank.stop();
    let before = applied(&survivors);
    runtime::pause(Duration::from_secs(3)).await;
    if survey(&survivors).await.is_ok_and(|found| found.preview().ranges.is_empty()) {
        // The command then changes nothing, and the silent nodes may return.
        faults.trace.event(format_args!("no range has lost its majority"));
        return Ok(());
    }
    let ids = Vec::from_iter(lost.iter().map(|machine| machine.number as u64));
    recover_in_attempts(&mut faults, &survivors, &ids).await?;
    until("every range is led again", || watch::all_led(&survivors).then_some(())).await?;
    let after = applied(&survivors);
    if let Some((key, _)) = before.iter().find(|(key, ts)| after.get(*key) < Some(ts)) {
        return Err(format!("a commit that a survivor had applied is lost at {}", Pretty(key)));
    }
    futures::future::join_all(lost.iter().map(|machine| machine.come_back())).await;
    for machine in spares {
        start(machine).await?;
        survivors.push(machine.clone());
    }
    until("every range is on three machines", || everywhere(&survivors)).await?;
    let up = survivors[0].up().ok_or("the first survivor is gone")?;
    let mut client = Client::connect(&up).map_err(|why| why.to_string())?;
    for text in ["INSERT INTO notes SELECT FROM generate_series(1, 99)", "CREATE TABLE t (n int)"] {
        client.query(text).await.map_err(|why| format!("after the recovery, {text}: {why}"))?;
    }
    until("replicas are at rest", || watch::at_rest(&survivors).then_some(())).await?;
    watch::agree(&survivors)
}
