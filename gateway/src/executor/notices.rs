//! Notices and warnings that wait to be sent to the client.

use parking_lot::Mutex;
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::session::nested::NoticeSink;
use quorate_planner::types::notice::Notice;

use super::settings::SessionSettings;

/// The most notices that wait. A statement may raise one for each row that it reads.
const WAITING_MAX: usize = 10_000;
/// A notice of more than `SMALL_BYTES` waits only while all together have at most `BYTES_MAX`.
const SMALL_BYTES: usize = 2 << 10;
const BYTES_MAX: usize = 32 << 20;

/// The length of the texts of a notice.
fn length(notice: &Notice) -> usize {
    let of = &notice.fields;
    let names = [&of.schema, &of.table, &of.column, &of.data_type, &of.constraint];
    let others = [&of.detail, &of.hint, &of.context].into_iter().chain(names);
    of.message.len() + others.flatten().map(String::len).sum::<usize>()
}

/// The notices of a session, in the order in which they were raised.
#[derive(Debug, Default)]
pub(crate) struct Notices(Mutex<Vec<Notice>>);

impl NoticeSink for Notices {
    fn count(&self) -> usize {
        self.0.lock().len()
    }

    fn truncate(&self, count: usize) {
        self.0.lock().truncate(count);
    }

    fn raise(&self, notice: Notice) {
        let mut waiting = self.0.lock();
        if waiting.len() < WAITING_MAX {
            let bytes = length(&notice);
            let fits = bytes <= SMALL_BYTES
                || bytes + waiting.iter().map(length).sum::<usize>() <= BYTES_MAX;
            waiting.push(if fits {
                notice
            } else {
                let message = format!("a notice of {bytes} bytes was dropped");
                Notice { severity: notice.severity, ..Notice::warning(SqlState::WARNING, message) }
            });
        } else if waiting.len() == WAITING_MAX {
            let message = format!("notices after the first {WAITING_MAX} were dropped");
            waiting.push(Notice::warning(SqlState::WARNING, message));
        }
    }
}

impl Notices {
    pub(super) fn warn(&self, sqlstate: SqlState, message: impl Into<String>) {
        self.raise(Notice::warning(sqlstate, message));
    }

    pub(super) fn note(&self, notice: &SqlError) {
        self.raise(notice.clone().into());
    }

    /// The approximate size of the notices.
    pub(super) fn bytes(&self) -> usize {
        self.0.lock().iter().map(|notice| format!("{:?}", *notice.fields).len()).sum()
    }

    /// Adds a `WARNING` for each text.
    pub(super) fn warn_all(&self, warnings: impl IntoIterator<Item = String>) {
        warnings.into_iter().for_each(|text| self.warn(SqlState::WARNING, text));
    }

    /// Removes all notices, and returns those that `client_min_messages` lets through.
    pub(super) fn take(&self, settings: &SessionSettings) -> Vec<Notice> {
        let mut notices = std::mem::take(&mut *self.0.lock());
        notices.retain(|notice| settings.wants_notice(notice.severity));
        notices
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_notices_are_dropped_beyond_a_total() {
        let notices = Notices::default();
        (0..40).for_each(|_| notices.warn(SqlState::WARNING, "x".repeat(1 << 20)));
        assert_eq!(notices.count(), 40);
        assert!(notices.0.lock().iter().map(length).sum::<usize>() <= BYTES_MAX + SMALL_BYTES);
    }
}
