//! `nextval`, `currval`, `lastval` and `setval`, called by way of `session_calls`.

use std::fmt;
use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, Int64Array};
use datafusion::arrow::datatypes::{DataType, Int64Type, UInt32Type};
use quorate_catalog::named::with_names_of;
use quorate_functions::session::{CURRVAL, LASTVAL, NEXTVAL, SEQUENCE_PLACE};
use quorate_types::error::{SqlError, SqlResult};

use super::run::SessionValues;

/// A sequence as a call names it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SequenceName {
    /// By its oid.
    Oid(u32),
    /// As SQL text has it.
    Text(String),
}

/// A session's access to sequences.
pub trait SequenceAccess: fmt::Debug + Send + Sync {
    /// The next value.
    ///
    /// # Errors
    /// `42P01` if there is no such sequence, `2200H` past its end.
    fn next(&self, of: &SequenceName) -> SqlResult<i64>;

    /// The value that the session got last.
    ///
    /// # Errors
    /// `55000` if it got none.
    fn current(&self, of: &SequenceName) -> SqlResult<i64>;

    /// The value that the session got last of whatever sequence.
    ///
    /// # Errors
    /// `55000` if it got none.
    fn last(&self) -> SqlResult<i64>;

    /// The last value, and whether it was given.
    ///
    /// # Errors
    /// `42P01` if there is no such sequence.
    fn place(&self, of: &SequenceName) -> SqlResult<(i64, bool)>;

    /// Sets the last value, or without `called` the next one.
    ///
    /// # Errors
    /// `22003` for a value that it cannot have.
    fn set(&self, of: &SequenceName, value: i64, called: bool) -> SqlResult<i64>;
}

fn name_at(array: &dyn Array, row: usize) -> SequenceName {
    match array.data_type() {
        DataType::UInt32 => SequenceName::Oid(array.as_primitive::<UInt32Type>().value(row)),
        _ => SequenceName::Text(array.as_string::<i32>().value(row).to_owned()),
    }
}

/// Evaluates one of the functions for rows of arguments.
pub(super) fn call(
    session: &SessionValues,
    name: &str,
    args: &[ArrayRef],
    rows: usize,
) -> SqlResult<ArrayRef> {
    let access = session.sequences.as_ref();
    let access = access.ok_or_else(|| SqlError::unsupported("a sequence here"))?;
    let answer = |row: usize| {
        if args.iter().any(|arg| arg.is_null(row)) {
            return Ok(None);
        }
        let of = || name_at(args[0].as_ref(), row);
        match name {
            NEXTVAL => access.next(&of()),
            CURRVAL => access.current(&of()),
            LASTVAL => access.last(),
            SEQUENCE_PLACE => access.place(&of()).map(|(last, called)| {
                if args[1].as_boolean().value(row) { i64::from(called) } else { last }
            }),
            _ => {
                let value = args[1].as_primitive::<Int64Type>().value(row);
                let called = args.get(2).is_none_or(|called| called.as_boolean().value(row));
                access.set(&of(), value, called)
            }
        }
        .map(Some)
    };
    let all = || (0..rows).map(answer).collect::<SqlResult<Vec<_>>>();
    let answers = match &session.names {
        Some((catalog, path)) => with_names_of(catalog, path, all)?,
        None => all()?,
    };
    Ok(Arc::new(Int64Array::from(answers)))
}
