//! Aggregates: their types, and accumulators that take one row at a time.
//!
//! An accumulator knows nothing of `DISTINCT`, `ORDER BY` and `FILTER`; the executor applies them.

mod lists;
mod simple;
mod statistics;
mod sums;
mod vectors;

use std::fmt::Debug;

use quorate_types::array::array_of;
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::keyenc::Datum;
use quorate_types::simple::vector::Precision;
use quorate_types::{PgType, Simple};
pub use simple::Extreme;
pub use sums::Sum;

use crate::call::{Arg, Resolved};
use crate::cast::is_text;
use crate::ranges::subtype_of;
use crate::resolve::{not_unique, undefined_function};
use crate::xml::XML;

/// The state of one aggregate over one group.
pub trait Accumulator: Debug + Send + Sync {
    /// Adds a row.
    fn add(&mut self, args: &[Datum<'_>]) -> SqlResult<()>;

    /// Removes the oldest row, whose arguments these are. Returns false if the accumulator cannot
    /// do that; a moving frame then starts again.
    fn remove(&mut self, _args: &[Datum<'_>]) -> SqlResult<bool> {
        Ok(false)
    }

    /// The result for the rows so far.
    fn result(&self) -> SqlResult<Datum<'static>>;

    /// The bytes that the accumulator holds on the heap.
    fn bytes(&self) -> usize {
        0
    }
}

/// The aggregates of JSON that skip NULL values or refuse equal keys.
const STRICT_NAMES: &str = "json_agg_strict jsonb_agg_strict json_object_agg_strict \
    jsonb_object_agg_strict json_object_agg_unique jsonb_object_agg_unique \
    json_object_agg_unique_strict jsonb_object_agg_unique_strict";

const NAMES: [&str; 21] = [
    "any_value",
    "array_agg",
    "avg",
    "bit_and",
    "bit_or",
    "bit_xor",
    "bool_and",
    "bool_or",
    "count",
    "every",
    "json_agg",
    "json_object_agg",
    "jsonb_agg",
    "jsonb_object_agg",
    "max",
    "min",
    "range_agg",
    "range_intersect_agg",
    "string_agg",
    "sum",
    "xmlagg",
];

/// The names of all built-in aggregates.
pub fn names() -> impl Iterator<Item = &'static str> {
    NAMES.into_iter().chain(statistics::names()).chain(STRICT_NAMES.split(' '))
}

/// The aggregate of a name.
pub fn named(name: &str) -> Option<&'static str> {
    let name = if name == "json_arrayagg" { "json_agg_strict" } else { name };
    names().find(|known| *known == name)
}

/// Whether an aggregate makes one value of all its rows, in their order.
pub fn collects(name: &str) -> bool {
    name.contains("_agg") || name == "xmlagg"
}

/// Whether a name is that of an aggregate.
pub fn is_one(name: &str) -> bool {
    named(name).is_some()
}

/// The types of a call.
///
/// # Errors
/// `42883` if the aggregate does not take such arguments.
pub fn resolve(name: &'static str, args: &[Arg]) -> SqlResult<Resolved> {
    use PgType::{Bytea, Json, Jsonb, Text, Unknown};
    let types: Vec<PgType> = args.iter().map(|arg| arg.ty).collect();
    let known = |ty: &PgType| if *ty == Unknown { Text } else { *ty };
    let is_bytes = |ty: &PgType| matches!(ty, Bytea | Unknown);
    let to = |args, ret| Some(Resolved { args, ret });
    let plain = name.trim_end_matches("_strict").trim_end_matches("_unique");
    let found = match (plain, types.as_slice()) {
        ("any_value", [ty]) => to(vec![known(ty)], known(ty)),
        ("count", [] | [_]) => to(types.iter().map(known).collect(), PgType::Int8),
        ("string_agg", [a, b]) if is_text(*a) && is_text(*b) => to(vec![Text; 2], Text),
        ("string_agg", [a, b]) if is_bytes(a) && is_bytes(b) => to(vec![Bytea; 2], Bytea),
        ("json_object_agg", [_, _]) => to(types.iter().map(known).collect(), Json),
        ("jsonb_object_agg", [_, _]) => to(types.iter().map(known).collect(), Jsonb),
        _ if statistics::names().any(|known| known == name) => statistics::types(name, &types),
        ("sum" | "avg" | "bit_and" | "bit_or" | "bit_xor", [Unknown]) => {
            return Err(not_unique(name, args));
        }
        (_, [ty]) => of_one(plain, *ty)?.and_then(|(arg, ret)| to(vec![arg], ret)),
        _ => None,
    };
    found.ok_or_else(|| undefined_function(name, args))
}

/// The types of the argument and of the result of an aggregate with one argument.
fn of_one(name: &str, ty: PgType) -> SqlResult<Option<(PgType, PgType)>> {
    use PgType::{Bool, Float4, Float8, Int2, Int4, Int8, Interval, Numeric, Text, Unknown};
    let known = if ty == Unknown { Text } else { ty };
    let bare = known.without_modifier();
    Ok(Some(match (name, ty) {
        ("bool_and" | "bool_or" | "every", Bool | Unknown) => (Bool, Bool),
        ("bit_and" | "bit_or" | "bit_xor", Int2 | Int4 | Int8) => (ty, ty),
        ("bit_and" | "bit_or" | "bit_xor", PgType::Simple(Simple::Bit(_) | Simple::VarBit(_))) => {
            (PgType::Simple(Simple::Bit(None)), PgType::Simple(Simple::Bit(None)))
        }
        ("range_agg", _) if let Some(of) = subtype_of(ty) => {
            (ty, PgType::Simple(Simple::Multirange(of)))
        }
        ("range_intersect_agg", _) if subtype_of(ty).is_some() => (ty, ty),
        ("sum", Int2 | Int4) => (ty, Int8),
        ("sum", Int8) => (ty, Numeric(Some((38, 0)))),
        // That leaves room for 10^14 rows.
        ("sum", Numeric(Some((..=24, scale)))) => (ty, Numeric(Some((38, scale)))),
        ("sum", Numeric(Some(_))) => (ty, Numeric(None)),
        ("sum", Numeric(None) | Float4 | Float8 | PgType::Simple(Simple::Money)) => (ty, ty),
        ("avg", Int2 | Int4 | Int8 | Numeric(_)) => (ty, Numeric(None)),
        ("avg", Float4 | Float8) => (ty, Float8),
        ("sum" | "avg", Interval | PgType::Time) => (Interval, Interval),
        ("sum" | "avg", _) if Precision::of(ty).is_some() => (bare, bare),
        ("array_agg", PgType::Array(_)) => (bare, bare),
        ("array_agg", _) => (bare, array_of(bare)?),
        ("xmlagg", XML | Unknown) => (XML, XML),
        ("json_agg", _) => (known, PgType::Json),
        ("jsonb_agg", _) => (known, PgType::Jsonb),
        ("min" | "max", _) => return Ok(extreme_type(ty).map(|ty| (ty, ty))),
        _ => return Ok(None),
    }))
}

fn extreme_type(ty: PgType) -> Option<PgType> {
    use PgType::{Bool, Bytea, Json, Jsonb, Uuid, Void};
    Some(match ty {
        PgType::Varchar(_) | PgType::Name | PgType::Byte | PgType::Unknown => PgType::Text,
        PgType::RegType | PgType::RegClass => PgType::Oid,
        PgType::Numeric(_) => ty,
        PgType::Simple(Simple::Cidr) => PgType::Simple(Simple::Inet),
        PgType::Simple(Simple::Citext | Simple::Inet | Simple::TimeTz | Simple::Money) => ty,
        PgType::Simple(Simple::Collated(text)) => text.with_base(PgType::Text).ty(),
        PgType::Simple(Simple::Tid | Simple::Xid8 | Simple::Lsn) => ty,
        Bool | Uuid | Bytea | Void | Json | Jsonb | PgType::Simple(_) => return None,
        ty => ty.without_modifier(),
    })
}

/// Whether an aggregate skips the rows in which an argument is NULL.
pub fn skips_nulls(name: &str) -> bool {
    !collects(name) || name.starts_with("range")
}

/// An empty accumulator for a call whose types [`resolve`] has chosen.
pub fn accumulator(name: &'static str, args: &[PgType], ret: PgType) -> Box<dyn Accumulator> {
    let first = args.first().copied().unwrap_or(PgType::Void);
    let fold = |operator| Box::new(simple::Folded::new(operator, first, ret));
    match (name, ret) {
        ("count", _) => Box::new(simple::Count::default()),
        ("any_value" | "pg_dependent", _) => Box::new(simple::First(Datum::Null)),
        ("sum", PgType::Simple(Simple::Money)) | ("range_agg", _) => fold("pg_add"),
        ("range_intersect_agg", _) => fold("pg_mul"),
        ("bit_and", _) => fold("pg_bitand"),
        ("bit_or", _) => fold("pg_bitor"),
        ("bit_xor", _) => fold("pg_bitxor"),
        ("sum" | "avg", PgType::Interval) => Box::new(sums::IntervalSum::new(name == "avg")),
        ("sum" | "avg", _) if let Some(precision) = Precision::of(ret) => {
            Box::new(vectors::VectorSum::new(precision, name == "avg"))
        }
        ("sum" | "avg", _) => Box::new(Sum::new(first, ret, name == "avg")),
        ("min" | "bool_and" | "every", _) => Box::new(Extreme::new(first, false)),
        ("max" | "bool_or", _) => Box::new(Extreme::new(first, true)),
        ("string_agg", _) => Box::new(lists::Joined::default()),
        _ if collects(name) => Box::new(lists::Listed::new(name, args, ret)),
        _ => statistics::accumulator(name, first),
    }
}

/// An empty accumulator for a frame that rows also leave.
pub fn moving_accumulator(
    name: &'static str,
    args: &[PgType],
    ret: PgType,
) -> Box<dyn Accumulator> {
    match name {
        "min" | "bool_and" | "every" => Box::new(simple::MovingExtreme::new(ret, false)),
        "max" | "bool_or" => Box::new(simple::MovingExtreme::new(ret, true)),
        _ => accumulator(name, args, ret),
    }
}

fn wrong_type() -> SqlError {
    SqlError::internal("an aggregate received a value of another type")
}

pub use lists::{array_of_values, stacked};
