//! `tsvector`: the lexemes of a document, each with its places.

use crate::watchdog;
use crate::watchdog::Reported as _;
use std::collections::HashSet;
use std::fmt;

use super::config::Analyzer;
use super::{Malformed, POSITION_MAX, Weight, quote, take_lexeme};

/// Places that a lexeme may have.
const PLACES_MAX: usize = 255;

/// A lexeme and its places, ascending.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    /// The lexeme.
    pub lexeme: String,
    /// Position and weight of each.
    pub places: Vec<(u16, Weight)>,
}

/// A document.
///
/// # Invariants
///
/// * Entries ascend by the bytes of their lexemes, which are unlike one another.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Vector(Vec<Entry>);

impl Vector {
    /// The document of these entries.
    pub fn of(mut entries: Vec<Entry>) -> Self {
        entries.sort_by(|a, b| a.lexeme.cmp(&b.lexeme));
        let mut out: Vec<Entry> = Vec::with_capacity(entries.len());
        for entry in entries {
            match out.last_mut() {
                Some(last) if last.lexeme == entry.lexeme => last.places.extend(entry.places),
                _ => out.push(entry),
            }
        }
        for Entry { places, .. } in &mut out {
            // Of two weights in one place the greater counts.
            places.sort_by(|a, b| a.0.cmp(&b.0).then(b.1.cmp(&a.1)));
            places.dedup_by_key(|place| place.0);
            places.truncate(PLACES_MAX);
        }
        Self(out)
    }

    /// The document that a text is, its positions after `after`; and its last position.
    pub fn of_text(config: &Analyzer, text: &str, after: u16) -> (Vec<Entry>, u16) {
        let (lexemes, last) = config.lexemes(text);
        let place = |position: u16| (POSITION_MAX.min(position + after), Weight::D);
        let entries = lexemes
            .into_iter()
            .reported()
            .map(|(lexeme, position)| Entry { lexeme, places: vec![place(position)] });
        (entries.collect(), POSITION_MAX.min(last + after))
    }

    /// The document of several texts; words of two of them are no neighbours.
    pub fn of_texts<'a>(config: &Analyzer, texts: impl IntoIterator<Item = &'a str>) -> Self {
        let (mut entries, mut last) = (Vec::new(), 0);
        for text in texts {
            let (words, end) = Self::of_text(config, text, last);
            last = if words.is_empty() { end } else { end + 1 };
            entries.extend(words);
        }
        Self::of(entries)
    }

    /// The document's entries.
    pub fn entries(&self) -> &[Entry] {
        &self.0
    }

    /// How many places there are; a lexeme without any counts as one.
    pub fn length(&self) -> usize {
        self.0.iter().map(|entry| entry.places.len().max(1)).sum()
    }

    /// Reads `'a':1A,2 b`.
    ///
    /// # Errors
    /// The text is malformed.
    pub fn parse(text: &str) -> Result<Self, Malformed> {
        let wrong = || Malformed(format!("syntax error in tsvector: \"{text}\""));
        let mut entries = Vec::new();
        let mut rest = text.trim_start();
        while !rest.is_empty() {
            watchdog::step();
            let Some((lexeme, after)) = take_lexeme(rest, &[':']).map_err(|()| wrong())? else {
                return Err(wrong());
            };
            rest = after;
            let mut places = Vec::new();
            if let Some(list) = rest.strip_prefix(':') {
                let end = list.find(char::is_whitespace).unwrap_or(list.len());
                for place in list[..end].split(',').reported() {
                    let digits = place.trim_end_matches(|c: char| !c.is_ascii_digit());
                    let weight = match place[digits.len()..].chars().take(2).collect::<Vec<_>>()[..]
                    {
                        [] => Weight::D,
                        [letter] => Weight::of(letter).ok_or_else(wrong)?,
                        _ => return Err(wrong()),
                    };
                    let number: u64 = digits.parse().map_err(|_| wrong())?;
                    if number == 0 {
                        let message = format!("wrong position info in tsvector: \"{text}\"");
                        return Err(Malformed(message));
                    }
                    places.push((number.min(u64::from(POSITION_MAX)) as u16, weight));
                }
                rest = &list[end..];
            }
            entries.push(Entry { lexeme, places });
            rest = rest.trim_start();
        }
        Ok(Self::of(entries))
    }

    /// Appends another document to this one.
    #[must_use]
    pub fn followed_by(self, other: Self) -> Self {
        let places = self.0.iter().flat_map(|entry| &entry.places);
        let last = places.map(|(position, _)| *position).max().unwrap_or(0);
        let moved = other.0.into_iter().map(|entry| {
            let later = |(at, weight): (u16, Weight)| (POSITION_MAX.min(at + last), weight);
            Entry { places: entry.places.into_iter().map(later).collect(), ..entry }
        });
        Self::of(self.0.into_iter().chain(moved).collect())
    }

    /// Sets the weight of all lexemes, or of those in `only`.
    #[must_use]
    pub fn weighted(mut self, weight: Weight, only: Option<&[String]>) -> Self {
        let only = only.map(HashSet::<&String>::from_iter);
        for entry in &mut self.0 {
            if only.as_ref().is_none_or(|only| only.contains(&entry.lexeme)) {
                entry.places.iter_mut().for_each(|place| place.1 = weight);
            }
        }
        self
    }

    /// Removes the positions from all lexemes.
    #[must_use]
    pub fn stripped(self) -> Self {
        let bare = |entry: Entry| Entry { places: vec![], ..entry };
        Self(self.0.into_iter().map(bare).collect())
    }

    /// The form on the wire.
    pub fn to_binary(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&(self.0.len() as u32).to_be_bytes());
        for entry in &self.0 {
            out.extend_from_slice(entry.lexeme.as_bytes());
            out.push(0);
            out.extend_from_slice(&(entry.places.len() as u16).to_be_bytes());
            for (position, weight) in &entry.places {
                out.extend_from_slice(&((*weight as u16) << 14 | position).to_be_bytes());
            }
        }
    }

    /// Decodes the wire format; `None` if the bytes are not a document.
    pub fn from_binary(bytes: &[u8]) -> Option<Self> {
        let (count, mut rest) = bytes.split_first_chunk::<4>()?;
        let mut entries = Vec::new();
        for _ in (0..u32::from_be_bytes(*count)).reported() {
            let end = rest.iter().position(|byte| *byte == 0).filter(|end| *end > 0)?;
            let lexeme = std::str::from_utf8(&rest[..end]).ok()?.to_owned();
            let (count, mut after) = rest[end + 1..].split_first_chunk::<2>()?;
            let mut places = Vec::new();
            for _ in 0..u16::from_be_bytes(*count) {
                let (place, more) = after.split_first_chunk::<2>()?;
                let place = Some(u16::from_be_bytes(*place)).filter(|at| at & POSITION_MAX > 0)?;
                places.push((place & POSITION_MAX, Weight::ALL[usize::from(place >> 14)]));
                after = more;
            }
            rest = after;
            entries.push(Entry { lexeme, places });
        }
        rest.is_empty().then(|| Self::of(entries))
    }
}

impl fmt::Display for Vector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut out = String::new();
        for (i, entry) in self.0.iter().enumerate() {
            out.push_str(if i > 0 { " " } else { "" });
            quote(&entry.lexeme, &mut out);
            for (i, (position, weight)) in entry.places.iter().enumerate() {
                out.push(if i > 0 { ',' } else { ':' });
                out.push_str(&position.to_string());
                if *weight != Weight::D {
                    out.push(weight.letter());
                }
            }
        }
        f.write_str(&out)
    }
}
