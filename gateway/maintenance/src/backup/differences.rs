//! Fails a restore that cannot bring something back as it was, unless its statement accepts that.

use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::parse::Differences;

/// Returns the differences that a restore has found, as its warnings.
///
/// # Errors
/// `55000` if there is one and the statement does not accept it.
pub(super) fn admit(
    differences: Differences,
    found: impl IntoIterator<Item = SqlError>,
) -> Result<Vec<SqlError>, SqlError> {
    let found = Vec::from_iter(found);
    let Some(first) = found.first().filter(|_| differences == Differences::Refused) else {
        return Ok(found);
    };
    let all = Vec::from_iter(found.iter().map(|difference| difference.message.as_str()));
    let remedy = first.hint.iter().map(|hint| format!("{hint} "));
    let hint = "To restore the rest as it is, add WITH accept_differences.";
    let message = "the restore would differ from the backup, so nothing is restored";
    Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
        .with_detail(all.join("\n"))
        .with_hint(String::from_iter(remedy) + hint))
}
