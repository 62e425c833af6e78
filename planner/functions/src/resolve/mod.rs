//! Which operator or function a call means, by the types of its arguments.

pub mod common;
pub mod postgres;

use quorate_types::error::{Mention, SqlError, SqlResult, SqlState};
use quorate_types::keyenc::{self, Datum};
use quorate_types::{PgType, Simple};

use crate::arrays::types as array_types;
use crate::call::{Arg, Resolved};
use crate::cast::{Context, allowed, is_text};
use crate::json::{self};
use crate::names;
use crate::ranges;
use crate::registry::{REGISTRY, Signature};
use crate::resolve::common::{Choice, choose, common_type};

/// The types of a call of one of our functions, operators included.
pub fn function(name: &'static str, args: &[Arg]) -> SqlResult<Resolved> {
    let has_simple = args.iter().any(|arg| matches!(arg.ty, PgType::Simple(_)));
    if has_simple
        && let Some(resolved) =
            ranges::resolve_for_user(name, args, !names::operator_symbol(name).is_empty())
    {
        return Ok(resolved);
    }
    // `Simple` types define their own operators.
    if has_simple
        && let Choice::One(_) =
            choose(args, !names::operator_symbol(name).is_empty(), REGISTRY.overloads(name))
    {
        return overload(name, args);
    }
    for function in REGISTRY.named(name) {
        if let Signature::Rule(rule) = function.signature
            && let Some(resolved) = rule(name, args)?
        {
            return Ok(resolved);
        }
    }
    overload(name, args)
}

/// Refuses a call that wants a type which cannot be made of its argument.
pub fn check_arguments(name: &str, args: &[Arg], resolved: &Resolved) -> SqlResult<()> {
    let fits = |(arg, to): (&Arg, &PgType)| allowed(arg.ty, *to).is_some();
    if args.iter().zip(&resolved.args).all(fits) { Ok(()) } else { Err(undefined(name, args)) }
}

/// The error for a function or operator of ours that does not take these arguments.
pub fn undefined(name: &str, args: &[Arg]) -> SqlError {
    match names::operator_symbol(name) {
        "" => undefined_function(name, args),
        op => undefined_operator(op, args),
    }
}

/// The error for an operator that does not exist with these arguments.
pub fn undefined_operator(op: &str, args: &[Arg]) -> SqlError {
    let shown: Vec<String> = args.iter().map(|a| a.ty.sql_name().to_owned()).collect();
    let call = match shown.as_slice() {
        [one] => format!("{op} {one}"),
        both => both.join(&format!(" {op} ")),
    };
    SqlError::new(SqlState::UNDEFINED_FUNCTION, format!("operator does not exist: {call}"))
        .about(Mention::Operator, op)
        .with_hint(
            "No operator matches the given name and argument types. You might need to add \
             explicit type casts.",
        )
}

/// The error of a call that several functions or operators fit.
pub(crate) fn not_unique(name: &str, args: &[Arg]) -> SqlError {
    let types: Vec<&str> = args.iter().map(|a| a.ty.sql_name()).collect();
    let op = names::operator_symbol(name);
    let message = match (op, types.as_slice()) {
        ("", _) => format!("function {name}({}) is not unique", types.join(", ")),
        (_, [one]) => format!("operator is not unique: {op} {one}"),
        (_, both) => format!("operator is not unique: {}", both.join(&format!(" {op} "))),
    };
    let (kind, mention, text) = match op {
        "" => ("function", Mention::Function, name),
        _ => ("operator", Mention::Operator, op),
    };
    SqlError::new(SqlState::AMBIGUOUS_FUNCTION, message).about(mention, text).with_hint(format!(
        "Could not choose a best candidate {kind}. You might need to add explicit type casts."
    ))
}

/// The error for a function that does not exist, at least with these arguments.
pub fn undefined_function(name: &str, args: &[Arg]) -> SqlError {
    let types: Vec<&str> = args.iter().map(|a| a.ty.sql_name()).collect();
    SqlError::new(
        SqlState::UNDEFINED_FUNCTION,
        format!("function {name}({}) does not exist", types.join(", ")),
    )
    .about(Mention::Function, name)
    .with_hint(
        "No function matches the given name and argument types. You might need to add explicit \
         type casts.",
    )
}

/// The rule for comparisons, arithmetic and rounding.
pub(crate) fn of_operator(name: &'static str, args: &[Arg]) -> SqlResult<Option<Resolved>> {
    let all = |args: Vec<PgType>, ret| Ok(Some(Resolved { args, ret }));
    match (name, args) {
        ("pg_eq" | "pg_ne" | "pg_lt" | "pg_le" | "pg_gt" | "pg_ge", [a, b]) => {
            all(vec![a.ty, b.ty], PgType::Bool)
        }
        ("pg_add" | "pg_sub" | "pg_mul" | "pg_div" | "pg_mod", [a, b]) => {
            arithmetic(name, a, b).map(Some)
        }
        ("pg_neg" | "pg_plus" | "abs", [a]) if a.ty.is_number() => all(vec![a.ty], a.ty),
        // An interval has a minus, too; a parameter is taken for a number all the same.
        ("pg_neg", [a]) if a.ty == PgType::Unknown && a.literal.is_some() => {
            Err(not_unique(name, args))
        }
        ("abs" | "pg_neg" | "pg_plus", [a]) if a.ty == PgType::Unknown => {
            all(vec![PgType::Float8], PgType::Float8)
        }
        ("pg_neg", [a]) if a.ty == PgType::Interval => all(vec![a.ty], a.ty),
        ("pg_concat", [a, b]) => concat(args, a, b).map(Some),
        ("round" | "trunc", [a]) | ("ceil" | "ceiling" | "floor" | "sign", [a])
            if matches!(a.ty, PgType::Numeric(Some(_))) =>
        {
            all(vec![a.ty], PgType::Numeric(Some((38, 0))))
        }
        ("round" | "trunc", [a, n])
            if matches!(a.ty, PgType::Numeric(Some(_)))
                && (n.literal.is_some()
                    || allowed(n.ty, PgType::Int4) == Some(Context::Implicit)) =>
        {
            // The type must not change if the number of digits turns out to be a constant.
            let Some(n) = &n.literal else {
                return all(vec![PgType::Numeric(None), PgType::Int4], PgType::Numeric(None));
            };
            match whole_number::<i8>(n).filter(|d| (0..38).contains(d)) {
                Some(d) => all(vec![a.ty, PgType::Int4], PgType::Numeric(Some((38, d)))),
                None => Ok(None),
            }
        }
        _ => Ok(None),
    }
}

/// The type of `NULLIF(a, b)`: what the left side of `a = b` is brought to.
pub fn nullif_type(a: &Arg, b: &Arg) -> SqlResult<PgType> {
    use PgType::{Char, Date, Float4, Float8, Int2, Int4, Int8, Name, Timestamp, TimestampTz};
    // Types that are compared with one another as they are.
    let mixed: [&[PgType]; 3] =
        [&[Int2, Int4, Int8], &[Float4, Float8], &[Date, Timestamp, TimestampTz]];
    if mixed.iter().any(|types| types.contains(&a.ty) && types.contains(&b.ty))
        || (a.ty == Float4 && b.ty.is_number())
    {
        return Ok(a.ty);
    }
    let oid = a.ty.is_oid() || b.ty.is_oid();
    let whole = |t: PgType| t.is_oid() || t.is_integer();
    if oid && whole(a.ty) && whole(b.ty) {
        return Ok(PgType::Oid);
    }
    Ok(match (a.ty, comparable(a, b, "=")?) {
        (PgType::Simple(Simple::Bit(_)), _)
            if matches!(b.ty, PgType::Simple(Simple::VarBit(_))) =>
        {
            b.ty.without_modifier()
        }
        (left_type, ty) if same_type(left_type, ty) => left_type,
        (Name, PgType::Text) => Name,
        (_, Char(_)) => Char(None),
        // Every value keeps its own digits.
        (_, ty) => ty.without_modifier(),
    })
}

/// The rule for functions that take values of any type.
pub(crate) fn of_any_types(name: &'static str, args: &[Arg]) -> SqlResult<Option<Resolved>> {
    let all = |args: Vec<PgType>, ret| Ok(Some(Resolved { args, ret }));
    match (name, args) {
        ("coalesce" | "greatest" | "least", args) if !args.is_empty() => {
            let ty = common_type(name, args)?;
            all(vec![ty; args.len()], ty)
        }
        ("nullif", [a, b]) => {
            let ty = comparable(a, b, "=")?;
            let result_type = nullif_type(a, b)?;
            all(vec![result_type, ty], result_type)
        }
        ("extract" | "date_part", [field, value]) if is_text(field.ty) => {
            extract(name, field, value).map(Some)
        }
        ("concat", args) => all(args.iter().map(string_or_own).collect(), PgType::Text),
        ("concat_ws" | "format", [first, rest @ ..]) if is_text(first.ty) => {
            let rest = rest.iter().map(string_or_own);
            all(std::iter::once(PgType::Text).chain(rest).collect(), PgType::Text)
        }
        ("octet_length", [a]) if matches!(a.ty, PgType::Char(_)) => all(vec![a.ty], PgType::Int4),
        ("pg_raw", [a]) => all(vec![a.ty], PgType::Text),
        ("quote_literal" | "quote_nullable", [a]) => all(vec![cast_to_text(a)], PgType::Text),
        ("num_nulls" | "num_nonnulls", args) if !args.is_empty() => {
            all(args.iter().map(string_or_own).collect(), PgType::Int4)
        }
        ("pg_typeof", [a]) => all(vec![a.ty], PgType::RegType),
        ("pg_key", [a]) => {
            let ret = match a.ty {
                PgType::Numeric(_) | PgType::Jsonb => PgType::Bytea,
                PgType::Char(_) => PgType::Text,
                other => other,
            };
            all(vec![a.ty], ret)
        }
        _ => Ok(None),
    }
}

/// The rule for the types whose names are functions too: `date(x)` is `x::date`.
pub(crate) fn of_cast(name: &'static str, args: &[Arg]) -> SqlResult<Option<Resolved>> {
    let to = if name == "bpchar" { Some(PgType::Char(None)) } else { PgType::by_name(name) };
    let ([arg], Some(ret)) = (args, to) else { return Ok(None) };
    let from = if arg.ty == PgType::Unknown { ret } else { arg.ty };
    Ok(allowed(from, ret).map(|_| Resolved { args: vec![from], ret }))
}

/// The number that a literal holds, as an integer or as text.
fn whole_number<T: std::str::FromStr>(literal: &Datum<'_>) -> Option<T> {
    match literal {
        Datum::Int(number) => number.to_string().parse().ok(),
        Datum::Bytes(text) => std::str::from_utf8(text).ok()?.parse().ok(),
        _ => None,
    }
}

fn string_or_own(arg: &Arg) -> PgType {
    if arg.ty == PgType::Unknown { PgType::Text } else { arg.ty }
}

/// The type named by the second argument of a cast.
pub fn target_type(target: &Arg) -> SqlResult<PgType> {
    target
        .text()
        .and_then(PgType::parse_display)
        .ok_or_else(|| SqlError::internal("a cast to no type"))
}

fn decimal_digits(ty: PgType) -> u8 {
    match ty {
        PgType::Int2 => 5,
        PgType::Int4 => 10,
        _ => 19,
    }
}

/// A number type as an exact decimal one.
fn as_decimal(ty: PgType) -> PgType {
    match ty {
        PgType::Numeric(_) => ty,
        int => PgType::Numeric(Some((decimal_digits(int), 0))),
    }
}

/// The type two numbers are compared and joined in.
fn common_number(a: PgType, b: PgType) -> PgType {
    if a == b {
        return a;
    }
    let float = |t: PgType| matches!(t, PgType::Float4 | PgType::Float8);
    if float(a) || float(b) {
        return PgType::Float8;
    }
    match (as_decimal(a), as_decimal(b)) {
        _ if a.is_integer() && b.is_integer() => a.max(b),
        (l @ PgType::Numeric(Some((_, s))), r @ PgType::Numeric(Some((_, t))))
            if whole(l).max(whole(r)) + s.max(t) <= 38 =>
        {
            PgType::Numeric(Some((38, s.max(t))))
        }
        _ => PgType::Numeric(None),
    }
}

fn arithmetic(name: &'static str, a: &Arg, b: &Arg) -> SqlResult<Resolved> {
    use PgType::{Date, Float8, Int4, Interval, Timestamp, TimestampTz, Unknown};
    let op = names::operator_symbol(name);
    let fail = || undefined_operator(op, &[a.clone(), b.clone()]);
    let to = |l, r, ret| Ok(Resolved { args: vec![l, r], ret });
    let (l, r) = match (a.ty, b.ty) {
        (Unknown, Unknown) => return Err(not_unique(name, &[a.clone(), b.clone()])),
        // Untyped text is read as the number it is, not rounded to the digits of a column.
        (Unknown, t) if t.is_number() => (t.without_modifier(), t),
        (t, Unknown) if t.is_number() => (t, t.without_modifier()),
        other => other,
    };
    if l.is_number() && r.is_number() {
        return numbers(name, l, r).ok_or_else(fail);
    }
    match (name, l, r) {
        ("pg_add" | "pg_sub", Date, PgType::Int2 | Int4) => to(Date, Int4, Date),
        ("pg_add", PgType::Int2 | Int4, Date) => to(Int4, Date, Date),
        ("pg_sub", Date, Date | Unknown) | ("pg_sub", Unknown, Date) => to(Date, Date, Int4),
        ("pg_add", Date, PgType::Time) => to(Timestamp, Interval, Timestamp),
        ("pg_add", PgType::Time, Date) => to(Interval, Timestamp, Timestamp),
        ("pg_add" | "pg_sub", Date, Interval) => to(Timestamp, Interval, Timestamp),
        ("pg_add", Interval, Date) => to(Interval, Timestamp, Timestamp),
        ("pg_add" | "pg_sub", Timestamp | TimestampTz, Interval) => to(l, Interval, l),
        ("pg_add", Timestamp | TimestampTz, Unknown) => to(l, Interval, l),
        ("pg_add", Interval | Unknown, Timestamp | TimestampTz) => to(Interval, r, r),
        ("pg_sub", Timestamp, Timestamp | Date | Unknown) | ("pg_sub", Date, Timestamp) => {
            to(Timestamp, Timestamp, Interval)
        }
        ("pg_sub", Unknown, Timestamp) => to(Timestamp, Timestamp, Interval),
        ("pg_sub", Unknown, TimestampTz)
        | ("pg_sub", TimestampTz, TimestampTz | Timestamp | Date | Unknown)
        | ("pg_sub", Timestamp | Date, TimestampTz) => to(TimestampTz, TimestampTz, Interval),
        ("pg_add" | "pg_sub", Interval, Interval | Unknown)
        | ("pg_add" | "pg_sub", Unknown, Interval) => to(Interval, Interval, Interval),
        ("pg_mul" | "pg_div", Interval, t) if t.is_number() || t == Unknown => {
            to(Interval, Float8, Interval)
        }
        ("pg_mul", t, Interval) if t.is_number() || t == Unknown => to(Float8, Interval, Interval),
        ("pg_add", Date, Unknown) | ("pg_add", Unknown, Date) => {
            Err(not_unique(name, &[a.clone(), b.clone()]))
        }
        ("pg_add" | "pg_sub", PgType::Time, Interval) => to(l, Interval, l),
        ("pg_add", Interval, PgType::Time) => to(Interval, r, r),
        ("pg_sub", PgType::Jsonb, _) => {
            json::types(name, &[a.clone(), b.clone()])?.ok_or_else(fail)
        }
        ("pg_sub", PgType::Time, PgType::Time | Unknown) | ("pg_sub", Unknown, PgType::Time) => {
            to(PgType::Time, PgType::Time, Interval)
        }
        ("pg_add", PgType::Time, Unknown) => to(l, Interval, l),
        ("pg_add", Unknown, PgType::Time) => to(Interval, r, r),
        _ if crate::resolve::postgres::has(op, &[a.clone(), b.clone()]) => {
            Err(crate::resolve::postgres::refusal(op, &[a.clone(), b.clone()]))
        }
        _ => Err(fail()),
    }
}

fn numbers(name: &'static str, l: PgType, r: PgType) -> Option<Resolved> {
    let ty = common_number(l, r);
    let same = |ty| Some(Resolved { args: vec![ty, ty], ret: ty });
    match ty {
        PgType::Float4 | PgType::Float8 if name == "pg_mod" => None,
        PgType::Numeric(_) => {
            let l = as_decimal(l);
            let r = as_decimal(r);
            let (PgType::Numeric(Some((_, s))), PgType::Numeric(Some((_, t)))) = (l, r) else {
                return same(PgType::Numeric(None));
            };
            match name {
                "pg_div" => same(PgType::Numeric(None)),
                "pg_mul" => exact_or_any(l, r, (digits(l) + digits(r), s + t)),
                "pg_mod" => exact_or_any(l, r, (whole(l).max(whole(r)) + s.max(t), s.max(t))),
                _ => exact_or_any(l, r, (whole(l).max(whole(r)) + s.max(t) + 1, s.max(t))),
            }
        }
        ty => same(ty),
    }
}

/// Digits of a number with limits.
fn digits(ty: PgType) -> i8 {
    match ty {
        PgType::Numeric(Some((p, _))) => i8::try_from(p).unwrap_or(i8::MAX / 4),
        _ => i8::MAX / 4,
    }
}

/// Digits before the point.
fn whole(ty: PgType) -> i8 {
    match ty {
        PgType::Numeric(Some((_, s))) => digits(ty) - s,
        _ => i8::MAX / 4,
    }
}

/// A result of so many digits if they fit into a number with limits, else one without.
fn exact_or_any(l: PgType, r: PgType, (digits, scale): (i8, i8)) -> Option<Resolved> {
    let fits = u8::try_from(digits).ok().filter(|p| *p <= 38 && scale <= 37);
    Some(match fits {
        Some(p) => Resolved { args: vec![l, r], ret: PgType::Numeric(Some((p.max(1), scale))) },
        None => {
            let any = PgType::Numeric(None);
            Resolved { args: vec![any, any], ret: any }
        }
    })
}

fn concat(args: &[Arg], a: &Arg, b: &Arg) -> SqlResult<Resolved> {
    if matches!((a.ty, b.ty), (PgType::Array(_), _) | (_, PgType::Array(_))) {
        return array_types::types("pg_concat", args)
            .ok()
            .flatten()
            .ok_or_else(|| undefined_operator("||", args));
    }
    if [a, b].iter().any(|arg| arg.ty == PgType::Jsonb)
        && [a, b].iter().all(|arg| matches!(arg.ty, PgType::Jsonb | PgType::Unknown))
    {
        return Ok(Resolved { args: vec![PgType::Jsonb; 2], ret: PgType::Jsonb });
    }
    for ty in [Simple::TsVector, Simple::TsQuery].map(PgType::Simple) {
        let fits = |arg: &Arg| arg.ty == ty || arg.ty == PgType::Unknown;
        if fits(a) && fits(b) && (a.ty, b.ty) != (PgType::Unknown, PgType::Unknown) {
            return Ok(Resolved { args: vec![ty; 2], ret: ty });
        }
    }
    let bytes = |t: PgType| matches!(t, PgType::Bytea | PgType::Unknown);
    if bytes(a.ty) && bytes(b.ty) && (a.ty, b.ty) != (PgType::Unknown, PgType::Unknown) {
        return Ok(Resolved { args: vec![PgType::Bytea; 2], ret: PgType::Bytea });
    }
    let citext = |t: PgType| t == PgType::Simple(Simple::Citext);
    let stringy = |t: PgType| t.is_string() || t == PgType::Unknown || citext(t);
    // A "char" is a text as well as any other value.
    let byte = |t: PgType| t == PgType::Byte;
    if (byte(a.ty) && (stringy(b.ty) || byte(b.ty))) || (stringy(a.ty) && byte(b.ty)) {
        return Err(not_unique("pg_concat", args));
    }
    let stringy = |t: PgType| stringy(t) || byte(t);
    if !stringy(a.ty) && !stringy(b.ty) {
        return Err(undefined_operator("||", args));
    }
    Ok(Resolved { args: vec![cast_to_text(a), cast_to_text(b)], ret: PgType::Text })
}

/// The type of an argument that counts as cast to text, which for an address has the mask.
fn cast_to_text(arg: &Arg) -> PgType {
    match arg.ty {
        ty if ty.is_string() || ty == PgType::Simple(Simple::Inet) => PgType::Text,
        _ => string_or_own(arg),
    }
}

/// `extract` is exact, `date_part` a float.
fn extract(name: &'static str, field: &Arg, value: &Arg) -> SqlResult<Resolved> {
    let ty = match value.ty.without_modifier() {
        PgType::Unknown => return Err(not_unique(name, &[field.clone(), value.clone()])),
        t @ (PgType::Date | PgType::Timestamp | PgType::TimestampTz | PgType::Interval) => t,
        PgType::Time => PgType::Time,
        PgType::Simple(Simple::TimeTz) => {
            return Err(SqlError::unsupported(format_args!("{name} of timetz")));
        }
        _ => return Err(undefined_function(name, &[field.clone(), value.clone()])),
    };
    if name == "date_part" {
        let ty = if ty == PgType::Date { PgType::Timestamp } else { ty };
        return Ok(Resolved { args: vec![PgType::Text, ty], ret: PgType::Float8 });
    }
    // Infinite times have infinite years.
    Ok(Resolved { args: vec![PgType::Text, ty], ret: PgType::Numeric(None) })
}

/// The type in which texts or arrays of texts are compared, if one side has a collation.
fn comparable_by_collation(a: &Arg, b: &Arg) -> SqlResult<Option<PgType>> {
    Ok(match (a.ty, b.ty) {
        (l, r) if is_text(l) && is_text(r) => common::common_collation(&[a.clone(), b.clone()])?
            .map(|collated| collated.ty().without_modifier()),
        (PgType::Array(l), PgType::Array(r))
            if l.ty().uncollated().is_string()
                && r.ty().uncollated().is_string()
                && [l, r].iter().any(|element| element.ty() != element.ty().uncollated()) =>
        {
            Some(if l.ty() == l.ty().uncollated() { b.ty } else { a.ty }.without_modifier())
        }
        _ => None,
    })
}

/// The type that both sides of a comparison are brought to.
pub fn comparable(a: &Arg, b: &Arg, op: &str) -> SqlResult<PgType> {
    use PgType::{
        Byte, Char, Date, Int8, Name, Oid, Text, Timestamp, TimestampTz, Unknown, Varchar, Void,
    };
    Ok(match (a.ty, b.ty) {
        (Unknown, Unknown) => Text,
        _ if let Some(collated) = comparable_by_collation(a, b)? => collated,
        (l, r) if [l, r].iter().any(|ty| *ty != Unknown && !keyenc::can_be_key(*ty)) => {
            return Err(undefined_operator(op, &[a.clone(), b.clone()]));
        }
        (Unknown, t) | (t, Unknown) if t != Void => match t {
            Varchar(_) => Text,
            PgType::Numeric(_) => PgType::Numeric(None),
            PgType::RegType | PgType::RegClass => Oid,
            PgType::Simple(Simple::Cidr) => PgType::Simple(Simple::Inet),
            PgType::Simple(_) | PgType::Array(_) => t.without_modifier(),
            t => t,
        },
        (l, r) if l.is_number() && r.is_number() => common_number(l, r),
        (Char(n), Char(m)) => Char(n.or(m)),
        // `varchar` has no operators of its own, and those of `char` fit one side exactly.
        (Char(n), Varchar(_)) | (Varchar(_), Char(n)) => Char(n),
        (Name, Name) => Name,
        (l, r) if l.is_string() && r.is_string() => Text,
        (Byte, r) if r.is_string() => Text,
        (l, Byte) if l.is_string() => Text,
        (l, r) if l.is_oid() && r.is_integer() => Int8,
        (l, r) if l.is_integer() && r.is_oid() => Int8,
        (l, r) if l.is_oid() && r.is_oid() => Oid,
        (PgType::Simple(Simple::Reg(_) | Simple::Xid), t)
        | (t, PgType::Simple(Simple::Reg(_) | Simple::Xid))
            if t.is_oid() || t.is_integer() =>
        {
            Int8
        }
        (Date, Timestamp) | (Timestamp, Date) => Timestamp,
        (Date | Timestamp, TimestampTz) | (TimestampTz, Date | Timestamp) => TimestampTz,
        (PgType::Time, PgType::Interval) | (PgType::Interval, PgType::Time) => PgType::Interval,
        (PgType::Simple(Simple::Citext), t) | (t, PgType::Simple(Simple::Citext))
            if t.is_string() || t == Byte =>
        {
            Text
        }
        (
            PgType::Simple(Simple::Inet | Simple::Cidr),
            PgType::Simple(Simple::Inet | Simple::Cidr),
        ) => PgType::Simple(Simple::Inet),
        (l, r) if l == r && l != Void => l,
        (PgType::Array(l), PgType::Array(r)) if same_type(l.ty(), r.ty()) => {
            a.ty.without_modifier()
        }
        (PgType::Simple(_) | PgType::Time, PgType::Simple(_) | PgType::Time)
            if let Ok(ty) = common_type(op, &[a.clone(), b.clone()]) =>
        {
            ty
        }
        _ => return Err(undefined_operator(op, &[a.clone(), b.clone()])),
    })
}

/// Whether two types are one, whatever their modifiers.
pub fn same_type(a: PgType, b: PgType) -> bool {
    a.without_modifier() == b.without_modifier()
}

/// Functions that compare texts, and `citext` in small letters.
const COMPARING: &[&str] = &[
    "replace",
    "split_part",
    "strpos",
    "translate",
    "regexp_replace",
    "regexp_match",
    "regexp_matches",
    "regexp_split_to_array",
    "regexp_split_to_table",
];

/// `0A000` for a function that compares texts, which PostgreSQL overloads for `citext`.
pub fn refuse_citext(name: &str, args: &[Arg]) -> SqlResult<()> {
    let citext = PgType::Simple(Simple::Citext);
    if COMPARING.contains(&name)
        && args.first().is_some_and(|arg| arg.ty == citext)
        && args.get(1).is_some_and(|arg| arg.ty == citext || arg.ty == PgType::Unknown)
    {
        let what = format_args!("{name} of citext");
        return Err(SqlError::unsupported(what).with_hint("Cast it to text."));
    }
    Ok(())
}

fn overload(name: &'static str, args: &[Arg]) -> SqlResult<Resolved> {
    refuse_citext(name, args)?;
    let op = names::operator_symbol(name);
    let found = match choose(args, !op.is_empty(), REGISTRY.overloads(name)) {
        Choice::One(found) => found,
        Choice::Several => return Err(not_unique(name, args)),
        Choice::None => {
            let sql_name = if op.is_empty() { name } else { op };
            let sql_name = sql_name.trim_start_matches(names::ROWS_OF);
            if crate::resolve::postgres::has(sql_name, args) {
                return Err(crate::resolve::postgres::refusal(sql_name, args));
            }
            return Err(match op {
                "" => undefined_function(sql_name, args),
                op => undefined_operator(op, args),
            });
        }
    };
    // A `numeric(p,s)` is read as it is, except as a bound of a range, which stores a `numeric`.
    let is_of_range =
        found.args.iter().chain([&found.ret]).any(|ty| matches!(ty, PgType::Simple(_)));
    let keep = |(wanted, arg): (&PgType, &Arg)| match (wanted, arg.ty) {
        (PgType::Numeric(None), PgType::Numeric(_)) if !is_of_range => arg.ty,
        _ => *wanted,
    };
    let args = found.args.iter().zip(args).map(keep).collect();
    Ok(Resolved { args, ret: found.ret })
}
