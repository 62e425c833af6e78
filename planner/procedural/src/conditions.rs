//! The names of errors, and which of them a handler catches. `conditions.txt` has the names and
//! codes in appendix A of PostgreSQL's manual.

use quorate_types::error::{SqlError, SqlResult, SqlState};

/// The codes of a name. A few names have two.
///
/// # Errors
/// `42704` if it has none.
pub(crate) fn codes_of(name: &str) -> SqlResult<Vec<SqlState>> {
    let all =
        include_str!("conditions.txt").split_whitespace().filter_map(|entry| entry.split_once('='));
    let codes: Vec<_> = all
        .filter(|(known, _)| *known == name)
        .filter_map(|(_, code)| SqlState::parse(code))
        .collect();
    match codes.is_empty() {
        true => Err(SqlError::new(
            SqlState::UNDEFINED_OBJECT,
            format!("unrecognized exception condition \"{name}\""),
        )),
        false => Ok(codes),
    }
}

/// Whether a handler's condition catches an error. `None` is `OTHERS`, and a code that ends in
/// `000` stands for its class. No handler keeps a transaction from being retried, or a statement
/// from being stopped.
pub(crate) fn catches(condition: Option<SqlState>, error: SqlState) -> bool {
    match &condition {
        _ if error == SqlState::SERIALIZATION_FAILURE || error.code().starts_with("57") => false,
        Some(condition) => error
            .code()
            .starts_with(condition.code().strip_suffix("000").unwrap_or(condition.code())),
        None => error != SqlState::ASSERT_FAILURE,
    }
}
