//! `LIKE` against its definition.

use proptest::prelude::*;
use quorate_functions::text::like::matches;

fn by_definition(text: &[char], pattern: &[char]) -> bool {
    match (text, pattern) {
        (_, []) => text.is_empty(),
        (_, ['%', rest @ ..]) => (0..=text.len()).any(|at| by_definition(&text[at..], rest)),
        ([_, text @ ..], ['_', rest @ ..]) => by_definition(text, rest),
        ([a, text @ ..], [b, rest @ ..]) => a == b && by_definition(text, rest),
        ([], _) => false,
    }
}

proptest! {
    #[test]
    fn matching_follows_the_definition(text in "[abäö]{0,7}", pattern in "[abä%_]{0,6}") {
        let letters = |text: &str| Vec::from_iter(text.chars());
        let expected = by_definition(&letters(&text), &letters(&pattern));
        prop_assert_eq!(matches(text.as_bytes(), pattern.as_bytes(), true), Ok(expected));
    }
}
