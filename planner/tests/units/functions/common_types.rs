//! The common type of several values.

use quorate_functions::call::Arg;
use quorate_functions::resolve::common::*;
use quorate_types::PgType;
use quorate_types::keyenc::Datum;

fn common(types: &[PgType]) -> Result<PgType, String> {
    let args: Vec<Arg> = types.iter().map(|ty| Arg { ty: *ty, literal: None }).collect();
    common_type("case", &args).map_err(|error| error.sqlstate.to_string())
}

#[test]
fn the_common_type_is_that_of_postgres() {
    use PgType::{
        Bool, Bytea, Char, Date, Float4, Int2, Int4, Int8, Name, Numeric, Text, TimestampTz,
        Unknown, Uuid, Varchar,
    };
    let cases: &[(&[PgType], PgType)] = &[
        (&[Unknown, Unknown], Text),
        (&[Int2, Int8, Int4], Int8),
        (&[Numeric(None), Float4, Int4], Float4),
        (&[Varchar(Some(5)), Varchar(Some(5))], Varchar(Some(5))),
        (&[Varchar(Some(5)), Varchar(Some(7))], Varchar(None)),
        (&[Varchar(Some(5)), Unknown], Varchar(None)),
        (&[Varchar(None), Text], Varchar(None)),
        (&[Text, Varchar(None)], Text),
        (&[Char(Some(3)), Text], Char(None)),
        (&[Varchar(None), Name], Name),
        (&[Date, TimestampTz], TimestampTz),
        (&[Numeric(Some((9, 2))), Numeric(Some((12, 2)))], Numeric(Some((38, 2)))),
        (&[Numeric(Some((9, 2))), Unknown], Numeric(None)),
        (&[Numeric(Some((9, 2))), Int4], Numeric(None)),
    ];
    for (types, ty) in cases {
        assert_eq!(common(types), Ok(*ty), "{types:?}");
    }
    assert_eq!(common(&[Int4, Text]), Err("42804".into()));
    assert_eq!(common(&[Int4, Bool]), Err("42804".into()));
    assert_eq!(common(&[Uuid, Bytea]), Err("42846".into()));
}

#[test]
fn null_needs_no_digits() {
    let null = Arg { ty: PgType::Unknown, literal: Some(Datum::Null) };
    let number = Arg { ty: PgType::Numeric(Some((9, 2))), literal: None };
    let ty = common_type("case", &[null, number]).expect("numeric");
    assert_eq!(ty, PgType::Numeric(Some((38, 2))));
}
