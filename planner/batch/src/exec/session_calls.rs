//! Functions that access the session: its settings, sequences and advisory locks.
//!
//! In a logical plan they are functions like others. The plan that is executed has them bound to
//! its instance, as it has parameters: only then is the session known.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, BooleanArray, new_null_array};
use datafusion::arrow::datatypes::{
    DataType, FieldRef, Float64Type, Int32Type, Int64Type, TimestampMicrosecondType,
};
use datafusion::common::Result as DfResult;
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
};
use quorate_functions::advisory::Function;
use quorate_functions::session::{
    CANCEL, CLIENT_ENCODING, CURRENT_SETTING, CURRVAL, LASTVAL, NEXTVAL, NOTIFY, OF_RELATIONS,
    OF_RIGHTS, RESET_STATEMENTS, SEQUENCE_PLACE, SET_CONFIG, SETVAL, TERMINATE,
};
use quorate_types::cell::interval_at;
use quorate_types::datetime::DAY;
use quorate_types::error::{SqlError, SqlResult};

use super::advisory::AdvisoryKey;
use super::run::{RunCell, SessionValues};
use super::{activity, notify, relations, rights, sequences, settings};
use crate::error::OrDf as _;
use crate::functions::adapter::called;
use crate::memory::column;

/// Evaluates the named function for a number of rows of arguments.
type Call = fn(&SessionValues, &str, &[ArrayRef], usize) -> SqlResult<ArrayRef>;

/// How long a function sleeps, in microseconds: seconds, an interval, or until a timestamp.
fn time_of(arg: &dyn Array, row: usize, now: i64) -> i64 {
    match arg.data_type() {
        DataType::Float64 => (arg.as_primitive::<Float64Type>().value(row) * 1e6) as i64,
        DataType::Timestamp(..) => {
            arg.as_primitive::<TimestampMicrosecondType>().value(row).saturating_sub(now)
        }
        _ => {
            let span = interval_at(arg, row);
            let days = i64::from(span.months) * 30 + i64::from(span.days);
            days.saturating_mul(DAY).saturating_add(span.micros)
        }
    }
}

/// Evaluates an advisory lock function for rows of arguments.
fn lock_or_unlock(
    session: &SessionValues,
    name: &str,
    args: &[ArrayRef],
    rows: usize,
) -> SqlResult<ArrayRef> {
    let access = session.advisory.as_ref();
    let access = access.ok_or_else(|| SqlError::unsupported("an advisory lock here"))?;
    let function = Function::named(name);
    let function = function.ok_or_else(|| SqlError::internal("this locks nothing"))?;
    let answer = |row: usize| {
        if args.iter().any(|arg| arg.is_null(row)) {
            return Ok(None);
        }
        if function == Function::Sleep {
            access.sleep(time_of(args[0].as_ref(), row, session.statement_time_us))?;
            return Ok(None);
        }
        let key = || match args {
            [first, second] => AdvisoryKey::Two(
                first.as_primitive::<Int32Type>().value(row),
                second.as_primitive::<Int32Type>().value(row),
            ),
            _ => AdvisoryKey::One(args[0].as_primitive::<Int64Type>().value(row)),
        };
        match function {
            Function::Lock(asked) => access.lock(key(), asked).map(Some),
            Function::Unlock { shared } => access.unlock(key(), shared).map(Some),
            Function::UnlockAll => {
                access.unlock_all();
                Ok(None)
            }
            Function::Sleep => Ok(None),
        }
    };
    let answers = (0..rows).map(answer).collect::<SqlResult<Vec<_>>>()?;
    Ok(match function.answers() {
        true => Arc::new(BooleanArray::from(answers)),
        false => new_null_array(&DataType::Null, rows),
    })
}

/// One of the functions in a plan that can be executed.
struct Bound {
    /// The unbound function, which provides the types and names.
    plain: Arc<ScalarUDF>,
    call: Call,
    cell: Arc<RunCell>,
}

/// The call bound to an instance, if it is of one of the functions.
pub fn bound(expr: &Expr, cell: &Arc<RunCell>) -> Option<Expr> {
    let Expr::ScalarFunction(ScalarFunction { func, args }) = expr else { return None };
    let call: Call = match called(func)? {
        CLIENT_ENCODING | CURRENT_SETTING | SET_CONFIG => settings::call,
        NEXTVAL | CURRVAL | LASTVAL | SETVAL | SEQUENCE_PLACE => sequences::call,
        CANCEL | TERMINATE => activity::call,
        NOTIFY => notify::call,
        RESET_STATEMENTS => activity::reset,
        name if OF_RELATIONS.contains(&name) => relations::call,
        name if OF_RIGHTS.contains(&name) => rights::call,
        name if Function::named(name).is_some() => lock_or_unlock,
        _ => return None,
    };
    let bound = Bound { plain: Arc::clone(func), call, cell: Arc::clone(cell) };
    let function = Arc::new(ScalarUDF::new_from_impl(bound));
    Some(Expr::ScalarFunction(ScalarFunction::new_udf(function, args.clone())))
}

impl ScalarUDFImpl for Bound {
    fn name(&self) -> &str {
        self.plain.name()
    }

    fn schema_name(&self, args: &[Expr]) -> DfResult<String> {
        self.plain.inner().schema_name(args)
    }

    fn signature(&self) -> &Signature {
        self.plain.signature()
    }

    fn return_type(&self, args: &[DataType]) -> DfResult<DataType> {
        self.plain.return_type(args)
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs) -> DfResult<FieldRef> {
        self.plain.return_field_from_args(args)
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> DfResult<ColumnarValue> {
        let rows = args.number_rows;
        let arrays = args.args.into_iter().map(|value| column(value, rows));
        let arrays = arrays.collect::<DfResult<Vec<_>>>()?;
        let state = self.cell.get().or_df()?;
        Ok(ColumnarValue::Array(
            (self.call)(&state.session, self.plain.name(), &arrays, rows).or_df()?,
        ))
    }
}

impl fmt::Debug for Bound {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.plain.name())
    }
}

impl PartialEq for Bound {
    fn eq(&self, other: &Self) -> bool {
        self.plain == other.plain && Arc::ptr_eq(&self.cell, &other.cell)
    }
}

impl Eq for Bound {}

impl Hash for Bound {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.plain.name().hash(state);
    }
}
