//! Figures for Prometheus: what a gateway measures, and the text form they travel in.

use std::collections::BTreeMap;
use std::fmt::{Display, Write as _};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use quorate_planner::error::SqlState;

/// Upper ends of a histogram's buckets, in microseconds.
const BOUNDS_US: [u64; 14] = [
    500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000, 1_000_000,
    2_500_000, 5_000_000, 10_000_000,
];

/// Errors that operators alert on. Their counters exist from the start, because Prometheus's
/// `increase()` misses the first sample of a series.
const ALERTED: [SqlState; 2] =
    [SqlState::CANNOT_CONNECT_NOW, SqlState::STATEMENT_COMPLETION_UNKNOWN];

/// How long something took, each time.
#[derive(Debug, Default)]
pub struct Histogram {
    buckets: [AtomicU64; BOUNDS_US.len()],
    count: AtomicU64,
    sum_us: AtomicU64,
}

impl Histogram {
    /// It took so long once more.
    pub fn note(&self, took: Duration) {
        let us = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        let at = BOUNDS_US.partition_point(|bound| *bound < us);
        if let Some(bucket) = self.buckets.get(at) {
            bucket.fetch_add(1, Ordering::Relaxed);
        }
        self.count.fetch_add(1, Ordering::Relaxed);
        self.sum_us.fetch_add(us, Ordering::Relaxed);
    }
}

/// What sessions have measured.
#[derive(Debug, Default)]
pub struct Measured {
    /// Statements, without the commit that may follow.
    pub statements: Histogram,
    /// Commits.
    pub commits: Histogram,
    errors: Mutex<BTreeMap<SqlState, u64>>,
}

impl Measured {
    /// A client was told of an error.
    pub fn failed(&self, state: SqlState) {
        *self.errors.lock().entry(state).or_default() += 1;
    }
}

/// What a figure does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// It only rises.
    Counter,
    /// It is what there is now.
    Gauge,
}

/// The text that Prometheus reads (its exposition format, version 0.0.4).
#[derive(Debug, Default)]
pub struct Exposition(String);

impl Exposition {
    /// The text.
    pub fn into_text(self) -> String {
        self.0
    }

    // Writing to a string cannot fail.
    fn line(&mut self, line: std::fmt::Arguments<'_>) {
        let _ = writeln!(self.0, "{line}");
    }

    fn head(&mut self, name: &str, kind: impl Display, help: &str) {
        let help = help.replace('\\', "\\\\").replace('\n', " ");
        self.line(format_args!("# HELP quorate_{name} {help}"));
        self.line(format_args!("# TYPE quorate_{name} {kind}"));
    }

    /// One figure, or one for each value of a label.
    pub fn figures<'a>(
        &mut self,
        (name, kind, help): (&str, Kind, &str),
        samples: impl IntoIterator<Item = (Option<(&'a str, String)>, f64)>,
    ) {
        let kind = if kind == Kind::Counter { "counter" } else { "gauge" };
        self.head(name, kind, help);
        for (label, value) in samples {
            match label {
                None => self.line(format_args!("quorate_{name} {value}")),
                Some((label, of)) => {
                    self.line(format_args!("quorate_{name}{{{label}=\"{of}\"}} {value}"));
                }
            }
        }
    }

    /// A histogram, in seconds.
    #[expect(clippy::cast_precision_loss, reason = "figures for people: 53 bits will do")]
    pub fn histogram(&mut self, name: &str, help: &str, histogram: &Histogram) {
        self.head(name, "histogram", help);
        let mut below = 0;
        for (bound, bucket) in BOUNDS_US.iter().zip(&histogram.buckets) {
            below += bucket.load(Ordering::Relaxed);
            let seconds = *bound as f64 / 1e6;
            self.line(format_args!("quorate_{name}_bucket{{le=\"{seconds}\"}} {below}"));
        }
        // Not less than the buckets, whatever is noted meanwhile.
        let count = histogram.count.load(Ordering::Relaxed).max(below);
        let sum = histogram.sum_us.load(Ordering::Relaxed) as f64 / 1e6;
        self.line(format_args!("quorate_{name}_bucket{{le=\"+Inf\"}} {count}"));
        self.line(format_args!("quorate_{name}_sum {sum}"));
        self.line(format_args!("quorate_{name}_count {count}"));
    }

    /// What a gateway has measured.
    #[expect(clippy::cast_precision_loss, reason = "figures for people: 53 bits will do")]
    pub fn measured(&mut self, measured: &Measured) {
        let help = "How long statements took, without the commit that may follow.";
        self.histogram("statement_seconds", help, &measured.statements);
        self.histogram("commit_seconds", "How long commits took.", &measured.commits);
        let mut errors = measured.errors.lock().clone();
        for state in ALERTED {
            errors.entry(state).or_default();
        }
        let label = |state: SqlState| Some(("sqlstate", state.code().to_owned()));
        let errors = errors.iter().map(|(state, count)| (label(*state), *count as f64));
        let about = ("errors", Kind::Counter, "Errors told to clients, by SQLSTATE.");
        self.figures(about, errors);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_histogram_counts_what_took_at_most_so_long() {
        let measured = Measured::default();
        for us in [400, 500, 501, 30_000_000] {
            measured.statements.note(Duration::from_micros(us));
        }
        measured.failed(SqlState::SERIALIZATION_FAILURE);
        let mut text = Exposition::default();
        text.measured(&measured);
        let text = text.into_text();
        for line in [
            "# TYPE quorate_statement_seconds histogram",
            "quorate_statement_seconds_bucket{le=\"0.0005\"} 2",
            "quorate_statement_seconds_bucket{le=\"0.001\"} 3",
            "quorate_statement_seconds_bucket{le=\"10\"} 3",
            "quorate_statement_seconds_bucket{le=\"+Inf\"} 4",
            "quorate_statement_seconds_sum 30.001401",
            "quorate_commit_seconds_count 0",
            "# TYPE quorate_errors counter",
            "quorate_errors{sqlstate=\"40001\"} 1",
            "quorate_errors{sqlstate=\"40003\"} 0",
        ] {
            assert!(text.lines().any(|found| found == line), "{line} in {text}");
        }
    }
}
