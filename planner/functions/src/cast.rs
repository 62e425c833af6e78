//! Casts: which there are, and what they do.
//!
//! `int → smaller int` is checked; `numeric → int` rounds half away from zero, `float → int` half
//! to even; to `varchar(n)` and `char(n)` an explicit cast cuts, an assignment refuses (`22001`).

use std::borrow::Cow;

use quorate_types::array::have_one_layout;
use quorate_types::datetime::{self, DAY};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::{Datum, owned};
use quorate_types::numeric::{Numeric, out_of_range};
use quorate_types::simple::cube::Cube;
use quorate_types::simple::geometry::Figure;
use quorate_types::simple::vector::Precision;
use quorate_types::simple::{money, network, object_ids, zoned_time};
use quorate_types::{Element, PgType, Reg, RowType, Simple, text, zone};

use crate::call::Call;
pub use crate::call::{of_string, string};
use crate::extensions::{hstore, vector};
use crate::math::money::cast as cast_money;
use crate::registry::{Code, Function, REGISTRY};
use crate::text::bits::cast as cast_bits;

/// The context of a cast. Each context also allows the casts of the earlier ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Context {
    /// Between an operator and its operand.
    Implicit,
    /// On the way into a column.
    Assignment,
    /// `CAST`
    Explicit,
}

/// The least context in which there is a cast between two types; `None`: there is none.
pub fn allowed(from: PgType, to: PgType) -> Option<Context> {
    use Context::{Assignment, Explicit, Implicit};
    use PgType::{
        Bool, Byte, Char, Date, Float4, Float8, Int2, Int4, Int8, Interval, Name, Numeric, Oid,
        RegClass, RegType, Text, Timestamp, TimestampTz, Unknown, Varchar,
    };
    let (from, to) = (from.plain().uncollated(), to.plain().uncollated());
    if from.without_modifier() == to.without_modifier() || from == Unknown {
        return Some(Implicit);
    }
    Some(match (from, to) {
        (PgType::Array(from), PgType::Array(to)) => return allowed(from.ty(), to.ty()),
        (PgType::Json, PgType::Jsonb) | (PgType::Jsonb, PgType::Json) => Assignment,
        (PgType::Simple(Simple::Hstore), PgType::Json | PgType::Jsonb)
        | (PgType::Array(Element::Text), PgType::Simple(Simple::Hstore)) => Explicit,
        (PgType::Array(of), _) if Precision::of(to).is_some() && of.ty().is_number() => Assignment,
        (PgType::Simple(Simple::HalfVec(_)), PgType::Array(Element::Float4)) => Assignment,
        (PgType::Simple(Simple::Vector(_)), PgType::Array(Element::Float4)) => Implicit,
        (PgType::Simple(Simple::Citext), Text | Varchar(_)) => Implicit,
        (Text | Varchar(_) | Char(_) | Bool, PgType::Simple(Simple::Citext)) => Assignment,
        (PgType::Simple(a), PgType::Simple(b)) => match (a, b) {
            (Simple::HalfVec(_), Simple::Vector(_)) => Assignment,
            (Simple::Vector(_), Simple::HalfVec(_))
            | (Simple::Cube, Simple::Earth)
            | (Simple::Earth, Simple::Cube)
            | (Simple::Cidr, Simple::Inet)
            | (Simple::MacAddr, Simple::MacAddr8)
            | (Simple::MacAddr8, Simple::MacAddr) => Implicit,
            (Simple::Inet, Simple::Cidr | Simple::Citext) => Assignment,
            (Simple::Bit(_), Simple::VarBit(_)) | (Simple::VarBit(_), Simple::Bit(_)) => Implicit,
            (Simple::Range(a), Simple::Multirange(b)) if a == b => Explicit,
            (Simple::Row(a), Simple::Row(b)) => return allowed_for_rows(a, b),
            (Simple::Figure(a), Simple::Figure(b)) => return allowed_for_figures(a, b),
            (Simple::Reg(Reg::Proc | Reg::Procedure), Simple::Reg(Reg::Proc | Reg::Procedure))
            | (Simple::Reg(Reg::Oper | Reg::Operator), Simple::Reg(Reg::Oper | Reg::Operator)) => {
                Implicit
            }
            (Simple::Citext, _) | (_, Simple::Citext) => Explicit,
            _ => return None,
        },
        (Int4 | Int8, PgType::Simple(Simple::Bit(_)))
        | (PgType::Simple(Simple::Bit(_)), Int4 | Int8) => Explicit,
        (Int4 | Int8 | Numeric(_), PgType::Simple(Simple::Money))
        | (PgType::Simple(Simple::Money), Numeric(_)) => Assignment,
        (PgType::Time, PgType::Simple(Simple::TimeTz)) => Implicit,
        (PgType::Simple(Simple::TimeTz), PgType::Time) => Assignment,
        (TimestampTz, PgType::Simple(Simple::TimeTz)) => Assignment,
        (PgType::Jsonb, Bool | Int2 | Int4 | Int8 | Numeric(_) | Float4 | Float8) => Explicit,
        (Timestamp | TimestampTz, PgType::Time) | (Interval, PgType::Time) => Assignment,
        (PgType::Time, Interval) => Implicit,
        (Int2, Int4 | Int8 | Numeric(_) | Float4 | Float8 | Oid | RegType | RegClass) => Implicit,
        (Int4, Int8 | Numeric(_) | Float4 | Float8 | Oid | RegType | RegClass) => Implicit,
        (Int8, Numeric(_) | Float4 | Float8 | Oid | RegType | RegClass) => Implicit,
        (Oid, RegType | RegClass) | (RegType | RegClass, Oid) => Implicit,
        (Text | Varchar(_), RegClass) => Implicit,
        (Int2 | Int4 | Int8 | Oid, PgType::Simple(Simple::Reg(_))) => Implicit,
        (PgType::Simple(Simple::Reg(_)), Oid) => Implicit,
        (PgType::Simple(Simple::Reg(_) | Simple::Xid), Int4 | Int8) => Assignment,
        (Numeric(_), Float4 | Float8) | (Float4, Float8) => Implicit,
        (Int4, Int2) | (Int8, Int2 | Int4) => Assignment,
        (Numeric(_), Int2 | Int4 | Int8) => Assignment,
        (Float4 | Float8, Int2 | Int4 | Int8 | Numeric(_)) | (Float8, Float4) => Assignment,
        (Oid | RegType | RegClass, Int4 | Int8) => Assignment,
        (Bool, Int4) | (Int4, Bool) | (Byte, Int4) | (Int4, Byte) => Explicit,
        (Byte, Text) => Implicit,
        (Text | Varchar(_) | Char(_), Byte) => Assignment,
        (Text | Varchar(_) | Char(_), Text | Varchar(_)) | (Name, Text) => Implicit,
        (Text | Varchar(_), Char(_)) => Implicit,
        (Text | Varchar(_) | Char(_), Name) => Implicit,
        (Date, Timestamp | TimestampTz) | (Timestamp, TimestampTz) => Implicit,
        (Timestamp | TimestampTz, Date) | (TimestampTz, Timestamp) => Assignment,
        // Through the text form: any type to a string by assignment, back only explicitly.
        (_, Text | Varchar(_) | Char(_) | Name | PgType::Simple(Simple::Citext)) => Assignment,
        (PgType::Simple(Simple::Citext), _) => Explicit,
        (Text | Varchar(_) | Char(_) | Name | Byte, _) => Explicit,
        _ => return None,
    })
}

/// Whether a type is taken where a text is expected.
pub fn is_text(ty: PgType) -> bool {
    allowed(ty, PgType::Text) == Some(Context::Implicit)
}

/// An anonymous row casts to any row type whose fields accept its own. Its text fields may be
/// untyped literals.
fn allowed_for_rows(from: RowType, to: RowType) -> Option<Context> {
    let field = |(a, b): (PgType, PgType)| match allowed(a, b)? {
        context if to.is_anonymous() => Some(context),
        Context::Explicit if a != PgType::Text => Some(Context::Explicit),
        _ => Some(Context::Implicit),
    };
    if is_reshaped(from, to) {
        return Some(Context::Implicit);
    }
    // Outside of columns, the rows of a table have an anonymous type.
    let is_open = from.is_anonymous()
        || from.def().oids == to.def().oids
        || to.is_anonymous() && have_same_names(from, to);
    let least = (is_open && from.types().len() == to.types().len()).then_some(Context::Implicit)?;
    from.types().zip(to.types()).try_fold(least, |all, types| Some(all.max(field(types)?)))
}

/// Whether two types are versions of one, between which fields were added or dropped.
fn is_reshaped(from: RowType, to: RowType) -> bool {
    !from.is_anonymous() && from.def().oids == to.def().oids && !have_same_names(from, to)
}

fn have_same_names(from: RowType, to: RowType) -> bool {
    from.has_names(to.def().fields.iter().map(|(name, _)| name.as_str()))
}

fn convert_row(row: &[u8], from: RowType, to: RowType, explicit: bool) -> SqlResult<Vec<u8>> {
    let mut fields = from.unpack(row)?;
    if is_reshaped(from, to) {
        let def = from.def();
        let old = || def.fields.iter().zip(&fields);
        let field = |(name, ty): &(String, PgType)| match old().find(|(field, _)| field.0 == *name)
        {
            Some((_, Datum::Null)) | None => Ok(Datum::Null),
            Some(((_, was), value)) if was == ty => Ok(value.clone()),
            Some(((_, was), value)) => convert(value, *was, *ty, explicit),
        };
        return to.pack(&to.def().fields.iter().map(field).collect::<SqlResult<Vec<_>>>()?);
    }
    for (field, (a, b)) in fields.iter_mut().zip(from.types().zip(to.types())) {
        if *field != Datum::Null && a != b {
            *field = convert(field, a, b, explicit)?;
        }
    }
    to.pack(&fields)
}

/// A value as its number; the types say how to read it.
pub fn number(value: &Datum<'_>, ty: PgType) -> SqlResult<Numeric> {
    Ok(match (value, ty) {
        (Datum::Int(v), _) => Numeric::of_int(*v),
        (Datum::Decimal(v), PgType::Numeric(Some((_, s)))) => Numeric::of_decimal(*v, s),
        (Datum::Bytes(v), PgType::Numeric(None) | PgType::Wide(..)) => Numeric::from_bytes(v)?,
        (Datum::Bytes(v), PgType::Simple(Simple::Money)) => {
            Numeric::of_decimal(money::cents(v)?.into(), 2)
        }
        (Datum::Float8(v), _) => Numeric::of_f64(*v, 15)?,
        (Datum::Float4(v), _) => Numeric::of_f64(f64::from(*v), 6)?,
        (value, ty) => return Err(SqlError::internal(format!("{value:?} of {ty} is no number"))),
    })
}

/// A number as a value of a `numeric` type.
pub fn of_number(value: Numeric, ty: PgType) -> SqlResult<Datum<'static>> {
    Ok(match ty {
        PgType::Numeric(Some((p, s))) => Datum::Decimal(value.to_decimal(p, s)?),
        PgType::Wide(p, s) => value.fitted(p, s)?.to_bytes().into(),
        _ => Datum::Bytes(Cow::Owned(value.to_bytes())),
    })
}

/// A value as `double precision`.
pub fn float(value: &Datum<'_>, ty: PgType) -> SqlResult<f64> {
    Ok(match value {
        Datum::Float8(v) => *v,
        Datum::Float4(v) => f64::from(*v),
        Datum::Int(v) => *v as f64,
        other => {
            let exact = number(other, ty)?;
            let near = exact.to_f64();
            if near == 0.0 && exact.sign() != Some(0) {
                return Err(out_of_range("double precision"));
            }
            near
        }
    })
}

/// A value as text.
pub fn to_string(value: &Datum<'_>, ty: PgType) -> SqlResult<String> {
    match (value, ty) {
        (Datum::Bool(v), _) => return Ok(if *v { "true" } else { "false" }.into()),
        (Datum::Bytes(_), PgType::Char(_)) => {
            return Ok(string(value)?.trim_end_matches(' ').to_owned());
        }
        (Datum::Bytes(_), ty)
            if ty.is_string() || [PgType::Unknown, PgType::Simple(Simple::Xml)].contains(&ty) =>
        {
            return Ok(string(value)?.to_owned());
        }
        _ => {}
    }
    text::to_text(value, ty)?.ok_or_else(|| SqlError::internal("NULL has no text"))
}

/// An integer in the range of a type.
pub fn fit_int(value: i64, ty: PgType) -> SqlResult<Datum<'static>> {
    let fits = match ty {
        PgType::Int2 => i16::try_from(value).is_ok(),
        PgType::Int4 => i32::try_from(value).is_ok(),
        PgType::Oid | PgType::RegType | PgType::RegClass => u32::try_from(value).is_ok(),
        _ => true,
    };
    if fits { Ok(Datum::Int(value)) } else { Err(out_of_range(ty.sql_name())) }
}

/// Converts a value that is not NULL.
pub fn convert(
    value: &Datum<'_>,
    from: PgType,
    to: PgType,
    explicit: bool,
) -> SqlResult<Datum<'static>> {
    use PgType::{Byte, Char, Date, Int4, Name, Text, Timestamp, TimestampTz, Unknown, Varchar};
    if let PgType::Rounded(moment, digits) = to {
        if from == Unknown && !value.is_null() {
            // The fields of an interval decide the units of a literal.
            return quorate_types::text::from_text(string(value)?, to);
        }
        let value = convert(value, from, moment.ty(), explicit)?;
        return moment.round(value, digits);
    }
    if let PgType::Wide(..) = to {
        return of_number(number(&convert(value, from, to.plain(), explicit)?, to)?, to);
    }
    let (from, to) = (from.plain().uncollated(), to.uncollated());
    let citext = PgType::Simple(Simple::Citext);
    match (from, to) {
        (PgType::Simple(_), PgType::Simple(_)) if from != citext || to != citext => {}
        _ if to == citext => return Ok(of_string(to_string(value, from)?)),
        _ if from == citext => {
            return convert(&of_string(to_string(value, from)?), Text, to, explicit);
        }
        _ => {}
    }
    if let Some(time) = to_clock_time(value, from, to)? {
        return Ok(time);
    }
    Ok(match (from, to) {
        (PgType::Array(_), PgType::Simple(_))
        | (PgType::Simple(_), PgType::Array(_) | PgType::Json | PgType::Jsonb) => {
            of_extension(value, from, to, explicit)?
        }
        (Byte, Int4) => Datum::Int(i64::from(text::byte_of(string(value)?) as i8)),
        (Int4, Byte) => to_byte(value)?,
        (PgType::Array(_), PgType::Array(_)) => crate::arrays::convert(value, from, to, explicit)?,
        (PgType::Jsonb, to) if to == PgType::Bool || to.is_number() => {
            crate::json::scalar(value, to)?
        }
        (PgType::Json | PgType::Jsonb, PgType::Json | PgType::Jsonb) => {
            text::from_text(string(value)?, to)?
        }
        (PgType::Simple(Simple::Inet | Simple::Cidr), Text | Varchar(_) | Char(_)) => {
            let text = of_string(crate::network::cast_text(value)?);
            convert(&text, Text, to, explicit)?
        }
        (_, PgType::Simple(Simple::Bit(_) | Simple::VarBit(_)))
        | (PgType::Simple(Simple::Bit(_)), Int4 | PgType::Int8) => cast_bits(value, to, explicit)?,
        (_, PgType::Simple(Simple::Money)) if from.is_number() => cast_money(number(value, from)?)?,
        (_, PgType::Simple(Simple::Reg(_))) if whole(from) => to_object_id(value)?,
        (PgType::Simple(Simple::Reg(_) | Simple::Xid), _) if whole(to) => {
            fit_int(object_ids::oid_of(value.bytes()?)?.into(), to)?
        }
        (PgType::Simple(Simple::Row(from)), PgType::Simple(Simple::Row(to))) => {
            convert_row(value.bytes()?, from, to, explicit)?.into()
        }
        (PgType::Simple(Simple::Figure(_)), PgType::Simple(Simple::Figure(_))) => {
            convert_figure(value, from, to)?
        }
        (PgType::Simple(from), PgType::Simple(to)) => between(value, from, to)?,

        (_, Name | Text | Unknown | Varchar(_) | Char(_)) => {
            to_text_type(value, from, to, explicit)?
        }
        (Text | Varchar(_) | Name | Byte | Char(_) | Unknown, to) => {
            text::from_text(string(value)?.trim_end_matches('\0'), to)?
        }
        (Date | Timestamp | TimestampTz, _) => to_time(value, from, to)?,
        _ => to_number(value, from, to)?,
    })
}

/// A value as a `name`, `text`, `varchar` or `char`.
fn to_text_type(
    value: &Datum<'_>,
    from: PgType,
    to: PgType,
    explicit: bool,
) -> SqlResult<Datum<'static>> {
    use PgType::{Bool, Char, Name, Varchar};
    Ok(match (from, to) {
        (Bool, Name) => of_string(if *value == Datum::Bool(true) { "t" } else { "f" }),
        (_, Name) => of_string(text::cut_name(&to_string(value, from)?)),
        (_, Varchar(limit)) => of_string(fit_string(&to_string(value, from)?, limit, explicit)?),
        (Char(_), Char(limit)) => of_string(fit_char(string(value)?, limit, explicit)?),
        (_, Char(limit)) => of_string(fit_char(&to_string(value, from)?, limit, explicit)?),
        _ => of_string(to_string(value, from)?),
    })
}

/// The casts between the types of extensions and arrays or JSON.
fn of_extension(
    value: &Datum<'_>,
    from: PgType,
    to: PgType,
    explicit: bool,
) -> SqlResult<Datum<'static>> {
    match (from, to) {
        (PgType::Array(of), PgType::Simple(simple)) if let Some(precision) = Precision::of(to) => {
            let stored = precision.pack(&vector::of_array(value, of.ty())?)?;
            Ok(precision.fit(stored, simple.length())?.into())
        }
        _ if let Some(precision) = Precision::of(from) => vector::to_array(value, precision),
        (PgType::Simple(Simple::Hstore), _) => text::from_text(&hstore::to_json(value)?, to),
        (_, PgType::Simple(Simple::Hstore)) => hstore::of_array(value),
        _ => convert(&of_string(to_string(value, from)?), PgType::Text, to, explicit),
    }
}

fn to_object_id(oid: &Datum<'_>) -> SqlResult<Datum<'static>> {
    let oid = u32::try_from(oid.int()?).map_err(|_| out_of_range("OID"))?;
    Ok(object_ids::bytes_of(oid).into())
}

fn to_byte(value: &Datum<'_>) -> SqlResult<Datum<'static>> {
    let byte = i8::try_from(value.int()?).map_err(|_| out_of_range(PgType::Byte.sql_name()))?;
    Ok(of_string(text::show_byte(byte as u8)))
}

/// Times of a day from other times, and an interval from one; `None` if it is another conversion.
fn to_clock_time(value: &Datum<'_>, from: PgType, to: PgType) -> SqlResult<Option<Datum<'static>>> {
    use PgType::{Timestamp, TimestampTz};
    Ok(Some(match (from, to) {
        (Timestamp | TimestampTz, PgType::Time) => match to_time(value, from, Timestamp)? {
            Datum::Int(micros) => Datum::Int(micros.rem_euclid(DAY)),
            other => other,
        },
        (PgType::Interval, PgType::Time) => match value {
            Datum::Interval(value) => Datum::Int(value.micros.rem_euclid(DAY)),
            other => owned(other.clone()),
        },
        (PgType::Time, PgType::Interval) => match value {
            Datum::Int(micros) => {
                Datum::Interval(datetime::Interval { months: 0, days: 0, micros: *micros })
            }
            other => owned(other.clone()),
        },
        (PgType::Simple(Simple::TimeTz), PgType::Time) => match value {
            Datum::Bytes(bytes) => Datum::Int(zoned_time::parts(bytes)?.0),
            other => owned(other.clone()),
        },
        (PgType::Time | TimestampTz, PgType::Simple(Simple::TimeTz)) => {
            let text = to_string(value, from)?;
            let time = text.split_once(' ').map_or(text.as_str(), |(_, time)| time);
            Datum::Bytes(Cow::Owned(Simple::TimeTz.parse(time)?))
        }
        _ => return Ok(None),
    }))
}

/// Converts between two `Simple` types.
fn between(value: &Datum<'_>, from: Simple, to: Simple) -> SqlResult<Datum<'static>> {
    let Datum::Bytes(bytes) = value else { return Ok(owned(value.clone())) };
    Ok(match (from, to) {
        (Simple::Inet | Simple::Cidr, Simple::Inet | Simple::Cidr) => {
            crate::network::to_network(value, to)?
        }
        _ if let [Some(old), Some(new)] = [from, to].map(PgType::Simple).map(Precision::of) => {
            let stored = if old == new { bytes.to_vec() } else { new.pack(&old.unpack(bytes))? };
            new.fit(stored, to.length())?.into()
        }
        (Simple::Range(_), Simple::Multirange(_)) | (Simple::Reg(_), Simple::Reg(_)) => {
            owned(value.clone())
        }
        (Simple::Cube | Simple::Earth, Simple::Cube | Simple::Earth) => {
            let cube = Cube::from_bytes(bytes)?;
            if to == Simple::Earth { cube.on_earth()? } else { cube }.to_bytes()?.into()
        }
        (Simple::MacAddr, Simple::MacAddr8) => Datum::Bytes(Cow::Owned(network::longer_mac(bytes))),
        (Simple::MacAddr8, Simple::MacAddr) => match bytes.as_ref() {
            [a, b, c, 0xFF, 0xFE, d, e, f] => {
                Datum::Bytes(Cow::Owned(vec![*a, *b, *c, *d, *e, *f]))
            }
            _ => {
                let message = "macaddr8 data out of range to convert to macaddr";
                return Err(SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, message)
                    .with_hint(
                        "Only addresses that have FF and FE as values in the 4th and 5th bytes \
                         from the left, for example xx:xx:xx:ff:fe:xx:xx:xx, are eligible to be \
                         converted from macaddr8 to macaddr.",
                    ));
            }
        },
        _ => {
            let mut text = Vec::new();
            from.write(bytes, &mut text)?;
            Datum::Bytes(Cow::Owned(to.parse(&String::from_utf8_lossy(&text))?))
        }
    })
}

/// Whether a type's values are represented as integers.
fn whole(ty: PgType) -> bool {
    ty.is_integer() || ty.is_oid()
}

/// Numbers and booleans to numbers and booleans.
fn to_number(value: &Datum<'_>, from: PgType, to: PgType) -> SqlResult<Datum<'static>> {
    use PgType::{Bool, Float4, Float8, Int2, Int4, Int8, Numeric as Num};
    Ok(match (from, to) {
        (Bool, Int4) => Datum::Int(i64::from(matches!(value, Datum::Bool(true)))),
        (Int4, Bool) => Datum::Bool(!matches!(value, Datum::Int(0))),
        (from, to) if whole(from) && whole(to) => match value {
            Datum::Int(v) => fit_int(*v, to)?,
            other => owned(other.clone()),
        },
        (Float4 | Float8, Int2 | Int4 | Int8) => {
            let v = float(value, from)?.round_ties_even();
            let (low, high) = match to {
                Int2 => (f64::from(i16::MIN), 32_768.0),
                Int4 => (f64::from(i32::MIN), 2_147_483_648.0),
                _ => (i64::MIN as f64, 9_223_372_036_854_775_808.0),
            };
            if !(v >= low && v < high) {
                return Err(out_of_range(to.sql_name()));
            }
            Datum::Int(v as i64)
        }
        (Num(_), Int2 | Int4 | Int8) => {
            let v = number(value, from)?.to_i64()?.ok_or_else(|| out_of_range(to.sql_name()))?;
            fit_int(v, to)?
        }
        (_, Float8) => {
            let v = float(value, from)?;
            if v.is_infinite() && matches!(from, Num(_)) && number(value, from)?.to_i64().is_err() {
                return Err(out_of_range(to.sql_name()));
            }
            Datum::Float8(v)
        }
        (_, Float4) => {
            let wide = float(value, from)?;
            let v = wide as f32;
            if v.is_infinite() && wide.is_finite() || v == 0.0 && wide != 0.0 {
                let what = if v == 0.0 { "underflow" } else { "overflow" };
                let message = format!("value out of range: {what}");
                return Err(SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, message));
            }
            Datum::Float4(v)
        }
        (_, Num(_)) => of_number(number(value, from)?, to)?,
        _ => owned(value.clone()),
    })
}

/// Dates and timestamps to each other.
fn to_time(value: &Datum<'_>, from: PgType, to: PgType) -> SqlResult<Datum<'static>> {
    use PgType::{Date, Timestamp, TimestampTz};
    let Datum::Int(v) = *value else { return Ok(owned(value.clone())) };
    Ok(Datum::Int(match (from, to) {
        (Date, Timestamp | TimestampTz) if v == i64::from(i32::MAX) => i64::MAX,
        (Date, Timestamp | TimestampTz) if v == i64::from(i32::MIN) => i64::MIN,
        (Date, Timestamp | TimestampTz) => {
            let micros = v.checked_mul(DAY).ok_or_else(|| {
                SqlError::new(SqlState::DATETIME_FIELD_OVERFLOW, "date out of range for timestamp")
            })?;
            let micros = datetime::check_timestamp(micros)?;
            if to == TimestampTz { zone::current().instant(micros)? } else { micros }
        }
        (Timestamp | TimestampTz, Date) if v == i64::MAX => i64::from(i32::MAX),
        (Timestamp | TimestampTz, Date) if v == i64::MIN => i64::from(i32::MIN),
        (Timestamp, Date) => v.div_euclid(DAY),
        (TimestampTz, Date) => zone::current().local(v).div_euclid(DAY),
        (Timestamp, TimestampTz) => zone::current().instant(v)?,
        (TimestampTz, Timestamp) => zone::current().local(v),
        _ => v,
    }))
}

fn fit_string(value: &str, limit: Option<u32>, explicit: bool) -> SqlResult<String> {
    match limit {
        Some(n) if explicit => Ok(value.chars().take(n as usize).collect()),
        limit => text::fit_varchar(value, limit),
    }
}

fn fit_char(value: &str, limit: Option<u32>, explicit: bool) -> SqlResult<String> {
    match limit {
        Some(n) if explicit => {
            let cut: String = value.chars().take(n as usize).collect();
            Ok(text::pad_char(&cut, n))
        }
        limit => text::fit_char(value, limit),
    }
}

/// Whether a conversion leaves every value as it is.
pub fn keeps_value(from: PgType, to: PgType) -> bool {
    use PgType::{Array, Name, Numeric, Oid, RegClass, RegType, Text, Varchar};
    match (from, to) {
        (Text | Varchar(_) | Name, Text | Varchar(None)) => true,

        (RegClass | RegType, Oid) => true,
        (Numeric(Some((digits, scale))), Numeric(Some((more, same)))) => {
            scale == same && digits <= more
        }
        (Numeric(_), _) => from == to,
        (PgType::Simple(Simple::Collated(from)), PgType::Simple(Simple::Collated(to))) => {
            from.collation() == to.collation() && keeps_value(from.base(), to.base())
        }
        (Array(from), Array(to)) => {
            let is_widened =
                from.without_modifier() == to.without_modifier() && keeps_value(from.ty(), to.ty());
            is_widened && have_one_layout(from.ty(), to.ty())
        }
        _ => from == to || from.without_modifier() == to,
    }
}

/// The least context in which one geometric type is cast to another.
fn allowed_for_figures(from: Figure, to: Figure) -> Option<Context> {
    use Figure::{Box, Circle, Path, Point, Polygon, Segment};
    match (from, to) {
        (Point, Box) | (Path | Box, Polygon) | (Polygon, Path) => Some(Context::Assignment),
        (Segment | Box | Polygon | Circle, Point)
        | (Box, Segment | Circle)
        | (Polygon, Box | Circle)
        | (Circle, Box | Polygon) => Some(Context::Explicit),
        _ => None,
    }
}

/// Casts a value by the function that has the name of the target.
fn convert_figure(value: &Datum<'_>, from: PgType, to: PgType) -> SqlResult<Datum<'static>> {
    match REGISTRY.find(to.typname(), &[from]) {
        _ if from == to => Ok(owned(value.clone())),
        Some(Function { name, code: Code::Row(code), .. }) => {
            code(&Call { name, types: &[from], ret: to }, std::slice::from_ref(value))
        }
        _ => Err(SqlError::internal("a cast without a function")),
    }
}
