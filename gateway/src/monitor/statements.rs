//! The costs of a node's statements, aggregated over statements that differ only in their values.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quorate_planner::catalog::sharding::advice::Advice;
use quorate_planner::session::activity::StatementRow;
use quorate_planner::syntax::fingerprint::without_values;

use super::samples::Samples;

/// The most distinct statements that are tracked; beyond it the rarest are evicted.
const KINDS_MAX: usize = 5_000;
/// The longest text whose values are normalized. A longer text is identified by the part before its
/// first value.
const TEXT_MAX: usize = 8_000;
/// The first commits of a statement in several ranges, which are all examined for advice.
const ADVISED_FIRST: i64 = 8;
/// After those, one in so many is.
const ADVISED_ONE_IN: i64 = 256;
/// The most votes by which advice leads, so that it follows a change of the schema.
const VOTES_MAX: u32 = 3;

/// The statements, by user, database and fingerprint.
#[derive(Debug, Default)]
pub struct Statements {
    all: Mutex<HashMap<u64, Measured>>,
    /// Some recent executions.
    pub samples: Samples,
}

#[derive(Debug)]
struct Measured {
    row: StatementRow,
    /// The sum of squared deviations from the mean (Welford).
    squares: f64,
    /// The lead of the row's advice over other advice (Boyer and Moore's majority vote).
    votes: u32,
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

impl Measured {
    #[expect(clippy::cast_precision_loss, reason = "figures for people: 53 bits will do")]
    fn note(&mut self, took: Duration, rows: usize) {
        let (row, millis) = (&mut self.row, took.as_secs_f64() * 1e3);
        row.least = if row.calls == 0 { millis } else { row.least.min(millis) };
        row.most = row.most.max(millis);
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
        (user, database): (&str, &str),
        (text, fingerprint): (&str, &str),
        took: Duration,
        rows: usize,
    ) -> u64 {
        let long = (text.len() > TEXT_MAX).then(|| beginning(text));
        let key = hashed((user, database, long.unwrap_or(fingerprint)));
        let mut all = self.all.lock();
        if let Some(known) = all.get_mut(&key) {
            known.note(took, rows);
            return key;
        }
        if all.len() >= KINDS_MAX {
            let mut calls: Vec<i64> = all.values().map(|own| own.row.calls).collect();
            let (_, rare, _) = calls.select_nth_unstable(KINDS_MAX / 10);
            let rare = *rare;
            all.retain(|_, own| own.row.calls > rare);
        }
        let text = long.map_or_else(|| without_values(text), |text| format!("{text}…"));
        let row = StatementRow {
            user: user.to_owned(),
            database: database.to_owned(),
            id: hashed(&text).cast_signed(),
            text: Arc::from(text),
            ..StatementRow::default()
        };
        all.entry(key).or_insert(Measured { row, squares: 0.0, votes: 0 }).note(took, rows);
        key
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
        self.all.lock().values().map(|own| own.row.clone()).collect()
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
            all.note(("ann", "shop"), (&text, "the same"), took, 2);
        }
        all.note(("bob", "shop"), ("SELECT $1, 5", "another"), Duration::ZERO, 1);
        let mut rows = all.rows();
        rows.sort_by_key(|row| -row.calls);
        let row = &rows[0];
        assert_eq!((row.calls, row.rows, &*row.user), (3, 6, "ann"));
        assert_eq!(&*row.text, "SELECT a FROM t WHERE b = $1 -- mine");
        assert_eq!((row.least, row.most, row.mean, row.total), (2.0, 6.0, 4.0, 12.0));
        assert!((row.deviation - 1.633).abs() < 0.001);
        assert_eq!(&*rows[1].text, "SELECT $1, $2");
        for value in [1, 2] {
            let text = format!("INSERT INTO t2 VALUES ({value}{})", ", 5".repeat(TEXT_MAX));
            all.note(("eve", "shop"), (&text, &text), Duration::ZERO, 1);
        }
        let rows = all.rows();
        let long = rows.iter().find(|row| row.user == "eve").expect("counted");
        assert_eq!((&*long.text, long.calls), ("INSERT INTO t2 VALUES (…", 2));
        for i in 0..2 * KINDS_MAX {
            all.note(("ann", "shop"), ("SELECT 1", &i.to_string()), Duration::ZERO, 1);
        }
        assert!(all.rows().len() <= KINDS_MAX);
        assert!(all.rows().iter().any(|row| row.calls == 3), "what is frequent stays");
    }
}
