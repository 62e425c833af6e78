//! The mixed workload: loads, large updates, index builds, changes of buckets, cached reports,
//! backups and restores, all at once and beside small transactions. It needs Quorate.
//!
//! Each kind of `operations` has clients of its own. They record their writes in the `books`, which
//! an `audit` compares with a snapshot. When the faults have ended, each must succeed once more.

mod audit;
mod books;
mod connection;
mod operations;
pub mod schema;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::time::Duration;

use futures::future::join_all;
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use tokio::sync::watch;

use self::audit::{Audit, Part, check};
use self::books::Books;
use self::connection::{Connection, Failed};
use self::operations::Operation;
use super::migrations::Setting;
use super::tally::by_name;
use crate::runner::terminal_seed;
use crate::runtime::{locked, now, pause};
use crate::server::Server;

/// How long the servers get after the faults, until every kind of operation has succeeded.
pub const RECOVERY_LIMIT: Duration = Duration::from_secs(300);
/// The pause before a client tries again during the recovery.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// The errors that any statement may get beside faults and conflicts.
const PASSING: [&str; 10] =
    ["40001", "40003", "40P01", "55P03", "55006", "57P01", "57P03", "57014", "53000", "72000"];
/// The counter of the operations that have succeeded.
const SUCCEEDED: &str = "ok";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Transfer,
    FewRows,
    Load,
    DeleteLoads,
    IntoLoad,
    LargeUpdate,
    Turn,
    Tickets,
    Audit,
    Report,
    Past,
    Index,
    Buckets,
    Backup,
    Rearrange,
}

/// A client: what it does, its mean pause in milliseconds, and the further errors that it may get.
struct Client(Kind, u64, &'static [&'static str]);

const CLIENTS: [Client; 18] = [
    Client(Kind::Transfer, 200, &[]),
    Client(Kind::Transfer, 200, &[]),
    Client(Kind::FewRows, 200, &["23505"]),
    Client(Kind::Load, 12_000, &["23503", "23505"]),
    Client(Kind::DeleteLoads, 10_000, &[]),
    Client(Kind::IntoLoad, 1_000, &["23503", "23505"]),
    Client(Kind::LargeUpdate, 20_000, &[]),
    Client(Kind::Turn, 2_000, &[]),
    Client(Kind::Turn, 2_000, &[]),
    Client(Kind::Tickets, 400, &[]),
    Client(Kind::Tickets, 400, &[]),
    Client(Kind::Audit, 2_000, &[]),
    Client(Kind::Report, 2_000, &[]),
    // An early moment lies before the tables.
    Client(Kind::Past, 2_000, &["22023", "42P01"]),
    Client(Kind::Index, 20_000, &["42704", "42P07", "55000"]),
    Client(Kind::Buckets, 25_000, &[]),
    Client(Kind::Backup, 60_000, &[]),
    Client(Kind::Rearrange, 4_000, &["22023", "42704", "55000"]),
];

/// The state of the workload.
pub struct Mixed {
    setting: Setting,
    books: Books,
    /// How the operations of each kind have ended.
    counts: Mutex<BTreeMap<Kind, BTreeMap<String, u64>>>,
    /// The clients, by their places, that have not succeeded since the faults ended.
    waiting: Mutex<BTreeSet<usize>>,
    has_calmed: watch::Sender<bool>,
}

impl Mixed {
    /// The state before the first operation.
    pub fn new(setting: Setting) -> Self {
        let is_possible =
            |place: &usize| CLIENTS[*place].0 != Kind::Backup || setting.backup_url.is_some();
        let waiting = Mutex::new((0..CLIENTS.len()).filter(is_possible).collect());
        let has_calmed = watch::Sender::new(false);
        Self { setting, books: Books::default(), counts: Mutex::default(), waiting, has_calmed }
    }

    /// The first violations.
    pub fn findings(&self) -> Vec<String> {
        self.books.findings()
    }

    /// A line for each kind of operation.
    pub fn figures(&self) -> Vec<String> {
        let line = |(kind, counts)| format!("mixed, {kind:?}: {}", by_name(counts));
        locked(&self.counts).iter().map(line).collect()
    }

    /// Says that no more faults come, so that each client ends after its next success.
    pub fn calm(&self) {
        self.has_calmed.send_replace(true);
    }

    async fn calmed(&self) {
        // The sender lives as long as `self`.
        drop(self.has_calmed.subscribe().wait_for(|has_calmed| *has_calmed).await);
    }

    /// Runs all clients, until each has succeeded after [`Self::calm`] or something is found.
    pub async fn work(&self, servers: &[Server], seed: u64) {
        let places = locked(&self.waiting).clone();
        let clients = join_all(places.into_iter().map(|place| self.client(place, servers, seed)));
        let limit = async {
            self.calmed().await;
            let ends = now() + RECOVERY_LIMIT;
            while now() < ends && self.findings().is_empty() {
                pause(RETRY_PAUSE).await;
            }
        };
        tokio::select! {
            _ = clients => return,
            () = limit => {}
        }
        let stuck = Vec::from_iter(locked(&self.waiting).iter().map(|place| CLIENTS[*place].0));
        self.books.expect(!self.findings().is_empty(), || {
            format!("no success for {} s after the faults: {stuck:?}", RECOVERY_LIMIT.as_secs())
        });
    }

    async fn client(&self, place: usize, servers: &[Server], seed: u64) {
        let Client(kind, pause_ms, expected) = CLIENTS[place];
        let mut rng = StdRng::seed_from_u64(terminal_seed(!seed, place));
        let mut kept = None;
        loop {
            let rest = Duration::from_millis(rng.random_range(0..2 * pause_ms));
            let is_last = tokio::time::timeout(rest, self.calmed()).await.is_ok();
            // A client with long pauses changes its server often.
            let stays = rng.random_range(0..10_000) >= pause_ms.min(5_000);
            let result = async {
                let connection = match kept.take().filter(|_| stays) {
                    Some(connection) => connection,
                    None => Connection::open(&servers[rng.random_range(0..servers.len())]).await?,
                };
                self.operate(kind, &connection, &mut rng).await.map(|()| connection)
            }
            .await;
            match result {
                Ok(connection) => {
                    self.count(kind, SUCCEEDED);
                    kept = Some(connection);
                    if is_last {
                        locked(&self.waiting).remove(&place);
                        return;
                    }
                }
                Err(failed) => {
                    self.count(kind, failed.code.as_deref().unwrap_or("connection"));
                    self.judge(&format!("{kind:?}"), &failed, expected);
                    if is_last {
                        eprintln!("after the faults, {kind:?} fails: {}", failed.message);
                        pause(RETRY_PAUSE).await;
                    }
                }
            }
        }
    }

    fn count(&self, kind: Kind, outcome: &str) {
        *locked(&self.counts).entry(kind).or_default().entry(outcome.to_owned()).or_default() += 1;
    }

    /// Reports an error that neither a fault nor a conflict explains.
    fn judge(&self, doing: &str, failed: &Failed, expected: &[&str]) {
        let is_explained = |code: &str| PASSING.contains(&code) || expected.contains(&code);
        self.books.expect(failed.code.as_deref().is_none_or(is_explained), || {
            format!("{doing} failed: {}", failed.message)
        });
    }

    async fn operate(
        &self,
        kind: Kind,
        connection: &Connection,
        rng: &mut StdRng,
    ) -> Result<(), Failed> {
        let mut operation =
            Operation { books: &self.books, setting: &self.setting, connection, rng };
        match kind {
            Kind::Transfer => operation.transfer().await,
            Kind::FewRows => operation.write_few_rows().await,
            Kind::Load => operation.load().await,
            Kind::DeleteLoads => operation.delete_loads().await,
            Kind::IntoLoad => operation.write_into_load().await,
            Kind::LargeUpdate => operation.update_all().await,
            Kind::Turn => operation.take_turn().await,
            Kind::Tickets => operation.draw_tickets().await,
            Kind::Audit => operation.audit().await,
            Kind::Report => operation.report().await,
            Kind::Past => operation.read_past().await,
            Kind::Index => operation.change_index().await,
            Kind::Buckets => operation.change_buckets().await,
            Kind::Backup => operation.back_up_and_restore().await,
            Kind::Rearrange => operation.rearrange().await,
        }
    }

    /// Audits all tables through every server that answers, and then checks the cluster. Returns
    /// whether both were done.
    pub async fn read_at_the_end(&self, servers: &[Server], timeout: Duration) -> bool {
        let audit = async |connection: &Connection| {
            Audit::begin(&self.books, "at the end")
                .read(connection, &Part::ALL)
                .await
                .map(|()| true)
        };
        let audits = servers.iter().map(|server| self.repeat(server, timeout, &audit));
        let audited = join_all(audits).await;
        let Some(first) = audited.iter().position(|is_done| *is_done) else { return false };
        let check_all = async |connection: &Connection| {
            let has_found = !self.findings().is_empty();
            Ok::<_, Failed>(has_found || check(&self.books, connection, "CHECK CLUSTER").await?)
        };
        self.repeat(&servers[first], RECOVERY_LIMIT, &check_all).await
    }

    /// Repeats a step on new connections until it returns true. Returns false after the timeout.
    async fn repeat(
        &self,
        server: &Server,
        timeout: Duration,
        step: &impl AsyncFn(&Connection) -> Result<bool, Failed>,
    ) -> bool {
        let attempts = async {
            loop {
                match async { step(&Connection::open(server).await?).await }.await {
                    Ok(true) => return,
                    Ok(false) => {}
                    Err(failed) => self.judge("the last audit", &failed, &[]),
                }
                pause(RETRY_PAUSE).await;
            }
        };
        tokio::time::timeout(timeout, attempts).await.is_ok()
    }
}
