//! What a report on sessions or locks does if it lacks those of some node.

use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::notice::Notice;

use super::SessionValues;
use super::nested::NoticeSink;

/// The setting that lets these reports leave out the nodes that do not answer.
pub const PARTIAL_REPORTS: &str = "quorate.partial_reports";

/// The nodes that a report must cover.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Coverage {
    /// Every node that may have sessions.
    Whole,
    /// The nodes that answer promptly.
    Answering,
}

/// What the nodes have reported.
#[derive(Debug)]
pub struct Listing<T> {
    /// The rows.
    pub rows: Vec<T>,
    /// Why some may be missing.
    pub gap: Option<SqlError>,
}

impl<T> Listing<T> {
    /// The warning of a report that is shown with its gap.
    pub fn warning(&self) -> Option<SqlError> {
        let message = format!("the report is incomplete: {}", self.gap.as_ref()?.message);
        Some(SqlError::new(SqlState::WARNING, message))
    }
}

impl Coverage {
    /// What a session has asked for.
    pub(super) fn of(session: &SessionValues) -> Self {
        match session.setting(PARTIAL_REPORTS).as_deref() {
            Some("on") => Self::Answering,
            _ => Self::Whole,
        }
    }

    /// The rows of a listing, unless it has a gap that the session does not accept.
    pub(super) fn accept<T>(
        self,
        listing: Listing<T>,
        notices: Option<&dyn NoticeSink>,
    ) -> SqlResult<Vec<T>> {
        if let Some((notices, warning)) = notices.zip(listing.warning())
            && self == Self::Answering
        {
            notices.raise(Notice::from(warning));
        }
        match listing.gap.filter(|_| self == Self::Whole) {
            Some(gap) => Err(gap.with_hint(format!(
                "Try again later, or SET {PARTIAL_REPORTS} = on to see what is known."
            ))),
            None => Ok(listing.rows),
        }
    }
}
