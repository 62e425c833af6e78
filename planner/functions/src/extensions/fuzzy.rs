//! The extension `fuzzystrmatch`.

use quorate_types::error::{SqlError, SqlResult, SqlState};
use rapidfuzz::distance::levenshtein::{self, Args, WeightTable};

use crate::registry::Registry;
use crate::typed::functions;

/// The characters that `levenshtein` compares at most.
const CHARACTERS_MAX: usize = 255;

/// The length of a code of `soundex`.
const CODE_LENGTH: usize = 4;

pub(super) fn define(all: &mut Registry) {
    functions! { all;
        "levenshtein(text, text) int4" => |a: String, b: String| distance([&a, &b], [1; 3], -1);
        "levenshtein(text, text, int4, int4, int4) int4" =>
            |a: String, b: String, insertion: i32, deletion: i32, substitution: i32| {
                distance([&a, &b], [insertion, deletion, substitution], -1)
            };
        "levenshtein_less_equal(text, text, int4) int4" =>
            |a: String, b: String, most: i32| distance([&a, &b], [1; 3], most);
        "levenshtein_less_equal(text, text, int4, int4, int4, int4) int4" =>
            |a: String, b: String, insertion: i32, deletion: i32, substitution: i32, most: i32| {
                distance([&a, &b], [insertion, deletion, substitution], most)
            };
        "soundex|text_soundex(text) text" => |word: String| soundex(&word);
        "difference(text, text) int4" => |a: String, b: String| {
            let [a, b] = [soundex(&a), soundex(&b)];
            (0..CODE_LENGTH).filter(|at| a.as_bytes().get(*at) == b.as_bytes().get(*at)).count()
        };
        "metaphone(text, int4) text" => |_word: String, _length: i32| metaphone();
        "dmetaphone|dmetaphone_alt(text) text" => |_word: String| metaphone();
    }
}

/// PostgreSQL's codes follow rules of its own, and other codes would not match stored ones.
fn metaphone() -> SqlResult<String> {
    Err(SqlError::unsupported("computing a metaphone").with_hint("Use soundex or levenshtein."))
}

fn invalid(message: &str) -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

/// The distance, or one more than `most` if it is greater than that. A negative `most` is no bound,
/// and an empty text has none.
fn distance([a, b]: [&str; 2], costs: [i32; 3], most: i32) -> SqlResult<usize> {
    if [a, b].iter().any(|text| text.chars().nth(CHARACTERS_MAX).is_some()) {
        return Err(invalid(&format!(
            "levenshtein argument exceeds maximum length of {CHARACTERS_MAX} characters"
        )));
    }
    let [Ok(insertion_cost), Ok(deletion_cost), Ok(substitution_cost)] = costs.map(usize::try_from)
    else {
        return Err(invalid("the costs of levenshtein must not be negative"));
    };
    let args =
        Args::default().weights(&WeightTable { insertion_cost, deletion_cost, substitution_cost });
    let distance = levenshtein::distance_with_args(a.chars(), b.chars(), &args);
    let most = usize::try_from(most).ok().filter(|_| !a.is_empty() && !b.is_empty());
    let distance = most.map_or(distance, |most| distance.min(most + 1));
    i32::try_from(distance)
        .map(|_| distance)
        .map_err(|_| quorate_types::numeric::out_of_range("integer"))
}

/// PostgreSQL's variant, in which any other character separates two consonants of one class. The
/// libraries implement the rules of the census, where `h` and `w` do not.
fn soundex(word: &str) -> String {
    const CLASSES: &[u8; 26] = b"01230120022455012623010202";
    let word = word.trim_start_matches(|c: char| !c.is_ascii_alphabetic()).to_ascii_uppercase();
    let Some(first) = word.bytes().next() else { return String::new() };
    let class =
        |letter: u8| CLASSES.get(usize::from(letter.wrapping_sub(b'A'))).copied().unwrap_or(letter);
    let pairs = word
        .as_bytes()
        .windows(2)
        .filter(|pair| pair[1].is_ascii_alphabetic() && class(pair[0]) != class(pair[1]));
    let digits = pairs.map(|pair| class(pair[1])).filter(|digit| *digit != b'0');
    [first]
        .into_iter()
        .chain(digits)
        .chain([b'0'; CODE_LENGTH])
        .take(CODE_LENGTH)
        .map(char::from)
        .collect()
}
