//! Wallets of tenants in a shard group (rule G1). Money moves within a tenant and between tenants,
//! wallets change their tenant, and buckets are isolated and change in number (G6). Every snapshot
//! has each wallet once, no acknowledged payment is lost, and no payment that was forwarded to its
//! tenant's node is made twice (G3).

use std::sync::Arc;

use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use tokio::task::JoinHandle;

use super::bank::{Bank, STUCK_AFTER};
use super::client::{Client, Failed};
use super::machine::Machine;
use super::runtime;

const TENANTS: i64 = 8;
const WALLETS: i64 = 24;
const CLIENTS: usize = 3;
/// The longest pause of a client between two statements.
const PAUSE_MAX_MS: u64 = 150;

/// The wallets, their ids, their money, those without a tenant or an entry in the primary key, and
/// the payments that were repeated.
const AUDIT: &str = "SELECT count(*), count(DISTINCT id), sum(balance), count(*) FILTER ( \
    WHERE NOT EXISTS (SELECT FROM tenant t WHERE t.id = w.tenant) \
    OR w.tenant IS DISTINCT FROM (SELECT tenant FROM wallet WHERE id = w.id)), \
    (SELECT count(*) - count(DISTINCT number) FROM payment) FROM wallet w";

const PAY: &str = "
    CREATE FUNCTION pay(payer int8, payee int8, number int8) RETURNS void LANGUAGE plpgsql AS $$
    DECLARE source int8; target int8;
    BEGIN
        SELECT min(id) INTO source FROM wallet WHERE tenant = payer;
        SELECT max(id) INTO target FROM wallet WHERE tenant = payee;
        UPDATE wallet SET balance = balance - 1 WHERE tenant = payer AND id = source;
        IF NOT FOUND THEN RAISE 'no source'; END IF;
        UPDATE wallet SET balance = balance + 1 WHERE tenant = payee AND id = target;
        IF NOT FOUND THEN RAISE 'no target'; END IF;
        INSERT INTO payment VALUES (payer, number);
    END $$";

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
        "CREATE TABLE tenant (id int8 PRIMARY KEY) \
         WITH (shard_key = id, shard_group = shop, shard_buckets = 4)",
        "CREATE TABLE wallet (id int8 PRIMARY KEY, tenant int8 REFERENCES tenant, balance int8) \
         WITH (shard_key = tenant, shard_group = shop)",
        "CREATE TABLE payment (tenant int8, number int8) \
         WITH (shard_key = tenant, shard_group = shop)",
        &format!("INSERT INTO tenant SELECT generate_series(0, {TENANTS} - 1)"),
        &format!(
            "INSERT INTO wallet SELECT g, g % {TENANTS}, 0 FROM generate_series(1, {WALLETS}) g"
        ),
        "ALTER TABLE tenant SPLIT INTO 2",
        PAY,
    ] {
        client.query(sql).await.map_err(|why| format!("{sql}: {why}"))?;
    }
    Ok((0..CLIENTS).map(|_| runtime::spawn(work(bank.clone(), rng.random()))).collect())
}

/// The audit, and the number of a client's acknowledged payments that are missing.
fn audit(paid: &[i64]) -> String {
    format!(
        "SELECT *, (SELECT count(*) FROM unnest(ARRAY{paid:?}::int8[]) n \
         WHERE n NOT IN (SELECT number FROM payment)) FROM ({AUDIT}) a"
    )
}

fn change(rng: &mut StdRng, number: i64) -> String {
    let (tenant, other) = (rng.random_range(0..TENANTS), rng.random_range(0..TENANTS));
    let wallet = rng.random_range(1..=WALLETS);
    match rng.random_range(0..20) {
        0 if other < 2 => format!("ALTER TABLE wallet SET (shard_buckets = {})", 2 << (wallet % 3)),
        0 => format!("ALTER TABLE wallet ISOLATE VALUES ({tenant})"),
        1..4 => format!("UPDATE wallet SET tenant = {tenant} WHERE id = {wallet}"),
        4..6 => format!("INSERT INTO wallet VALUES ({wallet}, {tenant}, 1)"),
        6 => format!("DELETE FROM tenant WHERE id = {tenant}"),
        7 => format!("INSERT INTO tenant VALUES ({tenant}) ON CONFLICT DO NOTHING"),
        8..12 => format!("SELECT pay({tenant}, {other}, {number})"),
        _ => format!("SELECT pay({tenant}, {tenant}, {number})"),
    }
}

/// One client. It keeps its session for as long as the node lives.
async fn work(bank: Arc<Bank>, seed: u64) {
    let (mut rng, mut session) = (StdRng::seed_from_u64(seed), None);
    let mut paid = Vec::new();
    while !bank.stopped() {
        bank.pause(rng.random_range(1..PAUSE_MAX_MS)).await;
        let connect = || Client::connect(&bank.up_from(rng.random())?).ok();
        let Some(mut client) = session.take().or_else(connect) else { continue };
        let is_audit = rng.random_range(0..5) == 0;
        let number = rng.random_range(1 << 32..i64::MAX);
        let sql = if is_audit { audit(&paid) } else { change(&mut rng, number) };
        match runtime::within(STUCK_AFTER, client.query(&sql)).await {
            Some(Ok(rows)) if is_audit && rows != [[WALLETS, WALLETS, 0, 0, 0, 0].map(Some)] => {
                bank.trace().violation(format_args!("the audit of wallets finds {rows:?}"));
            }
            Some(Ok(_)) => {
                paid.extend(sql.starts_with("SELECT pay").then_some(number));
                bank.trace().event(format_args!("{sql}: done"));
            }
            Some(Err(Failed::Sql(why))) => bank.trace().event(format_args!("{sql}: {why}")),
            Some(Err(Failed::Broken)) | None => continue,
        }
        session = Some(client);
    }
}
