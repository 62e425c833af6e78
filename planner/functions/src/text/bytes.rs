//! Functions of `bytea`: encodings of text, single bytes and bits, hashes.

use quorate_types::encodings::TextEncoding;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;
use sha2::Digest;

use crate::call::Call;
use crate::cast::{of_string, string};
use crate::registry::Registry;

pub(crate) fn define(all: &mut Registry) {
    all.add("convert_to(text, text) bytea", convert_to);
    all.add("convert_from(bytea, text) text", convert_from);
    all.add("convert(bytea, text, text) bytea", |call, v| {
        encoding(string(&v[2])?, "destination")?;
        convert_to(call, &[convert_from(call, v)?, v[2].clone()])
    });
    all.add("sha224(bytea) bytea", |_, v| {
        Ok(Datum::from(sha2::Sha224::digest(v[0].bytes()?).to_vec()))
    });
    all.add("sha256(bytea) bytea", |_, v| {
        Ok(Datum::from(sha2::Sha256::digest(v[0].bytes()?).to_vec()))
    });
    all.add("sha384(bytea) bytea", |_, v| {
        Ok(Datum::from(sha2::Sha384::digest(v[0].bytes()?).to_vec()))
    });
    all.add("sha512(bytea) bytea", |_, v| {
        Ok(Datum::from(sha2::Sha512::digest(v[0].bytes()?).to_vec()))
    });
    all.add("bit_count(bytea) int8", |_, v| {
        let ones = v[0].bytes()?.iter().map(|byte| i64::from(byte.count_ones())).sum();
        Ok(Datum::Int(ones))
    });
    all.add("get_byte(bytea, int4) int4", |_, v| {
        let all = v[0].bytes()?;
        Ok(Datum::Int(i64::from(all[place(v, all.len())?])))
    });
    all.add("get_bit(bytea, int8) int4", |_, v| {
        let all = v[0].bytes()?;
        let at = place(v, all.len() * 8)?;
        Ok(Datum::Int(i64::from(all[at / 8] >> (at % 8) & 1)))
    });
    all.add("set_byte(bytea, int4, int4) bytea", |_, v| {
        let mut all = v[0].bytes()?.to_vec();
        let at = place(v, all.len())?;
        // Only what fits into a byte counts.
        all[at] = v[2].int()? as u8;
        Ok(Datum::from(all))
    });
    all.add("set_bit(bytea, int8, int4) bytea", |_, v| {
        let mut all = v[0].bytes()?.to_vec();
        let at = place(v, all.len() * 8)?;
        let bit = 1 << (at % 8);
        match v[2].int()? {
            0 => all[at / 8] &= !bit,
            1 => all[at / 8] |= bit,
            _ => return Err(invalid("new bit must be 0 or 1")),
        }
        Ok(Datum::from(all))
    });
}

fn invalid(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

/// The place in the second argument, of so many.
fn place(v: &[Datum<'_>], places: usize) -> SqlResult<usize> {
    let at = v[1].int()?;
    usize::try_from(at).ok().filter(|at| *at < places).ok_or_else(|| {
        let last = i64::try_from(places).unwrap_or(i64::MAX) - 1;
        let message = format!("index {at} out of valid range, 0..{last}");
        SqlError::new(SqlState::ARRAY_SUBSCRIPT_ERROR, message)
    })
}

/// The encoding of a name.
fn encoding(name: &str, side: &str) -> SqlResult<TextEncoding> {
    TextEncoding::named(name).ok_or_else(|| match TextEncoding::is_lacking(name) {
        true => SqlError::unsupported(format_args!("the encoding {name}")),
        false => invalid(format!("invalid {side} encoding name \"{name}\"")),
    })
}

fn convert_to(_: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let encoding = encoding(string(&v[1])?, "destination")?;
    Ok(Datum::from(encoding.encode(string(&v[0])?)?.into_owned()))
}

fn convert_from(_: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let value = v[0].bytes()?;
    let encoding = encoding(string(&v[1])?, "source")?;
    let text = match encoding.is_utf8() {
        true => match std::str::from_utf8(value) {
            Ok(text) => text.to_owned(),
            Err(error) => return Err(no_utf8(value.get(error.valid_up_to()).copied())),
        },
        false => encoding.decode(value)?.into_owned(),
    };
    if text.contains('\0') {
        return Err(no_utf8(Some(0)));
    }
    Ok(of_string(text))
}

fn no_utf8(byte: Option<u8>) -> SqlError {
    let byte = byte.unwrap_or_default();
    let message = format!("invalid byte sequence for encoding \"UTF8\": 0x{byte:02x}");
    SqlError::new(SqlState::CHARACTER_NOT_IN_REPERTOIRE, message)
}
