//! What the functions of SQL are made of: how a call is typed, and what computes a row of it.

use std::borrow::Cow;

use quorate_types::error::{SqlError, SqlResult};
use quorate_types::keyenc::Datum;
use quorate_types::{PgType, watchdog};

/// An argument as overload resolution sees it.
#[derive(Debug, Clone)]
pub struct Arg {
    /// The argument's type.
    pub ty: PgType,
    /// The argument's value if it is a literal.
    pub literal: Option<Datum<'static>>,
}

impl Arg {
    /// The text of a string literal.
    pub fn text(&self) -> Option<&str> {
        match &self.literal {
            Some(Datum::Bytes(text)) if self.ty == PgType::Unknown || self.ty.is_string() => {
                std::str::from_utf8(text).ok()
            }
            _ => None,
        }
    }
}

/// A call with its types settled.
#[derive(Debug, Clone, PartialEq)]
pub struct Resolved {
    /// The types the arguments are brought to.
    pub args: Vec<PgType>,
    /// The type of the result.
    pub ret: PgType,
}

/// What an evaluator knows beside the values.
pub struct Call<'a> {
    /// The function.
    pub name: &'static str,
    /// Types of the arguments.
    pub types: &'a [PgType],
    /// Type of the result.
    pub ret: PgType,
}

/// Computes one row.
pub type Evaluator = fn(&Call<'_>, &[Datum<'_>]) -> SqlResult<Datum<'static>>;

/// The rows of one call.
pub type Rows = Box<dyn Iterator<Item = SqlResult<Datum<'static>>> + Send + Sync>;

/// Starts a call.
pub type Generator = fn(&Call<'_>, &[Datum<'_>]) -> SqlResult<Rows>;

/// The text of a string value.
pub fn string<'a>(value: &'a Datum<'_>) -> SqlResult<&'a str> {
    match value {
        Datum::Bytes(v) => {
            std::str::from_utf8(v).map_err(|_| SqlError::corrupt("text that is no UTF-8"))
        }
        other => Err(SqlError::internal(format!("{other:?} is no text"))),
    }
}

/// A string as a value.
pub fn of_string(value: impl Into<String>) -> Datum<'static> {
    watchdog::step();
    Datum::Bytes(Cow::Owned(value.into().into_bytes()))
}
