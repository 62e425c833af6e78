//! No row for which a condition holds is missed by its query.

use proptest::prelude::*;
use quorate_functions::REGISTRY;
use quorate_functions::call::Call;
use quorate_functions::registry::Code;
use quorate_functions::terms::*;
use quorate_types::keyenc::Datum;
use quorate_types::text::from_text;
use quorate_types::{Element, PgType, Simple};

fn holds(query: &Query, terms: &[Vec<u8>]) -> bool {
    match query {
        Query::Term(term) => terms.contains(term),
        Query::Prefix(start) => terms.iter().any(|term| term.starts_with(start)),
        Query::Between(first, last) => terms.iter().any(|term| (first..=last).contains(&term)),
        Query::AtLeast(least, all) => {
            all.iter().filter(|query| holds(query, terms)).count() >= *least
        }
    }
}

/// Checks a function for each of its arguments as the indexed one.
fn check(scheme: Scheme, name: &'static str, args: [(&str, PgType); 2]) {
    let types = args.map(|(_, ty)| ty);
    let values = args.map(|(text, ty)| from_text(text, ty).unwrap());
    let Code::Row(code) = REGISTRY.find(name, &types).unwrap().code else { panic!("{name}") };
    let result = code(&Call { name, types: &types, ret: PgType::Bool }, &values);
    let places = if types[0] == types[1] { 0..2 } else { 0..1 };
    for (place, relation) in places.filter_map(|at| Some((at, scheme.relation(name, at)?))) {
        let terms = scheme.terms(&values[place], types[place]).unwrap();
        let query = scheme.query(relation, &values[1 - place], types[1 - place]).unwrap();
        assert!(result != Ok(Datum::Bool(true)) || holds(&query, &terms), "{name} {args:?}");
    }
}

fn document() -> impl Strategy<Value = String> {
    r#"1|1\.0|"a"|null|true"#.prop_recursive(3, 8, 3, |inner| {
        let items = prop::collection::vec(("[ab]", inner), 0..3);
        (items, any::<bool>()).prop_map(|(items, is_object)| {
            let item = |(key, value): (String, String)| match is_object {
                true => format!("\"{key}\": {value}"),
                false => value,
            };
            let list = items.into_iter().map(item).collect::<Vec<_>>().join(", ");
            if is_object { format!("{{{list}}}") } else { format!("[{list}]") }
        })
    })
}

proptest! {
    #[test]
    fn documents_are_found(
        a in document(),
        b in document(),
        keys in r"\{([ab](,[ab]|,NULL)?)?\}",
        path in r#"\$(\.[ab]|\[\*\]|\.\*){0,2}( == 1| \? \(@(\.a)? == "a"( (&&|\|\|) @ == 1)?\))"#,
    ) {
        let a = (&*a, PgType::Jsonb);
        for scheme in [Scheme::Json, Scheme::JsonPaths] {
            check(scheme, "pg_contains", [a, (&b, PgType::Jsonb)]);
            check(scheme, "pg_contained", [a, (&b, PgType::Jsonb)]);
            for name in ["pg_path_exists", "pg_ts_match"] {
                check(scheme, name, [a, (&path, PgType::by_name("jsonpath").unwrap())]);
            }
        }
        check(Scheme::Json, "pg_json_has", [a, ("a", PgType::Text)]);
        for name in ["pg_json_has_any", "pg_json_has_all"] {
            check(Scheme::Json, name, [a, (&keys, PgType::Array(Element::Text))]);
        }
    }

    #[test]
    fn arrays_are_found(a in r"\{([12](,[123]|,NULL){0,2})?\}", b in r"\{([12](,[13]|,NULL)?)?\}") {
        let ty = PgType::Array(Element::Int4);
        for name in ["pg_contains", "pg_contained", "pg_overlaps"] {
            check(Scheme::Elements, name, [(&a, ty), (&b, ty)]);
        }
    }

    #[test]
    fn ranges_are_found(
        bounds in [r"empty|[\[(](-[1-9][0-9]{0,3}|[01])?,([2-9][0-9]{0,3}|1)?[\])]"; 2],
    ) {
        for ty in ["int8range", "numrange"].map(|name| PgType::by_name(name).unwrap()) {
            for name in ["pg_contains", "pg_contained", "pg_overlaps", "pg_adjacent"] {
                check(Scheme::Ranges, name, [(&bounds[0], ty), (&bounds[1], ty)]);
            }
        }
    }

    #[test]
    fn paths_and_pairs_are_found(
        paths in [r"((a|ab|b{70})(\.(a|b)){0,2})?"; 2],
        pattern in r"(a|a\*|\*|!a|a\|b)(\.(a|\*)){0,2}",
        pairs in ["(a=>(1|NULL),)?(ab=>1,)?b=>[12]"; 2],
    ) {
        let [path, query, store] =
            [Simple::Ltree, Simple::Lquery, Simple::Hstore].map(PgType::Simple);
        for name in ["pg_contains", "pg_contained"] {
            check(Scheme::Path, name, [(&paths[0], path), (&paths[1], path)]);
            check(Scheme::Pairs, name, [(&pairs[0], store), (&pairs[1], store)]);
        }
        check(Scheme::Path, "pg_match", [(&paths[0], path), (&pattern, query)]);
        check(Scheme::Pairs, "pg_json_has", [(&pairs[0], store), ("a", PgType::Text)]);
    }

    #[test]
    fn words_are_found(
        words in "(a:1 )?(ab:2 )?(b:3)?",
        query in r"!?(a|b|a:\*)( (&|\||<->) !?(a|ab|b)){0,2}",
    ) {
        let [vector, asked] = [Simple::TsVector, Simple::TsQuery].map(PgType::Simple);
        check(Scheme::Lexemes, "pg_ts_match", [(&words, vector), (&query, asked)]);
    }

    #[test]
    fn texts_are_found(text in "[aÄ -]{0,6}", pattern in r"\^?[aÄ %_\\?-]{0,5}") {
        for name in [
            "like",
            "pg_match",
            "starts_with",
            "similarity_op",
            "word_similarity_op",
            "strict_word_similarity_commutator_op",
        ] {
            check(Scheme::Trigrams, name, [(&text, PgType::Text), (&pattern, PgType::Text)]);
            check(Scheme::Trigrams, name, [(&text, PgType::Text), (&text, PgType::Text)]);
        }
    }
}

#[test]
fn stored_terms_do_not_change() {
    let terms = |scheme: Scheme, text: &str, ty| {
        let all = scheme.terms(&from_text(text, ty).unwrap(), ty).unwrap();
        all.iter().map(|term| term.escape_ascii().to_string()).collect::<Vec<_>>().join("|")
    };
    assert_eq!(
        terms(Scheme::Json, r#"{"a": ["b", true]}"#, PgType::Jsonb),
        r"b\x08\x9b\xc9\x07\x01|ka|s\x08\x9b\xc9\x07b"
    );
    assert_eq!(
        terms(Scheme::Elements, "{15,NULL}", PgType::Array(Element::Int4)),
        r"@\x80\x02\x10\x00"
    );
    assert_eq!(terms(Scheme::Trigrams, "Ab", PgType::Text), "  a| ab|ab ");
    assert_eq!(terms(Scheme::Lexemes, "a:1 b", PgType::Simple(Simple::TsVector)), "a|b");
}
