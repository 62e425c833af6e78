//! `pg_notify`.

use std::fmt;

use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;

use super::{SessionValues, text_of};

/// The channels of a session.
pub trait NotifyAccess: fmt::Debug + Send + Sync {
    /// Sends a notification when the transaction commits.
    ///
    /// # Errors
    /// `22023` for a name or a text that is too long.
    fn notify(&self, channel: &str, payload: &str) -> SqlResult<()>;

    /// The numbers of notifications and of changes of channels so far.
    fn mark(&self) -> (usize, usize);

    /// Discards everything after a mark.
    fn back_to(&self, mark: (usize, usize));
}

pub(super) fn call(session: &SessionValues, args: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let access =
        session.notify.as_ref().ok_or_else(|| SqlError::unsupported("a notification here"))?;
    if text_of(&args[0]).is_empty() {
        return Err(SqlError::new(
            SqlState::INVALID_PARAMETER_VALUE,
            "channel name cannot be empty",
        ));
    }
    access.notify(text_of(&args[0]), text_of(&args[1])).map(|()| Datum::VOID)
}
