//! Templates of dates and times, such as `YYYY-MM-DD`, and the reading of a text by one.

use crate::watchdog;
use crate::watchdog::Reported as _;

mod fields;
mod read;

pub use fields::Reading;
pub use read::{Strictness, read};

/// The days of the week, from Sunday.
pub const DAYS: [&str; 7] =
    ["sunday", "monday", "tuesday", "wednesday", "thursday", "friday", "saturday"];

/// The months in Roman numerals.
pub const ROMAN: [&str; 12] =
    ["I", "II", "III", "IV", "V", "VI", "VII", "VIII", "IX", "X", "XI", "XII"];

/// Patterns, longer ones before their prefixes. They are matched in any case.
const PATTERNS: &[&str] = &[
    "Y,YYY", "YYYY", "YYY", "YY", "Y", "IYYY", "IYY", "IY", "MONTH", "MON", "MM", "MI", "MS",
    "DAY", "DDD", "DD", "DY", "D", "IDDD", "ID", "IW", "I", "HH24", "HH12", "HH", "SSSSS", "SSSS",
    "SS", "US", "FF1", "FF2", "FF3", "FF4", "FF5", "FF6", "A.M.", "P.M.", "AM", "PM", "A.D.",
    "B.C.", "AD", "BC", "TZH", "TZM", "TZ", "OF", "WW", "W", "CC", "J", "Q", "RM",
];

/// A pattern with its modifiers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Field<'a> {
    /// The pattern in capitals.
    pub name: &'static str,
    /// The pattern as it was typed.
    pub typed: &'a str,
    /// Whether the value is padded to its width, which `FM` turns off.
    pub is_padded: bool,
    /// The suffix `TH` as it was typed.
    pub ordinal: Option<&'a str>,
}

/// A piece of a template.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Piece<'a> {
    /// A pattern.
    Field(Field<'a>),
    /// `FX`: from here on, blanks count.
    Exact,
    /// A character in quotes.
    Quoted(char),
    /// Any other character.
    Plain(char),
}

/// Takes a word from the front of a text, in any case.
fn take<'a>(rest: &mut &'a str, word: &str) -> Option<&'a str> {
    let typed = rest.get(..word.len()).filter(|start| start.eq_ignore_ascii_case(word))?;
    *rest = &rest[word.len()..];
    Some(typed)
}

/// The characters up to a closing quote, and what follows that.
pub fn quoted(text: &str) -> (Vec<char>, &str) {
    let mut inside = Vec::new();
    let mut chars = text.chars();
    while let Some(next) = chars.next().filter(|next| *next != '"') {
        watchdog::step();
        inside.push(if next == '\\' { chars.next().unwrap_or(next) } else { next });
    }
    (inside, chars.as_str())
}

/// Cuts a template into its pieces.
pub fn pieces(template: &str) -> Vec<Piece<'_>> {
    let mut all = Vec::new();
    let mut rest = template;
    while !rest.is_empty() {
        watchdog::step();
        let mut prefix = |words: [&str; 2]| {
            words.iter().any(|word| rest.starts_with(word) && take(&mut rest, word).is_some())
        };
        let is_trimmed = prefix(["FM", "fm"]);
        let is_translated = !is_trimmed && prefix(["TM", "tm"]);
        if prefix(["FX", "fx"]) {
            all.push(Piece::Exact);
        } else if let Some((name, typed)) =
            PATTERNS.iter().find_map(|name| Some((*name, take(&mut rest, name)?)))
        {
            let is_padded = !(is_trimmed || is_translated && matches!(name, "MONTH" | "DAY"));
            let ordinal = take(&mut rest, "th");
            all.push(Piece::Field(Field { name, typed, is_padded, ordinal }));
        } else if let Some(opened) = rest.strip_prefix('"') {
            let (inside, after) = quoted(opened);
            all.extend(inside.into_iter().reported().map(Piece::Quoted));
            rest = after;
        } else {
            let mut chars = if rest.starts_with("\\\"") { &rest[1..] } else { rest }.chars();
            all.extend(chars.next().map(Piece::Plain));
            rest = chars.as_str();
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const TEMPLATE: &str = concat!(
        r"((FM|FX)?(Y,YYY|YYYY|YY|IYYY|MON|MM|DDD|DD|DY|ID|IW|HH|SSSS|US",
        r"|FF2|TZH|TZM|WW|W|CC|J|RM|BC)",
        r#"(th)?[ "\\é-]?){0,5}"#
    );

    #[test]
    fn what_postgresql_refuses_is_refused() {
        for (text, template) in [
            ("2024 13:00 PM", "YYYY HH24:MI AM"),
            ("2024 00:30 AM", "YYYY HH24:MI AM"),
            ("2024 1 5", "YYYY MMDD"),
            ("2024 Feb", "YYYY MONTH"),
            ("032", "DDD"),
        ] {
            let error = read(text, template, Strictness::Lenient).unwrap_err();
            assert_eq!(error.sqlstate.code(), "22007", "{text}");
        }
    }

    proptest! {
        #[test]
        fn any_text_is_read_or_refused(
            template in TEMPLATE,
            text in "([-+ ,é]?([0-9]{1,10}|jan|mon|xi|bc)){0,5}",
        ) {
            for strictness in [Strictness::Lenient, Strictness::Standard] {
                if let Err(error) = read(&text, &template, strictness).and_then(Reading::local) {
                    prop_assert!(error.sqlstate.code().starts_with("22"), "{}", error);
                }
            }
        }
    }
}
