//! `= ANY` and `<> ALL` of one array for many rows: its elements are read once, into a set.

use std::collections::HashSet;
use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, BooleanArray};
use quorate_functions::arrays::array;
use quorate_types::PgType;
use quorate_types::array::PgArray;
use quorate_types::error::SqlResult;
use quorate_types::keyenc::{Datum, owned};

/// The result for each row; `None` for any other call.
pub(super) fn of_rows(
    name: &str,
    types: &[PgType],
    args: &[ArrayRef],
) -> SqlResult<Option<ArrayRef>> {
    let ("pg_any" | "pg_all", [values, elements, op]) = (name, args) else { return Ok(None) };
    let (found, wanted) = if name == "pg_any" { (true, "=") } else { (false, "<>") };
    if values.len() < 2 || elements.len() != 1 || elements.is_null(0) {
        return Ok(None);
    }
    if Datum::of_cell(op.as_ref(), 0)?.bytes()? != wanted.as_bytes() {
        return Ok(None);
    }
    let items = array(&Datum::of_cell(elements.as_ref(), 0)?, types[1])?.items;
    let (is_empty, has_null) = (items.is_empty(), items.contains(&Datum::Null));
    let key = |value: Datum<'_>| PgArray::of(vec![owned(value)]).key(types[0]);
    let set = items.into_iter().map(key).collect::<SqlResult<HashSet<_>>>()?;
    let answer = |row| -> SqlResult<Option<bool>> {
        Ok(match Datum::of_cell(values.as_ref(), row)? {
            Datum::Null => is_empty.then_some(!found),
            value => match set.contains(&key(value)?) {
                true => Some(found),
                false => (!has_null).then_some(!found),
            },
        })
    };
    let answers: BooleanArray = (0..values.len()).map(answer).collect::<SqlResult<_>>()?;
    Ok(Some(Arc::new(answers)))
}
