//! The workload of constraints: random blocks over owners, their items and the items' parts, with
//! cascades, unique keys, partial and inverted indexes, upserts, writing `WITH` queries and
//! savepoints.
//!
//! Each block copies what its statements answered into a journal, in the same transaction. So the
//! journal has the answers of exactly the committed blocks, also if a client never learned the
//! outcome. A trigger writes a trail of the changes, those of cascades too. `changes` draws the
//! statements, `block` sends them, and `audit` checks a snapshot.

mod audit;
mod block;
mod changes;

pub use audit::Audit;
pub use block::Block;

use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use rand::rngs::StdRng;

use super::schema::CODE_NO_TABLE;
use super::session::ClientOutcome;
use crate::args::Isolation;

const OWNERS: &str = "quorate_verify_owners";
const ITEMS: &str = "quorate_verify_items";
const PARTS: &str = "quorate_verify_parts";
const JOURNAL: &str = "quorate_verify_journal";
const TRAIL: &str = "quorate_verify_trail";

/// The id of the trail's entry that says that the triggers exist.
const TRAIL_MARK: i64 = 0;

/// The tables, in the order in which they can be dropped.
pub const TABLES: [&str; 5] = [TRAIL, JOURNAL, PARTS, ITEMS, OWNERS];

/// The numbers of different codes, slots and tags. They are small, so that clients meet.
const CODES: i64 = 5;
const SLOTS: i64 = 6;
const TAGS: i64 = 4;

/// Rows with negative values that no client changes. They make indexes cheaper than scans.
const FILLER_ROWS: i64 = 300;

/// The classes of errors that no statement of the workload may get.
const UNEXPECTED_CLASSES: [&str; 5] = ["0A", "21", "22", "42", "XX"];

/// The most findings that are kept. Damage persists, so each later audit finds it again.
const FINDINGS_MAX: usize = 5;

/// The statements that create the tables.
pub fn schema() -> Vec<String> {
    let filler = format!("FROM generate_series(1, {FILLER_ROWS}) g");
    vec![
        format!(
            "CREATE TABLE {OWNERS} (id bigint PRIMARY KEY, code bigint NOT NULL UNIQUE, \
             amount bigint NOT NULL)"
        ),
        format!(
            "CREATE TABLE {ITEMS} (id bigint PRIMARY KEY, \
             owner bigint NOT NULL REFERENCES {OWNERS} ON DELETE CASCADE, slot bigint NOT NULL, \
             active boolean NOT NULL, tags bigint[] NOT NULL, amount bigint NOT NULL)"
        ),
        format!(
            "CREATE TABLE {PARTS} (id bigint PRIMARY KEY, \
             item bigint NOT NULL REFERENCES {ITEMS} ON DELETE CASCADE, \
             code bigint REFERENCES {OWNERS} (code) ON UPDATE CASCADE ON DELETE SET NULL, \
             amount bigint NOT NULL)"
        ),
        format!(
            "CREATE TABLE {JOURNAL} (number bigint, id bigint, parent bigint NOT NULL, \
             added bigint NOT NULL, amount bigint NOT NULL, PRIMARY KEY (number, id))"
        ),
        format!("CREATE TABLE {TRAIL} (id bigint, added bigint, amount bigint)"),
        format!("CREATE INDEX ON {ITEMS} (owner)"),
        format!("CREATE UNIQUE INDEX ON {ITEMS} (slot) WHERE active"),
        format!("CREATE INDEX ON {ITEMS} USING gin (tags)"),
        format!("CREATE INDEX ON {PARTS} (item)"),
        format!("CREATE INDEX ON {PARTS} (code)"),
        format!("INSERT INTO {OWNERS} SELECT -g, -g, 0 {filler}"),
        format!("INSERT INTO {ITEMS} SELECT -g, -g, -g, true, ARRAY[-g], 0 {filler}"),
        format!("INSERT INTO {PARTS} SELECT -g, -g, -g, 0 {filler}"),
    ]
}

/// The statements that start the trail. A server without triggers refuses the first one, and the
/// workload then runs without a trail.
pub fn triggers() -> Vec<String> {
    let function = format!(
        "CREATE OR REPLACE FUNCTION quorate_verify_note() RETURNS trigger LANGUAGE plpgsql AS $$ \
         BEGIN \
           INSERT INTO {TRAIL} VALUES (coalesce(NEW.id, OLD.id), \
             CASE TG_OP WHEN 'INSERT' THEN 1 WHEN 'DELETE' THEN -1 ELSE 0 END, \
             coalesce(NEW.amount, 0) - coalesce(OLD.amount, 0)); \
           RETURN NULL; \
         END $$"
    );
    let triggers = [OWNERS, ITEMS, PARTS].map(|table| {
        format!(
            "CREATE TRIGGER note AFTER INSERT OR UPDATE OR DELETE ON {table} FOR EACH ROW \
             EXECUTE FUNCTION quorate_verify_note()"
        )
    });
    let mark = format!("INSERT INTO {TRAIL} VALUES ({TRAIL_MARK}, 1, 0)");
    std::iter::once(function).chain(triggers).chain([mark]).collect()
}

/// The statements that put the tables, and the rows and indexes of each, into different ranges.
pub fn splits() -> Vec<String> {
    [OWNERS, ITEMS, PARTS].map(|table| format!("ALTER TABLE {table} SPLIT AT VALUES (0)")).into()
}

/// What the clients have done and found.
#[derive(Clone, Debug, Default)]
pub struct Progress {
    /// The blocks that were acknowledged.
    pub acknowledged: u64,
    /// The audits that were completed.
    pub audits: u64,
    /// The first violations.
    pub findings: Vec<String>,
}

/// The state that the clients share.
#[derive(Default)]
pub struct Constraints {
    /// The last number that was used for a row or an entry of the journal.
    numbers: AtomicI64,
    progress: Mutex<Progress>,
}

impl Constraints {
    fn next_number(&self) -> i64 {
        self.numbers.fetch_add(1, Ordering::Relaxed) + 1
    }

    fn locked(&self) -> MutexGuard<'_, Progress> {
        self.progress.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn report(&self, finding: String) {
        let findings = &mut self.locked().findings;
        if findings.len() < FINDINGS_MAX && !findings.contains(&finding) {
            findings.push(finding);
        }
    }

    /// Draws a block.
    pub fn draw(&self, level: Isolation, rng: &mut StdRng) -> Block<'_> {
        Block::draw(self, level, rng)
    }

    /// Records the outcome of a block.
    pub fn note(&self, block: &Block<'_>, outcome: &ClientOutcome) {
        self.locked().acknowledged += u64::from(*outcome == ClientOutcome::Acknowledged);
        self.check_error(block.last_statement(), outcome);
    }

    /// Checks an audit, if it was completed.
    pub fn judge(&self, audit: &Audit, outcome: &ClientOutcome) {
        self.check_error("an audit", outcome);
        if *outcome == ClientOutcome::Acknowledged {
            self.locked().audits += 1;
            audit.check().unwrap_or_else(|finding| self.report(finding));
        }
    }

    fn check_error(&self, statement: &str, outcome: &ClientOutcome) {
        if let ClientOutcome::Refused(code) = outcome
            && code != CODE_NO_TABLE
            // A snapshot may show a deleted owner beside the block's new one with the same code.
            // An upsert from both then meets its row twice, in PostgreSQL too.
            && !(code == "21000" && statement.contains("ON CONFLICT (slot)"))
            && UNEXPECTED_CLASSES.iter().any(|class| code.starts_with(class))
        {
            self.report(format!("{statement} failed with {code}"));
        }
    }

    /// The progress so far.
    pub fn progress(&self) -> Progress {
        self.locked().clone()
    }
}
