//! Defines functions by closures with typed arguments.

use quorate_types::PgType;
use quorate_types::array::PgArray;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;

use crate::call::{of_string, string};

/// What a closure can take.
pub(crate) trait Argument: Sized {
    fn read(value: &Datum<'_>, ty: PgType) -> SqlResult<Self>;
}

/// What a closure can return.
pub(crate) trait Outcome {
    fn datum(self) -> SqlResult<Datum<'static>>;
}

/// Adds strict functions to a registry: `definition => |argument: Type, …| result;`
macro_rules! functions {
    ($all:expr; $($definitions:expr => |$($arg:ident: $ty:ty),*| $result:expr;)*) => {
        $($all.add($definitions, |call, values| {
            let mut given = values.iter().zip(call.types);
            $(let $arg: $ty = $crate::typed::next(&mut given)?;)*
            $crate::typed::Outcome::datum($result)
        });)*
    };
}
pub(crate) use functions;

pub(crate) fn next<'v, T: Argument>(
    given: &mut impl Iterator<Item = (&'v Datum<'v>, &'v PgType)>,
) -> SqlResult<T> {
    let (value, ty) = given.next().ok_or_else(|| SqlError::internal("an argument is missing"))?;
    T::read(value, *ty)
}

impl Argument for f64 {
    fn read(value: &Datum<'_>, _: PgType) -> SqlResult<Self> {
        match value {
            Datum::Float8(number) => Ok(*number),
            other => Err(SqlError::internal(format!("{other:?} is no float"))),
        }
    }
}

impl Argument for i32 {
    fn read(value: &Datum<'_>, _: PgType) -> SqlResult<Self> {
        Ok(value.int()? as Self)
    }
}

impl Argument for String {
    fn read(value: &Datum<'_>, _: PgType) -> SqlResult<Self> {
        string(value).map(str::to_owned)
    }
}

/// The elements of an array of any shape, none of which may be NULL.
impl<T: Argument> Argument for Vec<T> {
    fn read(value: &Datum<'_>, ty: PgType) -> SqlResult<Self> {
        let element = quorate_types::array::element_of(ty).unwrap_or(ty);
        let read = |item: &Datum<'_>| match item {
            Datum::Null => {
                Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, "array must not contain nulls"))
            }
            item => T::read(item, element),
        };
        PgArray::from_bytes(value.bytes()?, element)?.items.iter().map(read).collect()
    }
}

macro_rules! outcomes {
    ($($ty:ty => $datum:expr,)*) => {
        $(impl Outcome for $ty {
            fn datum(self) -> SqlResult<Datum<'static>> {
                Ok($datum(self))
            }
        })*
    };
}

outcomes! {
    bool => Datum::Bool,
    f64 => Datum::Float8,
    usize => |count| Datum::Int(count as i64),
    String => of_string,
}

impl<T: Outcome> Outcome for Option<T> {
    fn datum(self) -> SqlResult<Datum<'static>> {
        self.map_or(Ok(Datum::Null), T::datum)
    }
}

impl<T: Outcome> Outcome for SqlResult<T> {
    fn datum(self) -> SqlResult<Datum<'static>> {
        self?.datum()
    }
}
