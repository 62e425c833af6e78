//! The workload of migrations: clients write rows while others move them with schema changes. Every
//! acknowledged row and value must exist exactly once, in copies and restores too. Beside that,
//! clients draw tickets under locks and numbers from a sequence.
//!
//! `moves` has the schema changes, `step` sends a transaction, and `books` knows what must exist.

mod books;
mod moves;
mod step;

pub use step::Step;

use std::sync::Mutex;
use std::sync::atomic::{AtomicI64, Ordering};

use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;

use self::books::Books;
use super::constraints::Progress;
use super::session::ClientOutcome;
use crate::args::Isolation;
use crate::runtime::locked;

/// The table whose rows move into the archive.
const QUEUE: &str = "quorate_verify_queue";
/// The rows of its partitions move into the archive.
const EVENTS: &str = "quorate_verify_events";
const ARCHIVE: &str = "quorate_verify_archive";
/// The table that is rewritten and replaced.
const RECORDS: &str = "quorate_verify_records";
/// A table whose rows are locked, or that is locked as a whole.
const GATES: &str = "quorate_verify_gates";
const TICKETS: &str = "quorate_verify_tickets";
/// The sequence of a column of [`TICKETS`].
const NUMBERS: &str = "quorate_verify_tickets_place_seq";
/// The start of the names of copied databases.
pub const COPIES: &str = "quorate_verify_copy_";

/// The tables.
pub const TABLES: [&str; 6] = [QUEUE, EVENTS, ARCHIVE, RECORDS, GATES, TICKETS];

const PARTITIONS: i64 = 2;
const COLUMNS: &str = "id bigint PRIMARY KEY, value bigint";

/// The classes of errors that no statement of the workload may get.
const UNEXPECTED_CLASSES: [&str; 5] = ["0A", "21", "22", "42", "XX"];
/// The most findings that are kept.
const FINDINGS_MAX: usize = 5;

/// The statements that create the tables.
pub fn schema() -> Vec<String> {
    let tables = [
        format!("CREATE TABLE {QUEUE} ({COLUMNS})"),
        format!(
            "CREATE TABLE {EVENTS} (id bigint, value bigint, part bigint) PARTITION BY LIST (part)"
        ),
        format!("CREATE TABLE {ARCHIVE} (id bigint, value bigint)"),
        format!("CREATE TABLE {RECORDS} ({COLUMNS})"),
        format!("CREATE TABLE {GATES} (id bigint UNIQUE DEFERRABLE INITIALLY DEFERRED)"),
        format!("CREATE TABLE {TICKETS} (gate bigint, number bigint, place bigserial)"),
        format!("INSERT INTO {GATES} VALUES (0)"),
    ];
    tables.into_iter().chain((0..PARTITIONS).map(moves::create_partition)).collect()
}

/// The statements that put the tables into different ranges.
pub fn splits() -> Vec<String> {
    [QUEUE, RECORDS].map(|table| format!("ALTER TABLE {table} SPLIT AT VALUES (0)")).into()
}

/// What a transaction does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Inserts a row into the queue.
    Enqueue,
    /// Inserts a row into a partition.
    AddEvent,
    /// Inserts a record.
    AddRecord,
    /// Changes the value of a record.
    Update,
    /// Locks the queue, copies it into the archive, and truncates it.
    Archive,
    /// Detaches a partition, copies it into the archive, and replaces it.
    Detach,
    /// Adds a column to the records, fills it, and drops the old one.
    SwapColumn,
    /// Renames the records, copies them into a new table, and drops the old one.
    SwapTable,
    /// Changes the type of a column.
    Rewrite,
    /// Sets or removes a shard key.
    Reshard,
    /// Rebuilds an index while the check of a duplicate is pending.
    Reindex,
    /// Copies the database, and audits the copy.
    Template,
    /// Backs the database up, restores it under another name, and audits that.
    Restore,
    /// Takes a lock, reads the last ticket, and inserts the next.
    Ticket,
    /// Takes the next value of the sequence.
    Number,
    /// Reads all rows.
    Audit,
}

/// All kinds, each with its weight.
pub const EVERYTHING: &[(Kind, u32)] = &[
    (Kind::Enqueue, 24),
    (Kind::AddEvent, 16),
    (Kind::AddRecord, 24),
    (Kind::Update, 12),
    (Kind::Archive, 3),
    (Kind::Detach, 1),
    (Kind::SwapColumn, 1),
    (Kind::SwapTable, 1),
    (Kind::Rewrite, 1),
    (Kind::Reshard, 1),
    (Kind::Reindex, 1),
    (Kind::Template, 1),
    (Kind::Restore, 1),
    (Kind::Ticket, 12),
    (Kind::Number, 8),
    (Kind::Audit, 3),
];

/// What the workload knows of the servers.
#[derive(Clone, Debug, Default)]
pub struct Setting {
    /// Other servers get only the transactions that are safe in PostgreSQL.
    pub is_quorate: bool,
    /// The database of the tables.
    pub database: String,
    /// Where the servers can write backups.
    pub backup_url: Option<String>,
}

/// The state that the clients share.
pub struct Migrations {
    setting: Setting,
    /// The last number that was used for a row or a copy.
    numbers: AtomicI64,
    /// The greatest value that the sequence has returned.
    greatest_drawn: AtomicI64,
    books: Mutex<Books>,
    progress: Mutex<Progress>,
}

impl Migrations {
    /// The state before the first transaction.
    pub fn new(setting: Setting) -> Self {
        let (numbers, greatest_drawn, books, progress) = Default::default();
        Self { setting, numbers, greatest_drawn, books, progress }
    }

    fn next_number(&self) -> i64 {
        self.numbers.fetch_add(1, Ordering::Relaxed) + 1
    }

    fn report(&self, finding: String) {
        let findings = &mut locked(&self.progress).findings;
        if findings.len() < FINDINGS_MAX && !findings.contains(&finding) {
            findings.push(finding);
        }
    }

    fn is_possible(&self, kind: Kind) -> bool {
        match kind {
            Kind::Reshard | Kind::Template => self.setting.is_quorate,
            Kind::Restore => self.setting.is_quorate && self.setting.backup_url.is_some(),
            _ => true,
        }
    }

    /// Draws a transaction of one of these kinds.
    pub fn draw(&self, kinds: &[(Kind, u32)], level: Isolation, rng: &mut StdRng) -> Step<'_> {
        let weight =
            |(kind, weight): &(Kind, u32)| if self.is_possible(*kind) { *weight } else { 0 };
        let kind = kinds.choose_weighted(rng, weight).map_or(Kind::Audit, |(kind, _)| *kind);
        Step::draw(self, kind, level, rng)
    }

    /// A transaction that reads all rows.
    pub fn audit(&self) -> Step<'_> {
        Step::audit(self)
    }

    /// Records the outcome of a transaction.
    pub fn note(&self, step: &Step<'_>, outcome: &ClientOutcome) {
        step.settle(outcome);
        match outcome {
            ClientOutcome::Acknowledged if step.kind == Kind::Audit => {
                locked(&self.progress).audits += 1;
            }
            ClientOutcome::Acknowledged => locked(&self.progress).acknowledged += 1,
            ClientOutcome::Refused(code)
                if UNEXPECTED_CLASSES.iter().any(|class| code.starts_with(class)) =>
            {
                self.report(format!("{} failed with {code}", step.last_statement));
            }
            ClientOutcome::Refused(_) | ClientOutcome::Unknown(_) => {}
        }
    }

    /// The progress so far.
    pub fn progress(&self) -> Progress {
        locked(&self.progress).clone()
    }
}
