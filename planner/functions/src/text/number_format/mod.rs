//! The templates of numbers, for `to_char` and `to_number`. Symbols are those of the `C` locale.

mod read;
mod write;

use quorate_types::error::{SqlError, SqlResult};
use quorate_types::template::quoted;
use quorate_types::watchdog;
use quorate_types::watchdog::Reported as _;
pub use read::to_number;
pub use write::to_char;

/// Patterns, longer ones before their prefixes. They are written in capitals or in small letters.
const PATTERNS: [&str; 19] = [
    ",", ".", "0", "9", "B", "C", "D", "EEEE", "FM", "G", "L", "MI", "PL", "PR", "RN", "SG", "S",
    "TH", "V",
];

/// A piece of a template.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Piece {
    /// One of [`PATTERNS`], and whether it was typed in small letters.
    Pattern(&'static str, bool),
    Text(char),
}

/// Where `S` puts the sign.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Anchor {
    /// Before the number. `S` came after so many digits.
    Before(usize),
    After,
}

/// A template, and what its patterns ask for.
#[derive(Debug, Default)]
struct Template {
    pieces: Vec<Piece>,
    whole_digits: usize,
    decimals: usize,
    /// The digits after `V`, by which the value is shifted.
    shift: usize,
    /// The place of the first `0` before the point.
    zeros_start: Option<usize>,
    /// The number of digits up to the last `0`.
    zeros_end: usize,
    anchor: Option<Anchor>,
    /// The patterns that it has.
    used: Vec<&'static str>,
}

impl Template {
    fn parse(text: &str) -> SqlResult<Self> {
        let mut template = Self::default();
        let mut rest = text;
        while let Some(first) = rest.chars().next() {
            watchdog::step();
            let is_small = first.is_ascii_lowercase();
            let is_next = |name: &&str| match is_small {
                true => rest.starts_with(&name.to_ascii_lowercase()),
                false => rest.starts_with(name),
            };
            if let Some(name) = PATTERNS.into_iter().find(is_next) {
                template.add(name)?;
                template.pieces.push(Piece::Pattern(name, is_small));
                rest = &rest[name.len()..];
            } else if first == '"' {
                let (inside, after) = quoted(&rest[1..]);
                template.pieces.extend(inside.into_iter().reported().map(Piece::Text));
                rest = after;
            } else {
                let mut chars = if rest.starts_with("\\\"") { &rest[1..] } else { rest }.chars();
                template.pieces.extend(chars.next().map(Piece::Text));
                rest = chars.as_str();
            }
        }
        Ok(template)
    }

    fn has(&self, names: &[&str]) -> bool {
        names.iter().any(|name| self.used.contains(name))
    }

    fn has_point(&self) -> bool {
        self.has(&[".", "D"])
    }

    fn add(&mut self, name: &'static str) -> SqlResult<()> {
        let excluded: &[&str] = match name {
            "9" | "0" => &["PR"],
            "." | "D" => &[".", "D", "V"],
            "S" | "PR" => &["S", "MI", "PL", "SG"],
            "MI" | "PL" | "SG" => &["S"],
            "V" => &[".", "D"],
            "EEEE" => &["FM", "S", "PR", "MI", "PL", "SG", "RN", "V"],
            _ => &[],
        };
        let excluded = excluded.iter().chain(&["EEEE"]).chain((name == "S").then_some(&"PR"));
        if let Some(other) = excluded.into_iter().find(|other| self.has(&[other])) {
            return Err(SqlError::syntax(format!("cannot use \"{name}\" after \"{other}\"")));
        }
        match name {
            "9" if self.has(&["V"]) => self.shift += 1,
            "9" | "0" if self.has_point() => self.decimals += 1,
            "9" => self.whole_digits += 1,
            "0" => {
                self.zeros_start.get_or_insert(self.whole_digits);
                self.whole_digits += 1;
            }
            "S" if self.has_point() => self.anchor = Some(Anchor::After),
            "S" => self.anchor = Some(Anchor::Before(self.whole_digits)),
            _ => {}
        }
        if name == "0" {
            self.zeros_end = self.whole_digits + self.decimals;
        }
        if !self.has(&[name]) {
            self.used.push(name);
        }
        Ok(())
    }
}
