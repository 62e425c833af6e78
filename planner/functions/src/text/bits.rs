//! Functions and operators of bit strings, and those of `bytea` that work alike.

use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;
use quorate_types::numeric::out_of_range;
use quorate_types::simple::bits::{digit, fit, of_number, to_number};
use quorate_types::{PgType, Simple};

use crate::call::Call;
use crate::registry::Registry;

pub(crate) fn define(all: &mut Registry) {
    all.add("pg_bitand|pg_bitor|pg_bitxor(bit, bit) bit", bitwise);
    all.add("pg_bitnot(bit) bit", |_, v| {
        Ok(v[0].bytes()?.iter().map(|bit| bit ^ 1).collect::<Vec<_>>().into())
    });
    all.add("pg_shl|pg_shr(bit, int4) bit", shift);
    all.add("pg_concat(varbit, varbit) varbit", |_, v| {
        Ok([v[0].bytes()?, v[1].bytes()?].concat().into())
    });
    all.add("length|bit_length(bit) int4", |_, v| Ok(count(v[0].bytes()?.len())));
    all.add("octet_length(bit) int4", |_, v| Ok(count(v[0].bytes()?.len().div_ceil(8))));
    all.add("bit_count(bit) int8", |_, v| {
        Ok(Datum::Int(v[0].bytes()?.iter().map(|bit| i64::from(bit & 1)).sum()))
    });
    all.add("get_bit(bit, int4) int4", |_, v| {
        Ok(Datum::Int((v[0].bytes()?[place(v)?] & 1).into()))
    });
    all.add("set_bit(bit, int4, int4) bit", set_bit);
    for more in ["", ", int4"] {
        all.add(format!("substring(bit, int4{more}) bit"), substring);
        all.add(format!("substr(bytea, int4{more}) bytea pushdown"), substring);
        all.add(format!("overlay(bit, bit, int4{more}) bit"), overlay);
        all.add(format!("overlay(bytea, bytea, int4{more}) bytea"), overlay);
    }
    all.add("strpos(bit, bit) int4", position);
    all.add("strpos(bytea, bytea) int4 pushdown", position);
    all.add("btrim|trim|ltrim|rtrim(bytea, bytea) bytea", trim);
}

fn count(n: usize) -> Datum<'static> {
    Datum::Int(n as i64)
}

/// From a bit string to an integer, or from anything to a bit string.
pub fn cast(value: &Datum<'_>, to: PgType, explicit: bool) -> SqlResult<Datum<'static>> {
    Ok(match (value, to) {
        (Datum::Int(n), PgType::Simple(to)) => of_number(*n, to.length().unwrap_or(1)).into(),
        (_, PgType::Simple(to)) => {
            let bits = Simple::Bit(None).parse(&String::from_utf8_lossy(value.bytes()?))?;
            fit(bits, to, explicit)?.into()
        }
        _ if value.bytes()?.len() > to.typlen() as usize * 8 => {
            return Err(out_of_range(to.sql_name()));
        }
        (_, PgType::Int4) => Datum::Int((to_number(value.bytes()?) as i32).into()),
        _ => Datum::Int(to_number(value.bytes()?)),
    })
}

fn bitwise(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let (a, b) = (v[0].bytes()?, v[1].bytes()?);
    let op = call.name.trim_start_matches("pg_bit");
    if a.len() != b.len() {
        let message = format!("cannot {} bit strings of different sizes", op.to_uppercase());
        return Err(SqlError::new(SqlState::STRING_DATA_LENGTH_MISMATCH, message));
    }
    let bit = |(a, b): (&u8, &u8)| match op {
        "and" => a & b,
        "or" => a | b,
        _ => digit(a != b),
    };
    Ok(a.iter().zip(b).map(bit).collect::<Vec<_>>().into())
}

fn shift(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let (bits, by) =
        (v[0].bytes()?, if call.name == "pg_shl" { v[1].int()? } else { -v[1].int()? });
    let bit = |at: usize| at.checked_add_signed(by as isize).and_then(|at| bits.get(at).copied());
    Ok((0..bits.len()).map(|at| bit(at).unwrap_or(b'0')).collect::<Vec<_>>().into())
}

fn place(v: &[Datum<'_>]) -> SqlResult<usize> {
    let (last, at) = (v[0].bytes()?.len() as i64 - 1, v[1].int()?);
    usize::try_from(at).ok().filter(|_| at <= last).ok_or_else(|| {
        let message = format!("bit index {at} out of valid range (0..{last})");
        SqlError::new(SqlState::ARRAY_SUBSCRIPT_ERROR, message)
    })
}

fn set_bit(_: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let (mut bits, at) = (v[0].bytes()?.to_vec(), place(v)?);
    let new @ 0..=1 = v[2].int()? else {
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, "new bit must be 0 or 1"));
    };
    bits[at] = digit(new == 1);
    Ok(bits.into())
}

/// The slice of `length` items from a position that is counted from 1.
fn part(all: &[u8], from: i64, length: Option<i64>) -> SqlResult<&[u8]> {
    if length.is_some_and(|length| length < 0) {
        let message = "negative substring length not allowed";
        return Err(SqlError::new(SqlState::SUBSTRING_ERROR, message));
    }
    let within = |at: i64| (at - 1).clamp(0, all.len() as i64) as usize;
    Ok(&all[within(from)..length.map_or(all.len(), |length| within(from + length))])
}

fn substring(_: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    Ok(part(v[0].bytes()?, v[1].int()?, v.get(2).map(Datum::int).transpose()?)?.to_vec().into())
}

fn overlay(_: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let (all, new, from) = (v[0].bytes()?, v[1].bytes()?, v[2].int()?);
    let length = v.get(3).map_or(Ok(new.len() as i64), Datum::int)?;
    Ok([part(all, 1, Some(from - 1))?, new, part(all, from + length, None)?].concat().into())
}

fn position(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let (all, wanted) = (v[0].bytes()?, v[1].bytes()?);
    let places = all.len() + usize::from(call.types[0] == PgType::Bytea);
    Ok(count((0..places).find(|at| all[*at..].starts_with(wanted)).map_or(0, |at| at + 1)))
}

fn trim(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let (mut left, cut) = (v[0].bytes()?, v[1].bytes()?);
    while call.name != "rtrim" && left.first().is_some_and(|byte| cut.contains(byte)) {
        left = &left[1..];
    }
    while call.name != "ltrim" && left.last().is_some_and(|byte| cut.contains(byte)) {
        left = &left[..left.len() - 1];
    }
    Ok(left.to_vec().into())
}
