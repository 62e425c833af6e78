//! The functions and operators of the extension `pg_trgm`.
//!
//! A text is cut into words of letters and digits, in lower case. Each word gets two blanks before
//! it and one after it, and its trigrams are all runs of three characters.

use quorate_types::array::PgArray;
use quorate_types::error::SqlResult;
use quorate_types::keyenc::Datum;
use quorate_types::watchdog::Reported as _;
use quorate_types::{PgType, letters, style, watchdog};

use crate::call::Call;
use crate::cast::{of_string, string};
use crate::registry::Registry;

/// Three characters.
pub type Trigram = [char; 3];

/// The operators, each with its function.
const OPERATORS: [(&str, &str); 10] = [
    ("%", "similarity_op"),
    ("<%", "word_similarity_op"),
    ("%>", "word_similarity_commutator_op"),
    ("<<%", "strict_word_similarity_op"),
    ("%>>", "strict_word_similarity_commutator_op"),
    ("<->", "similarity_dist"),
    ("<<->", "word_similarity_dist_op"),
    ("<->>", "word_similarity_dist_commutator_op"),
    ("<<<->", "strict_word_similarity_dist_op"),
    ("<->>>", "strict_word_similarity_dist_commutator_op"),
];

/// The function that an operator between two texts stands for.
pub fn function_of(symbol: &str) -> Option<&'static str> {
    OPERATORS.iter().find(|(known, _)| *known == symbol).map(|(_, name)| *name)
}

/// The operator that a function stands for.
pub fn symbol_of(function: &str) -> Option<&'static str> {
    OPERATORS.iter().find(|(_, known)| *known == function).map(|(symbol, _)| *symbol)
}

/// A measure of how alike two texts are.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Measure {
    /// Both texts as a whole.
    Whole,
    /// The first text, and the best part of the second.
    Word,
    /// The first text, and the best run of whole words of the second.
    StrictWord,
}

impl Measure {
    /// The measure that a function uses.
    pub fn of(function: &str) -> Self {
        match function.split('_').next() {
            Some("word") => Self::Word,
            Some("strict") => Self::StrictWord,
            _ => Self::Whole,
        }
    }

    /// The session's least similarity at which the measure's operator is true.
    pub fn threshold(self) -> f64 {
        f64::from(style::current().similarities[self as usize]) / 1e6
    }

    fn between(self, first: &str, second: &str) -> f32 {
        let wanted = trigrams(first);
        if self != Self::Whole {
            return best_part(&wanted, &words(second), self == Self::StrictWord);
        }
        let other = trigrams(second);
        let common = other.iter().filter(|trigram| wanted.binary_search(trigram).is_ok()).count();
        ratio(common, wanted.len(), other.len())
    }
}

pub(crate) fn define(all: &mut Registry) {
    all.add("similarity|word_similarity|strict_word_similarity(text, text) float4", |call, v| {
        measured(call, v).map(Datum::Float4)
    });
    for (_, name) in OPERATORS {
        match name.contains("_dist") {
            true => all.add(format!("{name}(text, text) float4"), |call, v| {
                Ok(Datum::Float4(1.0 - measured(call, v)?))
            }),
            false => {
                all.add(format!("{name}(text, text) bool stable reads=thresholds"), |call, v| {
                    Ok(Datum::Bool(
                        f64::from(measured(call, v)?) >= Measure::of(call.name).threshold(),
                    ))
                })
            }
        }
    }
    all.add("show_limit() float4 stable reads=thresholds", |_, _| {
        Ok(Datum::Float4(Measure::Whole.threshold() as f32))
    });
    all.add("show_trgm(text) text[]", |_, v| {
        let mut all: Vec<_> = trigrams(string(&v[0])?).into_iter().reported().map(shown).collect();
        all.sort_unstable();
        PgArray::of(all.into_iter().map(|sorted| of_string(sorted.1)).collect()).datum(PgType::Text)
    });
}

/// A trigram as PostgreSQL sorts and shows it: beyond ASCII, by three bytes of its legacy CRC.
fn shown(trigram: Trigram) -> ([i8; 3], String) {
    let text = String::from_iter(trigram);
    let entry = |byte: u32| (0..8).fold(byte, |crc, _| (crc >> 1) ^ ((crc & 1) * 0xEDB8_8320));
    let crc =
        !text.bytes().fold(u32::MAX, |crc, byte| entry((crc >> 24) ^ u32::from(byte)) ^ (crc << 8));
    let ([a, b, c, _], text) = match text.as_bytes() {
        [a, b, c] => ([*a, *b, *c, 0], text.clone()),
        _ => (crc.to_le_bytes(), format!("0x{:06x}", crc.swap_bytes() >> 8)),
    };
    ([a, b, c].map(u8::cast_signed), text)
}

fn measured(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<f32> {
    let first = usize::from(call.name.contains("commutator"));
    Ok(Measure::of(call.name).between(string(&v[first])?, string(&v[1 - first])?))
}

/// The common trigrams of two sets, as a share of their union.
fn ratio(common: usize, first: usize, second: usize) -> f32 {
    if common == 0 { 0.0 } else { common as f32 / (first + second - common) as f32 }
}

/// A character as trigrams have it: all that is not part of a word is a blank.
fn folded(c: char) -> char {
    Some(letters::lower(c)).filter(|letter| letters::is_alnum(*letter)).unwrap_or(' ')
}

/// The trigrams of each word of a part of a text. An end at which the text goes on is not padded.
fn words_of_part(part: &[char], [is_start, is_end]: [bool; 2]) -> Vec<Vec<Trigram>> {
    let words: Vec<&[char]> = part.split(|c| *c == ' ').reported().collect();
    let padded = |(place, word): (usize, &&[char])| {
        let before = if place > 0 || is_start { 2 } else { 0 };
        let after = usize::from(place + 1 < words.len() || is_end);
        watchdog::progress(word.len());
        watchdog::reserve(word.len() * size_of::<Trigram>());
        let all = [&[' '; 2][..before], word, &[' '][..after]].concat();
        all.windows(3).map(|window| [window[0], window[1], window[2]]).collect()
    };
    words.iter().enumerate().filter(|(_, word)| !word.is_empty()).map(padded).collect()
}

fn words(text: &str) -> Vec<Vec<Trigram>> {
    watchdog::reserve(text.len() * size_of::<Trigram>());
    words_of_part(&text.chars().map(folded).collect::<Vec<_>>(), [true; 2])
}

fn as_set(mut all: Vec<Trigram>) -> Vec<Trigram> {
    all.sort_unstable();
    all.dedup();
    all
}

/// The trigrams of a text, ascending and without repeats.
pub fn trigrams(text: &str) -> Vec<Trigram> {
    as_set(words(text).concat())
}

/// Trigrams that every text has which matches a `LIKE` pattern.
pub fn required_by(pattern: &str) -> Vec<Trigram> {
    let (mut parts, mut chars) = (vec![Vec::new()], pattern.chars().reported());
    while let Some(c) = chars.next() {
        let is_wildcard = matches!(c, '%' | '_');
        let literal = if c == '\\' { chars.next() } else { Some(c) };
        // ICU's `lower` makes these two of letters that the index has folded otherwise.
        let is_unsure = matches!(literal, Some('ς' | '\u{307}'));
        match parts.last_mut().filter(|_| !is_wildcard && !is_unsure) {
            Some(part) => part.extend(literal.map(folded)),
            None => parts.push(Vec::new()),
        }
    }
    let of_part = |(place, part): (usize, &Vec<char>)| {
        words_of_part(part, [place == 0, place + 1 == parts.len()])
    };
    as_set(parts.iter().enumerate().flat_map(of_part).flatten().collect())
}

/// The greatest similarity of a set with a run of the trigrams of some words. As in PostgreSQL, a
/// run never starts before the best one with an earlier end.
fn best_part(wanted: &[Trigram], words: &[Vec<Trigram>], is_strict: bool) -> f32 {
    let (all, mut is_first) = (words.concat(), Vec::new());
    words.iter().for_each(|word| is_first.extend((0..word.len()).map(|place| place == 0)));
    watchdog::reserve(2 * size_of_val(&all[..]));
    let set = as_set(all.clone());
    let ids: Vec<usize> =
        all.iter().filter_map(|trigram| set.binary_search(trigram).ok()).collect();
    let is_wanted: Vec<bool> =
        set.iter().map(|trigram| wanted.binary_search(trigram).is_ok()).collect();
    let may_end = |end: &usize| match is_strict {
        true => is_first.get(end + 1).is_none_or(|starts_word| *starts_word),
        false => is_wanted[ids[*end]],
    };
    // For each trigram, the last end for which it was counted.
    let (mut counted, mut start, mut greatest) = (vec![usize::MAX; set.len()], 0, 0.0_f32);
    for end in (0..all.len()).filter(may_end) {
        let (mut common, mut distinct, mut best) = (0, 0, (0.0, start));
        watchdog::progress(end - start);
        for from in (start..=end).rev() {
            if std::mem::replace(&mut counted[ids[from]], end) != end {
                (common, distinct) = (common + usize::from(is_wanted[ids[from]]), distinct + 1);
            }
            let similarity = ratio(common, wanted.len(), distinct);
            if similarity >= best.0 && (!is_strict || is_first[from]) {
                best = (similarity, from);
            }
        }
        (greatest, start) = (greatest.max(best.0), best.1);
    }
    greatest
}
