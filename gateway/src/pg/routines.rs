//! The `routine` field of errors. PostgreSQL names there the C function that raised an error.
//! Drivers know a stale prepared statement by it, and applications some violations, because the
//! message may be translated. Other errors have no such field.

use quorate_planner::error::{SqlError, SqlState};

/// An error by its code and a part of its message, with its routine.
const ROUTINES: [(SqlState, &str, &str); 10] = [
    // asyncpg, ActiveRecord, pgjdbc and postgres.js prepare the statement again.
    (SqlState::FEATURE_NOT_SUPPORTED, "cached plan must not change", "RevalidateCachedQuery"),
    // postgres.js prepares it again.
    (SqlState::INVALID_SQL_STATEMENT_NAME, "prepared statement \"", "FetchPreparedStatement"),
    (SqlState::DATATYPE_MISMATCH, "but expression is of type", "transformAssignedExpr"),
    (SqlState::DUPLICATE_PREPARED_STATEMENT, "already exists", "StorePreparedStatement"),
    (SqlState::UNIQUE_VIOLATION, "duplicate key value violates", "_bt_check_unique"),
    (SqlState::FOREIGN_KEY_VIOLATION, "violates foreign key constraint", "ri_ReportViolation"),
    (SqlState::NOT_NULL_VIOLATION, "null value in column", "ExecConstraints"),
    (SqlState::CHECK_VIOLATION, "\" violates check constraint", "ExecConstraints"),
    (SqlState::INVALID_TEXT_REPRESENTATION, "input syntax for type uuid", "string_to_uuid"),
    (SqlState::INVALID_PASSWORD, "password authentication failed", "auth_failed"),
];

/// The routine of an error, if clients are known to read it.
pub(super) fn of(error: &SqlError) -> Option<&'static str> {
    let is_meant = |(state, part, _): &&(SqlState, &str, &str)| {
        *state == error.sqlstate && error.message.contains(part)
    };
    ROUTINES.iter().find(is_meant).map(|(.., routine)| *routine)
}
