//! What characters are and how their case changes, as `lc_ctype` `C.UTF-8` has it: every letter of
//! Unicode counts, one character becomes one character, and only ASCII digits are digits.

use std::sync::LazyLock;

use regex::Regex;

/// A character that becomes several by Unicode's full rules stays one here.
fn one(mut changed: impl Iterator<Item = char>) -> Option<char> {
    changed.next().filter(|_| changed.next().is_none())
}

/// The capital letter of a character, itself if there is none.
pub fn upper(c: char) -> char {
    let code = u32::from(c);
    let capital = match code {
        // Greek letters with an iota below have capitals of their own.
        0x1F80..=0x1F87 | 0x1F90..=0x1F97 | 0x1FA0..=0x1FA7 => char::from_u32(code + 8),
        0x1FB3 | 0x1FC3 | 0x1FF3 => char::from_u32(code + 9),
        _ => one(c.to_uppercase()),
    };
    capital.unwrap_or(c)
}

/// The small letter of a character, itself if there is none.
pub fn lower(c: char) -> char {
    if c == '\u{130}' { 'i' } else { one(c.to_lowercase()).unwrap_or(c) }
}

/// Whether a category of Unicode contains the character.
fn in_category(category: &Regex, c: char) -> bool {
    category.is_match(c.encode_utf8(&mut [0; 4]))
}

/// Whether the character is a letter; digits of other scripts count as letters, as in glibc.
pub fn is_alpha(c: char) -> bool {
    static DIGITS: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r"\p{Nd}").expect("a category of Unicode"));
    c.is_alphabetic() || (!c.is_ascii() && c.is_numeric() && in_category(&DIGITS, c))
}

/// Whether the character is a letter or a digit.
pub fn is_alnum(c: char) -> bool {
    c.is_ascii_digit() || is_alpha(c)
}

/// Whether the character is a capital letter.
pub fn is_upper(c: char) -> bool {
    c.is_uppercase() || lower(c) != c
}

/// Whether the character is a small letter.
pub fn is_lower(c: char) -> bool {
    c.is_lowercase() || upper(c) != c
}

/// Whether the character is white space; non-breaking spaces are not.
pub fn is_space(c: char) -> bool {
    c.is_whitespace() && !matches!(c, '\u{85}' | '\u{A0}' | '\u{2007}' | '\u{202F}')
}

/// Whether the character is visible.
pub fn is_graph(c: char) -> bool {
    static ASSIGNED: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r"\P{Cn}").expect("a category of Unicode"));
    if c.is_ascii() {
        return c.is_ascii_graphic();
    }
    !is_space(c) && !c.is_control() && in_category(&ASSIGNED, c)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_letter_stays_one_letter() {
        let both = |c| (upper(c), lower(c));
        assert_eq!(both('é'), ('É', 'é'));
        assert_eq!(both('ß'), ('ß', 'ß'));
        assert_eq!(both('ᾳ'), ('ᾼ', 'ᾳ'));
        assert_eq!(both('İ'), ('İ', 'i'));
    }

    #[test]
    fn digits_of_other_scripts_are_letters() {
        assert!(is_alpha('٣') && is_alpha('é') && !is_alpha('3') && !is_alpha('²'));
        assert!(is_alnum('3') && !is_alnum('_'));
        assert!(is_space('\u{2003}') && !is_space('\u{A0}') && is_graph('\u{A0}'));
    }
}
