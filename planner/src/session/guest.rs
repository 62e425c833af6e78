//! A statement that runs for a session of another node lacks that session's state (rule G3).

use std::sync::atomic::{AtomicBool, Ordering};

use quorate_functions::row_ids::NUMBERED;
use quorate_functions::session as names;
use quorate_types::error::{SqlError, SqlResult, SqlState};

/// Records that a statement needs its own session. An error is not enough, because a routine may
/// catch it.
#[derive(Debug, Default)]
pub struct Guest(AtomicBool);

impl Guest {
    /// Records the need, and returns the error that stops the statement.
    pub fn refusal(&self) -> SqlError {
        self.0.store(true, Ordering::Relaxed);
        SqlError::new(SqlState::QUERY_CANCELED, "the statement has to run in its own session")
    }

    /// Whether there has been a refusal since the last call.
    pub fn take_refusal(&self) -> bool {
        self.0.swap(false, Ordering::Relaxed)
    }

    /// Refuses a function of the session, unless it gives the same on every node.
    pub(super) fn check_call(&self, name: &str) -> SqlResult<()> {
        use names::{CLOCK, CURRENT_SETTING, CURRVAL, LASTVAL, NEXT_IDENTITY, NEXTVAL};
        let lists: [&[&str]; 4] = [
            &[NEXTVAL, NEXT_IDENTITY, CURRVAL, LASTVAL, CLOCK, CURRENT_SETTING, NUMBERED],
            names::OF_RELATIONS,
            names::OF_ROUTINES,
            names::OF_RIGHTS,
        ];
        if lists.iter().any(|list| list.contains(&name)) { Ok(()) } else { Err(self.refusal()) }
    }
}
