//! The costs of a node's statements, aggregated over statements that differ only in their values.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::time::Duration;

use foldhash::quality::RandomState;
use parking_lot::Mutex;
use quorate_planner::catalog::sharding::advice::Advice;
use quorate_planner::error::SqlState;
use quorate_planner::session::activity::StatementRow;
use quorate_planner::syntax::fingerprint::{without_values, without_values_or_comments};
use quorate_proto::pb;

use super::latencies::Latencies;
use super::samples::Samples;

/// The most distinct statements that are tracked; beyond it the rarest are evicted.
const KINDS_MAX: usize = 5_000;
/// The longest text whose values are normalized. A longer text is identified by the part before its
/// first value.
const TEXT_MAX: usize = 8_000;
/// A node reports so many statements by their total time, and as many by their longest.
const REPORTED_MAX: usize = 250;
/// The first commits of a statement in several ranges, which are all examined for advice.
const ADVISED_FIRST: i64 = 8;
/// After those, one in so many is.
const ADVISED_ONE_IN: i64 = 256;
/// The most votes by which advice leads, so that it follows a change of the schema.
const VOTES_MAX: u32 = 3;

/// The statements, by user, database and fingerprint.
#[derive(Debug, Default)]
pub struct Statements {
    all: Mutex<HashMap<u64, Measured, RandomState>>,
    /// Makes their keys, which differ between nodes.
    hasher: RandomState,
    /// Some recent executions.
    pub samples: Samples,
}

#[derive(Debug, Default)]
struct Measured {
    row: StatementRow,
    /// The sum of squared deviations from the mean (Welford).
    squares: f64,
    /// The lead of the row's advice over other advice (Boyer and Moore's majority vote).
    votes: u32,
    /// The id in `SHOW STATEMENTS`, which is the same on all nodes.
    shared_id: u64,
    /// The text of the slowest execution, unless it is long, and the `search_path` of the first.
    example: (Option<Arc<str>>, String),
    /// The part of the row that other nodes have run, and report themselves.
    forwarded: Forwarded,
    /// The executions that have failed. They are not in the row, as in PostgreSQL.
    failed: Failed,
    details: Box<Details>,
}

/// What `pg_stat_statements` leaves out.
#[derive(Debug, Default)]
struct Details {
    /// The executions on this node, with their commits.
    latencies: Latencies,
    retries: i64,
    lock_millis: f64,
    commit_millis: f64,
    /// The longest execution with its commit.
    most: f64,
}

fn millis(time: Duration) -> f64 {
    time.as_secs_f64() * 1e3
}

#[derive(Debug, Default)]
struct Failed {
    count: i64,
    millis: f64,
    most: f64,
    last: Option<SqlState>,
}

#[derive(Debug, Default)]
struct Forwarded {
    calls: i64,
    rows: i64,
    millis: f64,
}

fn hashed(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

/// A text up to its first value.
fn beginning(text: &str) -> &str {
    let mut before = ' ';
    let is_value = |c: char| {
        let in_name = before.is_alphanumeric() || matches!(before, '_' | '$' | '"');
        before = c;
        c == '\'' || c.is_ascii_digit() && !in_name
    };
    let end = text.find(is_value).unwrap_or(text.len()).min(text.floor_char_boundary(TEXT_MAX));
    &text[..end]
}

/// A text without values, in the form that `SHOW STATEMENTS` shows.
fn without_comments(text: &str) -> String {
    // The beginning of a long text may still have a value in dollar quotes.
    match text.contains("/*") || text.contains("--") || text.ends_with('…') {
        true => without_values_or_comments(text),
        false => text.to_owned(),
    }
}

impl Measured {
    fn slowest(&self) -> f64 {
        self.row.most.max(self.failed.most).max(self.details.most)
    }

    fn note_failure(&mut self, took: Duration, state: SqlState) {
        let failed = &mut self.failed;
        let millis = took.as_secs_f64() * 1e3;
        (failed.count, failed.last) = (failed.count + 1, Some(state));
        (failed.millis, failed.most) = (failed.millis + millis, failed.most.max(millis));
    }

    fn totals(&self) -> pb::StatementTotals {
        let Self { row, details, .. } = self;
        pb::StatementTotals {
            id: self.shared_id,
            user: row.user.clone(),
            database: row.database.clone(),
            text: without_comments(&row.text),
            calls: row.calls - self.forwarded.calls,
            rows: row.rows - self.forwarded.rows,
            total_ms: (row.total - self.forwarded.millis).max(0.0)
                + self.failed.millis
                + details.commit_millis,
            latencies: details.latencies.counts().collect(),
            retries: details.retries,
            lock_ms: details.lock_millis,
            commit_ms: details.commit_millis,
            max_ms: self.slowest(),
            failures: self.failed.count,
            last_error: self.failed.last.map(|state| state.code().to_owned()).unwrap_or_default(),
            ..Default::default()
        }
    }

    #[expect(clippy::cast_precision_loss, reason = "figures for people: 53 bits will do")]
    fn note(&mut self, took: Duration, rows: usize) {
        let (row, millis) = (&mut self.row, took.as_secs_f64() * 1e3);
        row.least = if row.calls == 0 { millis } else { row.least.min(millis) };
        row.most = row.most.max(millis);
        self.details.latencies.add(millis);
        row.calls += 1;
        row.rows += i64::try_from(rows).unwrap_or(0);
        row.total += millis;
        let off = millis - row.mean;
        row.mean += off / row.calls as f64;
        self.squares += off * (millis - row.mean);
        row.deviation = (self.squares / row.calls as f64).sqrt();
    }
}

impl Statements {
    /// Records a finished statement, and returns its id.
    pub fn note(
        &self,
        session: (&str, &str),
        texts: (&Arc<str>, &str),
        search_path: impl FnOnce() -> String,
        took: Duration,
        rows: usize,
    ) -> u64 {
        self.record(session, texts, search_path, took, |measured| measured.note(took, rows))
    }

    /// Records a statement that has failed, and returns its id.
    pub fn note_failure(
        &self,
        session: (&str, &str),
        texts: (&Arc<str>, &str),
        search_path: impl FnOnce() -> String,
        took: Duration,
        state: SqlState,
    ) -> u64 {
        self.record(session, texts, search_path, took, |measured| {
            measured.details.latencies.add(millis(took));
            measured.note_failure(took, state)
        })
    }

    /// Adds the time that a statement has spent on locks, and how often it was run again.
    pub fn note_waits(&self, id: u64, locking: Duration, retries: u64) {
        if (retries > 0 || !locking.is_zero())
            && let Some(Measured { details, .. }) = self.all.lock().get_mut(&id)
        {
            details.lock_millis += millis(locking);
            details.retries += retries.cast_signed();
        }
    }

    /// Adds a commit to the execution that has written last, and took `before` by itself.
    pub fn note_commit(&self, id: u64, before: Duration, took: Duration) {
        if let Some(Measured { details, .. }) = self.all.lock().get_mut(&id) {
            details.latencies.remove(millis(before));
            details.latencies.add(millis(before + took));
            details.most = details.most.max(millis(before + took));
            details.commit_millis += millis(took);
        }
    }

    /// Records that the commit after a statement has failed.
    pub fn note_failed_commit(&self, id: u64, state: SqlState) {
        if let Some(measured) = self.all.lock().get_mut(&id) {
            measured.note_failure(Duration::ZERO, state);
        }
    }

    fn record(
        &self,
        (user, database): (&str, &str),
        (text, fingerprint): (&Arc<str>, &str),
        search_path: impl FnOnce() -> String,
        took: Duration,
        note: impl FnOnce(&mut Measured),
    ) -> u64 {
        let long = (text.len() > TEXT_MAX).then(|| beginning(text));
        let key = self.hasher.hash_one((user, database, long.unwrap_or(fingerprint)));
        let mut all = self.all.lock();
        if let Some(known) = all.get_mut(&key) {
            if long.is_none() && took.as_secs_f64() * 1e3 > known.slowest() {
                known.example.0 = Some(text.clone());
            }
            note(known);
            return key;
        }
        if all.len() >= KINDS_MAX {
            let mut calls: Vec<i64> = all.values().map(|measured| measured.row.calls).collect();
            let (_, rare, _) = calls.select_nth_unstable(KINDS_MAX / 10);
            let rare = *rare;
            all.retain(|_, measured| measured.row.calls > rare);
        }
        let example = (long.is_none().then(|| text.clone()), search_path());
        let text = long.map_or_else(|| without_values(text), |text| format!("{text}…"));
        let shared_id = (hashed((user, database, without_comments(&text))) >> 1).max(1);
        let row = StatementRow {
            user: user.to_owned(),
            database: database.to_owned(),
            id: hashed(&text).cast_signed(),
            text: Arc::from(text),
            ..StatementRow::default()
        };
        let measured = Measured { row, shared_id, example, ..Measured::default() };
        note(all.entry(key).or_insert(measured));
        key
    }

    /// Records that another node has run an execution that was noted here.
    pub fn was_forwarded(&self, id: u64, took: Duration, rows: usize) {
        if let Some(Measured { forwarded, details, .. }) = self.all.lock().get_mut(&id) {
            details.latencies.remove(millis(took));
            forwarded.calls += 1;
            forwarded.rows += i64::try_from(rows).unwrap_or(0);
            forwarded.millis += took.as_secs_f64() * 1e3;
        }
    }

    /// Records that the writes of these statements were committed in several ranges. Now and then
    /// `advise` is asked why.
    pub fn note_commit_in_ranges(&self, writers: &[u64], advise: impl FnOnce() -> Option<Advice>) {
        let (mut all, mut is_due) = (self.all.lock(), false);
        for id in writers {
            let Some(Measured { row, .. }) = all.get_mut(id) else { continue };
            row.commits_in_ranges += 1;
            is_due |= row.commits_in_ranges <= ADVISED_FIRST;
            is_due |= id == &writers[0] && row.commits_in_ranges % ADVISED_ONE_IN == 0;
        }
        drop(all);
        let Some(advice) = is_due.then(advise).flatten().map(Arc::new) else { return };
        let mut all = self.all.lock();
        for id in writers {
            let Some(Measured { row, votes, .. }) = all.get_mut(id) else { continue };
            if *votes == 0 || row.advice.as_ref() == Some(&advice) {
                (row.advice, *votes) = (Some(advice.clone()), VOTES_MAX.min(*votes + 1));
            } else {
                *votes -= 1;
            }
        }
    }

    /// The text of a statement, without its values.
    pub fn text_of(&self, id: u64) -> Option<Arc<str>> {
        self.all.lock().get(&id).map(|known| known.row.text.clone())
    }

    /// The rows of `pg_stat_statements`.
    pub fn rows(&self) -> Vec<StatementRow> {
        let all = self.all.lock();
        all.values().filter(|known| known.row.calls > 0).map(|known| known.row.clone()).collect()
    }

    /// The statements that took longest in all, or once.
    pub fn costliest(&self) -> Vec<pb::StatementTotals> {
        let all = self.all.lock();
        let mut sorted = Vec::from_iter(all.values().filter(|measured| {
            measured.row.calls + measured.failed.count > measured.forwarded.calls
        }));
        let total = |of: &Measured| of.row.total + of.failed.millis + of.details.commit_millis;
        sorted.sort_unstable_by(|a, b| total(b).total_cmp(&total(a)));
        let rest = sorted.get_mut(REPORTED_MAX..).unwrap_or_default();
        rest.sort_unstable_by(|a, b| b.slowest().total_cmp(&a.slowest()));
        sorted.into_iter().take(2 * REPORTED_MAX).map(Measured::totals).collect()
    }

    /// The slowest statement with an id of `SHOW STATEMENTS`, with its example.
    pub fn examples(&self, id: u64) -> Vec<pb::StatementTotals> {
        let all = self.all.lock();
        let found = all.values().filter(|known| known.shared_id == id);
        let slowest = found.max_by(|a, b| a.slowest().total_cmp(&b.slowest()));
        Vec::from_iter(slowest.map(|known| pb::StatementTotals {
            example: known.example.0.as_deref().unwrap_or_default().to_owned(),
            search_path: known.example.1.clone(),
            ..known.totals()
        }))
    }

    /// Discards all statistics.
    pub fn clear(&self) {
        self.all.lock().clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn statements_that_differ_in_values_are_one() {
        let all = Statements::default();
        for (millis, value) in [(2, "1"), (4, "20"), (6, "'x'")] {
            let text = format!("SELECT a FROM t WHERE b = {value} -- mine");
            let took = Duration::from_millis(millis);
            all.note(("ann", "shop"), (&text.into(), "the same"), String::new, took, 2);
        }
        all.note(
            ("bob", "shop"),
            (&"SELECT $1, 5".into(), "another"),
            String::new,
            Duration::ZERO,
            1,
        );
        let mut rows = all.rows();
        rows.sort_by_key(|row| -row.calls);
        let row = &rows[0];
        assert_eq!((row.calls, row.rows, &*row.user), (3, 6, "ann"));
        assert_eq!(&*row.text, "SELECT a FROM t WHERE b = $1 -- mine");
        assert_eq!((row.least, row.most, row.mean, row.total), (2.0, 6.0, 4.0, 12.0));
        assert!((row.deviation - 1.633).abs() < 0.001);
        let totals = &all.costliest()[0];
        assert_eq!(totals.text, "SELECT a FROM t WHERE b = $1");
        assert_eq!(all.examples(totals.id)[0].example, "SELECT a FROM t WHERE b = 'x' -- mine");
        assert_eq!(&*rows[1].text, "SELECT $1, $2");
        for value in [1, 2] {
            let text = format!("INSERT INTO t2 VALUES ({value}{})", ", 5".repeat(TEXT_MAX));
            all.note(
                ("eve", "shop"),
                (&text.as_str().into(), &text),
                String::new,
                Duration::ZERO,
                1,
            );
        }
        let rows = all.rows();
        let long = rows.iter().find(|row| row.user == "eve").expect("counted");
        assert_eq!((&*long.text, long.calls), ("INSERT INTO t2 VALUES (…", 2));
        for i in 0..2 * KINDS_MAX {
            all.note(
                ("ann", "shop"),
                (&"SELECT 1".into(), &i.to_string()),
                String::new,
                Duration::ZERO,
                1,
            );
        }
        assert!(all.rows().len() <= KINDS_MAX);
        assert!(all.rows().iter().any(|row| row.calls == 3), "what is frequent stays");
    }
}
