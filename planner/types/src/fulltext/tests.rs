//! Results are those of PostgreSQL 15.

use proptest::prelude::*;

use super::Weight;
use super::config::Config;
use super::query::{Node, Operand, Query};
use super::rank::{WEIGHTS, rank, rank_covers};
use super::vector::Vector;
use super::words::{Kind, tokens};

fn document(text: &str) -> Vector {
    Vector::of(Vector::of_text(&Config::English.analyzer(), text, 0).0)
}

fn query(text: &str) -> Query {
    Query::parse(text, None).expect("a query")
}

#[test]
fn texts_are_taken_apart_by_what_they_name() {
    let text = "http://www.x.org/a/b.html well-known 12.5e3 -7 a.b@c.de /usr/lib x_y <b>v1.2.3";
    let kinds: Vec<_> = tokens(text).into_iter().filter(|t| t.0 != Kind::Markup).collect();
    let expected = [
        (Kind::Url, "www.x.org/a/b.html"),
        (Kind::Host, "www.x.org"),
        (Kind::UrlPath, "/a/b.html"),
        (Kind::AsciiCompound, "well-known"),
        (Kind::AsciiPart, "well"),
        (Kind::AsciiPart, "known"),
        (Kind::Scientific, "12.5e3"),
        (Kind::Int, "-7"),
        (Kind::Email, "a.b@c.de"),
        (Kind::File, "/usr/lib"),
        (Kind::AsciiWord, "x"),
        (Kind::AsciiWord, "y"),
        (Kind::File, "v1.2.3"),
    ];
    assert_eq!(kinds, expected);
}

#[test]
fn documents_have_stems_and_places() {
    let text = "The quick-witted foxes at http://x.org/a were running; ann@x.org 3.5 times";
    let expected = "'/a':9 '3.5':13 'ann@x.org':12 'fox':5 'quick':3 'quick-wit':2 'run':11 \
                    'time':14 'wit':4 'x.org':8 'x.org/a':7";
    assert_eq!(document(text).to_string(), expected);
}

#[test]
fn queries_are_written_as_they_are_read() {
    for (text, shown) in [
        ("a & !b | c <-> (d | e:*BA)", "'a' & !'b' | 'c' <-> ( 'd' | 'e':*AB )"),
        ("'it''s' & \"x\"", "'it''s' & '\"x\"'"),
        ("", ""),
    ] {
        assert_eq!(query(text).to_string(), shown);
    }
    let web = Query::of_web(&Config::English.analyzer(), "\"fat cats\" or -rats the");
    assert_eq!(web.to_string(), "'fat' <-> 'cat' | !'rat'");
    let phrase = Query::of_phrase(&Config::English.analyzer(), "the cats of the rat");
    assert_eq!(phrase.to_string(), "'cat' <3> 'rat'");
    for wrong in ["a b", "a &", "(a", "a <-", "!", "a <99999> b"] {
        assert!(Query::parse(wrong, None).is_err(), "{wrong}");
    }
}

#[test]
fn documents_are_found_and_ranked() {
    let cats = document("fat cats ate fat rats");
    for (text, found) in [
        ("fat <-> cat", true),
        ("cat <-> fat", false),
        ("fat <2> rat", false),
        ("rat & !cat", false),
        ("!dog", true),
        ("ca:*", true),
        ("cat <-> ate & !(ate <-> rat)", true),
        ("fat:A", false),
    ] {
        assert_eq!(query(text).matches(&cats), found, "{text}");
    }
    let (document, query) = (document("fat cats ate fat rats, and a cat"), query("cat & rat"));
    assert_eq!(rank(&WEIGHTS, &document, &query, 0), 0.185_238_29);
    assert_eq!(rank(&WEIGHTS, &document, &query, 1), 0.065_983_206);
    assert_eq!(rank(&WEIGHTS, &document, &query, 2 | 8), 0.007_718_262);
    assert_eq!(rank_covers(&WEIGHTS, &document, &query, 0), 0.066_666_67);
}

fn nodes() -> impl Strategy<Value = Node> {
    let operand = ("[a-c' \\\\:é]{1,3}", 0_u8..16, any::<bool>())
        .prop_map(|(lexeme, weights, prefix)| Node::Value(Operand { lexeme, weights, prefix }));
    operand.prop_recursive(4, 16, 2, |inner| {
        let pair = (inner.clone(), inner.clone());
        prop_oneof![
            inner.prop_map(|node| Node::Not(node.into())),
            pair.clone().prop_map(|(a, b)| Node::And(a.into(), b.into())),
            pair.clone().prop_map(|(a, b)| Node::Or(a.into(), b.into())),
            (pair, 0_u16..9).prop_map(|((a, b), n)| Node::Phrase(a.into(), b.into(), n)),
        ]
    })
}

proptest! {
    #[test]
    fn a_query_is_the_same_from_its_text_and_bytes(node in nodes()) {
        let query = Query(Some(node));
        let text = query.to_string();
        let again = Query::parse(&text, None).map_err(|e| TestCaseError::fail(e.0))?;
        prop_assert_eq!(again.to_string(), text);
        let mut bytes = Vec::new();
        query.to_binary(&mut bytes);
        prop_assert_eq!(Query::from_binary(&bytes), Some(query));
    }

    #[test]
    fn a_document_is_the_same_from_its_text_and_bytes(text in "[a-d' é:@./-]{0,30}") {
        let document = Vector::of(Vector::of_text(&Config::Simple.analyzer(), &text, 0).0)
            .weighted(Weight::B, None);
        let shown = document.to_string();
        let again = Vector::parse(&shown).map_err(|e| TestCaseError::fail(e.0))?;
        prop_assert_eq!(&again, &document);
        let mut bytes = Vec::new();
        document.to_binary(&mut bytes);
        prop_assert_eq!(Vector::from_binary(&bytes), Some(document));
    }
}
