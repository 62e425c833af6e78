//! Values of any type as JSON.

use quorate_types::array::{PgArray, element_of};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::json::write_string;
use quorate_types::keyenc::Datum;
use quorate_types::watchdog;
use quorate_types::{FormatSettings, PgType, Simple, style, text};

/// A value of any type as JSON.
pub fn to_json(value: &Datum<'_>, ty: PgType) -> SqlResult<String> {
    watchdog::progress(value.length());
    if matches!(value, Datum::Null) {
        return Ok(String::from("null"));
    }
    if let Some(element) = element_of(ty) {
        let array = PgArray::from_bytes(value.bytes()?, element)?;
        let mut out = String::new();
        write_array(&array, 0, &mut 0, element, &mut out)?;
        return Ok(out);
    }
    if let Some(row) = quorate_types::RowType::in_type(ty) {
        let mut out = String::from("{");
        for (field, (name, ty)) in row.unpack(value.bytes()?)?.iter().zip(&row.def().fields) {
            out.extend((out.len() > 1).then_some(','));
            write_string(name, &mut out);
            out.extend([":", &to_json(field, ty.plain())?]);
        }
        return Ok(out + "}");
    }
    let text = match ty {
        PgType::Simple(Simple::Hstore) => return crate::extensions::hstore::to_json(value),
        PgType::Date | PgType::Timestamp | PgType::TimestampTz => iso_8601(value, ty)?,
        _ => as_shown(value, ty)?,
    };
    let is_finite = |text: &str| !text.contains(['N', 'I']);
    Ok(match ty {
        PgType::Bool | PgType::Json | PgType::Jsonb => text,
        ty if ty.is_number() && is_finite(&text) => text,
        _ => quoted(&text),
    })
}

/// A value as the key of an object.
pub fn key_of(value: &Datum<'_>, ty: PgType) -> SqlResult<String> {
    use PgType::{Array, Json, Jsonb};
    if matches!(ty, Array(_) | Json | Jsonb | PgType::Simple(Simple::Row(_))) {
        let message = "key value must be scalar, not array, composite, or json";
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
    }
    let json = to_json(value, ty)?;
    Ok(if json.starts_with('"') { json } else { quoted(&json) })
}

fn quoted(text: &str) -> String {
    let mut out = String::new();
    write_string(text, &mut out);
    out
}

/// A date or time as JSON has it whatever the `DateStyle`: with `T`, and the minutes of its zone.
fn iso_8601(value: &Datum<'_>, ty: PgType) -> SqlResult<String> {
    let text = style::with(FormatSettings::of_zone(style::current().zone), || as_shown(value, ty))?;
    let (text, era) = text.strip_suffix(" BC").map_or((&*text, ""), |text| (text, " BC"));
    let ends_in_hours = text.bytes().rev().nth(2).is_some_and(|b| matches!(b, b'+' | b'-'));
    let minutes = if ty == PgType::TimestampTz && ends_in_hours { ":00" } else { "" };
    Ok(format!("{}{minutes}{era}", text.replacen(' ', "T", 1)))
}

/// A value as text; a `char(n)` has its blanks.
fn as_shown(value: &Datum<'_>, ty: PgType) -> SqlResult<String> {
    Ok(match value {
        Datum::Bool(is) => is.to_string(),
        Datum::Bytes(text) if ty.is_string() || ty == PgType::Unknown => {
            String::from_utf8_lossy(text).into_owned()
        }
        _ => text::to_text(value, ty)?.unwrap_or_default(),
    })
}

fn write_array(
    array: &PgArray,
    level: usize,
    at: &mut usize,
    element: PgType,
    out: &mut String,
) -> SqlResult<()> {
    out.push('[');
    for i in 0..array.dimensions.get(level).map_or(0, |(length, _)| *length) {
        if i > 0 {
            out.push(',');
        }
        if level + 1 < array.dimensions.len() {
            write_array(array, level + 1, at, element, out)?;
        } else {
            out.push_str(&to_json(&array.items[*at], element.plain())?);
            *at += 1;
        }
    }
    out.push(']');
    Ok(())
}
