//! Operators: checked arithmetic, `||`, keys to compare by, casts.

use std::borrow::Cow;

use quorate_types::datetime::{self, DAY, Interval, SECOND};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::{self, Datum, owned};
use quorate_types::numeric::{DECIMAL_NAN, Numeric, division_by_zero, key_of, out_of_range};
use quorate_types::{PgType, zone};

use crate::call::Call;
use crate::cast::{self, convert, float, number, of_number, of_string, string};
use crate::registry::Registry;
use crate::resolve;

pub(crate) fn define(all: &mut Registry) {
    all.rule(
        ["pg_add|pg_sub stable reads=zone_if_mixed", "pg_mul|pg_div|pg_mod"],
        resolve::of_operator,
        arithmetic,
    );
    all.add(
        [
            "mod(int2, int2) int2",
            "mod(int4, int4) int4",
            "mod(int8, int8) int8",
            "mod(numeric, numeric) numeric",
        ],
        arithmetic,
    );
    all.rule("pg_neg", resolve::of_operator, negate);
    all.rule("pg_plus", resolve::of_operator, |_, v| Ok(owned(v[0].clone())));
    all.rule("pg_concat stable nonstrict", resolve::of_operator, |call, v| match call.ret {
        // NULL adds an element to an array, and nothing to it as an array.
        PgType::Array(_) => crate::arrays::concat(call, v),
        _ if v.contains(&Datum::Null) => Ok(Datum::Null),
        PgType::Jsonb => crate::json::concat(&v[0], &v[1]),
        PgType::Simple(_) => crate::search::concat(call, v),
        _ => concat(call, v),
    });
    all.rule(
        [
            "bool|bytea|float4|float8|int2|int4|int8|oid|uuid",
            "bpchar|date|name|text|timestamptz stable reads=cast",
        ],
        resolve::of_cast,
        |call, v| convert(&v[0], call.types[0], call.ret, true),
    );
    all.rule("pg_raw", resolve::of_any_types, |_, v| Ok(of_string(string(&v[0])?)));
    all.rule("pg_key", resolve::of_any_types, compare_key);
    all.rule("greatest nonstrict", resolve::of_any_types, |call, v| extreme(call, v, true));
    all.rule("least nonstrict", resolve::of_any_types, |call, v| extreme(call, v, false));
    all.rule("pg_typeof stable nonstrict", resolve::of_any_types, |call, _| {
        Ok(Datum::Int(call.types[0].oid().into()))
    });
    all.expanded("pg_eq|pg_ne|pg_lt|pg_le|pg_gt|pg_ge", resolve::of_operator);
    all.expanded("coalesce|nullif nonstrict", resolve::of_any_types);
    define_bitwise(all);
}

fn define_bitwise(all: &mut Registry) {
    for ty in ["int2", "int4", "int8"] {
        all.add(format!("pg_bitand({ty}, {ty}) {ty}"), |_, v| {
            Ok(Datum::Int(v[0].int()? & v[1].int()?))
        });
        all.add(format!("pg_bitor({ty}, {ty}) {ty}"), |_, v| {
            Ok(Datum::Int(v[0].int()? | v[1].int()?))
        });
        all.add(format!("pg_bitxor({ty}, {ty}) {ty}"), |_, v| {
            Ok(Datum::Int(v[0].int()? ^ v[1].int()?))
        });
        all.add(format!("pg_bitnot({ty}) {ty}"), |_, v| Ok(Datum::Int(!v[0].int()?)));
    }
    all.add(
        [
            "pg_shl|pg_shr(int2, int4) int2",
            "pg_shl|pg_shr(int4, int4) int4",
            "pg_shl|pg_shr(int8, int4) int8",
            "pg_shl|pg_shr(inet, inet) bool",
        ],
        |call, v| match call.types[0] {
            PgType::Simple(_) => crate::network::contained(call, v),
            _ => shift(call, v, call.name == "pg_shl"),
        },
    );
}

/// `22003` for a result that does not fit its type.
pub fn overflow(ty: PgType) -> SqlError {
    match ty {
        PgType::Numeric(_) => SqlError::unsupported("a result of more than 38 digits"),
        PgType::Float4 | PgType::Float8 => {
            SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "value out of range: overflow")
        }
        ty => out_of_range(ty.sql_name()),
    }
}

pub(crate) fn arithmetic(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let op = call.name;
    if call.ret == PgType::Jsonb {
        return crate::json::delete(call, v);
    }
    if call.ret == PgType::Time {
        return move_time(&v[0], &v[1], op == "pg_add");
    }
    match (&v[0], &v[1]) {
        (Datum::Int(a), Datum::Int(b)) => match (call.types[0], call.types[1]) {
            (PgType::Date, PgType::Date) => {
                let infinite = |n: &i64| *n == i64::from(i32::MAX) || *n == i64::from(i32::MIN);
                if infinite(a) || infinite(b) {
                    return Err(infinite_difference("dates"));
                }
                Ok(Datum::Int(a - b))
            }
            (PgType::Date, _) => move_date(*a, if op == "pg_add" { *b } else { -*b }),
            (_, PgType::Date) => move_date(*b, *a),
            (PgType::Timestamp | PgType::TimestampTz, _) => {
                if [a, b].iter().any(|n| **n == i64::MAX || **n == i64::MIN) {
                    return Err(infinite_difference("timestamps"));
                }
                let diff = a.checked_sub(*b).ok_or_else(|| datetime::out_of_range("interval"))?;
                // Split off whole days, as `timestamp_mi` does.
                let days = i32::try_from(diff / DAY).map_err(|_| overflow(PgType::Int4))?;
                Ok(Datum::Interval(Interval { months: 0, days, micros: diff % DAY }))
            }
            _ => integers(op, *a, *b, call.ret),
        },
        (Datum::Float8(a), Datum::Float8(b)) => Ok(Datum::Float8(floats(op, *a, *b)?)),
        (Datum::Float4(a), Datum::Float4(b)) => {
            let wide = floats(op, f64::from(*a), f64::from(*b))?;
            let narrow = wide as f32;
            if narrow.is_infinite() && a.is_finite() && b.is_finite() {
                return Err(overflow(PgType::Float4));
            }
            check_float(f64::from(narrow), false, wide != 0.0)?;
            Ok(Datum::Float4(narrow))
        }
        (Datum::Interval(a), Datum::Interval(b)) => {
            intervals(*a, *b, op == "pg_add").map(Datum::Interval)
        }
        (Datum::Int(t), Datum::Interval(by)) | (Datum::Interval(by), Datum::Int(t)) => {
            let by = if op == "pg_sub" { opposite(*by)? } else { *by };
            Ok(Datum::Int(match call.ret {
                PgType::TimestampTz => zone::current().add_interval(*t, by)?,
                _ => datetime::add_interval(*t, by)?,
            }))
        }
        (Datum::Interval(by), Datum::Float8(n)) | (Datum::Float8(n), Datum::Interval(by)) => {
            Ok(Datum::Interval(match op {
                "pg_div" if *n == 0.0 => return Err(division_by_zero()),
                "pg_div" => scale_interval(*by, |part| part / n)?,
                _ => scale_interval(*by, |part| part * n)?,
            }))
        }
        (a, b) => {
            let (a, b) = (number(a, call.types[0])?, number(b, call.types[1])?);
            let result = match op {
                "pg_add" => a.add(&b)?,
                "pg_sub" => a.add(&b.neg())?,
                "pg_mul" => a.mul(&b)?,
                "pg_div" => a.div(&b)?,
                _ => a.rem(&b)?,
            };
            of_number(result, call.ret).map_err(|_| overflow(call.ret))
        }
    }
}

/// A time of day and an interval, of which only what is shorter than a day counts.
fn move_time(a: &Datum<'_>, b: &Datum<'_>, later: bool) -> SqlResult<Datum<'static>> {
    let (time, by) = if matches!(a, Datum::Int(_)) { (a, b) } else { (b, a) };
    let (Datum::Int(time), Datum::Interval(by)) = (time, by) else {
        return Err(SqlError::internal("a time and an interval expected"));
    };
    let by = if later { by.micros } else { -by.micros };
    Ok(Datum::Int((time + by).rem_euclid(DAY)))
}

fn move_date(days: i64, by: i64) -> SqlResult<Datum<'static>> {
    if days == i64::from(i32::MAX) || days == i64::from(i32::MIN) {
        return Ok(Datum::Int(days));
    }
    Ok(Datum::Int(i64::from(datetime::check_date(days + by)?)))
}

fn integers(op: &str, a: i64, b: i64, ty: PgType) -> SqlResult<Datum<'static>> {
    let result = match op {
        "pg_add" => a.checked_add(b),
        "pg_sub" => a.checked_sub(b),
        "pg_mul" => a.checked_mul(b),
        _ if b == 0 => return Err(division_by_zero()),
        "pg_div" => a.checked_div(b),
        // The remainder by −1 is 0, also of the least number.
        _ => Some(a.checked_rem(b).unwrap_or(0)),
    };
    cast::fit_int(result.ok_or_else(|| overflow(ty))?, ty)
}

fn floats(op: &str, a: f64, b: f64) -> SqlResult<f64> {
    let result = match op {
        "pg_add" => a + b,
        "pg_sub" => a - b,
        "pg_mul" => a * b,
        _ if b == 0.0 && !a.is_nan() => return Err(division_by_zero()),
        _ => a / b,
    };
    check_float(result, a.is_finite() && b.is_finite(), {
        let vanishes = matches!(op, "pg_mul" | "pg_div");
        vanishes && a != 0.0 && (op == "pg_div" || b != 0.0) && b.is_finite()
    })
}

/// A float result, unless it overflowed or underflowed.
pub fn check_float(result: f64, finite: bool, nonzero: bool) -> SqlResult<f64> {
    if result.is_infinite() && finite {
        return Err(overflow(PgType::Float8));
    }
    if result == 0.0 && nonzero {
        return Err(SqlError::new(
            SqlState::NUMERIC_VALUE_OUT_OF_RANGE,
            "value out of range: underflow",
        ));
    }
    Ok(result)
}

fn opposite(by: Interval) -> SqlResult<Interval> {
    intervals(Interval { months: 0, days: 0, micros: 0 }, by, false)
}

/// The sum or the difference of two spans.
fn intervals(a: Interval, b: Interval, add: bool) -> SqlResult<Interval> {
    let range = || datetime::out_of_range("interval");
    let part = |x: i32, y: i32| if add { x.checked_add(y) } else { x.checked_sub(y) };
    let micros = if add { a.micros.checked_add(b.micros) } else { a.micros.checked_sub(b.micros) };
    Ok(Interval {
        months: part(a.months, b.months).ok_or_else(range)?,
        days: part(a.days, b.days).ok_or_else(range)?,
        micros: micros.ok_or_else(range)?,
    })
}

fn infinite_difference(what: &str) -> SqlError {
    let message = format!("cannot subtract infinite {what}");
    SqlError::new(SqlState::DATETIME_FIELD_OVERFLOW, message)
}

/// A multiple or a part: fractions of months become days of 30, fractions of days become time, and
/// each fraction is rounded to six digits before it is handed on.
pub fn scale_interval(by: Interval, scaled: impl Fn(f64) -> f64) -> SqlResult<Interval> {
    const DAY_SECONDS: f64 = 86_400.0;
    let rounded = |n: f64| (n * 1e6).round_ties_even() / 1e6;
    let (months, days) = (scaled(f64::from(by.months)), scaled(f64::from(by.days)));
    let month_days = rounded((months - months.trunc()) * 30.0);
    let part_of_day = days - days.trunc() + month_days - month_days.trunc();
    let mut seconds = rounded(part_of_day * DAY_SECONDS);
    let mut whole_days = days.trunc() + month_days.trunc();
    if seconds.abs() >= DAY_SECONDS {
        let more = (seconds / DAY_SECONDS).trunc();
        whole_days += more;
        seconds -= more * DAY_SECONDS;
    }
    let micros = (scaled(by.micros as f64) + seconds * SECOND as f64).round_ties_even();
    let fits = |n: f64| n.abs() <= f64::from(i32::MAX);
    if !fits(months) || !fits(whole_days) || !micros.is_finite() || micros.abs() >= i64::MAX as f64
    {
        return Err(datetime::out_of_range("interval"));
    }
    Ok(Interval { months: months.trunc() as i32, days: whole_days as i32, micros: micros as i64 })
}

fn negate(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    Ok(match &v[0] {
        Datum::Int(a) => {
            let negated = a.checked_neg().ok_or_else(|| overflow(call.ret))?;
            cast::fit_int(negated, call.ret)?
        }
        Datum::Float8(a) => Datum::Float8(-a),
        Datum::Float4(a) => Datum::Float4(-a),
        Datum::Decimal(a) if *a != DECIMAL_NAN => Datum::Decimal(-a),
        Datum::Interval(a) => Datum::Interval(opposite(*a)?),
        other => of_number(number(other, call.types[0])?.neg(), call.ret)?,
    })
}

fn concat(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    if call.ret == PgType::Bytea {
        return Ok([v[0].bytes()?, v[1].bytes()?].concat().into());
    }
    let mut out = cast::to_string(&v[0], call.types[0])?;
    out.push_str(&cast::to_string(&v[1], call.types[1])?);
    Ok(of_string(out))
}

/// What the filter of a scan compares instead of the value.
fn compare_key(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    Ok(match (&v[0], call.types[0]) {
        (Datum::Bytes(b), PgType::Numeric(None)) => Datum::Bytes(Cow::Owned(key_of(b).to_vec())),
        (value @ Datum::Decimal(_), ty) => Datum::Bytes(Cow::Owned(number(value, ty)?.key())),
        (value, PgType::Char(_)) => of_string(string(value)?.trim_end_matches(' ')),
        (Datum::Bytes(text), PgType::Jsonb) => {
            Datum::Bytes(Cow::Owned(quorate_types::json::key(text)?))
        }
        (Datum::Float8(x), _) => Datum::Float8(if x.is_nan() { f64::NAN } else { x + 0.0 }),
        (Datum::Float4(x), _) => Datum::Float4(if x.is_nan() { f32::NAN } else { x + 0.0 }),
        (other, _) => owned(other.clone()),
    })
}

fn shift(call: &Call<'_>, v: &[Datum<'_>], left: bool) -> SqlResult<Datum<'static>> {
    let a = v[0].int()?;
    // The machine's shift, which takes the count modulo the width.
    let n = v[1].int()? as u32;
    Ok(Datum::Int(match (call.ret, left) {
        (PgType::Int2, true) => i64::from((a as i32).wrapping_shl(n) as i16),
        (PgType::Int2, false) => i64::from((a as i32).wrapping_shr(n) as i16),
        (PgType::Int4, true) => i64::from((a as i32).wrapping_shl(n)),
        (PgType::Int4, false) => i64::from((a as i32).wrapping_shr(n)),
        (_, true) => a.wrapping_shl(n),
        (_, false) => a.wrapping_shr(n),
    }))
}

fn extreme(call: &Call<'_>, v: &[Datum<'_>], greatest: bool) -> SqlResult<Datum<'static>> {
    let mut best: Option<(Vec<u8>, &Datum<'_>)> = None;
    for value in v.iter().filter(|v| !matches!(v, Datum::Null)) {
        let key = order_bytes(value, call.ret)?;
        let better =
            best.as_ref().is_none_or(|(least, _)| (key > *least) == greatest && key != *least);
        if better {
            best = Some((key, value));
        }
    }
    Ok(best.map_or(Datum::Null, |(_, value)| owned(value.clone())))
}

/// Bytes that order as PostgreSQL orders the values of a type.
pub fn order_bytes(value: &Datum<'_>, ty: PgType) -> SqlResult<Vec<u8>> {
    let mut key = Vec::new();
    keyenc::encode_part(value, ty, &mut key)?;
    Ok(key)
}

/// The float of a value whose type is known, for the mathematical functions.
pub fn float_arg(call: &Call<'_>, v: &[Datum<'_>], i: usize) -> SqlResult<f64> {
    float(&v[i], call.types[i])
}

/// The number of a value, for the mathematical functions.
pub fn number_arg(call: &Call<'_>, v: &[Datum<'_>], i: usize) -> SqlResult<Numeric> {
    number(&v[i], call.types[i])
}

/// A function of PostgreSQL that is the implementation of an operator.
#[derive(Debug, Clone, Copy)]
pub struct OperatorFunction {
    /// The types of its arguments.
    pub operands: [PgType; 2],
    /// The operator, or `greatest` or `least`.
    pub symbol: &'static str,
}

/// What a name such as `int4pl` or `numeric_mul` stands for. Aggregates are often made of them.
pub fn operator_of_function(name: &str) -> Option<OperatorFunction> {
    use PgType::{
        Bool, Date, Float4, Float8, Int2, Int4, Int8, Numeric, Text, Timestamp, TimestampTz,
    };
    const TYPES: [(&str, [PgType; 2]); 15] = [
        ("int2", [Int2; 2]),
        ("int4", [Int4; 2]),
        ("int8", [Int8; 2]),
        ("int48", [Int4, Int8]),
        ("int84", [Int8, Int4]),
        ("float4", [Float4; 2]),
        ("float8", [Float8; 2]),
        ("numeric_", [Numeric(None); 2]),
        ("text", [Text; 2]),
        ("text_", [Text; 2]),
        ("bool", [Bool; 2]),
        ("date_", [Date; 2]),
        ("timestamp_", [Timestamp; 2]),
        ("timestamptz_", [TimestampTz; 2]),
        ("interval_", [PgType::Interval; 2]),
    ];
    const SYMBOLS: &str = "pl:+ add:+ mi:- sub:- mul:* div:/ mod:% and:& or:| xor:# cat:|| eq:= \
        ne:<> lt:< le:<= gt:> ge:>= larger:greatest smaller:least";
    TYPES.into_iter().find_map(|(prefix, operands)| {
        let rest = name.strip_prefix(prefix)?;
        let mut symbols = SYMBOLS.split_whitespace().filter_map(|pair| pair.split_once(':'));
        let (_, symbol) = symbols.find(|(suffix, _)| *suffix == rest)?;
        // `interval_mul` takes a number.
        let is_uniform = prefix != "interval_" || !matches!(symbol, "*" | "/");
        let exists = quorate_types::simple::procedure::only_oid(name).is_ok();
        (exists && is_uniform).then_some(OperatorFunction { operands, symbol })
    })
}
