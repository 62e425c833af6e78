//! Decides what follows an attempt at a statement. The decision is a pure function, and `run`
//! carries it out.

use quorate_planner::error::{SqlError, SqlState};

/// How often a statement is restarted because rows changed before it locked them.
const RESTARTS_MAX: usize = 100;

/// The restarts that a statement allows, besides that for a changed row (rule K4).
#[derive(Debug, Clone, Copy)]
pub(super) struct Restarts {
    /// The first attempt is undone even if it succeeds (`quorate.rehearse`).
    pub rehearses: bool,
    /// The statement may move to a newer catalog, if one of its routines has met a schema change.
    pub follows_catalog: bool,
    /// The statement is a query, which may move to a certain snapshot (rule R10).
    pub is_query: bool,
}

/// How an attempt has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum End {
    Success,
    Conflict,
    OtherError,
}

impl End {
    pub fn of<T>(outcome: &Result<T, SqlError>) -> Self {
        match outcome {
            Ok(_) => Self::Success,
            Err(error) if error.sqlstate == SqlState::SERIALIZATION_FAILURE => Self::Conflict,
            Err(_) => Self::OtherError,
        }
    }
}

/// An attempt that has ended.
#[derive(Debug, Clone, Copy)]
pub(super) struct Attempt {
    /// The number of attempts before it.
    pub earlier: usize,
    pub end: End,
    /// The attempt has run no command, and has released no earlier advisory lock.
    pub can_be_undone: bool,
    /// Another attempt would go unnoticed: it has used no sequence and created no slot.
    pub can_be_rehearsed: bool,
    /// The attempt has changed a replication slot, although it may look like a query.
    pub has_changed_slots: bool,
}

/// The reasons to try a statement again, if none of its rows has changed. The first that the
/// transaction confirms counts.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Reasons {
    pub newer_catalog: bool,
    pub rehearsal: bool,
    pub certain_snapshot: bool,
}

/// What follows an attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Next {
    /// The statement keeps its work.
    Finish,
    /// The statement is rolled back, and fails.
    Fail,
    /// The statement is rolled back. It runs again if a row has changed, or for one of the reasons.
    Retry(Reasons),
}

impl Restarts {
    pub fn after(self, attempt: Attempt) -> Next {
        let Attempt { earlier, end, can_be_undone, can_be_rehearsed, has_changed_slots } = attempt;
        let rehearsal = self.rehearses && earlier == 0 && can_be_undone && can_be_rehearsed;
        if end == End::Success && !rehearsal {
            return Next::Finish;
        }
        if earlier == RESTARTS_MAX || !can_be_undone {
            return Next::Fail;
        }
        let is_conflict = end == End::Conflict;
        Next::Retry(Reasons {
            newer_catalog: is_conflict && self.follows_catalog,
            rehearsal,
            certain_snapshot: is_conflict && self.is_query && !has_changed_slots,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Every statement with every attempt.
    fn cases() -> impl Iterator<Item = (Restarts, Attempt)> {
        let ends = [End::Success, End::Conflict, End::OtherError];
        let starts = ends.into_iter().flat_map(|end| [0, 1, RESTARTS_MAX].map(|n| (end, n)));
        starts.flat_map(|(end, earlier)| {
            (0..64).map(move |bits: u32| {
                let [rehearses, follows_catalog, is_query, undone, rehearsed, has_changed_slots] =
                    [0, 1, 2, 3, 4, 5].map(|place| (bits >> place) & 1 == 1);
                let attempt = Attempt {
                    earlier,
                    end,
                    can_be_undone: undone,
                    can_be_rehearsed: rehearsed,
                    has_changed_slots,
                };
                (Restarts { rehearses, follows_catalog, is_query }, attempt)
            })
        })
    }

    #[test]
    fn a_success_is_kept_or_repeated_and_an_error_is_never_kept() {
        for (restarts, attempt) in cases() {
            let is_success = attempt.end == End::Success;
            match restarts.after(attempt) {
                Next::Finish => assert!(is_success, "{attempt:?}"),
                Next::Fail => assert!(!is_success, "{attempt:?}"),
                Next::Retry(reasons) => assert!(!is_success || reasons.rehearsal, "{attempt:?}"),
            }
        }
    }

    #[test]
    fn nothing_runs_again_after_a_lasting_effect_or_too_often() {
        for (restarts, attempt) in cases() {
            let Next::Retry(reasons) = restarts.after(attempt) else { continue };
            assert!(attempt.can_be_undone && attempt.earlier < RESTARTS_MAX, "{attempt:?}");
            assert!(!reasons.rehearsal || attempt.earlier == 0 && attempt.can_be_rehearsed);
            assert!(!reasons.certain_snapshot || restarts.is_query && !attempt.has_changed_slots);
            let moves = reasons.certain_snapshot || reasons.newer_catalog;
            assert!(!moves || attempt.end == End::Conflict, "{attempt:?}");
        }
    }
}
