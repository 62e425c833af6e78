//! Clients extend rows that have expired while the cluster deletes such rows (rule J3), and
//! timetables on several nodes start the same runs (rule J2).

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::Mutex;
use quorate_gateway::timetable::{Entry, Timetable, Window};
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use tokio::task::JoinHandle;

use super::bank::Bank;
use super::client::{Client, Failed};
use super::machine::Up;
use super::runtime;

const CLIENTS: i64 = 3;
const IDS_PER_CLIENT: i64 = 1_000_000;
/// The rows that a client inserts at a time.
const ROWS: i64 = 4;
const PAUSE_MAX_MS: u64 = 1_500;
/// The seconds before the present one for which a timetable has entries.
const PAST_S: u64 = 100;

/// Creates the table and starts the clients, which stop with the bank.
///
/// # Errors
/// The table cannot be created.
pub(super) async fn start(
    up: &Up,
    bank: &Arc<Bank>,
    rng: &mut StdRng,
) -> Result<Vec<JoinHandle<()>>, Failed> {
    let table = "CREATE TABLE leases (id int8 PRIMARY KEY, until timestamptz) WITH (
        ttl_expiration_expression = 'until', ttl_job_cron = '* * * * * *',
        ttl_delete_batch_size = 2, ttl_delete_rate_limit = 10)";
    Client::connect(up)?.query(table).await?;
    // No slot has two runs, so a job that runs twice makes more rows than there were slots.
    let job = "CREATE TABLE ticks AS SELECT now() AS at; CREATE EXTENSION pg_cron;
        SELECT cron.schedule_in_database('tick', '2 seconds', 'INSERT INTO ticks VALUES (now())',
            'quorate', 'quorate')";
    Client::connect(up)?.query(job).await?;
    let started = Arc::default();
    let mut tasks = Vec::new();
    for client in 0..CLIENTS {
        tasks.push(runtime::spawn(extend(bank.clone(), client * IDS_PER_CLIENT, rng.random())));
        tasks.push(runtime::spawn(schedule(bank.clone(), Arc::clone(&started), rng.random())));
    }
    Ok(tasks)
}

async fn extend(bank: Arc<Bank>, first: i64, seed: u64) {
    let mut rng = StdRng::seed_from_u64(seed);
    let mut extended = BTreeSet::new();
    for from in (first..).step_by(ROWS as usize).take_while(|_| !bank.stopped()) {
        bank.pause(rng.random_range(1..PAUSE_MAX_MS)).await;
        let up = bank.up_from(rng.random());
        let Some(Ok(mut client)) = up.as_ref().map(Client::connect) else { continue };
        let last = from + ROWS - 1;
        let rows = format!("SELECT g, '2000-01-01' FROM generate_series({from}, {last}) g");
        let _ = client.query(&format!("INSERT INTO leases {rows}")).await;
        bank.pause(rng.random_range(1..PAUSE_MAX_MS)).await;
        let update = format!("UPDATE leases SET until = 'infinity' WHERE id = {last} RETURNING id");
        extended.extend(client.query(&update).await.into_iter().flatten().flatten().flatten());
        let surplus =
            "SELECT count(*) - 4 - extract(epoch FROM max(at) - min(at))::int8 / 2 FROM ticks";
        if let Ok(rows) = client.query(surplus).await
            && rows[0][0] > Some(0)
        {
            bank.trace().violation(format_args!("a job has run more often than it was due"));
        }
        let select = format!("SELECT id FROM leases WHERE id BETWEEN {first} AND {last}");
        if let Ok(rows) = client.query(&select).await
            && !bank.a_clock_has_leapt()
            && let Some(id) = extended.iter().find(|id| !rows.contains(&vec![Some(**id)]))
        {
            bank.trace().violation(format_args!("lease {id} was extended, and is deleted"));
        }
    }
}

/// A run that is due in one second.
struct Second(u64);

impl Entry for Second {
    fn id(&self) -> u64 {
        self.0
    }

    fn is_due(&self, window: Window) -> bool {
        window.since < self.0 && self.0 <= window.until
    }
}

/// One timetable after another, on any node and without a claim.
async fn schedule(bank: Arc<Bank>, started: Arc<Mutex<BTreeSet<u64>>>, seed: u64) {
    let mut rng = StdRng::seed_from_u64(seed);
    while !bank.stopped() {
        let up = bank.up_from(rng.random());
        let mut timetable = Timetable::default();
        for _ in 0..rng.random_range(1..5) {
            bank.pause(rng.random_range(1..PAUSE_MAX_MS)).await;
            let Some(up) = &up else { break };
            let kv = up.gateway.kv();
            let now = kv.clock().physical().to_duration().as_secs();
            let run = |Second(second)| {
                if !started.lock().insert(second) {
                    bank.trace().violation(format_args!("the run of second {second} starts twice"));
                }
                async {}
            };
            let seconds = (now.saturating_sub(PAST_S)..=now).map(Second).collect();
            let round = timetable.start_due((kv, "simulated"), seconds, run);
            runtime::unless(up.life.over.cancelled(), round).await;
        }
    }
}
