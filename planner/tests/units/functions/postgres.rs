//! Which calls PostgreSQL has a function for.

use quorate_functions::call::Arg;
use quorate_functions::resolve::postgres::has;
use quorate_types::PgType;

#[test]
fn calls_are_told_by_their_types() {
    let has = |name: &str, types: &[PgType]| {
        let args: Vec<Arg> = types.iter().map(|ty| Arg { ty: *ty, literal: None }).collect();
        has(name, &args)
    };
    assert!(has("to_json", &[PgType::Int4]) && has("array_agg", &[PgType::Text]));
    assert!(has("to_tsvector", &[PgType::Text]) && !has("to_tsvector", &[PgType::Int4]));
    assert!(has("jsonb_build_object", &[]) && has("jsonb_build_object", &[PgType::Text; 4]));
    assert!(!has("nvl", &[PgType::Int4; 2]) && !has("array_length", &[PgType::Int4; 2]));
    assert!(has("parse_ident", &[PgType::Text]) && !has("parse_ident", &[]));
    assert!(has("jsonb_extract_path", &[PgType::Jsonb, PgType::Text, PgType::Text]));
    assert!(has("hash_record", &[PgType::Unknown]) && has("cidin", &[PgType::Unknown]));
    assert!(has("int8inc_any", &[PgType::Int8, PgType::Text]) && !has("crypt", &[PgType::Text; 2]));
    assert!(has("##", &[PgType::Unknown; 2]) && !has("+", &[PgType::Bool; 2]));
}
