//! `pg_notify`, called by way of `session_calls`.

use datafusion::arrow::array::{Array, ArrayRef, AsArray, new_null_array};
use datafusion::arrow::datatypes::DataType;
use quorate_types::error::{SqlError, SqlResult, SqlState};

use super::run::SessionValues;

/// Evaluates the function for rows of arguments.
pub(super) fn call(
    session: &SessionValues,
    _name: &str,
    args: &[ArrayRef],
    rows: usize,
) -> SqlResult<ArrayRef> {
    let access = session.notify.as_ref();
    let access = access.ok_or_else(|| SqlError::unsupported("a notification here"))?;
    for row in 0..rows {
        let text = |at: usize| match args[at].is_valid(row) {
            true => args[at].as_string::<i32>().value(row),
            false => "",
        };
        if text(0).is_empty() {
            let message = "channel name cannot be empty";
            return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
        }
        access.notify(text(0), text(1))?;
    }
    Ok(new_null_array(&DataType::Null, rows))
}
