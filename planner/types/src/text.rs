//! Values in the text form of the wire: what PostgreSQL's input and output functions do.

use std::str::FromStr;

use crate::error::{SqlError, SqlResult, SqlState};
use crate::keyenc::Datum;
pub use crate::names::NAME_BYTES_MAX;
use crate::numeric::{self, Numeric};
use crate::watchdog;
use crate::watchdog::Reported as _;
use crate::{PgType, cell, datetime, digits, style};

/// A value from text, as the input function of the type reads it. A type modifier is applied as
/// an assignment applies it: a string that is too long is an error.
pub fn from_text(text: &str, ty: PgType) -> SqlResult<Datum<'static>> {
    let trimmed = text.trim_matches(|c: char| c.is_ascii_whitespace());
    Ok(match ty {
        PgType::Bool => Datum::Bool(parse_bool(text)?),
        PgType::Int2 => Datum::Int(parse_int::<i16>(text, trimmed, ty)?.into()),
        PgType::Int4 => Datum::Int(parse_int::<i32>(text, trimmed, ty)?.into()),
        PgType::Int8 => Datum::Int(parse_int(text, trimmed, ty)?),
        PgType::Oid => Datum::Int(parse_int::<u32>(text, trimmed, ty)?.into()),
        PgType::Float4 => Datum::Float4(parse_float4(text)?),
        PgType::Float8 => Datum::Float8(parse_float8(text)?),
        PgType::Wide(precision, scale) => {
            Numeric::parse(text)?.fitted(precision, scale)?.to_bytes().into()
        }
        PgType::Numeric(None) => Datum::from(Numeric::parse(text)?.to_bytes()),
        PgType::Numeric(Some((p, s))) => Datum::Decimal(Numeric::parse(text)?.to_decimal(p, s)?),
        PgType::Text | PgType::Unknown => Datum::from(no_zero(text)?.to_owned()),
        PgType::Name => Datum::from(cut_name(text).to_owned()),
        PgType::Byte => Datum::from(show_byte(byte_of(no_zero(text)?))),
        // A name is resolved elsewhere, where the catalog is available.
        PgType::RegClass => Datum::Int(parse_int::<u32>(trimmed, trimmed, PgType::Oid)?.into()),
        PgType::RegType => Datum::Int(parse_regtype(trimmed)?.into()),
        PgType::Varchar(limit) => Datum::from(fit_varchar(no_zero(text)?, limit)?),
        PgType::Char(limit) => Datum::from(fit_char(no_zero(text)?, limit)?),
        PgType::Bytea => Datum::from(parse_bytea(text)?),
        PgType::Date => Datum::Int(datetime::parse_date(text)?.into()),
        PgType::Timestamp => Datum::Int(datetime::parse_timestamp(text, false)?),
        PgType::TimestampTz => Datum::Int(datetime::parse_timestamp(text, true)?),
        PgType::Uuid => Datum::from(parse_uuid(text)?.to_vec()),
        PgType::Interval => cell::interval_datum(crate::interval_text::parse_interval(text)?)?,
        PgType::Void => Datum::VOID,
        PgType::Json => {
            crate::json::outline(text)?;
            Datum::from(text.to_owned())
        }
        PgType::Jsonb => Datum::from(crate::json::to_jsonb(text)?),
        PgType::Time => Datum::Int(crate::clock_time::parse_time(text)?),
        PgType::Enum(enum_type) => Datum::Int(enum_type.parse(text)?),
        PgType::Simple(simple) => Datum::from(simple.parse(text)?),
        PgType::Rounded(moment @ crate::Moment::Fields(fields), digits) => {
            moment.round(from_text(&fields.with_units(text), moment.ty())?, digits)?
        }
        PgType::Rounded(moment, digits) => moment.round(from_text(text, moment.ty())?, digits)?,
        PgType::Array(of) => {
            let element = of.ty();
            let array = match of.is_vector() {
                true => crate::array::PgArray::parse_vector(text, element)?,
                false => crate::array::PgArray::parse(text, element)?,
            };
            Datum::from(array.to_bytes(element)?)
        }
    })
}

/// The text of a value; `None` for NULL.
pub fn to_text(value: &Datum<'_>, ty: PgType) -> SqlResult<Option<String>> {
    if *value == Datum::Null {
        return Ok(None);
    }
    let mut out = Vec::new();
    cell::write_text(value, ty, &mut out)?;
    String::from_utf8(out).map(Some).map_err(|_| SqlError::corrupt("text that is no UTF-8"))
}

/// The error of an input function.
pub fn invalid(ty: PgType, text: &str) -> SqlError {
    SqlError::new(
        SqlState::INVALID_TEXT_REPRESENTATION,
        format!("invalid input syntax for type {}: \"{text}\"", ty.sql_name()),
    )
}

/// As much of a name as there is room for: whole characters.
pub fn cut_name(name: &str) -> &str {
    &name[..name.floor_char_boundary(NAME_BYTES_MAX)]
}

/// Refuses a text with a zero byte.
pub fn no_zero(text: &str) -> SqlResult<&str> {
    if text.contains('\0') {
        return Err(SqlError::new(
            SqlState::CHARACTER_NOT_IN_REPERTOIRE,
            "invalid byte sequence for encoding \"UTF8\": 0x00",
        ));
    }
    Ok(text)
}

/// The byte that a text is as a `"char"`: its first, or what its octal digits say.
pub fn byte_of(text: &str) -> u8 {
    match text.as_bytes() {
        [] => 0,
        [b'\\', a @ b'0'..=b'3', b @ b'0'..=b'7', c @ b'0'..=b'7'] => {
            (a - b'0') * 64 + (b - b'0') * 8 + (c - b'0')
        }
        [byte, ..] => *byte,
    }
}

/// A value of type `"char"` as text: octal if it is no ASCII.
pub fn show_byte(byte: u8) -> String {
    match byte {
        0 => String::new(),
        ascii if ascii.is_ascii() => char::from(ascii).to_string(),
        other => format!("\\{other:03o}"),
    }
}

/// The oid of a type's name, whatever its modifiers.
fn parse_regtype(text: &str) -> SqlResult<u32> {
    if text == "-" {
        return Ok(0);
    }
    if !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit()) {
        return parse_int(text, text, PgType::Oid);
    }
    let unqualified =
        text.strip_prefix("pg_catalog.").or_else(|| text.strip_prefix("\"pg_catalog\"."));
    let mut name =
        match unqualified.unwrap_or(text).strip_prefix('"').and_then(|rest| rest.strip_suffix('"'))
        {
            Some("char") => text.to_owned(),
            Some(quoted) => quoted.to_owned(),
            None => text.to_lowercase(),
        };
    if let (Some(open), Some(close)) = (name.find('('), name.find(')'))
        && open < close
    {
        name.replace_range(open..=close, "");
    }
    let words: Vec<&str> = name.split_whitespace().reported().collect();
    let name = words.join(" ");
    PgType::by_name(&name).map(|ty| ty.oid()).ok_or_else(|| {
        SqlError::new(SqlState::UNDEFINED_OBJECT, format!("type \"{text}\" does not exist"))
    })
}

/// Writes the name of the type of an oid; the oid itself if Quorate does not know it.
pub fn write_regtype(oid: u32, out: &mut Vec<u8>) {
    match (oid, PgType::by_oid(oid)) {
        (0, _) => out.push(b'-'),
        // Only the session knows whether the name of a type needs its schema.
        _ if let Some(name) = crate::relations::find(crate::relations::Named::Type, oid) => {
            out.extend_from_slice(name.as_bytes());
        }
        (_, Some(ty)) => out.extend_from_slice(ty.sql_name().as_bytes()),
        (oid, None) => {
            let pseudo = crate::pseudo::Pseudo::all().find(|pseudo| pseudo.oid() == oid);
            let name =
                crate::enums::domain_named(oid).or(pseudo.map(|pseudo| pseudo.name().to_owned()));
            let name = name.unwrap_or_else(|| oid.to_string());
            out.extend_from_slice(name.as_bytes());
        }
    }
}

/// `t`, `true`, `yes`, `on`, `1` and their beginnings, and the opposites.
pub fn parse_bool(text: &str) -> SqlResult<bool> {
    let word = text.trim().to_ascii_lowercase();
    let begins = |full: &str, least: usize| word.len() >= least && full.starts_with(&word);
    if begins("true", 1) || begins("yes", 1) || begins("on", 2) || word == "1" {
        return Ok(true);
    }
    if begins("false", 1) || begins("no", 1) || begins("off", 2) || word == "0" {
        return Ok(false);
    }
    Err(invalid(PgType::Bool, text))
}

fn parse_int<T: FromStr>(text: &str, trimmed: &str, ty: PgType) -> SqlResult<T> {
    if let Ok(value) = trimmed.parse() {
        return Ok(value);
    }
    let digits = trimmed.strip_prefix(['-', '+']).unwrap_or(trimmed);
    // Overflow is reported before trailing garbage.
    let rest = digits.trim_start_matches(|c: char| c.is_ascii_digit());
    if rest.len() == digits.len() || trimmed[..trimmed.len() - rest.len()].parse::<T>().is_ok() {
        return Err(invalid(ty, text));
    }
    Err(SqlError::new(
        SqlState::NUMERIC_VALUE_OUT_OF_RANGE,
        format!("value \"{text}\" is out of range for type {}", ty.sql_name()),
    ))
}

/// The special spellings, or `None` for a number.
fn special_float(text: &str) -> Option<f64> {
    match text.to_ascii_lowercase().as_str() {
        "nan" | "+nan" | "-nan" => Some(f64::NAN),
        "inf" | "+inf" | "infinity" | "+infinity" => Some(f64::INFINITY),
        "-inf" | "-infinity" => Some(f64::NEG_INFINITY),
        _ => None,
    }
}

/// Whether a spelling has a digit other than zero before its exponent.
fn is_nonzero(body: &str) -> bool {
    body.split(['e', 'E']).next().is_some_and(|m| m.bytes().any(|b| (b'1'..=b'9').contains(&b)))
}

/// Parses a float of either width. `narrow` converts the special values.
fn parse_float<T>(text: &str, ty: PgType, narrow: impl Fn(f64) -> T) -> SqlResult<T>
where
    T: FromStr + Copy + Into<f64>,
{
    let body = text.trim();
    if let Some(special) = special_float(body) {
        return Ok(narrow(special));
    }
    let plain = body.bytes().all(|b| b.is_ascii_digit() || b"+-.eE".contains(&b));
    let value = body.parse::<T>().ok().filter(|_| plain).ok_or_else(|| invalid(ty, text))?;
    let wide: f64 = value.into();
    if wide.is_infinite() || (wide == 0.0 && is_nonzero(body)) {
        let message = format!("\"{body}\" is out of range for type {}", ty.sql_name());
        return Err(SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, message));
    }
    Ok(value)
}

/// `double precision`
pub fn parse_float8(text: &str) -> SqlResult<f64> {
    parse_float(text, PgType::Float8, |special| special)
}

/// `real`
pub fn parse_float4(text: &str) -> SqlResult<f32> {
    parse_float(text, PgType::Float4, |special| special as f32)
}

/// A string as `varchar(limit)` by assignment: blanks beyond the limit are cut, else `22001`.
pub fn fit_varchar(text: &str, limit: Option<u32>) -> SqlResult<String> {
    let Some(limit) = limit else { return Ok(text.to_owned()) };
    match text.char_indices().nth(limit as usize) {
        None => Ok(text.to_owned()),
        Some((end, _)) if text[end..].bytes().all(|b| b == b' ') => Ok(text[..end].to_owned()),
        Some(_) => Err(too_long("character varying", limit)),
    }
}

/// A string as `char(limit)` by assignment: padded, or cut if only blanks are lost.
pub fn fit_char(text: &str, limit: Option<u32>) -> SqlResult<String> {
    let Some(limit) = limit else { return Ok(text.to_owned()) };
    match text.char_indices().nth(limit as usize) {
        None => Ok(pad_char(text, limit)),
        Some((end, _)) if text[end..].bytes().all(|b| b == b' ') => Ok(text[..end].to_owned()),
        Some(_) => Err(too_long("character", limit)),
    }
}

/// A string padded with blanks to `length` characters.
pub fn pad_char(text: &str, length: u32) -> String {
    let count = text.chars().count();
    let mut out = text.to_owned();
    out.extend(std::iter::repeat_n(' ', (length as usize).saturating_sub(count)));
    out
}

fn too_long(ty: &str, limit: u32) -> SqlError {
    SqlError::new(
        SqlState::STRING_DATA_RIGHT_TRUNCATION,
        format!("value too long for type {ty}({limit})"),
    )
}

/// `\x…`, or text with `\\` and octal escapes.
pub fn parse_bytea(text: &str) -> SqlResult<Vec<u8>> {
    if let Some(digits) = text.strip_prefix("\\x") {
        let bad = |message: String| SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message);
        let digit = |c: char| match c.to_digit(16) {
            Some(digit) => Ok(digit as u8),
            None => Err(bad(format!("invalid hexadecimal digit: \"{c}\""))),
        };
        let mut out = Vec::with_capacity(digits.len() / 2);
        let mut rest = digits.chars();
        // White space may stand between bytes, not within one.
        while let Some(high) = rest.find(|c| !matches!(c, ' ' | '\n' | '\t' | '\r')) {
            let high = digit(high)?;
            let low = rest.next();
            let low =
                low.ok_or_else(|| bad("invalid hexadecimal data: odd number of digits".into()))?;
            out.push(high << 4 | digit(low)?);
        }
        return Ok(out);
    }
    let mut out = Vec::with_capacity(text.len());
    let mut rest = text.as_bytes();
    loop {
        match rest {
            [] => return Ok(out),
            [b'\\', b'\\', tail @ ..] => {
                out.push(b'\\');
                rest = tail;
            }
            [b'\\', a @ b'0'..=b'3', b @ b'0'..=b'7', c @ b'0'..=b'7', tail @ ..] => {
                out.push((a - b'0') * 64 + (b - b'0') * 8 + (c - b'0'));
                rest = tail;
            }
            [b'\\', ..] => return Err(invalid(PgType::Bytea, text)),
            [byte, tail @ ..] => {
                out.push(*byte);
                rest = tail;
            }
        }
    }
}

/// Hexadecimal digits, with hyphens between groups of four and braces around, or without.
pub fn parse_uuid(text: &str) -> SqlResult<[u8; 16]> {
    let wrong = || invalid(PgType::Uuid, text);
    let body = match text.strip_prefix('{') {
        Some(rest) => rest.strip_suffix('}').ok_or_else(wrong)?,
        None => text,
    };
    let mut digits = String::with_capacity(32);
    for c in body.chars() {
        match c {
            '-' if !digits.is_empty()
                && digits.len().is_multiple_of(4)
                && !digits.ends_with('-') => {}
            c if c.is_ascii_hexdigit() => digits.push(c),
            _ => return Err(wrong()),
        }
    }
    if body.ends_with('-') || body.contains("--") {
        return Err(wrong());
    }
    let bytes = hex::decode(&digits).map_err(|_| wrong())?;
    bytes.try_into().map_err(|_| wrong())
}

/// Writes a float as PostgreSQL does: the shortest digits that read back as the same value, or so
/// many as the session's `extra_float_digits` leaves.
pub fn write_float8(value: f64, out: &mut Vec<u8>) {
    match fewer_digits(15) {
        Some(digits) => write_float(value, &rounded(value, digits), digits, out),
        None => write_float(value, &digits::of_float8(value), 15, out),
    }
}

/// Writes a `real` by the same rules as `double precision`.
pub fn write_float4(value: f32, out: &mut Vec<u8>) {
    let wide = f64::from(value);
    match fewer_digits(6) {
        Some(digits) => write_float(wide, &rounded(wide, digits), digits, out),
        None => write_float(wide, &digits::of_float4(value), 6, out),
    }
}

/// How many of the digits that every value of a type has are shown; `None`: as many as it takes.
fn fewer_digits(certain: i32) -> Option<i32> {
    let extra = i32::from(style::current().float_digits);
    (extra <= 0).then(|| (certain + extra).max(1))
}

/// In scientific notation with so many digits, less the zeros at their end.
fn rounded(value: f64, digits: i32) -> String {
    let after = usize::try_from(digits - 1).unwrap_or(0);
    let text = format!("{value:.after$e}");
    match text.split_once('e') {
        Some((mantissa, exponent)) if mantissa.contains('.') => {
            let mantissa = mantissa.trim_end_matches('0').trim_end_matches('.');
            format!("{mantissa}e{exponent}")
        }
        _ => text,
    }
}

fn write_float(value: f64, scientific: &str, digits_max: i32, out: &mut Vec<u8>) {
    if value.is_nan() {
        return out.extend_from_slice(b"NaN");
    }
    if value.is_infinite() {
        let text: &[u8] = if value > 0.0 { b"Infinity" } else { b"-Infinity" };
        return out.extend_from_slice(text);
    }
    let (mantissa, exponent) = scientific.split_once('e').unwrap_or((scientific, "0"));
    let exponent: i32 = exponent.parse().unwrap_or(0);
    let (negative, mantissa) = match mantissa.strip_prefix('-') {
        Some(rest) => (true, rest),
        None => (false, mantissa),
    };
    if negative {
        out.push(b'-');
    }
    let digits: Vec<u8> = mantissa.bytes().filter(|b| *b != b'.').collect();
    if exponent < -4 || exponent >= digits_max {
        out.extend_from_slice(mantissa.as_bytes());
        let sign = if exponent < 0 { '-' } else { '+' };
        out.extend_from_slice(format!("e{sign}{:02}", exponent.abs()).as_bytes());
    } else if exponent < 0 {
        out.extend_from_slice(b"0.");
        out.resize(out.len() + (-exponent - 1) as usize, b'0');
        out.extend_from_slice(&digits);
    } else {
        let whole = exponent as usize + 1;
        for i in 0..whole {
            out.push(digits.get(i).copied().unwrap_or(b'0'));
        }
        if digits.len() > whole {
            out.push(b'.');
            out.extend_from_slice(&digits[whole..]);
        }
    }
}

/// Writes bytes as `\x…`, or under `bytea_output = escape` as text with octal escapes.
pub fn write_bytea(bytes: &[u8], out: &mut Vec<u8>) {
    if style::current().escapes_bytea {
        for byte in bytes.iter().reported() {
            match byte {
                b'\\' => out.extend_from_slice(b"\\\\"),
                b' '..=b'~' => out.push(*byte),
                other => out.extend_from_slice(format!("\\{other:03o}").as_bytes()),
            }
        }
        return;
    }
    watchdog::reserve(2 * bytes.len());
    out.extend_from_slice(b"\\x");
    for byte in bytes {
        out.push(HEX[usize::from(byte >> 4)]);
        out.push(HEX[usize::from(byte & 15)]);
    }
}

const HEX: &[u8; 16] = b"0123456789abcdef";

/// Writes 16 bytes as a UUID.
pub fn write_uuid(bytes: &[u8], out: &mut Vec<u8>) {
    for (i, byte) in bytes.iter().enumerate() {
        if matches!(i, 4 | 6 | 8 | 10) {
            out.push(b'-');
        }
        out.push(HEX[usize::from(byte >> 4)]);
        out.push(HEX[usize::from(byte & 15)]);
    }
}

/// Writes a number from the bytes of a `numeric` array.
pub fn write_numeric(bytes: &[u8], out: &mut Vec<u8>) -> SqlResult<()> {
    numeric::Numeric::from_bytes(bytes)?.write(out);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn float8(value: f64) -> String {
        let mut out = Vec::new();
        write_float8(value, &mut out);
        String::from_utf8(out).expect("ASCII")
    }

    #[test]
    fn floats_are_shown_as_postgres_shows_them() {
        let cases = [
            (1.0, "1"),
            (0.1, "0.1"),
            (-0.0, "-0"),
            (1e20, "1e+20"),
            (1e15, "1e+15"),
            (123_456_789_012_345.0, "123456789012345"),
            (1e-5, "1e-05"),
            (0.0001, "0.0001"),
            (1.5e300, "1.5e+300"),
            (f64::NAN, "NaN"),
            (f64::NEG_INFINITY, "-Infinity"),
        ];
        for (value, text) in cases {
            assert_eq!(float8(value), text);
        }
        let mut out = Vec::new();
        write_float4(1_234_567.0, &mut out);
        assert_eq!(out, b"1.234567e+06");
    }

    #[test]
    fn every_type_goes_out_as_it_came_in() {
        let cases = [
            (PgType::Bool, "t"),
            (PgType::Int2, "-32768"),
            (PgType::Int8, "9223372036854775807"),
            (PgType::Float4, "1.5"),
            (PgType::Numeric(None), "1.50"),
            (PgType::Numeric(Some((5, 2))), "-0.50"),
            (PgType::Text, "a'ß\n"),
            (PgType::Char(Some(4)), "ab  "),
            (PgType::Bytea, "\\x00ff"),
            (PgType::Date, "2024-02-29"),
            (PgType::Timestamp, "2024-02-29 01:02:03.5"),
            (PgType::TimestampTz, "2024-02-29 01:02:03.5+00"),
            (PgType::Uuid, "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"),
            (PgType::Interval, "1 day 02:00:00"),
        ];
        for (ty, text) in cases {
            let value = from_text(text, ty).expect("valid");
            assert_eq!(value.to_array(ty).expect("valid").data_type(), &ty.arrow(), "{ty}");
            assert_eq!(to_text(&value, ty).expect("valid").as_deref(), Some(text), "{ty}");
        }
    }

    #[test]
    fn what_is_no_value_has_the_sqlstate_of_postgres() {
        let cases = [
            (PgType::Int4, "abc", "22P02"),
            (PgType::Int4, "", "22P02"),
            (PgType::Int4, "2147483648", "22003"),
            (PgType::Bool, "maybe", "22P02"),
            (PgType::Bool, "o", "22P02"),
            (PgType::Float8, "1e999", "22003"),
            (PgType::Float8, "x", "22P02"),
            (PgType::Numeric(Some((3, 1))), "100", "22003"),
            (PgType::Varchar(Some(2)), "abc", "22001"),
            (PgType::Char(Some(2)), "abc", "22001"),
            (PgType::Bytea, "\\x0", "22023"),
            (PgType::Uuid, "a0eebc99", "22P02"),
            (PgType::Date, "x", "22007"),
        ];
        for (ty, text, state) in cases {
            let error = from_text(text, ty).expect_err(text);
            assert_eq!(error.sqlstate.code(), state, "{ty} {text}");
        }
        assert_eq!(fit_varchar("ab  ", Some(3)).expect("blanks"), "ab ");
    }
}
