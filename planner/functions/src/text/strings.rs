//! String functions. Positions and lengths count characters, from 1.

use std::borrow::Cow;
use std::iter::Peekable;
use std::str::Chars;

use md5::Digest as _;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;
use quorate_types::numeric::{Numeric, out_of_range};
use quorate_types::text::from_text;
use quorate_types::watchdog::Reported as _;
use quorate_types::{PgType, text, watchdog};

use crate::call::{Call, Evaluator};
use crate::cast::{of_string, string, to_string};
use crate::registry::Registry;
use crate::resolve;

/// Bytes a function may make of one value.
const RESULT_BYTES_MAX: usize = 256 << 20;

pub(crate) fn define(all: &mut Registry) {
    all.add(
        [
            "length|char_length|character_length(text) int4 pushdown",
            "length(bytea) int4 pushdown",
            "length(tsvector) int4",
        ],
        |call, v| match call.types[0] {
            PgType::Simple(_) => {
                let document = quorate_types::simple::search::vector(string(&v[0])?.as_bytes())?;
                Ok(Datum::Int(document.entries().len() as i64))
            }
            quorate_types::PgType::Bytea => Ok(count(v[0].bytes()?.len())),
            _ => Ok(count(string(&v[0])?.chars().count())),
        },
    );
    let octet_length: Evaluator = |_, v| Ok(count(v[0].bytes()?.len()));
    all.rule("octet_length", resolve::of_any_types, octet_length);
    all.add(["octet_length(text) int4", "octet_length(bytea) int4"], octet_length);
    all.add(["bit_length(text) int4", "bit_length(bytea) int4"], |_, v| {
        Ok(count(v[0].bytes()?.len() * 8))
    });
    all.add(
        [
            "substring|substr(text, int4) text pushdown",
            "substring|substr(text, int4, int4) text pushdown",
            "substring(bytea, int4) bytea pushdown",
            "substring(bytea, int4, int4) bytea pushdown",
            "substring(text, text) text pushdown",
            "substring(text, text, text) text pushdown",
        ],
        substring,
    );
    all.add("strpos(text, text) int4 pushdown", strpos);
    all.add(["btrim|trim(text) text", "btrim|trim(text, text) text"], |_, v| trim(v, true, true));
    all.add(["ltrim(text) text", "ltrim(text, text) text"], |_, v| trim(v, true, false));
    all.add(["rtrim(text) text", "rtrim(text, text) text"], |_, v| trim(v, false, true));
    all.add("replace(text, text, text) text", replace);
    all.add("translate(text, text, text) text", translate);
    all.add("left(text, int4) text pushdown", |_, v| cut(v, true));
    all.add("right(text, int4) text pushdown", |_, v| cut(v, false));
    all.add(["lpad(text, int4) text", "lpad(text, int4, text) text"], |_, v| pad(v, true));
    all.add(["rpad(text, int4) text", "rpad(text, int4, text) text"], |_, v| pad(v, false));
    all.add("reverse(text) text", |_, v| {
        Ok(of_string(string(&v[0])?.chars().rev().collect::<String>()))
    });
    all.add("repeat(text, int4) text", repeat);
    all.add("split_part(text, text, int4) text", split_part);
    all.add("ascii(text) int4", |_, v| {
        Ok(Datum::Int(string(&v[0])?.chars().next().map_or(0, |c| i64::from(u32::from(c)))))
    });
    define_conversions(all);
    define_unicode(all);
}

fn define_conversions(all: &mut Registry) {
    all.add("chr(int4) text", chr);
    all.add(["md5(text) text", "md5(bytea) text"], |_, v| {
        Ok(of_string(hex::encode(md5::Md5::digest(v[0].bytes()?))))
    });
    all.add(["to_hex(int4) text", "to_hex(int8) text"], |call, v| {
        let n = v[0].int()?;
        Ok(of_string(match call.types[0] {
            quorate_types::PgType::Int8 => format!("{n:x}"),
            _ => format!("{:x}", n as i32),
        }))
    });
    all.add("starts_with(text, text) bool", |_, v| {
        Ok(Datum::Bool(string(&v[0])?.starts_with(string(&v[1])?)))
    });
    all.rule("quote_literal stable", resolve::of_any_types, |call, v| {
        Ok(of_string(quote_literal(&to_string(&v[0], call.types[0])?)))
    });
    all.rule("quote_nullable stable nonstrict", resolve::of_any_types, |call, v| match &v[0] {
        Datum::Null => Ok(of_string("NULL")),
        value => Ok(of_string(quote_literal(&to_string(value, call.types[0])?))),
    });
    all.rule("num_nulls nonstrict", resolve::of_any_types, |_, v| {
        Ok(count(v.iter().filter(|v| matches!(v, Datum::Null)).count()))
    });
    all.rule("num_nonnulls nonstrict", resolve::of_any_types, |_, v| {
        Ok(count(v.iter().filter(|v| !matches!(v, Datum::Null)).count()))
    });
    all.add("quote_ident(text) text", |_, v| Ok(of_string(quote_ident(string(&v[0])?))));
    all.add(["overlay(text, text, int4) text", "overlay(text, text, int4, int4) text"], overlay);
    all.add(["like_escape(text, text) text", "pg_like_escape(text, text) text"], like_escape);
    all.add("encode(bytea, text) text", encode);
    all.add("decode(text, text) bytea", decode);
    all.rule("concat stable nonstrict", resolve::of_any_types, concat);
    all.rule("concat_ws stable nonstrict", resolve::of_any_types, concat_ws);
    all.rule("format stable nonstrict", resolve::of_any_types, format_text);
    all.add("format_type(oid, int4) text stable nonstrict", shown_type);
}

fn define_unicode(all: &mut Registry) {
    all.add("getdatabaseencoding() name stable", |_, _| Ok(of_string("UTF8")));
    all.add("pg_size_bytes(text) int8", |_, v| size_bytes(string(&v[0])?).map(Datum::Int));
    all.add("unistr(text) text", |_, v| super::unicode::unescaped(string(&v[0])?).map(of_string));
    all.add(["normalize(text) text", "normalize(text, text) text"], |_, v| {
        super::unicode::normalize(v).map(of_string)
    });
    all.add(["is_normalized(text) bool", "is_normalized(text, text) bool"], |_, v| {
        let text = string(&v[0])?;
        Ok(Datum::Bool(super::unicode::normalize(v)? == text))
    });
    all.add(["parse_ident(text) text[]", "parse_ident(text, bool) text[]"], |_, v| {
        super::unicode::identifiers(v)
    });
    all.add("pg_size_pretty(int8) text", |_, v| Ok(of_string(size_pretty(v[0].int()?))));
}

fn count(n: usize) -> Datum<'static> {
    Datum::Int(i64::try_from(n).unwrap_or(i64::MAX))
}

/// The bounds `[start, end)` of a substring, counted from 0, before they are cut to the value.
fn bounds(v: &[Datum<'_>]) -> SqlResult<(i64, i64)> {
    let start = v[1].int()?;
    let end = match v.get(2) {
        Some(length) => {
            let length = length.int()?;
            if length < 0 {
                return Err(SqlError::new(
                    SqlState::SUBSTRING_ERROR,
                    "negative substring length not allowed",
                ));
            }
            start.saturating_add(length)
        }
        None => i64::MAX,
    };
    Ok(((start - 1).max(0), (end.saturating_sub(1)).max(0)))
}

fn substring(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    if call.types[1].is_string() {
        return super::patterns::substring(v);
    }
    let (start, end) = bounds(v)?;
    let length = usize::try_from((end - start).max(0)).unwrap_or(usize::MAX);
    let start = usize::try_from(start).unwrap_or(usize::MAX);
    if call.ret == quorate_types::PgType::Bytea {
        let all = v[0].bytes()?;
        let part: Vec<u8> = all.iter().skip(start).take(length).copied().collect();
        return Ok(Datum::Bytes(Cow::Owned(part)));
    }
    let part: String = string(&v[0])?.chars().skip(start).take(length).collect();
    Ok(of_string(part))
}

fn strpos(_: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let (value, part) = (string(&v[0])?, string(&v[1])?);
    Ok(match value.find(part) {
        Some(at) => count(value[..at].chars().count() + 1),
        None => Datum::Int(0),
    })
}

/// Bytes as a person reads them: with a unit once there are ten thousand or so.
fn size_pretty(bytes: i64) -> String {
    const UNITS: [&str; 5] = ["kB", "MB", "GB", "TB", "PB"];
    if bytes.unsigned_abs() < 10 * 1024 {
        return format!("{bytes} bytes");
    }
    // Counted in halves of the unit, to be rounded at the end.
    let (mut halves, mut unit) = (bytes / 512, 0);
    while halves.abs() >= 20 * 1024 - 1 && unit + 1 < UNITS.len() {
        halves /= 1024;
        unit += 1;
    }
    format!("{} {}", (halves + halves.signum()) / 2, UNITS[unit])
}

/// `'1.5 GB'` in bytes.
fn size_bytes(text: &str) -> SqlResult<i64> {
    const UNITS: [(&str, i64); 6] = [
        ("bytes", 1),
        ("kb", 1 << 10),
        ("mb", 1 << 20),
        ("gb", 1 << 30),
        ("tb", 1 << 40),
        ("pb", 1 << 50),
    ];
    let wrong = || {
        let message = format!("invalid size: \"{text}\"");
        SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
    };
    let trimmed = text.trim();
    let end = trimmed.find(|c: char| c.is_alphabetic() && !matches!(c, 'e' | 'E'));
    let (number, unit) = trimmed.split_at(end.unwrap_or(trimmed.len()));
    let number = Numeric::parse(number.trim()).map_err(|_| wrong())?;
    let unit = unit.trim().to_lowercase();
    let known = UNITS.iter().find(|(name, _)| unit.is_empty() || *name == unit);
    let (_, factor) = known.ok_or_else(|| {
        wrong()
            .with_detail(format!("Invalid size unit: \"{unit}\"."))
            .with_hint("Valid units are \"bytes\", \"kB\", \"MB\", \"GB\", \"TB\", and \"PB\".")
    })?;
    let bytes = number.mul(&Numeric::of_int(*factor))?.to_i64()?;
    bytes.ok_or_else(|| out_of_range("bigint"))
}

fn trim(v: &[Datum<'_>], front: bool, back: bool) -> SqlResult<Datum<'static>> {
    let set = v.get(1).map_or(Ok(" "), string)?;
    let is_trimmed = |c: char| {
        watchdog::progress(set.len());
        set.contains(c)
    };
    let mut value = string(&v[0])?;
    if front {
        value = value.trim_start_matches(is_trimmed);
    }
    if back {
        value = value.trim_end_matches(is_trimmed);
    }
    Ok(of_string(value))
}

fn replace(_: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let (value, from, to) = (string(&v[0])?, string(&v[1])?, string(&v[2])?);
    if from.is_empty() {
        return Ok(of_string(value));
    }
    let found = value.matches(from).count();
    check_size(value.len().saturating_add(found.saturating_mul(to.len())))?;
    Ok(of_string(value.replace(from, to)))
}

fn translate(_: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let from: Vec<char> = string(&v[1])?.chars().reported().collect();
    let to: Vec<char> = string(&v[2])?.chars().reported().collect();
    let map = |c: char| {
        watchdog::progress(size_of_val(&from[..]));
        from.iter().position(|f| *f == c).map_or(Some(c), |i| to.get(i).copied())
    };
    Ok(of_string(string(&v[0])?.chars().filter_map(map).collect::<String>()))
}

/// `left` and `right`: a negative count is how many to leave out at the other end.
fn cut(v: &[Datum<'_>], left: bool) -> SqlResult<Datum<'static>> {
    let value = string(&v[0])?;
    let n = v[1].int()?;
    let all = i64::try_from(value.chars().count()).unwrap_or(i64::MAX);
    let take = if n < 0 { (all + n).max(0) } else { n.min(all) };
    let take = usize::try_from(take).unwrap_or(0);
    let skip = if left { 0 } else { usize::try_from(all).unwrap_or(0) - take };
    Ok(of_string(value.chars().skip(skip).take(take).collect::<String>()))
}

/// Refuses a result of too many bytes.
pub fn check_size(bytes: usize) -> SqlResult<()> {
    if bytes > RESULT_BYTES_MAX {
        return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "requested length too large"));
    }
    watchdog::reserve(bytes);
    Ok(())
}

fn pad(v: &[Datum<'_>], left: bool) -> SqlResult<Datum<'static>> {
    let value = string(&v[0])?;
    let length = usize::try_from(v[1].int()?.max(0)).unwrap_or(0);
    let fill = v.get(2).map_or(Ok(" "), string)?;
    check_size(length.saturating_mul(4))?;
    let have = value.chars().count();
    if have >= length || fill.is_empty() {
        return Ok(of_string(value.chars().take(length).collect::<String>()));
    }
    let fill_length = fill.chars().count();
    let mut padding = fill.repeat((length - have) / fill_length);
    padding.extend(fill.chars().take((length - have) % fill_length));
    Ok(of_string(if left { padding + value } else { value.to_owned() + &padding }))
}

fn repeat(_: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let times = usize::try_from(v[1].int()?.max(0)).unwrap_or(0);
    let value = string(&v[0])?;
    check_size(value.len().saturating_mul(times))?;
    Ok(of_string(value.repeat(times)))
}

fn split_part(_: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let (value, by, n) = (string(&v[0])?, string(&v[1])?, v[2].int()?);
    if n == 0 {
        return Err(SqlError::new(
            SqlState::INVALID_PARAMETER_VALUE,
            "field position must not be zero",
        ));
    }
    let parts = || value.splitn(if by.is_empty() { 1 } else { usize::MAX }, by).reported();
    let at = if n > 0 { n - 1 } else { parts().count() as i64 + n };
    let part = usize::try_from(at).ok().and_then(|at| parts().nth(at));
    Ok(of_string(part.unwrap_or("")))
}

fn chr(_: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let n = v[0].int()?;
    let error = |message: &str| SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message);
    if n == 0 {
        return Err(error("null character not permitted"));
    }
    if n < 0 {
        return Err(SqlError::new(
            SqlState::INVALID_PARAMETER_VALUE,
            "character number must be positive",
        ));
    }
    let c = u32::try_from(n).ok().and_then(char::from_u32);
    let c = c.ok_or_else(|| error("requested character not valid for encoding"))?;
    Ok(of_string(c.to_string()))
}

fn quote_literal(value: &str) -> String {
    watchdog::reserve(2 * value.len());
    let quoted = value.replace('\'', "''");
    if value.contains('\\') {
        format!(" E'{}'", quoted.replace('\\', "\\\\")).trim_start().to_owned()
    } else {
        format!("'{quoted}'")
    }
}

fn quote_ident(value: &str) -> String {
    watchdog::reserve(2 * value.len());
    match quorate_types::keywords::is_quoted(value) {
        true => format!("\"{}\"", value.replace('"', "\"\"")),
        false => value.to_owned(),
    }
}

fn overlay(_: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let (value, by, start) = (string(&v[0])?, string(&v[1])?, v[2].int()?);
    let length = match v.get(3) {
        Some(n) => n.int()?,
        None => i64::try_from(by.chars().count()).unwrap_or(i64::MAX),
    };
    if start <= 0 {
        return Err(SqlError::new(
            SqlState::SUBSTRING_ERROR,
            "negative substring length not allowed",
        ));
    }
    if i32::try_from(start + length).is_err() {
        return Err(quorate_types::numeric::out_of_range("integer"));
    }
    let before = usize::try_from(start - 1).unwrap_or(usize::MAX);
    let after = usize::try_from((start - 1 + length).max(0)).unwrap_or(usize::MAX);
    let mut out: String = value.chars().take(before).collect();
    out.push_str(by);
    out.extend(value.chars().skip(after));
    Ok(of_string(out))
}

/// A LIKE pattern whose escape character becomes a backslash.
fn like_escape(_: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let mut escapes = string(&v[1])?.chars();
    let escape = escapes.next();
    if escapes.next().is_some() {
        let invalid = SqlError::new(SqlState::INVALID_ESCAPE_SEQUENCE, "invalid escape string");
        return Err(invalid.with_hint("Escape string must be empty or one character."));
    }
    let mut out = String::new();
    let mut pattern = string(&v[0])?.chars();
    while let Some(c) = pattern.next() {
        if Some(c) == escape {
            // A pattern that ends here fails only if a match gets so far.
            out.push('\\');
            out.extend(pattern.next());
        } else if c == '\\' {
            out.push_str("\\\\");
        } else {
            out.push(c);
        }
    }
    Ok(of_string(out))
}

fn unknown_encoding(name: &str) -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, format!("unrecognized encoding: \"{name}\""))
}

fn encode(_: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let value = v[0].bytes()?;
    match string(&v[1])?.to_lowercase().as_str() {
        "hex" => Ok(of_string(hex::encode(value))),
        "base64" => Ok(of_string(super::base64::encode(value))),
        "escape" => {
            let escaped = value.iter().reported().map(|byte| match byte {
                0 | 0x80.. => format!("\\{byte:03o}"),
                b'\\' => String::from("\\\\"),
                _ => char::from(*byte).to_string(),
            });
            Ok(of_string(escaped.collect::<String>()))
        }
        other => Err(unknown_encoding(other)),
    }
}

fn decode(_: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let value = string(&v[0])?;
    let out = match string(&v[1])?.to_lowercase().as_str() {
        "hex" => text::parse_bytea(&format!("\\x{value}"))?,
        "base64" => super::base64::decode(value).ok_or_else(|| {
            SqlError::new(SqlState::INVALID_PARAMETER_VALUE, "invalid base64 end sequence")
        })?,
        "escape" if value.starts_with("\\x") => return Err(text::invalid(PgType::Bytea, value)),
        "escape" => text::parse_bytea(value)?,
        other => return Err(unknown_encoding(other)),
    };
    Ok(Datum::Bytes(Cow::Owned(out)))
}

/// Text of an argument of `concat`: booleans are `t` and `f` there.
fn shown(value: &Datum<'_>, ty: quorate_types::PgType) -> SqlResult<String> {
    match value {
        Datum::Bool(b) => Ok(if *b { "t" } else { "f" }.into()),
        Datum::Bytes(_) if matches!(ty, quorate_types::PgType::Char(_)) => {
            Ok(string(value)?.to_owned())
        }
        other => to_string(other, ty),
    }
}

fn concat(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let mut out = String::new();
    for (value, ty) in v.iter().zip(call.types) {
        if !matches!(value, Datum::Null) {
            out.push_str(&shown(value, *ty)?);
        }
    }
    Ok(of_string(out))
}

/// A type as `format_type` shows it, from its oid and modifier.
fn shown_type(_: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let Datum::Int(oid) = v[0] else { return Ok(Datum::Null) };
    let typmod = match v[1] {
        Datum::Int(typmod) => Some(typmod),
        _ => None,
    };
    Ok(of_string(format_type(u32::try_from(oid).unwrap_or_default(), typmod)))
}

/// A type with its modifier as `format_type` shows it.
pub fn format_type(oid: u32, typmod: Option<i64>) -> String {
    let Some(ty) = PgType::by_oid(oid) else {
        let pseudo = quorate_types::pseudo::Pseudo::all().find(|pseudo| pseudo.oid() == oid);
        let pseudo = || pseudo.map(|pseudo| pseudo.name().to_owned());
        let named = quorate_types::enums::domain_named(oid).or_else(pseudo);
        return named.unwrap_or_else(|| String::from(if oid == 0 { "-" } else { "???" }));
    };
    let given =
        typmod.filter(|typmod| *typmod >= 4).and_then(|typmod| u32::try_from(typmod - 4).ok());
    let ty = match (ty, given) {
        (PgType::Array(element), Some(_)) if !element.is_vector() => {
            return format_type(element.ty().oid(), typmod) + "[]";
        }
        (PgType::Numeric(_), Some(packed)) => {
            // The scale has eleven bits and a sign.
            let digits = [i64::from(packed >> 16), i64::from(packed & 0x7FF ^ 0x400) - 0x400];
            PgType::with_modifiers("numeric", &digits).ok().flatten().unwrap_or(ty)
        }
        (PgType::Varchar(_), n) => PgType::Varchar(n),
        (PgType::Char(_), Some(n)) => PgType::Char(Some(n)),
        (PgType::Char(_), None) if typmod.is_none() => return String::from("character"),
        (ty, _) => typmod.map_or(ty, |typmod| ty.with_digits(typmod)),
    };
    ty.to_string()
}

/// Reads a number in a specifier of `format`.
fn digits_in(format: &mut Peekable<Chars<'_>>) -> SqlResult<Option<usize>> {
    let digits = String::from_iter(std::iter::from_fn(|| format.next_if(char::is_ascii_digit)));
    let too_large = |_| SqlError::new(SqlState::INVALID_PARAMETER_VALUE, "number is out of range");
    (!digits.is_empty()).then(|| digits.parse().map_err(too_large)).transpose()
}

/// Takes the number that was just read if a `$` makes it the position of an argument.
fn position_in(
    format: &mut Peekable<Chars<'_>>,
    digits: &mut Option<usize>,
) -> SqlResult<Option<usize>> {
    match digits.take_if(|_| format.next_if_eq(&'$').is_some()) {
        Some(0) => {
            let message = "format specifies argument 0, but arguments are numbered from 1";
            Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message))
        }
        place => Ok(place),
    }
}

/// `format`: `%s`, `%I`, `%L`, with a position, a minus and a width.
fn format_text(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let wrong = |message: &str| SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message);
    if matches!(v[0], Datum::Null) {
        return Ok(Datum::Null);
    }
    let mut out = String::new();
    let mut next = 1;
    let argument = |place: usize| {
        v.get(place)
            .zip(call.types.get(place))
            .ok_or_else(|| wrong("too few arguments for format()"))
    };
    let mut format = string(&v[0])?.chars().peekable();
    while let Some(c) = format.next() {
        if c != '%' {
            out.push(c);
            continue;
        }
        if format.next_if_eq(&'%').is_some() {
            out.push('%');
            continue;
        }
        let mut digits = digits_in(&mut format)?;
        let place = position_in(&mut format, &mut digits)?;
        let mut left = digits.is_none() && format.next_if_eq(&'-').is_some();
        let mut width = digits.or(digits_in(&mut format)?).unwrap_or(0);
        if width == 0 && format.next_if_eq(&'*').is_some() {
            let mut digits = digits_in(&mut format)?;
            next = position_in(&mut format, &mut digits)?.unwrap_or(next);
            if digits.is_some() {
                return Err(wrong("width argument position must be ended by \"$\""));
            }
            let given = match argument(next)? {
                (Datum::Null, _) => 0,
                (value, ty) => from_text(&shown(value, *ty)?, PgType::Int4)?.int()?,
            };
            left |= given < 0;
            width = usize::try_from(given.unsigned_abs()).unwrap_or(usize::MAX);
            next += 1;
        }
        next = place.unwrap_or(next);
        let kind = format.next().ok_or_else(|| wrong("unterminated format() type specifier"))?;
        if !matches!(kind, 's' | 'I' | 'L') {
            let message = format!("unrecognized format() type specifier \"{kind}\"");
            return Err(wrong(&message));
        }
        let (value, ty) = argument(next)?;
        next += 1;
        let text = match (kind, value) {
            ('s', Datum::Null) => String::new(),
            ('L', Datum::Null) => "NULL".to_owned(),
            (_, Datum::Null) => {
                return Err(SqlError::new(
                    SqlState::NULL_VALUE_NOT_ALLOWED,
                    "null values cannot be formatted as an SQL identifier",
                ));
            }
            ('s', value) => shown(value, *ty)?,
            ('I', value) => quote_ident(&shown(value, *ty)?),
            (_, value) => quote_literal(&shown(value, *ty)?),
        };
        watchdog::progress(text.len());
        check_size(width)?;
        let blanks = " ".repeat(width.saturating_sub(text.chars().count()));
        out.extend(if left { [text, blanks] } else { [blanks, text] });
    }
    Ok(of_string(out))
}

fn concat_ws(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    if matches!(v[0], Datum::Null) {
        return Ok(Datum::Null);
    }
    let mut parts = Vec::new();
    for (value, ty) in v.iter().zip(call.types).skip(1) {
        if !matches!(value, Datum::Null) {
            parts.push(shown(value, *ty)?);
        }
    }
    joined(&parts, &to_string(&v[0], call.types[0])?)
}

/// Texts with a separator between them, unless that is too large.
pub fn joined(parts: &[String], separator: &str) -> SqlResult<Datum<'static>> {
    watchdog::reserve(parts.len().saturating_mul(separator.len()));
    Ok(of_string(parts.join(separator)))
}
