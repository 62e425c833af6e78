//! Sort keys of ASCII texts, from a table of each character's weight.
//!
//! The keys equal ICU's byte for byte, and cost a fraction of the time. A key has three levels: the
//! letters, their accents and their case. ASCII has no accents, and one other case.

use icu_collator::CollatorBorrowed;

/// The longest text for the table. Longer ones go to ICU, whose work can be interrupted.
const TEXT_BYTES_MAX: usize = 4096;
/// The byte between two levels.
const SEPARATOR: u8 = 1;
/// The weight of a letter without an accent, and of a small letter.
const COMMON: u8 = 5;
/// The distance from [`COMMON`] to the byte for a full run of common weights, among the accents.
const ACCENT_RUNS: u8 = 0x20;
/// The same among the cases.
const CASE_RUNS: u8 = 0x60;

/// What one character adds to a key.
#[derive(Clone, Copy, Default)]
struct Weight {
    /// The first level, padded with zero. It is all zero for a character that is ignored.
    letter: [u8; 2],
    /// The third level.
    case: u8,
}

/// The weights of the ASCII characters in one collation.
pub(super) struct Weights([Weight; 128]);

fn key_of(collator: &CollatorBorrowed<'_>, text: &[u8]) -> Vec<u8> {
    let mut key = Vec::new();
    let Ok(()) = collator.write_sort_key_utf8_to(text, &mut key);
    key
}

/// Writes the bytes for a run of common weights. The last byte counts up from the level's lowest
/// at the end of a text, and down from its highest before a capital.
fn put_run(length: usize, middle: u8, is_last: bool, key: &mut Vec<u8>) {
    if length == 0 {
        return;
    }
    let mut rest = length - 1;
    while rest > middle as usize {
        key.push(COMMON + middle);
        rest -= middle as usize + 1;
    }
    key.push(if is_last { COMMON + rest as u8 } else { COMMON + 2 * middle - rest as u8 });
}

impl Weights {
    /// Reads the weights from a collator that has no contractions of ASCII characters. `None` if
    /// an option, such as the order of numbers, makes its keys differ from the table's.
    pub(super) fn of(collator: &CollatorBorrowed<'_>) -> Option<Self> {
        let mut weights = Self([Weight::default(); 128]);
        for (weight, character) in weights.0.iter_mut().zip(0_u8..) {
            *weight = match key_of(collator, &[character])[..] {
                [SEPARATOR, SEPARATOR] => Weight::default(),
                [first, SEPARATOR, COMMON, SEPARATOR, case] => Weight { letter: [first, 0], case },
                [first, second, SEPARATOR, COMMON, SEPARATOR, case] => {
                    Weight { letter: [first, second], case }
                }
                _ => return None,
            };
        }
        let pairs = (0..128).flat_map(|a| (0..128).flat_map(move |b| [a, b]));
        let pairs = Vec::from_iter(pairs);
        let agrees = |text: &[u8]| {
            let mut key = Vec::new();
            weights.write(text, &mut key) && key == key_of(collator, text)
        };
        pairs.chunks(TEXT_BYTES_MAX).all(agrees).then_some(weights)
    }

    /// Appends the key of a text; `false` if the text is too long or not ASCII.
    pub(super) fn write(&self, text: &[u8], key: &mut Vec<u8>) -> bool {
        if text.len() > TEXT_BYTES_MAX || !text.is_ascii() {
            return false;
        }
        // Each character writes two bytes, and the next one overwrites what is padding.
        let mut end = key.len();
        key.resize(end + 2 * text.len(), 0);
        let room = key.as_mut_slice();
        let mut letters = 0;
        let mut has_capitals = false;
        let mut rest = text;
        while let [character, after @ ..] = rest {
            let Weight { letter: [first, second], case } = self.0[*character as usize];
            if first != 0 {
                (room[end], room[end + 1]) = (first, second);
                end += if second == 0 { 1 } else { 2 };
                letters += 1;
                has_capitals |= case != COMMON;
            }
            rest = after;
        }
        key.truncate(end);
        key.push(SEPARATOR);
        put_run(letters, ACCENT_RUNS, true, key);
        key.push(SEPARATOR);
        match has_capitals {
            true => self.write_cases(text, key),
            false => put_run(letters, CASE_RUNS, true, key),
        }
        true
    }

    fn write_cases(&self, mut text: &[u8], key: &mut Vec<u8>) {
        let mut run = 0;
        while let [character, after @ ..] = text {
            match self.0[*character as usize].case {
                0 => {}
                COMMON => run += 1,
                capital => {
                    put_run(run, CASE_RUNS, false, key);
                    key.push(capital);
                    run = 0;
                }
            }
            text = after;
        }
        put_run(run, CASE_RUNS, true, key);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::collation::collator;
    use crate::locale::WITHOUT_CONTRACTIONS;

    #[test]
    fn a_table_gives_the_keys_of_icu() {
        let shifted = WITHOUT_CONTRACTIONS.map(|language| format!("{language}-u-ka-shifted"));
        let locales = WITHOUT_CONTRACTIONS.into_iter().chain(shifted.iter().map(String::as_str));
        let collators = locales.map(|locale| collator(locale).expect(locale));
        let tables = collators.map(|icu| (Weights::of(&icu).expect("it has a table"), icu));
        let tables = Vec::from_iter(tables);
        proptest!(|(text in "[\\x00-\\x7f]{0,12}|([a-z ]{0,250}[A-Z]{0,2}){0,3}")| {
            for (weights, icu) in &tables {
                let mut key = Vec::new();
                prop_assert!(weights.write(text.as_bytes(), &mut key));
                prop_assert_eq!(key, key_of(icu, text.as_bytes()));
            }
        });
    }

    #[test]
    fn other_orders_and_other_texts_are_left_to_icu() {
        for locale in ["en-u-kn", "en-u-ks-level2", "en-u-kc", "en-u-kf-upper", "cs", "da"] {
            assert!(Weights::of(&collator(locale).expect(locale)).is_none(), "{locale}");
        }
        let weights = Weights::of(&collator("en").expect("English")).expect("it has a table");
        assert!(!weights.write("é".as_bytes(), &mut Vec::new()));
        assert!(!weights.write(&[b'a'; TEXT_BYTES_MAX + 1], &mut Vec::new()));
    }
}
