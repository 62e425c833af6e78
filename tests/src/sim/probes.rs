//! Clients at one healthy node, for each kind of work. They measure how long their work stalls.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::future::join_all;
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use super::budgets::{Stall, Work};
use super::client::{Client, Failed};
use super::machine::{Machine, Up};
use super::{runtime, system};

/// A client gives up after this time, which is longer than any budget.
pub(super) const PATIENCE: Duration = Duration::from_secs(30);
/// The pause before failed work is tried again.
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// In place of a statement: the client idles for [`IDLE_TIME`], which does not count as a stall.
const IDLE: &str = "";
/// Longer than an epoch lasts without a renewal.
const IDLE_TIME: Duration = Duration::from_secs(4);

const TABLES: [&str; 12] = [
    "CREATE TABLE probed (k int PRIMARY KEY, v int)",
    "INSERT INTO probed SELECT k, 0 FROM generate_series(1, 20) k",
    "CREATE TABLE spread (k int PRIMARY KEY, v int)",
    "INSERT INTO spread VALUES (1, 0), (101, 0)",
    "ALTER TABLE spread SPLIT AT VALUES (100)",
    "CREATE SEQUENCE drawn",
    "CREATE TABLE altered (k int PRIMARY KEY)",
    "CREATE TABLE truncated (k int PRIMARY KEY)",
    "CREATE TABLE locked (k int PRIMARY KEY)",
    "CREATE TABLE held (k int PRIMARY KEY)",
    "CREATE TABLE copied (k int PRIMARY KEY, v int) WITH (reference = true)",
    "INSERT INTO copied VALUES (1, 0)",
];

/// One kind of work.
struct Probe {
    name: &'static str,
    work: Work,
    /// The mean pause between two rounds of a client.
    pause_ms: u64,
    clients: u64,
    /// The statements of a round. `$n` is a new number, and `$client` that of the client.
    script: &'static [&'static str],
}

const fn probe(
    name: &'static str,
    work: Work,
    pause_ms: u64,
    script: &'static [&'static str],
) -> Probe {
    Probe { name, work, pause_ms, clients: 1, script }
}

static PROBES: [Probe; 18] = [
    probe("read by key", Work::Rows, 100, &["SELECT v FROM probed WHERE k = 1"]),
    // Writers that waited for a connection one after the other would exceed their budget.
    Probe {
        clients: 8,
        ..probe("write", Work::Rows, 800, &["UPDATE probed SET v = $n WHERE k = 10 + $client"])
    },
    probe("block", Work::Rows, 400, &["BEGIN", "UPDATE probed SET v = $n WHERE k = 2", "COMMIT"]),
    probe("two ranges", Work::Rows, 400, &["UPDATE spread SET v = $n WHERE k IN (1, 101)"]),
    probe("read only", Work::Rows, 400, &["BEGIN READ ONLY", "TABLE spread", "COMMIT"]),
    probe("nextval", Work::Rows, 400, &["SELECT nextval('drawn')"]),
    probe("notify", Work::Rows, 400, &["NOTIFY probed"]),
    probe(
        "prepared transaction",
        Work::Rows,
        800,
        &[
            "BEGIN",
            "INSERT INTO probed VALUES (100 + $n, 0)",
            "PREPARE TRANSACTION 'probe $n'",
            "COMMIT PREPARED 'probe $n'",
        ],
    ),
    probe(
        "long block",
        Work::Rows,
        100,
        &[
            "BEGIN ISOLATION LEVEL READ COMMITTED",
            "UPDATE probed SET v = v + 1 WHERE k = 3",
            IDLE,
            "COMMIT",
        ],
    ),
    probe(
        "advisory lock",
        Work::Rows,
        400,
        &["SELECT pg_advisory_lock($n)", "SELECT pg_advisory_unlock($n)"],
    ),
    probe(
        "create and drop",
        Work::Gateways,
        3_000,
        &["CREATE TABLE t$n (k int)", "DROP TABLE t$n"],
    ),
    probe("add column", Work::Gateways, 2_000, &["ALTER TABLE altered ADD COLUMN c$n int"]),
    probe("read beside it", Work::Gateways, 400, &["SELECT k FROM altered WHERE k = 1"]),
    probe("truncate", Work::Gateways, 3_000, &["TRUNCATE truncated"]),
    probe("lock table", Work::Gateways, 800, &["BEGIN", "LOCK locked IN EXCLUSIVE MODE", "COMMIT"]),
    probe("temporary", Work::Gateways, 3_000, &["CREATE TEMP TABLE t$n (k int)", "DROP TABLE t$n"]),
    probe("reference table", Work::Gateways, 4_000, &["UPDATE copied SET v = $n WHERE k = 1"]),
    probe("activity", Work::Gateways, 3_000, &["SELECT count(*) FROM pg_stat_activity"]),
];

/// The locks that a session holds when its node fails.
const HOLDS: [&str; 4] = [
    "SELECT pg_advisory_lock(0)",
    "BEGIN",
    "LOCK held IN EXCLUSIVE MODE",
    "UPDATE probed SET v = 1 WHERE k = 5",
];

/// The work that needs those locks.
static TAKERS: [Probe; 3] = [
    probe("held row", Work::Gateways, 0, &["UPDATE probed SET v = 2 WHERE k = 5"]),
    probe("held table", Work::Gateways, 0, &["INSERT INTO held VALUES ($n)"]),
    probe(
        "held advisory lock",
        Work::HeldAdvisoryLock,
        0,
        &["SELECT pg_advisory_lock(0)", "SELECT pg_advisory_unlock(0)"],
    ),
];

/// The session of a probe.
struct Prober {
    probe: &'static Probe,
    number: u64,
    client: Client,
    numbers: Arc<AtomicU64>,
    /// How long it has idled on purpose.
    idled: Duration,
    errors: BTreeSet<String>,
}

impl Prober {
    fn new(
        probe: &'static Probe,
        number: u64,
        up: &Up,
        numbers: &Arc<AtomicU64>,
    ) -> Result<Self, String> {
        Ok(Self {
            probe,
            number,
            client: Client::connect(up).map_err(|why| why.to_string())?,
            numbers: numbers.clone(),
            idled: Duration::ZERO,
            errors: BTreeSet::new(),
        })
    }

    async fn attempt(&mut self) -> Result<(), Failed> {
        let fresh = self.numbers.fetch_add(1, Ordering::Relaxed).to_string();
        for sql in self.probe.script {
            if *sql == IDLE {
                runtime::pause(IDLE_TIME).await;
                self.idled += IDLE_TIME;
                continue;
            }
            let sql = sql.replace("$n", &fresh).replace("$client", &self.number.to_string());
            self.client.query(&sql).await?;
        }
        Ok(())
    }

    async fn succeed(&mut self) {
        while let Err(why) = self.attempt().await {
            self.errors.insert(why.to_string());
            // Outside a block it only warns.
            let _ = self.client.query("ROLLBACK").await;
            runtime::pause(RETRY_PAUSE).await;
        }
    }

    /// The time until the work has succeeded once more.
    async fn round(&mut self) -> Duration {
        let began = system::now();
        self.idled = Duration::ZERO;
        match runtime::within(PATIENCE, Box::pin(self.succeed())).await {
            Some(()) => (system::now() - began).saturating_sub(self.idled),
            None => PATIENCE,
        }
    }

    async fn work(mut self, stop: CancellationToken, seed: u64) -> Stall {
        let mut rng = StdRng::seed_from_u64(seed);
        let Probe { name, work, pause_ms, .. } = *self.probe;
        let mut longest = Duration::ZERO;
        while !stop.is_cancelled() && longest < PATIENCE {
            let rest = Duration::from_millis(rng.random_range(pause_ms / 2..pause_ms * 3 / 2));
            runtime::unless(stop.cancelled(), runtime::pause(rest)).await;
            longest = longest.max(self.round().await);
        }
        Stall { name, work, longest, errors: self.errors }
    }
}

/// The clients at work.
pub(super) struct Probes {
    clients: Vec<JoinHandle<Stall>>,
    stop: CancellationToken,
}

impl Probes {
    /// Creates their tables.
    pub(super) async fn open(up: &Up) -> Result<(), String> {
        session(up, &TABLES).await.map(drop)
    }

    /// Starts the clients. The first round of each is not measured.
    pub(super) async fn start(up: &Up, rng: &mut StdRng) -> Result<Self, String> {
        let numbers = Arc::new(AtomicU64::new(1));
        let mut probers = Vec::new();
        for probe in &PROBES {
            for number in 0..probe.clients {
                probers.push(Prober::new(probe, number, up, &numbers)?);
            }
        }
        for prober in probers.iter_mut().filter(|prober| !prober.probe.script.contains(&IDLE)) {
            let name = prober.probe.name;
            Box::pin(prober.attempt()).await.map_err(|why| format!("{name}: {why}"))?;
        }
        let stop = CancellationToken::new();
        let start = |prober: Prober| runtime::spawn(prober.work(stop.clone(), rng.random()));
        let clients = probers.into_iter().map(start).collect();
        Ok(Self { clients, stop })
    }

    /// Starts one round of the work that needs the locks of [`hold_locks`].
    pub(super) fn take_held_locks(&mut self, up: &Up) -> Result<(), String> {
        for probe in &TAKERS {
            let mut prober = Prober::new(probe, 0, up, &Arc::default())?;
            self.clients.push(runtime::spawn(async move {
                let longest = prober.round().await;
                Stall { name: probe.name, work: probe.work, longest, errors: prober.errors }
            }));
        }
        Ok(())
    }

    /// Lets each client complete its round, or do a last one. Returns a stall for each probe.
    pub(super) async fn finish(self) -> Vec<Stall> {
        self.stop.cancel();
        let mut stalls: Vec<Stall> = Vec::new();
        // A panic has ended the process already.
        for stall in join_all(self.clients).await.into_iter().flatten() {
            match stalls.last_mut().filter(|last| last.name == stall.name) {
                Some(last) => {
                    last.longest = last.longest.max(stall.longest);
                    last.errors.extend(stall.errors);
                }
                None => stalls.push(stall),
            }
        }
        stalls
    }
}

/// A session that has run these statements.
pub(super) async fn session(up: &Up, statements: &[&str]) -> Result<Client, String> {
    let mut client = Client::connect(up).map_err(|why| why.to_string())?;
    for sql in statements {
        Box::pin(client.query(sql)).await.map_err(|why| format!("{sql}: {why}"))?;
    }
    Ok(client)
}

/// A session with an advisory lock, a table lock and a row lock.
pub(super) async fn hold_locks(up: &Up) -> Result<Client, String> {
    session(up, &HOLDS).await
}

/// Returns when a write through this machine has succeeded.
pub(super) async fn write_at(machine: &Machine) {
    loop {
        if let Some(Ok(mut client)) = machine.up().as_ref().map(Client::connect)
            && client.query("UPDATE probed SET v = 0 WHERE k = 4").await.is_ok()
        {
            return;
        }
        runtime::pause(RETRY_PAUSE).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sim::budgets;
    use crate::sim::scenario::Outage;

    #[test]
    fn a_client_that_gives_up_is_over_every_budget() {
        for (outage, _) in Outage::NAMED {
            for probe in PROBES.iter().chain(&TAKERS) {
                assert!(budgets::of(&[outage, outage], probe.work) < PATIENCE, "{outage:?}");
            }
        }
    }
}
