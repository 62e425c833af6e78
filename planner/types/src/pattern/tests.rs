//! The expected results are PostgreSQL 15's.

use super::*;
use crate::error::SqlState;

fn found(pattern: &str, text: &str) -> Vec<Option<String>> {
    let pattern = Pattern::of(pattern, Options::default()).expect(pattern);
    let part = |group: Option<(usize, usize)>| group.map(|(from, to)| text[from..to].to_owned());
    pattern.find(text, 0).map(|g| g.into_iter().map(part).collect()).unwrap_or_default()
}

fn whole(pattern: &str, text: &str) -> Option<String> {
    found(pattern, text).into_iter().next().flatten()
}

#[test]
fn alternatives_are_as_long_as_they_can_be() {
    assert_eq!(whole("a|ab|abc", "xabcd").as_deref(), Some("abc"));
    assert_eq!(whole("a*(?:ab)?", "aab").as_deref(), Some("aab"));
    // The first quantifier decides for the whole row.
    assert_eq!(whole("X*?Y+", "XYYY").as_deref(), Some("XY"));
    assert_eq!(whole("X*Y+?", "XYYY").as_deref(), Some("XYYY"));
    assert_eq!(whole("(?:a|a+?)", "aaa").as_deref(), Some("aaa"));
}

#[test]
fn groups_take_what_the_whole_leaves_them() {
    let some = |parts: &[&str]| -> Vec<_> { parts.iter().map(|p| Some((*p).to_owned())).collect() };
    assert_eq!(found("Y+([0-9]{1,3})", "XY1234Z"), some(&["Y123", "123"]));
    assert_eq!(found("Y+?([0-9]{1,3})", "XY1234Z"), some(&["Y1", "1"]));
    assert_eq!(found("(a|ab)(c|bcd)(d*)", "abcd"), some(&["abcd", "ab", "c", "d"]));
    assert_eq!(found("((a)|b)+", "ab"), [Some("ab".into()), Some("b".into()), None]);
    assert_eq!(found("(a+|b*)*", "aab"), some(&["aab", "b"]));
}

#[test]
fn places_and_classes() {
    let is = |pattern: &str, text: &str| {
        Pattern::of(pattern, Options::default()).expect(pattern).is_match(text)
    };
    assert!(is("^a.*b$", "a\nb") && is("a[^x]b", "a\nb") && !is("(?n)a.b", "a\nb"));
    assert!(is(r"\mé\M", "un é") && !is(r"\yun\y", "une") && is(r"\Yn", "un"));
    assert!(is("[[:alpha:]]", "é") && !is(r"\d", "٣") && is("(?i)É", "é"));
    assert!(is("a(?=b)", "ab") && !is("a(?!b)", "ab") && is("(?<=a)b", "ab"));
    assert!(is("***=a.b", "a.b") && !is("***=a.b", "axb") && is("(?x) a  b # c", "ab"));
    assert!(is("a{,2}", "a{,2}") && is(r"\u00e9", "é") && is("[[:<:]]b", "a b"));
}

#[test]
fn what_is_no_pattern_is_refused() {
    let state = |pattern: &str| {
        Pattern::of(pattern, Options::default()).map(|_| ()).expect_err(pattern).sqlstate
    };
    for pattern in ["(", ")", "[a", "a{2,1}", "a**", "*", r"\", r"\q", "[b-a]", "[[:no:]]", r"\1"] {
        assert_eq!(state(pattern), SqlState::INVALID_REGULAR_EXPRESSION, "{pattern}");
    }
    assert_eq!(state("(?b)a"), SqlState::FEATURE_NOT_SUPPORTED);
}
