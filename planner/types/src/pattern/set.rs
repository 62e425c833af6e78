//! Sets of characters: what one place of a pattern matches.

use std::sync::LazyLock;

use crate::letters;

/// The last character there is.
const LAST: u32 = 0x10_FFFF;

/// After the last character that any class but `graph`, `print` and `punct` has.
const LETTERS_END: u32 = 0x4_0000;

/// Some characters, as ranges in order with gaps between them.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Set {
    ranges: Vec<(u32, u32)>,
    /// One bit for each ASCII character.
    ascii: u128,
}

impl Set {
    /// The characters of some ranges, both ends included.
    pub fn new(mut ranges: Vec<(u32, u32)>) -> Self {
        ranges.sort_unstable();
        let mut merged: Vec<(u32, u32)> = Vec::with_capacity(ranges.len());
        for (first, last) in ranges {
            match merged.last_mut() {
                Some(before) if first <= before.1.saturating_add(1) => {
                    before.1 = before.1.max(last);
                }
                _ => merged.push((first, last)),
            }
        }
        let has = |n: u32| merged.iter().any(|(first, last)| (*first..=*last).contains(&n));
        let ascii = (0..128).filter(|n| has(*n)).fold(0, |bits, n| bits | (1 << n));
        Self { ranges: merged, ascii }
    }

    /// Every character; with `but_newline` all but that.
    pub fn any(but_newline: bool) -> Self {
        let none = Self::new(if but_newline { vec![(10, 10)] } else { vec![] });
        none.complement()
    }

    /// All other characters.
    #[must_use]
    pub fn complement(&self) -> Self {
        let mut next = 0;
        let mut out = Vec::with_capacity(self.ranges.len() + 1);
        for (first, last) in &self.ranges {
            if *first > next {
                out.push((next, first - 1));
            }
            next = last.saturating_add(1);
        }
        if next <= LAST {
            out.push((next, LAST));
        }
        Self::new(out)
    }

    /// The ranges in order, both ends included.
    pub fn ranges(&self) -> &[(u32, u32)] {
        &self.ranges
    }

    /// The characters of the set that ASCII has.
    pub fn of_ascii(&self) -> Self {
        let low = self.ranges.iter().filter(|(first, _)| *first < 128);
        Self::new(low.map(|(first, last)| (*first, (*last).min(127))).collect())
    }

    /// Whether the set contains a character.
    pub fn contains(&self, c: char) -> bool {
        let code = u32::from(c);
        if code < 128 {
            return self.ascii >> code & 1 == 1;
        }
        let at = self.ranges.partition_point(|(_, last)| *last < code);
        self.ranges.get(at).is_some_and(|(first, _)| *first <= code)
    }
}

/// The characters of a class of POSIX; `None` if there is no class of that name.
pub fn class(name: &str) -> Option<&'static Set> {
    macro_rules! scanned {
        ($end:expr, $test:expr) => {{
            static SET: LazyLock<Set> = LazyLock::new(|| scan($end, $test));
            &*SET
        }};
    }
    Some(match name {
        "alpha" => scanned!(LETTERS_END, letters::is_alpha),
        "alnum" => scanned!(LETTERS_END, letters::is_alnum),
        "word" => scanned!(LETTERS_END, |c| c == '_' || letters::is_alnum(c)),
        "upper" => scanned!(LETTERS_END, letters::is_upper),
        "lower" => scanned!(LETTERS_END, letters::is_lower),
        "digit" => scanned!(128, |c| c.is_ascii_digit()),
        "xdigit" => scanned!(128, |c| c.is_ascii_hexdigit()),
        "ascii" => scanned!(128, |_| true),
        "blank" => scanned!(128, |c| c == ' ' || c == '\t'),
        "cntrl" => scanned!(LETTERS_END, char::is_control),
        "space" => scanned!(LETTERS_END, letters::is_space),
        "graph" => scanned!(LAST + 1, letters::is_graph),
        "punct" => scanned!(LAST + 1, |c| letters::is_graph(c) && !letters::is_alnum(c)),
        "print" => scanned!(LAST + 1, |c| {
            let blank = letters::is_space(c) && !matches!(c, '\u{2028}' | '\u{2029}');
            letters::is_graph(c) || (blank && !c.is_control())
        }),
        _ => return None,
    })
}

fn scan(end: u32, test: fn(char) -> bool) -> Set {
    let mut ranges: Vec<(u32, u32)> = Vec::new();
    for code in (0..end).filter(|code| char::from_u32(*code).is_some_and(test)) {
        match ranges.last_mut() {
            Some((_, last)) if *last + 1 == code => *last = code,
            _ => ranges.push((code, code)),
        }
    }
    Set::new(ranges)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_are_merged_and_turned_around() {
        let set = Set::new(vec![(98, 99), (97, 97), (200, 300), (250, 260)]);
        assert_eq!(set.ranges(), [(97, 99), (200, 300)]);
        assert!(set.contains('a') && set.contains('\u{FF}') && !set.contains('d'));
        let others = set.complement();
        assert!(!others.contains('a') && others.contains('d') && others.contains('\u{10FFFF}'));
        assert_eq!(others.complement(), set);
        assert!(!Set::any(true).contains('\n') && Set::any(false).contains('\n'));
    }
}
