//! The registry is consistent, and its functions can be resolved and called without a plan.

use quorate_functions::call::{Arg, Call};
use quorate_functions::registry::{Code, Release, Volatility};
use quorate_functions::{REGISTRY, cast, resolve};
use quorate_types::PgType;
use quorate_types::error::{SqlResult, SqlState};
use quorate_types::keyenc::Datum;
use quorate_types::text::{from_text, to_text};

/// Calls a function on arguments written as `value::type`, and returns the result in that form.
fn call(name: &str, args: &[&str]) -> SqlResult<String> {
    let name = REGISTRY.known(name).expect("a function of the registry");
    let (mut given, mut values) = (Vec::new(), Vec::new());
    for arg in args {
        let (text, ty) = arg.rsplit_once("::").expect("value::type");
        let ty = PgType::parse_display(ty).or(PgType::by_name(ty)).expect("a type");
        values.push(if text == "NULL" { Datum::Null } else { from_text(text, ty)? });
        given.push(Arg { ty, literal: None });
    }
    let resolved = resolve::function(name, &given)?;
    for ((value, from), to) in values.iter_mut().zip(&given).zip(&resolved.args) {
        if *value != Datum::Null && from.ty != *to {
            *value = cast::convert(value, from.ty, *to, false)?;
        }
    }
    let function = REGISTRY.find(name, &resolved.args).expect("a record");
    let Code::Row(code) = function.code else { panic!("{name} needs a plan") };
    let result = match function.is_strict && values.contains(&Datum::Null) {
        true => Datum::Null,
        false => code(&Call { name, types: &resolved.args, ret: resolved.ret }, &values)?,
    };
    let text = to_text(&result, resolved.ret)?;
    Ok(format!("{}::{}", text.as_deref().unwrap_or("NULL"), resolved.ret.sql_name()))
}

/// The results are PostgreSQL's.
#[test]
fn functions_compute_single_values() {
    let cases: &[(&str, &[&str], &str)] = &[
        ("upper", &["abc::text"], "ABC::text"),
        ("upper", &["[1,5)::int4range"], "5::integer"),
        ("length", &["NULL::text"], "NULL::integer"),
        ("lpad", &["a::text", "3::int2"], "  a::text"),
        ("md5", &["abc::text"], "900150983cd24fb0d6963f7d28e17f72::text"),
        ("encode", &["abcd::bytea", "base64::text"], "YWJjZA==::text"),
        ("regexp_replace", &["aXb::text", "X::text", "-::text"], "a-b::text"),
        ("pg_add", &["1::int2", "2::int8"], "3::bigint"),
        ("pg_add", &["2024-02-28::date", "2::int4"], "2024-03-01::date"),
        ("pg_concat", &["a::text", "NULL::text"], "NULL::text"),
        ("pg_concat", &["{1}::int4[]", "NULL::int4[]"], "{1}::integer[]"),
        ("concat", &["a::text", "NULL::text", "1::int4"], "a1::text"),
        ("round", &["2.567::numeric", "2::int4"], "2.57::numeric"),
        ("numrange", &["1.5::numeric(2,1)", "2::numeric"], "[1.5,2)::numrange"),
        ("dlog10", &["1000::float8"], "3::double precision"),
        ("cardinality", &["{1,2}::int4[]"], "2::integer"),
        ("jsonb_typeof", &["[]::jsonb"], "array::text"),
        ("host", &["10.0.0.1/8::inet"], "10.0.0.1::text"),
    ];
    for (name, args, expected) in cases {
        assert_eq!(call(name, args).as_deref(), Ok(*expected), "{name}{args:?}");
    }
}

#[test]
fn wrong_calls_have_postgres_sqlstates() {
    let state = |name, args: &[&str]| call(name, args).expect_err(name).sqlstate;
    assert_eq!(state("upper", &["1::int4"]), SqlState::UNDEFINED_FUNCTION);
    assert_eq!(state("pg_div", &["1::int4", "0::int4"]), SqlState::DIVISION_BY_ZERO);
}

/// Fails if two records have one signature, or one hides another.
#[test]
fn each_fixed_signature_finds_its_own_record() {
    for function in REGISTRY.all() {
        let Some(overload) = function.overload() else { continue };
        let found = REGISTRY.find(function.name, &overload.args).expect("a record");
        assert!(std::ptr::eq(found, function), "{}{:?}", function.name, overload.args);
    }
}

#[test]
fn volatility_belongs_to_a_signature() {
    let of = |name, types: &[PgType]| REGISTRY.find(name, types).expect(name).volatility;
    assert_eq!(of("date_trunc", &[PgType::Text, PgType::Timestamp]), Volatility::Immutable);
    assert_eq!(of("date_trunc", &[PgType::Text, PgType::TimestampTz]), Volatility::Stable);
    assert_eq!(of("now", &[]), Volatility::Stable);
    assert_eq!(of("random", &[]), Volatility::Volatile);
    assert_eq!(of("nextval", &[PgType::Text]), Volatility::Volatile);
}

#[test]
fn a_record_has_the_release_that_added_it() {
    assert_eq!(REGISTRY.since("dlog10"), Some(Release([0, 16, 0])));
    assert!(REGISTRY.is_added("dlog10"));
    for name in ["log10", "jsonb_path_query", "no_such_function"] {
        assert!(REGISTRY.since(name).is_none() && !REGISTRY.is_added(name), "{name}");
    }
}
