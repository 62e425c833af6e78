//! Bounds the runs of combining marks in a text. The time of ICU grows with the square of a run's
//! length, and nothing can interrupt it.

use unicode_normalization::char::is_combining_mark;

use crate::error::{SqlError, SqlState};
use crate::watchdog;

/// The most pairs of marks that share a run, which one run of about 4,500 marks has.
const PAIRS_MAX: usize = 10_000_000;

/// No shorter text has so many pairs.
const HARMLESS_BYTES: usize = 8 << 10;

/// Stops the statement if a text has too many marks in a row.
pub(super) fn check(text: &[u8]) {
    if text.len() <= HARMLESS_BYTES || text.is_ascii() {
        return;
    }
    let mut run = 0;
    let mut pairs = 0_usize;
    for letter in text.utf8_chunks().flat_map(|chunk| chunk.valid().chars()) {
        run = if is_combining_mark(letter) { run + 1 } else { 0 };
        pairs = pairs.saturating_add(run.max(1) - 1);
    }
    // The marks of ordinary scripts come in short runs, however long the text is.
    if pairs > PAIRS_MAX.max(text.len()) {
        let message = "a text has too many combining marks in a row for its collation";
        watchdog::refuse(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_long_runs_of_marks_are_refused() {
        let checked = |text: String| watchdog::watched(None, || check(text.as_bytes()));
        assert!(checked("e\u{323}\u{302}".repeat(100_000)).is_ok());
        let error = checked("\u{f71}".repeat(30_000)).unwrap_err();
        assert_eq!(error.sqlstate, SqlState::PROGRAM_LIMIT_EXCEEDED);
    }
}
